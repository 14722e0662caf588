"""Turns a person's text into a goal, and describes the status of a goal.

A goal is a task whose submission is a proposal of other tasks. proposals.py validates a proposal.
"""

import re
import unicodedata
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from cluster.common.text import format_count_with_noun, format_name_list, get_secret_scanner, to_one_line
from swoosh import limits
from swoosh.briefs import get_proposed_criteria
from swoosh.client.task_index import get_task_index
from swoosh.client.tasks import BoardSnapshot
from swoosh.hashing import compute_hex_digest
from swoosh.state import PRIORITY_NORMAL, BoardTask, ProposedTask, TaskState
from swoosh.task_ids import derive_task_id
from swoosh.text import replace_unprintable

PRIORITY_NAMES = ("urgent", "high", "normal", "low", "lowest")
"""This holds the name of each priority, indexed by its number."""
_TITLE_CHARS = 200
_ID_WORDS_CHARS = 30
_ID_DIGITS = 4
_STATED_TITLE_PATTERN = re.compile(r"""(?m)^(?:title:|#+) +["']?(\w.*?)["']?$""")
_LINE_WITH_WORD_PATTERN = re.compile(r"(\w.*)")


@dataclass(frozen=True, slots=True)
class NewGoal:
    """Holds a goal that a person has written, which an agent will break down into tasks.

    With ``auto_accept``, those tasks are added without a person's approval.
    ``file`` is the brief that it was read from. ``name`` replaces the id that is derived from title and text.
    """

    title: str
    text: str = ""
    auto_accept: bool = False
    file: str | None = None
    name: str | None = None

    @classmethod
    def from_text(cls, written: str, *, auto_accept: bool = False) -> NewGoal:
        """Build a goal from a text whose first line is the title.

        If that line has no word, as with front matter, the title comes from a later line.

        Raises:
            ValueError: The text is empty or too long.
        """
        whole = normalize_board_text(written)
        if not whole:
            raise ValueError("the goal is empty; say in a sentence what you want")
        if len(whole) > limits.BRIEF_CHARS_MAX:
            raise ValueError(
                f"the text has {len(whole):,} characters, and may have {limits.BRIEF_CHARS_MAX:,}; commit it as a "
                "file, and name that file instead"
            )
        first, _, rest = whole.partition("\n")
        title = to_one_line(re.sub(r"\A#+ +", "", first))
        if len(title) > _TITLE_CHARS:
            return cls(f"{title[: _TITLE_CHARS - 1]}…", whole, auto_accept)
        goal = cls(title, rest.strip(), auto_accept)
        if _LINE_WITH_WORD_PATTERN.search(title):
            return goal
        later = _STATED_TITLE_PATTERN.search(rest) or _LINE_WITH_WORD_PATTERN.search(rest)
        # The id stays that of earlier releases, so that their goals are not added again.
        return cls(to_one_line(later[1])[:_TITLE_CHARS], whole, auto_accept, name=goal.id) if later else goal

    @property
    def id(self) -> str:
        """This is the goal's task id, which consists of the title's first words and a few digits of a hash of the whole
        text.

        The same text always gives the same id, so a goal is never added twice.
        """
        words = derive_task_id(self.title)
        if len(words) > _ID_WORDS_CHARS:
            words = words[: _ID_WORDS_CHARS + 1].rsplit("-", 1)[0]
        digits = compute_hex_digest("goal", f"{self.title}\n{self.text}".encode())
        return self.name or f"{words}-{digits[:_ID_DIGITS]}"

    def to_task_inputs(self) -> dict[str, Any]:
        """Return the goal in the form that ``Board.add`` takes."""
        return {"id": self.id, "title": self.title, "text": self.text, "goal": True, "auto_accept": self.auto_accept}


def is_title_repeated_in_text(task: BoardTask) -> bool:
    """Return whether ``task`` is a goal with a truncated title. The text of such a goal begins with the full title."""
    return bool(task.goal) and task.title.endswith("…") and task.title[:-1] in to_one_line(task.text.partition("\n")[0])


def normalize_board_text(text: str) -> str:
    """Normalize ``text`` so that the replicated log accepts it: apply Unicode NFC, and replace control characters.

    Unlike the sanitizing functions in ``policy.text``, this function keeps blank lines.
    """
    return unicodedata.normalize("NFC", replace_unprintable(text.replace("\r\n", "\n"))).strip()


def contains_secret(text: str) -> bool:
    """Return whether ``text`` contains a secret. Proposing a transition with such a text would quarantine the
    project.
    """
    return get_secret_scanner().redact_text(text) != text


