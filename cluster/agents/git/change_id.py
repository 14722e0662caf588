"""The id of a change: a hash of its paths, modes, changed lines and three lines of context.

Unlike `git patch-id`, it is exact about white space and modes on every version of git. It depends on no line number,
setting or attribute. Receipts keep these hashes for good, so what is hashed must never change.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from cluster.agents.git.command import Git, GitError
from swoosh.hashing import digest_hex, is_commit

_DIFF = (
    *("-c", "core.quotePath=true", "-c", "diff.suppressBlankEmpty=false", "diff-tree", "--stdin", "--always", "-r"),
    *("--no-renames", "--ignore-submodules=none"),
)
_PATCH = (
    *("--patch-with-raw", "--unified=3", "--inter-hunk-context=0", "--diff-algorithm=myers", "--no-indent-heuristic"),
    *("--text", "--full-index", "--no-ext-diff", "--no-textconv", "--no-color", "--submodule=short"),
)
_VARIABLES = {"GIT_DIFF_OPTS": "", "GIT_NO_REPLACE_OBJECTS": "1"}
_HEADER = re.compile(r"^[0-9a-f]{40,64}$", re.MULTILINE)
_PAIRS_AT_ONCE = 500

Pair = tuple[str, str]
"""The full names of two commits: the one before a change, and the one after it."""


class Fingerprint(NamedTuple):
    """The id of a change, and hashes of its parts, which tell in what way another change differs.

    ``lines`` covers paths, modes and changed lines, without context or order. ``old_files`` covers the whole files as
    they were before the change.
    """

    id: str
    paths: str
    lines: str
    old_files: str


async def change_id(git: Git, base: str, commit: str) -> str:
    """The id of the change from one commit to another, as 64 hex digits. Raises GitError."""
    if not (is_commit(base) and is_commit(commit)):
        base, commit = (await git("rev-parse", f"{base}^{{commit}}", f"{commit}^{{commit}}")).split()
    return (await fingerprints(git, [(base, commit)]))[0].id


async def fingerprints(git: Git, pairs: Sequence[Pair]) -> list[Fingerprint]:
    """The fingerprint of each change. Raises GitError."""
    return await _hash_diffs(git, pairs, _PATCH)


async def path_hashes(git: Git, pairs: Sequence[Pair]) -> list[str]:
    """Only ``Fingerprint.paths`` of each change, for which no file has to be read. Raises GitError."""
    return [each.paths for each in await _hash_diffs(git, pairs, ("--raw",))]


async def _hash_diffs(git: Git, pairs: Sequence[Pair], options: Sequence[str]) -> list[Fingerprint]:
    found: list[Fingerprint] = []
    for first in range(0, len(pairs), _PAIRS_AT_ONCE):
        some = pairs[first : first + _PAIRS_AT_ONCE]
        asked = "".join(f"{commit} {base}\n" for base, commit in some)
        diffs = _HEADER.split(await git(*_DIFF, *options, send=asked, **_VARIABLES))[1:]
        if len(diffs) != len(some):
            raise GitError("git diff-tree: a commit is missing or damaged; `git fsck` says which")
        found += map(_fingerprint, diffs)
    return found


def _fingerprint(diff: str) -> Fingerprint:
    summary, *patches = diff.strip("\n").split("\ndiff --git ")
    paths, modes, old_files, hunks, lines = [], [], [], [], []
    for entry in filter(None, summary.split("\n")):
        about, _, path = entry.partition("\t")
        old_mode, new_mode, old_object, *_ = about.split()
        paths.append(path)
        modes.append(f"{old_mode} {new_mode} {path}")
        old_files.append(f"{old_object} {path}")
    for patch in patches:
        bodies = [hunk.partition("\n")[2] for hunk in patch.split("\n@@ ")[1:]]
        hunks += ["diff", *(f"@@\n{body}" for body in bodies)]
        lines += ["diff", *sorted(line for body in bodies for line in body.split("\n") if line.startswith(("+", "-")))]
    return Fingerprint(
        _hash("change", [*modes, *hunks]),
        _hash("change-paths", paths),
        _hash("change-lines", [*modes, *lines]),
        _hash("change-old-files", old_files),
    )


def _hash(kind: str, lines: Iterable[str]) -> str:
    return digest_hex(kind, "".join(f"{line}\n" for line in lines).encode(errors="surrogateescape"))


NO_CHANGE = _fingerprint("").id
"""The id of a change that changes no file."""
