"""Records the verdicts on a submission. One rejection opens the task again, and enough approvals accept it.

A verdict names the commit that it is about, so nobody accepts what they have not seen. An author may not judge the
task, unless they are an operator.
"""

from collections.abc import Mapping, Sequence
from typing import Annotated, Any, Protocol

from msgspec import UNSET, Meta
from msgspec.structs import asdict, replace

from swoosh import limits
from swoosh.board_council import is_goal_being_planned
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.guards import is_revoked, signed_by_operator
from swoosh.inputs import Count, HasTask, HasTaskAndCommit, Inputs, OptionalText, Text
from swoosh.late_copies import append_rejected_result
from swoosh.regions.board import attempts, councils, goals, retries, usage
from swoosh.regions.board.adding import HasDependencies
from swoosh.regions.board.fields import check_signature_format
from swoosh.regions.board.tasks import (
    change_task_state,
    count_failed_attempt,
    get_proposal_task,
    refuse_unknown_task,
    store_proposal_task,
)
from swoosh.state import BoardTask, LineComment, PastVerdict
from swoosh.state import Verdict as Review

APPROVE, REJECT = "approve", "reject"
QUOTE_CHARS_MAX = 1_000
_FREE_REJECTIONS_SINCE_VERSION = 13


class LineCommentInput(Inputs, frozen=True):
    """Holds a comment on a line or a file of a submission."""

    file: Text
    """The file's path in the repository."""
    line: Count
    """The line's number in the file, from 1. 0 means the whole file."""
    text: Text
    """The comment, as free text."""
    quote: Annotated[str, Meta(max_length=QUOTE_CHARS_MAX)] = ""
    """The code that the comment refers to, copied from the file. Empty means none."""
    removed: bool = False
    """Whether ``line`` refers to the file before the change, and not to the submitted file."""


NewLineComments = Annotated[tuple[LineCommentInput, ...], Meta(max_length=limits.COMMENTS_MAX)]


@inputs
class TaskVerdict(Inputs, frozen=True):
    """Gives a verdict on exactly the named commit (or evidence) of a task."""

    task: str
    """The id of a ``DONE`` task: a key of ``Tasks.Entries``."""
    commit: str
    """The submission that you reviewed. Copy ``Tasks.Entries[task].Commit``, or the task's ``Evidence`` if that is
    empty."""
    verdict: str
    """Your verdict: ``approve`` or ``reject``."""
    reason: OptionalText = ""
    """The reason for your verdict, as free text. A rejection requires one."""
    signature: str = ""
    """For an approval, your Ed25519 signature of the ``task-verdict`` statement, as 128 lower-case hex digits, or
    empty. Nodes do not verify it; it goes into the merge's receipt
    (docs/reference/receipt-format.md#the-receipt-of-a-merge)."""
    tasks: goals.TaskDrafts = ()
    """Only for an operator's approval of a goal's plan: the tasks to add instead of
    ``Tasks.Entries[task].Goal.Proposal``. If it is empty, the proposed tasks are added, but their acceptance commands
    are not run."""
    comments: NewLineComments = ()
    """Your comments on lines or files, for the next attempt. Only a rejection may have any."""

    def __post_init__(self) -> None:
        if self.verdict not in (APPROVE, REJECT):
            raise ValueError(f"verdict: expected {APPROVE} or {REJECT}, got {self.verdict[:40]!r}")
        if self.verdict == REJECT and not self.reason:
            raise ValueError("reason: say what is wrong, so that the next one can mend it")
        if self.comments and self.verdict != REJECT:
            raise ValueError("comments: send them with a rejection, since no agent reads those of an approval")
        check_signature_format(self.signature)


@guard
def verdict_awaited(c: Context[HasTaskAndCommit]) -> Verdict:
    """Reads the task; refuses unless it awaits verdicts on exactly the named commit."""
    name, task = c.inputs.task, c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return refuse_unknown_task(name)
    if task.state != "DONE":
        return refused(f"task {name} is {task.state}; only a task that is DONE awaits verdicts")
    if c.inputs.commit != (task.commit or task.evidence):
        return refused(f"the verdict is about {c.inputs.commit[:80]}, but the work is {task.commit or task.evidence}")
    return passed(f"task {name} awaits verdicts on {c.inputs.commit}")


@guard
def judged_by_another(c: Context[HasTask]) -> Verdict:
    """Reads the task's owner; refuses a verdict on one's own work, except from an operator."""
    task = c.regions.tasks.entries.get(c.inputs.task)
    if task is not None and task.owner == c.principal and not signed_by_operator(c):
        return refused(f"{task.agent} did task {c.inputs.task}; another agent or a person must judge it")
    return passed("another judges the work")


@guard
def judged_by_no_author(c: Context[HasTask]) -> Verdict:
    """Reads the task's authors; refuses a verdict from the agent of an earlier attempt, unless an operator signs."""
    task = c.regions.tasks.entries.get(c.inputs.task)
    if task is not None and task.owner != c.principal and task.is_written_by(c.principal) and not signed_by_operator(c):
        return refused(f"you wrote part of the work on task {c.inputs.task}; another agent or a person must judge it")
    return passed("no earlier author judges the work")


