"""Lets an action name what its author has seen, so that the action is refused if that has changed.

A *mark* is a few short hashes, one for each ``Subject`` of a task or of the board's rules. A step sends the mark as
``seen``, and the statechart says which subject the step is ``about``. Only that hash is compared, so an unrelated
change, such as a heartbeat, refuses nothing. A guard computes marks, so their values must never change once released.
"""

import re
from collections.abc import Mapping
from enum import StrEnum, auto
from typing import Annotated, Any

import msgspec

from swoosh import canonical
from swoosh.hashing import compute_hex_digest
from swoosh.state import AttemptOutcome, BoardTask, Budget, TaskRules, TaskState

SEEN_INPUT = "seen"
SUBJECT_GUARD = "subject_unchanged"
Mark = Annotated[str, msgspec.Meta(min_length=1, max_length=128)]
_HASH_DIGITS = 8
_QUOTED_CHARS_MAX = 300
_MICROS_PER_CENT = 10_000
_ADVICE = "Nothing was done. Look at it again, and repeat this if you still want it"


class Subject(StrEnum):
    """Names what an action can be about."""

    QUESTION = auto()
    """The question or the request for which a task waits."""
    ATTEMPT = auto()
    """A task's latest attempt, and the state that it has led to."""
    SUBMISSION = auto()
    """The submitted work or plan, with its approval requirements."""
    REVISION = auto()
    """All that a person can edit in a task."""
    VERIFICATION = auto()
    """A brief's criteria, and the commit on which they were verified."""
    PAUSE = auto()
    BUDGETS = auto()


RULE_SUBJECTS = (Subject.PAUSE, Subject.BUDGETS)


def mark_task(task: BoardTask) -> str:
    """Return the mark of ``task``, which an action on it can send as ``seen``. The question's hash comes first."""
    return "-".join(_hash_subject(subject, values) for subject, values in _collect_task_subjects(task).items())


def mark_subject(subject: Subject, task: BoardTask) -> str:
    """Return the part of the mark of ``task`` that covers one ``subject``."""
    return _hash_subject(subject, _collect_task_subjects(task)[subject])


def mark_rules(rules: TaskRules) -> str:
    """Return the mark of a board's pause and budgets, which a change of them can send as ``seen``."""
    return "-".join(_hash_subject(subject, values) for subject, values in _collect_rule_subjects(rules).items())


def is_mark(text: str) -> bool:
    """Return whether ``text`` has the form of a mark."""
    return all(re.fullmatch(rf"[0-9a-f]{{{_HASH_DIGITS}}}", each) for each in text.split("-"))


def explain_changed_task(subject: Subject, seen: str, name: str, task: BoardTask) -> str | None:
    """Say what is there now, if the ``subject`` of the task ``name`` has changed since it had the mark ``seen``."""
    if mark_subject(subject, task) in seen.split("-"):
        return None
    return f"task {name} has changed since you saw it: {describe_subject(subject, task)}. {_ADVICE}"


def explain_changed_rules(subject: Subject, seen: str, rules: TaskRules) -> str | None:
    """Say what is there now, if the ``subject`` of the rules has changed since they had the mark ``seen``."""
    if _hash_subject(subject, _collect_rule_subjects(rules)[subject]) in seen.split("-"):
        return None
    if subject is Subject.PAUSE:
        return f"somebody has {'paused' if rules.paused else 'resumed'} the agents since you looked. {_ADVICE}"
    task = _describe_budget(rules.task_budget or Budget())
    day = _describe_budget(rules.day_budget or Budget())
    return f"the budgets have changed since you saw them: a task now has {task}, and a day has {day}. {_ADVICE}"


class _SeenInput(msgspec.Struct):
    """Decodes only the input ``seen``, so that an error names it."""

    seen: Mark | None = None


def split_off_seen(inputs: Mapping[str, Any]) -> tuple[dict[str, Any], str | None]:
    """Return a proposal's other inputs, and its mark. Raise ``msgspec.ValidationError`` if that has the wrong form."""
    seen = msgspec.convert(inputs, _SeenInput).seen
    return {name: value for name, value in inputs.items() if name != SEEN_INPUT}, seen


def _hash_subject(subject: Subject, values: list[object]) -> str:
    return compute_hex_digest("subject", canonical.encode([subject.value, *values]))[:_HASH_DIGITS]


def _collect_task_subjects(task: BoardTask) -> dict[Subject, list[object]]:
    attempt: list[object] = [task.number, task.claims, task.state, task.since_ms]
    hints = [task.effective_priority, task.labels or (), task.files or (), task.acceptance or ""]
    brief = task.brief
    criteria = [[each.id, each.text] for each in brief.criteria] if brief else []
    return {
        Subject.QUESTION: [*attempt, task.open_request.number if task.open_request else 0],
        Subject.ATTEMPT: attempt,
        Subject.SUBMISSION: [task.claims, task.commit, task.evidence, task.holds or ()],
        Subject.REVISION: [task.title, task.text, task.after, *hints],
        Subject.VERIFICATION: [criteria, brief.verification.commit if brief and brief.verification else ""],
    }


def _collect_rule_subjects(rules: TaskRules) -> dict[Subject, list[object]]:
    budgets = (rules.task_budget or Budget(), rules.day_budget or Budget())
    return {
        Subject.PAUSE: [rules.paused.since_ms if rules.paused else 0],
        Subject.BUDGETS: [[each.tokens, each.cost_micros] for each in budgets],
    }


def describe_subject(subject: Subject, task: BoardTask) -> str:
    """Say in a clause what the ``subject`` of ``task`` is now."""
    if subject is Subject.REVISION:
        description = f"the description {_quote(task.text)}" if task.text else "no description"
        return f"it was edited, and now has the title {_quote(task.title)} and {description}"
    if subject is Subject.VERIFICATION:
        verification = task.brief and task.brief.verification
        verified = f"were last verified at {verification.commit}" if verification else "are not verified"
        return f"its present criteria {verified}"
    return _describe_task_state(task)


def _describe_task_state(task: BoardTask) -> str:
    match task.state:
        case TaskState.CLAIMED if task.open_request:
            return f"its agent now asks {_quote(task.open_request.text)}"
        case TaskState.CLAIMED:
            return f"{task.agent} now works on attempt {task.claims}"
        case TaskState.STUCK if task.wait and task.wait.outcome == AttemptOutcome.QUESTION:
            return f"its agent now asks {_quote(task.wait.reason)}"
        case TaskState.STUCK:
            reasons = [task.wait.reason] if task.wait else task.reasons[-1:]
            return " ".join(["it is now stuck", *(f"with the reason {_quote(each)}" for each in reasons)])
        case TaskState.DONE:
            held = f", and needs a person's approval: {_quote('; '.join(task.holds))}" if task.holds else ""
            return f"attempt {task.claims} has submitted {task.commit or task.evidence}{held}"
        case _:
            return f"it is now {task.state.lower()}"


def _describe_budget(budget: Budget) -> str:
    dollars, cents = divmod((budget.cost_micros or 0) // _MICROS_PER_CENT, 100)
    limits = [f"${dollars}.{cents:02}"] if budget.cost_micros else []
    limits += [f"{budget.tokens:,} tokens"] if budget.tokens else []
    return " and ".join(limits) or "no limit"


def _quote(text: str) -> str:
    line = " ".join(text.split())
    return f'"{line}"' if len(line) <= _QUOTED_CHARS_MAX else f'"{line[:_QUOTED_CHARS_MAX]}…"'
