"""The messages of merge commits: the task, who did it, who approved it, and the receipt."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from cluster.agents.merging.warnings import Warnings
from cluster.agents.policy.inert_text import inert
from cluster.agents.policy.merging.problems import Problem
from cluster.agents.policy.submissions.approvals import reviews_of
from cluster.agents.policy.tasks.source_issue import ISSUE, own_issue
from cluster.agents.policy.text import listed, one_line
from cluster.agents.receipts.evidence import with_evidence
from cluster.agents.receipts.format import BatchCheck, Identity, with_receipt
from cluster.agents.receipts.registry import Registry
from cluster.agents.receipts.text import command_line
from cluster.agents.receipts.writing import (
    batch_check,
    certificate_chain,
    evidence_of,
    receipt_for,
    uncertified,
)
from swoosh.client import Board
from swoosh.state import BoardTask, Check, MergeWarning, TaskRules


class Landing(NamedTuple):
    """A task of a batch that has passed its check, and the tree of its merge commit.

    ``carried`` is the commit that has the submission's change on another base, if that is merged in its place.
    """

    name: str
    task: BoardTask
    tree: str
    carried: str | None = None

    @property
    def parent(self) -> str:
        """The last parent of the merge commit."""
        return self.carried or self.task.commit


class Messages:
    """Writes messages for one merger. The key of the board's client signs the receipts."""

    def __init__(self, board: Board, warnings: Warnings) -> None:
        self._board, self._warnings = board, warnings
        self._registry = Registry(board.client)
        self.sign = board.client.sign_statement
        self._uncertified: set[str] = set()

    def name_of(self, principal: str) -> str:
        """Return the name that the registry had for a principal when the latest message was written."""
        return self._registry.name(principal)

    async def signer(self) -> tuple[Identity, ...]:
        """This merger's key, and those that vouch for it. Raises Unavailable."""
        await self._registry.refresh()
        return certificate_chain(self._board.client.principal, self._registry)

    async def message(
        self, batch: Sequence[Landing], index: int, parent: str, check: Check, rules: TaskRules, unsigned: int = 0
    ) -> str:
        """The whole message for ``batch[index]``, whose merge commit has ``parent`` as its first parent.

        The tree of the last one in the batch has passed ``check``. It is called for index 0, 1, … in turn. On a rebuilt
        target, that check may also have covered a number of ``unsigned`` commits, which get no receipt.

        Raises:
            Unavailable: no node answered in time.
        """
        if index == 0:
            await self._registry.refresh()
        (name, task, tree, carried), client = batch[index], self._board.client
        checked = batch_check(check, rules, len(batch) + unsigned)
        receipt = receipt_for(
            self._board.project,
            name,
            task,
            client.principal,
            self._registry,
            approvals=rules.approvals,
            check=checked,
            position=index + 1,
        )
        if new := [each for each in uncertified(receipt) if each not in self._uncertified]:
            self._uncertified.update(new)
            why = f"no admin has certified the keys of {listed(new)}, so `swoosh audit` will not know them"
            advice = "For later merges, an admin fixes that with `swoosh identity certify`"
            self._warnings.event(MergeWarning(Problem.KEYS_UNCERTIFIED, why, advice))
        text = f"{self._summary(name, task, rules)}\nChecked: {_checked(checked, index + 1)}"
        if carried:
            text += f"\nSubmission: {task.commit}"
        text = with_evidence(text, evidence_of(task))
        parents = list(dict.fromkeys([parent, batch[index].parent]))
        return with_receipt(text, receipt, tree, parents, self.sign, submission=task.commit)

    def _summary(self, name: str, task: BoardTask, rules: TaskRules) -> str:
        """The subject and the trailers. A forge may act on a title only if the user has written it, and merges it."""
        is_users = not (task.outside or task.added_by or task.part_of or rules.delivery)
        title, agent = (one_line(each) if is_users else inert(one_line(each)) for each in (task.title, task.agent))
        did = self._registry.name(task.owner)
        trailers = [("Task", name), ("Done-by", agent if task.agent == did else f"{agent} ({one_line(did)})")]
        approvers = [self._registry.name(who) for who in reviews_of(task)]
        trailers += [("Approved-by", one_line(each)) for each in approvers]
        if issue := own_issue(task) if rules.delivery else ISSUE.fullmatch(task.source):
            trailers.append(("Closes", f"{issue['repository']}#{issue['number']}"))  # forges do so when they see it
        lines = "\n".join(f"{key}: {value}" for key, value in trailers)
        return f"Merge task {name}: {title}\n\n{lines}"


def _checked(check: BatchCheck, position: int) -> str:
    """The value of the trailer ``Checked``."""
    if not check.command:
        return "no, the project has no check"
    return command_line(check.command) + (f" (in a batch, {position} of {check.size})" if check.size > 1 else "")
