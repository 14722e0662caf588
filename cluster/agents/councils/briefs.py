"""Turns a design brief into work for a council. A checklist becomes tasks at once, and any other text becomes a
goal.
"""

from __future__ import annotations

from msgspec.structs import replace

from cluster.agents.plans.markdown import MarkdownDocument
from cluster.agents.plans.reading import parse_plan
from cluster.agents.policy.plans.goals import NewGoal
from cluster.agents.policy.plans.model import Plan
from cluster.agents.policy.plans.sync import decide_add_only_sync
from cluster.agents.policy.plans.sync_steps import PlanSyncStep, SyncStepKind
from cluster.agents.policy.text import format_as_quotation

_QUOTED_BRIEF_CHARS_MAX = 4_000
_EMPTY_BRIEF_ADVICE = "Describe what you want in plain words, or write a line like `- [ ] Do this` for each task"


def parse_brief(text: str, name: str, *, auto_accept: bool = False) -> NewGoal | Plan:
    """Return the checklist in the brief called ``name``, or a goal if it has none. All its items may be ticked.

    Raises:
        ValueError: the brief is empty, too long for a goal, or has an invalid checklist.
    """
    if not text.strip():
        raise ValueError(f"{name} is empty. {_EMPTY_BRIEF_ADVICE}")
    if MarkdownDocument(text, name).checkboxes:
        return parse_plan(text, name)
    return NewGoal.from_text(text, auto_accept=auto_accept)


def build_brief_steps(text: str) -> list[PlanSyncStep]:
    """Return the steps that put the brief of a webhook or a request on an empty board.

    The log does not say who wrote such a brief, so its tasks count as a stranger's. The items of a checklist quote the
    brief, which is not in the repository.

    Raises:
        ValueError: as for ``parse_brief``, or the checklist has no open item.
    """
    work = parse_brief(text, "the brief")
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
    return [PlanSyncStep(kind, [{**task, "outside": True} for task in tasks]) for kind, tasks in steps]
