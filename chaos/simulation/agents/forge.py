"""Simulates a forge in memory: its pull requests, on which people act directly, and a ``Forge`` client for a helper."""

from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import dataclass, field, replace
from enum import StrEnum, auto
from typing import Any, NoReturn

from chaos.simulation.agents.merge_repository import PERSON
from chaos.simulation.agents.world import BASE, World
from cluster.agents.forges.interface import ForgeError, ForgeItemNotFound, ForgeUnusable
from cluster.agents.forges.policy.branch_rules import BranchRules
from cluster.agents.forges.policy.items import (
    ForgeCheck,
    ForgeComment,
    ForgeConversation,
    ForgeEvent,
    ForgeEventKind,
    ForgePull,
    ForgeRepository,
    ForgeReview,
    ForgeReviews,
    ReviewComment,
)
from cluster.agents.interfaces import RemoteUnavailable
from swoosh.state import ForgeKind, PullState

BOT = "bot"
MAINTAINER = "maintainer"
_URL = "https://forge.example/team/atlas"


class MergeStyle(StrEnum):
    """Names the ways to merge a pull request."""

    SQUASH = auto()
    REBASE = auto()
    MERGE = auto()


@dataclass
class FakePullRequest:
    """Holds a pull request, with its events, comments and reviews."""

    pull: ForgePull
    events: list[ForgeEvent] = field(default_factory=list)
    comments: list[ForgeComment] = field(default_factory=list)
    reviews: list[ForgeReview] = field(default_factory=list)

    @property
    def task(self) -> str:
        return self.pull.branch.rpartition("/")[2]

    @property
    def is_open(self) -> bool:
        return self.pull.state == PullState.OPEN


