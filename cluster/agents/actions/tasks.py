"""Defines the actions that add, edit, stop, release, retry and drop a task."""

from collections.abc import Mapping, Sequence
from enum import StrEnum, auto
from functools import partial

from cluster.agents.actions.base import (
    ActionError,
    ActionOnSubject,
    ActionResult,
    ActionSender,
    BoardAction,
    require_nonblank_text,
    require_same_attempt,
    require_short_text,
    require_step_accepted,
)
from cluster.agents.policy.issue_notes import build_stop_note
from cluster.agents.policy.plans.large_phases import replace_closing_task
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
from swoosh.client import Refused
from swoosh.hashing import compute_hex_digest
from swoosh.removed_tasks import describe_removed_task_refusal
from swoosh.state import PRIORITY_NORMAL, BoardTask, SteeringAction, TaskState
from swoosh.status.issue_stops import read_stop
from swoosh.subjects import mark_task
from swoosh.task_ids import derive_distinct_task_id, derive_task_id, normalize_wording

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
    """Adds a new task. Its id is derived from ``id``, or else from the title. ``after`` has ids or titles."""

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
        text = require_short_text(self.text, "description", limits.BRIEF_CHARS_MAX)
        name = derive_task_id(self.id.strip()) if self.id.strip() else await self._derive_id(sender, title)
        priority = None if self.priority == PRIORITY_NORMAL else self.priority
        task = _omit_none_fields(id=name, title=title, text=text, after=await _find_task_ids(sender, self.after))
        task |= _omit_none_fields(priority=priority, labels=self.labels or None, files=self.files or None)
        task |= _omit_none_fields(acceptance=self.acceptance.strip() or None)
        outcome = await sender.board.add([task], idem_key=sender.idem_key)
        is_refused = isinstance(outcome, Refused) and outcome.failing_guard == "tasks_fit"
        if is_refused and not self.id.strip() and await sender.find_task(name):
            raise ActionError(f"there already is a task {name} with this title and description; change one of them")
        return ActionResult(outcome, f"Added {name}.", name)

    async def _derive_id(self, sender: ActionSender, title: str) -> str:
        """Derive an id that no different or dropped task has. So the same task is never on the board twice."""
        stem = derive_task_id(title)
        name = stem
        identity = f"{title}\n{self.text}"
        while other := await sender.find_task(name):
            if (other.title, other.text) == (title, self.text) and other.state != TaskState.DROPPED:
                break
            name = derive_distinct_task_id(stem, identity)
            identity += "\n"
        return name


class AddFollowUpTask(ActionOnSubject, frozen=True):
    """Adds a task that builds on a merged task. Its id depends on the text, so a repeated request adds no duplicate."""

    task: str
    text: str

    async def _propose_steps(self, sender: ActionSender) -> ActionResult:
        text = require_nonblank_text(self.text, "text", limits.BRIEF_CHARS_MAX)
        merged = await sender.find_task(self.task)
        if merged is None:
            raise ActionError(f"there is no task {self.task[:80]} on the board")
        if merged.removed:
            raise ActionError(describe_removed_task_refusal(self.task, merged))
        require_same_attempt(self.seen, self.task, merged)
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


class ModifyTask(ActionOnSubject, frozen=True):
    """Edits a task.

    Fields that are not given stay unchanged. If the task's text is marked as written by an untrusted outsider, it keeps
    that mark. ``after`` has ids or titles.
    """

    task: str
    title: str | None = None
    text: str | None = None
    priority: int | None = None
    labels: tuple[str, ...] | None = None
    files: tuple[str, ...] | None = None
    acceptance: str | None = None
    after: tuple[str, ...] | None = None

    async def _propose_steps(self, sender: ActionSender) -> ActionResult:
        board = sender.board
        title = None if self.title is None else require_nonblank_text(self.title, "title")
        command = self.acceptance and self.acceptance.strip()
        require_short_text(self.text or "", "description", limits.BRIEF_CHARS_MAX)
        after = None if self.after is None else await _find_task_ids(sender, self.after)
        hints = _omit_none_fields(priority=self.priority, labels=self.labels, files=self.files, acceptance=command)
        if hints or after is not None:
            revision = _omit_none_fields(id=self.task, title=title, text=self.text, after=after) | hints
            outcome = await board.revise([revision], seen=self.seen, idem_key=sender.idem_key)
        else:
            old = await sender.find_task(self.task) or BoardTask(self.task)  # the statechart refuses an unknown task
            copies_a_field = title is None or self.text is None  # it must not undo another edit of that field
            seen = mark_task(old) if self.seen is None and copies_a_field else self.seen
            title = title or old.title
            text = old.text if self.text is None else self.text
            outcome = await board.edit(self.task, title, text, outside=old.outside, seen=seen, idem_key=sender.idem_key)
        return ActionResult(outcome, f"{self.task} is changed.", self.task)


class StopTaskAction(ActionOnSubject, frozen=True):
    """Stops a task, so that no agent works on it until it is retried."""

    task: str
    reason: str = ""

    async def _propose_steps(self, sender: ActionSender) -> ActionResult:
        reason = require_short_text(self.reason.strip() or DEFAULT_STOP_REASON, "reason")
        outcome = await sender.board.stop(self.task, reason, seen=self.seen, idem_key=sender.idem_key)
        return ActionResult(outcome, f"{self.task} is stopped until you retry it.", self.task)


