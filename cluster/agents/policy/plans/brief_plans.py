"""Reads the plan that an agent has written for a council's brief: its tasks, its criteria, and the tasks to drop.

A later plan names only the criteria that it adds, rewords or removes, so that none can be lost by a slip.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import msgspec
from msgspec.structs import asdict, replace

from cluster.agents.policy.plans import proposals
from cluster.agents.policy.plans.quotations import has_whole_words
from cluster.agents.policy.tasks.revert import is_task_reverted
from cluster.common.text import format_name_list, sanitize_text, to_one_line, to_short_line
from swoosh import briefs, limits
from swoosh.client.tasks import BoardSnapshot
from swoosh.regions.board.briefs import CriterionInput
from swoosh.state import BoardTask, Criterion, ProposedTask, TaskState
from swoosh.task_ids import derive_task_id


class CriterionJson(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Describes a criterion in the JSON form that an agent writes."""

    id: str
    text: str
    quote: str

    def to_criterion(self) -> Criterion:
        """Convert the criterion to one that the log accepts, without secrets."""
        text, quote = (to_one_line(sanitize_text(each)) for each in (self.text, self.quote))
        return Criterion(derive_task_id(self.id), text, quote)


class _PlanJson(msgspec.Struct, frozen=True):
    tasks: tuple[dict[str, Any], ...] = ()
    criteria: tuple[CriterionJson, ...] = ()
    remove_criteria: tuple[str, ...] = ()
    drop: tuple[str, ...] = ()
    ecosystem: str | None = None


class _TaskLinks(msgspec.Struct, frozen=True):
    criteria: tuple[str, ...] = ()


class ParsedBriefPlan(NamedTuple):
    """Holds the plan for a brief. ``criteria`` are all that the brief will have, each with its tasks of this plan."""

    tasks: tuple[ProposedTask, ...]
    criteria: tuple[Criterion, ...]
    drop: tuple[str, ...]
    approval_requirements: tuple[str, ...] = ()


def parse_brief_plan_file(
    data: bytes | None, goal: BoardTask, board: BoardSnapshot, label_sets: Sequence[Collection[str]], project: str
) -> ParsedBriefPlan:
    """Parse and validate the plan file for the brief ``goal``. Raise ``InvalidAgentFile`` with all its errors."""
    try:
        plan = msgspec.convert(proposals.parse_plan_object(data), _PlanJson)
        links = [list(map(derive_task_id, msgspec.convert(each, _TaskLinks).criteria)) for each in plan.tasks]
    except (ValueError, msgspec.ValidationError) as error:
        raise proposals.InvalidAgentFile(to_short_line(str(error), 400)) from None
    items = [{name: value for name, value in each.items() if name != "criteria"} for each in plan.tasks]
    tasks, faults = (
        proposals.parse_proposed_tasks(items, board, label_sets, project, plan.ecosystem, goal) if items else ((), [])
    )
    brief = briefs.get_brief(goal)
    written = [each.to_criterion() for each in plan.criteria]
    known = (*brief.criteria, *(brief.verification.missed if brief.verification else ()))
    replaced = {*plan.remove_criteria, *(each.id for each in written)}
    criteria = tuple(
        replace(each, tasks=tuple(task.id for task, named in zip(tasks, links, strict=False) if each.id in named))
        for each in (*(each for each in known if each.id not in replaced), *written)
    )
    unknown = {name for named in links for name in named} - {each.id for each in criteria}
    unknown |= set(plan.remove_criteria) - {each.id for each in known}
    faults += [f"there is no criterion {to_short_line(name, 80)}; correct its id" for name in sorted(unknown)]
    faults += [*find_errors_in_criteria(goal, criteria), *briefs.find_drop_errors(goal, plan.drop, board.tasks)]
    faults += _find_waits_for_other_issues(tasks, goal, board.tasks)
    more_values = len(plan.drop) + sum(5 + len(each.tasks) for each in criteria)
    faults = faults or list(proposals.find_size_errors(tasks, more_values, len(msgspec.json.encode(criteria))))
    if faults:
        raise proposals.InvalidAgentFile(*faults)
    parsed = ParsedBriefPlan(tasks, criteria, plan.drop)
    return parsed._replace(
        approval_requirements=tuple(_list_requirements_for_withdrawn_work(parsed, goal, board.tasks))
    )


