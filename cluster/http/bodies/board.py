"""Encodes a board's changes and excerpts, and pages of a council's tasks."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import partial
from heapq import nsmallest
from itertools import islice

import msgspec

from cluster.common.slices import TASKS_PER_SLICE, Sliced
from cluster.node.boards import BoardVersionCache, get_board_version
from cluster.storage.store import Store
from swoosh import state
from swoosh.board_council import BoardCouncil
from swoosh.catalog import SharedRegistry
from swoosh.client.task_index import STATE_DISPLAY_ORDER, TaskGroup, get_task_index, list_first_tasks_in_state
from swoosh.client.tasks import BoardSnapshot, FullBoardSnapshot
from swoosh.errors import Malformed
from swoosh.state import find_project_hold
from swoosh.status.council_tasks import CouncilTaskLister, CouncilTaskPage
from swoosh.subjects import mark_rules, mark_task


def require_project_can_have_board(project: state.Project) -> state.Project:
    """Return ``project`` unchanged if it can have a task board. Raise Malformed for ``@cluster``, which has no
    tasks.
    """
    if not isinstance(project.regions, state.ProjectRegions):
        raise Malformed(f"{project.id} has no tasks")
    return project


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
    board = state.as_project(project.regions).tasks
    known = versions.find_board_at_version(project, since)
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
    board = snapshot.board
    tasks = snapshot.board.tasks
    shown = list(dict.fromkeys([*(name for name in names if name in tasks), *list_first_tasks_per_state(board, each)]))
    numbers = {
        "counts": count_tasks_by_state(board),
        "finished": board.totals.finished,
        "removed": board.totals.removed,
    }
    head = {**as_of, **numbers, "shown": shown, "queue": snapshot.queue, "usage": snapshot.usage}
    head["seen"] = {name: mark_task(tasks[name]) for name in names if name in tasks}
    head["rules_seen"] = mark_rules(board.rules)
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
    regions = state.as_project(project.regions)
    remaining = iter(tasks)
    about = {"project": project.id, "version": get_board_version(project), "hlc_last": regions.hlc_last.hlc}
    always = {
        "rules": regions.tasks.rules,
        "pools": regions.tasks.pools or {},
        **({"council": council} if council else {}),
        **({"hold": hold} if (hold := find_project_hold(regions)) else {}),
    }
    yield msgspec.json.encode({**about, **head, **always})[:-1] + b',"tasks":{'
    separator = b""
    while piece := dict(islice(remaining, state.ENTRIES_PER_CHUNK)):
        yield separator + msgspec.json.encode(piece)[1:-1]
        separator = b","
    yield b"}}"


def build_council_task_page(
    project: state.Project, registry: SharedRegistry, store: Store, task: str | None, offset: int, limit: int
) -> Sliced[dict[str, object]]:
    """Build the fields of `GET /council/tasks`: one page of a council's tasks, or only ``task``.

    A page has the beginnings of long texts, and a single task has the whole of them.
    """
    regions = state.as_project(project.regions)
    if task is not None:
        tasks = CouncilTaskLister(project.id, regions, registry, partial(store.read_report, project.id))
        names = [task]
    else:
        tasks = CouncilTaskLister(project.id, regions, registry)
        keys = []
        for position, key in enumerate(tasks.iter_sort_keys(), 1):
            if position % TASKS_PER_SLICE == 0:
                yield
            keys.append(key)
        names = [name for _, _, name in nsmallest(offset + limit, keys)[offset:]]
    total = len(regions.execution.tasks) + len(regions.results.entries)
    page = CouncilTaskPage(tuple(filter(None, map(tasks.get, names))), total, regions.results.removed)
    return {"project": project.id, **msgspec.structs.asdict(page)}
