"""`GET /tasks` and `GET /council/tasks`: the tasks of one project, beginning with those that need attention.

A project has a board, or a plan that its council has locked. Either may have thousands of tasks. The node keeps an
index of a board's tasks. Those of a plan are counted in slices, and other requests are served in between.
"""

from __future__ import annotations

from heapq import nsmallest
from typing import Any

import msgspec
from aiohttp import web

from cluster.http import responses
from cluster.http.board import counts_of, first_of_each_state, project_with_tasks, snapshot_of
from cluster.http.request import NODE, number, provenance
from cluster.runtime.clock import Clock
from swoosh import state
from swoosh.client.check_status import check_status
from swoosh.council_tasks import CouncilTaskList, CouncilTasks
from swoosh.merkle import MerkleMap

routes = web.RouteTableDef()

SLICE = 500
PAGE = 50
PAGE_MAX = 1_000
ORDER = ("CLAIMED", "OPEN", "DONE")


@routes.get("/tasks")
async def get_tasks(request: web.Request) -> web.Response:
    """How many tasks are in each state, and the first `limit` of them, at most `each` of one state."""
    limit = number(request, "limit", PAGE, PAGE_MAX)
    each = number(request, "each", limit, PAGE_MAX)
    project = await project_with_tasks(request)
    regions, has_board, as_of = state.as_project(project.regions), "Tasks" in project.region_hashes, provenance(request)
    if has_board:
        board = (await snapshot_of(request.app, project)).board
        counts, removed = counts_of(board), board.totals.removed
        rows = [_board_row(name, regions.tasks) for name in first_of_each_state(board, each)[:limit]]
    else:
        plan = regions.execution.tasks
        groups = await _by_state(plan, request.app[NODE].clock)
        first = [name for group in groups.values() for name in nsmallest(each, group)]
        counts, removed = {name: len(group) for name, group in groups.items()}, 0
        rows = [{"id": name, **msgspec.to_builtins(plan[name])} for name in first[:limit]]
    numbers = {"counts": counts, "removed": removed}
    return responses.ok({"project": project.id, "board": has_board, **numbers, "tasks": rows, **as_of})


@routes.get("/council/tasks")
async def get_council_tasks(request: web.Request) -> web.Response:
    """The tasks of a council with their results and verdicts: one page of them, or only the one named by `task`."""
    node, limit, offset = request.app[NODE], number(request, "limit", PAGE, PAGE_MAX), number(request, "offset", 0)
    project = await project_with_tasks(request)
    regions, as_of = state.as_project(project.regions), provenance(request)
    tasks = CouncilTaskList(project.id, regions, node.machine.registry)
    if "task" in request.query:
        names = [request.query["task"]]
    else:
        keys = []
        for position, key in enumerate(tasks.sort_keys()):
            if position % SLICE == SLICE - 1:
                await node.clock.sleep(0)
            keys.append(key)
        names = [name for _, _, name in nsmallest(offset + limit, keys)[offset:]]
    total = len(regions.execution.tasks) + len(regions.results.entries)
    page = CouncilTasks(tuple(filter(None, map(tasks.get, names))), total, regions.results.removed)
    return responses.ok({"project": project.id, **msgspec.structs.asdict(page), **as_of})


async def _by_state(plan: MerkleMap[state.Task], clock: Clock) -> dict[str, list[str]]:
    groups: dict[str, list[str]] = {name: [] for name in ORDER}
    for position, (name, task) in enumerate(plan.entries()):
        if position % SLICE == SLICE - 1:
            await clock.sleep(0)
        groups[task.state].append(name)
    return groups


def _board_row(name: str, board: state.Tasks) -> dict[str, Any]:
    """A task without its text, what it waits for, and if it is merged, whether it was checked."""
    task = board.entries[name]
    row = msgspec.to_builtins(msgspec.structs.replace(task, text=""))
    merged = {"CheckStatus": check_status(task)} if task.state == state.TaskState.MERGED else {}
    return {"id": name, **row, "WaitsFor": task.waits_for(board.entries), **merged}
