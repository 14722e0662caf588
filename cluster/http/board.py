"""Reads of a board that cost less than all of it: `GET /board` for its changes, `GET /board/excerpt` for a few tasks.

Tasks, rules and queue have the same form as in `GET /state`, and a long answer is written in slices as it is there.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import islice

import msgspec
from aiohttp import web

from cluster.agents.policy.views.slices import in_slices
from cluster.http import responses
from cluster.http.request import NODE, number, project_read, provenance
from cluster.http.state import sliced
from cluster.node.boards import BoardVersions, IndexedBoards, ProjectsWithBoards, board_version
from cluster.node.node import Node
from swoosh import state
from swoosh.board_council import BoardCouncil
from swoosh.client.task_index import LISTED_STATES, Group, first_in_state, index_of
from swoosh.client.tasks import Seen, Snapshot
from swoosh.council_description import describe_council
from swoosh.errors import Malformed
from swoosh.machine import Applied

routes = web.RouteTableDef()

EACH_MAX = NAMED_MAX = 1_000
VERSIONS = web.AppKey("board_versions", BoardVersions)
INDEXED = web.AppKey("indexed_boards", IndexedBoards)
WITH_BOARDS = web.AppKey("projects_with_boards", ProjectsWithBoards)


def follow(app: web.Application, node: Node) -> None:
    """Let the application keep the versions and indexes of the boards that are read."""
    versions = app[VERSIONS] = BoardVersions()
    with_boards = app[WITH_BOARDS] = ProjectsWithBoards()
    indexed = app[INDEXED] = IndexedBoards()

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

    node.on_applied.append(note)


@routes.get("/board")
async def get_board(request: web.Request) -> web.Response:
    """What has changed on a board since the version `since`; the whole board if this node does not know it."""
    project = await project_with_tasks(request)
    since, council = request.query.get("since", ""), council_of(request.app[NODE], project)
    pieces = changes(request.app[VERSIONS], project, council, since, provenance(request))
    return responses.record(sliced(request.app[NODE].clock, pieces))


@routes.get("/board/excerpt")
async def get_excerpt(request: web.Request) -> web.Response:
    """The tasks listed in `tasks`, the first `each` of every state, and those on which their waits depend."""
    each, names = number(request, "each", 0, EACH_MAX), request.query.get("tasks", "").split(",")
    if len(names) > NAMED_MAX:
        raise Malformed(f"tasks: expected at most {NAMED_MAX} ids, got {len(names)}")
    project = await project_with_tasks(request)
    as_of = provenance(request)
    pieces = excerpt(await snapshot_of(request.app, project), project, names, each, as_of)
    return responses.record(sliced(request.app[NODE].clock, pieces))


async def project_with_tasks(request: web.Request) -> state.Project:
    """As ``project_read``, but it refuses ``@cluster``."""
    return with_tasks(await project_read(request))


def with_tasks(project: state.Project) -> state.Project:
    """The project. Raises Malformed for ``@cluster``."""
    if not isinstance(project.regions, state.ProjectRegions):
        raise Malformed(f"{project.id} has no tasks")
    return project


def council_of(node: Node, project: state.Project, at_ms: int | None = None) -> BoardCouncil | None:
    """Return the council that works on the project's board, as it is now or was at an earlier time."""
    now_ms = node.clock.wall_us() // 1000 if at_ms is None else at_ms
    return describe_council(state.as_project(project.regions), node.machine.registry, now_ms)


async def snapshot_of(app: web.Application, project: state.Project, *, at_ms: int | None = None) -> Snapshot:
    """The project's board with its index; see ``IndexedBoards``. An earlier state has its time, and is not cached."""
    building = app[INDEXED].build_snapshot(project, council_of(app[NODE], project, at_ms), keep=at_ms is None)
    return await in_slices(building, app[NODE].clock.sleep)


async def projects_with_boards(app: web.Application) -> ProjectsWithBoards:
    """The projects that have a board, after some more were examined. A cold node examines none."""
    if app[NODE].health.caught_up:
        await in_slices(app[WITH_BOARDS].scan_next_projects(app[NODE].machine), app[NODE].clock.sleep)
    return app[WITH_BOARDS]


def counts_of(board: Seen) -> dict[str, int]:
    """How many tasks are in each state."""
    return {each: board.count_in(each) for each in LISTED_STATES}


def first_of_each_state(board: Seen, each: int) -> list[str]:
    """At most ``each`` tasks of every state, beginning with the states that need attention."""
    return [name for listed in LISTED_STATES for name in first_in_state(board.tasks, listed, each)]


def changes(
    versions: BoardVersions, project: state.Project, council: BoardCouncil | None, since: str, as_of: dict[str, object]
) -> Iterator[bytes]:
    """The answer to `GET /board`, in pieces. ``as_of`` says who answers."""
    board, known = state.as_project(project.regions).tasks, versions.find(project, since)
    head = {**as_of, "whole": known is None}
    if known is None or known.queue != board.queue:
        head["queue"] = board.queue or state.MergeQueue()
    if known is None or known.usage != board.usage:
        head["usage"] = board.usage or state.ProjectUsage()
    tasks = board.entries.entries() if known is None else board.entries.changes_since(known.entries)
    return _pieces(project, council, head, tasks)


def excerpt(
    snapshot: Snapshot, project: state.Project, names: Sequence[str], each: int, as_of: dict[str, object]
) -> Iterator[bytes]:
    """The answer to `GET /board/excerpt`, in pieces. The snapshot is that of the project as it is given."""
    board, tasks = snapshot.board, snapshot.board.tasks
    shown = list(dict.fromkeys([*(name for name in names if name in tasks), *first_of_each_state(board, each)]))
    numbers = {"counts": counts_of(board), "finished": board.totals.finished, "removed": board.totals.removed}
    head = {**as_of, **numbers, "shown": shown, "queue": snapshot.queue, "usage": snapshot.usage}
    return _pieces(project, board.council, head, _with_related(tasks, shown, index_of(tasks).names(Group.CONFLICTED)))


def _with_related(
    tasks: Mapping[str, state.BoardTask], shown: Sequence[str], conflicted: Sequence[str]
) -> Iterator[tuple[str, state.BoardTask]]:
    """The shown tasks and those that they name, each once. If one has had a conflict, it may wait for any other such
    task, so these count as shown."""
    sent: set[str] = set()
    for name in shown if set(conflicted).isdisjoint(shown) else (*shown, *conflicted):
        task = tasks[name]
        for each in (name, *task.after, *(task.fails_with or ())):
            if each not in sent:
                sent.add(each)
                yield each, tasks[each]


def _pieces(
    project: state.Project,
    council: BoardCouncil | None,
    head: dict[str, object],
    tasks: Iterable[tuple[str, state.BoardTask | None]],
) -> Iterator[bytes]:
    regions, remaining = state.as_project(project.regions), iter(tasks)
    about = {"project": project.id, "version": board_version(project), "hlc_last": regions.hlc_last.hlc}
    always = {
        "rules": regions.tasks.rules,
        "pools": regions.tasks.pools or {},
        **({"council": council} if council else {}),
    }
    yield msgspec.json.encode({**about, **head, **always})[:-1] + b',"tasks":{'
    separator = b""
    while piece := dict(islice(remaining, state.PIECE_ENTRIES)):
        yield separator + msgspec.json.encode(piece)[1:-1]
        separator = b","
    yield b"}}"
