"""Compares the issues of a repository with the board, at the start and then periodically.

A pass reads the board and asks the forge which issues have changed. Then it takes the steps that policy/decision.py
finds, and makes the writes that policy/status_comment.py finds. The cache between passes only saves requests, since an
issue is read again before anything is done about it.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from typing import assert_never

from cluster.agents.actions.base import ForgeOrigin
from cluster.agents.actions.relaying import relay_steering_action
from cluster.agents.forges.comment_claims import CommentClaims
from cluster.agents.forges.interface import Forge, ForgeError, ForgeUnusable, TokenLacksPermission
from cluster.agents.forges.policy.comments import format_forge_user
from cluster.agents.forges.policy.items import ForgeComment
from cluster.agents.forges.policy.polling import SECONDS_MIN, ForgeWriteRateLimit, compute_poll_interval_seconds
from cluster.agents.interfaces import RepositoryError
from cluster.agents.issues.policy import decision, status_comment
from cluster.agents.issues.policy.decision import AddIssueTask, EditTask, IssueStep, SteerTask
from cluster.agents.issues.policy.issue_tasks import derive_issue_task_id, qualify_issue_task_id
from cluster.agents.issues.policy.issue_view import IssueView
from cluster.agents.issues.policy.status_comment import (
    CloseIssue,
    IssueWrite,
    PostIssueComment,
    RefusedIssueStep,
    WriteStatusComment,
)
from cluster.agents.issues.reader import IssueReader
from cluster.agents.policy.notices import NoticeKind, UserNotice
from cluster.agents.policy.refusals import is_refused_by_hold
from cluster.agents.policy.tasks.dropping import format_dropped_dependency_warning, list_all_waiting_dependents
from cluster.agents.policy.text import format_name_list, to_short_line
from cluster.network.repositories import normalize_repository_address
from cluster.runtime.clock import Clock, WakeupSignal
from cluster.runtime.together import run_until_first_ends
from swoosh.client import Accepted, Board, ClientError, Invalid, Outcome, Refused, Unavailable, Unknown
from swoosh.client.tasks import BoardSnapshot
from swoosh.outcome import Code
from swoosh.state import BoardTask, TaskState

STATUS_EDIT_INTERVAL_SECONDS = 10.0
"""Sets the minimum time between two writes of the same status comment on an issue."""
WRITE_SECONDS_PER_PASS = 10.0
"""Limits how long one sync pass spends on writes to the forge.

The remaining writes are left to the next pass, so that they do not delay the handling of new changes.
"""
RETRY_SECONDS_MIN, RETRY_SECONDS_MAX = 10.0, 1_800.0
"""How long an issue is left alone after the forge has failed with it. The time doubles with each failure."""
_IGNORED_TRANSITIONS = ("TASK_RENEWED", "CHECK_STARTED", "CHECK_FINISHED", "AGENTS_PRESENT", "TASK_STEERED")
"""Lists the transitions after which the forge need not be polled sooner.

TASK_STEERED is included because the helper that takes that step updates the issue's status comment itself.
"""
_STEP_SPECIFIC_REFUSAL_CODES = (Code.GUARD_REJECTED, Code.INPUTS_INVALID, Code.TOO_LARGE, Code.MALFORMED)
"""Lists the refusal codes that concern only the refused step.

Any other refusal, such as that of a paused project, applies to all steps and is temporary.
"""
_ISSUE_TASK_ID_PATTERN = re.compile(r"issue-(\d{1,10})\b")
"""Matches the start of the id of an issue's task, and captures the issue's number."""


class _CommentClaimedByOtherHelper(Exception):
    """Signals that another helper process has claimed the issue's next comment.

    That helper also makes the writes that follow the comment.
    """


class _StepHeld(Unavailable):
    """Signals that a step waits for the end of the project's hold. The steps of other issues may still pass."""


@dataclass(slots=True)
class _IssueFailure:
    """Records the forge's error with one issue, and when the issue is tried again."""

    error: ForgeError
    seconds: float
    until: float


@dataclass(slots=True)
class _TrackedIssue:
    """Caches the data about one issue.

    Attributes:
        view: It is None if the issue is gone, or has not been read yet.
        is_outdated: The issue must be read before ``view`` is used.
        settled_for: Holds the task and the rules for which nothing was due.
        refusals: Lists the steps that are not sent again.
        shown: Holds the last status that this helper has written, with the task's ``since_ms``. It is not written
            again, or two helpers that word it differently would take turns for ever.
        failures: They are keyed by the method that has failed, so that a comment which cannot be written holds up no
            step.
    """

    number: int
    name: str
    view: IssueView | None = None
    is_pull_merged: bool = False
    is_outdated: bool = True
    read_in_pass: int = 0
    settled_for: object = None
    refusals: list[RefusedIssueStep] = field(default_factory=list)
    shown: tuple[str, int] | None = None
    next_edit_at: float = 0.0
    failures: dict[str, _IssueFailure] = field(default_factory=dict)


