"""Handles a submission that is not pushed to the shared git remote yet.

This module says whether the push is due, how soon a refused push is retried, and what people are told about the wait.
"""

from cluster.common.text import to_one_line
from swoosh.state import BoardTask, PushCause

UNPUSHED_REASON_CODE = "unpushed"
"""This reason code marks an accepted task whose work is not pushed to the shared git remote yet."""
RETRY_SECONDS, RETRY_SECONDS_MAX = 2.0, 60.0
"""The first and the longest delay after a refused push."""


def is_push_due(task: BoardTask) -> bool:
    """Return whether the machine that has the task's submission should push it."""
    return task.awaited_push is not None and not task.is_withheld


def explain_pending_push(task: BoardTask) -> str | None:
    """Say on which machine the task's submission is, and why it is not on the git remote yet.

    Return None if the submission does not wait for a push.
    """
    if (push := task.awaited_push) is None:
        return None
    where = f"the work is only on {to_one_line(push.machine)}"
    if task.is_withheld:
        return f"{where}, and is not pushed before you allow that or approve it"
    if push.cause == PushCause.WITHHELD:
        return f"{where}, and is pushed as soon as SWOOSH runs there, unless the project is quarantined"
    return f"{where}, because the remote refuses the push: {to_one_line(push.reason)}"
