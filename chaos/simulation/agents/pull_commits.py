"""Implements ``PullRequestCommits`` in memory. No hook runs, and a receipt is only a list of the signed changes."""

from collections.abc import Callable, Sequence
from contextlib import AbstractAsyncContextManager

from chaos.simulation.agents.repository import DISK_FULL_MESSAGE, Clone
from cluster.agents.git.user_commits import SigningFailed
from cluster.agents.interfaces import RemoteUnavailable
from cluster.agents.policy.commits.model import CommitChange, CommitSigningSettings
from cluster.agents.receipts.change_format import Sign
from cluster.agents.receipts.format import ReceiptIdentity
from cluster.git.errors import RepositoryError
from swoosh.state import TaskRules


class FakePullCommits:
    """Writes commits in the name of ``user``. ``call`` is as in ``FakeMergeRepository``."""

    def __init__(self, clone: Clone, call: Callable[[str], AbstractAsyncContextManager[None]], user: str) -> None:
        self._clone = clone
        self._objects = clone.objects
        self._call = call
        self._user = user
        self.settings = CommitSigningSettings()
        self.has_key = True
        self.signed: set[str] = set()
        self.receipts: list[CommitChange] = []

    async def read_signing_settings(self) -> CommitSigningSettings:
        return self.settings

    async def choose_message_accepted_by_hooks(
        self, task: str, base: str, rules: TaskRules, messages: Sequence[str]
    ) -> str | None:
        return messages[0]

    async def write(self, tree: str, parent: str, message: str, *, sign: bool, author_of: str | None = None) -> str:
        async with self._call("write"):
            if self._clone.is_disk_full:
                raise RepositoryError(DISK_FULL_MESSAGE)
            if sign and not self.has_key:
                raise SigningFailed("git cannot sign with your key: there is none")
            objects = self._objects
            commit = objects.write_commit(objects.trees[tree], [parent], self._user, message, dated=True)
            if author_of:
                objects.originals[commit] = objects.get_original(author_of)
            self._clone.fetched.add(commit)
            self.signed |= {commit} if sign else set()
            return commit

    async def back_up_submission_on_remote(self, task: str, commit: str) -> None:
        async with self._call("keep_submission"):
            if self._clone.is_remote_away:
                raise RemoteUnavailable("the remote does not answer")
            self._clone.save_on_private_ref(commit)

    async def store_receipt_for_changes(self, merge: str, changes: Sequence[CommitChange], sign: Sign) -> None:
        self.receipts += changes

    async def extend_submission_receipt(
        self, task: str, submission: str, change: CommitChange, signer: tuple[ReceiptIdentity, ...], sign: Sign
    ) -> None:
        self.receipts.append(change)