def get_pending_proposal(task: BoardTask) -> tuple[ProposedTask, ...]:
    """Return the proposed tasks of a goal that awaits a person's verdict. Return an empty tuple for any other task."""
    return task.goal.proposal if task.goal and task.state == TaskState.DONE else ()


def has_pending_plan(task: BoardTask) -> bool:
    """Return whether the task is a goal whose plan awaits a person's verdict. The plan for a brief may have no task."""
    return task.state == TaskState.DONE and bool(get_pending_proposal(task) or get_proposed_criteria(task))


def may_accept_plan_unseen(task: BoardTask) -> bool:
    """Return whether ``--yes`` accepts the task's pending plan. It does not if a brief's plan has a further hold."""
    return has_pending_plan(task) and not (task.brief and len(task.holds or ()) > 1)


def list_uncounted_tasks(tasks: Mapping[str, BoardTask]) -> list[BoardTask]:
    """List the finished tasks that only hold or verify a brief. They are no work, so counts leave them out."""
    names = get_task_index(tasks).list_tasks_in_states((TaskState.ACCEPTED, TaskState.DROPPED))
    return [task for task in map(tasks.__getitem__, names) if task.is_verification or task.is_checklist_brief]


def is_goal_with_accepted_plan(task: BoardTask) -> bool:
    """Return whether the task is a goal whose plan was accepted."""
    is_planned = task.brief.is_accepted if task.brief else bool(task.goal and task.goal.added)
    return is_planned and task.state == TaskState.ACCEPTED


def map_goals_to_added_tasks(board: BoardSnapshot) -> dict[str, tuple[str, ...]]:
    """Map each goal with an accepted plan to the tasks that its plan has added."""
    accepted = {name: board.tasks[name] for name in board.in_state(TaskState.ACCEPTED)}
    return {name: task.goal.added for name, task in accepted.items() if task.goal and is_goal_with_accepted_plan(task)}


def format_plan_review_command(name: str) -> str:
    """Format the command with which the user reviews the proposed tasks of the goal ``name``.

    The command shows the tasks, and asks what to do with them.
    """
    return f"swoosh plan {name}"


def describe_goal_status(name: str, task: BoardTask) -> str:
    """Describe what happens next with a goal, for the person who has just entered it."""
    assert task.goal
    if task.removed:
        return f"The goal {name} has ended, and was removed after the retention period; reword it to plan it again."
    if is_goal_with_accepted_plan(task) and task.brief and (task.brief.revision > 1 or task.brief.verification):
        return f"The next plan for {name} is accepted."
    if is_goal_with_accepted_plan(task):
        return f"The plan for {name} is accepted, and has added {format_count_with_noun(len(task.goal.added), 'task')}."
    if task.is_finished:
        return f"The goal {name} is {task.state.lower()}; `swoosh task retry {name}` plans it again."
    if task.goal.auto_accept:
        return (
            f"The goal is {name}. Its tasks begin as soon as an agent has planned them. "
            "Acceptance commands that the agent proposes are not run."
        )
    return (
        f"The goal is {name}. No task begins before you accept its plan, "
        f"on the page or with `{format_plan_review_command(name)}`."
    )


def format_priority(priority: int) -> str:
    """Format a priority as its number and name, such as ``1 (high)``."""
    return f"{priority} ({PRIORITY_NAMES[priority]})"


def describe_task_origin(task: BoardTask, names: Mapping[str, str]) -> Iterator[str]:
    """Yield lines that describe where ``task`` comes from: a goal, a plan or an agent.

    Further lines give its priority, labels, files and acceptance command. ``names`` maps principals to their display
    names.
    """
    if task.part_of:
        yield f"Goal: {task.part_of}"
    if task.origin:
        yield to_one_line(f"Plan: {task.origin.file}" + (f", phase {task.origin.phase}" if task.origin.phase else ""))
    if task.added_by:
        yield f"Added by: {to_one_line(names.get(task.added_by, task.added_by))}"
    if task.effective_priority != PRIORITY_NORMAL:
        yield f"Priority: {format_priority(task.effective_priority)}"
    if task.labels:
        yield to_one_line(f"Labels: {', '.join(task.labels)}")
    if task.files:
        yield to_one_line(f"Expected files: {', '.join(task.files)}")
    if task.acceptance:
        yield f"Acceptance command: {task.acceptance}"
    if task.proposed_acceptance:
        yield f"Proposed acceptance command: {task.proposed_acceptance}"
        yield "  It is not run unless you set it with `swoosh task edit --acceptance`."
    if task.goal and (added := task.goal.added):
        yield (
            f"Its plan has added {format_count_with_noun(len(added), 'task')}: "
            f"{format_name_list(added, limits.PROPOSED_TASKS_MAX)}"
        )
