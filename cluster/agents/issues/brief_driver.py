"""Follows the issue from which a council's project was made, and keeps its status comment up to date.

The webhook that has created the project does not prove who wrote the brief. So only a text that this driver has read at
the forge can count as a member's. policy/brief_decision.py finds the steps, and policy/brief_comment.py the comment.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Mapping
from contextlib import suppress

from cluster.agents.councils import briefs
from cluster.agents.forges.comment_claims import CommentClaims
from cluster.agents.forges.interface import Forge, ForgeError
from cluster.agents.forges.policy.comments import format_forge_user
from cluster.agents.forges.policy.polling import SECONDS_MIN, compute_poll_interval_seconds
from cluster.agents.issues.driver import RETRY_SECONDS_MIN, STATUS_EDIT_INTERVAL_SECONDS
from cluster.agents.issues.policy import brief_decision
from cluster.agents.issues.policy.brief_comment import format_brief_comment
from cluster.agents.issues.policy.brief_decision import BriefEdit
from cluster.agents.issues.policy.issue_tasks import BRIEF_ISSUE_LABEL
from cluster.agents.issues.policy.issue_view import IssueView
from cluster.agents.issues.policy.status_comment import STATUS
from cluster.agents.issues.reader import IssueReader
from cluster.agents.policy.plans.goals import NewGoal
from cluster.agents.policy.refusals import explain_unaccepted_step
from cluster.agents.policy.tasks.source_issue import find_brief_from_issue
from cluster.agents.steps import is_refused_by_guard
from cluster.runtime.clock import Clock, WakeupSignal
from cluster.runtime.together import run_until_first_ends
from swoosh.briefs import get_newest_text
from swoosh.client import Accepted, Board, ClientError, Outcome, Refused, Unavailable, Unknown
from swoosh.client.tasks import PROGRESS_ONLY_TRANSITIONS
from swoosh.outcome import Code
from swoosh.state import BoardTask

QUIET_SECONDS = 20.0
"""A member's edit counts once the issue has been unchanged for this long, so that several saves cost one run."""


