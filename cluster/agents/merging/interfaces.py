"""What a merger needs from a repository. repository.py implements it with git, and the simulation has a fake."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from typing import NamedTuple, Protocol

from cluster.agents.checks.result import CheckResult, OnStart
from cluster.agents.policy.commits.model import Change, Commit, FileEdit, SigningSettings
from cluster.agents.receipts.change_format import Sign
from cluster.agents.receipts.format import Identity
from swoosh.state import TaskRules

REMOTE_LOOK_SECONDS = 60.0
"""How often a merger reads the branches of a remote while nothing else is due."""


class Merged(NamedTuple):
    """A trial merge. Its commit can be checked and merged further, but never goes onto the target.

    ``resolved`` are the changelogs or lock files in which git has found a conflict that needed no decision.
    """

    commit: str
    tree: str
    resolved: tuple[str, ...] = ()


class Conflict(NamedTuple):
    """Two commits cannot be merged without a decision about these files; none if they have no common history."""

    files: tuple[str, ...]


class PullCommits(Protocol):
    """The commits of pull requests, which are in the user's name, and their receipts. Errors are as below."""

    async def signing_settings(self) -> SigningSettings:
        """What the user has set in git."""
        ...

    async def accepted_message(self, task: str, base: str, rules: TaskRules, messages: Sequence[str]) -> str | None:
        """The first of these messages that the hooks of ``base`` accept, as they leave it. None if they accept none."""
        ...

    async def write(self, tree: str, parent: str, message: str, *, sign: bool, author_of: str | None = None) -> str:
        """Write a commit on no branch. Its author is the user, or that of the commit ``author_of``.

        Raises:
            SigningFailed: the key does not work, or not without a person.
        """
        ...

    async def keep_submission(self, task: str, commit: str) -> None:
        """Let other machines fetch a submission after it has left the task's branch."""
        ...

    async def store_receipt(self, merge: str, changes: Sequence[Change], sign: Sign) -> None:
        """Sign that these changes are the work of a merge that has this merger's receipt, and share that."""
        ...

    async def extend_receipt(
        self, task: str, submission: str, change: Change, signer: tuple[Identity, ...], sign: Sign
    ) -> None:
        """The same for one more change of a submission whose receipt any merger has stored."""
        ...


