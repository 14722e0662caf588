"""Gives the plan sync access to the plan files and to git.

A plan file may be half saved, or git may have changed it temporarily.

This module changes none of the user's files. It runs git only when a file has changed, and tells git to take no locks.
"""

import os
import platform
import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

import msgspec

from cluster.agents.plans.reading import derive_plan_name, list_plan_files, read_brief_as_plan, read_plan
from cluster.agents.policy.plans.model import Plan, PlanError
from cluster.agents.policy.plans.sync_matching import compute_short_hash
from cluster.git.command import Git, GitError
from cluster.local_cluster.copies import read_folder_identity
from cluster.local_cluster.files import get_synced_plans_path
from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.durable import replace_file_atomically
from cluster.runtime.paths import exists

_GIT_OPERATIONS_BY_MARKER = {
    "rebase-merge": "a rebase",
    "rebase-apply": "a rebase",
    "MERGE_HEAD": "a merge",
    "CHERRY_PICK_HEAD": "a cherry-pick",
    "REVERT_HEAD": "a revert",
    "BISECT_LOG": "a bisection",
}
"""Maps the files that git keeps during an unfinished operation to that operation's name."""
_CONFLICT_MARKER_PATTERN = re.compile(rb"^<{7} .*?^={7}\r?$.*?^>{7} ", re.MULTILINE | re.DOTALL)


class PlanSnapshot(msgspec.Struct, frozen=True):
    """Holds a plan as it was in the checkout at one moment.

    Attributes:
        files: the content of each of its files.
        branch: the branch that was checked out. It is None if git does not track the plan, so that no branch changes
            it.
        stash: the newest stash.
        is_committed: whether the files match the latest commit.
    """

    files: dict[str, bytes]
    branch: str | None = None
    stash: str | None = None
    is_committed: bool = False


class PlanFiles(Protocol):
    """Defines the access to disk and git that ``PlanSync`` needs. The simulation has a fake of it."""

    @property
    def has_board(self) -> bool:
        """Return whether the repository already belongs to a cluster."""

    @property
    def place(self) -> str:
        """Return the id that distinguishes this checkout from other checkouts that sync plans to the same board."""

    def load_sync_state(self) -> bytes:
        """Return the sync state that ``store_sync_state`` last saved. Raise ``OSError`` if no state was saved."""

    def store_sync_state(self, data: bytes) -> None:
        """Save the plan sync's state ``data`` for the next run. Raise ``OSError`` if it cannot be written."""

    def read(self, path: Path) -> Plan:
        """Parse a plan. Raise a PlanError if it is not valid."""

    def fingerprint_plan_files(self, plans: Iterable[Path]) -> object:
        """Return a value that changes whenever the plan files or the relevant git state change.

        The relevant state is that which the other methods read. This must start no process.
        """

    async def take_plan_snapshot(self, path: Path, name: str) -> PlanSnapshot:
        """Take a snapshot of the plan at ``path``. ``name`` is its path in the repository, or an absolute one.

        Raises:
            OSError: a file cannot be read.
        """

    async def has_switched_branch(self, now: PlanSnapshot, before: PlanSnapshot) -> bool:
        """Return whether the user has switched branches since the plan's last sync.

        Return False if the earlier branch no longer exists.
        """

    async def explain_why_not_syncable(self, name: str, now: PlanSnapshot, before: PlanSnapshot | None) -> str | None:
        """Return why the plan ``name`` should not be synced now, such as a rebase in progress.

        Return None if it can be synced.

        ``now`` is the plan's current snapshot, and ``before`` is its snapshot at the last sync.
        """


