"""Passes on the verdicts that people give on a brief in its issue: on its plan, or on one of its criteria.

Each has the guards and the effect of an operator's own verdict. As in forge_events.py, the step also names the person,
and takes effect once for each comment. It cannot edit a plan, and so activates no command.
"""

from collections.abc import Mapping
from typing import Any, cast

from msgspec.structs import replace

from swoosh import limits
from swoosh.catalog import Context, Verdict, effect, guard, inputs, refused
from swoosh.inputs import Inputs, OptionalText, Word
from swoosh.regions.board import briefs, verdicts
from swoosh.regions.board.forge_events import ForgeEventTimes, add_handled_events
from swoosh.regions.board.tasks import replace_tasks

UNMET = "unmet"


@inputs
class BriefSteering(Inputs, frozen=True):
    """Gives a verdict that a person has written in the issue of a brief."""

    task: str
    """The id of the brief: a key of ``Tasks.Entries``."""
    verdict: str
    """``approve`` or ``reject`` for a plan, or ``unmet`` for a criterion."""
    subject: Word
    """The plan that the person has seen, copied from the brief's ``Evidence``. For ``unmet``, the criterion's id."""
    by: Word
    """The person's name at the forge, such as ``gitea:grace``. You must check their rights there yourself."""
    events: ForgeEventTimes
    """The comment with the verdict, as in ``TASK_STEERED``."""
    reason: OptionalText = ""
    """The person's text, which may be empty only for ``approve``."""

    def __post_init__(self) -> None:
        if self.verdict not in (verdicts.APPROVE, verdicts.REJECT, UNMET):
            raise ValueError(f"verdict: expected approve, reject or unmet, got {self.verdict[:40]!r}")
        if not self.events:
            raise ValueError("events: name at least one event at the forge")
        if not self.reason and self.verdict != verdicts.APPROVE:
            raise ValueError("reason: give the words of the person")
        if self.verdict == UNMET and len(self.reason) > limits.CRITERION_EVIDENCE_CHARS_MAX:
            raise ValueError(f"reason: shorten it to {limits.CRITERION_EVIDENCE_CHARS_MAX:,} characters")


def _replace_inputs[T](c: Context[object], sent: T) -> Context[T]:
    return cast("Context[T]", c._replace(inputs=sent))


def _convert_to_plan_verdict(c: Context[BriefSteering]) -> Context[verdicts.TaskVerdict]:
    sent = c.inputs
    return _replace_inputs(c, verdicts.TaskVerdict(sent.task, sent.subject, sent.verdict, sent.reason))


def _convert_to_unmet_criterion(c: Context[BriefSteering]) -> Context[briefs.UnmetCriterion]:
    return _replace_inputs(c, briefs.UnmetCriterion(c.inputs.task, c.inputs.subject, c.inputs.reason))


@guard
def brief_verdict_possible(c: Context[BriefSteering]) -> Verdict:
    """Reads the brief; refuses a verdict on a plan that does not await one, the approval of a plan whose tasks cannot
    be added, and a criterion that has not been verified."""
    sent = c.inputs
    if not (goal := c.regions.tasks.entries.get(sent.task)) or not goal.brief:
        return refused(f"there is no brief {sent.task[:80]} on the board")
    if sent.verdict == UNMET:
        return briefs.criterion_verified(_convert_to_unmet_criterion(c))
    if goal.state != "DONE" or goal.commit or goal.evidence != sent.subject:
        return refused(f"{sent.subject} of the brief {sent.task} awaits no verdict; read the board again")
    return verdicts.plan_fits(_convert_to_plan_verdict(c))


@effect
def steer_brief(c: Context[BriefSteering]) -> Mapping[str, Any]:
    """Record the comment as handled, and do what TASK_JUDGED or BRIEF_CRITERION_UNMET does. The brief's past verdicts
    name the person who has judged its plan."""
    sent = c.inputs
    if sent.verdict == UNMET:
        board = briefs.mark_criterion_unmet(_convert_to_unmet_criterion(c))["tasks"]
        goal = board.entries[sent.task]
    else:
        board = verdicts.judge_task(_convert_to_plan_verdict(c))["tasks"]
        *earlier, given = board.entries[sent.task].past_verdicts
        goal = replace(board.entries[sent.task], past_verdicts=(*earlier, replace(given, by=sent.by)))
    return {"tasks": replace_tasks(board, [(sent.task, replace(goal, handled=add_handled_events(goal, sent.events)))])}
