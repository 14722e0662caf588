"""Reads pull requests for the watcher, and remembers them, so that only what has changed costs requests."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass, replace
from typing import TypeVar

from cluster.agents.credentials import CREDENTIALS
from cluster.agents.forges.interface import Forbidden, Forge, ForgeError, ForgeUnusable, NotFound
from cluster.agents.forges.policy.branch_rules import RulesForbidden
from cluster.agents.forges.policy.items import ForgeCheck, ForgeConversation, ForgePull, ForgeReviews
from cluster.agents.git.branches import task_branch
from cluster.agents.merging.interfaces import MergeRepository
from cluster.agents.policy.scrubbing import Scrubber
from cluster.agents.pull_requests.forge_checks import PullChecks
from cluster.agents.pull_requests.policy import check_polling, feedback
from cluster.agents.pull_requests.policy.checks import Standing, has_trouble
from cluster.agents.pull_requests.policy.decision import Request
from cluster.agents.pull_requests.policy.feedback import Discussion
from cluster.runtime.clock import Clock
from swoosh.state import BoardTask, PullRequest, PullState

FULL_LIST_SECONDS = 3_600.0
"""How often all open requests are listed. No list of changes tells of one that was deleted."""
_OURS = task_branch("")

T = TypeVar("T")


@dataclass(slots=True)
class _Known:
    """A request as it was last read, while the log had the submission ``commit`` for it.

    Unless it ``is_whole``, the token has lacked a right. It is then read again at its turn. ``checks`` are all those
    of its head.
    """

    request: Request
    commit: str
    head_since: float
    checks_read_at: float
    is_whole: bool
    checks: list[ForgeCheck]

    @property
    def checks_due_at(self) -> float | None:
        age = self.checks_read_at - self.head_since
        seconds = check_polling.seconds_to_next_read(age, self.checks)
        return None if seconds is None or self.request.pull.state != PullState.OPEN else self.checks_read_at + seconds


class PullReader:
    """The pull requests from tasks' branches. Every method that reads may raise ``ForgeError``.

    Args:
        lacks_right: is told when the token may not read a part of a request. The other parts are still read.
    """

    def __init__(
        self, forge: Forge, repository: MergeRepository, clock: Clock, lacks_right: Callable[[Forbidden], None]
    ) -> None:
        self._forge, self._repository, self._clock, self._lacks_right = forge, repository, clock, lacks_right
        self._started_ms = clock.wall_us() // 1000
        self._pulls: dict[int, ForgePull] = {}
        self._bases: dict[int, str] = {}
        """For each open request that goes to a task's branch, whoever has opened it: that branch."""
        self._known: dict[int, _Known] = {}
        self._since_ms: int | None = None
        self._full_list_at = self._sweep_at = clock.monotonic()
        self._in_turn: int | None = None
        """The request whose turn it is to have its checks read."""
        self._refusals = 0
        self._checks = PullChecks(forge, repository, clock, lambda commit: self._part(forge.checks(commit), []))

    @property
    def open_pulls(self) -> list[ForgePull]:
        """The open requests from this repository's task branches, as they were last listed."""
        return [each for each in self._pulls.values() if each.state == PullState.OPEN]

    def is_base(self, branch: str) -> bool:
        """Whether an open request goes to this branch of a task."""
        return branch in self._bases.values()

    def checks_due_after(self, time: float) -> list[float]:
        """When the checks of new commits should be read. One that was due before could not be, and is in no hurry."""
        return [due for each in self._known.values() if (due := each.checks_due_at) and due > time]

    async def poll(self, followed: Collection[int]) -> bool:
        """Ask which requests have changed. Returns whether one from a task's branch has."""
        now, before = self._clock.monotonic(), dict(self._pulls)
        self._known = {number: each for number, each in self._known.items() if number in followed}
        self._checks.keep_only([each.head for each in self.open_pulls])
        listed = [] if self._since_ms is None else await self._forge.list_changed_pulls(self._since_ms)
        since_ms = max([self._since_ms or 0, *(each.updated_ms for each in listed)])
        self._keep(listed)
        if self._since_ms is None or now >= self._full_list_at:
            listed = await self._forge.list_open_pulls()
            self._pulls = {n: each for n, each in self._pulls.items() if n in followed and each.state != PullState.OPEN}
            self._keep(listed)
            self._full_list_at = now + FULL_LIST_SECONDS
        self._since_ms = max((each.updated_ms for each in listed), default=None) if self._since_ms is None else since_ms
        if now >= self._sweep_at:
            still_open = [number for number, each in self._known.items() if each.request.pull.state == PullState.OPEN]
            self._in_turn = min(still_open, key=lambda number: self._known[number].checks_read_at, default=None)
            self._sweep_at = now + check_polling.SWEEP_SECONDS
        return any(number not in before or _version(before[number]) != _version(p) for number, p in self._pulls.items())

    async def unread_rules(self, branch: str) -> RulesForbidden | None:
        """Which rules of a base branch the token may not read. A failure to find that out holds up no feedback."""
        try:
            return (await self._checks.rules(branch)).forbidden
        except ForgeUnusable:
            raise
        except ForgeError:
            return None

    def is_listed(self, number: int) -> bool:
        """Whether a request was open or has changed since this helper started."""
        return number in self._pulls

    async def read(self, name: str, task: BoardTask, *, fresh: bool, with_feedback: bool) -> Request:
        """A task's recorded request. Unless it must be ``fresh``, the last poll says whether it has changed.

        A forge may show a new comment before it counts the request as changed.
        """
        record = task.pull_request
        assert record, "only a recorded request is read"
        known = self._known.get(record.number)
        is_outdated = record.number not in self._pulls or (known and known.commit != record.commit)
        if (fresh or is_outdated) and not await self.fresh(record.number):
            self._pulls[record.number] = _deleted(name, record)
        pull = self._pulls[record.number]
        if not with_feedback or pull.state == PullState.MERGED:
            self._known.pop(record.number, None)
            return Request(pull, Discussion())
        now = self._clock.monotonic()
        is_in_turn, refusals = record.number == self._in_turn, self._refusals
        if is_in_turn:
            self._in_turn = None
        is_current = known and (known.commit, _version(known.request.pull)) == (record.commit, _version(pull))
        if known and is_current and not fresh and (known.is_whole or not is_in_turn):
            discussion = known.request.discussion
            if is_in_turn and pull.state == PullState.OPEN:  # a merge queue may act without changing the request's time
                discussion = await self._with_events(discussion, pull)
            if is_in_turn or now >= (known.checks_due_at or float("inf")):
                known.checks_read_at = now
                known.checks = await self._checks_of(pull, task)
            discussion = await self._with_standing(discussion, pull, task, known.checks, fresh=False)
            known.request = replace(known.request, discussion=discussion)
            return known.request
        discussion, checks = await self._discussion(pull), await self._checks_of(pull, task)
        discussion = await self._with_standing(discussion, pull, task, checks, fresh=fresh)
        if known:
            since = known.head_since if known.request.pull.head == pull.head else now
        elif task.since_ms >= self._started_ms:
            since = now
        else:
            since = now - check_polling.age_at_first_sight(checks, self._clock.wall_us() // 1000)
        request = Request(pull, discussion, known.request.posted if known else frozenset())
        self._known[record.number] = _Known(request, record.commit, since, now, self._refusals == refusals, checks)
        return request

    async def fresh(self, number: int) -> ForgePull | None:
        """A request as it is now; None if it was deleted."""
        try:
            pull = self._pulls[number] = await self._forge.pull(number)
        except NotFound:
            self._pulls.pop(number, None)
            return None
        if self._since_ms is None:
            self._since_ms = pull.updated_ms
        return pull

    def note_posted(self, number: int, marker: str) -> None:
        """Remember a comment of this helper, which the forge may show late or not at all."""
        if known := self._known.get(number):
            known.request = replace(known.request, posted=known.request.posted | {marker})

    def _keep(self, listed: list[ForgePull]) -> None:
        for each in listed:
            self._bases.pop(each.number, None)
            if each.state == PullState.OPEN and each.base.startswith(_OURS):
                self._bases[each.number] = each.base
            if each.number in self._pulls or (each.branch.startswith(_OURS) and not each.is_from_fork):
                self._pulls[each.number] = each

    async def _discussion(self, pull: ForgePull) -> Discussion:
        conversation = await self._part(self._forge.read_pull_conversation(pull.number), ForgeConversation())
        reviews = await self._part(self._forge.reviews(pull.number), ForgeReviews())
        writers = feedback.known_writers(reviews)
        for login in sorted(feedback.authors(conversation, reviews)):
            if await self._part(self._forge.has_rights(login), False):
                writers.add(login)
        return Discussion(conversation, reviews, frozenset(writers))

    async def _with_events(self, discussion: Discussion, pull: ForgePull) -> Discussion:
        """Comments stay as they were, since nothing is known about the rights of new authors."""
        now = await self._part(self._forge.read_pull_conversation(pull.number), discussion.conversation)
        return replace(discussion, conversation=replace(discussion.conversation, events=now.events))

    async def _checks_of(self, pull: ForgePull, task: BoardTask) -> list[ForgeCheck]:
        if pull.state != PullState.OPEN or pull.head is None:
            return []
        checks = await self._checks.of(pull.head, seconds=0)
        return [] if has_trouble(checks) and not await self._is_newest(pull, task) else checks

    async def _with_standing(
        self, discussion: Discussion, pull: ForgePull, task: BoardTask, checks: list[ForgeCheck], *, fresh: bool
    ) -> Discussion:
        """The base's checks can change how a request stands while its own stay the same."""
        if not has_trouble(checks):
            return replace(discussion, checks=Standing(), logs={})
        branches = set(map(task_branch, task.after))
        included = [each.head for each in self.open_pulls if each.branch in branches and each.head] if branches else []
        standing, logs = await self._checks.standing(pull, checks, included, fresh=fresh), {}
        for each in feedback.failed_checks(task, standing)[: feedback.LOGS_MAX]:
            logs[each.id] = discussion.logs[each.id] if each.id in discussion.logs else await self._log_of(each)
        return replace(discussion, checks=standing, logs=logs)

    async def _is_newest(self, pull: ForgePull, task: BoardTask) -> bool:
        """For a moment after a push, a forge still names the earlier commit as the request's newest."""
        if task.pull_request and task.pull_request.pushed == pull.head:
            return True
        return (await self._repository.tips(pull.branch)).get(pull.branch) == pull.head

    async def _log_of(self, check: ForgeCheck) -> str:
        """The failure is passed on also if its log cannot be had."""
        try:
            return Scrubber(CREDENTIALS.tokens).scrub(await self._forge.read_check_log(check) or "")
        except ForgeUnusable:
            raise
        except ForgeError:
            return ""

    async def _part(self, reading: Awaitable[T], without: T) -> T:
        try:
            return await reading
        except NotFound:
            return without
        except Forbidden as error:
            self._refusals += 1
            self._lacks_right(error)
            return without


def _deleted(name: str, record: PullRequest) -> ForgePull:
    """A request that was deleted counts as closed."""
    return ForgePull(record.number, record.url, PullState.CLOSED, task_branch(name), "", None, "", "", "", 0)


def _version(pull: ForgePull) -> tuple[object, ...]:
    return pull.updated_ms, pull.state, pull.head
