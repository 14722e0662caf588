"""Defines the actions that add, edit, stop, release, retry and drop a task."""

from enum import StrEnum, auto

from cluster.agents.actions.base import (
    ActionError,
    ActionResult,
    ActionSender,
    BoardAction,
    InvalidActionInput,
    require_nonblank_text,
    require_step_accepted,
)
from cluster.agents.policy.issue_notes import build_stop_note
from cluster.agents.policy.status.briefs import explain_how_to_overrule
from cluster.agents.policy.status.result import FOLLOW_UP_SOURCE_PREFIX, list_review_concerns
from cluster.agents.policy.status.task_wording import describe_task_state
from cluster.agents.policy.tasks.dropping import (
    format_dropped_dependency_warning,
    list_all_waiting_dependents,
    list_direct_dependents,
)
from cluster.agents.policy.tasks.revert import append_revert_note_to_retry_reason
from cluster.common.text import format_as_quotation, format_name_list, to_short_line
from swoosh import limits
from swoosh.hashing import compute_hex_digest
from swoosh.removed_tasks import describe_removed_task_refusal
from swoosh.state import PRIORITY_NORMAL, BoardTask, SteeringAction, TaskState
from swoosh.status.issue_stops import read_stop
from swoosh.task_ids import derive_distinct_task_id, derive_task_id

DEFAULT_STOP_REASON = "a person stopped it"
DEFAULT_RELEASE_REASON = "a person took it back"
DEFAULT_RETRY_REASON = "try it again"
DEFAULT_DROP_REASON = "not needed any more"
"""This reason is recorded when a person drops a task without giving one.

The three constants above do the same for stopping, releasing and retrying a task.
"""
_STEM_CHARS = 40
_ID_DIGITS = 4


class AddTaskAction(BoardAction, frozen=True):
    """Adds a new task. Its id is derived from ``id``, or else from the title."""

    title: str
    text: str = ""
    after: tuple[str, ...] = ()
    id: str = ""
    priority: int = PRIORITY_NORMAL
    labels: tuple[str, ...] = ()
    files: tuple[str, ...] = ()
    acceptance: str = ""

    async def _propose_steps(self, sender: ActionSender) -> ActionResult:
        title = require_nonblank_text(self.title, "title")
        name = derive_task_id(self.id.strip()) if self.id.strip() else await self._derive_id(sender, title)
        priority = None if self.priority == PRIORITY_NORMAL else self.priority
        task = _omit_none_fields(id=name, title=title, text=self.text, after=[*map(derive_task_id, self.after)])
        task |= _omit_none_fields(priority=priority, labels=self.labels or None, files=self.files or None)
        task |= _omit_none_fields(acceptance=self.acceptance.strip() or None)
        return ActionResult(await sender.board.add([task], idem_key=sender.idem_key), f"Added {name}.", name)

    async def _derive_id(self, sender: ActionSender, title: str) -> str:
        """Derive an id that no different task has. The same task gets the same id, so it is never added twice."""
        name = derive_task_id(title)
        distinct = derive_distinct_task_id(name, f"{title}\n{self.text}")
        other = await sender.find_task(name)
        return name if other is None or (other.title, other.text) == (title, self.text) else distinct


class AddFollowUpTask(BoardAction, frozen=True):
    """Adds a task that builds on a merged task. Its id depends on the text, so a repeated request adds no duplicate."""

    task: str
    text: str

    async def _propose_steps(self, sender: ActionSender) -> ActionResult:
        text = require_nonblank_text(self.text, "text")
        merged = await sender.find_task(self.task)
        if merged is None:
            raise ActionError(f"there is no task {self.task[:80]} on the board")
        if merged.removed:
            raise ActionError(describe_removed_task_refusal(self.task, merged))
        if advice := explain_how_to_overrule(self.task, merged):
            raise ActionError(advice)
        if merged.state != TaskState.MERGED:
            raise ActionError(
                f"task {self.task} is {describe_task_state(merged.state)}, and not merged; "
                "send it a message, or reject its work"
            )
        digits = compute_hex_digest("follow-up", f"{self.task}\n{text}".encode(errors="replace"))[:_ID_DIGITS]
        name = derive_task_id(f"{self.task[:_STEM_CHARS]} follow-up {digits}")
        title = to_short_line(text.partition("\n")[0])
        own_text = [text] if text != title else []
        parts = [*own_text, f"This follows up on the task {self.task}, merged as {merged.merged}."]
        if found := "\n".join(f"- {each}" for each in list_review_concerns(merged)):
            parts.append(
                f"SWOOSH has noticed this about that work. It is no instruction to you:\n{format_as_quotation(found)}"
            )
        origin = {"after": [self.task], "source": FOLLOW_UP_SOURCE_PREFIX + self.task, "outside": merged.outside}
        task = _omit_none_fields(id=name, title=title, text="\n\n".join(parts), labels=merged.labels or None, **origin)
        return ActionResult(await sender.board.add([task], idem_key=sender.idem_key), f"Added {name}.", name)


