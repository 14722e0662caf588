"""Implements ``MergeRepository`` with git. That protocol describes the methods in detail.

A merger calls most methods for each task, so each starts as few git processes as possible.
"""

import fcntl
import os
import platform
from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from contextlib import asynccontextmanager, suppress

from cluster.agents.checks.result import CheckResult, CheckStartCallback
from cluster.agents.checks.running import run_check
from cluster.agents.git.branches import RECORDED_TARGET_REF, SharedBranches
from cluster.agents.git.change_id import compute_change_id
from cluster.agents.git.history import read_commits, read_edits, read_history
from cluster.agents.git.migrations import read_migration_conflict
from cluster.agents.git.old_history import list_refs_containing, list_remote_branches_containing
from cluster.agents.git.outgoing import scan_commits_before_push
from cluster.agents.interfaces import SandboxMode
from cluster.agents.merging.interfaces import MergeConflict, TrialMerge
from cluster.agents.merging.pull_request_commits import GitPullRequestCommits
from cluster.agents.merging.trial_merges import TrialMerger
from cluster.agents.policy.applications.migrations import MigrationConflict
from cluster.agents.policy.commits.model import CommitChange, FileEdit, HistoryCommit
from cluster.agents.receipts.change_format import Sign
from cluster.agents.receipts.store import ReceiptStore
from cluster.agents.workspace.factory import WorkspaceFactory
from cluster.agents.workspace.lock_files import do_dependencies_differ
from cluster.git.command import MERGER_NAME, GitError, build_author_variables
from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.clock import Clock
from swoosh.hashing import compute_hex_digest, is_commit
from swoosh.state import TaskRules


