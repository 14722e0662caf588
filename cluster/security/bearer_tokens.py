"""Identifies the caller of a WHOOSH-compatible route, and its roles, by a bearer token.

Callers of WHOOSH have no keys and sign nothing. They send a bearer token, which is either a service token that this
node knows or a JWT from an identity provider. The node then signs proposals on behalf of the caller that this module
names, so the module must never accept a name that the token does not prove. A separate key per caller, held by the
nodes, would prove no more than the node's signature. Putting the token itself into the proposal would put a secret into
a permanent log. Without a token, the caller is `anonymous` and has the roles that the configuration grants to everyone,
by default none.

PyJWT verifies the signature of a JWT. Each key is bound to one algorithm when it is read, and the token's header can
only choose among the keys. The token's times are checked here, by the node's clock. No part of a token may appear in an
error message.
"""

import hmac
from collections.abc import Mapping
from types import MappingProxyType
from typing import Any, Literal, NamedTuple

import msgspec
from jwt import PyJWK, PyJWS
from jwt.algorithms import HMACAlgorithm
from jwt.exceptions import InvalidSignatureError, PyJWTError

from cluster.security.secret_files import SecretString
from swoosh import text as text_file
from swoosh.errors import DECODE_OR_DEPTH_ERRORS, Malformed
from swoosh.inputs import is_printable

WHOOSH_ROLES = ("admin", "developer", "service", "agent")
"""Lists the roles of WHOOSH.

`admin` may do everything, `developer` covers councils, projects and their results, `service` covers automated
integration and task ingestion, and `agent` covers claims and work.
"""
ANONYMOUS_CALLER_NAME = "anonymous"

CALLER_NAME_CHARS_MAX = 120
"""Limits the length of a caller's name.

The name becomes part of idempotency keys and of the principal that a proposal is signed for, which may have at most 128
characters.
"""
TOKEN_CHARS_MIN = 22
"""A token needs this many characters to hold 128 bits in base64."""
TOKEN_CHARS_MAX = 8_192
CLOCK_LEEWAY_SECONDS = 30
"""When a JWT's times are checked, the clocks of the identity provider and of this node may differ by this many
seconds.
"""

PUBLIC_KEY_ALGORITHMS = ("RS256", "ES256", "EdDSA")
SHARED_SECRET_ALGORITHM = "HS256"
SHARED_SECRET_BYTES_MIN = 32
_PRIVATE_JWK_FIELDS = frozenset({"d", "k", "p", "q", "dp", "dq", "qi"})
_ROLE_BY_JWT_ROLE = {**{role: role for role in WHOOSH_ROLES}, "team_lead": "developer"}
_JWS_VERIFIER = PyJWS(options={"enforce_minimum_key_length": True})


class BearerCaller(NamedTuple):
    """Describes a caller that a bearer token has identified.

    ``agent`` is the only agent for which the caller may act. If ``agent`` is empty, only the caller's roles limit what
    it may do.
    """

    name: str
    roles: frozenset[str]
    agent: str = ""

    def has_any_role(self, *roles: str) -> bool:
        """Return whether the caller has one of these roles. An admin has all of them."""
        return "admin" in self.roles or bool(self.roles.intersection(roles))


class JwtKey(PyJWK):
    """Holds a key for verifying JWTs, bound to one algorithm.

    Two instances of the same key compare equal, even if the key was read twice.
    """

    def __eq__(self, other: object) -> bool:
        return isinstance(other, JwtKey) and self._get_comparison_fields() == other._get_comparison_fields()

    def __hash__(self) -> int:
        return hash(self.algorithm_name)

    def _get_comparison_fields(self) -> tuple[object, ...]:
        return self.algorithm_name, self.key_id, self.key


class JwtProvider(NamedTuple):
    """Describes the identity provider whose JWTs are accepted.

    A JWT must be signed with one of ``keys``, and match ``issuer`` and ``audience`` if these are set.
    """

    keys: tuple[JwtKey, ...] = ()
    issuer: str = ""
    audience: str = ""


