"""Writes the commits for the branch of a pull request, in the user's name, and stores their receipts."""

from typing import NamedTuple

from msgspec import structs

from cluster.agents.forges.interface import Forge
from cluster.agents.git.user_commits import SigningFailed
from cluster.agents.merging.interfaces import MergeRepository, TrialMerge
from cluster.agents.merging.log import QueueSnapshot
from cluster.agents.merging.messages import BatchItem, MergeMessageWriter
from cluster.agents.policy.commits.change_trailer import SubmissionReference
from cluster.agents.policy.commits.delivery_trailer import parse_delivery_trailer, set_delivery_trailer
from cluster.agents.policy.commits.model import CommitChange
from cluster.agents.policy.commits.user_messages import (
    STYLE_SAMPLE_COMMITS,
    are_mostly_conventional_commits,
    build_messages_with_trailers,
    extract_done_by_trailers,
)
from cluster.agents.policy.inert_text import sanitize_for_forge
from cluster.agents.policy.merging.target import TargetBranchState
from cluster.agents.pull_requests.policy import delivery
from cluster.agents.pull_requests.policy.delivery import CommitSigningMode, SignedCommitRequirement
from cluster.agents.pull_requests.policy.description import MergeWithReceipt, ReviewAndCheckSummary
from cluster.agents.pull_requests.trials import (
    AppendCommitToPullBranch,
    CopiedCommit,
    IncludedDependency,
    KeepPullBranch,
    PullBranchTrial,
    RewritePullBranch,
)
from cluster.agents.receipts.writing import mask_secrets_in_command
from cluster.git.errors import RepositoryError
from swoosh.state import Check

_SIGNING_ADVICE = (
    "Make `git commit -S` work without a question in the clone where SWOOSH runs: use a key in ssh-agent, or on a "
    "runner a key without a passphrase. To deliver unsigned commits instead, type `git config swoosh.sign false`"
)


class WrittenPullCommits(NamedTuple):
    """Holds the new ``tip`` of a branch, which has the task's change from the commit ``base`` to ``head``."""

    base: str
    head: str
    tip: str


