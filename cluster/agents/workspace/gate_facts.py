"""Reads from the user's repository what the rules in ``policy/submissions/gate_rules.py`` need to know.

Only plumbing runs here, so no program or setting that came with a submission does. A diff may have any size: it goes to
a file, and is scanned in pieces between which other work on the event loop goes on.
"""

from __future__ import annotations

import os
import re
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import islice
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import BinaryIO, NamedTuple

from cluster.agents.git.command import Git, GitError, join_nul_terminated
from cluster.agents.home import Home
from cluster.agents.policy.submissions import gate_rules
from cluster.agents.policy.submissions.gate_rules import FileChange, Inspection, Kind, Lines, Project
from cluster.agents.workspace.includes import ignored_among
from cluster.runtime.clock import Clock

_KINDS = {"000000": None, "120000": Kind.LINK, "160000": Kind.GITLINK}
_PIECE_BYTES, _OVERLAP_BYTES = 1 << 18, 1 << 13
"""Pieces overlap by the length of a private key, so that no secret is cut in two."""
_TEXT_BYTES_MAX = 1 << 20
_BLOBS = re.compile(rb"index ([0-9a-f]+)\.\.([0-9a-f]+)")


class Entry(NamedTuple):
    """One path that differs between two trees. The mode and object of a side that lacks it are all zeros."""

    old_mode: str
    new_mode: str
    old_object: str
    new_object: str
    old_path: str
    path: str


@dataclass(frozen=True, slots=True)
class Commit:
    """A commit of the work."""

    id: str
    tree: str
    parents: tuple[str, ...]
    message: str


def parse_entries(raw: str) -> list[Entry]:
    """What ``git diff-tree -r -z`` has printed."""
    fields, entries = iter(raw.split("\0")[:-1]), []
    for line in fields:
        old_mode, new_mode, old_object, new_object, status = line[1:].split()
        old_path = next(fields)
        path = next(fields) if status.startswith("R") else old_path
        entries.append(Entry(old_mode, new_mode, old_object, new_object, old_path, path))
    return entries


