"""Which task an agent takes next, and when there is nothing left for agents to do.

Workers take open tasks in this order:

1. tasks whose submission had a conflict, since their work is nearly done;
2. other tasks, in the order in which they were added;
3. blocked tasks whose wait is not over, but only if nothing else is under way, and no other task can begin. One
   whose agent was unavailable does not count, because its command may never start.

A blocked task waits for one merge the first time, and for twice as many each further time, because every run costs
tokens. The statechart does not enforce these waits: a person or a program may claim a blocked task at any time.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import takewhile

from swoosh.client.tasks import Seen
from swoosh.regions.attempts import depends_on
from swoosh.regions.tasks import AFTER_MAX
from swoosh.state import Attempt, AttemptOutcome, AttemptRole, BoardTask, TaskRules, TaskState

INCONCLUSIVE = (AttemptOutcome.INTERRUPTED, AttemptOutcome.UNAVAILABLE)
"""Outcomes that say nothing about the task."""


def merges(board: Seen) -> int:
    """How many tasks are finished. This is the clock by which blocked tasks wait."""
    return sum(task.is_finished for task in board.tasks.values())


def claimable(board: Seen) -> list[str]:
    """The tasks that a worker should claim now, the best first."""
    now, ready = merges(board), board.ready
    awake = [name for name in ready if _wakes_at(board.tasks[name]) <= now]
    can_begin = any(not _waits_as(board.tasks[name], AttemptOutcome.UNAVAILABLE) for name in awake)
    if can_begin or any(_is_under_way(task, board.rules) for task in board.tasks.values()):
        return sorted(awake, key=lambda name: not _waits_as(board.tasks[name], AttemptOutcome.CONFLICT))
    untried = [name for name in ready if name in awake or not _gave_up_at(board.tasks[name], now)]
    if untried or any(_can_move_target(task, board, now) for task in board.tasks.values()):
        return sorted(untried, key=lambda name: _wakes_at(board.tasks[name]))
    return ready  # nothing can help them any more: from now on, giving up costs a try


def reviewable(board: Seen, principal: str) -> list[str]:
    """The submissions that await a verdict which this agent may give."""
    return [
        name
        for name, task in board.tasks.items()
        if task.state == TaskState.DONE
        and not task.holds
        and not task.is_written_by(principal)
        and principal not in task.verdicts
    ]


def needs_a_person(task: BoardTask, rules: TaskRules) -> bool:
    """Whether the task is stuck, or has a submission that is held, or on which reviewers have come to no verdict."""
    if task.state != TaskState.DONE:
        return task.state == TaskState.STUCK
    reviews = [
        each.outcome for each in task.attempts or () if each.role == AttemptRole.REVIEW and each.number == task.claims
    ]
    return bool(task.holds) or AttemptOutcome.QUESTION in reviews or reviews.count(AttemptOutcome.FAILED) >= rules.tries


def only_a_person_can_help(board: Seen) -> bool:
    """Whether agents and mergers can do nothing more now. That is also so if all tasks are finished."""
    is_busy = any(_is_under_way(task, board.rules) for task in board.tasks.values())
    return not is_busy and not claimable(board)


def has_delayed_merge(board: Seen) -> bool:
    """Whether accepted work cannot be merged now. The cause may be over in a moment, like a remote that is away."""
    return any(task.state == TaskState.ACCEPTED and task.delay for task in board.tasks.values())


# --- blocked tasks ----------------------------------------------------------------------------------------------------


def others_can_help(board: Seen, name: str, began_at: int) -> bool:
    """Whether a task that gave up may find what it needs later: the target has moved since its attempt began, at
    ``began_at`` merges, or another task can still move it."""
    now = merges(board)
    others = (task for other, task in board.tasks.items() if other != name)
    return now != began_at or any(_can_move_target(task, board, now) for task in others)


def new_dependencies(board: Seen, name: str, needs: Sequence[str]) -> tuple[str, ...]:
    """Those of the tasks that an agent says it needs for which the task ``name`` can wait."""
    tasks, after = board.tasks, board.tasks[name].after
    unfinished = (each for each in needs if each in tasks and each not in after and not tasks[each].is_finished)
    return tuple(each for each in unfinished if not depends_on(tasks, each, name))[: AFTER_MAX - len(after)]


def merges_to_wait(task: BoardTask) -> int:
    """For how many merges a task waits that gives up now."""
    in_a_row = takewhile(lambda each: each.outcome == AttemptOutcome.BLOCKED, reversed(_conclusive(task)))
    return 1 << len(list(in_a_row))


def _can_move_target(task: BoardTask, board: Seen, now: int) -> bool:
    """Whether the task may be the next one to be merged. One that has given up on the present target cannot."""
    match task.state:
        case TaskState.OPEN | TaskState.CLAIMED:
            return not task.waits_for(board.tasks) and not _gave_up_at(task, now)
        case TaskState.STUCK:
            return _waits_as(task, AttemptOutcome.QUESTION)
        case _:
            return not task.is_finished


def _is_under_way(task: BoardTask, rules: TaskRules) -> bool:
    """Whether an agent or a merger is about to move the task on, without a person."""
    match task.state:
        case TaskState.CLAIMED | TaskState.DONE:
            return not needs_a_person(task, rules)
        case TaskState.ACCEPTED:
            return not task.is_finished and not task.delay
        case _:
            return False


def _gave_up_at(task: BoardTask, now: int) -> bool:
    return any((last.outcome, last.merges) == (AttemptOutcome.BLOCKED, now) for last in _conclusive(task)[-1:])


def _wakes_at(task: BoardTask) -> int:
    return task.wait.until_merges if task.wait else 0


def _waits_as(task: BoardTask, outcome: AttemptOutcome) -> bool:
    return task.wait.outcome == outcome if task.wait else False


def _conclusive(task: BoardTask) -> list[Attempt]:
    return [each for each in task.attempts or () if each.role == AttemptRole.WORK and each.outcome not in INCONCLUSIVE]
