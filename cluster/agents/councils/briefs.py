"""Turns a design brief into work for a council. A list of tasks is followed, and any other text is planned."""

from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from itertools import count, takewhile

from cluster.agents.councils.policy.briefs import choose_unused_brief_id
from cluster.agents.forges.policy.items import BRIEF_TITLE_KEYWORD
from cluster.agents.forges.policy.trust import TextTrust, decide_agent_text
from cluster.agents.plans.brief import describe_other_checkboxes, list_task_checkboxes
from cluster.agents.plans.markdown import MarkdownDocument
from cluster.agents.plans.reading import parse_plan
from cluster.agents.policy.plans.goals import NewGoal
from cluster.agents.policy.plans.model import Plan
from cluster.agents.policy.plans.sync import decide_add_only_sync
from cluster.agents.policy.plans.sync_matching import assign_ids_for_adding, list_possible_task_ids, replace_item_ids
from cluster.agents.policy.plans.sync_steps import PlanSyncStep, TaskInputs, build_sync_steps
from cluster.agents.policy.plans.tests_first import join_test_first_groups
from cluster.agents.policy.tasks.source_issue import derive_issue_brief_id, is_named_after_issue
from cluster.common.text import format_as_quotation
from swoosh import limits
from swoosh.briefs import get_newest_text
from swoosh.client import Accepted, Board, Refused, Unknown
from swoosh.state import BoardTask, ProposedTask
from swoosh.task_ids import derive_distinct_task_id, qualify_task_id_by_project

ProjectBriefAdder = Callable[[Board, str, Mapping[str, BoardTask]], Awaitable[Refused | Unknown | None]]
"""This is the type of ``add_project_brief``."""
_QUOTED_BRIEF_CHARS_MAX = 4_000
_EMPTY_BRIEF_ADVICE = "Describe what you want in plain words, or write a line like `- [ ] Do this` for each task"


def parse_design_brief(text: str, name: str, *, auto_accept: bool = False, is_issue: bool = False) -> NewGoal | Plan:
    """Parse the design brief called ``name``. Return its tasks as a plan, or a goal if no checkbox is a task.

    A checklist is valid even if all its items are ticked. With ``is_issue``, the options of a form are no tasks.

    Raises:
        ValueError: the brief is empty, too long for a goal, or has an invalid checklist.
    """
    if not text.strip():
        raise ValueError(f"{name} is empty. {_EMPTY_BRIEF_ADVICE}")
    if list_task_checkboxes(MarkdownDocument(text, name), is_issue=is_issue):
        return parse_plan(text, name, is_brief=True, is_issue=is_issue)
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


def list_other_issue_checkboxes(project: str, name: str, tasks: Mapping[str, BoardTask]) -> list[str]:
    """Name each checkbox of the brief ``name`` that is no task, with the reason."""
    document = MarkdownDocument(get_newest_text(tasks[name]), "the brief")
    return describe_other_checkboxes(document, is_issue=_is_read_as_issue(project, name, tasks))


def _is_read_as_issue(project: str, name: str, tasks: Mapping[str, BoardTask]) -> bool:
    """Return whether the rules for issues apply to a brief. One that an earlier release read like a file stays so."""
    goal = tasks[name]
    if not is_named_after_issue(name, goal):
        return False
    if not goal.is_checklist_brief:
        return True
    try:
        items = {each["id"] for each in _list_issue_items(f"{goal.title}\n\n{goal.text}", project, goal.source, tasks)}
    except ValueError:
        return False
    added = {each for each, task in tasks.items() if task.part_of == name and not task.added_by}
    return bool(items) and added <= items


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
    if not tasks or NewGoal.from_text(text).id not in tasks:  # a brief that has begun keeps its reading
        text = _remove_hidden_text(text)
    if not tasks:
        return await add_new_brief(board, text, tasks, source=None, outside=True)
    steps = build_checklist_steps(text, board.project, outside=True)
    if not steps or (NewGoal.from_text(text).id not in tasks and steps[0].tasks[0]["id"] not in tasks):
        return None
    name = NewGoal.from_text(text).id
    return await add_listed_tasks(board, text, tasks, outside=True, brief=name if name in tasks else None)


