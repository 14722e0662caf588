"""Proposes the steps that an issue calls for, and tells a lasting refusal from one that ends by itself."""

from typing import assert_never

from cluster.agents.actions.base import ForgeOrigin
from cluster.agents.actions.relaying import relay_steering_action
from cluster.agents.councils import briefs
from cluster.agents.forges.policy.comments import format_forge_user
from cluster.agents.issues.policy.facts import IssueFacts
from cluster.agents.issues.policy.steps import (
    AddBrief,
    AddIssueTask,
    CompleteChecklist,
    EditTask,
    IssueStep,
    JudgeBrief,
    ReviseBrief,
    SteerTask,
)
from cluster.agents.policy.plans.goals import NewGoal
from cluster.common.refusals import explain_unaccepted_step, is_refused_by_hold
from cluster.common.text import to_short_line
from swoosh.client import Board, Invalid, Outcome, Refused, Unavailable, Unknown, mark_task
from swoosh.outcome import Code
from swoosh.regions.board.brief_steering import UNMET
from swoosh.state import ForgeKind

_STEP_SPECIFIC_REFUSAL_CODES = (Code.GUARD_REJECTED, Code.INPUTS_INVALID, Code.TOO_LARGE, Code.MALFORMED)
"""Lists the refusal codes that concern only the refused step.

Any other refusal, such as that of a paused project, applies to all steps and is temporary.
"""


class StepHeld(Unavailable):
    """Signals that a step waits for the end of the project's hold. The steps of other issues may still pass."""


async def propose_issue_step(board: Board, forge: ForgeKind, facts: IssueFacts, step: IssueStep) -> str | None:
    """Propose a step. If it is refused, return why, in words for a public comment that reveal no secret.

    Raises:
        Unavailable: the cluster accepts no steps now, or the outcome is unknown.
    """
    try:
        outcome = await _send_step(board, forge, facts, step)
    except (Invalid, ValueError) as error:
        outcome = Refused(Code.MALFORMED, (str(error),))
    if isinstance(outcome, Unknown):
        raise Unavailable(outcome.reason)
    if not isinstance(outcome, Refused):
        return None
    if outcome.findings:
        return f"it seems to contain a secret ({', '.join(sorted({each['rule'] for each in outcome.findings}))})"
    if facts.is_brief and outcome.code == Code.NOT_AUTHORISED:
        return explain_unaccepted_step(outcome)
    if outcome.code not in _STEP_SPECIFIC_REFUSAL_CODES:
        kind = StepHeld if is_refused_by_hold(outcome) else Unavailable
        raise kind(f"the cluster refuses steps: {outcome} {outcome.help}".strip())
    return to_short_line("; ".join(outcome.reasons), 300)


async def _send_step(board: Board, forge: ForgeKind, facts: IssueFacts, step: IssueStep) -> Outcome | None:
    name = facts.name
    tasks = facts.board.tasks
    match step:
        case AddIssueTask(title, text, source, outside):
            return await board.add([{"id": name, "title": title, "text": text, "source": source, "outside": outside}])
        case EditTask(title, text, outside):
            return await board.edit(name, title, text, outside=outside)
        case SteerTask(action, events, by, text, part):
            origin = ForgeOrigin(format_forge_user(forge, by) if by else forge.value, events, tasks[part or name])
            return await relay_steering_action(board, origin, part or name, action, text)
        case AddBrief(text, source, outside):
            add = briefs.add_issue_brief if facts.project.first_text is None else briefs.add_new_brief
            return await add(board, text, tasks, source=source, outside=outside)
        case CompleteChecklist():
            return await briefs.complete_checklist(board, name, tasks)
        case ReviseBrief(text, outside):
            goal = NewGoal.from_text(text)
            return await board.revise_brief(name, goal.title, goal.text, outside=outside)
        case JudgeBrief(verdict, subject, events, by, text):
            person = format_forge_user(forge, by)
            seen = mark_task(tasks[name]) if verdict == UNMET else None  # any other verdict names its plan
            return await board.steer_brief(name, verdict, subject, text, by=person, events=events, seen=seen)
        case _:
            assert_never(step)
