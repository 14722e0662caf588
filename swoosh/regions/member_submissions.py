"""Keeps the results that a council's members submit outside REVERB, and submits them after their review.

WHOOSH's agents know no phases, and may send a result only once.
"""

from collections.abc import Mapping
from typing import Annotated, Any, Protocol

from msgspec import UNSET, Meta
from msgspec.structs import replace

from swoosh import limits
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.inputs import Address, Inputs, OptionalText, check_distinct, check_hashes
from swoosh.member_submissions import (
    SUBMISSION_TASK_PREFIX,
    add_submission_to_plan,
    list_held_roles,
    list_planned_submissions,
    list_waiting_submissions,
)
from swoosh.state import MemberSubmission, SlurpSubmission


@inputs
class MemberResult(Inputs, frozen=True):
    """Lists the hashes of a member's artifacts, and gives the address and the text that reviewers see."""

    artifacts: Annotated[tuple[str, ...], Meta(min_length=1, max_length=limits.ARTIFACTS_MAX)]
    """Distinct hashes that you compute of the artifacts, in any way: ``sha256-`` and 64 lower-case hex digits."""
    evidence: Address
    """An address of your choice at which reviewers find the result, such as a ``ucxl://`` address."""
    result: OptionalText = ""
    """The result, as free text for reviewers. Empty means none."""

    def __post_init__(self) -> None:
        check_hashes("artifacts", *self.artifacts)
        check_distinct("artifacts", self.artifacts)


class _AnyMemberResult(Protocol):
    """Stands for every version of a member's result."""

    @property
    def artifacts(self) -> tuple[str, ...]: ...

    @property
    def evidence(self) -> str: ...

    @property
    def result(self) -> str: ...


@guard
def role_held(c: Context[object]) -> Verdict:
    """Reads the council; refuses a signer that neither holds a role nor has claimed one in the running election."""
    if roles := list_held_roles(c.regions.council, c.principal):
        return passed(f"{c.principal} has the role {roles[0]}")
    return refused(f"{c.principal} is not a member of the council; claim a role first")


@guard
def submission_new(c: Context[_AnyMemberResult]) -> Verdict:
    """Reads the members' waiting results; refuses if this one is among them, or if there are too many."""
    waiting = list_waiting_submissions(c.regions.execution)
    if any((each.submitter, each.artifacts) == (c.principal, c.inputs.artifacts) for each in waiting):
        return refused("this result is already kept, and will be submitted after its review")
    if len(waiting) >= limits.MEMBER_SUBMISSIONS_MAX or len(c.regions.execution.tasks) >= limits.TASKS_MAX:
        return refused("the cycle has no room for another result; send it again when the cycle has ended")
    return passed(f"{len(waiting)} other results are waiting")


@effect
def keep_member_submission(c: Context[_AnyMemberResult]) -> Mapping[str, Any]:
    """Add the result to the plan as a finished task during WORK and REVIEW, and otherwise keep it for the next plan."""
    execution, name = c.regions.execution, f"{SUBMISSION_TASK_PREFIX}{c.regions.epoch.get('Execution', 0)}"
    submission = MemberSubmission(
        c.principal, c.inputs.artifacts, c.inputs.evidence, c.inputs.result, name, report=c.report
    )
    if execution.phase in ("WORK", "REVIEW"):
        return {"execution": add_submission_to_plan(execution, c.regions.council, submission)}
    return {"execution": replace(execution, member_submissions=(*list_waiting_submissions(execution), submission))}


@guard
def submission_accepted(c: Context[object]) -> Verdict:
    """Reads the members' results; refuses unless the accepted plan has one that is not submitted yet."""
    if accepted := list_planned_submissions(c.regions.execution):
        return passed(f"the result of task {accepted[0].task} has passed the review")
    return refused("the plan has no result of a member that is left to submit")


@guard
def submissions_forwarded(c: Context[object]) -> Verdict:
    """Reads the members' results; refuses while the accepted plan has one that is not submitted yet."""
    if accepted := list_planned_submissions(c.regions.execution):
        return refused(f"the leader has yet to submit the result of task {accepted[0].task}; try again in a moment")
    return passed("no accepted result of a member is left to submit")


@effect
def forward_member_submission(c: Context[object]) -> Mapping[str, Any]:
    """Record the oldest accepted result as its member's submission."""
    execution = c.regions.execution
    assert execution.plan is not None, "REVERB has a plan"
    oldest, *others = list_waiting_submissions(execution)
    submitted = SlurpSubmission(
        execution.plan.plan_hash, execution.active_window_id, oldest.artifacts, oldest.submitter, oldest.report
    )
    submissions = (*execution.submissions, submitted)[-limits.SUBMISSIONS_KEPT :]
    return {"execution": replace(execution, submissions=submissions, member_submissions=tuple(others) or UNSET)}
