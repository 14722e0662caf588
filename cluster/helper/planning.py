"""Makes the plans of a council that come from no file: from its project's brief, or from its members' own results.

The functions are pure, so that all helpers of a project arrive at the same plan.
"""

import re
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from msgspec import UNSET

from cluster.agents.plans.brief import (
    InvalidBriefPlan,
    Plan,
    build_plan_from_checkboxes,
    describe_other_checkboxes,
    list_task_checkboxes,
)
from cluster.agents.plans.markdown import MarkdownDocument
from swoosh.hashing import digest
from swoosh.member_submissions import SUBMISSION_TASK_PREFIX, derive_role_task_id, format_submission_title
from swoosh.state import MemberSubmission
from swoosh.task_ids import derive_distinct_task_id

_BRIEF_TASKS_MAX = 900
"""A plan is locked with one proposal, whose number of fields is limited."""


class ExplainedPlan(NamedTuple):
    """Holds a plan, and tells the user what it was made from."""

    plan: Plan
    origin: str


def plan_project_brief(brief: str, roles: Iterable[str]) -> ExplainedPlan:
    """Plan a task for each one that the brief lists, or else a task for each role.

    Nobody can correct a project's brief, so an invalid list gives tasks for the roles too. Their agents still read it.
    """
    document = MarkdownDocument(brief, "the brief")
    others = "".join(f"; no task: {each}" for each in describe_other_checkboxes(document))
    try:
        plan = build_plan_from_checkboxes(list_task_checkboxes(document))
        if len(plan.tasks) <= _BRIEF_TASKS_MAX:
            return ExplainedPlan(plan, f"the tasks that the project's brief lists{others}")
        reason = f"the brief has more than {_BRIEF_TASKS_MAX} open items"
    except InvalidBriefPlan as error:
        reason = str(error)
    tasks = {name: f"Do the part of the role {role} in the project's brief" for role, name in _name_role_tasks(roles)}
    return ExplainedPlan(Plan(tasks, digest("plan", tasks)), f"one task for each role, because {reason}{others}")


def _name_role_tasks(roles: Iterable[str]) -> Iterator[tuple[str, str]]:
    """Yield each role with the id of its task. Roles such as c++ and c# would otherwise share one."""
    usual = {role: derive_role_task_id(role) for role in roles}
    uses = Counter(usual.values())
    for role, name in usual.items():
        yield role, name if uses[name] == 1 else derive_distinct_task_id(name, role)


def plan_member_submissions(submissions: Iterable[MemberSubmission]) -> ExplainedPlan | None:
    """Plan a cycle that only reviews and submits the members' results that wait for a plan, if there are any."""
    tasks = {each.task: format_submission_title(each.submitter) for each in submissions if each.releases is UNSET}
    return ExplainedPlan(Plan(tasks, digest("plan", tasks)), "results that members have sent") if tasks else None


def is_plan_for_submissions(task_ids: Iterable[str]) -> bool:
    """Return whether a plan with these tasks holds nothing but members' own results."""
    return all(re.fullmatch(rf"{SUBMISSION_TASK_PREFIX}\d+", each) for each in task_ids)
