"""Reads of a board that cost less than all of it: `GET /board` for its changes, `GET /board/excerpt` for a few tasks.

Tasks, rules and queue have the same form as in `GET /state`, and a long answer is written in slices as it is there.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import islice

import msgspec
from aiohttp import web

from cluster.http import responses
from cluster.http.request import NODE, number, project_read, provenance
from cluster.http.state import sliced
from cluster.node.boards import BoardVersions, TaskLists, version_of
from cluster.node.node import Node
from swoosh import state
from swoosh.errors import Malformed
from swoosh.machine import Applied

routes = web.RouteTableDef()

EACH_MAX = NAMED_MAX = 1_000
VERSIONS = web.AppKey("board_versions", BoardVersions)
LISTS = web.AppKey("task_lists", dict[str, TaskLists])
"""By project."""


def follow(app: web.Application, node: Node) -> None:
    """Let the application keep the versions and lists of the boards that are read."""
    versions = app[VERSIONS] = BoardVersions()
    app[LISTS] = {}

    def note(applied: Applied) -> None:
        for record, _ in applied.records:
            if versions.follows(record.project) and (project := node.machine.project(record.project)):
                versions.note(project)

    node.on_applied.append(note)


@routes.get("/board")
async def get_board(request: web.Request) -> web.Response:
    """What has changed on a board since the version `since`; the whole board if this node does not know it."""
    project = await project_with_tasks(request)
    pieces = changes(request.app[VERSIONS], project, request.query.get("since", ""), provenance(request))
    return responses.record(sliced(request.app[NODE].clock, pieces))


@routes.get("/board/excerpt")
async def get_excerpt(request: web.Request) -> web.Response:
    """The tasks listed in `tasks`, the first `each` of every state, and those on which their waits depend."""
    each, names = number(request, "each", 0, EACH_MAX), request.query.get("tasks", "").split(",")
    if len(names) > NAMED_MAX:
        raise Malformed(f"tasks: expected at most {NAMED_MAX} ids, got {len(names)}")
    project = await project_with_tasks(request)
    pieces = excerpt(await task_lists(request, project), project, names, each, provenance(request))
    return responses.record(sliced(request.app[NODE].clock, pieces))


async def project_with_tasks(request: web.Request) -> state.Project:
    """As ``project_read``, but it refuses ``@cluster``."""
    project = await project_read(request)
    if not isinstance(project.regions, state.ProjectRegions):
        raise Malformed(f"{project.id} has no tasks")
    return project


async def task_lists(request: web.Request, project: state.Project) -> TaskLists:
    """The lists of the project's board. They hold until the caller next waits."""
    lists = request.app[LISTS].pop(project.id, None) or TaskLists()  # no other request may see them half updated
    for _ in lists.update(state.as_project(project.regions).tasks.entries):
        await request.app[NODE].clock.sleep(0)
    request.app[LISTS][project.id] = lists
    return lists


def changes(versions: BoardVersions, project: state.Project, since: str, as_of: dict[str, object]) -> Iterator[bytes]:
    """The answer to `GET /board`, in pieces. ``as_of`` says who answers."""
    board, known = state.as_project(project.regions).tasks, versions.find(project, since)
    head = {**as_of, "whole": known is None}
    if known is None or known.queue != board.queue:
        head["queue"] = board.queue or state.MergeQueue()
    if known is None or known.usage != board.usage:
        head["usage"] = board.usage or state.ProjectUsage()
    return _pieces(
        project, head, board.entries.entries() if known is None else board.entries.changes_since(known.entries)
    )


def excerpt(
    lists: TaskLists, project: state.Project, names: Sequence[str], each: int, as_of: dict[str, object]
) -> Iterator[bytes]:
    """The answer to `GET /board/excerpt`, in pieces. ``lists`` are those of the project as it is given."""
    board = state.as_project(project.regions).tasks
    tasks = board.entries
    shown = list(dict.fromkeys([*(name for name in names if name in tasks), *lists.first(each)]))
    numbers = {"counts": lists.counts, "finished": lists.finished}
    beside = {"queue": board.queue or state.MergeQueue(), "usage": board.usage or state.ProjectUsage()}
    head = {**as_of, **numbers, "shown": shown, **beside}
    return _pieces(project, head, _with_related(tasks, shown, sorted(lists.conflicted)))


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
    project: state.Project, head: dict[str, object], tasks: Iterable[tuple[str, state.BoardTask | None]]
) -> Iterator[bytes]:
    regions, remaining = state.as_project(project.regions), iter(tasks)
    about = {"project": project.id, "version": version_of(project), "hlc_last": regions.hlc_last.hlc}
    yield msgspec.json.encode({**about, **head, "rules": regions.tasks.rules})[:-1] + b',"tasks":{'
    separator = b""
    while piece := dict(islice(remaining, state.PIECE_ENTRIES)):
        yield separator + msgspec.json.encode(piece)[1:-1]
        separator = b","
    yield b"}}"