class ForgeState:
    """Holds the state of the forge. Its branches are those of the ``World``."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._objects = world.objects
        self._requests: list[FakePullRequest] = []
        self._last_ms = 0
        self.checks: dict[str, list[ForgeCheck]] = {}
        self.is_away = False

    def next_ms(self) -> int:
        """Return a timestamp that is later than that of every earlier change."""
        self._last_ms = max(self._last_ms + 1, self._world.now_ms)
        return self._last_ms

    @property
    def requests(self) -> list[FakePullRequest]:
        """Return all pull requests, oldest first. An open one follows its branch, and is closed if that is deleted."""
        for each in self._requests:
            if each.is_open and (tip := self._world.branches.get(each.pull.branch)) != each.pull.head:
                if tip:
                    self.update_request(each, head=tip)
                else:
                    self.close_request(each, MAINTAINER)
        return self._requests

    def update_request(self, request: FakePullRequest, **changes: Any) -> None:
        request.pull = replace(request.pull, updated_ms=self.next_ms(), **changes)

    def open_request(self, branch: str, title: str, text: str, *, is_draft: bool) -> FakePullRequest:
        number = len(self._requests) + 1
        head = self._world.branches[branch]
        about = f"{_URL}/pulls/{number}", PullState.OPEN, branch, BASE, head, title, text, BOT, self.next_ms()
        self._requests.append(FakePullRequest(ForgePull(number, *about, is_draft=is_draft)))
        return self._requests[-1]

    def close_request(self, request: FakePullRequest, by: str) -> None:
        self._record_state_change(request, ForgeEventKind.CLOSED, by, PullState.CLOSED)

    def reopen_request(self, request: FakePullRequest) -> None:
        self._record_state_change(request, ForgeEventKind.REOPENED, MAINTAINER, PullState.OPEN)

    def _record_state_change(self, request: FakePullRequest, kind: ForgeEventKind, by: str, state: PullState) -> None:
        request.events.append(ForgeEvent(f"event-{(at_ms := self.next_ms())}", kind, by, at_ms))
        self.update_request(request, state=state)

    def merge_request(self, request: FakePullRequest, style: MergeStyle) -> bool:
        """Merge a pull request, or return False if it conflicts.

        A rebase leaves out merge commits and their changes.
        """
        objects = self._objects
        tip = self._world.branches[BASE]
        head = request.pull.head
        assert head is not None
        if style is MergeStyle.REBASE:
            for commit in objects.sort_oldest_first(objects.find_reachable(head) - objects.find_reachable(tip)):
                if len(objects.commits[commit].parents) == 1:
                    files, conflicts = objects.apply_change(tip, commit)
                    if conflicts:
                        return False
                    tip = objects.write_commit(files, [tip], PERSON, objects.commits[commit].message, dated=True)
        else:
            files, conflicts = objects.merge_commits(tip, head)
            if conflicts:
                return False
            parents = [tip, head] if style is MergeStyle.MERGE else [tip]
            tip = objects.write_commit(files, parents, PERSON, request.pull.title, dated=True)
        self._world.move_base(tip)
        self.update_request(request, state=PullState.MERGED, merged=tip)
        return True


class FakeForge:
    """Implements ``Forge``. ``call`` is as in ``FakeMergeRepository``, so faults occur before and after a write."""

    kind = ForgeKind.GITEA
    token_changes = 0

    def __init__(self, forge_state: ForgeState, call: Callable[[str], AbstractAsyncContextManager[None]]) -> None:
        self._forge_state = forge_state
        self._process_call = call

    @asynccontextmanager
    async def _simulate_call(self, name: str) -> AsyncIterator[None]:
        try:
            async with self._process_call(name):
                if self._forge_state.is_away:
                    raise RemoteUnavailable("it does not answer")
                yield
        except RemoteUnavailable as error:
            raise ForgeUnusable(f"the forge cannot be reached: {error}", 2.0) from None

    def _get_request(self, number: int) -> FakePullRequest:
        if not 0 < number <= len(self._forge_state.requests):
            raise ForgeItemNotFound(f"there is no pull request {number}")
        return self._forge_state.requests[number - 1]

    @property
    def attachments(self) -> NoReturn:
        raise AssertionError("this repository has no issues")

    async def read_repository(self) -> ForgeRepository:
        return ForgeRepository(_URL, BASE, BOT, may_push=True, has_issues=False)

    def forget_write_access(self, login: str) -> None:
        """Do nothing, since no access is cached."""

    async def has_write_access(self, login: str) -> bool:
        return login in (BOT, MAINTAINER)

    async def read_branch_rules(self, branch: str) -> BranchRules:
        async with self._simulate_call("branch_rules"):
            return BranchRules()

    async def list_open_pulls(self) -> list[ForgePull]:
        async with self._simulate_call("open_pulls"):
            return [each.pull for each in self._forge_state.requests if each.is_open]

    async def list_changed_pulls(self, since_ms: int) -> list[ForgePull]:
        async with self._simulate_call("changed_pulls"):
            return [each.pull for each in self._forge_state.requests if each.pull.updated_ms > since_ms]

    async def read_pull_request(self, number: int) -> ForgePull:
        async with self._simulate_call("pull"):
            return self._get_request(number).pull

    async def find_pull_request(self, branch: str, base: str) -> ForgePull | None:
        async with self._simulate_call("find_pull"):
            return next(
                (each.pull for each in reversed(self._forge_state.requests) if each.pull.branch == branch), None
            )

    async def open_pull_request(
        self, branch: str, base: str, title: str, text: str, *, is_draft: bool = False
    ) -> ForgePull:
        async with self._simulate_call("open_pull"):
            found = [each for each in self._forge_state.requests if each.is_open and each.pull.branch == branch]
            try:
                return (
                    found[0] if found else self._forge_state.open_request(branch, title, text, is_draft=is_draft)
                ).pull
            except KeyError:
                raise ForgeError(f"there is no branch {branch}") from None

    async def set_pull_draft_state(self, number: int, *, is_draft: bool) -> None:
        async with self._simulate_call("set_draft"):
            self._forge_state.update_request(self._get_request(number), is_draft=is_draft)

    async def edit_pull(self, number: int, title: str, text: str) -> None:
        async with self._simulate_call("edit_pull"):
            self._forge_state.update_request(self._get_request(number), title=title, text=text)

    async def close_pull(self, number: int) -> None:
        async with self._simulate_call("close_pull"):
            if (request := self._get_request(number)).is_open:
                self._forge_state.close_request(request, BOT)

    async def comment_on_pull(self, number: int, text: str) -> None:
        async with self._simulate_call("comment_on_pull"):
            request = self._get_request(number)
            at_ms = self._forge_state.next_ms()
            request.comments.append(ForgeComment(f"comment-{at_ms}", BOT, at_ms, text))
            self._forge_state.update_request(request)

    async def reply_on_pull(
        self, number: int, comment: ForgeComment | ReviewComment, text: str, standalone_text: str
    ) -> None:
        await self.comment_on_pull(number, standalone_text)

    async def read_pull_conversation(self, number: int) -> ForgeConversation:
        async with self._simulate_call("pull_conversation"):
            request = self._get_request(number)
            return ForgeConversation(tuple(request.events), tuple(request.comments))

    async def read_pull_reviews(self, number: int) -> ForgeReviews:
        async with self._simulate_call("reviews"):
            return ForgeReviews(tuple(self._get_request(number).reviews))

    async def read_commit_checks(self, commit: str) -> list[ForgeCheck]:
        async with self._simulate_call("checks"):
            return self._forge_state.checks.get(commit, [])

    async def read_check_log(self, check: ForgeCheck) -> str | None:
        return None

    async def _without_issues(self, *_: object, **__: object) -> NoReturn:
        raise ForgeError("the repository has no issues")

    ensure_label = list_labelled_issues = list_changed_issues = issue = read_issue_conversation = _without_issues
    list_editors_since = comment_on_issue = edit_issue_comment = delete_issue_comment = close_issue = _without_issues
    list_issue_editors = request_review = _without_issues