def _remove_hidden_text(brief: str) -> str:
    """Return the displayed text of a Design Brief issue. Any other brief was sent by a caller, and stays as it is."""
    title, _, body = brief.partition("\n\n")
    if BRIEF_TITLE_KEYWORD not in title.lower():
        return brief
    shown = decide_agent_text(body, set(), set(), title=title)
    if shown.trust is TextTrust.ONLY_HIDDEN:
        raise ValueError("the brief has only hidden text, which agents do not get; write it as plain text")
    return f"{shown.title}\n\n{shown.text}".strip()


async def add_new_brief(
    board: Board, text: str, tasks: Mapping[str, BoardTask], *, source: str | None, outside: bool
) -> Refused | Unknown | None:
    """Add a brief beside the board's ``tasks``, as ``add_project_brief`` does. ``source`` is the URL of its issue."""
    is_checklist = bool(build_checklist_steps(text, board.project, outside=outside))
    whole = NewGoal.from_text(text)
    name = choose_unused_brief_id(whole, tasks)
    outcome = await board.add_brief(
        name, whole.title, whole.text, source=source, checklist=is_checklist, outside=outside
    )
    if is_checklist and isinstance(outcome, Accepted):
        return await add_listed_tasks(board, text, tasks, outside=outside, brief=name)
    return None if isinstance(outcome, Accepted) else outcome


async def add_issue_brief(
    board: Board, text: str, tasks: Mapping[str, BoardTask], *, source: str, outside: bool
) -> Refused | Unknown | None:
    """Add the brief in the issue at ``source`` to a board that serves its whole repository. Return what has failed.

    Its id depends only on the issue and on ``tasks``, so of two callers that have seen the same board, one is refused.
    An outsider's checklist becomes a plan that waits for its acceptance.

    Raises:
        ValueError: the text cannot be a brief. The message is for the issue's author.
    """
    name = _choose_issue_brief_id(source, tasks)
    listed = _list_issue_items(text, board.project, source, tasks)
    whole = NewGoal.from_text(text)
    items = [each for each in listed if each["id"] not in tasks]
    if listed and not items:
        raise ValueError("all its open items have had their tasks; for more work, add an item or reword one")
    if outside and len(items) > limits.PROPOSED_TASKS_MAX:
        raise ValueError(
            f"the checklist has {len(items):,} open items, and one that waits for acceptance may have "
            f"{limits.PROPOSED_TASKS_MAX}; split it into several issues"
        )
    proposal = [{key: each[key] for key in ProposedTask.__struct_fields__ if key in each} for each in items if outside]
    is_checklist = bool(listed) and not proposal
    outcome = await board.add_brief(
        name, whole.title, whole.text, source=source, checklist=is_checklist, proposal=proposal, outside=outside
    )
    if isinstance(outcome, Accepted):
        return await complete_checklist(board, name, (await board.read()).tasks)
    return outcome


def _list_issue_items(
    text: str, project: str, source: str, tasks: Mapping[str, BoardTask], *, is_issue: bool = True
) -> list[TaskInputs]:
    """List a checklist's tasks. All briefs of one issue give an item the same id, so an edit repeats no work."""
    return _list_checklist_items(
        text, f"{project}/{derive_issue_brief_id(source.rpartition('/')[2])}", tasks, is_issue=is_issue
    )


def _choose_issue_brief_id(source: str, tasks: Mapping[str, BoardTask]) -> str:
    number = source.rpartition("/")[2]
    earlier = list(takewhile(tasks.__contains__, (derive_issue_brief_id(number, each) for each in count(1))))
    if earlier and tasks[earlier[-1]].removed:
        raise ValueError(
            "its brief has ended, and was removed after the retention period; for more work, open a new issue"
        )
    return derive_issue_brief_id(number, len(earlier) + 1)


