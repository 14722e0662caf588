"""Follows the pull requests that the log has recorded, and carries out what policy/decision.py decides.

It runs beside the deliveries, so a slow check delays neither feedback nor the report of a merge. What it remembers of
a request only tells whether something may be due. Before each action, it reads the board and then the request again.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial

from cluster.agents.compatibility.merger_board import MergerBoard
from cluster.agents.forges.interface import Forbidden, Forge, ForgeUnusable
from cluster.agents.forges.policy import polling
from cluster.agents.forges.policy.comments import add_marker
from cluster.agents.forges.policy.items import ForgePull
from cluster.agents.git.branches import task_branch
from cluster.agents.interfaces import RepositoryError
from cluster.agents.merging.interfaces import MergeRepository
from cluster.agents.merging.log import NotRecorded
from cluster.agents.merging.messages import MergeMessageWriter
from cluster.agents.merging.notes import MergerReporter
from cluster.agents.policy.merging.problems import Problem
from cluster.agents.policy.merging.target import Target
from cluster.agents.policy.tasks.unmerged_dependencies import recorded_dependencies
from cluster.agents.pull_requests.authors import close_with_notice, is_from_stranger
from cluster.agents.pull_requests.base_branch import BaseBranch, contains_delivered_change
from cluster.agents.pull_requests.forge_merges import PullMerges, unrecorded_delivery
from cluster.agents.pull_requests.log import PullLog
from cluster.agents.pull_requests.policy import blockers, decision, description
from cluster.agents.pull_requests.policy.blockers import Blockers
from cluster.agents.pull_requests.policy.decision import (
    Action,
    Close,
    Decline,
    Post,
    Record,
    Reopen,
    ReportMerge,
    Request,
)
from cluster.agents.pull_requests.reader import PullReader
from cluster.runtime.clock import Bell, Clock
from swoosh.client import Unavailable
from swoosh.client.tasks import Seen
from swoosh.state import (
    BoardTask,
    Delivery,
    MergeQueue,
    MergeWarning,
    PullState,
    TaskState,
)

MERGE_SECONDS = 300.0
"""How long the report of a merge waits for the remote to show it. After that, the base branch was rewritten."""
RETRY_SECONDS = 30.0
"""How soon a request that could not be followed is tried again."""
_ACTIONS_MAX = 16
"""For one task in one pass, so that a forge which never shows a change holds up no other task."""


class PullWatcher:
    """Watches the pull requests of one project for one helper."""

    def __init__(
        self,
        board: MergerBoard,
        forge: Forge,
        repository: MergeRepository,
        base: BaseBranch,
        log: PullLog,
        messages: MergeMessageWriter,
        notes: MergerReporter,
        clock: Clock,
    ) -> None:
        self._board, self._forge, self._repository, self._base = board, forge, repository, base
        self._log, self._notes, self._warnings, self._clock = log, notes, notes.warnings, clock
        self._reader = PullReader(forge, repository, clock, self._warn_of_rights)
        self._merges = PullMerges(repository, log, messages, self._warnings, self._reader.is_base)
        self._bell, self._changed_at = Bell(), clock.monotonic()
        self._settled: dict[str, tuple[BoardTask, Delivery, Request]] = {}
        """For each task, what the policy has last found nothing to do about."""
        self._failed: dict[int, tuple[str, float]] = {}
        """For each request that could not be followed: its task, and when it is tried again."""
        self._blocked: dict[str, Blockers] = {}
        """By task, what blocked each request when it was last read."""
        self._blocked_warnings: set[tuple[str, str]] = set()
        self._is_cluster_away = self._has_asked_for_rules = False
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
        """Do all that is due now. Errors become warnings. Returns whether the forge answers again after one."""
        try:
            board, queue = await self._board.read_with_queue()
            try:
                await self._pass(board, queue)
                has_recovered = self._warnings.clear(Problem.FORGE_UNAVAILABLE)
            except OSError as error:
                why = f"pull requests are neither opened nor followed now: {error}"
                self._warnings.warn(MergeWarning(Problem.FORGE_UNAVAILABLE, why))
                has_recovered = self._is_cluster_away = False
            await self._warnings.record(queue)
        except Unavailable as error:
            if not self._is_cluster_away:
                self._notes.notify(f"pull requests are not followed now: {error}")
            self._is_cluster_away = True
            return False
        if has_recovered or self._is_cluster_away:
            self._notes.notify("pull requests are followed again")
        self._is_cluster_away = False
        return has_recovered

    async def _pass(self, board: Seen, queue: MergeQueue) -> None:
        followed = _followed(board)
        numbers = {task.pull_request.number for task in followed.values() if task.pull_request}
        if await self._reader.poll(numbers):
            self._changed_at = self._clock.monotonic()
        numbers |= {each.number for each in self._reader.open_pulls}
        self._failed = {number: each for number, each in self._failed.items() if number in numbers}
        if self._board.takes_feedback and await self._deal_with_unrecorded(board):
            followed = _followed(board := await self._board.read())
        self._settled = {name: each for name, each in self._settled.items() if name in followed}
        for name, task in followed.items():
            if board.rules.delivery and task.pull_request:
                await self._try(name, task.pull_request.number, partial(self._follow, name, task, board.rules.delivery))
        warned = {each.task for each in queue.warnings or () if each.code == Problem.PULL_REQUEST_ERROR}
        for name in warned - {name for name, _ in self._failed.values()}:
            self._warnings.clear(Problem.PULL_REQUEST_ERROR, name)
        self._blocked = {name: each for name, each in self._blocked.items() if name in followed}
        self._warn_of_blockers(queue)
        if followed and not self._has_asked_for_rules:
            if unread := await self._reader.unread_rules(board.rules.base):
                self._warnings.warn(MergeWarning(Problem.RULES_UNREAD, unread.message))
            self._has_asked_for_rules = True

    def _warn_of_blockers(self, queue: MergeQueue) -> None:
        due = {each.key: each for each in blockers.warnings(self._blocked)}
        recorded = {each.key for each in queue.warnings or () if each.code in blockers.CODES}
        for code, name in (recorded | self._blocked_warnings) - due.keys():
            self._warnings.clear(Problem(code), name)
        for each in due.values():
            self._warnings.warn(each, about=each.text)
        self._blocked_warnings = set(due)

    async def _try(self, name: str, number: int, work: Callable[[], Awaitable[None]]) -> None:
        """Trouble with one request holds up no other."""
        if number in self._failed and self._clock.monotonic() < self._failed[number][1]:
            return
        try:
            await work()
        except ForgeUnusable:
            raise
        except (NotRecorded, RepositoryError, OSError) as error:
            self._failed[number] = name, self._clock.monotonic() + RETRY_SECONDS
            why = f"the pull request of {name} cannot be followed now: {error}"
            self._warnings.warn(MergeWarning(Problem.PULL_REQUEST_ERROR, why, task=name))
        else:
            if self._failed.pop(number, None) and self._warnings.clear(Problem.PULL_REQUEST_ERROR, name):
                self._notes.notify(f"the pull request of {name} is followed again")

    # --- requests that the log does not know --------------------------------------------------------------------------

    async def _deal_with_unrecorded(self, board: Seen) -> bool:
        """Record SWOOSH's open requests for tasks that have none, and close the others. True if there were any."""
        found = False
        for pull in self._reader.open_pulls:
            name = pull.branch.removeprefix(task_branch(""))
            if (task := board.tasks.get(name)) and decision.for_unrecorded(name, task, pull, board.rules.base):
                await self._try(name, pull.number, partial(self._record_or_close, name, pull.number))
                found = True
        return found

    async def _record_or_close(self, name: str, number: int) -> None:
        pull, board = await self._reader.fresh(number), await self._board.read()
        task = board.tasks[name]
        match pull and decision.for_unrecorded(name, task, pull, board.rules.base):
            case Record() if pull and await is_from_stranger(self._forge, pull):
                await close_with_notice(self._forge, pull, description.stranger_notice())
            case Record() as record if pull:
                await self._log.delivered(name, number, pull.url, record)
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
        if decision.decide(task, delivery, request) is None:
            self._settled[name] = task, delivery, request
            return
        for _ in range(_ACTIONS_MAX):
            task = (await self._board.read()).tasks[name]
            if not decision.is_followed(task):
                return
            request = await self._read(name, task, fresh=True)
            action = decision.decide(task, delivery, request)
            if action is None or not await self._act(name, task, request.pull, action):
                return

    async def _read(self, name: str, task: BoardTask, *, fresh: bool) -> Request:
        """Read a task's request, and note what blocks it."""
        request = await self._reader.read(name, task, fresh=fresh, with_feedback=self._board.takes_feedback)
        if (record := task.pull_request) and record.commit != task.commit and request.pull.head != record.pushed:
            request = replace(request, unrecorded=await unrecorded_delivery(self._repository, name, task, request.pull))
        if found := blockers.blockers_of(task, request):
            self._blocked[name] = found
        else:
            self._blocked.pop(name, None)
        return request

    async def _act(self, name: str, task: BoardTask, pull: ForgePull, action: Action) -> bool:
        """Carry out an action. Returns False if the task must wait for the next pass."""
        match action:
            case Record():
                await self._log.delivered(name, pull.number, pull.url, action)
            case ReportMerge():
                return await self._report_merge(name, task, pull)
            case Post(marker, text):
                if not await self._log.claim_comment(name, task, marker):
                    return False
                try:
                    await self._forge.comment_on_pull(pull.number, add_marker(marker, text))
                except Forbidden as error:
                    self._warn_of_rights(error)
                self._reader.note_posted(pull.number, marker)
            case Close():
                await self._close(name, task, pull)
            case Decline() | Reopen() if task.is_delivered and await self._report_if_on_base_branch(name, task):
                pass
            case _:
                is_taken = await self._log.take(name, task, self._forge.kind, action)
                if is_taken and (told := decision.told(name, action, pull)):
                    self._notes.report_event(told)
        return True

    async def _close(self, name: str, task: BoardTask, pull: ForgePull) -> None:
        assert task.pull_request, "it is followed"
        await self._forge.close_pull(pull.number)
        why = f"{name} was dropped"
        if task.state == TaskState.MERGED:
            why = f"the base branch already has the work on {name}"
            await self._merges.delete_branches(name, [task.pull_request.pushed, task.commit])
        self._notes.notify(f"{why}, so its pull request is closed: {pull.url}")

    async def _report_if_on_base_branch(self, name: str, task: BoardTask) -> bool:
        """Whether the base branch has the change of a closed request. Bots such as bors push a squash, and close."""
        base = await self._base.sync()
        if not await contains_delivered_change(self._repository, base, name, task):
            return False
        await self._report_dependencies(name, task, base, base.tip)
        await self._log.merged_otherwise(name, task, base.tip)
        return True

    async def _report_dependencies(self, name: str, task: BoardTask, base: Target, merged: str) -> None:
        if recorded_dependencies(task):
            await self._merges.report_dependencies(name, (await self._board.read()).tasks, base, merged)

    async def _report_merge(self, name: str, task: BoardTask, pull: ForgePull) -> bool:
        """Tasks that wait for this one begin at once, so the base branch must show the merge first."""
        assert task.pull_request, "it is followed"
        repository, now = self._repository, self._clock.monotonic()
        merged, base = pull.merged or pull.head or task.pull_request.pushed, await self._base.sync()
        is_shown = pull.base != base.branch or await repository.contains(base.tip, merged)
        if not is_shown and now < self._merged_since.setdefault(pull.number, now) + MERGE_SECONDS:
            return False
        if is_shown and pull.base == base.branch:
            await self._report_dependencies(name, task, base, merged)
        await self._merges.report(name, task, pull, base, merged)
        self._merged_since.pop(pull.number, None)
        return True

    def _warn_of_rights(self, error: Forbidden) -> None:
        why = f"some feedback at pull requests is neither read nor answered: {error}"
        self._warnings.warn(MergeWarning(Problem.FORGE_RIGHTS, why))


def _followed(board: Seen) -> dict[str, BoardTask]:
    """The tasks with requests to follow, those that have changed last first."""
    followed = [(name, task) for name, task in board.tasks.items() if decision.is_followed(task)]
    return dict(sorted(followed, key=lambda each: -each[1].since_ms))