class BearerAccessConfig(NamedTuple):
    """Says which callers of WHOOSH's routes a node accepts.

    ``tokens`` maps service tokens to callers, ``anonymous`` has the roles of callers without a token, and ``provider``
    identifies all other callers by their JWT.
    """

    tokens: Mapping[str, BearerCaller] = MappingProxyType({})
    anonymous: frozenset[str] = frozenset()
    provider: JwtProvider = JwtProvider()


class InvalidTokenError(Exception):
    """Signals that a bearer token is not valid. The message says why, without quoting the token."""


class UnknownTokenError(InvalidTokenError):
    """Signals that a bearer token is neither a service token of this node, nor has the form of a JWT."""


def extract_bearer_token(authorization: str) -> str:
    """Return the bearer token in an ``Authorization`` header, or an empty string if it has none."""
    scheme, _, token = authorization.partition(" ")
    return token.strip() if scheme.lower() == "bearer" else ""


def identify_caller(access: BearerAccessConfig, authorization: str, now_s: int) -> BearerCaller:
    """Identify the caller from the ``Authorization`` header in ``authorization``.

    ``now_s`` is the current time in seconds since 1970.

    Return the anonymous caller if the header is empty. Raise ``InvalidTokenError`` if the header has no valid token.
    """
    if not authorization:
        return BearerCaller(ANONYMOUS_CALLER_NAME, access.anonymous)
    token = extract_bearer_token(authorization)
    if not token:
        raise InvalidTokenError("Authorization must be `Bearer` and a token")
    if len(token) > TOKEN_CHARS_MAX or not token.isascii():
        raise InvalidTokenError(
            f"a token is at most {TOKEN_CHARS_MAX} characters of ASCII; this one has {len(token)} characters"
        )
    offered = token.encode()
    found = [caller for known, caller in access.tokens.items() if hmac.compare_digest(offered, known.encode())]
    if found:
        return found[0]
    if token.count(".") != 2:
        raise UnknownTokenError("the token is not one of this node's service tokens")
    return _identify_jwt_caller(access.provider, token, now_s)


# --- JWTs -------------------------------------------------------------------------------------------------------------


class _JwtClaims(msgspec.Struct, frozen=True):
    """Holds the claims of a JWT that are used here. Times are seconds since 1970, and may have a fraction (RFC
    7519).
    """

    exp: int | float
    sub: str
    type: Literal["user", "agent", "system"] = "user"
    roles: tuple[str, ...] = ()
    iss: str = ""
    aud: str | tuple[str, ...] = ()
    nbf: int | float = 0
    iat: int | float = 0


def _identify_jwt_caller(provider: JwtProvider, token: str, now_s: int) -> BearerCaller:
    """Verify a JWT, and return the caller that it names.

    Raises:
        InvalidTokenError: the JWT is not from the provider, is not valid now, is for another audience, or has no valid
            name.
    """
    payload = _verify_jwt_signature(provider, token)
    try:
        claims = msgspec.json.decode(payload, type=_JwtClaims)
    except DECODE_OR_DEPTH_ERRORS:
        raise InvalidTokenError(
            "the token's claims are not valid: exp and sub are needed, type is user, agent or system, "
            "roles a list of texts, exp, nbf and iat are numbers"
        ) from None
    _check_token_times(claims, now_s)
    _check_issuer_and_audience(provider, claims)
    if not _is_valid_caller_name(claims.sub):
        raise InvalidTokenError(
            f"the token's sub cannot be a name: 1 to {CALLER_NAME_CHARS_MAX} printable ASCII characters without a space"
        )
    held = frozenset(_ROLE_BY_JWT_ROLE[role] for role in claims.roles if role in _ROLE_BY_JWT_ROLE)
    if claims.type == "agent":
        return BearerCaller(claims.sub, held | {"agent"}, agent=claims.sub)
    return BearerCaller(claims.sub, held)


