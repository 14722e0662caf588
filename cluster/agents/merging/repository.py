"""A merger's repository with real git."""

from __future__ import annotations

import fcntl
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress

from cluster.agents.git.branches import Branches
from cluster.agents.git.command import AGENTS_AT, GitError, git, signing_as, succeeds
from cluster.agents.home import Home
from cluster.agents.interfaces import SandboxMode
from cluster.agents.merging.checks import NAME, Checker
from cluster.agents.merging.interfaces import CheckResult, Conflict, Merged
from cluster.agents.policy.target import Commit, Committer
from cluster.agents.workspace.factory import Workspaces
from cluster.runtime.clock import Clock
from swoosh.state import TaskRules

RECORDED = "refs/swoosh/target"
"""The target's recorded commit. Its reflog keeps the earlier ones for as long as git keeps reflogs."""


class GitMergeRepository:
    """Implements ``MergeRepository``. ``sandbox`` says what the setup command and the check can reach."""

    def __init__(self, home: Home, clock: Clock, sandbox: SandboxMode = SandboxMode.OFF) -> None:
        self._home, self._folder = home, home.git_folder
        self._branches = Branches(home.git_folder, home.remote)
        self._checker = Checker(Workspaces(home, clock, sandbox))

    @property
    def place(self) -> str:
        """The remote that machines share, or else the user's checkout."""
        return self._home.remote or str(self._home.top)

    @property
    def is_remote(self) -> bool:
        """Whether machines share their branches on a remote."""
        return bool(self._home.remote)

    @asynccontextmanager
    async def reserved(self) -> AsyncIterator[bool]:
        """See ``MergeRepository.reserved``."""
        self._home.worktrees.mkdir(parents=True, exist_ok=True)
        with (self._home.worktrees / "merge.lock").open("a") as file:
            try:
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                yield False
                return
            for left in self._home.worktrees.glob("merge-*/"):  # up to version 0.6, mergers used worktrees
                await succeeds(self._folder, "worktree", "remove", "--force", "--force", str(left))
            async with self._checker:
                yield True

    async def tips(self, *branches: str) -> Mapping[str, str]:
        """See ``MergeRepository.tips``."""
        return await self._branches.tips(*branches)

    async def main(self) -> str:
        """See ``MergeRepository.main``."""
        return await self._branches.main()

    async def checked_out(self, branch: str) -> str:
        """See ``MergeRepository.checked_out``."""
        return await self._branches.checked_out(branch)

    async def move(self, branch: str, commit: str, old: str) -> bool:
        """See ``MergeRepository.move``."""
        return await self._branches.move(branch, commit, old)

    async def pin(self, commit: str) -> None:
        """See ``MergeRepository.pin``."""
        await git(self._folder, "update-ref", "--create-reflog", "-m", "swoosh", RECORDED, commit)

    async def forget(self, tasks: Sequence[str], tip: str) -> None:
        """See ``MergeRepository.forget``."""
        for task in tasks:
            await self._branches.forget(task, tip)

    async def former_commits(self, branch: str) -> set[str]:
        """See ``MergeRepository.former_commits``."""
        if self.is_remote:
            return set()
        versions = await git(self._folder, "log", "--walk-reflogs", "--format=%H", f"refs/heads/{branch}", "--")
        words = ("rev-list", "--ignore-missing", "--stdin")
        return set((await git(self._folder, *words, send=f"{versions}\n^refs/heads/{branch}\n")).split())

    async def has(self, commit: str, branch: str = "") -> bool:
        """See ``MergeRepository.has``."""
        words = ("cat-file", "-e", f"{commit}^{{commit}}")
        if await succeeds(self._folder, *words):
            return True
        if branch:
            await self._branches.tip(branch)
        elif self.is_remote:
            with suppress(GitError):
                await self._branches.fetch(commit)
        return await succeeds(self._folder, *words)

    async def contains(self, tip: str, commit: str) -> bool:
        """See ``MergeRepository.contains``."""
        return await self._branches.contains(tip, commit)

    async def shares_beyond(self, one: str, other: str, tip: str) -> bool:
        """See ``MergeRepository.shares_beyond``."""
        beyond = [set((await git(self._folder, "rev-list", each, f"^{tip}")).split()) for each in (one, other)]
        return bool(beyond[0] & beyond[1])

    async def tree(self, commit: str) -> str:
        """See ``MergeRepository.tree``."""
        return await git(self._folder, "rev-parse", f"{commit}^{{tree}}")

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
        options = ["--first-parent"] * first_parent + [f"--max-count={most}"] * bool(most)
        words = (
            "log",
            "-z",
            "--topo-order",
            "--reverse",
            "--format=%H%n%T%n%P%n%ce%n%B",
            *options,
            tip,
            "--not",
            *without,
        )
        said = await git(self._folder, "--literal-pathspecs", *words, "--", *paths)
        return [_commit(*each.split("\n", 4)) for each in said.split("\0") if each]

    async def merge(self, onto: str, commit: str, rules: TaskRules) -> Merged | Conflict:
        """See ``MergeRepository.merge``."""
        merged = await self._checker.merge(onto, commit, rules)
        return merged if isinstance(merged, Conflict) else Merged(merged, await self.tree(merged))

    async def commit(self, tree: str, parents: Sequence[str], message: str) -> str:
        """See ``MergeRepository.commit``."""
        words = [word for parent in dict.fromkeys(parents) for word in ("-p", parent)]
        return await git(self._folder, "commit-tree", tree, *words, send=message, **signing_as(NAME))

    async def check(self, commit: str, rules: TaskRules, seconds: float) -> CheckResult:
        """See ``MergeRepository.check``."""
        return await self._checker.check(commit, rules, seconds)


def _commit(commit: str, tree: str, parents: str, email: str, message: str = "") -> Commit:
    committer = Committer.AGENT if email.endswith(AGENTS_AT) else Committer.PERSON
    return Commit(
        commit, tree, tuple(parents.split()), message, Committer.MERGER if email == NAME + AGENTS_AT else committer
    )
