"""Computes the id of a change: a hash of its paths, modes, changed lines and three lines of context.

Unlike `git patch-id`, the id is sensitive to white space and file modes on every version of git. It does not depend on
line numbers, settings or attributes. Receipts store these hashes permanently, so what is hashed must never change.
"""

import re
from collections.abc import Iterator, Sequence
from tempfile import TemporaryFile
from typing import IO, NamedTuple

from cluster.git.command import Git, GitError
from swoosh.hashing import IncrementalDigest, is_commit

_DIFF_TREE_ARGUMENTS = (
    *("-c", "core.quotePath=true", "-c", "diff.suppressBlankEmpty=false", "diff-tree", "--stdin", "--always", "-r"),
    *("--no-renames", "--ignore-submodules=none"),
)
_PATCH_OPTIONS = (
    *("--patch-with-raw", "--unified=3", "--inter-hunk-context=0", "--diff-algorithm=myers", "--no-indent-heuristic"),
    *("--text", "--full-index", "--no-ext-diff", "--no-textconv", "--no-color", "--submodule=short"),
)
_DIFF_ENVIRONMENT = {"GIT_DIFF_OPTS": "", "GIT_NO_REPLACE_OBJECTS": "1"}
_COMMIT_HEADER_PATTERN = re.compile(rb"[0-9a-f]{40,64}\n")
_PIECE_BYTES = 1 << 16
_PAIRS_PER_BATCH = 500

CommitPair = tuple[str, str]
"""Holds the full ids of two commits: the commit before a change, and the commit after it."""


class ChangeFingerprint(NamedTuple):
    """Holds the id of a change, and hashes of its parts that show how another change differs from it.

    ``lines`` is the hash of the paths, modes and changed lines, without context or order. ``old_files`` is the hash of
    the whole files as they were before the change.
    """

    id: str
    paths: str
    lines: str
    old_files: str


async def compute_change_id(git: Git, base: str, commit: str) -> str:
    """Return the id of the change from one commit to another, as 64 hex digits. Raise GitError if git fails."""
    if not (is_commit(base) and is_commit(commit)):
        base, commit = (await git("rev-parse", f"{base}^{{commit}}", f"{commit}^{{commit}}")).split()
    return (await compute_change_fingerprints(git, [(base, commit)]))[0].id


async def compute_change_fingerprints(git: Git, pairs: Sequence[CommitPair]) -> list[ChangeFingerprint]:
    """Return the fingerprint of the change between each pair of commits. Raise GitError if git fails."""
    return await _hash_diffs(git, pairs, _PATCH_OPTIONS)


async def compute_path_hashes(git: Git, pairs: Sequence[CommitPair]) -> list[str]:
    """Return the hash of each change's paths, without reading any file. Raise GitError if git fails."""
    return [each.paths for each in await _hash_diffs(git, pairs, ("--raw",))]


async def _hash_diffs(git: Git, pairs: Sequence[CommitPair], options: Sequence[str]) -> list[ChangeFingerprint]:
    fingerprints: list[ChangeFingerprint] = []
    for first in range(0, len(pairs), _PAIRS_PER_BATCH):
        batch = pairs[first : first + _PAIRS_PER_BATCH]
        request = "".join(f"{commit} {base}\n" for base, commit in batch)
        with TemporaryFile() as diffs:
            await git.with_variables(**_DIFF_ENVIRONMENT).run_into_file(
                diffs, *_DIFF_TREE_ARGUMENTS, *options, send=request
            )
            fingerprints += _read_fingerprints(diffs)
        if len(fingerprints) != first + len(batch):
            raise GitError("git diff-tree: a commit is missing or damaged; `git fsck` says which")
    return fingerprints


def _read_fingerprints(diffs: IO[bytes]) -> list[ChangeFingerprint]:
    """Return the fingerprint of each diff in the file. Neither a diff nor one of its lines has to fit into memory."""
    changes: list[_ChangeHasher] = []
    in_hunk = False
    while start := diffs.readline(_PIECE_BYTES):
        line = _read_line_in_pieces(start, diffs)
        if _COMMIT_HEADER_PATTERN.fullmatch(start):
            changes.append(_ChangeHasher())
            in_hunk = False
        elif start.startswith(b":"):
            changes[-1].add_file(b"".join(line))
        elif start.startswith(b"diff --git "):
            changes[-1].begin_patch()
            in_hunk = False
        elif start.startswith(b"@@ "):
            changes[-1].begin_hunk()
            in_hunk = True
        elif in_hunk:
            changes[-1].add_line(line, is_changed=start.startswith((b"+", b"-")))
        for _ in line:  # skip the rest of the line
            pass
    return [each.build_fingerprint() for each in changes]


def _read_line_in_pieces(start: bytes, file: IO[bytes]) -> Iterator[bytes]:
    """Yield a line in pieces: first ``start``, and then the rest of the line from the file."""
    piece = start
    while piece:
        yield piece
        piece = b"" if piece.endswith(b"\n") else file.readline(_PIECE_BYTES)


class _ChangeHasher:
    """Computes the hashes of one change while its diff is read."""

    def __init__(self) -> None:
        self._id = IncrementalDigest("change")
        self._paths = IncrementalDigest("change-paths")
        self._lines = IncrementalDigest("change-lines")
        self._old_files = IncrementalDigest("change-old-files")
        self._changed = 0
        """The sum of the hashes of the current file's changed lines, which does not depend on their order."""

    def add_file(self, entry: bytes) -> None:
        metadata, _, path = entry.partition(b"\t")
        old_mode, new_mode, old_object, *_ = metadata.split()
        self._id.add(b" ".join((old_mode, new_mode, path)))
        self._lines.add(b" ".join((old_mode, new_mode, path)))
        self._paths.add(path)
        self._old_files.add(b" ".join((old_object, path)))

    def begin_patch(self) -> None:
        self._id.add(b"diff\n")
        self._end_patch()

    def begin_hunk(self) -> None:
        self._id.add(b"@@\n")

    def add_line(self, pieces: Iterator[bytes], *, is_changed: bool) -> None:
        line = IncrementalDigest("change-line")
        for piece in pieces:
            self._id.add(piece)
            line.add(piece)
        if is_changed:
            self._changed += int(line.hex(), 16)

    def build_fingerprint(self) -> ChangeFingerprint:
        self._end_patch()
        return ChangeFingerprint(self._id.hex(), self._paths.hex(), self._lines.hex(), self._old_files.hex())

    def _end_patch(self) -> None:
        self._lines.add(b"%x\n" % self._changed)
        self._changed = 0


EMPTY_CHANGE_ID = _ChangeHasher().build_fingerprint().id
"""Holds the id of a change that touches no file."""