class BriefIssueSync:
    """Keeps a council's brief in step with the issue ``number``. Any number of instances may run at the same time."""

    def __init__(self, board: Board, forge: Forge, number: int, clock: Clock, say: Callable[[str], None]) -> None:
        self._board, self._forge, self._number, self._clock, self._say = board, forge, number, clock, say
        self._reader = IssueReader(forge, clock, BRIEF_ISSUE_LABEL)
        self._claims = CommentClaims(board, forge.kind.value, clock)
        self._view: IssueView | None = None
        self._is_outdated = True
        self._first_text = ""
        self._problem: str | None = None
        """Says why the issue's current text cannot be a brief. That text is not sent again."""
        self._sent_checklist: str | None = None
        self._written: str | None = None
        """Holds the last comment written here, so that two helpers that word it differently do not take turns."""
        self._news_at, self._edited_at, self._written_at = clock.monotonic(), -math.inf, -math.inf
        self._has_started, self._bell = asyncio.Event(), WakeupSignal()

    async def add_project_brief(
        self, board: Board, text: str, tasks: Mapping[str, BoardTask]
    ) -> Refused | Unknown | None:
        """Do what ``briefs.add_project_brief`` does, with the issue as it is now. ``run`` waits for this call.

        If the board has the brief, catch up with the issue before the council plans another cycle.
        """
        self._first_text = text
        try:
            if not tasks:
                await self._read_issue()
                return await self._add_first_brief()
            if not find_brief_from_issue(tasks):
                return await briefs.add_project_brief(board, text, tasks)
            with suppress(ForgeError, ClientError):  # the next pass gets the same error, and reports it
                await self._run_pass()
            return None
        finally:
            self._has_started.set()

    async def run(self) -> None:
        """Follow the issue until this is cancelled."""
        await self._has_started.wait()
        await run_until_first_ends(self._watch_board_changes(), self._poll_forge())

    async def _watch_board_changes(self) -> None:
        async for _ in self._board.changes(*PROGRESS_ONLY_TRANSITIONS):
            self._news_at = self._clock.monotonic()
            self._bell.wake()

    async def _poll_forge(self) -> None:
        last_error: Exception | None = None
        while True:
            try:
                await self._run_pass()
            except (ForgeError, ClientError) as error:
                if type(error) is not type(last_error):
                    self._say(f"issue {self._number} is not followed for now: {error}")
                last_error = error
            else:
                if last_error:
                    self._say(f"issue {self._number} is followed again")
                last_error = None
            await self._clock.sleep(RETRY_SECONDS_MIN if last_error else SECONDS_MIN)
            if (rest := compute_poll_interval_seconds(self._clock.monotonic() - self._news_at) - SECONDS_MIN) > 0:
                await self._bell.wait_for_wakeup(self._clock, rest)

    async def _run_pass(self) -> None:
        board = await self._board.read()
        name = find_brief_from_issue(board.tasks)
        if board.tasks and not name:  # it has begun under an earlier release, or its retention has ended
            return
        if self._number in await self._reader.poll_changed_issues([self._number]) or self._is_outdated:
            await self._read_issue()
        try:
            if board.council and not board.council.is_held:
                await self._take_due_steps(name)
        except ValueError as error:
            self._problem = str(error)
            self._say(f"the council does not follow issue {self._number} as it is now: {error}")
        await self._write_comment()

    async def _read_issue(self) -> None:
        before, self._is_outdated = self._view, True
        view = self._view = await self._reader.read_issue_view(self._number, None)
        self._is_outdated = False
        if view and before and view.has_activity_since(before):
            self._news_at, self._problem = self._clock.monotonic(), None
            if view.text_hash != before.text_hash:
                self._edited_at = self._news_at

    # --- steps on the board -------------------------------------------------------------------------------------------

    async def _take_due_steps(self, name: str | None) -> None:
        """Take the steps that are due for the brief ``name``. Raise ValueError if the issue's text is unusable."""
        if name:
            await self._follow_closing(name)
        if self._problem or not self._view:
            return
        if name is None:
            _require_text_accepted(await self._add_first_brief())
        else:
            await self._complete_checklist(name)
            await self._follow_edit(self._view, name)

    async def _add_first_brief(self) -> Refused | Unknown | None:
        """Add the issue's text if it is approved, and otherwise the text with which the project was created."""
        if (view := self._view) is None:
            return await briefs.add_project_brief(self._board, self._first_text, {})
        if view.counts_as_closed(None):
            return None
        text = brief_decision.read_brief_text(view) if view.is_text_approved else self._first_text
        outside = view.is_author_outsider or not view.is_text_approved
        return await briefs.add_new_brief(self._board, text, {}, source=view.issue.url, outside=outside)

    async def _complete_checklist(self, name: str) -> None:
        tasks = (await self._board.read()).tasks
        if (goal := tasks[name]).is_checklist_brief and name != self._sent_checklist:
            text = f"{goal.title}\n\n{goal.text}"
            failure = await briefs.add_listed_tasks(self._board, text, tasks, outside=goal.outside)
            if failure is None or _is_text_refused(failure):
                self._sent_checklist = name
            _require_text_accepted(failure)

    async def _follow_closing(self, name: str) -> None:
        tasks, kind = (await self._board.read()).tasks, self._forge.kind
        if any(brief_decision.decide_close_and_reopen_steps(self._view, name, tasks)):
            await self._read_issue()  # another helper may have acted on a newer event
        for each, step in brief_decision.decide_close_and_reopen_steps(self._view, name, tasks):
            by = format_forge_user(kind, step.by) if step.by else kind.value
            outcome = await self._board.steer(
                each, step.action.value, step.text, by=by, events=step.events, state=tasks[each].state
            )
            if not isinstance(outcome, Accepted):
                raise Unavailable(explain_unaccepted_step(outcome))

    async def _follow_edit(self, view: IssueView, name: str) -> None:
        tasks, outside = (await self._board.read()).tasks, view.is_author_outsider
        if find_brief_from_issue(tasks) != name or (
            not outside and self._clock.monotonic() < self._edited_at + QUIET_SECONDS
        ):
            return
        if (edit := brief_decision.classify_edit(view, name, tasks)) is BriefEdit.REVISION:
            goal = NewGoal.from_text(brief_decision.read_brief_text(view))
            _require_text_accepted(await self._board.revise_brief(name, goal.title, goal.text, outside=outside))
            self._say(f"The brief in issue {self._number} has changed. Tasks that have not begun wait for a new plan.")
        elif edit is BriefEdit.NEW_BRIEF:
            text, url = brief_decision.read_brief_text(view), view.issue.url
            _require_text_accepted(await briefs.add_new_brief(self._board, text, tasks, source=url, outside=outside))
            self._say(f"The new text of issue {self._number} is a new brief.")

    # --- the comment --------------------------------------------------------------------------------------------------

    async def _write_comment(self) -> None:
        board, now = await self._board.read(), self._clock.monotonic()
        name = find_brief_from_issue(board.tasks)
        if not self._view or not (name or self._problem) or now < self._written_at + STATUS_EDIT_INTERVAL_SECONDS:
            return
        no_tasks = briefs.list_other_checkboxes(get_newest_text(board.tasks[name])) if name else []
        text = format_brief_comment(self._view, name, board, self._board.project, self._problem, no_tasks)
        shown = self._view.find_swoosh_comment(STATUS)
        if shown and (text == self._written or shown.text.split() == text.split()):  # forges change line ends
            return
        self._is_outdated = True
        if shown:
            await self._forge.edit_issue_comment(self._number, shown.id, text)
        elif not name or await self._claims.try_claim_comment(name, board.tasks[name], STATUS):
            await self._forge.comment_on_issue(self._number, text)
        else:
            return
        self._written, self._written_at = text, now


def _is_text_refused(outcome: Outcome) -> bool:
    """Return whether a step has failed because of what the brief says, so that another try would fail too."""
    return isinstance(outcome, Refused) and (
        bool(outcome.findings)
        or outcome.code in (Code.INPUTS_INVALID, Code.TOO_LARGE)
        or is_refused_by_guard(outcome, "acceptance_from_operator")
    )


def _require_text_accepted(outcome: Outcome | None) -> None:
    """Raise ValueError if the cluster forbids a brief's text, and ``Unavailable`` if the step has failed otherwise."""
    if isinstance(outcome, Refused) and outcome.findings:
        raise ValueError("the cluster's policy forbids some of its text, such as a secret; leave that out")
    if isinstance(outcome, Refused | Unknown):
        reason = explain_unaccepted_step(outcome)
        raise ValueError(reason) if _is_text_refused(outcome) else Unavailable(reason)