class PullCommitWriter:
    """Writes the commits and receipts of pull requests for one merger.

    It only creates commits, and does not move any branch.
    """

    def __init__(self, forge: Forge, repository: MergeRepository, messages: MergeMessageWriter) -> None:
        self._forge = forge
        self._repository = repository
        self._messages = messages
        self._commits = repository.pull_commits

    async def build_review_and_check_summary(
        self, landing: BatchItem, check: Check, target: TargetBranchState, parent: str
    ) -> ReviewAndCheckSummary:
        """Build the information that a pull request's description gives about the review and the check of its
        submission.

        ``parent`` is the commit to which the submission was applied for the check.

        Raises:
            Unavailable: No node responded in time.
        """
        receipt = await self._messages.build_merge_commit_message([landing], 0, parent, check, target.rules)
        names = {who: self._messages.get_cached_principal_name(who) for who in landing.task.verdicts}
        return ReviewAndCheckSummary(names, target.tip, mask_secrets_in_command(target.rules.check) or None, receipt)

    async def build_merge_with_receipt(
        self, landing: BatchItem, check: Check, target: TargetBranchState, head: str
    ) -> MergeWithReceipt:
        """Build the signed message for merging a pull request's commit ``head`` into the base branch.

        It may raise Unavailable.
        """
        landing = landing._replace(rebased_commit=None if head == landing.task.commit else head)
        return MergeWithReceipt(
            target.tip,
            head,
            await self._messages.build_merge_commit_message([landing], 0, target.tip, check, target.rules),
        )

    async def write_final_commits(
        self,
        snapshot: QueueSnapshot,
        target: TargetBranchState,
        trial: PullBranchTrial,
        evidence: ReviewAndCheckSummary,
    ) -> WrittenPullCommits:
        """Write the final commits for a pull request's branch, as planned in ``trial``, and store their receipts.

        The receipts are stored before the branch is pushed, so that CI finds them when it sees the commits.

        Raises:
            RepositoryError: Git has failed, or cannot sign the commits although they must be signed.
        """
        if isinstance(update := trial.update, KeepPullBranch):
            assert trial.branch.tip, "there is something to keep"
            written = WrittenPullCommits(update.base, update.head, trial.branch.tip)
            if all(each.name for each in trial.branch.own_commits if each.id == update.head):
                return written  # whoever wrote that commit has stored its receipt
            await self._store_receipt(trial, evidence, [])
            return written
        message = await self._choose_commit_message(snapshot, target, trial, evidence)
        how = await self._determine_signing_mode(target)
        try:
            written, parent = await self._write_branch_commits(
                snapshot, target, trial, update, message, sign=how is not CommitSigningMode.NO
            )
        except SigningFailed as error:
            if how is CommitSigningMode.YES:
                raise RepositoryError(
                    f"its commits must be signed, and {str(error).rstrip('.')}. {_SIGNING_ADVICE}"
                ) from None
            written, parent = await self._write_branch_commits(snapshot, target, trial, update, message, sign=False)
        await self._store_receipt(trial, evidence, [CommitChange(parent, written.head)])
        return written

    async def _determine_signing_mode(self, target: TargetBranchState) -> CommitSigningMode:
        settings = await self._commits.read_signing_settings()
        rule = SignedCommitRequirement.UNKNOWN
        if settings.asked is None:
            rules = await self._forge.read_branch_rules(target.rules.base)
            if rules.requires_signatures or not rules.forbidden:
                rule = (
                    SignedCommitRequirement.REQUIRED
                    if rules.requires_signatures
                    else SignedCommitRequirement.NOT_REQUIRED
                )
        return delivery.choose_signing_mode(rule, settings)

    async def _write_branch_commits(
        self,
        snapshot: QueueSnapshot,
        target: TargetBranchState,
        trial: PullBranchTrial,
        update: AppendCommitToPullBranch | RewritePullBranch,
        message: str,
        *,
        sign: bool,
    ) -> tuple[WrittenPullCommits, str]:
        """Write the commits with which a pull request's branch is extended or rewritten.

        Return the written commits, and the parent of the commit that holds the task's submission.
        """
        name = SubmissionReference.from_commit(trial.branch.task, snapshot.waiting[trial.branch.task].commit)
        if isinstance(update, AppendCommitToPullBranch):
            assert trial.branch.tip, "there is something to append to"
            head = await self._write_submission_commit(name, update.result, trial.branch.tip, message, sign=sign)
            return WrittenPullCommits(update.base, head, head), trial.branch.tip
        base = target.tip
        for each in trial.included:
            base = await self._write_dependency_commit(snapshot, each, base, sign=sign)
        parent = base
        for copy in update.earlier:
            parent = await self._write_copied_commit(copy, parent, sign=sign)
        tip = head = await self._write_submission_commit(name, trial.result, parent, message, sign=sign)
        for copy in update.later:
            tip = await self._write_copied_commit(copy, tip, sign=sign)
        return WrittenPullCommits(base, head, tip), parent

    async def _write_submission_commit(
        self, name: SubmissionReference, result: TrialMerge, parent: str, message: str, *, sign: bool
    ) -> str:
        change_id = await self._repository.compute_change_id(CommitChange(parent, result.commit))
        return await self._commits.write(result.tree, parent, set_delivery_trailer(message, name, change_id), sign=sign)

    async def _write_dependency_commit(
        self, snapshot: QueueSnapshot, included: IncludedDependency, parent: str, *, sign: bool
    ) -> str:
        """Write the commit that includes a dependency's work in a pull request's branch, and return its id.

        If different context lines give this commit a new change id, add that id to the dependency's receipt.
        """
        name = included.work.task
        repository = self._repository
        task = snapshot.board.tasks[name]
        (head,) = await repository.read_commits([included.work.head])
        assert task.pull_request, "it is delivered"
        submission = task.pull_request.commit
        message = (
            head.message
            if parse_delivery_trailer(head.message)
            else build_messages_with_trailers(name, task, head.message, [])[0]
        )
        commit = await self._write_submission_commit(
            SubmissionReference.from_commit(name, submission), included.result, parent, message, sign=sign
        )
        if await repository.compute_change_id(
            change := CommitChange(parent, commit)
        ) != await repository.compute_change_id(included.change):
            await self._commits.extend_submission_receipt(
                name, submission, change, await self._messages.read_signer_chain(), self._messages.sign
            )
        return commit

    async def _write_copied_commit(self, copy: CopiedCommit, parent: str, *, sign: bool) -> str:
        (original,) = await self._repository.read_commits([copy.original])
        return await self._commits.write(copy.result.tree, parent, original.message, sign=sign, author_of=original.id)

    async def _choose_commit_message(
        self,
        snapshot: QueueSnapshot,
        target: TargetBranchState,
        trial: PullBranchTrial,
        evidence: ReviewAndCheckSummary,
    ) -> str:
        """Choose the message of the task's commit in its pull request, in the same way as `swoosh take`.

        If the repository's git hooks accept no candidate, use the message of the submitted commit, which has passed
        those hooks.
        """
        name = trial.branch.task
        repository = self._repository
        task = snapshot.waiting[name]
        (source,) = await repository.read_commits([trial.change.after])
        if task.is_delivered and parse_delivery_trailer(source.message):
            return source.message
        recent = await repository.history(target.tip, most=STYLE_SAMPLE_COMMITS)
        conventional = are_mostly_conventional_commits([each.subject for each in recent if len(each.parents) <= 1])
        titled = structs.replace(task, title=task.subject or task.title)
        messages = build_messages_with_trailers(
            name, titled, source.message, extract_done_by_trailers(evidence.receipt), conventional=conventional
        )
        return sanitize_for_forge(
            await self._commits.choose_message_accepted_by_hooks(name, target.tip, target.rules, messages)
            or source.message
        )

    async def _store_receipt(
        self, trial: PullBranchTrial, evidence: ReviewAndCheckSummary, more: list[CommitChange]
    ) -> None:
        """Store the receipt for the task's whole change, which is what a squash commit will contain, and for the
        changes in ``more``.
        """
        parents = [trial.start.commit, trial.change.after]
        merge = await self._repository.write_merger_commit(trial.result.tree, parents, evidence.receipt)
        await self._commits.store_receipt_for_changes(
            merge, [CommitChange(trial.start.commit, merge), *more], self._messages.sign
        )