def _verify_jwt_signature(provider: JwtProvider, token: str) -> bytes:
    """Check that one of the provider's keys has signed the token, and return its payload.

    Raises:
        InvalidTokenError: none of the keys has signed it.
    """
    if not provider.keys:
        raise InvalidTokenError(
            "the token is not one of this node's service tokens, and no keys for JWTs are configured"
        )
    try:
        head = _JWS_VERIFIER.get_unverified_header(token)
    except PyJWTError, ValueError:
        raise InvalidTokenError("the token is neither one of this node's service tokens nor a JWT") from None
    algorithms = sorted({key.algorithm_name for key in provider.keys})
    if head.get("alg") not in algorithms:
        raise InvalidTokenError(f"the token's signature algorithm is not {' or '.join(algorithms)}")
    name = head.get("kid")
    fitting = [key for key in provider.keys if key.algorithm_name == head["alg"]]
    named = [key for key in fitting if name is None or key.key_id in (None, name)]
    if not named:
        raise InvalidTokenError(
            "the token's key is unknown; a node takes up a key that is added to whoosh.jwks within seconds"
        )
    for key in named:
        try:
            return bytes(_JWS_VERIFIER.decode_complete(token, key, algorithms=[key.algorithm_name])["payload"])
        except InvalidSignatureError:
            continue
        except PyJWTError, ValueError:
            raise InvalidTokenError("the token is not a JWT that this node can read") from None
    raise InvalidTokenError("the token's signature does not verify")


def _check_token_times(claims: _JwtClaims, now_s: int) -> None:
    """Raise ``InvalidTokenError`` if the JWT has expired or is not valid yet at `now_s`.

    The time is passed in because a node may run on another clock than this machine's.
    """
    if now_s >= claims.exp + CLOCK_LEEWAY_SECONDS:
        raise InvalidTokenError(f"the token expired {now_s - claims.exp:.0f} s ago")
    begins = max(claims.nbf, claims.iat)
    if now_s < begins - CLOCK_LEEWAY_SECONDS:
        raise InvalidTokenError(f"the token is not valid before {begins - now_s:.0f} s from now")


def _check_issuer_and_audience(provider: JwtProvider, claims: _JwtClaims) -> None:
    """Raise ``InvalidTokenError`` unless the JWT's issuer and audience match those of ``provider``.

    A token that names an audience is not valid for anyone else (RFC 7519 §4.1.3).
    """
    if provider.issuer and claims.iss != provider.issuer:
        raise InvalidTokenError(f"the token's issuer is not {provider.issuer}")
    audience = (claims.aud,) if isinstance(claims.aud, str) else claims.aud
    if provider.audience and provider.audience not in audience:
        raise InvalidTokenError(f"the token is not for {provider.audience}")
    if audience and not provider.audience:
        raise InvalidTokenError("the token has an audience, but whoosh.audience is not set on this node")


def _is_valid_caller_name(text: str) -> bool:
    return 0 < len(text) <= CALLER_NAME_CHARS_MAX and is_printable(text) and text != ANONYMOUS_CALLER_NAME


# --- tokens and keys from the configuration ---------------------------------------------------------------------------


def parse_service_tokens(text: str) -> dict[str, BearerCaller]:
    """Parse service tokens from lines of the form ``NAME ROLE[,ROLE] TOKEN [agent=ID]``, and return the callers by
    token. Lines that begin with ``#`` are comments.

    A name may appear on several lines with the same rights, so that its token can be replaced without an interruption.

    Raise ``Malformed`` if a line is not valid. The message gives only the line's number, since a misplaced word may be
    a token.
    """
    found: dict[str, BearerCaller] = {}
    rights: dict[str, BearerCaller] = {}
    for number, line in enumerate(text.splitlines(), start=1):
        words = line.split()
        if not words or words[0].startswith("#"):
            continue
        try:
            token, caller = _parse_service_token_line(words)
            if token in found:
                raise Malformed("the token is also on an earlier line")
            if rights.setdefault(caller.name, caller) != caller:
                raise Malformed("the name is on an earlier line with other roles or another agent")
        except Malformed as error:
            raise Malformed(f"line {number}: {error.reason}") from None
        found[token] = caller
    return found


