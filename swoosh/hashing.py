"""Computes SWOOSH's hashes, which are SHA-256 over typed preimages.

Every preimage begins with ``swoosh/<kind>/v1`` and a line feed, so that values of different kinds never have the same
hash. Hashes are written as ``sha256-<64 hex>``. The two-level state hash uses the bare hex digits, since those are the
bytes that a reader concatenates (see docs/reference/hashes.md).
"""

from collections.abc import Iterable, Mapping
from functools import cache, lru_cache
from hashlib import sha256
from typing import Any

from swoosh import canonical
from swoosh.errors import Malformed

HASH_PREFIX = "sha256-"
GENESIS_STATE_HASH = "genesis"
COMMIT_DIGITS_MIN = 7
_HEX_DIGITS = frozenset("0123456789abcdef")


def prefix_with_type_tag(kind: str, body: bytes) -> bytes:
    """Prefix the body with ``swoosh/<kind>/v1`` and a line feed."""
    return _build_type_prefix(kind) + body


@cache
def _build_type_prefix(kind: str) -> bytes:
    return b"swoosh/" + kind.encode() + b"/v1\n"


def compute_hex_digest(kind: str, body: bytes) -> str:
    """Compute the typed hash of ``body``, as 64 lower-case hex digits."""
    return sha256(_build_type_prefix(kind) + body).hexdigest()


class IncrementalDigest:
    """Computes the same hash as ``compute_hex_digest``, for a body that arrives in pieces."""

    def __init__(self, kind: str) -> None:
        self._hash = sha256(_build_type_prefix(kind))

    def add(self, piece: bytes) -> None:
        """Append a piece to the body that is being hashed."""
        self._hash.update(piece)

    def hex(self) -> str:
        """Return the hash of the body so far, as hex digits."""
        return self._hash.hexdigest()


def digest(kind: str, value: Any) -> str:
    """Compute the typed hash of the canonical bytes of ``value``, as ``sha256-<hex>``."""
    return HASH_PREFIX + compute_hex_digest(kind, canonical.encode(value))


def hash_collection_entries(entries: Mapping[str, Any]) -> str:
    """Hash some entries of a collection, such as tasks, in the JSON form that ``GET /state`` returns.

    None stands for an entry that does not exist.
    """
    return digest("entries", entries)


def compute_raw_sha256(data: bytes) -> bytes:
    """Compute the plain SHA-256 of ``data``, as raw bytes.

    Use the result only to recognise bytes that were seen before, and not to address content.
    """
    return sha256(data).digest()


def compute_file_digest(chunks: Iterable[bytes]) -> str:
    """Compute the plain SHA-256 of a file's bytes as ``sha256-<hex>``, to check that a copy is complete."""
    found = sha256()
    for chunk in chunks:
        found.update(chunk)
    return HASH_PREFIX + found.hexdigest()


@lru_cache(maxsize=4_096)  # a transition looks its signer and its task up several times
def compute_merkle_path(key: str) -> str:
    """Compute the path of a key in a Merkle tree, which is the hex digits of its plain SHA-256."""
    return sha256(key.encode()).hexdigest()


def is_hex(text: str, digits: int) -> bool:
    """Return whether ``text`` consists of exactly ``digits`` lower-case hex digits."""
    return len(text) == digits and _HEX_DIGITS.issuperset(text)


def is_commit(text: str) -> bool:
    """Return whether the text is a full git commit hash."""
    return len(text) in (40, 64) and is_hex(text, len(text))


def refers_to_commit_or_evidence(named: str, result: str) -> bool:
    """Return whether the text ``named`` refers to ``result``, a submission's commit or evidence.

    A commit may be abbreviated to its first digits, as in git.
    """
    return named == result or (len(named) >= COMMIT_DIGITS_MIN and is_commit(result) and result.startswith(named))


def normalise(text: str, what: str = "hash") -> str:
    """Convert a hash to ``sha256-<hex>``.

    Accept bare hex and the prefixes ``sha256-`` and ``sha256:``, in upper or lower case.

    Raises:
        Malformed: the text has any other form.
    """
    if text.startswith(HASH_PREFIX) and is_hex(text[len(HASH_PREFIX) :], 64):
        return text
    bare = text.lower().removeprefix("sha256-").removeprefix("sha256:")
    if not is_hex(bare, 64):
        raise Malformed(f"{what}: expected 64 hex digits, optionally after sha256- or sha256:, got {text[:80]!r}")
    return HASH_PREFIX + bare
