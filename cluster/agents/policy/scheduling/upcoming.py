"""Tasks that are about to become ready, and for which a worker should stay free.

A worker is free as soon as it has submitted, but the next task of that chain is ready only after the merge. If the
worker took another task meanwhile, each step of the longest chain would wait for a whole attempt.

So one worker stays free for each such task, if that is more urgent than the best ready one, or if it is as urgent and
its chain is longer and decides when all is done. It waits at most a quarter as long as the submitted attempt took.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from swoosh.client.task_index import index_of
from swoosh.client.task_order import Rank
from swoosh.state import AttemptRole, BoardTask, TaskState

WAIT_SHARE = 0.25
DECISIVE_SHARE = 0.5
"""A chain counts as deciding if it has at least this share of the unfinished tasks that fall to each worker."""


class Upcoming(NamedTuple):
    """An open task that waits only for submitted work. It is worth waiting for until ``until_ms``."""

    name: str
    rank: Rank
    until_ms: int

    def goes_before(self, ready: Rank, tasks_per_worker: float) -> bool:
        """Whether a worker should rather wait for this task than take a ready one with that rank."""
        if self.rank.priority != ready.priority:
            return self.rank.priority < ready.priority
        return self.rank.chain > ready.chain and self.rank.chain >= DECISIVE_SHARE * tasks_per_worker


def upcoming(tasks: Mapping[str, BoardTask], submitted: Iterable[str], now_ms: int) -> Iterator[Upcoming]:
    """The tasks worth waiting for. The ``submitted`` tasks are those that will be merged without a person."""
    index = index_of(tasks)
    awaited = {name: until_ms for name in submitted if (until_ms := _worth_waiting_until(tasks[name])) > now_ms}
    for name in dict.fromkeys(dependent for each in awaited for dependent in index.dependents(each)):
        task = tasks[name]
        if task.state == TaskState.OPEN and all(each in awaited for each in task.waits_for(tasks)):
            ends = [awaited[each] for each in task.after if each in awaited]
            if ends:
                yield Upcoming(name, index.ranks(tasks)[name], min(ends))


def _worth_waiting_until(task: BoardTask) -> int:
    work = [each for each in task.attempts or () if each.role == AttemptRole.WORK]
    return work[-1].ended_ms + int(WAIT_SHARE * (work[-1].ended_ms - work[-1].started_ms)) if work else 0
