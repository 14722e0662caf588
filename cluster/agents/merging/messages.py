"""The messages of merge commits: the task, who did it, who approved it, and the receipt."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from typing import NamedTuple

from cluster.agents.policy.rules import LOWERED
from cluster.agents.policy.text import listed, one_line
from cluster.agents.receipts.format import BatchCheck, with_receipt
from cluster.agents.receipts.registry import Registry
from cluster.agents.receipts.text import command_line
from cluster.agents.receipts.writing import batch_check, receipt_for, uncertified
from swoosh.client import Board
from swoosh.state import BoardTask, Check, TaskRules

_ISSUE = re.compile(
    r"https?://[^/]+/(?P<repository>[\w.-]+(?:/[\w.-]+)+?)(?:/-)?/(?:issues|work_items)/(?P<number>\d+)"
)
"""The address of an issue at GitHub, GitLab or Gitea."""


class Landing(NamedTuple):
    """A task of a batch that has passed its check, and the tree of its merge commit."""

    name: str
    task: BoardTask
    tree: str


class Messages:
    """Writes messages for one merger. The key of the board's client signs the receipts.

    Args:
        say: is told once about each key that an audit will not know.
    """

    def __init__(self, board: Board, say: Callable[[str], None] = lambda _: None) -> None:
        self._board, self._say = board, say
        self._registry = Registry(board.client)
        self._uncertified: set[str] = set()

    async def summary(self, name: str, task: BoardTask) -> str:
        """The subject and the trailers, without a receipt. A pull request has these.

        Raises:
            Unavailable: no node answered in time.
        """
        await self._registry.refresh()
        return self._summary(name, task)

    async def message(self, batch: Sequence[Landing], index: int, parent: str, check: Check, rules: TaskRules) -> str:
        """The whole message for ``batch[index]``, whose merge commit has ``parent`` as its first parent.

        The tree of the last one in the batch has passed ``check``. It is called for index 0, 1, … in turn.

        Raises:
            Unavailable: no node answered in time.
        """
        if index == 0:
            await self._registry.refresh()
        (name, task, tree), client = batch[index], self._board.client
        checked = batch_check(check, rules, len(batch))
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
            self._say(
                f"no admin has certified the keys of {listed(new)}, so `swoosh audit` will not know them. "
                "For later merges, an admin mends that with `swoosh identity certify`"
            )
        text = f"{self._summary(name, task)}\nChecked: {_checked(checked, index + 1)}"
        return with_receipt(text, receipt, tree, list(dict.fromkeys([parent, task.commit])), client.sign_statement)

    def _summary(self, name: str, task: BoardTask) -> str:
        did = self._registry.name(task.owner)
        trailers = [("Task", name), ("Done-by", task.agent if task.agent == did else f"{task.agent} ({did})")]
        trailers += [
            ("Approved-by", self._registry.name(who)) for who, each in task.verdicts.items() if each.reason != LOWERED
        ]
        if issue := _ISSUE.fullmatch(task.source):
            trailers.append(("Closes", f"{issue['repository']}#{issue['number']}"))  # forges do so when they see it
        lines = "\n".join(f"{key}: {one_line(value)}" for key, value in trailers)
        return f"Merge task {name}: {one_line(task.title)}\n\n{lines}"


def _checked(check: BatchCheck, position: int) -> str:
    """The value of the trailer ``Checked``."""
    if not check.command:
        return "no, the project has no check"
    return command_line(check.command) + (f" (in a batch, {position} of {check.size})" if check.size > 1 else "")