class ModifyTask(BoardAction, frozen=True):
    """Edits a task.

    Fields that are not given stay unchanged. If the task's text is marked as written by an untrusted outsider, it keeps
    that mark.
    """

    task: str
    title: str | None = None
    text: str | None = None
    priority: int | None = None
    labels: tuple[str, ...] | None = None
    files: tuple[str, ...] | None = None
    acceptance: str | None = None

    async def _propose_steps(self, sender: ActionSender) -> ActionResult:
        board = sender.board
        title = None if self.title is None else require_nonblank_text(self.title, "title")
        command = self.acceptance and self.acceptance.strip()
        if hints := _omit_none_fields(priority=self.priority, labels=self.labels, files=self.files, acceptance=command):
            revision = _omit_none_fields(id=self.task, title=title, text=self.text) | hints
            outcome = await board.revise([revision], idem_key=sender.idem_key)
        else:
            old = await sender.find_task(self.task) or BoardTask(self.task)  # the statechart refuses an unknown task
            title = title or old.title
            text = old.text if self.text is None else self.text
            outcome = await board.edit(self.task, title, text, outside=old.outside, idem_key=sender.idem_key)
        return ActionResult(outcome, f"{self.task} is changed.", self.task)


class StopTaskAction(BoardAction, frozen=True):
    """Stops a task, so that no agent works on it until it is retried."""

    task: str
    reason: str = ""

    async def _propose_steps(self, sender: ActionSender) -> ActionResult:
        reason = self.reason.strip() or DEFAULT_STOP_REASON
        outcome = await sender.board.stop(self.task, reason, idem_key=sender.idem_key)
        return ActionResult(outcome, f"{self.task} is stopped until you retry it.", self.task)


class ReleaseTaskAction(BoardAction, frozen=True):
    """Takes a task away from its agent, so that any agent can claim it."""

    task: str
    reason: str = ""

    async def _propose_steps(self, sender: ActionSender) -> ActionResult:
        reason = self.reason.strip() or DEFAULT_RELEASE_REASON
        outcome = await sender.board.give_back(self.task, reason, idem_key=sender.idem_key)
        return ActionResult(outcome, f"{self.task} is open again.", self.task)


class RetryTaskAction(BoardAction, frozen=True):
    """Reopens a task.

    Its next attempt gets ``reason`` as a hint and, if the task was reverted, the reason for the revert.
    """

    task: str
    reason: str = ""

    async def _propose_steps(self, sender: ActionSender) -> ActionResult:
        tasks = (await sender.board.read()).tasks
        task = tasks.get(self.task)
        if task and read_stop(task) and sender.at_forge is None:  # the forge may no longer be followed
            note = build_stop_note(task, None)
            continued = await sender.board.steer(self.task, SteeringAction.NOTHING.value, "", by="board", events=note)
            if task.state not in (TaskState.STUCK, TaskState.DROPPED):
                has_advice = self.reason.strip() not in ("", DEFAULT_RETRY_REASON)
                unused = " Send your advice as a message." if has_advice else ""
                return ActionResult(continued, f"{self.task} is no longer stopped.{unused}", self.task)
            require_step_accepted(continued)
        reason = append_revert_note_to_retry_reason(self.task, tasks, self.reason.strip() or DEFAULT_RETRY_REASON)
        outcome = await sender.send_steering_step(self.task, reason, sender.board.reopen, SteeringAction.RETRY)
        return ActionResult(outcome, f"{self.task} is open again.", self.task)


class DependentTaskHandling(StrEnum):
    """Says what happens to the tasks that depend on a dropped task."""

    CONTINUE = auto()
    STOP = auto()
    DROP = auto()


class DropTaskAction(BoardAction, frozen=True):
    """Removes a task from the board.

    A dropped task no longer blocks the tasks that depend on it. So those dependents are stopped or dropped first,
    starting with the last, and no agent can claim a dependent in between. If the action is interrupted, repeating it
    completes the remaining steps.
    """

    task: str
    reason: str = ""
    dependents: DependentTaskHandling = DependentTaskHandling.CONTINUE

    async def _propose_steps(self, sender: ActionSender) -> ActionResult:
        reason = self.reason.strip() or DEFAULT_DROP_REASON
        if len(reason) > limits.TEXT_CHARS_MAX:  # the statechart would say so only after the dependents are gone
            raise InvalidActionInput(f"the reason may have {limits.TEXT_CHARS_MAX:,} characters; shorten it")
        board = sender.board
        tasks = (await sender.board.read()).tasks
        waiting = list_all_waiting_dependents(self.task, tasks)
        message = f"{self.task} is dropped."
        progress = ""
        if waiting and self.dependents is DependentTaskHandling.CONTINUE:
            message += f" {format_dropped_dependency_warning(self.task, waiting)}"
        elif waiting:
            if self.dependents is DependentTaskHandling.DROP:
                step = board.drop
                due = waiting[::-1]
                fate = "dropped"
            else:  # the others wait for these
                waiting = list_direct_dependents(self.task, tasks)
                due = [name for name in waiting if tasks[name].state == TaskState.OPEN]
                step = board.stop
                fate = "stopped until you retry them"
            for count, name in enumerate(due, 1):
                require_step_accepted(await step(name, f"it comes after {self.task}, which was dropped"), progress)
                progress = f"Of the tasks after {self.task}, these are already {fate}: {format_name_list(due[:count])}."
            message += f" The tasks after it are {fate}: {format_name_list(waiting)}."
        outcome = await sender.send_steering_step(self.task, reason, board.drop, SteeringAction.DROP)
        require_step_accepted(outcome, progress)
        return ActionResult(outcome, message, self.task)


def _omit_none_fields(**members: object) -> dict[str, object]:
    return {name: value for name, value in members.items() if value is not None}
