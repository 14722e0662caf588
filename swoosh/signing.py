"""Defines the bytes that Ed25519 signatures cover, which are canonical and domain-separated, and verifies signatures.

A signature covers the object *as sent* together with the ``cluster_id``, so it is valid neither in another cluster nor
for another kind of message. Verification uses libsodium (PyNaCl), which refuses small-order and non-canonical keys.
Other libraries accept some of those, so all checks must use this module. The reducer never verifies: signatures are
checked once, before the log, and the entry carries the result.
"""

import base64
import binascii
from collections.abc import Callable, Mapping
from functools import cache
from typing import Any, Protocol

from swoosh import canonical
from swoosh.hashing import prefix_with_type_tag

SIGNATURE_BYTES = 64


class Signer(Protocol):
    """Signs bytes with a private key, as ``cryptography``'s Ed25519PrivateKey does."""

    def sign(self, data: bytes, /) -> bytes: ...


def proposal_preimage(sent: Mapping[str, Any], cluster_id: str) -> bytes:
    """Build the bytes that a proposal's signature covers: the object as sent, without ``signature``, plus
    ``cluster_id``.
    """
    return _build_object_bytes_to_sign("proposal", sent, cluster_id)


def build_fact_bytes_to_sign(sent: Mapping[str, Any], cluster_id: str) -> bytes:
    """Build the bytes that a fact's signature covers."""
    return _build_object_bytes_to_sign("fact", sent, cluster_id)


def build_admin_order_bytes_to_sign(sent: Mapping[str, Any], cluster_id: str) -> bytes:
    """Build the bytes that are signed for an admin's order to one node."""
    return _build_object_bytes_to_sign("order", sent, cluster_id)


def build_batch_bytes_to_sign(proposals: list[Any], cluster_id: str) -> bytes:
    """Build the bytes that the single signature of a batch covers."""
    return prefix_with_type_tag("batch", canonical.encode({"cluster_id": cluster_id, "proposals": proposals}))


def build_vote_bytes_to_sign(cluster_id: str, project: str, election: int, member_set_hash: str, vote: str) -> bytes:
    """Build the bytes that are signed for an elector's vote. ``vote`` is ``approve``, ``eject:<role>`` or
    ``reelect``.
    """
    ballot = {
        "cluster_id": cluster_id,
        "project": project,
        "election": election,
        "member_set_hash": member_set_hash,
        "vote": vote,
    }
    return prefix_with_type_tag("vote", canonical.encode(ballot))


def sign_to_base64url(key: Signer, data: bytes) -> str:
    """Sign ``data`` with Ed25519, and return the signature as unpadded base64url."""
    return base64.urlsafe_b64encode(key.sign(data)).rstrip(b"=").decode()


def is_signature_valid(public_key: bytes, data: bytes, signature: str) -> bool:
    """Return whether ``signature`` is a valid Ed25519 signature of ``data`` by ``public_key``.

    The signature may be in base64url or base64, with or without padding.
    """
    raw = _decode_signature(signature)
    if raw is None:
        return False
    verify, bad_signature = _load_libsodium()
    try:
        verify(raw + data, public_key)
    except bad_signature, ValueError, TypeError:
        return False
    return True


@cache
def _load_libsodium() -> tuple[Callable[[bytes, bytes], bytes], type[Exception]]:
    """Return libsodium's verifier and its error. Most commands verify nothing, and start sooner without it."""
    from nacl.bindings import crypto_sign_open
    from nacl.exceptions import BadSignatureError

    return crypto_sign_open, BadSignatureError


def _build_object_bytes_to_sign(kind: str, sent: Mapping[str, Any], cluster_id: str) -> bytes:
    body = {name: value for name, value in sent.items() if name != "signature"}
    body["cluster_id"] = cluster_id
    return prefix_with_type_tag(kind, canonical.encode(body))


def _decode_signature(signature: str) -> bytes | None:
    text = signature.rstrip("=").replace("-", "+").replace("_", "/")
    if not text.isascii():
        return None
    try:
        raw = base64.b64decode(text + "=" * (-len(text) % 4), validate=True)
    except binascii.Error:
        return None
    return raw if len(raw) == SIGNATURE_BYTES else None
