"""Finds out which credential a refusal was about, for the history of events.

Of what a caller has sent, only a well-formed public key is kept. Anything else might be a secret in the wrong field.
"""

from typing import Any

from cluster.events.credentials import RefusedCredential
from cluster.events.event import CredentialFailure
from cluster.node.node import Node
from cluster.security.callers import (
    AnonymousCaller,
    Caller,
    InvalidCaller,
    KeyCaller,
    UnregisteredKeyCaller,
    WhooshCaller,
)
from swoosh import principal
from swoosh.outcome import Code

_FAILURES_BY_CODE = {
    Code.UNKNOWN_SIGNER: CredentialFailure.UNKNOWN_KEY,
    Code.BAD_SIGNATURE: CredentialFailure.BAD_SIGNATURE,
    Code.NOT_AUTHORISED: CredentialFailure.NOT_AUTHORISED,
}


def record_refused_signer(node: Node, document: Any, code: Code, address: str) -> None:
    """Record the refusal of a signed document, if it was refused for its key or its signature."""
    if code in _FAILURES_BY_CODE and isinstance(document, dict):
        signer = str(document.get("provider") or document.get("signer"))
        node.refused_credentials.record(_describe_key(node, _FAILURES_BY_CODE[code], signer, address))


def record_refused_caller(node: Node, caller: Caller, address: str) -> None:
    """Record the refusal of a token. Clients first ask without one, which is no event."""
    match caller:
        case AnonymousCaller():
            return
        case UnregisteredKeyCaller(key) | InvalidCaller(code=Code.UNKNOWN_SIGNER, principal=str(key)):
            refused = _describe_key(node, CredentialFailure.UNKNOWN_KEY, key, address)
        case InvalidCaller(principal=str(key)):
            refused = _describe_key(node, CredentialFailure.EXPIRED_TOKEN, key, address)
        case InvalidCaller():
            refused = RefusedCredential(CredentialFailure.INVALID_TOKEN, address)
        case KeyCaller(identity):
            refused = RefusedCredential(CredentialFailure.NOT_AUTHORISED, address, name=identity.name)
        case WhooshCaller(whoosh):
            refused = RefusedCredential(CredentialFailure.NOT_AUTHORISED, address, name=whoosh.name)
        case _:
            refused = RefusedCredential(CredentialFailure.NOT_AUTHORISED, address, name="a read token")
    node.refused_credentials.record(refused)


def _describe_key(node: Node, failure: CredentialFailure, signer: str, address: str) -> RefusedCredential:
    key = principal.normalise(signer)
    identity = node.machine.registry.cluster.identities.entries.get(key)
    if identity is None:
        is_key = principal.parse_public_key(key) is not None
        return RefusedCredential(CredentialFailure.UNKNOWN_KEY, address, key if is_key else None)
    if identity.revoked:
        failure = CredentialFailure.REVOKED_KEY
    return RefusedCredential(failure, address, key, identity.name)
