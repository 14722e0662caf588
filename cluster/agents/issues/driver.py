"""Compares the issues of a repository with the board, at the start and then periodically.

A pass reads the board and asks the forge which issues have changed. Then it takes the steps and makes the writes that
policy/due.py finds. The cache between passes only saves requests, since an issue is read again before anything is done
about it.
"""

import asyncio
import math
import re
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace

from cluster.agents.councils import briefs
from cluster.agents.forges.interface import Forge, ForgeError, ForgeUnusable, TokenLacksPermission
from cluster.agents.forges.policy.items import BOARD_BRIEF_LABEL
from cluster.agents.forges.policy.polling import (
    ISSUE_SECONDS_MAX,
    SECONDS_MIN,
    compute_poll_interval_seconds,
)
from cluster.agents.issues.policy import closing, due, task_comments
from cluster.agents.issues.policy.facts import IssueFacts, ProjectFacts, RefusedIssueStep
from cluster.agents.issues.policy.issue_tasks import BRIEF_ISSUE_LABEL, derive_issue_task_id, qualify_issue_task_id
from cluster.agents.issues.policy.issue_view import IssueView
from cluster.agents.issues.policy.label_replies import explain_unknown_access
from cluster.agents.issues.policy.obstacles import ObstacleHistory, list_issue_obstacles
from cluster.agents.issues.policy.steps import AddBrief, CompleteChecklist, IssueStep, JudgeBrief, SteerTask
from cluster.agents.issues.proposer import StepHeld, propose_issue_step
from cluster.agents.issues.reader import AccessUnknown, IssueReader
from cluster.agents.issues.writer import CommentUnderWay, IssueWriter
from cluster.agents.policy.tasks.dropping import format_dropped_dependency_warning, list_all_waiting_dependents
from cluster.agents.policy.tasks.source_issue import map_issues_to_briefs
from cluster.agents.policy.views.needs import BoardNeedsCollector
from cluster.agents.policy.views.source import BoardViewInputs
from cluster.common.text import format_name_list
from cluster.git.errors import RepositoryError
from cluster.network.repositories import normalize_repository_address
from cluster.runtime.backoff import ExponentialBackoff
from cluster.runtime.clock import Clock, WakeupSignal
from cluster.runtime.together import run_until_first_ends
from swoosh.client import Board, ClientError, Refused, Unknown
from swoosh.client.tasks import PROGRESS_ONLY_TRANSITIONS, BoardSnapshot
from swoosh.state import BoardTask, TaskState
from swoosh.status.problem_codes import ProblemCode
from swoosh.status.problems import Problem

QUIET_SECONDS = 20.0
"""A collaborator's edit of a brief counts once the issue is unchanged for this long, so several saves cost one run."""
WRITE_SECONDS_PER_PASS = 10.0
"""Limits how long one sync pass spends on writes to the forge.

The remaining writes are left to the next pass, so that they do not delay the handling of new changes.
"""
RETRY_SECONDS_MIN, RETRY_SECONDS_MAX = 10.0, 1_800.0
"""How long an issue is left alone after the forge has failed with it. The time doubles with each failure."""
REFUSED_BRIEF_SECONDS = 600.0
"""A refused brief is proposed again after this time, since the board may have room by then."""
_IGNORED_TRANSITIONS = (*(each for each in PROGRESS_ONLY_TRANSITIONS if each != "TASK_CLAIMED"), "TASK_STEERED")
"""Lists the transitions after which the forge need not be polled sooner.

TASK_STEERED is included because the helper that takes that step updates the issue's status comment itself.
"""
_ISSUE_TASK_ID_PATTERN = re.compile(r"issue-(\d{1,10})\b")
"""Matches the start of the id of an issue's task, and captures the issue's number."""


@dataclass(slots=True)
class _IssueFailure:
    """Records the forge's error with one issue, and when the issue is tried again."""

    error: ForgeError
    backoff: ExponentialBackoff
    seconds: float
    until: float


