"""Turns a design brief into work for a council. A checklist becomes tasks at once, and any other text becomes a
goal.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from msgspec.structs import replace

from cluster.agents.plans.markdown import MarkdownDocument
from cluster.agents.plans.reading import parse_plan
from cluster.agents.policy.plans.goals import NewGoal
from cluster.agents.policy.plans.model import Plan
from cluster.agents.policy.plans.sync import decide_add_only_sync
from cluster.agents.policy.plans.sync_steps import PlanSyncStep, SyncStepKind
from cluster.agents.policy.text import format_as_quotation
from swoosh.task_ids import qualify_task_id_by_project

_QUOTED_BRIEF_CHARS_MAX = 4_000
_EMPTY_BRIEF_ADVICE = "Describe what you want in plain words, or write a line like `- [ ] Do this` for each task"


def parse_design_brief(text: str, name: str, *, auto_accept: bool = False) -> NewGoal | Plan:
    """Parse the design brief called ``name``. Return its checklist as a plan, or a goal if it has no checklist.

    A checklist is valid even if all its items are ticked.

    Raises:
        ValueError: the brief is empty, too long for a goal, or has an invalid checklist.
    """
    if not text.strip():
        raise ValueError(f"{name} is empty. {_EMPTY_BRIEF_ADVICE}")
    if MarkdownDocument(text, name).checkboxes:
        return parse_plan(text, name)
    return NewGoal.from_text(text, auto_accept=auto_accept)


def build_steps_from_design_brief(text: str, project: str) -> list[PlanSyncStep]:
    """Build the steps that add a design brief's tasks or goal to the empty board of ``project``.

    The brief comes from a webhook or a request. The log does not say who wrote it, so its tasks count as written by an
    outsider. Tasks from a checklist quote the brief, because it is not in the repository. Their ids are qualified by
    the project, because other briefs for the repository may use the same ones.

    Raises:
        ValueError: ``parse_design_brief`` refuses the brief, or the checklist has no open item.
    """
    work = parse_design_brief(text, "the brief")
    if isinstance(work, NewGoal):
        return [PlanSyncStep(SyncStepKind.ADD, [{**work.to_task_inputs(), "outside": True}])]
    about = (
        "This is one item of the following brief. "
        f"Other tasks do the other items.\n{format_as_quotation(text, _QUOTED_BRIEF_CHARS_MAX)}"
    )
    items = tuple(replace(item, text=f"{item.text}\n\n{about}".strip()) for item in work.items)
    steps = decide_add_only_sync([replace(work, items=items)], {}).steps
    if not steps:
        raise ValueError("every item of the brief's checklist is ticked")
    return [PlanSyncStep(kind, [_adapt_task_inputs(task, project) for task in tasks]) for kind, tasks in steps]


def _adapt_task_inputs(task: Mapping[str, Any], project: str) -> dict[str, Any]:
    """Mark a checklist's task as an outsider's, and qualify its id and those of its dependencies by ``project``."""
    adapted = {**task, "id": qualify_task_id_by_project(task["id"], project), "outside": True}
    if after := task.get("after"):
        adapted["after"] = [qualify_task_id_by_project(each, project) for each in after]
    return adapted
