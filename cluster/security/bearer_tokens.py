"""Bearer tokens: identify the caller of a WHOOSH-compatible route, and its roles.

Callers of WHOOSH have no keys and sign nothing. They send a bearer token: a service token that this node knows, or a
JWT from an identity provider. The node then signs proposals on behalf of the caller named here, so a name must never be
accepted that the token does not prove. A key per caller, held by the nodes, would prove no more; the token itself in
the proposal would be a secret in a permanent log. Without a token, the caller is `anonymous` and has the roles that the
configuration grants to everyone; by default none.

PyJWT verifies the signature of a JWT. Each key is bound to one algorithm when it is read, and the token's header can
only choose among the keys. The token's times are checked here, by the node's clock. No part of a token may appear in an
error text.
"""

from __future__ import annotations

import hmac
from collections.abc import Mapping
from types import MappingProxyType
from typing import Any, Literal, NamedTuple

import msgspec
from jwt import PyJWK, PyJWS
from jwt.algorithms import HMACAlgorithm
from jwt.exceptions import InvalidSignatureError, PyJWTError

from cluster.security.secret_files import Secret
from swoosh import text as text_file
from swoosh.errors import UNREADABLE, Malformed
from swoosh.inputs import is_printable

ROLES = ("admin", "developer", "service", "agent")
"""The roles of WHOOSH. `admin`: everything; `developer`: councils, projects and their results; `service`: automated
integration and task ingestion; `agent`: claims and work.
"""
ANONYMOUS = "anonymous"

NAME_CHARS_MAX = 120
"""A name becomes part of keys, and of the principal that a proposal is signed for, which may have 128 characters."""
TOKEN_CHARS_MIN = 22
"""128 bits in base64."""
TOKEN_CHARS_MAX = 8_192
LEEWAY_S = 30
"""How far the clocks of the identity provider and of this node may differ."""

PUBLIC_KEY_ALGORITHMS = ("RS256", "ES256", "EdDSA")
SHARED_SECRET_ALGORITHM = "HS256"
SHARED_SECRET_BYTES_MIN = 32
_PRIVATE_MEMBERS = frozenset({"d", "k", "p", "q", "dp", "dq", "qi"})
_ROLES_OF_WHOOSH = {**{role: role for role in ROLES}, "team_lead": "developer"}
_SIGNATURES = PyJWS(options={"enforce_minimum_key_length": True})


class Caller(NamedTuple):
    """An identified caller. ``agent`` is the only agent it may act for; if empty, only its roles count."""

    name: str
    roles: frozenset[str]
    agent: str = ""

    def may(self, *roles: str) -> bool:
        """Whether the caller has one of these roles. An admin has them all."""
        return "admin" in self.roles or bool(self.roles.intersection(roles))


class JwtKey(PyJWK):
    """A key, bound to one algorithm. It equals the same key when that is read again."""

    def __eq__(self, other: object) -> bool:
        return isinstance(other, JwtKey) and self._identity() == other._identity()

    def __hash__(self) -> int:
        return hash(self.algorithm_name)

    def _identity(self) -> tuple[object, ...]:
        return self.algorithm_name, self.key_id, self.key


class Provider(NamedTuple):
    """The identity provider whose JWTs are accepted: signed with one of ``keys``, and by ``issuer`` and for
    ``audience`` if these are set.
    """

    keys: tuple[JwtKey, ...] = ()
    issuer: str = ""
    audience: str = ""


class Access(NamedTuple):
    """The callers that a node accepts: ``tokens`` maps service tokens to callers, ``anonymous`` holds the roles of
    callers without a token, and ``provider`` can identify others by JWT.
    """

    tokens: Mapping[str, Caller] = MappingProxyType({})
    anonymous: frozenset[str] = frozenset()
    provider: Provider = Provider()


class Unknown(Exception):
    """The token is not valid. The text says why, without quoting the token."""


def token_in(authorization: str) -> str:
    """The token in an ``Authorization`` header; empty if it has none."""
    scheme, _, token = authorization.partition(" ")
    return token.strip() if scheme.lower() == "bearer" else ""


def identify(access: Access, authorization: str, now_s: int) -> Caller:
    """Identify the caller from an ``Authorization`` header; ``now_s`` in seconds since 1970.

    Raises:
        Unknown: the header has no valid token.
    """
    if not authorization:
        return Caller(ANONYMOUS, access.anonymous)
    token = token_in(authorization)
    if not token:
        raise Unknown("Authorization must be `Bearer` and a token")
    if len(token) > TOKEN_CHARS_MAX or not token.isascii():
        raise Unknown(f"a token is at most {TOKEN_CHARS_MAX} characters of ASCII; this one has {len(token)} characters")
    offered = token.encode()
    found = [caller for known, caller in access.tokens.items() if hmac.compare_digest(offered, known.encode())]
    if found:
        return found[0]
    if token.count(".") != 2:
        raise Unknown("the token is not one of this node's service tokens")
    return _caller_of_jwt(access.provider, token, now_s)


