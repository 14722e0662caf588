"""Defines the format and hash of an ingested tree. The same files always have the same hash, wherever they are stored.

The hash covers the kind of every entry, the SHA-256 of its bytes, and its path, in the byte order of the paths. It does
not include commits, dates or git's own hashes. So a repository converted from SHA-1 to SHA-256, a tarball and a
checkout of the same files have the same content hash (docs/reference/hashes.md#content-hash has a script that
recomputes it).

This module has no side effects and must never open a file. Paths are bytes, because a tree may have names that are not
valid text. `validation` decides whether a name is acceptable, since content needs a hash before it can be judged.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from swoosh.hashing import HASH_PREFIX, compute_hex_digest, is_hex

FILE = "file"
EXECUTABLE = "executable"
SYMLINK = "symlink"
SUBMODULE = "submodule"
ENTRY_KINDS = (FILE, EXECUTABLE, SYMLINK, SUBMODULE)
_HASH_HEX_DIGITS = 64


class ContentTreeEntry(NamedTuple):
    """Describes one file, symbolic link or submodule in an ingested tree.

    Attributes:
        hash: Holds the plain SHA-256 of the entry's bytes, as 64 hex digits. The bytes are a file's content, a link's
            target, or a submodule's commit as text.
        size: Holds the number of these bytes. It is not part of the content hash, which already covers the bytes
            themselves.
    """

    path: bytes
    kind: str
    hash: str
    size: int = 0


class MalformedTree(Exception):
    """Signals that the bytes are not an encoded tree."""


def encode_tree(entries: Iterable[ContentTreeEntry]) -> bytes:
    """Encode a tree as the text that is hashed: ``<kind> <hash> <path>`` and a NUL for each entry, sorted by path."""
    return b"".join(
        b"%b %b %b\0" % (entry.kind.encode(), entry.hash.encode(), entry.path)
        for entry in sorted(entries, key=lambda entry: entry.path)
    )


def compute_content_hash(text: bytes) -> str:
    """Compute the content hash ``sha256-…`` of a file tree from ``text``, the result of `encode_tree`."""
    return HASH_PREFIX + compute_hex_digest("content", text)


def parse_tree_entries(text: bytes) -> Iterator[ContentTreeEntry]:
    """Parse ``text``, the result of `encode_tree`, and yield the tree's entries.

    Their sizes are 0, because the text has no sizes.

    Raises:
        MalformedTree: The text is not valid.
    """
    for line in text.split(b"\0")[:-1]:
        kind, _, rest = line.partition(b" ")
        digits, _, path = rest.partition(b" ")
        found = ContentTreeEntry(path, kind.decode("ascii", "replace"), digits.decode("ascii", "replace"))
        if found.kind not in ENTRY_KINDS or not is_hex(found.hash, _HASH_HEX_DIGITS) or not path:
            raise MalformedTree(f"not an entry of a tree: {line[:80]!r}")
        yield found
