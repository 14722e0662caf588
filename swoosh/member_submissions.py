"""Relates the results that a council's members submit on their own to the tasks of its plan.

Such a result becomes a finished task, so that it is reviewed, rejected and shown like any other work. The rules, the
helper and WHOOSH's routes all use this module.
"""

from msgspec import UNSET
from msgspec.structs import replace

from swoosh.principal import WHOOSH_CALLER_PREFIX
from swoosh.state import Council, Execution, MemberSubmission, Task
from swoosh.task_ids import derive_task_id

SUBMISSION_TASK_PREFIX = "submission-"


def derive_role_task_id(role: str) -> str:
    """Return the id of a role's task, in a plan that has one task for each role."""
    return derive_task_id(f"role-{role}")


def format_submission_title(submitter: str) -> str:
    """Return the title of a task that exists only for a member's result."""
    return f"A result of {submitter.removeprefix(WHOOSH_CALLER_PREFIX)}"


def list_held_roles(council: Council, principal: str) -> list[str]:
    """List the roles that the principal holds, or has claimed in an election that is still running."""
    seats = {each.role for each in council.members if each.principal == principal}
    claims = {role for role, claim in council.claims.items() if claim.principal == principal}
    return sorted(seats | claims if council.phase == "ELECT" else seats)


def list_unplanned_submissions(execution: Execution) -> list[MemberSubmission]:
    """List the members' results that wait for the next plan."""
    return [each for each in execution.member_submissions or () if each.releases is UNSET]


def list_planned_submissions(execution: Execution) -> list[MemberSubmission]:
    """List the members' results in the running plan that are neither rejected nor submitted."""
    return [
        each
        for each in execution.member_submissions or ()
        if (task := execution.tasks.get(each.task)) is not None and task.releases == each.releases
    ]


def list_waiting_submissions(execution: Execution) -> list[MemberSubmission]:
    """List the members' results that will be submitted unless they are rejected."""
    return [*list_planned_submissions(execution), *list_unplanned_submissions(execution)]


def add_submission_to_plan(execution: Execution, council: Council, submission: MemberSubmission) -> Execution:
    """Return ``execution`` with a member's result as a finished task of its plan.

    The result completes an open task that is meant for it: its own, that of a rejected result of the member, or that
    of the member's role. Otherwise it gets a new task.
    """
    tasks, earlier, member = execution.tasks, execution.member_submissions or (), submission.submitter
    candidates = (
        submission.task,
        *(each.task for each in earlier if each.submitter == member),
        *map(derive_role_task_id, list_held_roles(council, member)),
    )
    name = next((each for each in candidates if each in tasks and tasks[each].state == "OPEN"), submission.task)
    while name in tasks and tasks[name].state != "OPEN":
        name += "-again"
    task = replace(
        tasks.get(name) or Task(format_submission_title(member)),
        state="DONE",
        owner=member,
        last_owner=UNSET,
        evidence=submission.evidence,
        result=submission.result or UNSET,
        result_report=submission.report,
        verdicts={},
    )
    planned = replace(submission, task=name, releases=task.releases)
    others = (each for each in earlier if each.task != name)
    return replace(execution, tasks=tasks.set(name, task), member_submissions=(*others, planned))
