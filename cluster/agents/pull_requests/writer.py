"""Writes the commits for the branch of a pull request, in the user's name, and stores their receipts."""

from __future__ import annotations

from typing import NamedTuple

from cluster.agents.forges.interface import Forge
from cluster.agents.git.user_commits import SigningFailed
from cluster.agents.interfaces import RepositoryError
from cluster.agents.merging.interfaces import MergeRepository, TrialMerge
from cluster.agents.merging.log import QueueSnapshot
from cluster.agents.merging.messages import BatchItem, MergeMessageWriter
from cluster.agents.policy.commits.change_trailer import ChangeName
from cluster.agents.policy.commits.delivery_trailer import trailer_in, with_trailer
from cluster.agents.policy.commits.model import Change
from cluster.agents.policy.commits.user_messages import SUBJECTS_READ, are_conventional, done_by, messages_with
from cluster.agents.policy.inert_text import inert
from cluster.agents.policy.merging.target import Target
from cluster.agents.pull_requests.policy import delivery
from cluster.agents.pull_requests.policy.delivery import SignatureRule, Signing
from cluster.agents.pull_requests.policy.description import Evidence, SignedMerge
from cluster.agents.pull_requests.trials import Append, Copy, Included, Keep, Rewrite, Trial
from cluster.agents.receipts.writing import mask_secrets
from swoosh.state import Check

_ADVICE = (
    "Make `git commit -S` work without a question in the clone where SWOOSH runs, for example with a key in ssh-agent. "
    "To deliver unsigned commits instead, type `git config swoosh.sign false`"
)


class Written(NamedTuple):
    """The new ``tip`` of a branch, which has the task's change from the commit ``base`` to ``head``."""

    base: str
    head: str
    tip: str


