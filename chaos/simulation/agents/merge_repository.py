"""Implements ``MergeRepository`` in memory. tests/agents/merging/test_contract.py compares it with the real one.

A clone of a remote has only the commits that it has fetched or written. A merger that uses another commit gets an
error, as it would from git.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager

from chaos.simulation.agents.git import Tree, list_changed_paths, merge_trees
from chaos.simulation.agents.pull_commits import FakePullCommits
from chaos.simulation.agents.repository import DISK_FULL_MESSAGE, Clone, find_added_secrets
from cluster.agents.checks.result import CheckResult
from cluster.agents.git.remote import raise_if_pushes_banned
from cluster.agents.interfaces import RemoteUnavailable
from cluster.agents.merging.interfaces import MergeConflict, TrialMerge
from cluster.agents.policy.applications.migrations import MigrationConflict, find_migration_conflict
from cluster.agents.policy.commits.model import CommitChange, CommitterKind, FileEdit, HistoryCommit
from cluster.agents.receipts.change_format import Sign
from cluster.git.errors import RepositoryError
from swoosh.hashing import compute_hex_digest
from swoosh.state import TaskRules

MERGER, PERSON = "swoosh", "person"
"""These are the authors of commits that no agent has written."""
_COMMITTERS = {MERGER: CommitterKind.MERGER, PERSON: CommitterKind.PERSON}


class FakeMergeRepository:
    """Simulates a clone, as one merger uses it.

    Args:
        call: surrounds each call, and gets the call's name. It lets time pass, and injects faults.
        run_check: runs the setup command and the check on a commit.
        on_move: is called with each branch that this merger moves, and with its old and its new commit.
    """

    def __init__(
        self,
        clone: Clone,
        call: Callable[[str], AbstractAsyncContextManager[None]],
        run_check: Callable[[str, TaskRules], Awaitable[CheckResult]],
        on_move: Callable[[str, str, str], None] = lambda _branch, _old, _new: None,
    ) -> None:
        self._clone = clone
        self._objects = clone.objects
        self._call = call
        self._run_check = run_check
        self._on_move = on_move
        self.pull_commits = FakePullCommits(clone, call, PERSON)

    @property
    def branch_location(self) -> str:
        return "origin" if self.is_remote else "the user's checkout"

    @property
    def is_remote(self) -> bool:
        return not self._clone.is_local

    @property
    def machine(self) -> str:
        return f"{self._clone.number:08x}"

    @asynccontextmanager
    async def try_hold_merger_lock(self) -> AsyncIterator[bool]:
        if self._clone.merger is not None:
            yield False
            return
        self._clone.merger = self
        try:
            yield True
        finally:
            self.release_merger_lock()

    def release_merger_lock(self) -> None:
        """Release the merger's lock, as the operating system does for a process that has died."""
        if self._clone.merger is self:
            self._clone.merger = None

    # --- branches -----------------------------------------------------------------------------------------------------

    async def read_branch_tips(self, *branches: str) -> Mapping[str, str]:
        async with self._call("tips"):
            return self._fetch_branches(*branches)

    async def find_default_branch(self) -> str:
        async with self._call("main"):
            self._reach_branches()
            return self._clone.checked_out if self._clone.is_local else "main"

    async def find_checkout_folder(self, branch: str) -> str:
        async with self._call("checked_out"):
            return self.branch_location if self._is_checked_out(branch) else ""

    async def move_branch_if_unchanged(self, branch: str, commit: str, old: str) -> bool:
        async with self._call("move"):
            if self._clone.asks_before_pushing:
                await raise_if_pushes_banned()
            self._require_commits(*filter(None, [commit]))
            tip = self._fetch_branches(branch).get(branch, "")
            if self._is_checked_out(branch):
                return False
            if tip == old and not commit:
                self._clone.branches.pop(branch, None)
            elif tip == old:
                self._clone.branches[branch] = commit
                self._on_move(branch, old, commit)
            return self._clone.branches.get(branch, "") == commit

    async def protect_target_commit_from_pruning(self, commit: str) -> None:
        async with self._call("pin"):
            self._require_commits(commit)
            self._clone.save_on_private_ref(commit)

    async def delete_merged_branches(self, tasks: Sequence[str], tip: str) -> None:
        async with self._call("forget"):
            if self._is_away():
                return
            for task in tasks:
                for name, commit in self._clone.list_task_branches(task).items():
                    if self._objects.has_ancestor(tip, commit):
                        del self._clone.branches[name]

    async def find_commits_dropped_from_branch(self, branch: str) -> set[str]:
        async with self._call("former_commits"):
            if self.is_remote:
                return set()
            history = self._objects.find_reachable
            return history(*self._clone.reflogs.get(branch, ())) - history(self._clone.branches[branch])

    async def list_refs_containing(self, commits: Sequence[str]) -> list[str]:
        async with self._call("refs_with"):
            ours = {name: tip for name, tip in self._clone.branches.items() if name.startswith("swoosh/")}
            return [name for name, tip in ours.items() if not self._objects.find_reachable(tip).isdisjoint(commits)]

    # --- commits ------------------------------------------------------------------------------------------------------

    async def fetch_commit_if_missing(self, commit: str, branch: str = "") -> bool:
        async with self._call("has"):
            if not self._has_commit(commit):
                self._fetch_branches(branch)
                if commit in self._objects.commits:
                    self._mark_fetched(commit)
            return self._has_commit(commit)

    async def has_ancestor(self, tip: str, commit: str) -> bool:
        async with self._call("contains"):
            return self._has_commit(tip) and self._objects.has_ancestor(tip, commit)

    async def find_commits_missing_from_tip(self, tip: str, commits: Collection[str]) -> set[str]:
        async with self._call("lacking"):
            self._require_commits(tip)
            return set(filter(self._has_commit, commits)) - self._objects.find_reachable(tip)

    async def find_merge_bases_not_in_tips(self, commit: str, others: Sequence[str], tips: Sequence[str]) -> list[str]:
        async with self._call("shared_beyond"):
            self._require_commits(commit, *others, *tips)
            history = self._objects.find_reachable
            return self._objects.select_newest((history(commit) & history(*others)) - history(*tips))

    async def read_commits(self, names: Sequence[str]) -> list[HistoryCommit]:
        async with self._call("commits"):
            return [self._build_history_commit(name) for name in names if self._has_commit(name)]

    async def read_file_edits(self, changes: Sequence[CommitChange]) -> dict[CommitChange, frozenset[FileEdit]]:
        async with self._call("edits"):
            return {each: self._list_edits(each) for each in changes}

    async def compute_change_id(self, change: CommitChange) -> str:
        async with self._call("change_id"):
            return compute_hex_digest("change", repr(sorted(self._list_edits(change))).encode())

    async def read_tree_id(self, commit: str) -> str:
        async with self._call("tree"):
            self._require_commits(commit)
            return self._objects.commits[commit].tree

    async def do_dependencies_differ(self, before: str, after: str) -> bool:
        return False  # the simulated project has no packages

    async def read_migration_conflict(self, onto: str, work: str, merged: str) -> MigrationConflict | None:
        before, own, both = (self._objects.read_files(each).keys() for each in (onto, work, merged))
        return find_migration_conflict(sorted(both - before), sorted(both - own))

    async def list_changed_files(self, one: str, other: str) -> Sequence[str]:
        async with self._call("changed_files"):
            self._require_commits(one, other)
            return list_changed_paths(self._objects.read_files(one), self._objects.read_files(other))

    async def find_added_secrets(self, before: str, after: str) -> Collection[tuple[str, str]]:
        return find_added_secrets(*self._read_before_and_after(CommitChange(before, after)))

    async def history(
        self,
        tip: str,
        *,
        without: Sequence[str] = (),
        first_parent: bool = True,
        paths: Sequence[str] = (),
        most: int = 0,
    ) -> list[HistoryCommit]:
        async with self._call("history"):
            self._require_commits(tip, *without)
            objects = self._objects
            excluded = self._objects.find_reachable(*without)
            names = (
                objects.list_first_parents(tip)
                if first_parent
                else objects.sort_oldest_first(objects.find_reachable(tip))
            )
            found = [
                name for name in names if name not in excluded and (not paths or self._does_change_paths(name, paths))
            ]
            return [self._build_history_commit(name) for name in found[-most:]]

    async def merge(
        self, onto: str, commit: str, rules: TaskRules, *, runs_tools: bool = True
    ) -> TrialMerge | MergeConflict:
        async with self._call("merge"):
            self._require_commits(onto, commit)
            self._require_space()
            objects = self._objects
            if objects.has_ancestor(onto, commit):
                return TrialMerge(onto, objects.commits[onto].tree)
            if not objects.find_merge_bases(onto, commit):
                return MergeConflict(())
            files, conflicts = objects.merge_commits(onto, commit)
            if conflicts:
                return MergeConflict(conflicts)
            merged = self._mark_fetched(objects.write_commit(files, [onto, commit], MERGER, "Trial merge", dated=True))
            return TrialMerge(merged, objects.commits[merged].tree)

    async def apply_change_as_trial_merge(
        self, onto: str, change: CommitChange, rules: TaskRules, *, runs_tools: bool = True
    ) -> TrialMerge | MergeConflict:
        async with self._call("apply"):
            self._require_commits(onto)
            self._require_space()
            before, after = self._read_before_and_after(change)
            files, conflicts = merge_trees(before, self._objects.read_files(onto), after, by_entry=True)
            if conflicts:
                return MergeConflict(conflicts)
            applied = self._mark_fetched(self._objects.write_commit(files, [onto], MERGER, "Trial merge", dated=True))
            self._objects.originals[applied] = change.after
            return TrialMerge(applied, self._objects.commits[applied].tree)

    async def store_merge_receipts(self, merges: Sequence[str], sign: Sign) -> None:
        self._require_commits(*merges)

    async def write_commit_with_same_author(self, original: str, tree: str, parent: str, message: str) -> str:
        async with self._call("copy"):
            self._require_commits(original, parent)
            self._require_space()
            objects = self._objects
            copy = objects.write_commit(
                objects.trees[tree], [parent], objects.commits[original].author, message, dated=True
            )
            objects.originals[copy] = objects.get_original(original)
            return self._mark_fetched(copy)

    async def write_merger_commit(self, tree: str, parents: Sequence[str], message: str) -> str:
        async with self._call("commit"):
            self._require_commits(*parents)
            self._require_space()
            files = self._objects.trees[tree]
            return self._mark_fetched(
                self._objects.write_commit(files, dict.fromkeys(parents), MERGER, message, dated=True)
            )

    async def check(
        self,
        commit: str,
        rules: TaskRules,
        seconds: float,
        on_start: Callable[[], Awaitable[None]] | None = None,
        *,
        reinstall: bool = True,
        is_final: bool = False,
    ) -> CheckResult:
        async with self._call("check"):
            self._require_commits(commit)
            self._require_space()
            if on_start:
                await on_start()
            return await self._run_check(commit, rules)

    # --- shared -------------------------------------------------------------------------------------------------------

    def _is_checked_out(self, branch: str) -> bool:
        return self._clone.is_local and self._clone.checked_out == branch

    def _is_away(self) -> bool:
        return self.is_remote and self._clone.is_remote_away

    def _reach_branches(self) -> None:
        if self._is_away():
            raise RemoteUnavailable("the remote does not answer")

    def _fetch_branches(self, *branches: str) -> dict[str, str]:
        self._reach_branches()
        return {
            name: self._mark_fetched(self._clone.branches[name]) for name in branches if name in self._clone.branches
        }

    def _mark_fetched(self, commit: str) -> str:
        self._clone.fetched |= self._objects.find_reachable(commit)
        return commit

    def _has_commit(self, commit: str) -> bool:
        return commit in (self._objects.commits if self._clone.is_local else self._clone.fetched)

    def _require_commits(self, *commits: str) -> None:
        for commit in commits:
            if not self._has_commit(commit):
                raise RepositoryError(f"fatal: bad object {commit}")

    def _require_space(self) -> None:
        if self._clone.is_disk_full:
            raise RepositoryError(DISK_FULL_MESSAGE)

    def _read_before_and_after(self, change: CommitChange) -> tuple[Tree, Tree]:
        self._require_commits(*filter(None, change))
        return self._objects.read_files(change.before) if change.before else {}, self._objects.read_files(change.after)

    def _list_edits(self, change: CommitChange) -> frozenset[FileEdit]:
        old, new = self._read_before_and_after(change)
        return frozenset(
            FileEdit(path, repr(old.get(path)), repr(new.get(path))) for path in list_changed_paths(old, new)
        )

    def _does_change_paths(self, commit: str, paths: Sequence[str]) -> bool:
        objects = self._objects
        before = objects.read_files(objects.get_first_parent(commit)) if objects.commits[commit].parents else {}
        return any(path in paths for path in list_changed_paths(before, objects.read_files(commit)))

    def _build_history_commit(self, name: str) -> HistoryCommit:
        commit = self._objects.commits[name]
        committer = _COMMITTERS.get(commit.author, CommitterKind.AGENT)
        return HistoryCommit(name, commit.tree, commit.parents, commit.message, committer)
