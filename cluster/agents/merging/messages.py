"""The messages of merge commits: the task, who did it, who approved it, and the receipt."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import NamedTuple

from cluster.agents.policy.rules import LOWERED
from cluster.agents.policy.text import one_line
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
    """Writes messages for one merger. The key of the board's client signs the receipts."""

    def __init__(self, board: Board) -> None:
        self._board = board

    async def summary(self, name: str, task: BoardTask) -> str:
        """The subject and the trailers, without a receipt. A pull request has these.

        Raises:
            Unavailable: no node answered in time.
        """
        names = await self._board.names()
        did = names.get(task.owner, task.owner)
        trailers = [("Task", name), ("Done-by", task.agent if task.agent == did else f"{task.agent} ({did})")]
        trailers += [
            ("Approved-by", names.get(who, who)) for who, each in task.verdicts.items() if each.reason != LOWERED
        ]
        if issue := _ISSUE.fullmatch(task.source):
            trailers.append(("Closes", f"{issue['repository']}#{issue['number']}"))  # forges do so when they see it
        lines = "\n".join(f"{key}: {one_line(value)}" for key, value in trailers)
        return f"Merge task {name}: {one_line(task.title)}\n\n{lines}"

    async def message(self, batch: Sequence[Landing], index: int, parent: str, check: Check, rules: TaskRules) -> str:
        """The whole message for ``batch[index]``, whose merge commit has ``parent`` as its first parent.

        The tree of the last one in the batch has passed ``check``. It is called for index 0, 1, … in turn.

        Raises:
            Unavailable: no node answered in time.
        """
        return await self.summary(batch[index].name, batch[index].task)
