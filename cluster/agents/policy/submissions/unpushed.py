"""A submission that waits for its push: whether that is due, how soon it is tried again, and what people are told."""

from __future__ import annotations

from cluster.agents.policy.text import one_line
from swoosh.state import BoardTask, PushCause

UNPUSHED = "unpushed"
"""The reason code of accepted work that waits for its push."""
RETRY_SECONDS, RETRY_SECONDS_MAX = 2.0, 60.0
"""The first and the longest delay after a refused push."""


def is_due(task: BoardTask) -> bool:
    """Whether the machine that has the task's submission should push it."""
    return task.awaited_push is not None and not task.is_withheld


def waiting_text(task: BoardTask) -> str | None:
    """Why the submission is not on the remote, and where it is. None unless it waits for its push."""
    if (push := task.awaited_push) is None:
        return None
    where = f"the work is only on {one_line(push.machine)}"
    if task.is_withheld:
        return f"{where}, and is not pushed before you allow that or approve it"
    if push.cause == PushCause.WITHHELD:
        return f"{where}, and is pushed as soon as SWOOSH runs there"
    return f"{where}, because the remote refuses the push: {one_line(push.reason)}"
