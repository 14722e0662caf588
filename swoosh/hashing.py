"""The hash function: SHA-256 over typed preimages.

Every preimage begins with ``swoosh/<kind>/v1`` and a line feed, so that values of different kinds never have the same
hash. Hashes are written ``sha256-<64 hex>``. The two-level state hash uses the bare hex digits, since those are the
bytes that a reader concatenates (see docs/reference/state-hash.md).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import cache, lru_cache
from hashlib import sha256
from typing import Any

from swoosh import canonical
from swoosh.errors import Malformed

PREFIX = "sha256-"
GENESIS = "genesis"
COMMIT_DIGITS_MIN = 7
_HEX = frozenset("0123456789abcdef")


def preimage(kind: str, body: bytes) -> bytes:
    """``swoosh/<kind>/v1\\n`` followed by the body."""
    return _first_line(kind) + body


@cache
def _first_line(kind: str) -> bytes:
    return b"swoosh/" + kind.encode() + b"/v1\n"


def digest_hex(kind: str, body: bytes) -> str:
    """64 lower-case hex digits of the typed hash of ``body``."""
    return sha256(_first_line(kind) + body).hexdigest()


class IncrementalDigest:
    """``digest_hex`` of a body that arrives in pieces."""

    def __init__(self, kind: str) -> None:
        self._hash = sha256(_first_line(kind))

    def add(self, piece: bytes) -> None:
        """Append to the body."""
        self._hash.update(piece)

    def hex(self) -> str:
        """The hash of the body so far."""
        return self._hash.hexdigest()


def digest(kind: str, value: Any) -> str:
    """``sha256-<hex>`` of the typed hash of the canonical bytes of ``value``."""
    return PREFIX + digest_hex(kind, canonical.encode(value))


def hash_of_entries(entries: Mapping[str, Any]) -> str:
    """The hash of entries of a collection, as ``GET /state`` serves them; None stands for one that does not exist."""
    return digest("entries", entries)


def digest_bytes(data: bytes) -> bytes:
    """Plain SHA-256. Use it only to recognise bytes seen before, not as an address."""
    return sha256(data).digest()


def digest_file(chunks: Iterable[bytes]) -> str:
    """``sha256-<hex>`` of a file's plain bytes, to check that a copy is complete."""
    found = sha256()
    for chunk in chunks:
        found.update(chunk)
    return PREFIX + found.hexdigest()


@lru_cache(maxsize=4_096)  # a transition looks its signer and its task up several times
def key_path(key: str) -> str:
    """The path of a key in a hash tree: the hex digits of its plain SHA-256."""
    return sha256(key.encode()).hexdigest()


def is_hex(text: str, digits: int) -> bool:
    """Whether ``text`` is exactly so many lower-case hex digits."""
    return len(text) == digits and _HEX.issuperset(text)


def is_commit(text: str) -> bool:
    """Whether this is the full name of a git commit."""
    return len(text) in (40, 64) and is_hex(text, len(text))


def names_result(named: str, result: str) -> bool:
    """Whether somebody who names a result means this one. Of a commit, the first digits are enough, as in git."""
    return named == result or (len(named) >= COMMIT_DIGITS_MIN and is_commit(result) and result.startswith(named))


def normalise(text: str, what: str = "hash") -> str:
    """``sha256-<hex>`` from any accepted spelling: bare hex, ``sha256-`` or ``sha256:``; upper-case hex is folded.

    Raises:
        Malformed: anything else.
    """
    if text.startswith(PREFIX) and is_hex(text[len(PREFIX) :], 64):
        return text
    bare = text.lower().removeprefix("sha256-").removeprefix("sha256:")
    if not is_hex(bare, 64):
        raise Malformed(f"{what}: expected 64 hex digits, optionally after sha256- or sha256:, got {text[:80]!r}")
    return PREFIX + bare
