"""A merger's repository with real git. ``MergeRepository`` describes the methods.

A merger calls most of them for each task, so each starts as few git processes as it can.
"""

from __future__ import annotations

import fcntl
import os
import platform
from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from contextlib import asynccontextmanager, suppress

from cluster.agents.checks.result import CheckResult, OnStart
from cluster.agents.checks.running import run_check, store_sandbox_mode
from cluster.agents.git.branches import RECORDED_TARGET_REF, Branches
from cluster.agents.git.change_id import compute_change_id
from cluster.agents.git.command import MERGER_NAME, GitError, author_variables
from cluster.agents.git.old_history import list_refs_containing, list_remote_branches_containing
from cluster.agents.home import Home
from cluster.agents.interfaces import SandboxMode
from cluster.agents.merging.history import read_commits, read_edits, read_history
from cluster.agents.merging.interfaces import MergeConflict, TrialMerge
from cluster.agents.merging.pull_request_commits import GitPullCommits
from cluster.agents.merging.trial_merges import TrialMerges
from cluster.agents.policy.commits.model import Change, Commit, FileEdit
from cluster.agents.receipts.change_format import Sign
from cluster.agents.receipts.store import ReceiptStore
from cluster.agents.workspace.factory import Workspaces
from cluster.runtime.clock import Clock
from swoosh.hashing import digest_hex, is_commit
from swoosh.state import TaskRules


