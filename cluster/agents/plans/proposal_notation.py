"""Lets a person edit proposed tasks as a checklist in SWOOSH's own notation.

It writes the checklist, and parses it again after the edit.
"""

from collections.abc import Sequence

from cluster.agents.plans.notation import format_checklist
from cluster.agents.plans.reading import parse_plan
from cluster.agents.policy.plans.model import PlanError, PlanItem
from cluster.agents.policy.plans.proposals import (
    ParsedProposal,
    find_proposal_errors,
    get_proposed_task_fields,
    normalize_proposed_task,
)
from cluster.agents.policy.plans.sync_matching import replace_item_ids
from cluster.agents.policy.plans.validation import validate_plans
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import ProposedTask

PROPOSAL_FILE_NAME = "plan.md"
"""The checklist of proposed tasks has this file name in the user's editor and in error messages."""
_EDITOR_INSTRUCTIONS = """\
<!--
Each item becomes a task, and the indented lines below it are its text. Change, add or delete items, and then save and
close this file. Nothing is sent before you accept the plan. docs/agents.md#give-them-tasks explains the marks.
-->

"""


def format_proposal_checklist(tasks: Sequence[ProposedTask]) -> str:
    """Format the proposed tasks as an editable checklist with instructions."""
    items = (PlanItem(**get_proposed_task_fields(each)) for each in tasks)
    return _EDITOR_INSTRUCTIONS + format_checklist(items)


def parse_proposal_checklist(text: str, board: BoardSnapshot) -> tuple[ParsedProposal, list[str]]:
    """Convert an edited checklist back into proposed tasks. Leave out the ticked items.

    Return the proposed tasks, and notes about text that the parser did not understand.
    """
    try:
        plan = parse_plan(text, PROPOSAL_FILE_NAME)
        taken = {item.id: item.spare_id for item in plan.items if item.spare_id and item.id in board.tasks}
        items = [item for item in validate_plans(replace_item_ids([plan], taken), board.tasks) if item.is_open]
    except PlanError as error:
        return ParsedProposal((), [str(error)]), []
    tasks = tuple(
        normalize_proposed_task(
            ProposedTask(it.id, it.title, it.text, it.after, it.priority, it.labels, it.files, it.acceptance)
        )
        for it in items
    )
    return ParsedProposal(tasks, find_proposal_errors(tasks, board)), [str(note) for note in plan.notes]
