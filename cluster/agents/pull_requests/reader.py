"""Reads pull requests for the watcher, and caches them, so that only changed pull requests cause requests to the
forge.
"""

from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass, replace

from cluster.agents.forges.interface import Forge, ForgeError, ForgeItemNotFound, ForgeUnusable, TokenLacksPermission
from cluster.agents.forges.policy.branch_rules import BranchRulesAccessDenied
from cluster.agents.forges.policy.items import ForgeCheck, ForgeConversation, ForgePull, ForgeReviews
from cluster.agents.git.branches import format_task_branch_name
from cluster.agents.merging.interfaces import MergeRepository
from cluster.agents.policy.scrubbing import SecretScrubber
from cluster.agents.pull_requests.forge_checks import ForgeCheckCache
from cluster.agents.pull_requests.policy import check_polling, feedback
from cluster.agents.pull_requests.policy.checks import UnpassedChecks, has_failed_or_stalled_checks
from cluster.agents.pull_requests.policy.decision import PullSnapshot
from cluster.agents.pull_requests.policy.feedback import PullDiscussion
from cluster.git.credentials import FORGE_CREDENTIALS
from cluster.runtime.clock import Clock
from swoosh.state import BoardTask, PullRequest, PullState

FULL_LIST_INTERVAL_SECONDS = 3_600.0
"""All open pull requests are listed at this interval, because the forge's list of changed pull requests does not
show deleted pull requests.
"""
_TASK_BRANCH_PREFIX = format_task_branch_name("")


@dataclass(slots=True)
class _CachedPull:
    """Holds a pull request as it was last read from the forge.

    ``commit`` is the submission that the log recorded for it at that time. ``checks`` are all CI checks of its head
    commit, and ``head_since`` is when that commit, the title or the description last changed.
    ``is_whole`` is false if the token could not read some part. The pull request is then read again at its next
    turn in the rotation.
    """

    request: PullSnapshot
    commit: str
    head_since: float
    checks_read_at: float
    is_whole: bool
    checks: list[ForgeCheck]

    @property
    def checks_due_at(self) -> float | None:
        age = self.checks_read_at - self.head_since
        seconds = check_polling.compute_check_poll_delay_seconds(age, self.checks)
        return None if seconds is None or self.request.pull.state != PullState.OPEN else self.checks_read_at + seconds


