"""Compares the issues of a repository with the board, at the start and then periodically.

A pass reads the board and asks the forge which issues have changed. Then it takes the steps that
policy/decision.py finds, and writes what policy/status_comment.py finds. What is kept between passes only
saves requests: an issue is read again before anything is done about it.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from typing import assert_never

from cluster.agents.actions.base import AtForge
from cluster.agents.actions.relaying import relay_steering
from cluster.agents.forges.comment_claims import CommentClaims
from cluster.agents.forges.interface import Forbidden, Forge, ForgeError, ForgeUnusable
from cluster.agents.forges.policy.comments import format_forge_user
from cluster.agents.forges.policy.items import ForgeComment
from cluster.agents.forges.policy.polling import SECONDS_MIN, WriteAllowance, poll_seconds
from cluster.agents.interfaces import RepositoryError
from cluster.agents.issues.policy import decision, status_comment
from cluster.agents.issues.policy.decision import AddTask, EditTask, Steer, Step
from cluster.agents.issues.policy.issue_tasks import id_in_project, issue_task_id
from cluster.agents.issues.policy.issue_view import IssueView
from cluster.agents.issues.policy.status_comment import CloseIssue, PostComment, Refusal, ShowStatus, Write
from cluster.agents.issues.reader import IssueReader
from cluster.agents.policy.notices import Notice, NoticeKind
from cluster.agents.policy.tasks.dropping import all_waiting_for, drop_warning
from cluster.agents.policy.text import listed, short_line
from cluster.network.repositories import place
from cluster.runtime.clock import Bell, Clock
from cluster.runtime.together import until_one_ends
from swoosh.client import Accepted, Board, ClientError, Invalid, Outcome, Refused, Unavailable, Unknown
from swoosh.client.tasks import Seen
from swoosh.outcome import Code
from swoosh.state import BoardTask, TaskState

EDIT_SECONDS = 10.0
"""The least time between two writes of one status comment."""
WRITING_SECONDS = 10.0
"""After so long a pass leaves the remaining writes to the next, so that news does not wait for them."""
RETRY_SECONDS_MIN, RETRY_SECONDS_MAX = 10.0, 1_800.0
"""How long an issue is left alone after the forge has failed with it. The time doubles with each failure."""
_NO_NEWS = ("TASK_RENEWED", "CHECK_STARTED", "CHECK_FINISHED", "AGENTS_PRESENT", "TASK_STEERED")
"""Steps after which polling need not speed up. The helper that takes a TASK_STEERED updates the status itself."""
_ABOUT_ONE_STEP = (Code.GUARD_REJECTED, Code.INPUTS_INVALID, Code.TOO_LARGE, Code.MALFORMED)
"""Any other refusal, such as that of a paused project, holds for all steps and only for a while."""
_NUMBER = re.compile(r"issue-(\d{1,10})\b")
"""The start of the id of an issue's task."""


class _ClaimedByAnother(Exception):
    """Another helper posts the issue's next comment, and what comes after it."""


@dataclass(slots=True)
class _Failure:
    """What has gone wrong with one issue, and when it is tried again."""

    error: ForgeError
    seconds: float
    until: float


@dataclass(slots=True)
class _Followed:
    """What is cached about one issue.

    Attributes:
        view: None if the issue is gone, or has not been read yet.
        is_outdated: the issue must be read before ``view`` is used.
        settled_for: the task and the rules for which nothing was due.
        refusals: the steps that are not sent again.
        shown: the last status that this helper has written, with the task's ``since_ms``. It is not written again, or
            two helpers that word it differently would take turns for ever.
        failures: by the method that has failed, so that a comment which cannot be written holds up no step.
    """

    number: int
    name: str
    view: IssueView | None = None
    is_pull_merged: bool = False
    is_outdated: bool = True
    read_in_pass: int = 0
    settled_for: object = None
    refusals: list[Refusal] = field(default_factory=list)
    shown: tuple[str, int] | None = None
    next_edit_at: float = 0.0
    failures: dict[str, _Failure] = field(default_factory=dict)


