"""Watches the repositories whose briefs get projects of their own, with one poll for each repository.

The services of such a project ask the forge and git all the time. They are suspended once its issue is closed and its
work has ended, until the issue changes or the board has work again. These projects take no ordinary issue, so one that
nobody else takes gets a comment.
"""

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field

from cluster.agents.forges.discovery import TASK_ISSUE_LABEL
from cluster.agents.forges.interface import Forge, ForgeError
from cluster.agents.forges.policy.items import BOARD_BRIEF_LABEL
from cluster.agents.forges.policy.polling import ISSUE_SECONDS_MAX
from cluster.agents.issues.driver import IssueSync
from cluster.agents.issues.policy.status_comment import explain_untaken_issue
from cluster.agents.issues.policy.writes import delete_duplicates
from cluster.agents.issues.reader import IssueReader
from cluster.runtime.clock import Clock
from cluster.runtime.together import cancel_and_wait, run_until_first_ends
from swoosh.client import Board, ClientError
from swoosh.client.tasks import PROGRESS_ONLY_TRANSITIONS, BoardSnapshot
from swoosh.state import TaskState

UNTAKEN_SECONDS = 1.5 * ISSUE_SECONDS_MAX
"""By this time, any project that follows the repository's issues has commented on a new one."""
_IDLE_CHECK_SECONDS = 10.0
_ISSUES_PER_POLL = 3


class RepositoryWatcher:
    """Polls the issues of one repository. It sets the event in ``changed`` for each that may have changed."""

    def __init__(self, forge: Forge, clock: Clock) -> None:
        self._forge = forge
        self._clock = clock
        self._reader = IssueReader(forge, clock, BOARD_BRIEF_LABEL, TASK_ISSUE_LABEL)
        self._labelled_at: dict[int, float] = {}
        self.changed: dict[int, asyncio.Event] = {}

    async def run(self) -> None:
        """Poll until this is cancelled."""
        while True:
            with suppress(ForgeError):  # the services of any open brief get the same error, and report it
                await self._poll_issues()
            await self._clock.sleep(ISSUE_SECONDS_MAX)

    async def _poll_issues(self) -> None:
        now = self._clock.monotonic()
        for number, is_labelled in (await self._reader.poll_changed_issues([])).items():
            if number in self.changed:
                self.changed[number].set()
            elif is_labelled:
                self._labelled_at.setdefault(number, now)
        for number in [each for each, at in self._labelled_at.items() if now >= at + UNTAKEN_SECONDS][
            :_ISSUES_PER_POLL
        ]:
            del self._labelled_at[number]
            try:
                await self._comment_if_untaken(number)
            except ForgeError:
                self._labelled_at[number] = self._clock.monotonic()
                raise

    async def _comment_if_untaken(self, number: int) -> None:
        if view := await self._reader.read_issue_view(number, None):
            for comment in explain_untaken_issue(view):
                await self._forge.comment_on_issue(number, comment.text)
            for duplicate in delete_duplicates(view):
                await self._forge.delete_issue_comment(number, duplicate.comment.id)


@dataclass(slots=True)
class _Suspension:
    """Signals the start and the end of the next time in which a project's services do not run."""

    began: asyncio.Event = field(default_factory=asyncio.Event)
    ended: asyncio.Event = field(default_factory=asyncio.Event)


class ClosedBriefSuspender:
    """Suspends the services of a helper's projects whose briefs are closed."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._watchers: dict[str, RepositoryWatcher] = {}
        self._suspensions: defaultdict[str, _Suspension] = defaultdict(_Suspension)
        self._running: dict[str | RepositoryWatcher, asyncio.Future[None]] = {}

    def watch(self, board: Board, sync: IssueSync, forge: Forge, repository: str, number: int) -> None:
        """Suspend the project of ``board`` when its ``sync`` has come to rest at the issue ``number``."""
        watcher = self._watchers.setdefault(repository, RepositoryWatcher(forge, self._clock))
        if watcher not in self._running or self._running[watcher].done():
            self._running[watcher] = asyncio.ensure_future(watcher.run())
        if earlier := self._running.get(board.project):
            earlier.cancel()
        changed = watcher.changed[number] = asyncio.Event()
        self._running[board.project] = asyncio.ensure_future(self._suspend_when_idle(board, sync, changed))

    async def run_service(self, project: str, run: Callable[[], Awaitable[None]]) -> None:
        """Run a service of ``project`` until it returns. Cancel it for each suspension, and then start it again."""
        while True:
            suspension = self._suspensions[project]
            if not suspension.began.is_set():
                await run_until_first_ends(run(), suspension.began.wait())
            if not suspension.began.is_set():
                return
            await suspension.ended.wait()

    async def close(self) -> None:
        """Stop watching."""
        await cancel_and_wait(list(self._running.values()))

    async def _suspend_when_idle(self, board: Board, sync: IssueSync, changed: asyncio.Event) -> None:
        while True:
            await self._clock.sleep(_IDLE_CHECK_SECONDS)
            with suppress(ClientError):
                if sync.is_at_rest and _is_idle(await board.read()):
                    changed.clear()
                    await sync.sync_now()  # it sees any change that the event no longer shows
                    if sync.is_at_rest:
                        break
        self._suspensions[board.project].began.set()
        try:
            await run_until_first_ends(changed.wait(), _wait_for_work(board))
        finally:
            self._suspensions.pop(board.project).ended.set()


async def _wait_for_work(board: Board) -> None:
    with suppress(ClientError):  # the services then find out what has changed
        async for _ in board.changes(*PROGRESS_ONLY_TRANSITIONS):
            if not _is_idle(await board.read()):
                return


def _is_idle(board: BoardSnapshot) -> bool:
    is_in_cycle = board.council is not None and board.council.phase not in ("IDLE", "PLAN")
    return not is_in_cycle and all(
        (task.is_finished or task.state == TaskState.STUCK) and not task.open_pull_request
        for task in board.tasks.values()
    )