async def complete_checklist(board: Board, name: str, tasks: Mapping[str, BoardTask]) -> Refused | Unknown | None:
    """Add the items of the brief ``name`` that ``tasks`` lack, if it is a checklist. Raise as ``add_issue_brief``."""
    if not (goal := tasks[name]).is_checklist_brief:
        return None
    text = f"{goal.title}\n\n{goal.text}"
    if not is_named_after_issue(name, goal):
        return await add_listed_tasks(board, text, tasks, outside=goal.outside, brief=name)
    is_issue = _is_read_as_issue(board.project, name, tasks)
    for step in build_sync_steps(_list_issue_items(text, board.project, goal.source, tasks, is_issue=is_issue)):
        missing = [each for each in step.tasks if each["id"] not in tasks]
        if missing and not isinstance(outcome := await board.add_to_brief(name, missing), Accepted):
            return outcome
    return None


async def add_listed_tasks(
    board: Board, text: str, tasks: Mapping[str, BoardTask], *, outside: bool, brief: str | None = None
) -> Refused | Unknown | None:
    """Add the items of a project's own ``brief`` that ``tasks`` lack. Return the step that has failed, if any."""
    for step in build_checklist_steps(text, board.project, outside=outside):
        missing = [each for each in step.tasks if each["id"] not in tasks]
        if missing and not isinstance(outcome := await board.add_to_brief(brief, missing), Accepted):
            return outcome
    return None


def build_checklist_steps(text: str, project: str, *, outside: bool) -> list[PlanSyncStep]:
    """Build the steps that add the tasks of the brief ``text`` to the board of its own ``project``, if it lists any.

    The tasks quote the start of the brief, which is all that workers of earlier releases get.
    """
    about = (
        "This is one item of the following brief. "
        f"Other tasks do the other items.\n{format_as_quotation(text, _QUOTED_BRIEF_CHARS_MAX)}"
    )
    items = _list_checklist_items(text, project, {})
    return build_sync_steps([_append_paragraph(each, about) | {"outside": outside} for each in items])


def _list_checklist_items(
    text: str, scope: str, tasks: Mapping[str, BoardTask], *, is_issue: bool = False
) -> list[TaskInputs]:
    """List the tasks of the brief ``text``. Their ids are qualified by ``scope``, as other briefs may use them too."""
    if isinstance(work := parse_design_brief(text, "the brief", is_issue=is_issue), NewGoal):
        return []
    if not (steps := decide_add_only_sync(_assign_item_ids(work, scope, tasks), {}).steps):
        raise ValueError("every item of the brief's checklist is ticked")
    return [_adapt_checklist_item(task, scope) for step in steps for task in step.tasks]


def _assign_item_ids(plan: Plan, scope: str, tasks: Mapping[str, BoardTask]) -> list[Plan]:
    """Give each item the id of its task among ``tasks``, or else one that stays its own when it is qualified."""
    [plan] = join_test_first_groups([plan], {})
    qualify = partial(qualify_task_id_by_project, project=scope)
    names = {name for item in plan.items for name in list_possible_task_ids(item)}
    ids = assign_ids_for_adding([plan], {name: tasks[qualify(name)] for name in names if qualify(name) in tasks})
    owners: dict[str, str] = {}
    for item in sorted(plan.items, key=lambda item: not item.is_open):  # qualifying cuts off the end of a long id
        name = ids.get(item.id, item.id)
        if owners.setdefault(qualify(name), name) != name:
            ids[item.id] = derive_distinct_task_id(name, name)
    return replace_item_ids([plan], ids)


def _adapt_checklist_item(task: TaskInputs, scope: str) -> TaskInputs:
    """Qualify the item's ids, and turn its acceptance command into text, since the signer may be an operator."""
    adapted = {**task, "id": qualify_task_id_by_project(task["id"], scope)}
    if after := task.get("after"):
        adapted["after"] = [qualify_task_id_by_project(each, scope) for each in after]
    if command := adapted.pop("acceptance", None):
        note = f"The brief names this acceptance command, which SWOOSH does not run:\n{format_as_quotation(command)}"
        return _append_paragraph(adapted, note)
    return adapted


def _append_paragraph(task: TaskInputs, paragraph: str) -> TaskInputs:
    return task | {"text": f"{task.get('text', '')}\n\n{paragraph}".strip()}