class IssueSync:
    """Keeps the board and the issues of one repository in step. Any number of them may run at the same time.

    Args:
        board: its key needs the role proposer:execution.
        say: is told of each trouble once, and of its end.
        is_on_base_branch: says whether the base branch has the change of a task's open pull request.
        label: releases an issue as a task.
    """

    def __init__(
        self,
        board: Board,
        forge: Forge,
        clock: Clock,
        say: Callable[[str], None],
        *,
        is_on_base_branch: Callable[[str, BoardTask], Awaitable[bool]],
        label: str = "swoosh",
    ) -> None:
        self._board, self._forge, self._clock, self._say = board, forge, clock, say
        self._is_on_base_branch = is_on_base_branch
        self._reader = IssueReader(forge, clock, label)
        self._claims = CommentClaims(board, forge.kind.value, clock)
        self._followed: dict[int, _Followed] = {}
        self._own_place: str | None = None
        self._other_authors: set[str] = set()
        self._passes, self._allowance = 0, WriteAllowance()
        self._trouble: Exception | None = None
        self._news_at = self._paused_until = clock.monotonic()
        self._bell, self._is_idle = Bell(), asyncio.Event()
        self._is_idle.set()

    async def run(self) -> None:
        """Follow the issues until this is cancelled."""
        await until_one_ends(self._listen(), self._poll())

    async def catch_up(self) -> None:
        """Make one pass now, also while ``run`` runs. It updates even a status that was written a moment ago."""
        await self._pass(is_urgent=True)

    def notices(self) -> list[Notice]:
        """Why all issues, or single ones, are not followed now."""
        if self._trouble:
            return [Notice(NoticeKind.ISSUES, f"issues are not followed for now: {self._trouble}")]
        errors = {each.number: failure.error for each in self._followed.values() for failure in each.failures.values()}
        if not errors:
            return []
        which = listed([str(number) for number in errors])
        return [Notice(NoticeKind.ISSUES, f"these issues are left out for now: {which}. {errors[min(errors)]}")]

    # --- when ---------------------------------------------------------------------------------------------------------

    async def _listen(self) -> None:
        while True:
            with suppress(ClientError):  # the next pass meets the same trouble, and says it
                async for _ in self._board.changes(*_NO_NEWS):
                    self._news_at = self._clock.monotonic()
                    self._bell.ring()
            await self._clock.sleep(RETRY_SECONDS_MIN)

    async def _poll(self) -> None:
        while True:
            await self._pass(is_urgent=False)
            ended = self._clock.monotonic()
            await self._clock.sleep(max(SECONDS_MIN, self._paused_until - ended))
            if (rest := ended + poll_seconds(ended - self._news_at) - self._clock.monotonic()) > 0:
                await self._bell.rest(self._clock, rest)

    async def _pass(self, *, is_urgent: bool) -> None:
        while not self._is_idle.is_set():
            await self._is_idle.wait()
        self._is_idle.clear()
        self._passes += 1
        try:
            due = await self._look()
            for each in due:
                await self._by_itself(each, self._take_steps)
            await self._write_all(due, is_urgent=is_urgent)
        except (ForgeError, ClientError) as error:
            if isinstance(error, ForgeUnusable):
                self._paused_until = self._clock.monotonic() + error.wait_seconds
            if type(self._trouble) is not type(error):
                self._say(f"issues are not followed for now: {error}")
            self._trouble = error
        else:
            if self._trouble:
                self._say("issues are followed again")
            self._trouble = None
        finally:
            self._is_idle.set()

    async def _by_itself(self, issue: _Followed, work: Callable[[_Followed], Awaitable[None]]) -> None:
        """Work on one issue. If the forge fails only with that, say so once and try it again later."""
        before = issue.failures.get(work.__name__)
        if before and self._clock.monotonic() < before.until:
            return
        try:
            await work(issue)
        except _ClaimedByAnother:
            if before:  # nothing shows that the trouble is over
                before.until = self._clock.monotonic() + before.seconds
        except ForgeError as error:
            if not before and self._is_worth_saying(error):
                self._say(f"issue {issue.number} is left out for now: {error}")
            seconds = min(2 * before.seconds, RETRY_SECONDS_MAX) if before else RETRY_SECONDS_MIN
            issue.failures[work.__name__] = _Failure(error, seconds, self._clock.monotonic() + seconds)
            if isinstance(error, ForgeUnusable):  # this issue may be the cause, so the next pass goes on without it
                raise
        else:
            issue.failures.pop(work.__name__, None)
            if before and self._is_worth_saying(before.error):
                self._say(f"issue {issue.number} is followed again")

    def _is_worth_saying(self, error: ForgeError) -> bool:
        """Whether an error with one issue needs a message. A missing right is said for only one issue at a time."""
        if not isinstance(error, Forbidden):
            return not isinstance(error, ForgeUnusable)
        failures = (failure for each in self._followed.values() for failure in each.failures.values())
        return not any(isinstance(each.error, Forbidden) for each in failures)

    # --- what has changed ---------------------------------------------------------------------------------------------

    async def _look(self) -> list[_Followed]:
        """The issues for which something may be due. Those whose tasks may have to be dropped come first."""
        board = await self._board.read()
        if self._own_place is None:
            project = await self._board.client.state(self._board.project, projection=["Meta"])
            self._own_place = place(project.projection["Meta"]["Repository"]) if project else ""
        await self._reader.repository()
        unfinished = [each.number for each in self._followed.values() if _is_unfinished(board, each.name)]
        for number, is_labelled in (await self._reader.changes(unfinished)).items():
            if is_labelled or number in self._followed or self._name(number) in board.tasks:
                issue = self._follow(number)
                issue.is_outdated = True
                for failure in issue.failures.values():
                    failure.until = self._clock.monotonic()
        for name, task in board.tasks.items():
            found = _NUMBER.match(name) if task.source and _needs_following(task) else None
            if found and int(found[1]) not in self._followed and self._name(int(found[1])) == name:
                self._follow(int(found[1]))
        due = [each for each in self._followed.values() if each.is_outdated or each.settled_for != _facts(board, each)]
        return sorted(due, key=lambda each: (self._reader.is_listed(each.number), each.number))

    def _name(self, number: int) -> str:
        return id_in_project(issue_task_id(number), self._own_place or "", self._reader.places)

    def _follow(self, number: int) -> _Followed:
        if number not in self._followed:
            self._followed[number] = _Followed(number, self._name(number))
        return self._followed[number]

    async def _read(self, issue: _Followed, board: Seen) -> None:
        """Read an issue, unless this pass has done that."""
        if issue.read_in_pass == self._passes and not issue.is_outdated:
            return
        task = board.tasks.get(issue.name)
        view = await self._reader.view(issue.number, task)
        issue.is_pull_merged = bool(
            task and decision.depends_on_merge(view, task) and await self._is_merged(issue.name, task)
        )
        if view and view.has_news_since(issue.view):
            self._news_at = self._clock.monotonic()
        issue.view, issue.is_outdated, issue.read_in_pass, issue.settled_for = view, False, self._passes, None

    async def _is_merged(self, name: str, task: BoardTask) -> bool:
        """Whether the task's pull request is merged, or its change has reached the base branch in another way.

        A bot that pushes a squash closes the issue with that commit's message, and never merges the pull request.
        """
        if await self._reader.is_merged(task):
            return True
        try:
            return await self._is_on_base_branch(name, task)
        except (RepositoryError, OSError) as error:
            raise ForgeError(f"it is unknown whether the base branch has its work: {error}") from error

    # --- steps on the board -------------------------------------------------------------------------------------------

    async def _take_steps(self, issue: _Followed) -> None:
        board = await self._board.read()
        if issue.is_outdated or _next_step(issue, board):
            await self._read(issue, board)
        while step := _next_step(issue, board):
            board = await self._take(issue, step, board)

    async def _take(self, issue: _Followed, step: Step, board: Seen) -> Seen:
        """Take a step, and return the board after it. One that has left the task as it was is not sent again.

        Raises:
            Unavailable: the cluster takes no steps now, or the outcome is unknown. The next pass sees what is left.
        """
        outcome = await self._propose(issue.name, step, board.tasks.get(issue.name))
        after = await self._board.read()
        if isinstance(outcome, Unknown):
            raise Unavailable(outcome.reason)
        if isinstance(outcome, Refused) and not outcome.findings and outcome.code not in _ABOUT_ONE_STEP:
            raise Unavailable(f"the cluster refuses steps: {outcome} {outcome.help}".strip())
        if after.tasks.get(issue.name) == board.tasks.get(issue.name):
            others = [each for each in issue.refusals if isinstance(step, Steer) or isinstance(each.step, Steer)]
            issue.refusals = [*others, Refusal(step, _why_refused(step, outcome))]
            self._say(f"the cluster refuses a step for issue {issue.number}: {issue.refusals[-1].why}")
        elif after.tasks[issue.name].state == TaskState.DROPPED and (rest := all_waiting_for(issue.name, board.tasks)):
            self._say(f"{issue.name} is dropped. {drop_warning(issue.name, rest)}")
        return after

    async def _propose(self, name: str, step: Step, task: BoardTask | None) -> Outcome:
        try:
            match step:
                case AddTask(title, text, source, outside):
                    new = {"id": name, "title": title, "text": text, "source": source, "outside": outside}
                    return await self._board.add([new])
                case EditTask(title, text, outside):
                    return await self._board.edit(name, title, text, outside=outside)
                case Steer(action, events, by, text):
                    who = format_forge_user(self._forge.kind, by) if by else self._forge.kind.value
                    assert task, "only an issue that is a task is steered"
                    return await relay_steering(self._board, AtForge(who, events, task), name, action, text)
                case _:
                    assert_never(step)
        except Invalid as error:
            return Refused(Code.MALFORMED, (str(error),))

    # --- writes at the forge ------------------------------------------------------------------------------------------

    async def _write_all(self, due: list[_Followed], *, is_urgent: bool) -> None:
        """Write as much as the allowance permits: first questions, last the status of tasks that merely wait."""
        board, until = await self._board.read(), self._clock.monotonic() + WRITING_SECONDS
        for each in sorted(due, key=lambda each: _urgency(board.tasks.get(each.name))):
            each.next_edit_at = 0.0 if is_urgent else each.next_edit_at
            if each.is_outdated or _next_step(each, board):
                continue
            if any(_writes(each, board)):
                if (is_urgent or self._clock.monotonic() < until) and self._may_write(each, board):
                    await self._by_itself(each, self._write)
            elif step := decision.last_step(each.view, board.tasks.get(each.name)):
                board = await self._take(each, step, board)
            else:
                each.settled_for, each.failures = _facts(board, each), {}

    def _may_write(self, issue: _Followed, board: Seen) -> bool:
        """Whether a write is due and allowed. A status that changes again soon waits, and nothing else does."""
        now = self._clock.monotonic()
        if now < self._allowance.next_at:
            return False
        return now >= issue.next_edit_at or any(not isinstance(each, ShowStatus) for each in _writes(issue, board))

    async def _write(self, issue: _Followed) -> None:
        board = await self._board.read()
        issue.is_outdated = True  # another helper may have written since this pass began
        await self._read(issue, board)
        if _next_step(issue, board):
            return
        task = board.tasks.get(issue.name)
        for write in list(_writes(issue, board)):
            marker = status_comment.new_comment(write)
            if task and marker and not await self._claims.claim(issue.name, task, marker):
                raise _ClaimedByAnother
            now = self._clock.monotonic()
            self._allowance, issue.is_outdated = self._allowance.after_write(now), True
            match write:
                case PostComment(text, _):
                    await self._forge.comment_on_issue(issue.number, text)
                case CloseIssue():
                    await self._forge.close_issue(issue.number)
                case ShowStatus(text, comment):
                    if comment is None:
                        await self._forge.comment_on_issue(issue.number, text)
                    else:
                        await self._edit(issue.number, comment, text)
                    issue.shown, issue.next_edit_at = _shown(write, task), now + EDIT_SECONDS

    async def _edit(self, number: int, comment: ForgeComment, text: str) -> None:
        """GitLab lets only its author edit a comment. That of a colleague's helper is then left to that helper."""
        try:
            await self._forge.edit_issue_comment(number, comment.id, text)
        except Forbidden:
            if comment.by == (await self._reader.repository()).user:
                raise
            if comment.by not in self._other_authors:
                self._other_authors.add(comment.by)
                self._say(
                    f"only a helper with the token of {short_line(comment.by)} can update that user's status comments. "
                    "If none runs any more, delete them, and new ones are posted"
                )


