"""Reads the boards for `GET /metrics`. Only a few projects are shown, so that a scrape stays small and quick."""

from __future__ import annotations

from aiohttp import web

from cluster.agents.policy.status.queue_status import running_check
from cluster.http.board import counts_of, projects_with_boards, snapshot_of
from cluster.http.request import NODE, head_of
from cluster.telemetry.metrics import BoardGauges
from swoosh import budgets
from swoosh.client.tasks import Snapshot
from swoosh.state import Budget, TaskState

PROJECTS_MAX = 50


async def board_gauges(app: web.Application) -> dict[str, BoardGauges]:
    """The figures of the boards that have changed last, by project. A cold node has none."""
    node, found = app[NODE], {}
    for name in (await projects_with_boards(app)).names[:PROJECTS_MAX]:
        if project := head_of(node, name):
            found[name] = _gauges(await snapshot_of(app, project), node.clock.wall_us() // 1000)
    return found


def _gauges(snapshot: Snapshot, now_ms: int) -> BoardGauges:
    board, queue, usage = snapshot.board, snapshot.queue, snapshot.usage
    accepted_and_finished = board.totals.finished_kept - board.count_in(TaskState.MERGED, TaskState.DROPPED)
    return BoardGauges(
        counts=counts_of(board),
        total=usage.total,
        today=budgets.used_on(usage, now_ms),
        task_budget=board.rules.task_budget or Budget(),
        day_budget=board.rules.day_budget or Budget(),
        day_budget_spent=budgets.day_spent(board.rules, usage, now_ms) is not None,
        paused=bool(board.rules.paused),
        queue_length=board.count_in(TaskState.ACCEPTED) - accepted_and_finished,
        check_running=running_check(queue, now_ms) is not None,
        target_broken=bool(queue.target_failure),
    )
