"""Reads from the user's repository the facts that the submission gate's rules in ``policy/submissions/gate_rules.py``
need.

Only git's plumbing commands run here, so no program or setting that came with a submission takes effect. A diff may
have any size: it is written to a file and scanned in pieces, and other work on the event loop can run between the
pieces.
"""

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

from cluster.agents.policy.submissions import gate_rules
from cluster.agents.policy.submissions.gate_rules import (
    ChangedLinesScan,
    FileChange,
    GateProjectFacts,
    SubmissionGateResult,
    TreeEntryKind,
)
from cluster.agents.workspace.includes import select_git_ignored_paths
from cluster.git.command import Git, GitError, join_nul_terminated
from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.clock import Clock

_FILE_KINDS_BY_MODE = {"000000": None, "120000": TreeEntryKind.LINK, "160000": TreeEntryKind.GITLINK}
_PIECE_BYTES, _OVERLAP_BYTES = 1 << 18, 1 << 13
"""Pieces overlap by the length of a private key, so that no secret is cut in two."""
_TEXT_BYTES_MAX = 1 << 20
_PATCH_INDEX_LINE_PATTERN = re.compile(rb"index ([0-9a-f]+)\.\.([0-9a-f]+)")


class TreeDiffEntry(NamedTuple):
    """Describes one path that differs between two git trees.

    If one of the trees lacks the path, the mode and object id for that tree are all zeros.
    """

    old_mode: str
    new_mode: str
    old_object: str
    new_object: str
    old_path: str
    path: str


@dataclass(frozen=True, slots=True)
class AgentCommit:
    """Describes one commit of an agent's work."""

    id: str
    tree: str
    parents: tuple[str, ...]
    message: str


def parse_diff_tree_output(raw: str) -> list[TreeDiffEntry]:
    """Parse the output of ``git diff-tree -r -z``."""
    fields = iter(raw.split("\0")[:-1])
    entries = []
    for line in fields:
        old_mode, new_mode, old_object, new_object, status = line[1:].split()
        old_path = next(fields)
        path = next(fields) if status.startswith("R") else old_path
        entries.append(TreeDiffEntry(old_mode, new_mode, old_object, new_object, old_path, path))
    return entries


