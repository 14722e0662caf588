"""Reads whether a task's issue keeps agents from running for it.

Drivers store a stop as a note among the handled events of the task or of its brief, under an id such as
``note-stop-0002-closed``. So submissions, approvals and pull requests stay as they are. As in a pause, running agents
save their work and give their tasks back, and no attempt fails. No statechart rule reads a note.
"""

import re
from collections.abc import Mapping
from typing import Protocol

from swoosh.state import BoardTask, TaskRules
from swoosh.status.problem_codes import ProblemCode

STOP_TOPIC = "stop"
TEXT_TOPIC = "text"
ACCESS_TOPIC = "access"
CONTINUED_NOTE = "continued"
CONTINUING_STEP = "TASK_STEERED"
_STOPS = (ProblemCode.ISSUE_CLOSED, ProblemCode.ISSUE_STOPPED)


class _Board(Protocol):
    @property
    def rules(self) -> TaskRules: ...

    @property
    def tasks(self) -> Mapping[str, BoardTask]: ...


def find_newest_note(task: BoardTask, topic: str) -> tuple[int, str | None]:
    """Return the number and the value of the task's newest note on ``topic``, or 0 and None without such a note."""
    prefix = f"note-{topic}-"
    events = task.handled.latest if task.handled else ()
    notes = (each.removeprefix(prefix).partition("-") for each in events if each.startswith(prefix))
    return max(((int(number), value) for number, _, value in notes if number.isdecimal()), default=(0, None))


def find_forge_problem(name: str, board: _Board, task: BoardTask | None = None) -> ProblemCode | None:
    """Return why no agent may work on the task ``name`` or review it, if its issue or pull request is the cause.

    A caller that has the ``task`` at hand saves the lookup.
    """
    task = task or board.tasks[name]
    if task.issue and awaits_access_check(name, task, board.rules):
        return ProblemCode.ISSUE_UNCHECKED
    brief = board.tasks.get(task.part_of) if task.part_of else None
    return (read_stop(brief) if brief else None) or read_stop(task)


def read_stop(task: BoardTask) -> ProblemCode | None:
    """Return the stop that is noted on this task itself."""
    note = find_newest_note(task, STOP_TOPIC)[1] if task.handled else None
    return ProblemCode(note) if note and note in _STOPS else None


def may_be_stopped(task: BoardTask) -> bool:
    """Return whether the task has a stop, or has a brief that could have one."""
    return bool(task.part_of or (task.handled and read_stop(task)))


def is_board_followed_with_token(rules: TaskRules) -> bool:
    """Return whether a process with `--forge` follows the issues of the board."""
    return bool(rules.delivery and not rules.delivery.reopens)


def is_followed_with_token(name: str, rules: TaskRules) -> bool:
    """Return whether a process with `--forge` follows the issue of the task ``name``."""
    return is_board_followed_with_token(rules) and re.fullmatch(r"issue-\d+", name) is not None


def awaits_access_check(name: str, task: BoardTask, rules: TaskRules) -> bool:
    """Return whether a node has added the task, and the process with a token has not confirmed it yet."""
    return is_followed_with_token(name, rules) and may_be_unchecked(task)


def may_be_unchecked(task: BoardTask) -> bool:
    """Return whether the task comes from an issue, and has neither a claim nor a note that confirms it."""
    if not (task.issue and task.source) or task.claims or task.is_finished:
        return False
    return not (task.handled and any(find_newest_note(task, each)[1] for each in (TEXT_TOPIC, ACCESS_TOPIC)))