class Inspector:
    """Applies the gate's rules to work that began on the commit ``base``."""

    def __init__(self, home: Home, clock: Clock, base: str, project: Project) -> None:
        self._home, self._clock, self._base, self._project = home, clock, base, project
        self._git = Git(home.git_folder)

    async def inspect(self, tree: str) -> Inspection:
        """The findings on all that ``tree`` changes since the base."""
        return await self._inspect(self._base, tree, await self._entries(self._base, tree), self._project)

    async def is_clean(self, commit: Commit) -> bool:
        """Whether a commit on the way to the submission adds nothing that must stay out of the target's history."""
        if not commit.parents:
            return False
        if entries := await self.own_entries(commit):
            findings = await self._inspect(
                commit.parents[0], commit.tree, entries, replace(self._project, protected=())
            )
            return not (findings.refusals or findings.holds)
        return True

    async def own_entries(self, commit: Commit) -> list[Entry]:
        """What a commit changes in its first parent. Of a merge, only the files that come from none of its parents."""
        entries = await self._entries(commit.parents[0], commit.tree)
        for parent in commit.parents[1:]:
            differing = {
                path for each in await self._entries(parent, commit.tree) for path in (each.old_path, each.path)
            }
            entries = [each for each in entries if each.path in differing]
        return entries

    async def _entries(self, old: str, new: str) -> list[Entry]:
        return parse_entries(await self._git("diff-tree", "-r", "-z", "-M", "--ignore-submodules=none", old, new))

    async def _inspect(self, old: str, new: str, entries: Sequence[Entry], project: Project) -> Inspection:
        sizes = await self._sizes(entries)
        changes = [await self._change(each, sizes) for each in entries]
        with TemporaryDirectory(prefix="swoosh-gate-") as scratch:
            large = [each.path for each in changes if gate_rules.is_very_large(each)]
            lines = await self._scan(old, new, large, Path(scratch) / "diff")
            changes = [
                replace(change, lines=lines.get((entry.old_object, entry.new_object), Lines()))
                for change, entry in zip(changes, map(_as_in_a_patch, entries), strict=True)
            ]
            changes = await self._with_marker_sizes(changes, new, Path(scratch))
        facts = replace(
            project,
            ignored=await ignored_near(self._home, changes),
            submodules=await self._submodules(new) if any(each.new is Kind.GITLINK for each in changes) else (),
            known_secrets=await self._in_base({secret.value for each in changes for secret in each.lines.secrets}),
        )
        return gate_rules.inspect(changes, facts)

    async def _sizes(self, entries: Sequence[Entry]) -> dict[str, int]:
        """{blob: bytes} for both sides of the entries."""
        sides = [
            side for each in entries for side in ((each.old_mode, each.old_object), (each.new_mode, each.new_object))
        ]
        blobs = [blob for mode, blob in sides if _kind(mode) in (Kind.FILE, Kind.LINK)]
        listed = await self._git("cat-file", "--batch-check", send="".join(f"{blob}\n" for blob in blobs))
        return {words[0]: int(words[2]) for words in map(str.split, listed.splitlines()) if len(words) == 3}

    async def _change(self, entry: Entry, sizes: dict[str, int]) -> FileChange:
        async def text(blob: str) -> str:
            return await self._git("cat-file", "blob", blob) if 0 < sizes.get(blob, 0) <= _TEXT_BYTES_MAX else ""

        is_compared = gate_rules.needs_texts(entry.path)
        return FileChange(
            entry.path,
            _kind(entry.old_mode),
            _kind(entry.new_mode),
            size=sizes.get(entry.new_object, 0),
            old_size=sizes.get(entry.old_object, 0),
            moved_from=None if entry.old_path == entry.path else entry.old_path,
            link=await text(entry.new_object) if _kind(entry.new_mode) is Kind.LINK else "",
            texts=(await text(entry.old_object), await text(entry.new_object)) if is_compared else None,
        )

    async def _scan(self, old: str, new: str, skipped: Sequence[str], file: Path) -> dict[tuple[str, str], Lines]:
        """What the changed lines hold, by the old and the new blob of their file. Those need no unquoting, as names do.

        ``--text`` also shows files that an attribute hides from diffs, such as lock files.
        """
        form = ("-r", "-M", "--patch", "--unified=0", "--text", "--full-index", "--irreversible-delete")
        paths = (f":(exclude,literal){path}" for path in skipped)
        await self._git("diff-tree", *form, f"--output={file}", old, new, "--", *paths, GIT_DIFF_OPTS="--unified=0")
        found: dict[tuple[str, str], Lines] = defaultdict(Lines)
        with file.open("rb") as patch:
            for blobs, added, removed, overlap in _pieces(patch):
                found[blobs] += gate_rules.scan(added, removed) + Lines(secrets=gate_rules.scan(overlap).secrets)
                await self._clock.sleep(0)
        return found

    async def _with_marker_sizes(self, changes: list[FileChange], tree: str, scratch: Path) -> list[FileChange]:
        marked = [each.path for each in changes if each.lines.markers]
        if not marked:
            return changes
        git = Git(scratch).with_variables(GIT_DIR=str(self._home.git_folder), GIT_WORK_TREE=".", GIT_INDEX_FILE="index")
        await git("-c", "core.splitIndex=false", "-c", "core.sparseCheckout=false", "read-tree", tree)
        words = ("check-attr", "--cached", "-z", "--stdin", "conflict-marker-size")
        fields = await git.read_entries(*words, send=join_nul_terminated(marked))
        sizes = {path: int(size) for path, size in zip(fields[::3], fields[2::3], strict=True) if size.isdecimal()}
        return [replace(each, marker_size=sizes.get(each.path) or each.marker_size) for each in changes]

    async def _submodules(self, tree: str) -> list[str]:
        with suppress(GitError):  # there is no .gitmodules, or git cannot read it
            listed = await self._git(
                "config", "-z", f"--blob={tree}:.gitmodules", "--get-regexp", r"^submodule\..*\.path$"
            )
            return [each.partition("\n")[2] for each in listed.split("\0")]
        return []

    async def _in_base(self, values: Collection[str]) -> list[str]:
        """Those of the values that a file of the base commit has."""
        if values:
            with suppress(GitError):  # it has none of them
                words = ("grep", "-F", "-I", "-h", "--only-matching", "--no-line-number", "--no-column", "--no-color")
                return (await self._git(*words, "-f", "-", self._base, send="\n".join(values))).splitlines()
        return []


