"""Goals: how a person's text becomes one, and how to tell where one stands.

A goal is a task whose submission is a proposal of other tasks. proposals.py validates a proposal.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from cluster.agents.policy.text import counted, listed, one_line, scanner
from swoosh import limits
from swoosh.client.tasks import Seen
from swoosh.hashing import digest_hex
from swoosh.state import PRIORITY_NORMAL, BoardTask, ProposedTask, TaskState
from swoosh.task_ids import task_id
from swoosh.text import legible

PRIORITIES = ("urgent", "high", "normal", "low", "lowest")
"""The word for each priority."""
_TITLE_CHARS, _ID_WORDS_CHARS, _ID_DIGITS = 200, 30, 4


@dataclass(frozen=True, slots=True)
class NewGoal:
    """A goal that a person has written. With ``auto_accept``, its plan needs no approval."""

    title: str
    text: str = ""
    auto_accept: bool = False

    @classmethod
    def of(cls, written: str, *, auto_accept: bool = False) -> NewGoal:
        """The goal for a text. Its first line is the title.

        Raises:
            ValueError: the text is empty or too long.
        """
        whole = for_the_board(written)
        if not whole:
            raise ValueError("the goal is empty; say in a sentence what you want")
        if len(whole) > limits.BRIEF_CHARS_MAX:
            raise ValueError(
                f"the goal has {len(whole):,} characters, and may have {limits.BRIEF_CHARS_MAX:,}; commit the text as "
                "a file, and name that file in the goal"
            )
        first, _, rest = whole.partition("\n")
        title = one_line(re.sub(r"\A#+ +", "", first))
        if len(title) > _TITLE_CHARS:
            return cls(f"{title[: _TITLE_CHARS - 1]}…", whole, auto_accept)
        return cls(title, rest.strip(), auto_accept)

    @property
    def id(self) -> str:
        """The first words, and digits that depend on the whole text. So the same goal is never added twice."""
        words = task_id(self.title)
        if len(words) > _ID_WORDS_CHARS:
            words = words[: _ID_WORDS_CHARS + 1].rsplit("-", 1)[0]
        digits = digest_hex("goal", f"{self.title}\n{self.text}".encode())
        return f"{words}-{digits[:_ID_DIGITS]}"

    def inputs(self) -> dict[str, Any]:
        """The goal as ``Board.add`` takes it."""
        return {"id": self.id, "title": self.title, "text": self.text, "goal": True, "auto_accept": self.auto_accept}


def repeats_title(task: BoardTask) -> bool:
    """Whether this is a goal whose first line was too long for a title, so that its text has all of it."""
    return bool(task.goal) and task.title.endswith("…") and task.title[:-1] in one_line(task.text.partition("\n")[0])


def for_the_board(text: str) -> str:
    """A text as the log accepts it, without control characters. Unlike ``text.clean``, it keeps its blank lines."""
    return unicodedata.normalize("NFC", legible(text.replace("\r\n", "\n"))).strip()


def has_secret(text: str) -> bool:
    """Whether a step with this text would quarantine the project."""
    return scanner().redact_text(text) != text


def awaited_proposal(task: BoardTask) -> tuple[ProposedTask, ...]:
    """The proposal that waits for a person's verdict. It is empty for any other task."""
    return task.goal.proposal if task.goal and task.state == TaskState.DONE else ()


def is_planned(task: BoardTask) -> bool:
    """Whether this is a goal whose plan was accepted."""
    return bool(task.goal and task.goal.added) and task.state == TaskState.ACCEPTED


def planned_goals(board: Seen) -> dict[str, tuple[str, ...]]:
    """All such goals, each with the tasks that its plan has added."""
    accepted = {name: board.tasks[name] for name in board.in_state(TaskState.ACCEPTED)}
    return {name: task.goal.added for name, task in accepted.items() if task.goal and is_planned(task)}


def plan_command(name: str) -> str:
    """The command that shows the proposal for a goal, and asks what to do with it."""
    return f"swoosh plan {name}"


def standing(name: str, task: BoardTask) -> str:
    """What becomes of a goal from here on, for the person who has just named it."""
    assert task.goal
    if task.removed:
        return f"The goal {name} has ended, and was removed after the retention period; reword it to plan it again."
    if is_planned(task):
        return f"The plan for {name} is accepted, and has added {counted(len(task.goal.added), 'task')}."
    if task.is_finished:
        return f"The goal {name} is {task.state.lower()}; `swoosh task retry {name}` plans it again."
    if task.goal.auto_accept:
        return f"The goal is {name}. Its tasks begin as soon as an agent has planned them."
    return f"The goal is {name}. No task begins before you accept its plan, on the page or with `{plan_command(name)}`."


def priority_text(priority: int) -> str:
    """Such as ``1 (high)``."""
    return f"{priority} ({PRIORITIES[priority]})"


def origin_lines(task: BoardTask, names: Mapping[str, str]) -> Iterator[str]:
    """Where a task comes from, and what its plan says about it. ``names`` are those of the principals."""
    if task.part_of:
        yield f"Goal: {task.part_of}"
    if task.origin:
        yield one_line(f"Plan: {task.origin.file}" + (f", phase {task.origin.phase}" if task.origin.phase else ""))
    if task.added_by:
        yield f"Added by: {one_line(names.get(task.added_by, task.added_by))}"
    if task.effective_priority != PRIORITY_NORMAL:
        yield f"Priority: {priority_text(task.effective_priority)}"
    if task.labels:
        yield one_line(f"Labels: {', '.join(task.labels)}")
    if task.files:
        yield one_line(f"Expected files: {', '.join(task.files)}")
    if task.acceptance:
        yield f"Acceptance command: {task.acceptance}"
    if task.proposed_acceptance:
        yield f"Proposed acceptance command: {task.proposed_acceptance}"
        yield "  It is not run unless you set it with `swoosh task edit --acceptance`."
    if task.goal and (added := task.goal.added):
        yield f"Its plan has added {counted(len(added), 'task')}: {listed(added, limits.PROPOSED_TASKS_MAX)}"