class SubmissionGateInspector:
    """Applies the submission gate's rules to an agent's work that began on the commit ``base``."""

    def __init__(self, home: RepositoryHome, clock: Clock, base: str, project: GateProjectFacts) -> None:
        self._home = home
        self._clock = clock
        self._base = base
        self._project = project
        self._git = Git(home.git_folder)

    async def inspect_tree(self, tree: str) -> SubmissionGateResult:
        """Apply the submission gate's rules to all changes from the base commit to ``tree``, and return the
        findings.
        """
        return await self._inspect_diff_entries(
            self._base, tree, await self._diff_trees(self._base, tree), self._project
        )

    async def is_commit_content_acceptable(self, commit: AgentCommit) -> bool:
        """Return whether an agent's intermediate ``commit`` is free of content that must stay out of the target
        branch's history, such as a secret.
        """
        if not commit.parents:
            return False
        if entries := await self.list_files_changed_by_commit(commit):
            findings = await self._inspect_diff_entries(
                commit.parents[0], commit.tree, entries, replace(self._project, protected=())
            )
            return not (findings.refusals or findings.approval_requirements)
        return True

    async def list_files_changed_by_commit(self, commit: AgentCommit) -> list[TreeDiffEntry]:
        """Return the files that ``commit`` changes relative to its first parent.

        For a merge commit, return only the files that differ from all its parents.
        """
        entries = await self._diff_trees(commit.parents[0], commit.tree)
        for parent in commit.parents[1:]:
            differing = {
                path for each in await self._diff_trees(parent, commit.tree) for path in (each.old_path, each.path)
            }
            entries = [each for each in entries if each.path in differing]
        return entries

    async def _diff_trees(self, old: str, new: str) -> list[TreeDiffEntry]:
        return parse_diff_tree_output(
            await self._git("diff-tree", "-r", "-z", "-M", "--ignore-submodules=none", old, new)
        )

    async def _inspect_diff_entries(
        self, old: str, new: str, entries: Sequence[TreeDiffEntry], project: GateProjectFacts
    ) -> SubmissionGateResult:
        sizes = await self._read_blob_sizes(entries)
        changes = [await self._build_file_change(each, sizes) for each in entries]
        with TemporaryDirectory(prefix="swoosh-gate-") as scratch:
            large = [each.path for each in changes if gate_rules.adds_very_large_file(each)]
            lines = await self._scan_changed_lines(old, new, large, Path(scratch) / "diff")
            changes = [
                replace(change, lines=lines.get((entry.old_object, entry.new_object), ChangedLinesScan()))
                for change, entry in zip(changes, map(_match_blob_ids_to_patch, entries), strict=True)
            ]
            changes = await self._add_conflict_marker_sizes(changes, new, Path(scratch))
        facts = replace(
            project,
            ignored=await find_colliding_ignored_paths(self._home, changes),
            submodules=await self._list_submodule_paths(new)
            if any(each.new is TreeEntryKind.GITLINK for each in changes)
            else (),
            known_secrets=await self._find_strings_in_base_commit(
                {secret.value for each in changes for secret in each.lines.secrets}
            ),
        )
        return gate_rules.apply_gate_rules(changes, facts)

    async def _read_blob_sizes(self, entries: Sequence[TreeDiffEntry]) -> dict[str, int]:
        """Return the size in bytes of each old and new blob in the diff ``entries``, by blob id."""
        sides = [
            side for each in entries for side in ((each.old_mode, each.old_object), (each.new_mode, each.new_object))
        ]
        blobs = [blob for mode, blob in sides if _get_file_kind(mode) in (TreeEntryKind.FILE, TreeEntryKind.LINK)]
        listed = await self._git("cat-file", "--batch-check", send="".join(f"{blob}\n" for blob in blobs))
        return {words[0]: int(words[2]) for words in map(str.split, listed.splitlines()) if len(words) == 3}

    async def _build_file_change(self, entry: TreeDiffEntry, sizes: dict[str, int]) -> FileChange:
        async def text(blob: str) -> str:
            return await self._git("cat-file", "blob", blob) if 0 < sizes.get(blob, 0) <= _TEXT_BYTES_MAX else ""

        is_compared = gate_rules.is_content_needed_by_gate(entry.path)
        return FileChange(
            entry.path,
            _get_file_kind(entry.old_mode),
            _get_file_kind(entry.new_mode),
            size=sizes.get(entry.new_object, 0),
            old_size=sizes.get(entry.old_object, 0),
            moved_from=None if entry.old_path == entry.path else entry.old_path,
            link=await text(entry.new_object) if _get_file_kind(entry.new_mode) is TreeEntryKind.LINK else "",
            texts=(await text(entry.old_object), await text(entry.new_object)) if is_compared else None,
        )

    async def _scan_changed_lines(
        self, old: str, new: str, skipped: Sequence[str], file: Path
    ) -> dict[tuple[str, str], ChangedLinesScan]:
        """Scan the lines that differ between the trees ``old`` and ``new``, and return the result for each file.

        Each result's key is the file's old and new blob id, because git quotes file names in a patch but not ids. With
        ``--text``, the patch includes files that an attribute hides from diffs, such as lock files.
        """
        form = ("-r", "-M", "--patch", "--unified=0", "--text", "--full-index", "--irreversible-delete")
        paths = (f":(exclude,literal){path}" for path in skipped)
        await self._git("diff-tree", *form, f"--output={file}", old, new, "--", *paths, GIT_DIFF_OPTS="--unified=0")
        found: dict[tuple[str, str], ChangedLinesScan] = defaultdict(ChangedLinesScan)
        with file.open("rb") as patch:
            for blobs, added, removed, overlap in _split_patch(patch):
                found[blobs] += gate_rules.scan(added, removed) + ChangedLinesScan(
                    secrets=gate_rules.scan(overlap).secrets
                )
                await self._clock.sleep(0)
        return found

    async def _add_conflict_marker_sizes(self, changes: list[FileChange], tree: str, scratch: Path) -> list[FileChange]:
        marked = [each.path for each in changes if each.lines.markers]
        if not marked:
            return changes
        git = Git(scratch).with_variables(GIT_DIR=str(self._home.git_folder), GIT_WORK_TREE=".", GIT_INDEX_FILE="index")
        await git("-c", "core.splitIndex=false", "-c", "core.sparseCheckout=false", "read-tree", tree)
        words = ("check-attr", "--cached", "-z", "--stdin", "conflict-marker-size")
        fields = await git.read_nul_terminated_entries(*words, send=join_nul_terminated(marked))
        sizes = {path: int(size) for path, size in zip(fields[::3], fields[2::3], strict=True) if size.isdecimal()}
        return [replace(each, marker_size=sizes.get(each.path) or each.marker_size) for each in changes]

    async def _list_submodule_paths(self, tree: str) -> list[str]:
        with suppress(GitError):  # there is no .gitmodules, or git cannot read it
            listed = await self._git(
                "config", "-z", f"--blob={tree}:.gitmodules", "--get-regexp", r"^submodule\..*\.path$"
            )
            return [each.partition("\n")[2] for each in listed.split("\0")]
        return []

    async def _find_strings_in_base_commit(self, values: Collection[str]) -> list[str]:
        """Return the strings among ``values`` that occur in a file of the base commit."""
        if values:
            with suppress(GitError):  # it has none of them
                words = ("grep", "-F", "-I", "-h", "--only-matching", "--no-line-number", "--no-column", "--no-color")
                return (await self._git(*words, "-f", "-", self._base, send="\n".join(values))).splitlines()
        return []


