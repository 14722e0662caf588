"""The files and git behind plan sync. A plan may be half saved, or git may have changed it for a while.

It changes no file of the user. Git is asked when a file has changed, and takes no lock for that.
"""

from __future__ import annotations

import os
import platform
import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

import msgspec

from cluster.agents.copies import read_identity
from cluster.agents.git.command import Git, GitError
from cluster.agents.home import Home
from cluster.agents.local.files import plans_file
from cluster.agents.plans.reading import plan_files, read_plan
from cluster.agents.policy.plans.model import Plan, PlanError
from cluster.agents.policy.plans.sync_matching import short_hash
from cluster.runtime.durable import new_file

_OPERATIONS = {
    "rebase-merge": "a rebase",
    "rebase-apply": "a rebase",
    "MERGE_HEAD": "a merge",
    "CHERRY_PICK_HEAD": "a cherry-pick",
    "REVERT_HEAD": "a revert",
    "BISECT_LOG": "a bisection",
}
"""What git keeps in its folder while an operation is unfinished."""
_CONFLICT = re.compile(rb"^<{7} .*?^={7}\r?$.*?^>{7} ", re.MULTILINE | re.DOTALL)


class Copy(msgspec.Struct, frozen=True):
    """A plan as it was in the checkout at one moment.

    Attributes:
        files: the content of each of its files.
        branch: the one that was checked out. None if git does not track the plan, so that no branch changes it.
        stash: the newest stash.
        is_committed: whether the files are as in the latest commit.
    """

    files: dict[str, bytes]
    branch: str | None = None
    stash: str | None = None
    is_committed: bool = False


class PlanFiles(Protocol):
    """All that ``PlanSync`` needs from disk and git. The simulation has a fake of it."""

    @property
    def has_board(self) -> bool:
        """Whether the repository belongs to a cluster already."""

    @property
    def place(self) -> str:
        """As ``Checkout.id``."""

    def load(self) -> bytes:
        """What ``store`` was last given. Raises an OSError if there is nothing."""

    def store(self, data: bytes) -> None:
        """Keep this for the next run. Raises an OSError if it cannot be written."""

    def read(self, path: Path) -> Plan:
        """Parse a plan. Raises a PlanError if it is not valid."""

    def stamp(self, plans: Iterable[Path]) -> object:
        """A value that changes with the plans, and with all that the other methods ask git. It starts no process."""

    async def copy_of(self, path: Path, name: str) -> Copy:
        """The plan at ``path`` as it is now. ``name`` is its path in the repository, or an absolute one.

        Raises:
            OSError: a file cannot be read.
        """

    async def is_on_other_branch(self, now: Copy, before: Copy) -> bool:
        """Whether another branch is checked out than when the plan was last followed, and that one still exists."""

    async def why_unsettled(self, name: str, now: Copy, before: Copy | None) -> str | None:
        """Why the plan should not be followed as it is ``now``, if it was last followed as it was ``before``."""