class IssueSync:
    """Keeps the board and the issues of one repository in sync. Any number of instances may run at the same time.

    Args:
        board: Its key needs the role proposer:execution.
        say: Receives one message for each problem, and one when it ends.
        is_on_base_branch: Says whether the base branch has the change of a task's open pull request.
        label: This label turns an issue into a task.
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
        self._followed: dict[int, _TrackedIssue] = {}
        self._own_place: str | None = None
        self._other_authors: set[str] = set()
        self._passes, self._allowance = 0, ForgeWriteRateLimit()
        self._last_error: Exception | None = None
        self._news_at = self._paused_until = clock.monotonic()
        self._bell, self._is_idle = WakeupSignal(), asyncio.Event()
        self._is_idle.set()

    async def run(self) -> None:
        """Keep the board in sync with the issues until this is cancelled."""
        await run_until_first_ends(self._watch_board_changes(), self._poll_forge())

    async def sync_now(self) -> None:
        """Run one sync pass now, even while ``run`` is running.

        The pass ignores the minimum interval between edits of a status comment.
        """
        await self._run_sync_pass(is_urgent=True)

    def list_notices(self) -> list[UserNotice]:
        """Return the notices that say why all issues, or single ones, are not being synced now."""
        if self._last_error:
            return [UserNotice(NoticeKind.ISSUES, f"issues are not followed for now: {self._last_error}")]
        errors = {each.number: failure.error for each in self._followed.values() for failure in each.failures.values()}
        if not errors:
            return []
        which = format_name_list([str(number) for number in errors])
        return [UserNotice(NoticeKind.ISSUES, f"these issues are left out for now: {which}. {errors[min(errors)]}")]

    # --- when ---------------------------------------------------------------------------------------------------------

    async def _watch_board_changes(self) -> None:
        while True:
            with suppress(ClientError):  # the next pass gets the same error, and reports it
                async for _ in self._board.changes(*_IGNORED_TRANSITIONS):
                    self._news_at = self._clock.monotonic()
                    self._bell.wake()
            await self._clock.sleep(RETRY_SECONDS_MIN)

    async def _poll_forge(self) -> None:
        while True:
            await self._run_sync_pass(is_urgent=False)
            ended = self._clock.monotonic()
            await self._clock.sleep(max(SECONDS_MIN, self._paused_until - ended))
            if (rest := ended + compute_poll_interval_seconds(ended - self._news_at) - self._clock.monotonic()) > 0:
                await self._bell.wait_for_wakeup(self._clock, rest)

    async def _run_sync_pass(self, *, is_urgent: bool) -> None:
        while not self._is_idle.is_set():
            await self._is_idle.wait()
        self._is_idle.clear()
        self._passes += 1
        try:
            due = await self._find_due_issues()
            await self._take_steps_of_all(due)
            await self._write_due_updates(due, is_urgent=is_urgent)
        except (ForgeError, ClientError) as error:
            if isinstance(error, ForgeUnusable):
                self._paused_until = self._clock.monotonic() + error.wait_seconds
            if type(self._last_error) is not type(error):
                self._say(f"issues are not followed for now: {error}")
            self._last_error = error
        else:
            if self._last_error:
                self._say("issues are followed again")
            self._last_error = None
        finally:
            self._is_idle.set()

    async def _run_with_issue_backoff(
        self, issue: _TrackedIssue, work: Callable[[_TrackedIssue], Awaitable[None]]
    ) -> None:
        """Call ``work`` for one issue, unless an earlier failure with that issue is still being waited out.

        If the forge fails only for that issue, report the error once, and try again after a growing delay.
        """
        before = issue.failures.get(work.__name__)
        if before and self._clock.monotonic() < before.until:
            return
        try:
            await work(issue)
        except _CommentClaimedByOtherHelper:
            if before:  # nothing shows that the error is gone
                before.until = self._clock.monotonic() + before.seconds
        except ForgeError as error:
            if not before and self._should_report_error(error):
                self._say(f"issue {issue.number} is left out for now: {error}")
            seconds = min(2 * before.seconds, RETRY_SECONDS_MAX) if before else RETRY_SECONDS_MIN
            issue.failures[work.__name__] = _IssueFailure(error, seconds, self._clock.monotonic() + seconds)
            if isinstance(error, ForgeUnusable):  # this issue may be the cause, so the next pass goes on without it
                raise
        else:
            issue.failures.pop(work.__name__, None)
            if before and self._should_report_error(before.error):
                self._say(f"issue {issue.number} is followed again")

    def _should_report_error(self, error: ForgeError) -> bool:
        """Return whether the user should be told about an ``error`` that concerns a single issue.

        A missing permission is reported for only one issue at a time.
        """
        if not isinstance(error, TokenLacksPermission):
            return not isinstance(error, ForgeUnusable)
        failures = (failure for each in self._followed.values() for failure in each.failures.values())
        return not any(isinstance(each.error, TokenLacksPermission) for each in failures)

    # --- what has changed ---------------------------------------------------------------------------------------------

    async def _find_due_issues(self) -> list[_TrackedIssue]:
        """Return the issues for which a step on the board or a write at the forge may be due.

        Issues whose tasks may have to be dropped come first.
        """
        board = await self._board.read()
        if self._own_place is None:
            project = await self._board.client.state(self._board.project, projection=["Meta"])
            self._own_place = normalize_repository_address(project.projection["Meta"]["Repository"]) if project else ""
        await self._reader.load_repository()
        unfinished = [each.number for each in self._followed.values() if _is_task_unfinished(board, each.name)]
        for number, is_labelled in (await self._reader.poll_changed_issues(unfinished)).items():
            if is_labelled or number in self._followed or self._derive_task_id(number) in board.tasks:
                issue = self._track_issue(number)
                issue.is_outdated = True
                for failure in issue.failures.values():
                    failure.until = self._clock.monotonic()
        for name, task in board.tasks.items():
            found = _ISSUE_TASK_ID_PATTERN.match(name) if task.source and _needs_tracking_at_start(task) else None
            if found and int(found[1]) not in self._followed and self._derive_task_id(int(found[1])) == name:
                self._track_issue(int(found[1]))
        due = [
            each
            for each in self._followed.values()
            if each.is_outdated or each.settled_for != _extract_relevant_board_state(board, each)
        ]
        return sorted(due, key=lambda each: (self._reader.was_open_and_labelled(each.number), each.number))

    def _derive_task_id(self, number: int) -> str:
        return qualify_issue_task_id(derive_issue_task_id(number), self._own_place or "", self._reader.places)

    def _track_issue(self, number: int) -> _TrackedIssue:
        if number not in self._followed:
            self._followed[number] = _TrackedIssue(number, self._derive_task_id(number))
        return self._followed[number]

    async def _refresh_issue(self, issue: _TrackedIssue, board: BoardSnapshot) -> None:
        """Read an issue, unless this pass has already read it."""
        if issue.read_in_pass == self._passes and not issue.is_outdated:
            return
        task = board.tasks.get(issue.name)
        view = await self._reader.read_issue_view(issue.number, task)
        issue.is_pull_merged = bool(
            task and decision.needs_pull_merge_status(view, task) and await self._is_task_work_merged(issue.name, task)
        )
        if view and view.has_activity_since(issue.view):
            self._news_at = self._clock.monotonic()
        issue.view, issue.is_outdated, issue.read_in_pass, issue.settled_for = view, False, self._passes, None

    async def _is_task_work_merged(self, name: str, task: BoardTask) -> bool:
        """Return whether the task's pull request is merged, or its change has reached the base branch in another way.

        The second case occurs when a bot pushes a squashed commit: the commit's message closes the issue, but the pull
        request is never marked as merged.
        """
        if await self._reader.is_pull_request_merged(task):
            return True
        try:
            return await self._is_on_base_branch(name, task)
        except (RepositoryError, OSError) as error:
            raise ForgeError(f"it is unknown whether the base branch has its work: {error}") from error

    # --- steps on the board -------------------------------------------------------------------------------------------

    async def _take_steps_of_all(self, due: list[_TrackedIssue]) -> None:
        """Take all steps that pass a hold during it, since agents and mergers go on as soon as it ends."""
        held: list[_StepHeld] = []
        for each in due:
            try:
                await self._run_with_issue_backoff(each, self._take_due_steps)
            except _StepHeld as error:
                held.append(error)
        if held:
            raise held[0]

    async def _take_due_steps(self, issue: _TrackedIssue) -> None:
        board = await self._board.read()
        if issue.is_outdated or _find_next_step(issue, board):
            await self._refresh_issue(issue, board)
        while step := _find_next_step(issue, board):
            board = await self._propose_step_and_read_board(issue, step, board)

    async def _propose_step_and_read_board(
        self, issue: _TrackedIssue, step: IssueStep, board: BoardSnapshot
    ) -> BoardSnapshot:
        """Propose a step for the issue's task, and return the board after the step.

        If the step leaves the task unchanged, remember it, so that it is not sent again.

        Raise ``Unavailable`` if the cluster accepts no steps now, or if the outcome is unknown. The next pass then
        finds the remaining steps.
        """
        outcome = await self._propose_step(issue.name, step, board.tasks.get(issue.name))
        after = await self._board.read()
        if isinstance(outcome, Unknown):
            raise Unavailable(outcome.reason)
        if isinstance(outcome, Refused) and not outcome.findings and outcome.code not in _STEP_SPECIFIC_REFUSAL_CODES:
            error = _StepHeld if is_refused_by_hold(outcome) else Unavailable
            raise error(f"the cluster refuses steps: {outcome} {outcome.help}".strip())
        if after.tasks.get(issue.name) == board.tasks.get(issue.name):
            others = [
                each for each in issue.refusals if isinstance(step, SteerTask) or isinstance(each.step, SteerTask)
            ]
            issue.refusals = [*others, RefusedIssueStep(step, _explain_step_refusal(step, outcome))]
            self._say(f"the cluster refuses a step for issue {issue.number}: {issue.refusals[-1].why}")
        elif after.tasks[issue.name].state == TaskState.DROPPED and (
            rest := list_all_waiting_dependents(issue.name, board.tasks)
        ):
            self._say(f"{issue.name} is dropped. {format_dropped_dependency_warning(issue.name, rest)}")
        return after

    async def _propose_step(self, name: str, step: IssueStep, task: BoardTask | None) -> Outcome:
        try:
            match step:
                case AddIssueTask(title, text, source, outside):
                    new = {"id": name, "title": title, "text": text, "source": source, "outside": outside}
                    return await self._board.add([new])
                case EditTask(title, text, outside):
                    return await self._board.edit(name, title, text, outside=outside)
                case SteerTask(action, events, by, text):
                    who = format_forge_user(self._forge.kind, by) if by else self._forge.kind.value
                    assert task, "only an issue that is a task is steered"
                    return await relay_steering_action(self._board, ForgeOrigin(who, events, task), name, action, text)
                case _:
                    assert_never(step)
        except Invalid as error:
            return Refused(Code.MALFORMED, (str(error),))

    # --- writes at the forge ------------------------------------------------------------------------------------------

    async def _write_due_updates(self, due: list[_TrackedIssue], *, is_urgent: bool) -> None:
        """Write the due comments and updates to the issues in ``due``, as far as the rate limit permits.

        Agents' questions are written first, and the status of tasks that are merely waiting is written last.
        """
        board, until = await self._board.read(), self._clock.monotonic() + WRITE_SECONDS_PER_PASS
        for each in sorted(due, key=lambda each: _rank_write_urgency(board.tasks.get(each.name))):
            each.next_edit_at = 0.0 if is_urgent else each.next_edit_at
            if each.is_outdated or _find_next_step(each, board):
                continue
            if any(_list_due_writes(each, board)):
                if (is_urgent or self._clock.monotonic() < until) and self._may_write_now(each, board):
                    await self._run_with_issue_backoff(each, self._write_issue_updates)
            elif step := decision.decide_sync_finished_step(each.view, board.tasks.get(each.name)):
                board = await self._propose_step_and_read_board(each, step, board)
            else:
                each.settled_for, each.failures = _extract_relevant_board_state(board, each), {}

    def _may_write_now(self, issue: _TrackedIssue, board: BoardSnapshot) -> bool:
        """Return whether the rate limit allows a write to the issue now.

        An edit of a recently written status comment must also wait for its own minimum interval.
        """
        now = self._clock.monotonic()
        if now < self._allowance.next_write_at:
            return False
        return now >= issue.next_edit_at or any(
            not isinstance(each, WriteStatusComment) for each in _list_due_writes(issue, board)
        )

    async def _write_issue_updates(self, issue: _TrackedIssue) -> None:
        board = await self._board.read()
        issue.is_outdated = True  # another helper may have written since this pass began
        await self._refresh_issue(issue, board)
        if _find_next_step(issue, board):
            return
        task = board.tasks.get(issue.name)
        for write in list(_list_due_writes(issue, board)):
            marker = status_comment.get_new_comment_marker(write)
            if task and marker and not await self._claims.try_claim_comment(issue.name, task, marker):
                raise _CommentClaimedByOtherHelper
            now = self._clock.monotonic()
            self._allowance, issue.is_outdated = self._allowance.copy_after_write(now), True
            match write:
                case PostIssueComment(text, _):
                    await self._forge.comment_on_issue(issue.number, text)
                case CloseIssue():
                    await self._forge.close_issue(issue.number)
                case WriteStatusComment(text, comment):
                    if comment is None:
                        await self._forge.comment_on_issue(issue.number, text)
                    else:
                        await self._edit_status_comment(issue.number, comment, text)
                    issue.shown, issue.next_edit_at = (
                        _build_shown_status_key(write, task),
                        now + STATUS_EDIT_INTERVAL_SECONDS,
                    )

    async def _edit_status_comment(self, number: int, comment: ForgeComment, text: str) -> None:
        """Replace the text of SWOOSH's status comment on the issue ``number``.

        GitLab lets only the author edit a comment. So if a colleague's helper has posted the comment and the edit is
        forbidden, tell the user once, and leave the comment to that helper.
        """
        try:
            await self._forge.edit_issue_comment(number, comment.id, text)
        except TokenLacksPermission:
            if comment.by == (await self._reader.load_repository()).user:
                raise
            if comment.by not in self._other_authors:
                self._other_authors.add(comment.by)
                self._say(
                    f"only a helper with the token of {to_short_line(comment.by)} can "
                    "update that user's status comments. "
                    "If none runs any more, delete them, and new ones are posted"
                )


def _list_due_steps(issue: _TrackedIssue, board: BoardSnapshot) -> Iterator[IssueStep]:
    return decision.decide_issue_steps(
        issue.view, board.tasks.get(issue.name), board.rules, is_pull_merged=issue.is_pull_merged
    )


def _find_next_step(issue: _TrackedIssue, board: BoardSnapshot) -> IssueStep | None:
    refused = [each.step for each in issue.refusals]
    return next((step for step in _list_due_steps(issue, board) if step not in refused), None)


def _list_due_writes(issue: _TrackedIssue, board: BoardSnapshot) -> Iterator[IssueWrite]:
    if issue.view is None:
        return
    due, task = list(_list_due_steps(issue, board)), board.tasks.get(issue.name)
    refusals = [each for each in issue.refusals if each.step in due]
    for write in status_comment.decide_issue_writes(issue.view, issue.name, board, refusals):
        if not isinstance(write, WriteStatusComment) or _build_shown_status_key(write, task) != issue.shown:
            yield write


def _build_shown_status_key(write: WriteStatusComment, task: BoardTask | None) -> tuple[str, int]:
    return write.text, task.since_ms if task else 0


def _extract_relevant_board_state(board: BoardSnapshot, issue: _TrackedIssue) -> object:
    """Return the parts of the board that decide which steps and writes are due for the issue."""
    task = board.tasks.get(issue.name)
    return task, board.rules, board.totals.finished if task and (task.after or task.wait) else None


def _rank_write_urgency(task: BoardTask | None) -> tuple[bool, bool]:
    is_question = task is not None and decision.get_question_marker(task) is not None
    return not is_question, task is not None and task.state == TaskState.OPEN


def _is_task_unfinished(board: BoardSnapshot, name: str) -> bool:
    return name in board.tasks and not board.tasks[name].is_finished


def _needs_tracking_at_start(task: BoardTask) -> bool:
    """Return whether a task's issue must be read when the issue sync starts.

    It must be read if the task is unfinished, or if the task's sync has begun but not ended. It need not be read for a
    finished task that no helper has ever tracked.
    """
    return not task.is_finished or (bool(task.handled) and not decision.is_issue_sync_finished(task))


def _explain_step_refusal(step: IssueStep, outcome: Accepted | Refused) -> str:
    """Explain why the cluster refuses a step, in words for a public comment. Reveal neither a secret nor its
    location.
    """
    if isinstance(outcome, Accepted):
        return "it does not show on the board as it was sent"
    if outcome.findings:
        return f"it seems to contain a secret ({', '.join(sorted({each['rule'] for each in outcome.findings}))})"
    return decision.explain_text_too_long(step) or to_short_line("; ".join(outcome.reasons), 300)