class ReleaseTaskAction(ActionOnSubject, frozen=True):
    """Takes a task away from its agent, so that any agent can claim it."""

    task: str
    reason: str = ""

    async def _propose_steps(self, sender: ActionSender) -> ActionResult:
        reason = require_short_text(self.reason.strip() or DEFAULT_RELEASE_REASON, "reason")
        outcome = await sender.board.give_back(self.task, reason, seen=self.seen, idem_key=sender.idem_key)
        return ActionResult(outcome, f"{self.task} is open again.", self.task)


class RetryTaskAction(ActionOnSubject, frozen=True):
    """Reopens a task.

    Its next attempt gets ``reason`` as a hint and, if the task was reverted, the reason for the revert.
    """

    task: str
    reason: str = ""

    async def _propose_steps(self, sender: ActionSender) -> ActionResult:
        hint = require_short_text(self.reason.strip() or DEFAULT_RETRY_REASON, "hint")
        tasks = (await sender.board.read()).tasks
        task = tasks.get(self.task)
        if task and read_stop(task) and sender.at_forge is None:  # the forge may no longer be followed
            require_same_attempt(self.seen, self.task, task)
            note = build_stop_note(task, None)
            continued = await sender.board.steer(self.task, SteeringAction.NOTHING.value, "", by="board", events=note)
            if task.state not in (TaskState.STUCK, TaskState.DROPPED):
                unused = "" if hint == DEFAULT_RETRY_REASON else " Send your advice as a message."
                return ActionResult(continued, f"{self.task} is no longer stopped.{unused}", self.task)
            require_step_accepted(continued)
        reason = append_revert_note_to_retry_reason(self.task, tasks, hint)
        reopen = partial(sender.board.reopen, seen=self.seen)
        outcome = await sender.send_steering_step(self.task, reason, reopen, SteeringAction.RETRY)
        return ActionResult(outcome, f"{self.task} is open again.", self.task)


class DependentTaskHandling(StrEnum):
    """Says what happens to the tasks that depend on a dropped task."""

    CONTINUE = auto()
    STOP = auto()
    DROP = auto()


class DropTaskAction(ActionOnSubject, frozen=True):
    """Removes a task from the board.

    A dropped task no longer blocks the tasks that depend on it. So those dependents are stopped or dropped first,
    starting with the last, and no agent can claim a dependent in between. If the action is interrupted, repeating it
    completes the remaining steps. A plan's next phase still waits for the rest of the task's phase.

    ``shown_dependents`` are the tasks about which the person was asked. The action is refused if another one waits.
    """

    task: str
    reason: str = ""
    dependents: DependentTaskHandling = DependentTaskHandling.CONTINUE
    shown_dependents: tuple[str, ...] | None = None

    async def _propose_steps(self, sender: ActionSender) -> ActionResult:
        reason = require_short_text(self.reason.strip() or DEFAULT_DROP_REASON, "reason")
        board = sender.board
        tasks = (await sender.board.read()).tasks
        waiting = list_all_waiting_dependents(self.task, tasks)
        if waiting:
            require_same_attempt(self.seen, self.task, tasks[self.task])
            self._require_dependents_shown(tasks)
        if waiting and self.dependents is not DependentTaskHandling.DROP:
            advice = f"{self.task} is not dropped yet, since the next phase must first be made to wait for other tasks."
            for revisions in replace_closing_task(self.task, tasks):
                require_step_accepted(await board.revise(revisions.tasks), advice)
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
        drop = partial(board.drop, seen=self.seen)
        outcome = await sender.send_steering_step(self.task, reason, drop, SteeringAction.DROP)
        require_step_accepted(outcome, progress)
        return ActionResult(outcome, message, self.task)

    def _require_dependents_shown(self, tasks: Mapping[str, BoardTask]) -> None:
        if self.shown_dependents is None:
            return
        if unseen := sorted(set(list_direct_dependents(self.task, tasks)).difference(self.shown_dependents)):
            raise ActionError(
                f"further tasks now wait for {self.task}: {format_name_list(unseen)}. "
                "Nothing was done. Begin again, and decide about them too"
            )


async def _find_task_ids(sender: ActionSender, names: Sequence[str]) -> list[str]:
    """Return the distinct ids for ``names``, which are ids or titles. The statechart refuses unknown ones."""
    if len(names) == 1 and derive_task_id(names[0]) == names[0] and await sender.find_task(names[0]):
        return list(names)  # the usual case needs no read of the whole board
    tasks = (await sender.board.read()).tasks if names else {}
    return list(dict.fromkeys(name if name in tasks else _find_id_by_title(name, tasks) for name in names))


def _find_id_by_title(title: str, tasks: Mapping[str, BoardTask]) -> str:
    wanted = normalize_wording(title)
    matching = [name for name, task in tasks.items() if normalize_wording(task.title) == wanted]
    kept = [name for name in matching if tasks[name].state != TaskState.DROPPED] or matching
    if len(kept) > 1:
        raise ActionError(f"several tasks have the title {to_short_line(title)}; give one id: {format_name_list(kept)}")
    if kept:
        return kept[0]
    name = derive_task_id(title)
    if name in tasks and normalize_wording(name) != wanted:  # the id has lost a part of the title, as for C++ and C#
        raise ActionError(f"no task has the id or the title {to_short_line(title)}; `swoosh tasks` lists them")
    return name


def _omit_none_fields(**members: object) -> dict[str, object]:
    return {name: value for name, value in members.items() if value is not None}
