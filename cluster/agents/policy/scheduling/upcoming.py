"""Finds the tasks that are about to become ready, and for which a worker should stay free.

A worker is free as soon as it has submitted, but the next task of that chain is ready only after the merge. If the
worker took another task meanwhile, each step of the longest chain would wait for a whole attempt.

So one worker stays free for each such task, if that is more urgent than the best ready one, or if it is as urgent and
its chain is longer and decides when all is done. It waits at most a quarter as long as the submitted attempt took.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from swoosh.client.task_index import get_task_index
from swoosh.client.task_order import TaskRank
from swoosh.state import AttemptRole, BoardTask, TaskState

WAIT_FRACTION_OF_ATTEMPT = 0.25
CRITICAL_CHAIN_FRACTION = 0.5
"""A chain of tasks counts as critical if its length is at least this fraction of the unfinished tasks per worker."""


class UpcomingTask(NamedTuple):
    """Describes an open task that waits only for submitted work. It is worth waiting for until ``until_ms``."""

    name: str
    rank: TaskRank
    until_ms: int

    def outranks(self, ready: TaskRank, tasks_per_worker: float) -> bool:
        """Return whether a worker should wait for this task instead of taking a ready one with the given rank."""
        if self.rank.priority != ready.priority:
            return self.rank.priority < ready.priority
        return self.rank.chain > ready.chain and self.rank.chain >= CRITICAL_CHAIN_FRACTION * tasks_per_worker


def find_upcoming_tasks(
    tasks: Mapping[str, BoardTask], submitted: Iterable[str], now_ms: int
) -> Iterator[UpcomingTask]:
    """Yield the tasks that are worth waiting for.

    The ``submitted`` tasks are those that will be merged without a person.
    """
    index = get_task_index(tasks)
    awaited = {name: until_ms for name in submitted if (until_ms := _compute_wait_deadline_ms(tasks[name])) > now_ms}
    for name in dict.fromkeys(dependent for each in awaited for dependent in index.get_dependents(each)):
        task = tasks[name]
        if task.state == TaskState.OPEN and all(each in awaited for each in task.list_blocking_dependencies(tasks)):
            ends = [awaited[each] for each in task.after if each in awaited]
            if ends:
                yield UpcomingTask(name, index.get_ranks(tasks)[name], min(ends))


def _compute_wait_deadline_ms(task: BoardTask) -> int:
    work = [each for each in task.attempts or () if each.role == AttemptRole.WORK]
    return work[-1].ended_ms + int(WAIT_FRACTION_OF_ATTEMPT * (work[-1].ended_ms - work[-1].started_ms)) if work else 0