def _due_steps(issue: _Followed, board: Seen) -> Iterator[Step]:
    return decision.steps(issue.view, board.tasks.get(issue.name), board.rules, is_pull_merged=issue.is_pull_merged)


def _next_step(issue: _Followed, board: Seen) -> Step | None:
    refused = [each.step for each in issue.refusals]
    return next((step for step in _due_steps(issue, board) if step not in refused), None)


def _writes(issue: _Followed, board: Seen) -> Iterator[Write]:
    if issue.view is None:
        return
    due, task = list(_due_steps(issue, board)), board.tasks.get(issue.name)
    refusals = [each for each in issue.refusals if each.step in due]
    for write in status_comment.writes(issue.view, issue.name, board, refusals):
        if not isinstance(write, ShowStatus) or _shown(write, task) != issue.shown:
            yield write


def _shown(write: ShowStatus, task: BoardTask | None) -> tuple[str, int]:
    return write.text, task.since_ms if task else 0


def _facts(board: Seen, issue: _Followed) -> object:
    """All that the board contributes to what is due for an issue."""
    task = board.tasks.get(issue.name)
    return task, board.rules, board.totals.finished if task and (task.after or task.wait) else None


def _urgency(task: BoardTask | None) -> tuple[bool, bool]:
    is_question = task is not None and decision.question_marker(task) is not None
    return not is_question, task is not None and task.state == TaskState.OPEN


def _is_unfinished(board: Seen, name: str) -> bool:
    return name in board.tasks and not board.tasks[name].is_finished


def _needs_following(task: BoardTask) -> bool:
    """Whether a task's issue is read at the start. That of an old task, which no helper has ever followed, is not."""
    return not task.is_finished or (bool(task.handled) and not decision.is_followed_to_end(task))


def _why_refused(step: Step, outcome: Accepted | Refused) -> str:
    """Why the cluster refuses a step, in words for a public comment: without a secret or its place."""
    if isinstance(outcome, Accepted):
        return "it does not show on the board as it was sent"
    if outcome.findings:
        return f"it seems to contain a secret ({', '.join(sorted({each['rule'] for each in outcome.findings}))})"
    return decision.why_too_long(step) or short_line("; ".join(outcome.reasons), 300)
