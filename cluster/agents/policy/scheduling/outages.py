"""When agents have been unavailable for so long that a person should know.

A limit or an outage is no fault of a task, and usually ends by itself. So the tasks stay open, and the agents go on
trying. But credit that has run out looks the same, and never ends.
"""

from __future__ import annotations

from dataclasses import dataclass
from itertools import takewhile

from cluster.agents.policy.scheduling.scheduler import INCONCLUSIVE, merges
from swoosh.client.task_index import Group, index_of
from swoosh.client.tasks import Seen
from swoosh.state import Attempt, AttemptCause, AttemptOutcome, TaskState

ATTEMPTS_MIN, LASTING_MS = 5, 1_800_000
"""So many attempts over so long a time show an outage. Their number alone does not, since agents fail together."""
ATTEMPTS_AT_ONE_TASK = 10
"""So many show it in any time."""


@dataclass(frozen=True, slots=True)
class Outage:
    """Since ``since_ms``, the agents of so many ``attempts`` were unavailable. The ``latest`` was at ``task``."""

    since_ms: int
    attempts: int
    task: str
    latest: Attempt


def lasting_outage(board: Seen) -> Outage | None:
    """The outage that keeps tasks waiting. It is over once any work is submitted or finished.

    A missing login is left out, because that needs a person from the start.
    """
    waiting = index_of(board.tasks).names(Group.WAITING)
    submitted = board.in_state(TaskState.DONE, TaskState.ACCEPTED) if waiting else ()
    worked_ms = max((board.tasks[name].since_ms for name in submitted), default=0)
    by_task = {name: found for name in waiting if (found := _unavailable(board, name, worked_ms))}
    if not by_task:
        return None
    task = max(by_task, key=lambda name: (by_task[name][0].ended_ms, name))
    since_ms, counts = min(each[-1].ended_ms for each in by_task.values()), list(map(len, by_task.values()))
    outage = Outage(since_ms, sum(counts), task, by_task[task][0])
    is_long = outage.attempts >= ATTEMPTS_MIN and outage.latest.ended_ms - since_ms >= LASTING_MS
    return outage if is_long or max(counts) >= ATTEMPTS_AT_ONE_TASK else None


def _unavailable(board: Seen, name: str, worked_ms: int) -> list[Attempt]:
    """The task's attempts whose agents were unavailable since the board last got on, the newest first."""
    latest = takewhile(lambda each: each.outcome in INCONCLUSIVE, reversed(board.tasks[name].attempts or ()))
    recent = (each for each in latest if each.merges == merges(board) and each.ended_ms >= worked_ms)
    return [each for each in recent if each.outcome == AttemptOutcome.UNAVAILABLE and each.cause != AttemptCause.LOGIN]