@dataclass(frozen=True, slots=True)
class PlanCheckout:
    """The ``PlanFiles`` of the user's checkout. In a linked worktree, ``git_folder`` is that of the worktree."""

    home: Home
    git: Git
    git_folder: Path
    tag: str | None = None
    """The one of Task Master's tags that is followed."""

    @classmethod
    async def of(cls, home: Home, tag: str | None = None) -> PlanCheckout:
        git = Git(home.top, variables={"GIT_OPTIONAL_LOCKS": "0", "GIT_LITERAL_PATHSPECS": "1"})
        return cls(home, git, Path(await git("rev-parse", "--absolute-git-dir")), tag)

    @property
    def has_board(self) -> bool:
        return self.home.cluster_file.exists()

    @property
    def place(self) -> str:
        folder = Path(read_identity(self.home).first_path)
        return "" if self.home.nodes_folder.exists() else short_hash([platform.node(), ascii(folder)])

    def load(self) -> bytes:
        return plans_file(self.home).read_bytes()

    def store(self, data: bytes) -> None:
        with new_file(plans_file(self.home)) as draft:
            draft.write_bytes(data)

    def read(self, path: Path) -> Plan:
        return read_plan(path, self.home.top, self.tag)

    def stamp(self, plans: Iterable[Path]) -> list[object]:
        paths = [self.git_folder / name for name in ("HEAD", "logs/HEAD", *_OPERATIONS)]
        paths.append(self.home.git_folder / "logs/refs/stash")
        for plan in plans:
            with suppress(OSError, PlanError):
                paths += plan_files(plan)
        found: list[object] = []
        for path in paths:
            with suppress(OSError):
                stat = path.stat()
                found.append((path, stat.st_ino, stat.st_size, stat.st_mtime_ns, stat.st_ctime_ns))
        return found

    async def copy_of(self, path: Path, name: str) -> Copy:
        files = {os.path.relpath(each, path): each.read_bytes() for each in plan_files(path)}
        try:
            if not await self.git("ls-files", "--", name):
                return Copy(files, stash=await self._stash())
            is_committed = not await self.git("status", "--porcelain", "--", name)
            return Copy(files, await self.git("branch", "--show-current"), await self._stash(), is_committed)
        except GitError:  # the plan is outside the repository, or the repository is bare
            return Copy(files)

    async def _stash(self) -> str | None:
        return await self.git("for-each-ref", "--format=%(objectname)", "refs/stash") or None

    async def is_on_other_branch(self, now: Copy, before: Copy) -> bool:
        if not before.branch or now.branch == before.branch:
            return False
        if now.branch is None and await self.git("branch", "--show-current") == before.branch:
            return False
        return (await self.git.run_test("show-ref", "--quiet", "--verify", f"refs/heads/{before.branch}"))[0]

    async def why_unsettled(self, name: str, now: Copy, before: Copy | None) -> str | None:
        for file, what in _OPERATIONS.items():
            if now.branch is not None and (self.git_folder / file).exists():
                return f"{what} is in progress"
        for file, content in () if now.is_committed else now.files.items():
            which = "it" if file == "." else file
            if conflict := _CONFLICT.search(content):
                return f"{which} has conflict markers in line {len(content[: conflict.start() + 1].splitlines())}"
            if before and _is_cut_off(before.files.get(file, b""), content):
                return f"{which} seems to be cut off; if it is not, end it with a line break"
        if before and not now.is_committed and (shorter := _shortened_list(before.files, now.files)):
            return f"{shorter} is missing or has lost its last items; if you mean that, commit it, or tick them instead"
        if before and now.files != before.files and await self._is_stashed(name, now, before):
            return "your changes to it are stashed; `git stash pop` brings them back"
        return None

    async def _is_stashed(self, name: str, now: Copy, before: Copy) -> bool:
        if not (now.is_committed and now.stash and now.stash != before.stash):
            return False
        changed = await self.git("diff-tree", "-r", "--name-only", f"{now.stash}^", now.stash, "--", name)
        with suppress(GitError):  # only a stash with untracked files has a third parent
            changed += await self.git("ls-tree", "-r", "--name-only", f"{now.stash}^3", "--", name)
        return bool(changed)


def _shortened_list(before: Mapping[str, bytes], now: Mapping[str, bytes]) -> str | None:
    """A list in a folder that has lost several items at its end. For a plan of one file, the policy looks for that."""
    for file, old in before.items():
        new = now.get(file, b"")
        if os.path.basename(file) == "tasks.md" and old.startswith(new) and old.count(b"[ ]", len(new)) > 1:
            return file
    return None


def _is_cut_off(before: bytes, now: bytes) -> bool:
    """Whether a file has become empty, or has lost its end from the middle of a line on."""
    if len(now) >= len(before) or not before.startswith(now):
        return False
    return not now or (before.endswith(b"\n") and not now.endswith(b"\n") and before[len(now)] not in b"\r\n")