def _get_file_kind(mode: str) -> TreeEntryKind | None:
    return _FILE_KINDS_BY_MODE.get(mode, TreeEntryKind.FILE)


def _match_blob_ids_to_patch(entry: TreeDiffEntry) -> TreeDiffEntry:
    """Adjust a diff entry so that its blob ids match the ids in a git patch.

    A patch shows a link that became a file as one deletion and one new file.
    """
    is_same_kind = _get_file_kind(entry.old_mode) is _get_file_kind(entry.new_mode)
    return entry if is_same_kind else entry._replace(old_object="0" * len(entry.old_object))


def _split_patch(patch: BinaryIO) -> Iterator[tuple[tuple[str, str], str, str, str]]:
    """Split a patch into pieces of bounded size.

    For each piece, yield the old and new blob id of its file, the added lines, the removed lines, and the added text on
    both sides of the boundary with the previous piece.
    """
    blobs = ("", "")
    before = b""
    size = 0
    sides = {b"+": bytearray(), b"-": bytearray()}
    sign = b""
    in_hunk = False
    at_line_start = True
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
            before = bytes(added[-_OVERLAP_BYTES:])
            size = 0
            added.clear()
            removed.clear()
        if not part:
            return
        if is_file_end:
            before = b""
            in_hunk = False
        if at_line_start:
            sign = part[:1]
            in_hunk = in_hunk or part.startswith(b"@@")
        if in_hunk and sign in sides:
            sides[sign] += part[at_line_start:]
            size += len(part)
        elif not in_hunk and (named := _PATCH_INDEX_LINE_PATTERN.match(part)):
            blobs = (named[1].decode(), named[2].decode())
        at_line_start = part.endswith(b"\n")


async def find_colliding_ignored_paths(home: RepositoryHome, changes: Sequence[FileChange]) -> list[str]:
    """Return the git-ignored paths in the user's checkout that collide with a path added by ``changes``.

    Two paths collide if they are equal, or if one is inside the other. An added link also collides if git would ignore
    a folder of that name, since other checkouts may have such a folder.
    """
    if home.top == home.git_folder:
        return []
    added = [each for each in changes if each.new is not None and (each.old is not each.new or each.moved_from)]
    files = set[str]()
    folders = set[str]()
    for change in added:
        blocking = (
            path for path in gate_rules.list_parent_folders(change.path) if _exists_as_non_folder(home.top / path)
        )
        if (path := next(blocking, None)) or _exists_as_non_folder(home.top / change.path):
            files.add(path or change.path)
            continue
        if os.path.isdir(home.top / change.path):
            folders.add(change.path)
        if change.new is TreeEntryKind.LINK:
            files.add(f"{change.path}/")
    git = Git(home.top)
    ignored = await _select_untracked_ignored_paths(git, files)
    for folder in folders:
        words = ("ls-files", "-z", "--others", "--ignored", "--exclude-standard", "--", f":(literal,icase){folder}/")
        # Some disks ignore the case.
        inside = (folder + path[len(folder) :] for path in await git.read_nul_terminated_entries(*words))
        ignored += islice((path for path in inside if os.path.lexists(home.top / path)), 1)
    return ignored


def _exists_as_non_folder(path: Path) -> bool:
    """Return whether something other than a folder is at this path. A link to a folder does not count as a folder."""
    return os.path.islink(path) or (os.path.lexists(path) and not os.path.isdir(path))


async def _select_untracked_ignored_paths(git: Git, paths: Collection[str]) -> list[str]:
    """Return the ``paths`` that git does not track and that an ignore rule matches."""
    if not (listed := await select_git_ignored_paths(git, paths)):
        return []
    tracked = set(
        await git.read_nul_terminated_entries("ls-files", "-z", "--cached", "--ignored", "--exclude-standard")
    )
    return [path for path in listed if path not in tracked]
