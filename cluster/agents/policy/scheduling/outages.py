"""Detects when agents have been unavailable for so long that a person should know.

A usage limit or an outage is not a task's fault, and usually ends by itself. So the tasks stay open, and the agents
keep trying. But an account whose credit has run out looks the same, and never recovers by itself. A command
that keeps failing at once, without a known cause, is reported much sooner.
"""

from dataclasses import dataclass, replace
from itertools import takewhile

from cluster.agents.policy.scheduling.scheduler import INCONCLUSIVE_OUTCOMES, count_finished_tasks
from swoosh.client.task_index import TaskGroup, get_task_index
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import Attempt, AttemptCause, AttemptOutcome, TaskState

ATTEMPTS_MIN, LASTING_MS = 5, 1_800_000
"""So many attempts over so long a time show an outage. Their number alone does not, since agents fail together."""
OUTAGE_ATTEMPTS_PER_TASK = 10
"""If agents were unavailable in this many attempts at one task, an outage is reported, however short the time."""
CRASHES_MIN = 3
"""If the agents' command has failed at once in this many attempts, an outage is reported, however short the time."""


@dataclass(frozen=True, slots=True)
class AgentOutage:
    """Describes a period since ``since_ms`` in which agents were unavailable.

    ``attempts`` counts the affected attempts. ``latest`` is the most recent of them, and ``task`` is its task.
    ``crashed`` lists the tasks with which the command keeps failing at once, if it does.
    """

    since_ms: int
    attempts: int
    task: str
    latest: Attempt
    crashed: tuple[str, ...] = ()


def detect_lasting_outage(board: BoardSnapshot) -> AgentOutage | None:
    """Return the outage if agents have been unavailable for a long time while tasks wait. Otherwise return None.

    An outage is over once any work is submitted or finished. A missing login is no outage, because it needs a person
    from the start.
    """
    waiting = get_task_index(board.tasks).get_task_names(TaskGroup.WAITING)
    submitted = board.in_state(TaskState.DONE, TaskState.ACCEPTED) if waiting else ()
    worked_ms = max((board.tasks[name].since_ms for name in submitted), default=0)
    by_task = {
        name: found for name in waiting if (found := _list_attempts_with_unavailable_agent(board, name, worked_ms))
    }
    if not by_task:
        return None
    task = max(by_task, key=lambda name: (by_task[name][0].ended_ms, name))
    since_ms = min(each[-1].ended_ms for each in by_task.values())
    counts = list(map(len, by_task.values()))
    crashes = [name for name, found in by_task.items() for each in found if each.cause == AttemptCause.UNKNOWN]
    outage = AgentOutage(since_ms, sum(counts), task, by_task[task][0])
    if len(crashes) >= CRASHES_MIN and outage.latest.cause == AttemptCause.UNKNOWN:
        return replace(outage, crashed=tuple(dict.fromkeys(crashes)))
    is_long = outage.attempts >= ATTEMPTS_MIN and outage.latest.ended_ms - since_ms >= LASTING_MS
    return outage if is_long or max(counts) >= OUTAGE_ATTEMPTS_PER_TASK else None


def _list_attempts_with_unavailable_agent(board: BoardSnapshot, name: str, worked_ms: int) -> list[Attempt]:
    """List the task's attempts in which the agent was unavailable, newest first.

    Include only attempts since ``worked_ms``, when the board last made progress.
    """
    latest = takewhile(lambda each: each.outcome in INCONCLUSIVE_OUTCOMES, reversed(board.tasks[name].attempts or ()))
    recent = (each for each in latest if each.merges == count_finished_tasks(board) and each.ended_ms >= worked_ms)
    return [each for each in recent if each.outcome == AttemptOutcome.UNAVAILABLE and each.cause != AttemptCause.LOGIN]