# --- JWTs -------------------------------------------------------------------------------------------------------------


class _Claims(msgspec.Struct, frozen=True):
    """The claims of a JWT that are used here. Times are seconds since 1970, and may have a fraction (RFC 7519)."""

    exp: int | float
    sub: str
    type: Literal["user", "agent", "system"] = "user"
    roles: tuple[str, ...] = ()
    iss: str = ""
    aud: str | tuple[str, ...] = ()
    nbf: int | float = 0
    iat: int | float = 0


def _caller_of_jwt(provider: Provider, token: str, now_s: int) -> Caller:
    """The caller that a JWT names.

    Raises:
        Unknown: the JWT is not from the provider, not valid now, for another audience, or has no valid name.
    """
    payload = _verified_payload(provider, token)
    try:
        claims = msgspec.json.decode(payload, type=_Claims)
    except UNREADABLE:
        raise Unknown(
            "the token's claims are not valid: exp and sub are needed, type is user, agent or system, "
            "roles a list of texts, exp, nbf and iat are numbers"
        ) from None
    _check_times(claims, now_s)
    _check_place(provider, claims)
    if not _is_name(claims.sub):
        raise Unknown(
            f"the token's sub cannot be a name: 1 to {NAME_CHARS_MAX} printable ASCII characters without a space"
        )
    held = frozenset(_ROLES_OF_WHOOSH[role] for role in claims.roles if role in _ROLES_OF_WHOOSH)
    if claims.type == "agent":
        return Caller(claims.sub, held | {"agent"}, agent=claims.sub)
    return Caller(claims.sub, held)


def _verified_payload(provider: Provider, token: str) -> bytes:
    """The payload of a token, after checking that one of the provider's keys signed it.

    Raises:
        Unknown: no key did.
    """
    if not provider.keys:
        raise Unknown("the token is not one of this node's service tokens, and no keys for JWTs are configured")
    try:
        head = _SIGNATURES.get_unverified_header(token)
    except (PyJWTError, ValueError):
        raise Unknown("the token is neither one of this node's service tokens nor a JWT") from None
    algorithms = sorted({key.algorithm_name for key in provider.keys})
    if head.get("alg") not in algorithms:
        raise Unknown(f"the token's signature algorithm is not {' or '.join(algorithms)}")
    name = head.get("kid")
    fitting = [key for key in provider.keys if key.algorithm_name == head["alg"]]
    named = [key for key in fitting if name is None or key.key_id in (None, name)]
    if not named:
        raise Unknown("the token's key is unknown; a node takes up a key that is added to whoosh.jwks within seconds")
    for key in named:
        try:
            return bytes(_SIGNATURES.decode_complete(token, key, algorithms=[key.algorithm_name])["payload"])
        except InvalidSignatureError:
            continue
        except (PyJWTError, ValueError):
            raise Unknown("the token is not a JWT that this node can read") from None
    raise Unknown("the token's signature does not verify")


def _check_times(claims: _Claims, now_s: int) -> None:
    """Check the token's times against `now_s`, not this machine's clock: a node may run on another clock."""
    if now_s >= claims.exp + LEEWAY_S:
        raise Unknown(f"the token expired {now_s - claims.exp:.0f} s ago")
    begins = max(claims.nbf, claims.iat)
    if now_s < begins - LEEWAY_S:
        raise Unknown(f"the token is not valid before {begins - now_s:.0f} s from now")


def _check_place(provider: Provider, claims: _Claims) -> None:
    """Check issuer and audience. A token with an audience is not valid for anyone else (RFC 7519 §4.1.3)."""
    if provider.issuer and claims.iss != provider.issuer:
        raise Unknown(f"the token's issuer is not {provider.issuer}")
    audience = (claims.aud,) if isinstance(claims.aud, str) else claims.aud
    if provider.audience and provider.audience not in audience:
        raise Unknown(f"the token is not for {provider.audience}")
    if audience and not provider.audience:
        raise Unknown("the token has an audience, but whoosh.audience is not set on this node")


def _is_name(text: str) -> bool:
    return 0 < len(text) <= NAME_CHARS_MAX and is_printable(text) and text != ANONYMOUS


# --- tokens and keys from the configuration ---------------------------------------------------------------------------


