"""Keeps a client's copy of a board. Each read asks a node for the changes since the copy's version, and applies them.

So a read is linearizable like any other, and a missed event does no harm. A version is the hash of the region Tasks,
which is the same on every node. A node that does not know the version sends the whole board.
"""

import asyncio
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from typing import NamedTuple
from weakref import WeakValueDictionary

import msgspec

from swoosh.board_council import BoardCouncil
from swoosh.client.answers import ClientError, ResponseWithHlc
from swoosh.client.client import Client
from swoosh.client.task_index import IndexedTasks
from swoosh.state import AgentPool, BoardTask, MergeQueue, ProjectHold, ProjectUsage, TaskRules


class VersionedBoard(NamedTuple):
    """Holds one version of a project's board.

    Callers must not modify ``tasks``. The hash ``version`` does not cover ``council`` and the fields after it.
    """

    version: str
    rules: TaskRules
    tasks: IndexedTasks
    queue: MergeQueue
    usage: ProjectUsage
    pools: Mapping[str, AgentPool]
    council: BoardCouncil | None = None
    hold: ProjectHold | None = None
    policy_hash: str | None = None


class _BoardChanges(ResponseWithHlc, frozen=True):
    """Holds the response to ``GET /board``, which has the changes since the version that the client knows.

    A value of None in ``tasks`` means that the task was deleted. A ``queue`` or ``usage`` of None means that it is
    unchanged.
    """

    version: str
    whole: bool
    rules: TaskRules
    tasks: dict[str, BoardTask | None]
    queue: MergeQueue | None = None
    usage: ProjectUsage | None = None
    pools: dict[str, AgentPool] = msgspec.field(default_factory=dict)
    council: BoardCouncil | None = None
    hold: ProjectHold | None = None
    policy_hash: str | None = None


_EMPTY_BOARD = VersionedBoard("", TaskRules(), IndexedTasks.from_tasks({}), MergeQueue(), ProjectUsage(), {})


class _BoardCopy:
    """Holds the version of a board that was read last."""

    latest = _EMPTY_BOARD


_SHARED_COPIES: ContextVar[WeakValueDictionary[str, _BoardCopy] | None] = ContextVar("board copies", default=None)


@contextmanager
def share_board_copies() -> Iterator[None]:
    """Let all caches that read in this block, or in its tasks, keep one copy of each project's board between them.

    Each cache still sends its own requests, so its reads stay linearizable and need its own client's rights. A copy is
    freed with the last cache that uses it.
    """
    token = _SHARED_COPIES.set(WeakValueDictionary())
    try:
        yield
    finally:
        _SHARED_COPIES.reset(token)


class BoardCache:
    """Caches the latest known version of one project's board.

    ``Board`` objects with different signing keys may share one cache.

    The cache makes one request at a time. All callers that arrive while a request is in flight share the next request.
    """

    def __init__(self) -> None:
        self._latest = _EMPTY_BOARD
        self._copy = _BoardCopy()
        self._request: asyncio.Future[ClientError | None] | None = None
        """The request that is under way. Its result is the error with which it has ended, if any."""
        self._begun = self._answered = 0
        """How many requests have begun, and the number of the last one that was answered."""

    async def read(self, client: Client, project: str) -> VersionedBoard:
        """Return the board, including all transitions that were accepted before this call.

        Raises:
            Rejected: there is no such project.
            Unavailable: no node responded in time.
        """
        first_useful = self._begun + 1
        while self._answered < first_useful:
            if self._request is None:
                await self._refresh_board(client, project)
                continue
            is_useful = self._begun >= first_useful
            error = await asyncio.shield(self._request)
            if error is not None and is_useful:
                raise error
        return self._latest

    async def _refresh_board(self, client: Client, project: str) -> None:
        request = self._request = asyncio.get_running_loop().create_future()
        self._begun += 1
        failure = None
        if (shared := _SHARED_COPIES.get()) is not None:
            self._copy = shared.setdefault(project, self._copy)
        try:
            known = self._copy.latest
            query = {"project": project, "since": known.version}
            changes = await client._read_and_observe_hlc(_BoardChanges, "/board", query)
            self._latest = _apply_board_changes(known, changes)
            if changes.version and changes.version == self._copy.latest.version:  # another cache may have been faster
                self._latest = self._latest._replace(tasks=self._copy.latest.tasks)
            self._copy.latest = self._latest
            self._answered = self._begun
        except ClientError as error:
            failure = error
            raise
        finally:  # if this was cancelled, one of those who wait asks again
            self._request = None
            request.set_result(failure)


def _apply_board_changes(known: VersionedBoard, changes: _BoardChanges) -> VersionedBoard:
    base = _EMPTY_BOARD if changes.whole else known
    tasks = _apply_task_changes(base.tasks, changes.tasks) if changes.tasks else base.tasks
    queue = changes.queue or base.queue
    usage = changes.usage or base.usage
    return VersionedBoard(
        changes.version,
        changes.rules,
        tasks,
        queue,
        usage,
        changes.pools,
        changes.council,
        changes.hold,
        changes.policy_hash,
    )


def _apply_task_changes(tasks: IndexedTasks, changes: Mapping[str, BoardTask | None]) -> IndexedTasks:
    changed = sort_by_task_number(changes)
    last = next(reversed(tasks.values())).number if tasks else -1
    keeps_order = all(
        task.number == tasks[name].number if name in tasks else task.number > last for name, task in changed.items()
    )
    if keeps_order and len(changed) == len(changes):
        return tasks.with_changes(changed)
    return IndexedTasks.from_tasks(sort_by_task_number({**tasks, **changes}))


def sort_by_task_number(tasks: Mapping[str, BoardTask | None]) -> dict[str, BoardTask]:
    """Sort the tasks by their numbers, and leave out those that are None."""
    existing = ((name, task) for name, task in tasks.items() if task is not None)
    return dict(sorted(existing, key=lambda item: item[1].number))
