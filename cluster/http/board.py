"""Serves partial reads of a task board.

`GET /board` returns the board's changes since a version, and `GET /board/excerpt` returns a few of its tasks.

Tasks, rules and the merge queue have the same form as in `GET /state`. As on that route, a long response is written in
slices.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import islice

import msgspec
from aiohttp import web

from cluster.agents.policy.views.slices import run_with_event_loop_pauses
from cluster.http import responses
from cluster.http.request import NODE_APP_KEY, build_read_origin_fields, parse_int_parameter, read_requested_project
from cluster.http.state import build_whole_or_streamed_body
from cluster.node.boards import BoardProjectTracker, BoardVersionCache, IndexedBoardCache, get_board_version
from cluster.node.node import Node
from swoosh import state
from swoosh.board_council import BoardCouncil
from swoosh.client.task_index import STATE_DISPLAY_ORDER, TaskGroup, get_task_index, list_first_tasks_in_state
from swoosh.client.tasks import BoardSnapshot, FullBoardSnapshot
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
async def get_board(request: web.Request) -> web.Response:
    """Respond with a board's changes since the version `since`, or with the whole board if this node does not know
    that version.
    """
    project = await read_requested_project_with_board(request)
    since, council = request.query.get("since", ""), describe_board_council(request.app[NODE_APP_KEY], project)
    pieces = encode_board_changes(
        request.app[BOARD_VERSIONS], project, council, since, build_read_origin_fields(request)
    )
    return responses.build_encoded_json_response(build_whole_or_streamed_body(request.app[NODE_APP_KEY].clock, pieces))


@routes.get("/board/excerpt")
async def get_board_excerpt(request: web.Request) -> web.Response:
    """Respond with an excerpt of a task board.

    The excerpt has the tasks that the query parameter `tasks` names, the first `each` tasks in every state, and the
    tasks that those tasks may be waiting for.
    """
    each, names = parse_int_parameter(request, "each", 0, EACH_MAX), request.query.get("tasks", "").split(",")
    if len(names) > NAMED_MAX:
        raise Malformed(f"tasks: expected at most {NAMED_MAX} ids, got {len(names)}")
    project = await read_requested_project_with_board(request)
    as_of = build_read_origin_fields(request)
    pieces = encode_board_excerpt(await load_board_snapshot(request.app, project), project, names, each, as_of)
    return responses.build_encoded_json_response(build_whole_or_streamed_body(request.app[NODE_APP_KEY].clock, pieces))


async def read_requested_project_with_board(request: web.Request) -> state.Project:
    """Return the state of the project that ``request`` names, as ``read_requested_project`` does.

    Raise Malformed for ``@cluster``, which has no task board.
    """
    return require_project_can_have_board(await read_requested_project(request))


def require_project_can_have_board(project: state.Project) -> state.Project:
    """Return ``project`` unchanged if it can have a task board. Raise Malformed for ``@cluster``, which has no
    tasks.
    """
    if not isinstance(project.regions, state.ProjectRegions):
        raise Malformed(f"{project.id} has no tasks")
    return project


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


async def scan_projects_with_boards(app: web.Application) -> BoardProjectTracker:
    """Scan the next batch of the node's projects for task boards, and return all projects that are known so far to
    have a board. Scan nothing if the node has not caught up with the log.
    """
    if app[NODE_APP_KEY].health.has_caught_up:
        await run_with_event_loop_pauses(
            app[PROJECTS_WITH_BOARDS].scan_next_projects(app[NODE_APP_KEY].machine), app[NODE_APP_KEY].clock.sleep
        )
    return app[PROJECTS_WITH_BOARDS]


def count_tasks_by_state(board: BoardSnapshot) -> dict[str, int]:
    """Count the board's tasks in each state."""
    return {each: board.count_in(each) for each in STATE_DISPLAY_ORDER}