def is_work_of_other_issue(task: BoardTask, goal: BoardTask, tasks: Mapping[str, BoardTask]) -> bool:
    """Return whether ``task`` is unfinished work of another issue than the brief ``goal``, which cannot count on it."""
    origin = tasks.get(task.part_of, task) if task.part_of else task
    return bool(goal.brief) and not task.is_finished and bool(origin.source) and origin.number != goal.number


def _find_waits_for_other_issues(
    plan: Sequence[ProposedTask], goal: BoardTask, tasks: Mapping[str, BoardTask]
) -> Iterator[str]:
    for task in plan:
        for name in task.after:
            if name in tasks and is_work_of_other_issue(tasks[name], goal, tasks):
                yield f"task {task.id} waits for {name} of another issue, which may never be done; plan without it"


def find_errors_in_criteria(goal: BoardTask, criteria: Sequence[Criterion]) -> Iterator[str]:
    """Yield the reasons why these cannot be all the criteria of the brief ``goal``."""
    for each in criteria:
        try:
            msgspec.convert(asdict(replace(each, tasks=())), CriterionInput)
        except msgspec.ValidationError:
            yield f"criterion {each.id}: its text and its quote need 1 to {limits.CRITERION_CHARS_MAX} characters each"
    yield from list(briefs.find_criteria_errors(goal, criteria)) or _find_quotations_of_parts_of_words(goal, criteria)


def _find_quotations_of_parts_of_words(goal: BoardTask, criteria: Sequence[Criterion]) -> Iterator[str]:
    from_people = (
        *(each.answer for each in goal.answers or ()),
        *(each.text for each in goal.messages or ()),
        *(each.reason for each in goal.past_verdicts or ()),
    )
    text = "\n".join((briefs.get_newest_text(goal), *from_people))
    accepted = [each.wording for each in briefs.get_brief(goal).criteria]
    for each in criteria:
        if each.wording not in accepted and not has_whole_words(text, each.quote):
            yield f"criterion {each.id} does not quote whole words; copy the whole sentence that asks for it"


def list_withdrawn_tasks(goal: BoardTask, tasks: Mapping[str, BoardTask]) -> list[str]:
    """List the tasks of a brief that a person has taken out of its plan, dropped or reverted."""
    planned = (name for each in briefs.get_brief(goal).criteria for name in each.tasks)
    return [
        name
        for name in dict.fromkeys((*briefs.list_added_tasks(goal), *planned))
        if name not in tasks
        or tasks[name].state == TaskState.DROPPED
        or (tasks[name].state == TaskState.MERGED and is_task_reverted(name, tasks))
    ]


def _list_requirements_for_withdrawn_work(
    plan: ParsedBriefPlan, goal: BoardTask, tasks: Mapping[str, BoardTask]
) -> list[str]:
    """Return the reason to ask a person if the plan may build again what they have withdrawn.

    It may, unless the criteria show that the new tasks are for something else.
    """
    brief = briefs.get_brief(goal)
    served = {each.id for each in plan.criteria if each.tasks}
    is_known = served <= {each.id for each in brief.criteria} and all(
        any(task.id in each.tasks for each in plan.criteria) for task in plan.tasks
    )

    def may_be_rebuilt(name: str) -> bool:
        own = {each.id for each in brief.criteria if name in each.tasks}
        return bool(plan.tasks) and not (is_known and own and own.isdisjoint(served))

    names = list(filter(may_be_rebuilt, list_withdrawn_tasks(goal, tasks)))
    return [f"it may build again what you have dropped or reverted: {format_name_list(names, 8)}"] if names else []