class _AnyVerdict(HasTask, Protocol):
    """Stands for every version of a verdict that can approve a plan."""

    @property
    def verdict(self) -> str: ...

    @property
    def tasks(self) -> Sequence[HasDependencies]: ...


@guard
def plan_fits(c: Context[_AnyVerdict]) -> Verdict:
    """Reads the plan that a goal proposes; refuses an approval if the plan's tasks, or those that an operator sends
    instead, cannot be added."""
    sent, task = c.inputs, c.regions.tasks.entries.get(c.inputs.task)
    proposal = task.goal.proposal if task is not None and task.goal else ()
    if sent.tasks and not (proposal and sent.verdict == APPROVE and signed_by_operator(c)):
        return refused("only an operator's approval of a proposed plan can name other tasks; leave them out")
    if not proposal or sent.verdict != APPROVE:
        return passed("no plan is approved")
    return goals.check_plan_can_be_added(c, sent.tasks or proposal)


@effect
def judge_task(c: Context[TaskVerdict]) -> Mapping[str, Any]:
    """Record the verdict, and remove the verdicts of revoked identities.

    A rejection reopens the task, and counts the attempt as failed unless an operator signs. An operator's approval
    accepts the task. Enough approvals of agents also accept it, unless only a person may approve the submission. When a
    goal is accepted, the tasks of its plan are added. If a council works on the board, approved work stays DONE until
    the council's phase REVERB.
    """
    task, sent, rules = get_proposal_task(c), c.inputs, c.regions.tasks.rules
    is_operator, is_rejection = signed_by_operator(c), sent.verdict == REJECT
    verdicts = {by: review for by, review in task.verdicts.items() if not is_revoked(c, by)}
    has_council, signature = bool(c.regions.council.board), UNSET if is_rejection else sent.signature or UNSET
    by_operator = (has_council and is_operator) or UNSET
    verdicts[c.principal] = Review(
        sent.verdict, sent.reason, signature, by_operator, councils.find_signer_council_role(c), c.report
    )
    cycle = c.regions.cycle if has_council and c.regions.execution.plan else UNSET
    given = replace(
        build_verdict_history_entry(c, sent.verdict, c.principal), base=task.base, change=task.change, cycle=cycle
    )
    judged = replace(task, verdicts=verdicts, past_verdicts=append_past_verdict(task, given))

    if is_rejection:
        judged = replace(judged, rejected_results=append_rejected_result(c, task))
        judged = replace(retries.reopen_for_next_attempt(judged, sent.reason, c.now_ms), reason_report=c.report)
        # The retry limit exists to fetch a person. If an operator signs, one is already deciding.
        if not is_operator or c.chart_version < _FREE_REJECTIONS_SINCE_VERSION:
            judged = replace(judged, attempts=attempts.revise_submitting_attempt_outcome(task, "failed", sent.reason))
            if not (task.goal and is_operator):
                judged = count_failed_attempt(judged, rules)
        return {"tasks": store_proposal_task(c, usage.mark_stuck_if_budget_spent(judged, rules, c.now_ms))}

    is_approved = is_operator or (len(verdicts) >= rules.approvals and not task.holds)
    is_accepted = is_approved and (is_goal_being_planned(task) or not has_council)
    board = store_proposal_task(c, change_task_state(judged, "ACCEPTED", c.now_ms) if is_accepted else judged)
    if task.goal and is_accepted:
        edited_plan = goals.convert_to_proposed_tasks(sent.tasks)  # plan_fits has seen that only an operator sends one
        plan = edited_plan or task.goal.proposal
        board = goals.add_planned_tasks(board, sent.task, plan, c.now_ms, by_operator=bool(edited_plan))
    return {"tasks": board}


class _HasReview(HasTaskAndCommit, Protocol):
    """Stands for any inputs that comment on a submission."""

    @property
    def reason(self) -> str: ...

    @property
    def comments(self) -> Sequence[LineCommentInput]: ...


def build_verdict_history_entry(c: Context[_HasReview], verdict: str, by: str) -> PastVerdict:
    """Build an entry for a task's history of verdicts. ``by`` is the author of the ``verdict``.

    The commit, the reason and the comments come from the proposal's inputs.
    """
    sent = c.inputs
    comments = tuple(LineComment(**asdict(each)) for each in sent.comments)
    return PastVerdict(get_proposal_task(c).claims, sent.commit, by, verdict, c.now_ms, sent.reason, comments)


def append_past_verdict(task: BoardTask, given: PastVerdict) -> tuple[PastVerdict, ...]:
    """Return the task's history of verdicts with ``given`` appended.

    The oldest verdicts are dropped if there are too many.
    """
    return (*(task.past_verdicts or ()), given)[-limits.VERDICTS_KEPT :]
