"""Defines the interface that a merger needs from a repository.

repository.py implements it with git, and the simulation has a fake.
"""

from collections.abc import Collection, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from typing import NamedTuple, Protocol

from cluster.agents.checks.result import CheckResult, CheckStartCallback
from cluster.agents.policy.applications.migrations import MigrationConflict
from cluster.agents.policy.commits.model import CommitChange, CommitSigningSettings, FileEdit, HistoryCommit
from cluster.agents.receipts.change_format import Sign
from cluster.agents.receipts.format import ReceiptIdentity
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import TaskRules
from swoosh.status.problems import Problem

REMOTE_POLL_SECONDS = 60.0
"""Sets how often an idle merger reads the branches of a remote."""


class TrialMerge(NamedTuple):
    """Holds the result of a trial merge.

    Its commit can be checked and merged further, but never goes onto the target branch.

    ``resolved`` lists the changelogs and lock files whose conflicts were resolved automatically.
    """

    commit: str
    tree: str
    resolved: tuple[str, ...] = ()


class MergeConflict(NamedTuple):
    """Lists the files whose conflicts keep two commits from being merged.

    ``files`` is empty if the commits have no common history.
    """

    files: tuple[str, ...]


class PullRequestCommits(Protocol):
    """Writes the commits of pull requests in the user's name, and stores their receipts.

    Every method may raise ``RepositoryError`` or ``OSError``.
    """

    async def read_signing_settings(self) -> CommitSigningSettings:
        """Read the user's git settings for signing commits."""
        ...

    async def choose_message_accepted_by_hooks(
        self, task: str, base: str, rules: TaskRules, messages: Sequence[str]
    ) -> str | None:
        """Return the first of the commit ``messages`` that the git hooks accept, with any edits that they make to it.

        The hooks are those of the commit ``base``. Return None if they accept no message.
        """
        ...

    async def write(self, tree: str, parent: str, message: str, *, sign: bool, author_of: str | None = None) -> str:
        """Write a commit without moving a branch. Its author is the user, or the author of the commit ``author_of``.

        Raises:
            SigningFailed: the signing key does not work, or needs input from a person.
        """
        ...

    async def back_up_submission_on_remote(self, task: str, commit: str) -> None:
        """Push a submission to a separate ref, so that other machines can fetch it after the task's branch moves."""
        ...

    async def store_receipt_for_changes(self, merge: str, changes: Sequence[CommitChange], sign: Sign) -> None:
        """Extend the receipt in the merge commit ``merge`` so that it also covers ``changes``.

        Sign a statement that says so, and store and push it. This merger must have written the receipt in ``merge``.
        """
        ...

    async def extend_submission_receipt(
        self, task: str, submission: str, change: CommitChange, signer: tuple[ReceiptIdentity, ...], sign: Sign
    ) -> None:
        """Extend the receipt for a task's ``submission`` so that it also covers ``change``.

        Sign a statement that says so, and store and push it. Any merger may have stored the original receipt.
        """
        ...


