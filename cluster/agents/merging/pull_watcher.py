"""Follows the pull requests that the log has recorded, and carries out what policy/forge/pulls.py decides.

It runs beside the deliveries, so a slow check delays neither feedback nor the report of a merge. What it remembers of
a request only tells whether something may be due. Before each action, it reads the board and then the request again.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial

from cluster.agents.forges.interface import Forbidden, Forge, ForgeUnusable
from cluster.agents.git.branches import task_branch
from cluster.agents.interfaces import RepositoryError
from cluster.agents.merging.base_branch import BaseBranch
from cluster.agents.merging.interfaces import MergeRepository
from cluster.agents.merging.log import NotRecorded
from cluster.agents.merging.notes import Notes
from cluster.agents.merging.pull_authors import close_with_notice, is_from_stranger
from cluster.agents.merging.pull_log import PullLog
from cluster.agents.merging.pull_reader import PullReader
from cluster.agents.policy.forge import description, polling, pulls
from cluster.agents.policy.forge.comments import marked
from cluster.agents.policy.forge.items import Pull
from cluster.agents.policy.forge.pulls import Action, Close, Post, Record, ReportMerge, Request
from cluster.runtime.clock import Bell, Clock
from swoosh.client import Board, Unavailable
from swoosh.client.tasks import Seen
from swoosh.state import BoardTask, Delivery, PullState, TaskState

MERGE_SECONDS = 300.0
"""How long the report of a merge waits for the remote to show it. After that, the base branch was rewritten."""
RETRY_SECONDS = 30.0
"""How soon a request that could not be followed is tried again."""
_ACTIONS_MAX = 16
"""For one task in one pass, so that a forge which never shows a change holds up no other task."""
_FORGE, _CLUSTER = "the forge", "the cluster"
_FOLLOWED_AGAIN = "pull requests are followed again"


class PullWatcher:
    """Watches the pull requests of one project for one helper."""

    def __init__(
        self,
        board: Board,
        forge: Forge,
        repository: MergeRepository,
        base: BaseBranch,
        log: PullLog,
        notes: Notes,
        clock: Clock,
    ) -> None:
        self._board, self._forge, self._repository, self._base = board, forge, repository, base
        self._log, self._notes, self._clock = log, notes, clock
        self._reader = PullReader(forge, repository, clock, self._lacks_right)
        self._bell, self._changed_at = Bell(), clock.monotonic()
        self._settled: dict[str, tuple[BoardTask, Delivery, Request]] = {}
        """For each task, what the policy has last found nothing to do about."""
        self._retry_at: dict[str, float] = {}
        self._merged_since: dict[int, float] = {}
        """When each merge that the remote does not show yet was first seen."""

    def wake(self) -> None:
        """Poll soon and often, because the board has changed."""
        self._changed_at = self._clock.monotonic()
        self._bell.ring()

    async def run(self, on_recovery: Callable[[], None]) -> None:
        """Watch for ever. ``on_recovery`` is called when the forge answers again."""
        clock = self._clock
        while True:
            began = clock.monotonic()
            if await self.catch_up():
                on_recovery()
            ended = clock.monotonic()
            await clock.sleep(polling.SECONDS_MIN)
            due = min([ended + polling.poll_seconds(ended - self._changed_at), *self._reader.checks_due_after(began)])
            if self._changed_at <= began and due > clock.monotonic():
                await self._bell.rest(clock, due - clock.monotonic())

    async def catch_up(self) -> bool:
        """Do all that is due now. Troubles are said, not raised. Returns whether one with the forge has ended."""
        try:
            await self._pass()
        except Unavailable as error:
            self._notes.trouble(_CLUSTER, f"pull requests are not followed now: {error}")
        except OSError as error:
            self._notes.trouble(_FORGE, f"pull requests are neither opened nor followed now: {error}")
        else:
            self._notes.trouble_over(_CLUSTER, _FOLLOWED_AGAIN)
            return self._notes.trouble_over(_FORGE, _FOLLOWED_AGAIN)
        return False

    async def _pass(self) -> None:
        board = await self._board.read()
        followed = self._followed(board)
        if await self._reader.poll({task.pull_request.number for task in followed.values() if task.pull_request}):
            self._changed_at = self._clock.monotonic()
        if not self._log.is_chart_too_old and await self._deal_with_unrecorded(board):
            followed = self._followed(board := await self._board.read())
        self._settled = {name: each for name, each in self._settled.items() if name in followed}
        for name, task in followed.items():
            if delivery := self._log.rule(board.rules):
                await self._try(f"the pull request of {name}", partial(self._follow, name, task, delivery))

    def _followed(self, board: Seen) -> dict[str, BoardTask]:
        """The tasks with requests to follow, those that have changed last first."""
        tasks = ((name, self._log.with_request(name, task)) for name, task in board.tasks.items())
        followed = [(name, task) for name, task in tasks if pulls.is_followed(task)]
        return dict(sorted(followed, key=lambda each: -each[1].since_ms))

    async def _try(self, about: str, work: Callable[[], Awaitable[None]]) -> None:
        """Trouble with one request holds up no other."""
        if self._clock.monotonic() < self._retry_at.get(about, 0):
            return
        try:
            await work()
        except ForgeUnusable:
            raise
        except (NotRecorded, RepositoryError, OSError) as error:
            self._retry_at[about] = self._clock.monotonic() + RETRY_SECONDS
            self._notes.trouble(about, f"{about} cannot be followed now: {error}")
        else:
            self._retry_at.pop(about, None)
            self._notes.trouble_over(about, f"{about} is followed again")

    # --- requests that the log does not know --------------------------------------------------------------------------

    async def _deal_with_unrecorded(self, board: Seen) -> bool:
        """Record SWOOSH's open requests for tasks that have none, and close the others. True if there were any."""
        found = False
        for pull in self._reader.open_pulls:
            name = pull.branch.removeprefix(task_branch(""))
            if (task := board.tasks.get(name)) and pulls.for_unrecorded(name, task, pull, board.rules.base):
                await self._try(pull.url, partial(self._record_or_close, name, pull.number))
                found = True
        return found

    async def _record_or_close(self, name: str, number: int) -> None:
        pull, board = await self._reader.fresh(number), await self._board.read()
        task = board.tasks[name]
        match pull and pulls.for_unrecorded(name, task, pull, board.rules.base):
            case Record() if pull and await is_from_stranger(self._forge, pull):
                await close_with_notice(self._forge, pull, description.stranger_notice())
            case Record() as record if pull:
                await self._log.delivered(name, task, number, pull.url, record)
            case Close() if pull and task.pull_request:
                if (await self._forge.pull(task.pull_request.number)).state != PullState.CLOSED:  # else it is the next
                    await close_with_notice(self._forge, pull, description.duplicate_notice(task.pull_request))

    # --- recorded requests --------------------------------------------------------------------------------------------

    async def _follow(self, name: str, task: BoardTask, delivery: Delivery) -> None:
        assert task.pull_request, "it is followed"
        is_over = task.state == TaskState.DROPPED and not task.open_pull_request
        if is_over and not self._reader.is_listed(task.pull_request.number):
            return
        request = await self._read(name, task, fresh=False)
        if self._settled.get(name) == (task, delivery, request):
            return
        if pulls.decide(task, delivery, request) is None:
            self._settled[name] = task, delivery, request
            return
        for _ in range(_ACTIONS_MAX):
            task = self._log.with_request(name, (await self._board.read()).tasks[name])
            if not pulls.is_followed(task):
                return
            request = await self._read(name, task, fresh=True)
            action = pulls.decide(task, delivery, request)
            if action is None or not await self._act(name, task, request.pull, action):
                return

    async def _read(self, name: str, task: BoardTask, *, fresh: bool) -> Request:
        return await self._reader.read(name, task, fresh=fresh, with_feedback=not self._log.is_chart_too_old)

    async def _act(self, name: str, task: BoardTask, pull: Pull, action: Action) -> bool:
        """Carry out an action. Returns False if the task must wait for the next pass."""
        match action:
            case Record():
                await self._log.delivered(name, task, pull.number, pull.url, action)
            case ReportMerge():
                return await self._report_merge(name, task, pull)
            case Post(marker, text):
                if not await self._log.may_post(name, task, marker):
                    return False
                try:
                    await self._forge.comment_on_pull(pull.number, marked(marker, text))
                except Forbidden as error:
                    self._lacks_right(error)
                self._reader.note_posted(pull.number, marker)
            case Close():
                await self._forge.close_pull(pull.number)
                self._notes.say(f"{name} was dropped, so its pull request is closed: {pull.url}")
            case _:
                is_taken = await self._log.take(name, task, self._forge.kind, action)
                if is_taken and (told := pulls.told(name, action, pull)):
                    self._notes.news(told)
        return True

    async def _report_merge(self, name: str, task: BoardTask, pull: Pull) -> bool:
        """Tasks that wait for this one begin at once, so the base branch must show the merge first."""
        assert task.pull_request, "it is followed"
        repository, now = self._repository, self._clock.monotonic()
        merged, base = pull.merged or pull.head or task.pull_request.commit, await self._base.read()
        is_shown = pull.base != base.branch or await repository.contains(base.tip, merged)
        if not is_shown and now < self._merged_since.setdefault(pull.number, now) + MERGE_SECONDS:
            return False
        with suppress(RepositoryError):
            if pull.head and await repository.has(pull.head):
                await repository.forget([name], pull.head)
        if await self._log.merged(name, task, pull.number, merged) and not task.is_delivered:
            self._notes.say(f"{name} was merged at {pull.url}, without any work that was done on it since its delivery")
        self._merged_since.pop(pull.number, None)
        return True

    def _lacks_right(self, error: Forbidden) -> None:
        self._notes.warn_once("rights", f"some feedback at pull requests is neither read nor answered: {error}")
