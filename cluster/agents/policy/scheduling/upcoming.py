"""Finds the tasks that are about to become ready, and for which a worker should stay free.

A worker is free as soon as it has submitted its work, but a task that depends on this work is ready only after the
merge. If the worker took another task meanwhile, each step of the longest chain of dependencies would wait for a whole
attempt.

So one worker stays free for an upcoming task in two cases:
- The task is more urgent than the best ready task.
- It is equally urgent, but its chain is longer and determines when all work is done.

The worker waits at most a quarter as long as the submitted attempt took.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from swoosh.client.task_index import get_task_index
from swoosh.client.task_order import TaskRank
from swoosh.state import AttemptRole, BoardTask, TaskState

WAIT_FRACTION_OF_ATTEMPT = 0.25
CRITICAL_CHAIN_FRACTION = 0.5
"""A chain of tasks counts as critical if its length is at least this fraction of the unfinished tasks per worker."""


class UpcomingTask(NamedTuple):
    """Describes an open task whose remaining dependencies are all submitted, so that it is about to become ready.

    A worker may stay free for this task until ``until_ms``.
    """

    name: str
    rank: TaskRank
    until_ms: int

    def is_worth_waiting_for(self, ready: TaskRank, tasks_per_worker: float) -> bool:
        """Return whether a worker should stay free for this upcoming task instead of taking a ready task.

        ``ready`` is the rank of that ready task.
        """
        if self.rank.priority != ready.priority:
            return self.rank.priority < ready.priority
        return self.rank.chain > ready.chain and self.rank.chain >= CRITICAL_CHAIN_FRACTION * tasks_per_worker


def find_upcoming_tasks(
    tasks: Mapping[str, BoardTask], submitted: Iterable[str], now_ms: int
) -> Iterator[UpcomingTask]:
    """Yield the open tasks that are about to become ready, and for which a worker may stay free.

    ``submitted`` names the tasks that will be merged without a person's help.
    """
    index = get_task_index(tasks)
    awaited = {name: until_ms for name in submitted if (until_ms := _compute_wait_deadline_ms(tasks[name])) > now_ms}
    for name in dict.fromkeys(dependent for each in awaited for dependent in index.get_dependents(each)):
        task = tasks[name]
        if task.state == TaskState.OPEN and all(each in awaited for each in task.waits_for(tasks)):
            ends = [awaited[each] for each in task.after if each in awaited]
            if ends:
                yield UpcomingTask(name, index.get_ranks(tasks)[name], min(ends))


def _compute_wait_deadline_ms(task: BoardTask) -> int:
    work = [each for each in task.attempts or () if each.role == AttemptRole.WORK]
    return work[-1].ended_ms + int(WAIT_FRACTION_OF_ATTEMPT * (work[-1].ended_ms - work[-1].started_ms)) if work else 0
