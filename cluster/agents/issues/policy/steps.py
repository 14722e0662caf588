"""Defines the steps on the board that an issue can call for."""

from collections.abc import Mapping
from dataclasses import dataclass

from swoosh.state import SteeringAction


@dataclass(frozen=True, slots=True)
class AddIssueTask:
    """Adds the issue to the board as a task."""

    title: str
    text: str
    source: str
    outside: bool


@dataclass(frozen=True, slots=True)
class EditTask:
    """Replaces the task's title and text with the issue's current title and text."""

    title: str
    text: str
    outside: bool


@dataclass(frozen=True, slots=True)
class SteerTask:
    """Carries out the action that the forge user ``by`` requests in the forge ``events``.

    If the step only records the events as handled, ``by`` may be None. ``part`` names one of a brief's tasks, if the
    step is not about the issue's own task or brief.
    """

    action: SteeringAction
    events: Mapping[str, int]
    by: str | None = None
    text: str = ""
    part: str | None = None


@dataclass(frozen=True, slots=True)
class AddBrief:
    """Adds the issue to the board as a new brief."""

    text: str
    source: str
    outside: bool


@dataclass(frozen=True, slots=True)
class CompleteChecklist:
    """Adds the items of the checklist ``brief`` that an interrupted driver has left out."""

    brief: str


@dataclass(frozen=True, slots=True)
class ReviseBrief:
    """Makes the issue's current text the next revision of its brief."""

    text: str
    outside: bool


@dataclass(frozen=True, slots=True)
class JudgeBrief:
    """Passes on the ``verdict`` of the user ``by`` on a plan or a criterion, as ``Board.steer_brief`` takes it."""

    verdict: str
    subject: str
    events: Mapping[str, int]
    by: str
    text: str


IssueStep = AddIssueTask | EditTask | SteerTask | AddBrief | CompleteChecklist | ReviseBrief | JudgeBrief