@dataclass(slots=True)
class _TrackedIssue:
    """Caches the data about one issue.

    Attributes:
        view: It is None if the issue is gone, or has not been read yet.
        unexplained: The forge has not said who has access for this view, and the issue may not say so yet.
        is_outdated: The issue must be read before ``view`` is used.
        settled_for: Holds the state of the board for which nothing was due.
        refusals: Lists the steps that are not sent again.
        retry_brief_at: At this time, a brief that the cluster has refused is proposed again.
        complete_checklist: Names the brief whose items are known to be on the board.
        other_checkboxes: Holds the text of its brief, with the checkboxes in it that are no tasks.
        failures: They are keyed by the method that has failed, so that a comment which cannot be written holds up no
            step.
    """

    number: int
    view: IssueView | None = None
    unexplained: IssueView | None = None
    is_pull_merged: bool = False
    is_outdated: bool = True
    read_in_pass: int = 0
    settled_for: object = None
    refusals: list[RefusedIssueStep] = field(default_factory=list)
    retry_brief_at: float = math.inf
    edited_at: float = -math.inf
    complete_checklist: str | None = None
    other_checkboxes: tuple[str, Sequence[str]] = "", ()
    failures: dict[str, _IssueFailure] = field(default_factory=dict)


class IssueSync:
    """Keeps the board and the issues of one repository in sync. Any number of instances may run at the same time.

    Args:
        board: Its key needs the role proposer:execution.
        say: Receives one message for each problem, and one when it ends.
        is_on_base_branch: Says whether the base branch has the change of a task's open pull request.
        label: This label turns an issue into a task.
        may_judge: The key is an operator's, and comments may use it to judge plans and criteria.
        only_brief: A webhook has made the project for the issue with this number, so no other issue is followed.
    """

    def __init__(
        self,
        board: Board,
        forge: Forge,
        clock: Clock,
        say: Callable[[str], None],
        *,
        is_on_base_branch: Callable[[str, BoardTask], Awaitable[bool]] | None = None,
        label: str = "swoosh",
        may_judge: bool = True,
        only_brief: int | None = None,
    ) -> None:
        self._board = board
        self._forge = forge
        self._clock = clock
        self._say = say
        self._is_on_base_branch = is_on_base_branch
        self._reader = IssueReader(forge, clock, *([BRIEF_ISSUE_LABEL] if only_brief else [BOARD_BRIEF_LABEL, label]))
        self._writer = IssueWriter(board, forge, clock)
        self._obstacles = ObstacleHistory(clock.monotonic())
        self._project = ProjectFacts(board.project, may_judge)
        self._only_brief = only_brief
        self._briefs: tuple[BoardSnapshot | None, dict[int, str]] = None, {}
        self._followed: dict[int, _TrackedIssue] = {}
        self._own_place: str | None = None
        self._passes = 0
        self._last_error: Exception | None = None
        self._news_at = self._paused_until = clock.monotonic()
        self._bell = WakeupSignal()
        self._token_changes = 0
        self._is_idle = asyncio.Event()
        self._is_idle.set()

    async def run(self) -> None:
        """Keep the board in sync with the issues until this is cancelled."""
        await run_until_first_ends(self._watch_board_changes(), self._poll_forge())

    async def sync_now(self) -> None:
        """Run one sync pass now, even while ``run`` is running.

        The pass ignores the minimum interval between edits of a status comment.
        """
        await self._run_sync_pass(is_urgent=True)

    async def add_project_brief(
        self, board: Board, text: str, tasks: Mapping[str, BoardTask]
    ) -> Refused | Unknown | None:
        """Do what ``briefs.add_project_brief`` does, with the issue ``only_brief`` as it is now.

        If the board has the brief, catch up with the issue before the council plans another cycle.
        """
        if tasks and not map_issues_to_briefs(tasks):
            return await briefs.add_project_brief(board, text, tasks)
        await self.sync_now()
        if not (await board.read()).tasks:
            if self._last_error:
                raise self._last_error
            for refusal in (each for issue in self._followed.values() for each in issue.refusals):
                raise ValueError(refusal.why)
        return None

    @property
    def is_at_rest(self) -> bool:
        """Return whether all followed issues are closed or gone, and nothing was due for them in the last pass."""
        is_current = self._passes > 0 and self._is_idle.is_set() and not self._last_error
        return is_current and all(
            each.settled_for and not each.is_outdated and not (each.view and each.view.issue.is_open)
            for each in self._followed.values()
        )

    def list_notices(self) -> list[Problem]:
        """Return the notices that say why all issues, or single ones, are not being synced now."""
        if self._last_error:
            return [Problem(ProblemCode.ISSUES, f"issues are not followed for now: {self._last_error}")]
        errors = {each.number: failure.error for each in self._followed.values() for failure in each.failures.values()}
        if not errors:
            return []
        which = format_name_list([str(number) for number in errors])
        return [Problem(ProblemCode.ISSUES, f"these issues are left out for now: {which}. {errors[min(errors)]}")]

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
            interval = min(compute_poll_interval_seconds(ended - self._news_at), ISSUE_SECONDS_MAX)
            if (rest := ended + interval - self._clock.monotonic()) > 0:
                await self._bell.wait_for_wakeup(self._clock, rest)

    async def _run_sync_pass(self, *, is_urgent: bool) -> None:
        while not self._is_idle.is_set():
            await self._is_idle.wait()
        self._is_idle.clear()
        self._passes += 1
        try:
            await self._sync_issues(await self._find_due_issues(), is_urgent=is_urgent)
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
        except CommentUnderWay:
            if before:  # nothing shows that the error is gone
                before.until = self._clock.monotonic() + before.seconds
        except ForgeError as error:
            if not before and self._should_report_error(error):
                self._say(f"issue {issue.number} is left out for now: {error}")
            backoff = before.backoff if before else ExponentialBackoff(RETRY_SECONDS_MIN, RETRY_SECONDS_MAX)
            seconds = backoff.advance_and_get_pause_seconds()
            issue.failures[work.__name__] = _IssueFailure(error, backoff, seconds, self._clock.monotonic() + seconds)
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
        board = await self._read_project()
        await self._reader.load_repository()
        if self._token_changes != self._forge.token_changes:
            self._token_changes = self._forge.token_changes
            for each in self._followed.values():
                each.failures = {}  # the new token may have the rights that the old one lacked
                each.is_outdated = True  # and it may see collaborators that the old one could not see
        if self._only_brief and board.tasks and not self._map_briefs(board):
            self._followed.clear()  # its brief has begun under an earlier release, or its retention has ended
            return []
        for number in [self._only_brief] if self._only_brief else self._list_issues_with_work(board):
            self._track_issue(number)
        for each in self._followed.values():
            if self._clock.monotonic() >= each.retry_brief_at:
                each.refusals = []
                each.settled_for = None
                each.retry_brief_at = math.inf
        facts = {number: self._gather_facts(each, board) for number, each in self._followed.items()}
        unfinished = [number for number in facts if not all(task.is_finished for task in facts[number].work.values())]
        in_work = [each for each in facts if any(task.state == TaskState.CLAIMED for task in facts[each].work.values())]
        for number in await self._reader.find_deleted_issues(in_work):
            self._followed[number].is_outdated = True
        for number, is_labelled in (await self._reader.poll_changed_issues(unfinished)).items():
            is_wanted = is_labelled or self._find_name(number, board) in board.tasks
            if number in self._followed or (is_wanted and not self._only_brief):
                issue = self._track_issue(number)
                issue.is_outdated = True
                for failure in issue.failures.values():
                    failure.until = self._clock.monotonic()
        found = [
            each
            for number, each in self._followed.items()
            if each.is_outdated or each.settled_for != _extract_relevant_state(facts[number])
        ]
        return sorted(found, key=lambda each: (self._reader.was_open_and_labelled(each.number), each.number))

    async def _read_project(self) -> BoardSnapshot:
        """Bring the facts about the project up to date, and return its board."""
        snapshot = await self._board.snapshot()
        now = self._clock.monotonic()
        if self._own_place is None:
            project = await self._board.client.state(self._board.project, projection=["Meta"])
            self._own_place = normalize_repository_address(project.projection["Meta"]["Repository"]) if project else ""
            if project:
                meta = project.projection["Meta"]
                first_text = meta["Brief"] if self._only_brief else None
                self._project = replace(self._project, first_text=first_text, created_hlc=meta["CreatedHLC"])
        needs = BoardNeedsCollector(BoardViewInputs(self._board.project, snapshot, self._clock.wall_us() // 1000))
        runners = snapshot.queue.runners.machines.values() if snapshot.queue.runners else ()
        self._project = replace(
            self._project,
            has_runners=bool(snapshot.queue.runners),
            runner_accounts=frozenset(each.forge_user for each in runners if each.forge_user),
            obstacles=self._obstacles.select_lasting(needs, now),
            recent_obstacles=self._obstacles.list_recent_topics(now),
        )
        return snapshot.board

    def _list_issues_with_work(self, board: BoardSnapshot) -> Iterator[int]:
        """Yield the issues that must be read even if the forge does not list them, since they may be closed or gone."""
        for name, task in board.tasks.items():
            found = _ISSUE_TASK_ID_PATTERN.match(name) if task.source and _needs_tracking_at_start(task) else None
            if found and self._derive_task_id(int(found[1]), board) == name:
                yield int(found[1])
        unfinished = {board.tasks[each].part_of or each for each in board.unfinished}
        yield from (number for number, name in self._map_briefs(board).items() if name in unfinished)

    def _map_briefs(self, board: BoardSnapshot) -> dict[int, str]:
        if self._briefs[0] is not board:
            self._briefs = board, map_issues_to_briefs(board.tasks)
        return self._briefs[1]

    def _find_name(self, number: int, board: BoardSnapshot) -> str:
        return self._map_briefs(board).get(number) or self._derive_task_id(number, board)

    def _gather_facts(self, issue: _TrackedIssue, board: BoardSnapshot) -> IssueFacts:
        task = board.tasks.get(name := self._find_name(issue.number, board))
        if task and task.brief and issue.other_checkboxes[0] != task.text:
            issue.other_checkboxes = (
                task.text,
                briefs.list_other_issue_checkboxes(self._board.project, name, board.tasks),
            )
        return IssueFacts(
            issue.view,
            name,
            board,
            self._project,
            issue.refusals,
            is_pull_merged=issue.is_pull_merged,
            is_being_edited=self._clock.monotonic() < issue.edited_at + QUIET_SECONDS,
            is_checklist_complete=issue.complete_checklist == name,
            other_checkboxes=issue.other_checkboxes[1],
        )

    def _derive_task_id(self, number: int, board: BoardSnapshot) -> str:
        return qualify_issue_task_id(
            derive_issue_task_id(number), self._own_place or "", self._reader.places, board.tasks
        )

    def _track_issue(self, number: int) -> _TrackedIssue:
        if number not in self._followed:
            self._followed[number] = _TrackedIssue(number)
        return self._followed[number]

    async def _refresh_issue(self, issue: _TrackedIssue, board: BoardSnapshot) -> None:
        """Read an issue, unless this pass has already read it."""
        if issue.read_in_pass == self._passes and not issue.is_outdated:
            return
        task = board.tasks.get(name := self._find_name(issue.number, board))
        await self._explain_unknown_access(issue, board)
        try:
            view = await self._reader.read_issue_view(issue.number, task)
        except AccessUnknown as unknown:
            issue.unexplained = None if task else unknown.view
            if not isinstance(unknown.error, ForgeUnusable):  # otherwise the forge takes no request before the next try
                await self._explain_unknown_access(issue, board)
            raise unknown.error from None
        issue.is_pull_merged = bool(
            task
            and not task.brief
            and closing.needs_pull_merge_status(view, task)
            and await self._is_task_work_merged(name, task)
        )
        if view and view.has_activity_since(issue.view):
            self._news_at = self._clock.monotonic()
            if issue.view and view.text_hash != issue.view.text_hash:
                issue.edited_at = self._news_at
            if self._gather_facts(issue, board).is_brief:  # the board may have room by now
                issue.refusals = []
        issue.view = view
        issue.is_outdated = False
        issue.read_in_pass = self._passes
        issue.settled_for = None

    async def _explain_unknown_access(self, issue: _TrackedIssue, board: BoardSnapshot) -> None:
        if view := issue.unexplained:
            issue.unexplained = None
            for write in explain_unknown_access(view):
                with suppress(ForgeError, CommentUnderWay):
                    await self._writer.write(view, self._gather_facts(issue, board), write)

    async def _is_task_work_merged(self, name: str, task: BoardTask) -> bool:
        """Return whether the task's pull request is merged, or its change has reached the base branch in another way.

        The second case occurs when a bot pushes a squashed commit: the commit's message closes the issue, but the pull
        request is never marked as merged.
        """
        if await self._reader.is_pull_request_merged(task):
            return True
        try:
            return self._is_on_base_branch is not None and await self._is_on_base_branch(name, task)
        except (RepositoryError, OSError) as error:
            raise ForgeError(f"it is unknown whether the base branch has its work: {error}") from error

    # --- steps on the board -------------------------------------------------------------------------------------------

    async def _sync_issues(self, issues: list[_TrackedIssue], *, is_urgent: bool) -> None:
        """Take the steps, and then write. Both go on during a hold, since agents start again as soon as it ends."""
        held: list[StepHeld] = []
        for each in issues:
            try:
                await self._run_with_issue_backoff(each, self._take_due_steps)
            except StepHeld as error:
                held.append(error)
        if issues:
            await self._write_due_updates(issues, is_urgent=is_urgent)
        if held:
            raise held[0]

    async def _take_due_steps(self, issue: _TrackedIssue) -> None:
        board = await self._board.read()
        issue.settled_for = None
        if issue.is_outdated or due.find_next_step(self._gather_facts(issue, board)):
            await self._refresh_issue(issue, board)
        while step := due.find_next_step(facts := self._gather_facts(issue, board)):
            board = await self._take_step(issue, facts, step)
        if hold := due.find_blocking_hold(facts):
            raise StepHeld(f"{hold.reason}, so new issues wait")

    async def _take_step(self, issue: _TrackedIssue, facts: IssueFacts, step: IssueStep) -> BoardSnapshot:
        """Propose a step, and return the board after it. Remember one that changes nothing, so as not to repeat it."""
        why = await propose_issue_step(self._board, self._forge.kind, facts, step)
        after = self._gather_facts(issue, await self._board.read())
        if isinstance(step, CompleteChecklist) and not why:
            issue.complete_checklist = step.brief
        elif after.work == facts.work:
            why = why or "it does not show on the board as it was sent"
            steering = (SteerTask, JudgeBrief)
            others = [
                each for each in issue.refusals if isinstance(step, steering) or type(each.step) is not type(step)
            ]
            issue.refusals = [*others, RefusedIssueStep(step, why)]
            if isinstance(step, AddBrief | CompleteChecklist):
                issue.retry_brief_at = self._clock.monotonic() + REFUSED_BRIEF_SECONDS
            self._say(f"the cluster refuses a step for issue {issue.number}: {why}")
        elif (
            not after.is_brief
            and after.work[facts.name].state == TaskState.DROPPED
            and (rest := list_all_waiting_dependents(facts.name, facts.board.tasks))
        ):
            self._say(f"{facts.name} is dropped. {format_dropped_dependency_warning(facts.name, rest)}")
        return after.board

    # --- writes at the forge ------------------------------------------------------------------------------------------

    async def _write_due_updates(self, issues: list[_TrackedIssue], *, is_urgent: bool) -> None:
        """Write to the ``issues`` as far as the rate limit permits.

        Briefs and questions are written first, and the status of tasks that are merely waiting is written last.
        """
        board = await self._read_project()
        until = self._clock.monotonic() + WRITE_SECONDS_PER_PASS
        for each in sorted(issues, key=lambda each: _rank_write_urgency(self._gather_facts(each, board))):
            facts = self._gather_facts(each, board)
            if each.is_outdated or due.find_next_step(facts):
                continue
            if writes := self._writer.list_due_writes(each.number, facts):
                has_time = is_urgent or self._clock.monotonic() < until
                if has_time and self._writer.may_write_now(each.number, writes, is_urgent=is_urgent):
                    await self._run_with_issue_backoff(each, self._write_issue_updates)
            elif not facts.is_brief and (step := closing.decide_sync_finished_step(each.view, facts.task)):
                board = await self._take_step(each, facts, step)
            elif facts.is_closed_brief and not self._only_brief:
                del self._followed[each.number]  # until it changes, or has work again
            elif not due.find_blocking_hold(facts):
                each.settled_for = _extract_relevant_state(facts)
                each.failures = {}

    async def _write_issue_updates(self, issue: _TrackedIssue) -> None:
        board = await self._board.read()
        issue.is_outdated = True  # another helper may have written since this pass began
        await self._refresh_issue(issue, board)
        facts = self._gather_facts(issue, board)
        if facts.view and not due.find_next_step(facts):
            for write in self._writer.list_due_writes(issue.number, facts):
                issue.is_outdated = True
                await self._writer.write(facts.view, facts, write)


def _extract_relevant_state(facts: IssueFacts) -> object:
    """Return what decides which steps and writes are due, apart from the issue itself."""
    board = facts.board
    task = facts.task
    council = facts.board.council
    common = facts.work, board.rules, list_issue_obstacles(facts), facts.project.recent_obstacles
    if not facts.is_brief:
        return common, board.totals.finished if task and (task.after or task.wait) else None
    if facts.view and facts.view.issue.is_open:
        seats = council and (council.is_held, [seat.agent for seat in council.seats])
        return common, seats, board.totals.finished, facts.is_being_edited
    return (facts.work,)


def _rank_write_urgency(facts: IssueFacts) -> tuple[bool, bool]:
    is_question = facts.task is not None and task_comments.get_question_marker(facts.task) is not None
    return not (is_question or facts.is_brief), facts.task is not None and facts.task.state == TaskState.OPEN


def _needs_tracking_at_start(task: BoardTask) -> bool:
    """Return whether a task's issue must be read when the issue sync starts.

    It must be read if the task is unfinished, or if the task's sync has begun but not ended. It need not be read for a
    finished task that no helper has ever tracked.
    """
    return not task.is_finished or (bool(task.handled) and not closing.is_issue_sync_finished(task))
