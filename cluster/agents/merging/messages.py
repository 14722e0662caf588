"""Writes the messages of merge commits, which name the task, its author and its approvers, and hold the receipt."""

from collections.abc import Sequence
from typing import NamedTuple

from cluster.agents.merging.warnings import MergerWarnings
from cluster.agents.policy.inert_text import sanitize_for_forge
from cluster.agents.policy.merging.forgotten_merges import format_merge_subject
from cluster.agents.policy.submissions.approvals import get_real_review_verdicts
from cluster.agents.policy.tasks.source_issue import ISSUE_URL_PATTERN, parse_source_issue_url, with_current_issue_url
from cluster.agents.receipts.evidence import append_evidence_trailer
from cluster.agents.receipts.format import BatchCheck, ReceiptIdentity, sign_and_append_receipt
from cluster.agents.receipts.text import format_command_on_one_line
from cluster.agents.receipts.writing import (
    build_batch_check,
    build_certificate_chain,
    build_receipt,
    build_receipt_evidence,
    list_uncertified_names,
)
from cluster.common.text import format_name_list, to_one_line
from cluster.identities import IdentityCache
from swoosh.client import Board
from swoosh.state import AttemptRole, BoardTask, Check, TaskRules
from swoosh.status.problem_codes import ProblemCode
from swoosh.status.problems import Problem


class BatchItem(NamedTuple):
    """Holds a task in a batch that has passed its check, with the tree for the task's merge commit.

    If the submission had to be rebased, ``rebased_commit`` is the copy that is merged in its place.
    """

    name: str
    task: BoardTask
    tree: str
    rebased_commit: str | None = None

    @property
    def merge_parent_commit(self) -> str:
        """Return the commit that becomes the last parent of the task's merge commit: the rebased copy if there is
        one, or else the submission.
        """
        return self.rebased_commit or self.task.commit


class MergeMessageWriter:
    """Writes the messages of one merger's merge commits.

    The receipts in those messages are signed with the key that the client ``board`` uses.
    """

    def __init__(self, board: Board, warnings: MergerWarnings) -> None:
        self._board = board
        self._warnings = warnings
        self._registry = IdentityCache(board.client)
        self.sign = board.client.sign_statement
        self._uncertified: set[str] = set()

    def get_cached_principal_name(self, principal: str) -> str:
        """Return the registered name of the key ``principal``.

        The name comes from a cache that was filled when the latest merge message was written.
        """
        return self._registry.name(principal)

    async def read_signer_chain(self) -> tuple[ReceiptIdentity, ...]:
        """Return the certificate chain of this merger's key. Raise ``Unavailable`` if no node responds."""
        await self._registry.refresh_if_changed()
        return build_certificate_chain(self._board.client.principal, self._registry)

    async def build_merge_commit_message(
        self, batch: Sequence[BatchItem], index: int, parent: str, check: Check, rules: TaskRules, unsigned: int = 0
    ) -> str:
        """Return the message for the merge commit of ``batch[index]``, whose first parent is ``parent``.

        Call this for index 0, 1, … in order. The tree of the batch's last item has passed ``check``. On a rebuilt
        target, that check may also have covered a number of ``unsigned`` commits, which get no receipt.

        Raises:
            Unavailable: no node responded in time.
        """
        if index == 0:
            await self._registry.refresh_if_changed()
        name, task, tree, rebased_commit = batch[index]
        client = self._board.client
        checked = build_batch_check(check, rules, len(batch) + unsigned)
        receipt = build_receipt(
            self._board.project,
            name,
            task,
            client.principal,
            self._registry,
            approvals=rules.approvals,
            check=checked,
            position=index + 1,
        )
        if new := [each for each in list_uncertified_names(receipt) if each not in self._uncertified]:
            self._uncertified.update(new)
            reason = f"no admin has certified the keys of {format_name_list(new)}, so `swoosh audit` will not know them"
            advice = "For later merges, an admin fixes that with `swoosh identity certify`"
            self._warnings.raise_warning_for_event(Problem(ProblemCode.KEYS_UNCERTIFIED, reason, advice))
        text = (
            f"{self._format_subject_and_trailers(name, task, rules)}\nChecked: "
            f"{_format_checked_trailer(checked, index + 1)}"
        )
        if rebased_commit:
            text += f"\nSubmission: {task.commit}"
        text = append_evidence_trailer(text, build_receipt_evidence(task))
        parents = list(dict.fromkeys([parent, batch[index].merge_parent_commit]))
        return sign_and_append_receipt(text, receipt, tree, parents, self.sign, submission=task.commit)

    def _format_subject_and_trailers(self, name: str, task: BoardTask, rules: TaskRules) -> str:
        """Return the subject and the trailers of a merge commit.

        A forge acts on mentions and closing keywords in a commit message. So those are neutralized in the task's title,
        unless the user has written the title and the project uses no pull requests.
        """
        is_written_by_user = not (task.outside or task.added_by or task.part_of or rules.delivery)
        title, agent = (
            to_one_line(each) if is_written_by_user else sanitize_for_forge(to_one_line(each))
            for each in (task.title, task.agent)
        )
        owner_name = self._registry.name(task.owner)
        trailers = [
            ("Task", name),
            ("Done-by", agent if task.agent == owner_name else f"{agent} ({to_one_line(owner_name)})"),
        ]
        if task.submitted_as:
            trailers.append(("Done-as", task.submitted_as))
        trailers += (("Written-by", sanitize_for_forge(to_one_line(each))) for each in _list_earlier_authors(task))
        for principal in get_real_review_verdicts(task):
            trailers.append(("Approved-by", to_one_line(self._registry.name(principal))))
            if role := task.verdicts[principal].role:
                trailers.append(("Approved-as", role))
        task = with_current_issue_url(task, rules)
        if issue := parse_source_issue_url(task) if rules.delivery else ISSUE_URL_PATTERN.fullmatch(task.source):
            # the forge then closes the issue
            trailers.append(("Closes", f"{issue['repository']}#{issue['number']}"))
        lines = "\n".join(f"{key}: {value}" for key, value in trailers)
        return f"{format_merge_subject(name, title)}\n\n{lines}"


def _list_earlier_authors(task: BoardTask) -> list[str]:
    """List the other agents whose work is in the submission. The one that submitted it may only have resolved a
    conflict.
    """
    work = (
        each for each in task.attempts or () if each.role == AttemptRole.WORK and each.owner in (task.authors or ())
    )
    return list(dict.fromkeys(each.agent for each in work if each.agent != task.agent))


def _format_checked_trailer(check: BatchCheck, position: int) -> str:
    """Return the value of the trailer ``Checked``."""
    if not check.command:
        return "no, the project has no check"
    return format_command_on_one_line(check.command) + (
        f" (in a batch, {position} of {check.size})" if check.size > 1 else ""
    )
