"""Parses and formats principals, which are the canonical names of Ed25519 keys and identify signers.

A principal is written as ``hmmm:pubkey:ed25519:<64 hex>``. After ``hmmm:pubkey:``, the parser also accepts bare hex,
unpadded base64url and a libp2p peer id (``12D3KooW…``, whose multihash wraps the raw key). Any other text is not a key,
and only clusters created with ``--insecure-signers`` accept it.
"""

import base64
import binascii
from functools import lru_cache

from swoosh.hashing import is_hex

PRINCIPAL_PREFIX = "hmmm:pubkey:"
CANONICAL_PREFIX = "hmmm:pubkey:ed25519:"
NODE_ROLES = ("node", "provider:*", "elector")
"""Lists the roles that a node's key needs."""
READER_ROLE, BACKUP_ROLE = "reader", "backup"
"""The roles that may only read, and only make backups. Their only transitions report how a backup has ended."""
WHOOSH_CALLER_PREFIX = "whoosh:"
"""Holds the prefix of the principals of callers that use WHOOSH's routes.

Such a caller has no key, so a node signs on its behalf.
"""
_BASE58_DIGIT_VALUES = {c: i for i, c in enumerate("123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz")}
_LIBP2P_ED25519_PREFIX = bytes.fromhex("002408011220")  # identity multihash, protobuf key type Ed25519, 32 bytes


def format_principal(public_key: bytes) -> str:
    """Format a raw 32-byte public key as a principal."""
    return CANONICAL_PREFIX + public_key.hex()


@lru_cache(maxsize=4_096)
def normalise(signer: str) -> str:
    """Return the canonical principal if ``signer`` is a key in any accepted form, and otherwise return ``signer``
    unchanged.
    """
    key = parse_public_key(signer)
    return signer if key is None else format_principal(key)


@lru_cache(maxsize=4_096)
def parse_public_key(signer: str) -> bytes | None:
    """Return the raw public key in a signer's name, or None if the text is not a key."""
    if not signer.startswith(PRINCIPAL_PREFIX):
        return None
    text = signer.removeprefix(PRINCIPAL_PREFIX).removeprefix("ed25519:")
    if is_hex(text.lower(), 64):
        return bytes.fromhex(text)
    if signer.startswith(CANONICAL_PREFIX):
        return None
    return _decode_base64url_key(text) or _decode_peer_id_key(text)


def _decode_base64url_key(text: str) -> bytes | None:
    if len(text) != 43 or not text.isascii():
        return None
    try:
        raw = base64.b64decode(text.replace("-", "+").replace("_", "/") + "=", validate=True)
    except binascii.Error:
        return None
    return raw if len(raw) == 32 else None


def _decode_peer_id_key(text: str) -> bytes | None:
    if not text.startswith("12D3KooW") or len(text) > 64 or any(c not in _BASE58_DIGIT_VALUES for c in text):
        return None
    number = 0
    for character in text:
        number = number * 58 + _BASE58_DIGIT_VALUES[character]
    raw = number.to_bytes(47, "big").lstrip(b"\0")
    wrapped = b"\0" + raw
    return wrapped[6:] if wrapped.startswith(_LIBP2P_ED25519_PREFIX) and len(wrapped) == 38 else None