def service_tokens(text: str) -> dict[str, Caller]:
    """Read service tokens from lines ``NAME ROLE[,ROLE] TOKEN [agent=ID]``; lines that begin with ``#`` are comments.

    A name may appear on several lines with the same rights, so that its token can be replaced without a gap.

    Raises:
        Malformed: a line is not valid. The text gives only its number, since a misplaced word may be a token.
    """
    found: dict[str, Caller] = {}
    rights: dict[str, Caller] = {}
    for number, line in enumerate(text.splitlines(), start=1):
        words = line.split()
        if not words or words[0].startswith("#"):
            continue
        try:
            token, caller = _service(words)
            if token in found:
                raise Malformed("the token is also on an earlier line")
            if rights.setdefault(caller.name, caller) != caller:
                raise Malformed("the name is on an earlier line with other roles or another agent")
        except Malformed as error:
            raise Malformed(f"line {number}: {error.reason}") from None
        found[token] = caller
    return found


def _service(words: list[str]) -> tuple[Secret, Caller]:
    agent = words.pop().removeprefix("agent=") if len(words) == 4 and words[3].startswith("agent=") else None
    if len(words) != 3:
        raise Malformed(f"{len(words)} words; expected NAME ROLE[,ROLE] TOKEN [agent=ID]")
    name, roles, token = words
    held = frozenset(roles.split(","))
    if not held <= set(ROLES):
        raise Malformed(f"the second word is not a list of roles; choose from {', '.join(ROLES)}")
    if not _is_name(name) or (agent is not None and not _is_name(agent)):
        raise Malformed(f"a name has 1 to {NAME_CHARS_MAX} printable ASCII characters, and is not {ANONYMOUS}")
    if agent is not None and "agent" not in held:
        raise Malformed("agent= needs the role agent")
    if not (TOKEN_CHARS_MIN <= len(token) <= TOKEN_CHARS_MAX and is_printable(token)):
        raise Malformed(f"a token has at least {TOKEN_CHARS_MIN} printable ASCII characters; this has {len(token)}")
    return Secret(token), Caller(name, held, agent or "")


class _KeySet(msgspec.Struct, frozen=True):
    keys: list[dict[str, Any]]


def key_set(data: bytes) -> tuple[JwtKey, ...]:
    """The public keys in a JSON Web Key Set (RFC 7517). Keys that are not for signatures, or that this version cannot
    use, are left out: a provider may add one at any time.

    Raises:
        Malformed: not a key set, or it has a private key, or no key that can be used.
    """
    try:
        listed = msgspec.convert(text_file.parse_json(data.decode()), _KeySet).keys
    except (ValueError, msgspec.ValidationError) as error:
        raise Malformed(f"not a JSON Web Key Set: {str(error)[:120]}") from None
    found: list[JwtKey] = []
    unusable: list[Malformed] = []
    for number, members in enumerate(listed, start=1):
        if _PRIVATE_MEMBERS & members.keys():
            raise Malformed(f"key {number} is private or a shared secret; this file may hold only public keys")
        if members.get("use", "sig") == "sig":
            try:
                found.append(_public_key(number, members))
            except Malformed as error:
                unusable.append(error)
    if not found:
        raise unusable[0] if unusable else Malformed("no key for signatures")
    return tuple(found)


def _public_key(number: int, members: dict[str, Any]) -> JwtKey:
    wanted = f"key {number} is not for {', '.join(PUBLIC_KEY_ALGORITHMS)}"
    if members.get("alg", PUBLIC_KEY_ALGORITHMS[0]) not in PUBLIC_KEY_ALGORITHMS:
        raise Malformed(wanted)
    try:
        key = JwtKey(members)
        key.Algorithm.prepare_key(key.key)
    except (PyJWTError, KeyError):
        raise Malformed(f"{wanted}, or is not complete") from None
    if key.algorithm_name not in PUBLIC_KEY_ALGORITHMS or not isinstance(members.get("kid", ""), str):
        raise Malformed(wanted)
    if weakness := key.Algorithm.check_key_length(key.key):
        raise Malformed(f"key {number}: {weakness}")
    return key


def shared_secret(secret: str) -> JwtKey:
    """Make the key for a secret that this node shares with an identity provider.

    Raises:
        Malformed: the secret is too short, or is a public key instead.
    """
    if len(secret.encode()) < SHARED_SECRET_BYTES_MIN:
        raise Malformed(f"a shared secret has at least {SHARED_SECRET_BYTES_MIN} bytes; this has {len(secret)}")
    try:
        HMACAlgorithm(HMACAlgorithm.SHA256).prepare_key(secret)
    except PyJWTError:
        raise Malformed("this is a key or a certificate; public keys go into whoosh.jwks") from None
    return JwtKey(HMACAlgorithm.to_jwk(secret, as_dict=True), SHARED_SECRET_ALGORITHM)
