"""A proposal as a checklist in SWOOSH's own notation, for a person's editor, and the way back."""

from __future__ import annotations

from collections.abc import Sequence

from cluster.agents.plans.notation import write_checklist
from cluster.agents.plans.reading import parse_plan
from cluster.agents.policy.plans.model import PlanError, PlanItem
from cluster.agents.policy.plans.proposals import Proposal, faults, members_of, tidied
from cluster.agents.policy.plans.validation import validate
from swoosh.client.tasks import Seen
from swoosh.state import ProposedTask

FILE = "plan.md"
"""What the editor and the messages call the text."""
_INSTRUCTIONS = """\
<!--
Each item becomes a task, and the indented lines below it are its text. Change, add or delete items, and then save and
close this file. Nothing is sent before you accept the plan. docs/plans.md explains the marks.
-->

"""


def to_checklist(tasks: Sequence[ProposedTask]) -> str:
    """The text to edit."""
    items = (PlanItem(**members_of(each)) for each in tasks)
    return _INSTRUCTIONS + write_checklist(items)


def from_checklist(text: str, board: Seen) -> tuple[Proposal, list[str]]:
    """The proposal in an edited text, and notes on what the reader did not understand. Ticked items are left out."""
    try:
        plan = parse_plan(text, FILE)
        items = [item for item in validate([plan], board.tasks) if item.is_open]
    except PlanError as error:
        return Proposal((), [str(error)]), []
    tasks = tuple(
        tidied(ProposedTask(it.id, it.title, it.text, it.after, it.priority, it.labels, it.files, it.acceptance))
        for it in items
    )
    return Proposal(tasks, faults(tasks, board)), [str(note) for note in plan.notes]