def _parse_service_token_line(words: list[str]) -> tuple[SecretString, BearerCaller]:
    agent = words.pop().removeprefix("agent=") if len(words) == 4 and words[3].startswith("agent=") else None
    if len(words) != 3:
        raise Malformed(f"{len(words)} words; expected NAME ROLE[,ROLE] TOKEN [agent=ID]")
    name, roles, token = words
    role_set = frozenset(roles.split(","))
    if not role_set <= set(WHOOSH_ROLES):
        raise Malformed(f"the second word is not a list of roles; choose from {', '.join(WHOOSH_ROLES)}")
    if not _is_valid_caller_name(name) or (agent is not None and not _is_valid_caller_name(agent)):
        raise Malformed(
            f"a name has 1 to {CALLER_NAME_CHARS_MAX} printable ASCII characters, and is not {ANONYMOUS_CALLER_NAME}"
        )
    if agent is not None and "agent" not in role_set:
        raise Malformed("agent= needs the role agent")
    if not (TOKEN_CHARS_MIN <= len(token) <= TOKEN_CHARS_MAX and is_printable(token)):
        raise Malformed(f"a token has at least {TOKEN_CHARS_MIN} printable ASCII characters; this has {len(token)}")
    return SecretString(token), BearerCaller(name, role_set, agent or "")


class _JsonWebKeySet(msgspec.Struct, frozen=True):
    keys: list[dict[str, Any]]


def parse_json_web_key_set(data: bytes) -> tuple[JwtKey, ...]:
    """Parse the public keys in a JSON Web Key Set (RFC 7517).

    Skip keys that are not for signatures or that this version cannot use, since a provider may add one at any time.

    Raises:
        Malformed: the data is not a key set, has a private key, or has no usable key.
    """
    try:
        listed = msgspec.convert(text_file.parse_json(data.decode()), _JsonWebKeySet).keys
    except (ValueError, msgspec.ValidationError) as error:
        raise Malformed(f"not a JSON Web Key Set: {str(error)[:120]}") from None
    found: list[JwtKey] = []
    unusable: list[Malformed] = []
    for number, members in enumerate(listed, start=1):
        if _PRIVATE_JWK_FIELDS & members.keys():
            raise Malformed(f"key {number} is private or a shared secret; this file may hold only public keys")
        if members.get("use", "sig") == "sig":
            try:
                found.append(_parse_public_jwk(number, members))
            except Malformed as error:
                unusable.append(error)
    if not found:
        raise unusable[0] if unusable else Malformed("no key for signatures")
    return tuple(found)


def _parse_public_jwk(number: int, members: dict[str, Any]) -> JwtKey:
    wanted = f"key {number} is not for {', '.join(PUBLIC_KEY_ALGORITHMS)}"
    if members.get("alg", PUBLIC_KEY_ALGORITHMS[0]) not in PUBLIC_KEY_ALGORITHMS:
        raise Malformed(wanted)
    try:
        key = JwtKey(members)
        key.Algorithm.prepare_key(key.key)
    except PyJWTError, KeyError:
        raise Malformed(f"{wanted}, or is not complete") from None
    if key.algorithm_name not in PUBLIC_KEY_ALGORITHMS or not isinstance(members.get("kid", ""), str):
        raise Malformed(wanted)
    if weakness := key.Algorithm.check_key_length(key.key):
        raise Malformed(f"key {number}: {weakness}")
    return key


def build_jwt_key_from_shared_secret(secret: str) -> JwtKey:
    """Build the key that verifies JWTs signed with ``secret``, which this node shares with an identity provider.

    Raise ``Malformed`` if the secret is too short, or is really a public key or a certificate.
    """
    if len(secret.encode()) < SHARED_SECRET_BYTES_MIN:
        raise Malformed(f"a shared secret has at least {SHARED_SECRET_BYTES_MIN} bytes; this has {len(secret)}")
    try:
        HMACAlgorithm(HMACAlgorithm.SHA256).prepare_key(secret)
    except PyJWTError:
        raise Malformed("this is a key or a certificate; public keys go into whoosh.jwks") from None
    return JwtKey(HMACAlgorithm.to_jwk(secret, as_dict=True), SHARED_SECRET_ALGORITHM)