def list_first_tasks_per_state(board: BoardSnapshot, each: int) -> list[str]:
    """Return the ids of the board's first tasks in every state, with at most ``each`` tasks per state.

    The states that need attention come first.
    """
    return [name for listed in STATE_DISPLAY_ORDER for name in list_first_tasks_in_state(board.tasks, listed, each)]


def encode_board_changes(
    versions: BoardVersionCache,
    project: state.Project,
    council: BoardCouncil | None,
    since: str,
    as_of: dict[str, object],
) -> Iterator[bytes]:
    """Encode the body of `GET /board` in chunks.

    The body has the board's changes since the version ``since``, or the whole board if that version is unknown.

    ``as_of`` holds the fields that identify the responding node and its log index.
    """
    board, known = state.as_project(project.regions).tasks, versions.find_board_at_version(project, since)
    head = {**as_of, "whole": known is None}
    if known is None or known.queue != board.queue:
        head["queue"] = board.queue or state.MergeQueue()
    if known is None or known.usage != board.usage:
        head["usage"] = board.usage or state.ProjectUsage()
    tasks = board.entries.entries() if known is None else board.entries.iter_changes_since(known.entries)
    return _encode_board_chunks(project, council, head, tasks)


def encode_board_excerpt(
    snapshot: FullBoardSnapshot, project: state.Project, names: Sequence[str], each: int, as_of: dict[str, object]
) -> Iterator[bytes]:
    """Encode the body of `GET /board/excerpt` in chunks, with the tasks ``names`` and the first ``each`` tasks in
    every state. ``snapshot`` must have been built from the same version of the state as ``project``.
    """
    board, tasks = snapshot.board, snapshot.board.tasks
    shown = list(dict.fromkeys([*(name for name in names if name in tasks), *list_first_tasks_per_state(board, each)]))
    numbers = {
        "counts": count_tasks_by_state(board),
        "finished": board.totals.finished,
        "removed": board.totals.removed,
    }
    head = {**as_of, **numbers, "shown": shown, "queue": snapshot.queue, "usage": snapshot.usage}
    return _encode_board_chunks(
        project,
        board.council,
        head,
        _iter_tasks_with_related_tasks(tasks, shown, get_task_index(tasks).get_task_names(TaskGroup.CONFLICTED)),
    )


def _iter_tasks_with_related_tasks(
    tasks: Mapping[str, state.BoardTask], shown: Sequence[str], conflicted: Sequence[str]
) -> Iterator[tuple[str, state.BoardTask]]:
    """Yield each task in ``shown``, and the tasks that it depends on or fails with, without duplicates.

    ``conflicted`` lists the tasks that have had a merge conflict. Such a task may wait for any other task in that list.
    So if ``shown`` has a conflicted task, all conflicted tasks are included.
    """
    sent: set[str] = set()
    for name in shown if set(conflicted).isdisjoint(shown) else (*shown, *conflicted):
        task = tasks[name]
        for each in (name, *task.after, *(task.fails_with or ())):
            if each not in sent:
                sent.add(each)
                yield each, tasks[each]


def _encode_board_chunks(
    project: state.Project,
    council: BoardCouncil | None,
    head: dict[str, object],
    tasks: Iterable[tuple[str, state.BoardTask | None]],
) -> Iterator[bytes]:
    regions, remaining = state.as_project(project.regions), iter(tasks)
    about = {"project": project.id, "version": get_board_version(project), "hlc_last": regions.hlc_last.hlc}
    always = {
        "rules": regions.tasks.rules,
        "pools": regions.tasks.pools or {},
        **({"council": council} if council else {}),
    }
    yield msgspec.json.encode({**about, **head, **always})[:-1] + b',"tasks":{'
    separator = b""
    while piece := dict(islice(remaining, state.ENTRIES_PER_CHUNK)):
        yield separator + msgspec.json.encode(piece)[1:-1]
        separator = b","
    yield b"}}"
