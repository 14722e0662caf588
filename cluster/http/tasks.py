"""Serves `GET /tasks` and `GET /council/tasks`, which list the tasks of one project, beginning with those that need
attention.

A project has a board, or a plan that its council has locked. Either may have thousands of tasks. The node keeps an
index of a board's tasks. The tasks of a plan are counted in slices, and other requests are served in between.
"""

from collections.abc import Mapping
from heapq import nsmallest
from typing import Any

import msgspec
from aiohttp import web

from cluster.common.slices import run_with_event_loop_pauses
from cluster.http import responses
from cluster.http.authorisation import requires
from cluster.http.board import (
    load_board_snapshot,
    prepare_start_order,
    read_requested_project_with_board,
)
from cluster.http.bodies.board import (
    build_council_task_page,
    count_tasks_by_state,
    list_first_tasks_per_state,
)
from cluster.http.request import NODE_APP_KEY, build_read_origin_fields, parse_int_parameter
from cluster.http.state import build_list_response
from cluster.runtime.clock import Clock
from cluster.security.permissions import Permission
from swoosh import state
from swoosh.client.check_status import get_merged_check_status
from swoosh.merkle import MerkleMap

routes = web.RouteTableDef()

TASKS_PER_SLICE = 500
DEFAULT_PAGE_SIZE = 50
PAGE_SIZE_MAX = 1_000
PLAN_TASK_STATE_ORDER = ("CLAIMED", "OPEN", "DONE")


@routes.get("/tasks")
@requires(Permission.READ_PROJECT)
async def get_tasks(request: web.Request) -> web.Response:
    """Respond with the number of a project's tasks in each state, and with its first tasks.

    The query parameter `limit` bounds the number of listed tasks, and the parameter `each` bounds their number per
    state.
    """
    limit = parse_int_parameter(request, "limit", DEFAULT_PAGE_SIZE, PAGE_SIZE_MAX)
    each = parse_int_parameter(request, "each", limit, PAGE_SIZE_MAX)
    project = await read_requested_project_with_board(request)
    regions = state.as_project(project.regions)
    has_board = "Tasks" in project.region_hashes
    as_of = build_read_origin_fields(request)
    if has_board:
        snapshot = await load_board_snapshot(request.app, project)
        if each:
            await prepare_start_order(request.app, snapshot)
        board = snapshot.board
        counts = count_tasks_by_state(board)
        removed = board.totals.removed
        rows = (_build_board_task_row(name, board.tasks) for name in list_first_tasks_per_state(board, each)[:limit])
    else:
        plan = regions.execution.tasks
        groups = await _group_tasks_by_state(plan, request.app[NODE_APP_KEY].clock)
        first = [name for group in groups.values() for name in nsmallest(each, group)]
        counts = {name: len(group) for name, group in groups.items()}
        removed = 0
        rows = ({"id": name, **msgspec.to_builtins(plan[name])} for name in first[:limit])
    fields = {"project": project.id, "board": has_board, "counts": counts, "removed": removed, **as_of}
    return build_list_response(request.app[NODE_APP_KEY], fields, "tasks", rows)


@routes.get("/council/tasks")
@requires(Permission.READ_PROJECT)
async def get_council_tasks(request: web.Request) -> web.Response:
    """Respond with one page of a council's tasks, with their results and verdicts, or with only the task named by
    `task`.
    """
    node = request.app[NODE_APP_KEY]
    limit = parse_int_parameter(request, "limit", DEFAULT_PAGE_SIZE, PAGE_SIZE_MAX)
    offset = parse_int_parameter(request, "offset", 0)
    project = await read_requested_project_with_board(request)
    as_of = build_read_origin_fields(request)
    building = build_council_task_page(
        project, node.machine.registry, node.store, request.query.get("task"), offset, limit
    )
    return responses.build_ok_response(await run_with_event_loop_pauses(building, node.clock.sleep) | as_of)


async def _group_tasks_by_state(plan: MerkleMap[state.Task], clock: Clock) -> dict[str, list[str]]:
    groups: dict[str, list[str]] = {name: [] for name in PLAN_TASK_STATE_ORDER}
    for position, (name, task) in enumerate(plan.entries()):
        if position % TASKS_PER_SLICE == TASKS_PER_SLICE - 1:
            await clock.sleep(0)
        groups[task.state].append(name)
    return groups


def _build_board_task_row(name: str, tasks: Mapping[str, state.BoardTask]) -> dict[str, Any]:
    """Build the `GET /tasks` row of the board's task ``name``, without the task's text.

    Add the dependencies that the task waits for and, if the task is merged, the status of its check.
    """
    task = tasks[name]
    row = msgspec.to_builtins(msgspec.structs.replace(task, text=""))
    merged = {"CheckStatus": get_merged_check_status(task)} if task.state == state.TaskState.MERGED else {}
    return {"id": name, **row, "WaitsFor": task.waits_for(tasks), **merged}