class MergeRepository(Protocol):
    """Defines the git operations that a merger needs, on the user's repository and on the shared remote if there is
    such a remote.

    Every method may raise ``RepositoryError`` or ``OSError``. No task is ever blamed for such an error.
    """

    @property
    def branch_location(self) -> str:
        """Return where the branches are, for messages: a folder, or the name of the remote."""
        ...

    @property
    def is_remote(self) -> bool:
        """Return whether the branches are on a remote, so that reading them takes a network call."""
        ...

    @property
    def machine(self) -> str:
        """Return a few hex digits that identify the machine and repository where checks run.

        The digits stay the same after a restart.
        """
        ...

    @property
    def pull_commits(self) -> PullRequestCommits:
        """Return the object that writes the commits of pull requests. Only a project with pull requests needs it."""
        ...

    def try_hold_merger_lock(self) -> AbstractAsyncContextManager[bool]:
        """Hold the lock that keeps this machine's other mergers out of the repository.

        Yield True if the lock was acquired, and False if another merger holds it.

        On entry, remove the workspaces that earlier mergers have left behind. On exit, remove those that this merger
        has left.
        """
        ...

    # --- branches -----------------------------------------------------------------------------------------------------

    async def read_branch_tips(self, *branches: str) -> Mapping[str, str]:
        """Return the newest commit of each of these branches that exists. Commits of a remote are fetched."""
        ...

    async def find_default_branch(self) -> str:
        """Return the checked-out branch, or the remote's default branch. Return an empty string if there is none."""
        ...

    async def find_checkout_folder(self, branch: str) -> str:
        """Return the folder in which a branch is checked out, or an empty string if there is none."""
        ...

    async def move_branch_if_unchanged(self, branch: str, commit: str, old: str) -> bool:
        """Point a branch to ``commit``, unless it is checked out or no longer at ``old``. Return whether it moved.

        An empty ``old`` creates the branch, and an empty ``commit`` deletes it.
        """
        ...

    async def protect_target_commit_from_pruning(self, commit: str) -> None:
        """Keep ``commit``, the target branch's recorded commit, from being pruned by git, even if somebody moves
        the branch.
        """
        ...

    async def delete_merged_branches(self, tasks: Sequence[str], tip: str) -> None:
        """Delete the branches of these tasks that ``tip`` contains. Ignore errors."""
        ...

    async def find_commits_dropped_from_branch(self, branch: str) -> set[str]:
        """Return the commits that ``branch`` has lost through an amend, a rebase or a reset.

        The set is empty if the branch is on a remote.
        """
        ...

    async def list_refs_containing(self, commits: Sequence[str]) -> list[str]:
        """Return SWOOSH's refs, and its branches on the remote, that contain one of these commits."""
        ...

    # --- commits ------------------------------------------------------------------------------------------------------

    async def fetch_commit_if_missing(self, commit: str, branch: str = "") -> bool:
        """Fetch ``commit``, or the ``branch`` that contains it, unless the repository already has the commit.

        Return whether the repository has the commit afterwards.

        Raise ``RemoteUnavailable`` if the commit is missing and the remote does not respond.
        """
        ...

    async def has_ancestor(self, tip: str, commit: str) -> bool:
        """Return whether ``commit`` is ``tip`` or one of its ancestors."""
        ...

    async def find_commits_missing_from_tip(self, tip: str, commits: Collection[str]) -> set[str]:
        """Return the given commits that are in this repository, but that ``tip`` does not contain."""
        ...

    async def find_merge_bases_not_in_tips(self, commit: str, others: Sequence[str], tips: Sequence[str]) -> list[str]:
        """Return the merge bases of ``commit`` with the commits ``others``.

        Leave out each merge base that one of ``tips`` contains.
        """
        ...

    async def read_commits(self, names: Sequence[str]) -> list[HistoryCommit]:
        """Read these commits, and skip any that this repository lacks."""
        ...

    async def read_file_edits(self, changes: Sequence[CommitChange]) -> dict[CommitChange, frozenset[FileEdit]]:
        """Return the edits that each change makes to files. A renamed file counts as deleted and added."""
        ...

    async def compute_change_id(self, change: CommitChange) -> str:
        """Return the id of a change, which stays the same if the change is applied to another base."""
        ...

    async def do_dependencies_differ(self, before: str, after: str) -> bool:
        """Return whether the files of ``after`` may need other packages from a registry than those of ``before``."""
        ...

    async def read_tree_id(self, commit: str) -> str:
        """Return the id of a commit's tree."""
        ...

    async def read_migration_conflict(self, onto: str, work: str, merged: str) -> MigrationConflict | None:
        """Return the migrations that ``onto`` and ``work`` have added side by side, and that ``merged`` combines."""
        ...

    async def list_changed_files(self, one: str, other: str) -> Sequence[str]:
        """Return the files that differ between two commits. A renamed file is listed under both names."""
        ...

    async def find_added_secrets(self, before: str, after: str) -> Collection[tuple[str, str]]:
        """Return the place and the rule of each secret that the commits from ``before`` to ``after`` add."""
        ...

    async def history(
        self,
        tip: str,
        *,
        without: Sequence[str] = (),
        first_parent: bool = True,
        paths: Sequence[str] = (),
        most: int = 0,
    ) -> list[HistoryCommit]:
        """Return ``tip`` and its ancestors, oldest first, except those that a commit in ``without`` contains.

        With ``paths``, return only the commits that change one of these files compared with their first parent. With
        ``most``, return at most that many of the newest commits.
        """
        ...

    async def merge(
        self, onto: str, commit: str, rules: TaskRules, *, runs_tools: bool = True
    ) -> TrialMerge | MergeConflict:
        """Merge ``commit`` into ``onto`` without moving a branch.

        If ``onto`` already contains the commit, the tree stays the same. Entries that both sides have added to a
        changelog are all kept. Without ``runs_tools``, conflicts in lock files are not resolved.
        """
        ...

    async def apply_change_as_trial_merge(
        self, onto: str, change: CommitChange, rules: TaskRules, *, runs_tools: bool = True
    ) -> TrialMerge | MergeConflict:
        """Apply a change to ``onto``, like a cherry-pick, without moving a branch.

        The result has none of the history on which the change was made. Without ``runs_tools``, no package manager
        runs, so conflicts in lock files are not resolved.
        """
        ...

    async def write_commit_with_same_author(self, original: str, tree: str, parent: str, message: str) -> str:
        """Write a commit with the same author as ``original``, without moving a branch."""
        ...

    async def write_merger_commit(self, tree: str, parents: Sequence[str], message: str) -> str:
        """Write a commit in the merger's name with exactly this message, without moving a branch."""
        ...

    async def store_merge_receipts(self, merges: Sequence[str], sign: Sign) -> None:
        """Store the receipts of the merge commits ``merges`` outside those commits.

        The receipts can then also verify copies of the changes, such as a squash.
        """
        ...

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
        """Run the setup command and the check once, in a new workspace with the files of ``commit``.

        ``on_start`` is called once the workspace exists, before any command runs. Only without ``reinstall`` may a
        cached result replace the setup command. ``is_final`` says that a failure would leave a task or the queue
        waiting for a person, so it counts only if no agent has run meanwhile.
        """
        ...


class CheckFinder(Protocol):
    """Looks for tests in the merged work of a project that has no check."""

    @property
    def known_merges(self) -> int:
        """This is the number of merged tasks whose work was searched before the merger started."""
        ...

    @property
    def allows_untested_work(self) -> bool:
        """Return whether the user has agreed that work is merged while the project's tests are not its check."""
        ...

    async def look_for_check(self, board: BoardSnapshot) -> Problem | None:
        """Search the merged work. Return a warning if it has tests that have not become the check."""
        ...
