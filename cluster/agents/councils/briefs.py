"""Turns a design brief into work for a council. A list of tasks is followed, and any other text is planned."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from msgspec.structs import replace

from cluster.agents.councils.policy.briefs import choose_unused_brief_id
from cluster.agents.plans.applying import apply_sync_steps
from cluster.agents.plans.brief import describe_other_checkboxes, list_task_checkboxes
from cluster.agents.plans.markdown import MarkdownDocument
from cluster.agents.plans.reading import parse_plan
from cluster.agents.policy.plans.goals import NewGoal
from cluster.agents.policy.plans.model import Plan
from cluster.agents.policy.plans.sync import decide_add_only_sync
from cluster.agents.policy.plans.sync_steps import PlanSyncStep
from cluster.agents.policy.refusals import is_refused_by_old_statechart
from cluster.agents.policy.text import format_as_quotation
from swoosh.client import Accepted, Board, Refused, Unknown
from swoosh.state import BoardTask
from swoosh.task_ids import qualify_task_id_by_project

ProjectBriefAdder = Callable[[Board, str, Mapping[str, BoardTask]], Awaitable[Refused | Unknown | None]]
"""This is the type of ``add_project_brief``."""
_QUOTED_BRIEF_CHARS_MAX = 4_000
_EMPTY_BRIEF_ADVICE = "Describe what you want in plain words, or write a line like `- [ ] Do this` for each task"


def parse_design_brief(text: str, name: str, *, auto_accept: bool = False) -> NewGoal | Plan:
    """Parse the design brief called ``name``. Return its tasks as a plan, or a goal if no checkbox is a task.

    A checklist is valid even if all its items are ticked.

    Raises:
        ValueError: the brief is empty, too long for a goal, or has an invalid checklist.
    """
    if not text.strip():
        raise ValueError(f"{name} is empty. {_EMPTY_BRIEF_ADVICE}")
    if list_task_checkboxes(MarkdownDocument(text, name)):
        return parse_plan(text, name, is_brief=True)
    try:
        return NewGoal.from_text(text, auto_accept=auto_accept)
    except ValueError as error:
        raise ValueError(f"{name}: {error}") from None


def describe_reading(text: str, name: str) -> str:
    """Say how the brief ``name`` is read and how to choose the other way, and name each checkbox that is no task."""
    document = MarkdownDocument(text, name)
    if list_task_checkboxes(document):
        lines = [
            f"The checkboxes of {name} are read as tasks, so it is not planned or verified. "
            'To have it planned, put them under a heading "Acceptance criteria".'
        ]
    else:
        lines = [f"{name} is planned. To list its tasks yourself, write lines like `- [ ] Do this`."]
        lines += [f"  {note}" for note in document.find_malformed_checkboxes()]
    if others := describe_other_checkboxes(document):
        lines.append("These checkboxes are no tasks. To run one, end it with a name in braces, such as {#export}.")
        lines += [f"  {each}" for each in others]
    return "\n".join(lines)


def list_other_checkboxes(text: str) -> list[str]:
    """Name each checkbox of the brief ``text`` that is no task, with the reason."""
    return describe_other_checkboxes(MarkdownDocument(text, "the brief"))


def has_more_than_tasks(text: str) -> bool:
    """Return whether a list of tasks has any text besides its tasks and headings."""
    document = MarkdownDocument(text, "the brief")
    document.checkboxes = list_task_checkboxes(document)
    return bool(document.code_blocks) or any(
        not document.lines[number - 1].startswith("#") for number, _ in document.iter_prose_lines()
    )


async def add_project_brief(board: Board, text: str, tasks: Mapping[str, BoardTask]) -> Refused | Unknown | None:
    """Add a project's brief, or what an interrupted call has left out of it. Return the step that has failed, if any.

    The brief comes from a webhook or a request. The log does not say who wrote it, so it counts as an outsider's. Add
    nothing if the board's ``tasks`` have begun with other work.

    Raises:
        ValueError: ``parse_design_brief`` refuses the brief, or the checklist has no open item.
    """
    if not tasks:
        return await add_new_brief(board, text, tasks, source=None, outside=True)
    steps = build_checklist_steps(text, board.project, outside=True)
    if not steps or (NewGoal.from_text(text).id not in tasks and steps[0].tasks[0]["id"] not in tasks):
        return None
    return await add_listed_tasks(board, text, tasks, outside=True)


async def add_new_brief(
    board: Board, text: str, tasks: Mapping[str, BoardTask], *, source: str | None, outside: bool
) -> Refused | Unknown | None:
    """Add a brief beside the board's ``tasks``, as ``add_project_brief`` does. ``source`` is the URL of its issue."""
    is_checklist, whole = bool(build_checklist_steps(text, board.project, outside=outside)), NewGoal.from_text(text)
    name = choose_unused_brief_id(whole, tasks)
    outcome = await board.add_brief(
        name, whole.title, whole.text, source=source, checklist=is_checklist, outside=outside
    )
    if is_checklist and (isinstance(outcome, Accepted) or is_refused_by_old_statechart(outcome)):
        return await add_listed_tasks(board, text, tasks, outside=outside)
    if is_refused_by_old_statechart(outcome):
        outcome = await board.add([whole.to_task_inputs() | {"outside": outside}])
    return None if isinstance(outcome, Accepted) else outcome


async def add_listed_tasks(
    board: Board, text: str, tasks: Mapping[str, BoardTask], *, outside: bool
) -> Refused | Unknown | None:
    """Add the items of a brief's checklist that the board's ``tasks`` lack. Return the step that has failed, if any."""
    steps = build_checklist_steps(text, board.project, outside=outside)
    missing = (PlanSyncStep(kind, [each for each in listed if each["id"] not in tasks]) for kind, listed in steps)
    return await apply_sync_steps(board, (step for step in missing if step.tasks))


def build_checklist_steps(text: str, project: str, *, outside: bool) -> list[PlanSyncStep]:
    """Build the steps that add the tasks of the brief ``text`` to the board of ``project``, if it lists any.

    The tasks quote the start of the brief, which is all that workers of earlier releases get. Their ids are qualified
    by the project, because other briefs for the repository may use the same ones.
    """
    if isinstance(work := parse_design_brief(text, "the brief"), NewGoal):
        return []
    about = (
        "This is one item of the following brief. "
        f"Other tasks do the other items.\n{format_as_quotation(text, _QUOTED_BRIEF_CHARS_MAX)}"
    )
    items = tuple(replace(item, text=f"{item.text}\n\n{about}".strip()) for item in work.items)
    steps = decide_add_only_sync([replace(work, items=items)], {}).steps
    if not steps:
        raise ValueError("every item of the brief's checklist is ticked")
    return [
        PlanSyncStep(kind, [_qualify_task_ids(task, project) | {"outside": outside} for task in tasks])
        for kind, tasks in steps
    ]


def _qualify_task_ids(task: Mapping[str, Any], project: str) -> dict[str, Any]:
    """Qualify the id of a checklist's task and those of its dependencies by ``project``."""
    adapted = {**task, "id": qualify_task_id_by_project(task["id"], project)}
    if after := task.get("after"):
        adapted["after"] = [qualify_task_id_by_project(each, project) for each in after]
    return adapted