def _kind(mode: str) -> Kind | None:
    return _KINDS.get(mode, Kind.FILE)


def _as_in_a_patch(entry: Entry) -> Entry:
    """A patch shows a link that became a file as one deletion and one new file."""
    is_same_kind = _kind(entry.old_mode) is _kind(entry.new_mode)
    return entry if is_same_kind else entry._replace(old_object="0" * len(entry.old_object))


def _pieces(patch: BinaryIO) -> Iterator[tuple[tuple[str, str], str, str, str]]:
    """A patch in pieces of bounded size: the blobs of a file, added lines, removed lines, and the added text around the
    place where this piece was cut from the one before."""
    blobs, before, size = ("", ""), b"", 0
    sides = {b"+": bytearray(), b"-": bytearray()}
    sign, in_hunk, at_line_start = b"", False, True
    while True:
        part = patch.readline(_PIECE_BYTES)
        is_file_end = not part or (at_line_start and part.startswith(b"diff --git "))
        if size >= _PIECE_BYTES or (size and is_file_end):
            added, removed = sides.values()
            overlap = before + added[:_OVERLAP_BYTES] if before else b""
            yield (
                blobs,
                added.decode(errors="replace"),
                removed.decode(errors="replace"),
                overlap.decode(errors="replace"),
            )
            before, size = bytes(added[-_OVERLAP_BYTES:]), 0
            added.clear()
            removed.clear()
        if not part:
            return
        if is_file_end:
            before, in_hunk = b"", False
        if at_line_start:
            sign, in_hunk = part[:1], in_hunk or part.startswith(b"@@")
        if in_hunk and sign in sides:
            sides[sign] += part[at_line_start:]
            size += len(part)
        elif not in_hunk and (named := _BLOBS.match(part)):
            blobs = (named[1].decode(), named[2].decode())
        at_line_start = part.endswith(b"\n")


async def ignored_near(home: Home, changes: Sequence[FileChange]) -> list[str]:
    """What git ignores in the user's checkout at, above or below the paths that the changes add.

    For a link it is enough that a folder of that name would be ignored: other checkouts may have one.
    """
    if home.top == home.git_folder:
        return []
    added = [each for each in changes if each.new is not None and (each.old is not each.new or each.moved_from)]
    files, folders = set[str](), set[str]()
    for change in added:
        blocking = (path for path in gate_rules.folders_above(change.path) if _is_file(home.top / path))
        if (path := next(blocking, None)) or _is_file(home.top / change.path):
            files.add(path or change.path)
            continue
        if os.path.isdir(home.top / change.path):  # Path.is_dir raises for a name that is too long
            folders.add(change.path)
        if change.new is Kind.LINK:
            files.add(f"{change.path}/")
    git = Git(home.top)
    ignored = await _ignored(git, files)
    for folder in folders:
        words = ("ls-files", "-z", "--others", "--ignored", "--exclude-standard", "--", f":(literal,icase){folder}/")
        inside = (folder + path[len(folder) :] for path in await git.read_entries(*words))  # some disks ignore the case
        ignored += islice((path for path in inside if os.path.lexists(home.top / path)), 1)
    return ignored


def _is_file(path: Path) -> bool:
    """Whether something other than a folder is there. A link to a folder is no folder."""
    return os.path.islink(path) or (os.path.lexists(path) and not os.path.isdir(path))


async def _ignored(git: Git, paths: Collection[str]) -> list[str]:
    """Those of the paths that are not tracked, and that a rule ignores."""
    if not (listed := await ignored_among(git, paths)):
        return []
    tracked = set(await git.read_entries("ls-files", "-z", "--cached", "--ignored", "--exclude-standard"))
    return [path for path in listed if path not in tracked]
