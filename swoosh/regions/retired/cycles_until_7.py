"""Holds the rules for a council's cycle that no statechart after version 7 names. Never edit them."""

from collections.abc import Sequence

from swoosh import budgets
from swoosh.board_council import BoardCouncil, is_task_running
from swoosh.catalog import Context, Verdict, passed, refused, retired
from swoosh.council_description import build_board_council
from swoosh.hlc import format_timestamp

_NO_CYCLE_REASON = "the project has no cycle on the board; `swoosh projects` shows what it waits for"


@retired("guard", until=7)
def work_over(c: Context[object]) -> Verdict:
    """Reads the plan's tasks, the members and the time; refuses before the deadline while a task is running, or an
    available member can claim one."""
    council, tasks = _describe_board_council(c), c.regions.tasks.entries
    if council is None:
        return refused(_NO_CYCLE_REASON)
    may_begin = _may_agents_start_attempts(c)
    left = [
        name
        for name, task in council.list_planned_tasks(tasks)
        if is_task_running(task) or (may_begin and council.will_certainly_be_claimed(name, task, tasks))
    ]
    return _require_no_tasks_left_or_deadline_past(council, left, "running or can be claimed")


@retired("guard", until=7)
def review_over(c: Context[object]) -> Verdict:
    """Reads the plan's submissions, the members and the time; refuses before the deadline while available members can
    decide one."""
    council, board = _describe_board_council(c), c.regions.tasks
    if council is None:
        return refused(_NO_CYCLE_REASON)
    planned = council.list_planned_tasks(board.entries) if _may_agents_start_attempts(c) else ()
    left = [name for name, task in planned if council.will_certainly_get_verdict(task, board.rules)]
    return _require_no_tasks_left_or_deadline_past(council, left, "in review by members")


@retired("guard", until=7)
def merges_over(c: Context[object]) -> Verdict:
    """Reads the accepted tasks and the time; refuses before the deadline while one is not yet merged, delivered,
    delayed or sent back."""
    council = _describe_board_council(c)
    if council is None:
        return refused(_NO_CYCLE_REASON)
    return _require_no_tasks_left_or_deadline_past(
        council, council.list_tasks_awaiting_merger(c.regions.tasks.entries), "in the merge queue"
    )


def _describe_board_council(c: Context[object]) -> BoardCouncil | None:
    return build_board_council(c.regions, c.registry, c.now_ms)


def _may_agents_start_attempts(c: Context[object]) -> bool:
    board = c.regions.tasks
    return not (board.rules.paused or budgets.day_spent(board.rules, board.usage, c.now_ms))


def _require_no_tasks_left_or_deadline_past(council: BoardCouncil, left: Sequence[str], what: str) -> Verdict:
    """Decide whether the council's current phase may end, and return the guard's verdict.

    ``left`` lists the tasks that the phase still waits for, and ``what`` describes their state. The phase may end if
    ``left`` is empty, or if its deadline has passed.
    """
    if not left:
        return passed(f"no task is {what}")
    if council.is_past_deadline:
        return passed(f"the deadline is past; {len(left)} tasks are left to a later cycle")
    return refused(
        f"task {left[0]} is {what}; wait for that, or for the deadline at {format_timestamp(council.deadline_ms)}"
    )