class MergeRepository(Protocol):
    """The user's repository, with the remote that machines share if there is one.

    Every method may raise ``RepositoryError`` or ``OSError``. Neither is ever a task's fault.
    """

    @property
    def place(self) -> str:
        """Where the branches are, for messages: a folder, or the name of the remote."""
        ...

    @property
    def is_remote(self) -> bool:
        """Whether the branches are those of a remote, so that reading them costs a call."""
        ...

    @property
    def machine(self) -> str:
        """A few hex digits that differ between the places where checks run, and stay the same over a restart."""
        ...

    @property
    def pull_commits(self) -> PullCommits:
        """What only a project with pull requests needs."""
        ...

    def reserved(self) -> AbstractAsyncContextManager[bool]:
        """Keeps the other mergers of this machine out, and yields False if one of them is here already. It removes
        what earlier mergers have left behind, and at its end what this one has.
        """
        ...

    # --- branches -----------------------------------------------------------------------------------------------------

    async def tips(self, *branches: str) -> Mapping[str, str]:
        """The newest commit of each of these branches that exists. Commits of a remote are fetched."""
        ...

    async def main(self) -> str:
        """The branch that is checked out, or the remote's default branch; empty if there is none."""
        ...

    async def checked_out(self, branch: str) -> str:
        """The folder in which a branch is checked out; empty if there is none."""
        ...

    async def move(self, branch: str, commit: str, old: str) -> bool:
        """Point a branch to ``commit``, unless it is checked out or no longer at ``old``. Returns whether it moved.

        An empty ``old`` creates the branch, and an empty ``commit`` deletes it.
        """
        ...

    async def pin(self, commit: str) -> None:
        """Keep the target's recorded commit from being pruned, wherever the branch goes."""
        ...

    async def forget(self, tasks: Sequence[str], tip: str) -> None:
        """Delete those branches of these tasks that ``tip`` contains. Errors are ignored."""
        ...

    async def former_commits(self, branch: str) -> set[str]:
        """The commits that a branch has had, and has lost by an amend, a rebase or a reset. None for a remote."""
        ...

    async def refs_with(self, commits: Sequence[str]) -> list[str]:
        """SWOOSH's refs, and its branches on the remote, that contain one of these commits."""
        ...

    # --- commits ------------------------------------------------------------------------------------------------------

    async def has(self, commit: str, branch: str = "") -> bool:
        """Whether this repository has a commit, if need be after fetching it or the ``branch`` that it is on.

        Raises:
            RemoteAway: it is not here, and the remote did not answer.
        """
        ...

    async def contains(self, tip: str, commit: str) -> bool:
        """Whether ``commit`` is ``tip`` or one of its ancestors."""
        ...

    async def lacking(self, tip: str, commits: Collection[str]) -> set[str]:
        """Those of these commits that are in this repository, and that ``tip`` does not contain."""
        ...

    async def shared_beyond(self, commit: str, others: Sequence[str], tips: Sequence[str]) -> list[str]:
        """The newest ancestors that ``commit`` has in common with any of ``others``, and that no tip contains."""
        ...

    async def commits(self, names: Sequence[str]) -> list[Commit]:
        """Those of these commits that are in this repository."""
        ...

    async def edits(self, changes: Sequence[Change]) -> dict[Change, frozenset[FileEdit]]:
        """What each change does to files. A renamed file is deleted and added."""
        ...

    async def change_id(self, change: Change) -> str:
        """The id of a change, which stays the same on another base."""
        ...

    async def tree(self, commit: str) -> str:
        """The tree of a commit."""
        ...

    async def changed_files(self, one: str, other: str) -> Sequence[str]:
        """The files that differ between two commits. A renamed one is there under both names."""
        ...

    async def history(
        self,
        tip: str,
        *,
        without: Sequence[str] = (),
        first_parent: bool = True,
        paths: Sequence[str] = (),
        most: int = 0,
    ) -> list[Commit]:
        """``tip`` and its ancestors, oldest first, except those that a commit in ``without`` contains.

        With ``paths``, only those that change one of these files against their first parent. With ``most``, only so
        many of the newest ones.
        """
        ...

    async def merge(self, onto: str, commit: str, rules: TaskRules) -> Merged | Conflict:
        """Merge ``commit`` into ``onto``, and move no branch. If ``onto`` contains it already, the tree stays the same.

        Entries that both sides have added to a changelog are all kept.
        """
        ...

    async def apply(self, onto: str, change: Change, rules: TaskRules, *, runs_tools: bool = True) -> Merged | Conflict:
        """As ``merge``, for only a change. The result has none of the history on which that was made.

        Without ``runs_tools``, no package manager runs, so a conflict in a lock file stays one.
        """
        ...

    async def copy(self, original: str, tree: str, parent: str, message: str) -> str:
        """Write a commit in the name of the author of ``original``, on no branch."""
        ...

    async def commit(self, tree: str, parents: Sequence[str], message: str) -> str:
        """Write a commit in the merger's name, on no branch. The message is kept exactly."""
        ...

    async def store_receipts(self, merges: Sequence[str], sign: Sign) -> None:
        """Keep the receipts of these merges so that they also verify copies of the changes, such as a squash."""
        ...

    async def check(self, commit: str, rules: TaskRules, seconds: float, on_start: OnStart = None) -> CheckResult:
        """Run the setup command and the check once, in a new workspace with the files of ``commit``.

        ``on_start`` is called when that workspace exists, before any command runs.
        """
        ...