class GitMergeRepository:
    """Implements ``MergeRepository``. ``sandbox`` says what the setup command and the check can reach."""

    def __init__(self, home: Home, clock: Clock, sandbox: SandboxMode = SandboxMode.OFF) -> None:
        self._home, self._workspaces = home, Workspaces(home, clock, sandbox)
        self._branches, self.trial_merges = Branches(home.git_folder, home.remote), TrialMerges(self._workspaces)
        self._git, self.pull_commits = self._branches.git, GitPullCommits(self._workspaces)
        self._last_tree = ("", "")
        """The commit whose tree was last asked for, and that tree. Each pass asks for that of the target."""
        self._former: tuple[object, frozenset[str]] = (None, frozenset())
        """The version of a reflog, and the former commits that it has."""

    @property
    def location(self) -> str:
        """The remote that machines share, or else the user's checkout."""
        return self._home.remote or str(self._home.top)

    @property
    def is_remote(self) -> bool:
        """Whether machines share their branches on a remote."""
        return bool(self._home.remote)

    @property
    def machine(self) -> str:
        """A short hash of the host's name and the git folder."""
        return digest_hex("folder", os.fsencode(f"{platform.node()}:{self._home.git_folder}"))[:8]

    @asynccontextmanager
    async def reserve(self) -> AsyncIterator[bool]:
        """See ``MergeRepository.reserve``."""
        self._home.cache_folder.mkdir(parents=True, exist_ok=True)
        with (self._home.cache_folder / "merge.lock").open("a") as file:
            try:
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                yield False
                return
            for left in self._home.cache_folder.glob("merge-*/"):  # up to version 0.6, mergers used worktrees
                await self._git.succeeds("worktree", "remove", "--force", "--force", str(left))
            await self._workspaces.remove_abandoned()
            store_sandbox_mode(self._home, self._workspaces.sandbox)
            async with self.trial_merges:
                yield True

    async def tips(self, *branches: str) -> Mapping[str, str]:
        """See ``MergeRepository.tips``."""
        return await self._branches.tips(*branches)

    async def default_branch(self) -> str:
        """See ``MergeRepository.default_branch``."""
        return await self._branches.default_branch()

    async def find_checkout(self, branch: str) -> str:
        """See ``MergeRepository.find_checkout``."""
        return await self._branches.find_checkout(branch)

    async def move(self, branch: str, commit: str, old: str) -> bool:
        """See ``MergeRepository.move``."""
        return await self._branches.move(branch, commit, old)

    async def pin_target(self, commit: str) -> None:
        """See ``MergeRepository.pin_target``."""
        await self._git("update-ref", "--create-reflog", "-m", "swoosh", RECORDED_TARGET_REF, commit)

    async def delete_merged_branches(self, tasks: Sequence[str], tip: str) -> None:
        """See ``MergeRepository.delete_merged_branches``."""
        await self._branches.delete_merged(tasks, tip)

    async def former_commits(self, branch: str) -> set[str]:
        """See ``MergeRepository.former_commits``. The answer changes only with the branch's reflog."""
        if self.is_remote:
            return set()
        ref, version = f"refs/heads/{branch}", None
        with suppress(OSError):  # the repository keeps no reflog, or none in this form
            about = (self._home.git_folder / "logs" / ref).stat()
            version = branch, about.st_size, about.st_mtime_ns
        if version is None or version != self._former[0]:
            tips = await self._git("rev-list", "--walk-reflogs", "--ignore-missing", ref, "--")
            lost = tips and await self._git("rev-list", "--ignore-missing", "--stdin", send=f"{tips}\n^{ref}\n")
            self._former = version, frozenset(lost.split())
        return set(self._former[1])

    async def list_refs_containing(self, commits: Sequence[str]) -> list[str]:
        """See ``MergeRepository.list_refs_containing``."""
        return [
            *await list_refs_containing(self._branches, commits),
            *await list_remote_branches_containing(self._branches, commits),
        ]

    async def fetch_if_missing(self, commit: str, branch: str = "") -> bool:
        """See ``MergeRepository.fetch_if_missing``."""
        if branch and self.is_remote and not await self._branches.has_commit(commit):
            await self._branches.tip(branch)
        return await self._branches.fetch_if_missing(commit)

    async def contains(self, tip: str, commit: str) -> bool:
        """See ``MergeRepository.contains``."""
        return await self._branches.contains(tip, commit)

    async def find_missing_from(self, tip: str, commits: Collection[str]) -> set[str]:
        """See ``MergeRepository.find_missing_from``."""
        if not commits:
            return set()
        asked = "".join(f"{each}\n" for each in (*commits, f"^{tip}"))
        return set((await self._git("rev-list", "--ignore-missing", "--stdin", send=asked)).split()) & set(commits)

    async def find_merge_bases_outside(self, commit: str, others: Sequence[str], tips: Sequence[str]) -> list[str]:
        """See ``MergeRepository.find_merge_bases_outside``."""
        return await self._branches.find_merge_bases_outside(commit, others, tips)

    async def read_commits(self, names: Sequence[str]) -> list[Commit]:
        """See ``MergeRepository.read_commits``."""
        return await read_commits(self._git, names)

    async def read_edits(self, changes: Sequence[Change]) -> dict[Change, frozenset[FileEdit]]:
        """See ``MergeRepository.read_edits``."""
        return await read_edits(self._git, changes)

    async def compute_change_id(self, change: Change) -> str:
        """See ``MergeRepository.compute_change_id``."""
        return await compute_change_id(self._git, await self._before(change), change.after)

    async def _before(self, change: Change) -> str:
        return change.before or await self.commit(await self._git("mktree"), [], "No files\n")

    async def tree(self, commit: str) -> str:
        """See ``MergeRepository.tree``."""
        if commit != self._last_tree[0] or not is_commit(commit):
            self._last_tree = commit, await self._git("rev-parse", "--verify", f"{commit}^{{tree}}")
        return self._last_tree[1]

    async def changed_files(self, one: str, other: str) -> Sequence[str]:
        """See ``MergeRepository.changed_files``."""
        return await self._git.read_entries("diff-tree", "-r", "-z", "--name-only", "--no-renames", one, other)

    async def history(
        self,
        tip: str,
        *,
        without: Sequence[str] = (),
        first_parent: bool = True,
        paths: Sequence[str] = (),
        most: int = 0,
    ) -> list[Commit]:
        """See ``MergeRepository.history``."""
        return await read_history(self._git, tip, without, first_parent=first_parent, paths=paths, most=most)

    async def merge(self, onto: str, commit: str, rules: TaskRules) -> TrialMerge | MergeConflict:
        """See ``MergeRepository.merge``."""
        return await self.trial_merges.merge(onto, commit, rules)

    async def apply(
        self, onto: str, change: Change, rules: TaskRules, *, runs_tools: bool = True
    ) -> TrialMerge | MergeConflict:
        """See ``MergeRepository.apply``."""
        return await self.trial_merges.apply(
            onto, await self._before(change), change.after, rules, runs_tools=runs_tools
        )

    async def copy_commit(self, original: str, tree: str, parent: str, message: str) -> str:
        """See ``MergeRepository.copy_commit``."""
        words = ("rev-list", "--no-walk", "--no-commit-header", "--encoding=UTF-8", "--format=%an%x00%ae%x00%aI%x00")
        name, email, date = await self._git.read_entries(*words, original)
        variables = author_variables(MERGER_NAME, **{"i18n.commitEncoding": "UTF-8"}) | {"GIT_AUTHOR_DATE": date}
        for role in ("AUTHOR", "COMMITTER"):
            variables |= {f"GIT_{role}_NAME": name or "unknown", f"GIT_{role}_EMAIL": email}
        return await self._git("commit-tree", "--no-gpg-sign", "-p", parent, tree, send=message, **variables)

    async def commit(self, tree: str, parents: Sequence[str], message: str) -> str:
        """See ``MergeRepository.commit``."""
        words = [word for parent in dict.fromkeys(parents) for word in ("-p", parent)]
        variables = author_variables(MERGER_NAME, **{"i18n.commitEncoding": "UTF-8"})
        return await self._git("commit-tree", "--no-gpg-sign", *words, tree, send=message, **variables)

    async def store_receipts(self, merges: Sequence[str], sign: Sign) -> None:
        """See ``MergeRepository.store_receipts``."""
        store = ReceiptStore(self._home.git_folder)
        await store.add_merges(merges, sign)
        if self.is_remote:
            with suppress(GitError):  # a remote may accept only branches; the next push includes these receipts
                await store.push(self._home.remote)

    async def check(self, commit: str, rules: TaskRules, seconds: float, on_start: OnStart = None) -> CheckResult:
        """See ``MergeRepository.check``."""
        return await run_check(self._workspaces, commit, rules, seconds, on_start)
