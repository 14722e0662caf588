"""Collects the metrics of task boards for `GET /metrics`.

Only the most recently changed boards are measured, so that a scrape stays small and quick.
"""

from __future__ import annotations

from aiohttp import web

from cluster.agents.policy.status.queue_status import get_running_check
from cluster.http.board import count_tasks_by_state, load_board_snapshot, scan_projects_with_boards
from cluster.http.request import NODE_APP_KEY, get_committed_project
from cluster.telemetry.metrics import BoardGauges
from swoosh import budgets
from swoosh.client.tasks import FullBoardSnapshot
from swoosh.state import Budget, TaskState

MEASURED_PROJECTS_MAX = 50


async def collect_board_gauges(app: web.Application) -> dict[str, BoardGauges]:
    """Return the gauges of the most recently changed task boards, by project.

    A node that has not caught up with the log does not search for boards.
    """
    node, found = app[NODE_APP_KEY], {}
    for name in (await scan_projects_with_boards(app)).project_ids[:MEASURED_PROJECTS_MAX]:
        if project := get_committed_project(node, name):
            found[name] = _compute_board_gauges(await load_board_snapshot(app, project), node.clock.wall_us() // 1000)
    return found


def _compute_board_gauges(snapshot: FullBoardSnapshot, now_ms: int) -> BoardGauges:
    board, queue, usage = snapshot.board, snapshot.queue, snapshot.usage
    accepted_and_finished = board.totals.retained_finished_count - board.count_in(TaskState.MERGED, TaskState.DROPPED)
    return BoardGauges(
        counts=count_tasks_by_state(board),
        total=usage.total,
        today=budgets.get_day_usage(usage, now_ms),
        task_budget=board.rules.task_budget or Budget(),
        day_budget=board.rules.day_budget or Budget(),
        day_budget_spent=budgets.day_spent(board.rules, usage, now_ms) is not None,
        paused=bool(board.rules.paused),
        queue_length=board.count_in(TaskState.ACCEPTED) - accepted_and_finished,
        check_running=get_running_check(queue, now_ms) is not None,
        target_broken=bool(queue.target_failure),
    )
