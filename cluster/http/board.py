"""Serves partial reads of a task board.

`GET /board` returns the board's changes since a version, and `GET /board/excerpt` returns a few of its tasks.

Tasks, rules and the merge queue have the same form as in `GET /state`. As on that route, a long response is written in
slices.
"""

from aiohttp import web

from cluster.common.slices import run_with_event_loop_pauses
from cluster.http import responses
from cluster.http.authorisation import requires
from cluster.http.bodies.board import (
    encode_board_changes,
    encode_board_excerpt,
    require_project_can_have_board,
)
from cluster.http.request import NODE_APP_KEY, build_read_origin_fields, parse_int_parameter, read_requested_project
from cluster.http.state import build_whole_or_streamed_body
from cluster.node.boards import BoardProjectTracker, BoardVersionCache, IndexedBoardCache
from cluster.node.node import Node
from cluster.security.permissions import Permission
from swoosh import state
from swoosh.board_council import BoardCouncil
from swoosh.client.task_index import get_task_index
from swoosh.client.tasks import FullBoardSnapshot
from swoosh.council_description import build_board_council
from swoosh.errors import Malformed
from swoosh.machine import Applied

routes = web.RouteTableDef()

EACH_MAX = NAMED_MAX = 1_000
BOARD_VERSIONS = web.AppKey("board_versions", BoardVersionCache)
INDEXED_BOARDS = web.AppKey("indexed_boards", IndexedBoardCache)
PROJECTS_WITH_BOARDS = web.AppKey("projects_with_boards", BoardProjectTracker)


def set_up_board_caches(app: web.Application, node: Node) -> None:
    """Add the caches for the versions and indexes of task boards to ``app``, and register a callback that updates
    the caches whenever ``node`` applies a log entry or evicts a project.
    """
    versions = app[BOARD_VERSIONS] = BoardVersionCache()
    with_boards = app[PROJECTS_WITH_BOARDS] = BoardProjectTracker()
    indexed = app[INDEXED_BOARDS] = IndexedBoardCache()

    def note(applied: Applied) -> None:
        for record, _ in applied.records:
            if record.region == "tasks":
                with_boards.record_change(record.project)
            if versions.is_tracked(record.project) and (project := node.machine.project(record.project)):
                versions.record_version(project)
        for removal in applied.removals:
            if removal.is_erasure:
                for cache in (versions, indexed, with_boards):
                    cache.forget(removal.project)

    def forget(project: state.Project) -> None:
        versions.forget(project.id)
        indexed.forget(project.id)

    node.on_applied.append(note)
    node.machine.cache.on_evicted.append(forget)


@routes.get("/board")
@requires(Permission.READ_PROJECT)
async def get_board(request: web.Request) -> web.Response:
    """Respond with a board's changes since the version `since`, or with the whole board if this node does not know
    that version.
    """
    project = await read_requested_project_with_board(request)
    since = request.query.get("since", "")
    council = describe_board_council(request.app[NODE_APP_KEY], project)
    pieces = encode_board_changes(request.app[BOARD_VERSIONS], project, council, since, _build_node_fields(request))
    return responses.build_encoded_json_response(build_whole_or_streamed_body(request.app[NODE_APP_KEY].clock, pieces))


@routes.get("/board/excerpt")
@requires(Permission.READ_PROJECT)
async def get_board_excerpt(request: web.Request) -> web.Response:
    """Respond with an excerpt of a task board.

    The excerpt has the tasks that the query parameter `tasks` names, the first `each` tasks in every state, and the
    tasks that those tasks may be waiting for.
    """
    each = parse_int_parameter(request, "each", 0, EACH_MAX)
    names = request.query.get("tasks", "").split(",")
    if len(names) > NAMED_MAX:
        raise Malformed(f"tasks: expected at most {NAMED_MAX} ids, got {len(names)}")
    project = await read_requested_project_with_board(request)
    as_of = _build_node_fields(request)
    snapshot = await load_board_snapshot(request.app, project)
    if each:
        await prepare_start_order(request.app, snapshot)
    pieces = encode_board_excerpt(snapshot, project, names, each, as_of)
    return responses.build_encoded_json_response(build_whole_or_streamed_body(request.app[NODE_APP_KEY].clock, pieces))


def _build_node_fields(request: web.Request) -> dict[str, object]:
    policy = request.app[NODE_APP_KEY].secret_check.scanner.policy
    return {**build_read_origin_fields(request), "policy_hash": policy.hash}


async def read_requested_project_with_board(request: web.Request) -> state.Project:
    """Return the state of the project that ``request`` names, as ``read_requested_project`` does.

    Raise Malformed for ``@cluster``, which has no task board.
    """
    return require_project_can_have_board(await read_requested_project(request))


def describe_board_council(node: Node, project: state.Project, at_ms: int | None = None) -> BoardCouncil | None:
    """Return a description of the council that works on the project's board, or None if there is no council.

    Describe the council as of the time ``at_ms``, or as of now if ``at_ms`` is None.
    """
    now_ms = node.clock.wall_us() // 1000 if at_ms is None else at_ms
    return build_board_council(state.as_project(project.regions), node.machine.registry, now_ms)


async def load_board_snapshot(
    app: web.Application, project: state.Project, *, at_ms: int | None = None
) -> FullBoardSnapshot:
    """Return a snapshot of the project's task board with its index, using the cache ``IndexedBoardCache``.

    If ``project`` is an earlier state, pass the time of that state as ``at_ms``. The snapshot is then not cached.
    """
    building = app[INDEXED_BOARDS].build_snapshot_in_steps(
        project, describe_board_council(app[NODE_APP_KEY], project, at_ms), keep=at_ms is None
    )
    snapshot = await run_with_event_loop_pauses(building, app[NODE_APP_KEY].clock.sleep)
    if project.id not in app[NODE_APP_KEY].machine.cache:  # it was evicted meanwhile
        app[INDEXED_BOARDS].forget(project.id)
    return snapshot


async def prepare_start_order(app: web.Application, snapshot: FullBoardSnapshot) -> None:
    """Rank a board's tasks in slices, before a response lists open tasks. Otherwise that would do it in one piece."""
    tasks = snapshot.board.tasks
    sleep = app[NODE_APP_KEY].clock.sleep
    await run_with_event_loop_pauses(get_task_index(tasks).rank_in_steps(tasks), sleep)


async def scan_projects_with_boards(app: web.Application) -> BoardProjectTracker:
    """Scan the next batch of the node's projects for task boards, and return all projects that are known so far to
    have a board. Scan nothing if the node has not caught up with the log.
    """
    if app[NODE_APP_KEY].health.has_caught_up:
        await run_with_event_loop_pauses(
            app[PROJECTS_WITH_BOARDS].scan_next_projects(app[NODE_APP_KEY].machine), app[NODE_APP_KEY].clock.sleep
        )
    return app[PROJECTS_WITH_BOARDS]