class CachingPullReader:
    """Reads and caches the pull requests from the branches of tasks. Every method that reads may raise ``ForgeError``.

    Args:
        lacks_right: This function is called if the token may not read a part of a pull request. The rest is still read.
    """

    def __init__(
        self,
        forge: Forge,
        repository: MergeRepository,
        clock: Clock,
        lacks_right: Callable[[TokenLacksPermission], None],
    ) -> None:
        self._forge = forge
        self._repository = repository
        self._clock = clock
        self._lacks_right = lacks_right
        self._started_ms = clock.wall_us() // 1000
        self._pulls: dict[int, ForgePull] = {}
        self._bases: dict[int, str] = {}
        """For each open request that goes to a task's branch, whoever has opened it: that branch."""
        self._known: dict[int, _CachedPull] = {}
        self._since_ms: int | None = None
        self._full_list_at = self._sweep_at = clock.monotonic()
        self._in_turn: int | None = None
        """The request whose turn it is to have its checks read."""
        self._refusals = 0
        self._own_account: str | None = None
        self._checks = ForgeCheckCache(
            forge, repository, clock, lambda commit: self._read_or_default(forge.read_commit_checks(commit), [])
        )

    @property
    def open_pulls(self) -> list[ForgePull]:
        """Return the open pull requests from this repository's task branches, as they were last listed."""
        return [each for each in self._pulls.values() if each.state == PullState.OPEN]

    def is_base_of_open_pull(self, branch: str) -> bool:
        """Return whether this branch of a task is the base of an open pull request."""
        return branch in self._bases.values()

    def list_next_check_poll_times(self, time: float) -> list[float]:
        """List the times after ``time`` at which the CI checks of recently pushed commits should be read next.

        Leave out reads that were due earlier, since they could not be done and are not urgent.
        """
        return [due for each in self._known.values() if (due := each.checks_due_at) and due > time]

    async def poll_changed_pulls(self, followed: Collection[int]) -> bool:
        """Ask the forge which pull requests have changed, and update the cache.

        Return whether any pull request from a task's branch is new or has changed.
        """
        now = self._clock.monotonic()
        before = dict(self._pulls)
        self._known = {number: each for number, each in self._known.items() if number in followed}
        self._checks.evict_checks_of_unused_commits([each.head for each in self.open_pulls])
        listed = [] if self._since_ms is None else await self._forge.list_changed_pulls(self._since_ms)
        since_ms = max([self._since_ms or 0, *(each.updated_ms for each in listed)])
        self._cache_listed_pulls(listed)
        has_own_pulls = bool(followed or self._pulls)
        if self._since_ms is None or (has_own_pulls and now >= self._full_list_at):
            listed = await self._forge.list_open_pulls()
            self._pulls = {n: each for n, each in self._pulls.items() if n in followed and each.state != PullState.OPEN}
            self._cache_listed_pulls(listed)
            self._full_list_at = now + FULL_LIST_INTERVAL_SECONDS
        self._since_ms = max((each.updated_ms for each in listed), default=None) if self._since_ms is None else since_ms
        if now >= self._sweep_at:
            still_open = [number for number, each in self._known.items() if each.request.pull.state == PullState.OPEN]
            self._in_turn = min(still_open, key=lambda number: self._known[number].checks_read_at, default=None)
            self._sweep_at = now + check_polling.ROUND_ROBIN_INTERVAL_SECONDS
        return any(
            number not in before or _get_pull_version(before[number]) != _get_pull_version(p)
            for number, p in self._pulls.items()
        )

    async def find_branch_rules_access_error(self, branch: str) -> BranchRulesAccessDenied | None:
        """Return an error if the forge's token may not read some protection rules of ``branch``. Otherwise return None.

        Also return None if reading the rules fails, so that the failure holds up no feedback.
        """
        try:
            return (await self._checks.read_branch_rules(branch)).forbidden
        except ForgeUnusable:
            raise
        except ForgeError:
            return None

    def has_pull_been_listed(self, number: int) -> bool:
        """Return whether the forge has listed pull request ``number`` as open or as changed since this merger
        started.
        """
        return number in self._pulls

    async def read_task_pull(self, name: str, task: BoardTask, *, fresh: bool) -> PullSnapshot:
        """Read the pull request that the log records for the task ``name``.

        Unless ``fresh`` is set, use the cached copy if the last poll has shown no change. That copy may lag, because a
        forge can show a new comment before it lists the pull request as changed.
        """
        record = task.pull_request
        assert record, "only a recorded request is read"
        known = self._known.get(record.number)
        is_outdated = record.number not in self._pulls or (known and known.commit != record.commit)
        if (fresh or is_outdated) and not await self.fetch_current_pull(record.number):
            self._pulls[record.number] = _build_deleted_pull_placeholder(name, record)
        pull = self._pulls[record.number]
        if pull.state == PullState.MERGED:
            if known:  # `read_merged_pull` still needs to know which comments were posted
                known.request = replace(known.request, pull=pull)
            return PullSnapshot(pull, PullDiscussion())
        now = self._clock.monotonic()
        is_in_turn = record.number == self._in_turn
        refusals = self._refusals
        if is_in_turn:
            self._in_turn = None
        is_current = known and (known.commit, _get_pull_version(known.request.pull)) == (
            record.commit,
            _get_pull_version(pull),
        )
        if known and is_current and not fresh and (known.is_whole or not is_in_turn):
            discussion = known.request.discussion
            if is_in_turn and pull.state == PullState.OPEN:  # a merge queue may act without changing the request's time
                discussion = await self._refresh_discussion_events(discussion, pull)
            if is_in_turn or now >= (known.checks_due_at or float("inf")):
                known.checks_read_at = now
                known.checks = await self._read_head_checks(pull, task)
            discussion = await self._refresh_unpassed_checks(discussion, pull, task, known.checks, fresh=False)
            has_ci_had_time = known.checks_read_at >= known.head_since + check_polling.CI_REACTION_SECONDS
            known.request = replace(known.request, discussion=discussion, has_ci_had_time=has_ci_had_time)
            return known.request
        discussion = await self._read_discussion(pull)
        checks = await self._read_head_checks(pull, task)
        discussion = await self._refresh_unpassed_checks(discussion, pull, task, checks, fresh=fresh)
        if known:
            since = known.head_since if _get_ci_inputs(known.request.pull) == _get_ci_inputs(pull) else now
        elif task.since_ms >= self._started_ms:
            since = now
        else:
            since = now - check_polling.estimate_commit_age_seconds(checks, self._clock.wall_us() // 1000)
        request = PullSnapshot(
            pull,
            discussion,
            known.request.posted if known else frozenset(),
            has_ci_had_time=now >= since + check_polling.CI_REACTION_SECONDS,
        )
        self._known[record.number] = _CachedPull(request, record.commit, since, now, self._refusals == refusals, checks)
        return request

    async def read_merged_pull(self, pull: ForgePull) -> PullSnapshot:
        """Read the discussion of a merged pull request, which ``read_task_pull`` leaves out."""
        known = self._known.get(pull.number)
        return PullSnapshot(pull, await self._read_discussion(pull), known.request.posted if known else frozenset())

    async def fetch_current_pull(self, number: int) -> ForgePull | None:
        """Fetch the current state of a pull request. Return None if it was deleted."""
        try:
            pull = self._pulls[number] = await self._forge.read_pull_request(number)
        except ForgeItemNotFound:
            self._pulls.pop(number, None)
            return None
        if self._since_ms is None:
            self._since_ms = pull.updated_ms
        return pull

    def remember_posted_comment(self, number: int, marker: str) -> None:
        """Remember that this merger has posted the comment with ``marker`` on pull request ``number``, since the
        forge may show the comment late or not at all.
        """
        if known := self._known.get(number):
            known.request = replace(known.request, posted=known.request.posted | {marker})

    def _cache_listed_pulls(self, listed: list[ForgePull]) -> None:
        for each in listed:
            self._bases.pop(each.number, None)
            if each.state == PullState.OPEN and each.base.startswith(_TASK_BRANCH_PREFIX):
                self._bases[each.number] = each.base
            if each.number in self._pulls or (each.branch.startswith(_TASK_BRANCH_PREFIX) and not each.is_from_fork):
                self._pulls[each.number] = each

    async def _read_discussion(self, pull: ForgePull) -> PullDiscussion:
        conversation = await self._read_or_default(self._forge.read_pull_conversation(pull.number), ForgeConversation())
        reviews = await self._read_or_default(self._forge.read_pull_reviews(pull.number), ForgeReviews())
        writers = feedback.collect_reviewers_with_write_access(reviews)
        for login in sorted(feedback.collect_authors_with_unknown_access(conversation, reviews)):
            if await self._read_or_default(self._forge.has_write_access(login), False):
                writers.add(login)
        lists = (conversation.comments, reviews.reviews, reviews.comments)
        if self._own_account is None and any("@" in each.text for items in lists for each in items):
            repository = await self._read_or_default(self._forge.read_repository(), None)
            self._own_account = repository.user if repository else None
        accounts = frozenset(filter(None, (pull.author, self._own_account)))
        return PullDiscussion(conversation, reviews, frozenset(writers), own_accounts=accounts)

    async def _refresh_discussion_events(self, discussion: PullDiscussion, pull: ForgePull) -> PullDiscussion:
        """Return ``discussion`` with the pull request's events read again from the forge.

        Keep the old comments, since it is not known yet whether the authors of new comments have write access.
        """
        now = await self._read_or_default(self._forge.read_pull_conversation(pull.number), discussion.conversation)
        return replace(discussion, conversation=replace(discussion.conversation, events=now.events))

    async def _read_head_checks(self, pull: ForgePull, task: BoardTask) -> list[ForgeCheck]:
        if pull.state != PullState.OPEN or pull.head is None:
            return []
        checks = await self._checks.read_commit_checks(pull.head, seconds=0)
        return (
            []
            if has_failed_or_stalled_checks(checks) and not await self._is_reported_head_current(pull, task)
            else checks
        )

    async def _refresh_unpassed_checks(
        self, discussion: PullDiscussion, pull: ForgePull, task: BoardTask, checks: list[ForgeCheck], *, fresh: bool
    ) -> PullDiscussion:
        """Return ``discussion`` with the pull request's unpassed CI checks classified again, and with their logs.

        The classification can change when the base branch's checks change, even if the pull request's own ``checks``
        stay the same.
        """
        if not has_failed_or_stalled_checks(checks):
            return replace(discussion, checks=UnpassedChecks(), logs={})
        branches = set(map(format_task_branch_name, task.after))
        included = [each.head for each in self.open_pulls if each.branch in branches and each.head] if branches else []
        standing = await self._checks.find_unpassed_checks(pull, checks, included, fresh=fresh)
        logs = {}
        for each in feedback.list_unreported_failed_checks(task, standing)[: feedback.CHECK_LOGS_MAX]:
            logs[each.id] = (
                discussion.logs[each.id] if each.id in discussion.logs else await self._read_redacted_check_log(each)
            )
        return replace(discussion, checks=standing, logs=logs)

    async def _is_reported_head_current(self, pull: ForgePull, task: BoardTask) -> bool:
        """Return whether the head commit that the forge reports for ``pull`` is the real tip of its branch.

        For a moment after a push, a forge still reports the earlier commit.
        """
        if task.pull_request and task.pull_request.pushed == pull.head:
            return True
        return (await self._repository.read_branch_tips(pull.branch)).get(pull.branch) == pull.head

    async def _read_redacted_check_log(self, check: ForgeCheck) -> str:
        """Read the log of a CI ``check``, with secrets removed.

        Return an empty string if the log is unavailable, so that the check's failure is still passed on to the agent.
        """
        try:
            return SecretScrubber(FORGE_CREDENTIALS.tokens).redact_secrets(
                await self._forge.read_check_log(check) or ""
            )
        except ForgeUnusable:
            raise
        except ForgeError:
            return ""

    async def _read_or_default[T](self, reading: Awaitable[T], without: T) -> T:
        try:
            return await reading
        except ForgeItemNotFound:
            return without
        except TokenLacksPermission as error:
            self._refusals += 1
            self._lacks_right(error)
            return without


def _build_deleted_pull_placeholder(name: str, record: PullRequest) -> ForgePull:
    """Build a placeholder for a pull request that was deleted at the forge, so that it is treated as closed."""
    return ForgePull(
        record.number, record.url, PullState.CLOSED, format_task_branch_name(name), "", None, "", "", "", 0
    )


def _get_ci_inputs(pull: ForgePull) -> tuple[object, ...]:
    """Return the parts of a pull request whose change may start its checks."""
    return pull.head, pull.title, pull.text


def _get_pull_version(pull: ForgePull) -> tuple[object, ...]:
    return pull.updated_ms, pull.state, pull.head