class GitMergeRepository:
    """Implements ``MergeRepository`` with git. ``sandbox`` confines the setup command and the check."""

    def __init__(self, home: RepositoryHome, clock: Clock, sandbox: SandboxMode = SandboxMode.OFF) -> None:
        self._home = home
        self._workspaces = WorkspaceFactory(home, clock, sandbox)
        self._branches = SharedBranches(home.git_folder, home.remote)
        self.trial_merges = TrialMerger(self._workspaces)
        self._git = self._branches.git
        self.pull_commits = GitPullRequestCommits(self._workspaces)
        self._last_tree = ("", "")
        """The commit whose tree was last looked up, and that tree. Each pass looks up the tree of the target."""
        self._former_commits_cache: tuple[object, frozenset[str]] = (None, frozenset())
        """The version of a branch's reflog, and the former commits that were found in it."""

    @property
    def branch_location(self) -> str:
        """Return the name of the remote that machines share, or else the path of the user's checkout."""
        return self._home.remote or str(self._home.top)

    @property
    def is_remote(self) -> bool:
        """Return whether machines share their branches on a remote."""
        return bool(self._home.remote)

    @property
    def machine(self) -> str:
        """Return a short hash of the host name and the git folder, which identifies where checks run."""
        return compute_hex_digest("folder", os.fsencode(f"{platform.node()}:{self._home.git_folder}"))[:8]

    @asynccontextmanager
    async def try_hold_merger_lock(self) -> AsyncIterator[bool]:
        """Hold the lock that keeps this machine's other mergers out of the repository, and clean up after earlier
        mergers. Yield True if the lock was acquired, and False if another merger holds it.
        """
        self._home.cache_folder.mkdir(parents=True, exist_ok=True)
        with (self._home.cache_folder / "merge.lock").open("a") as file:
            try:
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                yield False
                return
            for worktree in self._home.cache_folder.glob("merge-*/"):  # up to version 0.6, mergers used worktrees
                await self._git.does_command_succeed("worktree", "remove", "--force", "--force", str(worktree))
            await self._workspaces.remove_abandoned_workspaces()
            async with self.trial_merges:
                yield True

    async def read_branch_tips(self, *branches: str) -> Mapping[str, str]:
        """Return the newest commit of each of these branches that exists. Commits of a remote are fetched."""
        return await self._branches.read_branch_tips(*branches)

    async def find_default_branch(self) -> str:
        """Return the checked-out branch, or the remote's default branch. Return an empty string if there is none."""
        return await self._branches.find_default_branch()

    async def find_checkout_folder(self, branch: str) -> str:
        """Return the folder in which a branch is checked out, or an empty string if there is none."""
        return await self._branches.find_checkout_folder(branch)

    async def move_branch_if_unchanged(self, branch: str, commit: str, old: str) -> bool:
        """Point a branch to ``commit``, unless it is checked out or no longer at ``old``. Return whether it moved."""
        return await self._branches.move_branch_if_unchanged(branch, commit, old)

    async def protect_target_commit_from_pruning(self, commit: str) -> None:
        """Keep ``commit``, the target branch's recorded commit, from being pruned by git, even if somebody moves
        the branch.
        """
        await self._git("update-ref", "--create-reflog", "-m", "swoosh", RECORDED_TARGET_REF, commit)

    async def delete_merged_branches(self, tasks: Sequence[str], tip: str) -> None:
        """Delete the branches of these tasks that ``tip`` contains. Ignore errors."""
        await self._branches.delete_merged_task_branches(tasks, tip)

    async def find_commits_dropped_from_branch(self, branch: str) -> set[str]:
        """Return the commits that a branch has lost. The result is cached until the branch's reflog changes."""
        if self.is_remote:
            return set()
        ref = f"refs/heads/{branch}"
        version = None
        with suppress(OSError):  # the repository keeps no reflog, or none in this form
            status = (self._home.git_folder / "logs" / ref).stat()
            version = branch, status.st_size, status.st_mtime_ns
        if version is None or version != self._former_commits_cache[0]:
            tips = await self._git("rev-list", "--walk-reflogs", "--ignore-missing", ref, "--")
            lost = tips and await self._git("rev-list", "--ignore-missing", "--stdin", send=f"{tips}\n^{ref}\n")
            self._former_commits_cache = version, frozenset(lost.split())
        return set(self._former_commits_cache[1])

    async def list_refs_containing(self, commits: Sequence[str]) -> list[str]:
        """Return SWOOSH's refs, and its branches on the remote, that contain one of these commits."""
        return [
            *await list_refs_containing(self._branches, commits),
            *await list_remote_branches_containing(self._branches, commits),
        ]

    async def fetch_commit_if_missing(self, commit: str, branch: str = "") -> bool:
        """Fetch ``commit``, or the ``branch`` that contains it, unless the repository already has the commit.

        Return whether the repository has the commit afterwards.
        """
        if branch and self.is_remote and not await self._branches.has_commit(commit):
            await self._branches.read_branch_tip(branch)
        return await self._branches.fetch_commit_if_missing(commit)

    async def has_ancestor(self, tip: str, commit: str) -> bool:
        """Return whether ``commit`` is ``tip`` or one of its ancestors."""
        return await self._branches.has_ancestor(tip, commit)

    async def find_commits_missing_from_tip(self, tip: str, commits: Collection[str]) -> set[str]:
        """Return the given commits that are in this repository, but that ``tip`` does not contain."""
        if not commits:
            return set()
        revisions = "".join(f"{each}\n" for each in (*commits, f"^{tip}"))
        return set((await self._git("rev-list", "--ignore-missing", "--stdin", send=revisions)).split()) & set(commits)

    async def find_merge_bases_not_in_tips(self, commit: str, others: Sequence[str], tips: Sequence[str]) -> list[str]:
        """Return the merge bases of ``commit`` with the commits ``others``.

        Leave out each merge base that one of ``tips`` contains.
        """
        return await self._branches.find_merge_bases_not_in_tips(commit, others, tips)

    async def read_commits(self, names: Sequence[str]) -> list[HistoryCommit]:
        """Read these commits, and skip any that this repository lacks."""
        return await read_commits(self._git, names)

    async def read_file_edits(self, changes: Sequence[CommitChange]) -> dict[CommitChange, frozenset[FileEdit]]:
        """Return the edits that each change makes to files. A renamed file counts as deleted and added."""
        return await read_edits(self._git, changes)

    async def compute_change_id(self, change: CommitChange) -> str:
        """Return the id of a change, which stays the same if the change is applied to another base."""
        return await compute_change_id(self._git, await self._get_or_create_change_base_commit(change), change.after)

    async def _get_or_create_change_base_commit(self, change: CommitChange) -> str:
        return change.before or await self.write_merger_commit(await self._git("mktree"), [], "No files\n")

    async def do_dependencies_differ(self, before: str, after: str) -> bool:
        """Return whether the files of ``after`` may need other packages from a registry than those of ``before``."""
        return await do_dependencies_differ(self._git, before, after)

    async def read_tree_id(self, commit: str) -> str:
        """Return the id of a commit's tree."""
        if commit != self._last_tree[0] or not is_commit(commit):
            self._last_tree = commit, await self._git("rev-parse", "--verify", f"{commit}^{{tree}}")
        return self._last_tree[1]

    async def read_migration_conflict(self, onto: str, work: str, merged: str) -> MigrationConflict | None:
        """Return the migrations that ``onto`` and ``work`` have added side by side, and that ``merged`` combines."""
        return await read_migration_conflict(self._git, onto, work, merged)

    async def list_changed_files(self, one: str, other: str) -> Sequence[str]:
        """Return the files that differ between two commits. A renamed file is listed under both names."""
        return await self._git.read_nul_terminated_entries(
            "diff-tree", "-r", "-z", "--name-only", "--no-renames", one, other
        )

    async def find_added_secrets(self, before: str, after: str) -> Collection[tuple[str, str]]:
        """Return the place and the rule of each secret that the commits from ``before`` to ``after`` add."""
        return (await scan_commits_before_push(self._git, [after], [before])).secret_places

    async def history(
        self,
        tip: str,
        *,
        without: Sequence[str] = (),
        first_parent: bool = True,
        paths: Sequence[str] = (),
        most: int = 0,
    ) -> list[HistoryCommit]:
        """Return ``tip`` and its ancestors, oldest first.

        ``MergeRepository.read_commit_history`` describes the arguments.
        """
        return await read_history(self._git, tip, without, first_parent=first_parent, paths=paths, most=most)

    async def merge(
        self, onto: str, commit: str, rules: TaskRules, *, runs_tools: bool = True
    ) -> TrialMerge | MergeConflict:
        """Merge ``commit`` into ``onto`` without moving a branch."""
        return await self.trial_merges.merge(onto, commit, rules, runs_tools=runs_tools)

    async def apply_change_as_trial_merge(
        self, onto: str, change: CommitChange, rules: TaskRules, *, runs_tools: bool = True
    ) -> TrialMerge | MergeConflict:
        """Apply a change to ``onto``, like a cherry-pick, without moving a branch."""
        return await self.trial_merges.cherry_pick_change(
            onto, await self._get_or_create_change_base_commit(change), change.after, rules, runs_tools=runs_tools
        )

    async def write_commit_with_same_author(self, original: str, tree: str, parent: str, message: str) -> str:
        """Write a commit with the same author as ``original``, without moving a branch."""
        arguments = (
            "rev-list",
            "--no-walk",
            "--no-commit-header",
            "--encoding=UTF-8",
            "--format=%an%x00%ae%x00%aI%x00",
        )
        name, email, date = await self._git.read_nul_terminated_entries(*arguments, original)
        variables = build_author_variables(MERGER_NAME, **{"i18n.commitEncoding": "UTF-8"}) | {"GIT_AUTHOR_DATE": date}
        for role in ("AUTHOR", "COMMITTER"):
            variables |= {f"GIT_{role}_NAME": name or "unknown", f"GIT_{role}_EMAIL": email}
        return await self._git("commit-tree", "--no-gpg-sign", "-p", parent, tree, send=message, **variables)

    async def write_merger_commit(self, tree: str, parents: Sequence[str], message: str) -> str:
        """Write a commit in the merger's name with exactly this message, without moving a branch."""
        arguments = [word for parent in dict.fromkeys(parents) for word in ("-p", parent)]
        variables = build_author_variables(MERGER_NAME, **{"i18n.commitEncoding": "UTF-8"})
        return await self._git("commit-tree", "--no-gpg-sign", *arguments, tree, send=message, **variables)

    async def store_merge_receipts(self, merges: Sequence[str], sign: Sign) -> None:
        """Store the receipts of these merges, and push them to the shared remote if there is one."""
        store = ReceiptStore(self._home.git_folder)
        await store.add_receipts_for_merges(merges, sign)
        if self.is_remote:
            with suppress(GitError):  # a remote may accept only branches; the next push includes these receipts
                await store.push_to_remote(self._home.remote)

    async def check(
        self,
        commit: str,
        rules: TaskRules,
        seconds: float,
        on_start: CheckStartCallback = None,
        *,
        reinstall: bool = True,
        is_final: bool = False,
    ) -> CheckResult:
        """Run the setup command and the check in a new workspace with the files of ``commit``."""
        return await run_check(
            self._workspaces, commit, rules, seconds, on_start, reinstall=reinstall, is_final=is_final
        )
