"""Collects the metrics of task boards for `GET /metrics`.

Only the most recently changed boards are measured, so that a scrape stays small and quick.
"""

from collections import Counter
from collections.abc import Generator

from aiohttp import web

from cluster.agents.policy.status.queue_status import get_running_check
from cluster.http.board import load_board_snapshot, scan_projects_with_boards
from cluster.http.request import NODE_APP_KEY, get_committed_project
from cluster.security.permissions import ProjectScope
from cluster.storage.project_summaries import TaskSummaries
from cluster.telemetry.metrics import BoardGauges
from swoosh import budgets
from swoosh.client.task_index import STATE_DISPLAY_ORDER, TaskCounts
from swoosh.state import Budget, MergeQueue, ProjectRegions, ProjectUsage, Tasks, TaskState, as_project

MEASURED_PROJECTS_MAX = 50
STORED_TASK_COUNTS: web.AppKey[TaskSummaries[TaskCounts]] = web.AppKey("stored_task_counts")


async def collect_board_gauges(app: web.Application, scope: ProjectScope) -> dict[str, BoardGauges]:
    """Return the gauges of the most recently changed task boards in ``scope``, by project.

    A node that has not caught up with the log does not search for boards.
    """
    node = app[NODE_APP_KEY]
    found = {}
    visible = [name for name in (await scan_projects_with_boards(app)).project_ids if name in scope]
    for name in visible[:MEASURED_PROJECTS_MAX]:
        if project := get_committed_project(node, name):
            if (whole := node.machine.cache.peek(name)) is None:
                totals = await app[STORED_TASK_COUNTS].read(node.machine, node.clock, name)
            else:
                totals = (await load_board_snapshot(app, whole)).board.totals
            found[name] = _compute_board_gauges(as_project(project.regions).tasks, totals, node.clock.wall_us() // 1000)
    return found


def count_stored_tasks(regions: ProjectRegions) -> Generator[None, None, TaskCounts]:
    """Count the tasks of a board that is not in memory, and yield after each."""
    counts = Counter[str]()
    finished = 0
    removed = 0
    for _, task in regions.tasks.entries.entries():
        counts[task.state] += not task.removed
        finished = finished + task.is_finished
        removed = removed + bool(task.removed)
        yield
    return TaskCounts(counts, finished, removed)


def _compute_board_gauges(board: Tasks, totals: TaskCounts, now_ms: int) -> BoardGauges:
    queue = board.queue or MergeQueue()
    usage = board.usage or ProjectUsage()
    counts: dict[str, int] = {each: totals.counts.get(each, 0) for each in STATE_DISPLAY_ORDER}
    accepted_and_finished = totals.retained_finished_count - counts[TaskState.MERGED] - counts[TaskState.DROPPED]
    return BoardGauges(
        counts=counts,
        total=usage.total,
        today=budgets.get_day_usage(usage, now_ms),
        task_budget=board.rules.task_budget or Budget(),
        day_budget=board.rules.day_budget or Budget(),
        day_budget_spent=budgets.day_spent(board.rules, usage, now_ms) is not None,
        paused=bool(board.rules.paused),
        queue_length=counts[TaskState.ACCEPTED] - accepted_and_finished,
        check_running=get_running_check(queue, now_ms) is not None,
        target_broken=bool(queue.target_failure),
    )
