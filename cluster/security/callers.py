"""Turns the credential in a request's `Authorization` header into a typed caller.

permissions.py decides what a caller may do. Only a token's signature is cached. Its expiry, the registry and the
node's configuration are consulted each time, so a withdrawn credential is refused at once. No message quotes a token.
"""

import hmac
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import NamedTuple

from cluster.security.bearer_tokens import (
    BearerAccessConfig,
    BearerCaller,
    InvalidTokenError,
    UnknownTokenError,
    extract_bearer_token,
    identify_caller,
)
from swoosh.hlc import duration_text
from swoosh.outcome import Code
from swoosh.read_tokens import READ_TOKEN_PREFIX, KeyToken, parse_key_token
from swoosh.state import Identity

VERIFIED_TOKENS_MAX = 8_192


@dataclass(frozen=True, slots=True)
class AnonymousCaller:
    """Has sent no credential. On WHOOSH's routes, it acts as ``whoosh``, with the roles of `whoosh.anonymous`."""

    whoosh: BearerCaller


@dataclass(frozen=True, slots=True)
class WhooshCaller:
    """Has sent one of WHOOSH's service tokens, or a JWT."""

    whoosh: BearerCaller


@dataclass(frozen=True, slots=True)
class ReadTokenCaller:
    """Has sent a token from the node's `http.read_tokens`."""


@dataclass(frozen=True, slots=True)
class KeyCaller:
    """Has sent the token of a key that is registered and not revoked."""

    identity: Identity
    does_token_expire: bool


@dataclass(frozen=True, slots=True)
class UnregisteredKeyCaller:
    """Has sent a correctly signed token of a key that this node does not know, or not yet."""

    principal: str


@dataclass(frozen=True, slots=True)
class InvalidCaller:
    """Has sent a credential that is unknown, damaged, expired, revoked, or meant for another cluster."""

    reason: str
    code: Code = Code.UNSIGNED
    principal: str | None = None
    """Names the key if the token is correctly signed, but has expired or is of a revoked key."""


Caller = AnonymousCaller | WhooshCaller | ReadTokenCaller | KeyCaller | UnregisteredKeyCaller | InvalidCaller


class KnownCredentials(NamedTuple):
    """Holds what a node accepts now. ``cluster_ids`` has its cluster's id, then those from which that was restored."""

    read_tokens: Sequence[str]
    whoosh: BearerAccessConfig
    identities: Mapping[str, Identity]
    cluster_ids: tuple[str, ...]


def authenticate(known: KnownCredentials, authorization: str, now_s: int) -> Caller:
    """Return the caller that has sent the header ``authorization``. ``now_s`` is in seconds since 1970."""
    token = extract_bearer_token(authorization)
    if token.startswith(READ_TOKEN_PREFIX):
        caller = _authenticate_key(known, token, now_s)
    else:
        caller = _authenticate_whoosh_caller(known.whoosh, authorization, now_s)
    if isinstance(caller, InvalidCaller):
        offered = token.encode(errors="replace")
        if any(hmac.compare_digest(offered, each.encode()) for each in known.read_tokens):
            return ReadTokenCaller()
    return caller


def _authenticate_whoosh_caller(access: BearerAccessConfig, authorization: str, now_s: int) -> Caller:
    try:
        caller = identify_caller(access, authorization, now_s)
    except UnknownTokenError:
        return InvalidCaller("this node does not know the token that was sent")
    except InvalidTokenError as error:
        return InvalidCaller(str(error))
    return WhooshCaller(caller) if authorization else AnonymousCaller(caller)


def _authenticate_key(known: KnownCredentials, token: str, now_s: int) -> Caller:
    try:
        verified = _verify_key_token(token, known.cluster_ids)
    except InvalidTokenError as error:
        return InvalidCaller(str(error))
    if verified.expires_at is not None and now_s >= verified.expires_at:
        return InvalidCaller(
            f"the token expired {duration_text(1000 * (now_s - verified.expires_at))} ago", principal=verified.principal
        )
    identity = known.identities.get(verified.principal)
    if identity is None:
        return UnregisteredKeyCaller(verified.principal)
    if identity.revoked:
        reason = f"the key of {identity.name} was revoked; ask an admin for a new invitation, or to register a new key"
        return InvalidCaller(reason, Code.UNKNOWN_SIGNER, verified.principal)
    return KeyCaller(identity, verified.expires_at is not None)


@lru_cache(maxsize=VERIFIED_TOKENS_MAX)
def _verify_key_token(token: str, cluster_ids: tuple[str, ...]) -> KeyToken:
    """Return the parts of a correctly signed token. Otherwise raise ``InvalidTokenError``, which is not cached."""
    parsed = parse_key_token(token)
    if parsed is None:
        raise InvalidTokenError("the token is incomplete or damaged")
    if not any(map(parsed.is_signed_for, cluster_ids)):
        raise InvalidTokenError(f"the token was made for another cluster than {cluster_ids[0]}, or is damaged")
    return parsed
