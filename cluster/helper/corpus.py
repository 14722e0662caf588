"""Stores a worker's documents, trees and indexes in one directory, each named by its hash.

* ``DIR/documents/ab/abcd…`` holds the bytes of a document, by their plain SHA-256.
* ``DIR/trees/1234…`` holds the text of a tree (content.py), by its content hash.
* ``DIR/index/1234….json`` lists the documents of that tree, with hashes and sizes.

A file appears only when it is complete. So a version stays readable while the next is built, and two workers can store
the same content at once. Damage from a crash or a disk is noticed when a file is read. The directory is only a cache:
anything missing can be fetched again.
"""

import os
import shutil
from pathlib import Path
from unicodedata import normalize

from cluster.helper.content import (
    EXECUTABLE,
    SUBMODULE,
    SYMLINK,
    ContentTreeEntry,
    MalformedTree,
    compute_content_hash,
    encode_tree,
    parse_tree_entries,
)
from cluster.runtime.durable import replace_file_atomically
from cluster.runtime.paths import exists, is_dir, is_file
from swoosh import canonical
from swoosh.hashing import HASH_PREFIX, compute_file_digest


class ContentMissing(Exception):
    """Signals that stored content is missing or damaged."""


class NoSuchDocument(ContentMissing):
    """Signals that a tree is intact, and has no document with the wanted name."""


class Corpus:
    """Stores content by hash in ``directory``, which is created when the first item is stored."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory

    def store_document(self, data: bytes) -> str:
        """Store a document and return its hash, 64 hex digits."""
        digits = compute_file_digest([data]).removeprefix(HASH_PREFIX)
        _write_atomically(self._get_document_path(digits), data)
        return digits

    def read_document(self, digits: str) -> bytes:
        """Read the bytes of a document.

        Raises:
            ContentMissing: The document is missing or damaged.
        """
        data = _read_stored_file(self._get_document_path(digits))
        if compute_file_digest([data]) != HASH_PREFIX + digits:
            raise ContentMissing(f"document {digits} is damaged")
        return data

    def store_tree(self, entries: list[ContentTreeEntry]) -> str:
        """Store a tree whose documents are already stored, and return its content hash."""
        text = encode_tree(entries)
        found = compute_content_hash(text)
        _write_atomically(self._get_tree_path(found), text)
        return found

    def read_tree(self, wanted: str) -> list[ContentTreeEntry]:
        """Read the entries of the tree with this content hash, and verify every document.

        Raises:
            ContentMissing: The tree or a document is missing or damaged.
        """
        return [entry._replace(size=len(self.read_document(entry.hash))) for entry in self._read_tree_entries(wanted)]

    def store_index(self, wanted: str) -> Path:
        """Write the index, a JSON list of documents, for the tree with the content hash ``wanted``, and return the
        index's path. The same tree always gives the same bytes.

        Raises:
            ContentMissing: The tree or a document is missing or damaged.
        """
        documents = [
            {
                "path": entry.path.decode("utf-8", "backslashreplace"),
                "kind": entry.kind,
                "hash": HASH_PREFIX + entry.hash,
                "size": entry.size,
            }
            for entry in self.read_tree(wanted)
            if entry.kind != SUBMODULE
        ]
        path = self._get_index_path(wanted)
        _write_atomically(path, canonical.encode({"content_hash": wanted, "documents": documents}))
        return path

    def check_out_tree(self, wanted: str, folder: Path) -> None:
        """Write the files of the tree with the content hash ``wanted`` into ``folder``, and remove all other files
        there. Submodules become empty directories.

        Raises:
            ContentMissing: The tree or a document is missing or damaged.
        """
        mark = folder.with_suffix(".version")
        if is_dir(folder) and is_file(mark) and mark.read_text() == wanted:
            return
        mark.unlink(missing_ok=True)
        shutil.rmtree(folder, ignore_errors=True)
        for entry in self.read_tree(wanted):
            path = folder / os.fsdecode(entry.path)
            (path if entry.kind == SUBMODULE else path.parent).mkdir(parents=True, exist_ok=True)
            if entry.kind == SYMLINK:
                path.symlink_to(os.fsdecode(self.read_document(entry.hash)))
            elif entry.kind != SUBMODULE:
                path.write_bytes(self.read_document(entry.hash))
                path.chmod(0o755 if entry.kind == EXECUTABLE else 0o644)
        mark.write_text(wanted)

    def has_index(self, wanted: str) -> bool:
        """Return whether this corpus has the index of the tree with the content hash ``wanted``."""
        return exists(self._get_index_path(wanted))

    def read_document_by_name(self, wanted: str, name: str) -> bytes:
        """Read the document called ``name`` in the tree with the content hash ``wanted``.

        Names are compared after Unicode normalization, because macOS and git often use different normal forms.

        Raises:
            ContentMissing: The tree has no such document, or the tree or the document is missing or damaged.
        """
        for entry in self._read_tree_entries(wanted):
            same = normalize("NFC", entry.path.decode(errors="replace")) == normalize("NFC", name)
            if same and entry.kind != SUBMODULE:
                return self.read_document(entry.hash)
        raise NoSuchDocument(f"{wanted} has no document {name}")

    def _read_tree_entries(self, wanted: str) -> list[ContentTreeEntry]:
        text = _read_stored_file(self._get_tree_path(wanted))
        if compute_content_hash(text) != wanted:
            raise ContentMissing(f"tree {wanted} is damaged")
        try:
            return list(parse_tree_entries(text))
        except MalformedTree as error:
            raise ContentMissing(str(error)) from None

    def _get_document_path(self, digits: str) -> Path:
        return self.directory / "documents" / digits[:2] / digits

    def _get_index_path(self, wanted: str) -> Path:
        return self.directory / "index" / f"{wanted.removeprefix(HASH_PREFIX)}.json"

    def _get_tree_path(self, wanted: str) -> Path:
        return self.directory / "trees" / wanted.removeprefix(HASH_PREFIX)


def _write_atomically(path: Path, data: bytes) -> None:
    if is_file(path) and path.read_bytes() == data:
        return
    path.parent.mkdir(parents=True, exist_ok=True)
    with replace_file_atomically(path, writer=str(os.getpid()), sync=False) as draft:
        draft.write_bytes(data)


def _read_stored_file(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except OSError as error:
        raise ContentMissing(f"{path.name}: {error.strerror}") from None