class PullWriter:
    """Writes for one helper. It moves no branch."""

    def __init__(self, forge: Forge, repository: MergeRepository, messages: MergeMessageWriter) -> None:
        self._forge, self._repository, self._messages = forge, repository, messages
        self._commits = repository.pull_commits

    async def evidence(self, landing: BatchItem, check: Check, target: Target, parent: str) -> Evidence:
        """What a pull request shows of the review and the check of its submission, which was applied to ``parent``.

        Raises:
            Unavailable: no node answered in time.
        """
        receipt = await self._messages.write_message([landing], 0, parent, check, target.rules)
        names = {who: self._messages.principal_name(who) for who in landing.task.verdicts}
        return Evidence(names, target.tip, mask_secrets(target.rules.check) or None, receipt)

    async def signed_merge(self, landing: BatchItem, check: Check, target: Target, head: str) -> SignedMerge:
        """The message for the merge of a pull request's commit ``head`` into the base branch. Raises Unavailable."""
        landing = landing._replace(rebased_commit=None if head == landing.task.commit else head)
        return SignedMerge(
            target.tip, head, await self._messages.write_message([landing], 0, target.tip, check, target.rules)
        )

    async def write(self, snapshot: QueueSnapshot, target: Target, trial: Trial, evidence: Evidence) -> Written:
        """The commits that a trial has found, with receipts, so that CI finds those when it sees the commits.

        Raises:
            RepositoryError: git failed, or cannot sign although it must.
        """
        if isinstance(update := trial.update, Keep):
            assert trial.branch.tip, "there is something to keep"
            written = Written(update.base, update.head, trial.branch.tip)
            if all(each.name for each in trial.branch.own if each.id == update.head):
                return written  # whoever wrote that commit has stored its receipt
            await self._store_receipt(trial, evidence, [])
            return written
        message, how = await self._message(snapshot, target, trial, evidence), await self._signing(target)
        try:
            written, parent = await self._write(snapshot, target, trial, update, message, sign=how is not Signing.NO)
        except SigningFailed as error:
            if how is Signing.YES:
                raise RepositoryError(f"its commits must be signed, and {str(error).rstrip('.')}. {_ADVICE}") from None
            written, parent = await self._write(snapshot, target, trial, update, message, sign=False)
        await self._store_receipt(trial, evidence, [Change(parent, written.head)])
        return written

    async def _signing(self, target: Target) -> Signing:
        settings, rule = await self._commits.signing_settings(), SignatureRule.UNKNOWN
        if settings.asked is None:
            rules = await self._forge.branch_rules(target.rules.base)
            if rules.requires_signatures or not rules.forbidden:
                rule = SignatureRule.REQUIRED if rules.requires_signatures else SignatureRule.NOT_REQUIRED
        return delivery.signing(rule, settings)

    async def _write(
        self,
        snapshot: QueueSnapshot,
        target: Target,
        trial: Trial,
        update: Append | Rewrite,
        message: str,
        *,
        sign: bool,
    ) -> tuple[Written, str]:
        """Also returns the parent of the task's commit."""
        name = ChangeName.of(trial.branch.task, snapshot.waiting[trial.branch.task].commit)
        if isinstance(update, Append):
            assert trial.branch.tip, "there is something to append to"
            head = await self._deliver(name, update.result, trial.branch.tip, message, sign=sign)
            return Written(update.base, head, head), trial.branch.tip
        base = target.tip
        for each in trial.included:
            base = await self._include(snapshot, each, base, sign=sign)
        parent = base
        for copy in update.earlier:
            parent = await self._copy(copy, parent, sign=sign)
        tip = head = await self._deliver(name, trial.result, parent, message, sign=sign)
        for copy in update.later:
            tip = await self._copy(copy, tip, sign=sign)
        return Written(base, head, tip), parent

    async def _deliver(self, name: ChangeName, result: TrialMerge, parent: str, message: str, *, sign: bool) -> str:
        change_id = await self._repository.compute_change_id(Change(parent, result.commit))
        return await self._commits.write(result.tree, parent, with_trailer(message, name, change_id), sign=sign)

    async def _include(self, snapshot: QueueSnapshot, included: Included, parent: str, *, sign: bool) -> str:
        """The commit for a dependency. If its context differs here, its receipt gets that id too."""
        name, repository = included.work.task, self._repository
        task, (head,) = snapshot.board.tasks[name], await repository.read_commits([included.work.head])
        assert task.pull_request, "it is delivered"
        submission = task.pull_request.commit
        message = head.message if trailer_in(head.message) else messages_with(name, task, head.message, [])[0]
        commit = await self._deliver(ChangeName.of(name, submission), included.result, parent, message, sign=sign)
        if await repository.compute_change_id(change := Change(parent, commit)) != await repository.compute_change_id(
            included.change
        ):
            await self._commits.extend_receipt(
                name, submission, change, await self._messages.read_signer_chain(), self._messages.sign
            )
        return commit

    async def _copy(self, copy: Copy, parent: str, *, sign: bool) -> str:
        (original,) = await self._repository.read_commits([copy.original])
        return await self._commits.write(copy.result.tree, parent, original.message, sign=sign, author_of=original.id)

    async def _message(self, snapshot: QueueSnapshot, target: Target, trial: Trial, evidence: Evidence) -> str:
        """As `swoosh take` chooses it. If the hooks accept none, that of the submission, which has passed them."""
        name, repository = trial.branch.task, self._repository
        task, (source,) = snapshot.waiting[name], await repository.read_commits([trial.change.after])
        if task.is_delivered and trailer_in(source.message):
            return source.message
        recent = await repository.history(target.tip, most=SUBJECTS_READ)
        conventional = are_conventional([each.subject for each in recent if len(each.parents) <= 1])
        messages = messages_with(name, task, source.message, done_by(evidence.receipt), conventional=conventional)
        return inert(
            await self._commits.choose_accepted_message(name, target.tip, target.rules, messages) or source.message
        )

    async def _store_receipt(self, trial: Trial, evidence: Evidence, more: list[Change]) -> None:
        """The whole change is what a squash will have."""
        parents = [trial.start.commit, trial.change.after]
        merge = await self._repository.commit(trial.result.tree, parents, evidence.receipt)
        await self._commits.store_receipt(merge, [Change(trial.start.commit, merge), *more], self._messages.sign)