@dataclass(frozen=True, slots=True)
class GitPlanFiles:
    """Implements ``PlanFiles`` for the user's checkout.

    In a linked worktree, ``git_folder`` is the worktree's own git folder.
    """

    home: RepositoryHome
    git: Git
    git_folder: Path
    tag: str | None = None
    """Names the Task Master tag whose tasks are synced."""
    brief: str | None = None
    """Names the plan that is a council's brief, in which not every checkbox is a task."""

    @classmethod
    async def from_home(cls, home: RepositoryHome, tag: str | None = None, brief: Path | None = None) -> GitPlanFiles:
        git = Git(home.top, variables={"GIT_OPTIONAL_LOCKS": "0", "GIT_LITERAL_PATHSPECS": "1"})
        return cls(
            home,
            git,
            Path(await git("rev-parse", "--absolute-git-dir")),
            tag,
            derive_plan_name(brief, home.top) if brief else None,
        )

    @property
    def has_board(self) -> bool:
        return exists(self.home.cluster_file)

    @property
    def place(self) -> str:
        folder = Path(read_folder_identity(self.home).first_path)
        return "" if exists(self.home.nodes_folder) else compute_short_hash([platform.node(), ascii(folder)])

    def load_sync_state(self) -> bytes:
        return get_synced_plans_path(self.home).read_bytes()

    def store_sync_state(self, data: bytes) -> None:
        with replace_file_atomically(get_synced_plans_path(self.home)) as draft:
            draft.write_bytes(data)

    def read(self, path: Path) -> Plan:
        if derive_plan_name(path, self.home.top) == self.brief:
            return read_brief_as_plan(path, self.home.top)
        return read_plan(path, self.home.top, self.tag)

    def fingerprint_plan_files(self, plans: Iterable[Path]) -> list[object]:
        paths = [self.git_folder / name for name in ("HEAD", "logs/HEAD", *_GIT_OPERATIONS_BY_MARKER)]
        paths.append(self.home.git_folder / "logs/refs/stash")
        for plan in plans:
            with suppress(OSError, PlanError):
                paths += list_plan_files(plan)
        found: list[object] = []
        for path in paths:
            with suppress(OSError):
                stat = path.stat()
                found.append((path, stat.st_ino, stat.st_size, stat.st_mtime_ns, stat.st_ctime_ns))
        return found

    async def take_plan_snapshot(self, path: Path, name: str) -> PlanSnapshot:
        files = {os.path.relpath(each, path): each.read_bytes() for each in list_plan_files(path)}
        try:
            if not await self.git("ls-files", "--", name):
                return PlanSnapshot(files, stash=await self._read_stash_commit())
            is_committed = not await self.git("status", "--porcelain", "--", name)
            return PlanSnapshot(
                files, await self.git("branch", "--show-current"), await self._read_stash_commit(), is_committed
            )
        except GitError:  # the plan is outside the repository, or the repository is bare
            return PlanSnapshot(files)

    async def _read_stash_commit(self) -> str | None:
        return await self.git("for-each-ref", "--format=%(objectname)", "refs/stash") or None

    async def has_switched_branch(self, now: PlanSnapshot, before: PlanSnapshot) -> bool:
        if not before.branch or now.branch == before.branch:
            return False
        if now.branch is None and await self.git("branch", "--show-current") == before.branch:
            return False
        return (await self.git.run_yes_no_command("show-ref", "--quiet", "--verify", f"refs/heads/{before.branch}"))[0]

    async def explain_why_not_syncable(self, name: str, now: PlanSnapshot, before: PlanSnapshot | None) -> str | None:
        for file, what in _GIT_OPERATIONS_BY_MARKER.items():
            if now.branch is not None and exists(self.git_folder / file):
                return f"{what} is in progress"
        for file, content in () if now.is_committed else now.files.items():
            which = "it" if file == "." else file
            if conflict := _CONFLICT_MARKER_PATTERN.search(content):
                return f"{which} has conflict markers in line {len(content[: conflict.start() + 1].splitlines())}"
            if before and _is_file_truncated(before.files.get(file, b""), content):
                return f"{which} seems to be cut off; if it is not, end it with a line break"
        if before and not now.is_committed and (shorter := _find_shortened_task_list(before.files, now.files)):
            return f"{shorter} is missing or has lost its last items; if you mean that, commit it, or tick them instead"
        if before and now.files != before.files and await self._are_changes_stashed(name, now, before):
            return "your changes to it are stashed; `git stash pop` brings them back"
        return None

    async def _are_changes_stashed(self, name: str, now: PlanSnapshot, before: PlanSnapshot) -> bool:
        if not (now.is_committed and now.stash and now.stash != before.stash):
            return False
        changed = await self.git("diff-tree", "-r", "--name-only", f"{now.stash}^", now.stash, "--", name)
        with suppress(GitError):  # only a stash with untracked files has a third parent
            changed += await self.git("ls-tree", "-r", "--name-only", f"{now.stash}^3", "--", name)
        return bool(changed)


def _find_shortened_task_list(before: Mapping[str, bytes], now: Mapping[str, bytes]) -> str | None:
    """Return the name of a ``tasks.md`` file in a plan's folder that has lost several items at its end, or None.

    For a plan that is a single file, the sync policy makes this check instead.
    """
    for file, old in before.items():
        new = now.get(file, b"")
        if os.path.basename(file) == "tasks.md" and old.startswith(new) and old.count(b"[ ]", len(new)) > 1:
            return file
    return None


def _is_file_truncated(before: bytes, now: bytes) -> bool:
    """Return whether a file has become empty, or has been cut off in the middle of a line."""
    if len(now) >= len(before) or not before.startswith(now):
        return False
    return not now or (before.endswith(b"\n") and not now.endswith(b"\n") and before[len(now)] not in b"\r\n")
