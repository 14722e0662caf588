"""Takes the work that an agent submits. The task then awaits its verdicts, if it needs any.

Findings and test runs only inform, so no guard reads them. Their kinds and outcomes may be any word, so that a later
release can add one without a new statechart.

WHOOSH's callers send no heartbeats while they work, and so may lose their claim. Their result then still counts, unless
somebody else has claimed the task since.
"""

from collections.abc import Mapping, Sequence
from typing import Annotated, Any, Protocol

from msgspec import UNSET, Meta
from msgspec.structs import asdict, replace

from swoosh import limits
from swoosh.approvals import Approvals
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.hashing import is_hex
from swoosh.inputs import Count, HasTaskAndCommit, Inputs, OptionalText, Text, Word, check_distinct
from swoosh.late_copies import may_replace_result
from swoosh.regions.board import attempts, councils, goals, pushes
from swoosh.regions.board.adding import HasDependencies
from swoosh.regions.board.fields import (
    Amount,
    Branch,
    OptionalWord,
    Source,
    check_commit_hashes,
    check_signature_format,
)
from swoosh.regions.board.tasks import change_task_state, get_proposal_task, refuse_unknown_task, store_proposal_task
from swoosh.state import BoardTask, EvidenceRun, Finding, PushCause, RemarkReply, ReturnedSubmission, Unpushed

SUBMISSION_NOTES_MAX = 16
"""Limits the number of holds, and separately the number of remarks, that a submission may have."""
PLAN_HOLD_REASON = "it proposes a plan, and none of its tasks begins before you accept it"

SubmissionNotes = Annotated[tuple[Text, ...], Meta(max_length=SUBMISSION_NOTES_MAX)]
FindingSubject = Annotated[str, Meta(min_length=1, max_length=limits.FINDING_SUBJECT_CHARS_MAX)]


@inputs
class TaskWork(Inputs, frozen=True):
    """Names the commit with the work and its branch, or else the address of a result that is not in the repository."""

    task: str
    """The id of the task that you claimed: a key of ``Tasks.Entries``."""
    commit: str = ""
    """The full git hash of your commit: 40 or 64 lower-case hex digits. Empty if there is nothing to merge."""
    branch: Branch = ""
    """The name of the branch on which you have put the commit. Empty means none."""
    evidence: Source = ""
    """The address of a result outside the repository, in a form of your choice. Required if ``commit`` is empty."""
    note: OptionalText = ""
    """The agent's summary of the work, as free text."""

    def __post_init__(self) -> None:
        if self.commit:
            check_commit_hashes("commit", self.commit)
        elif not self.evidence:
            raise ValueError("commit: name the commit with the work, or give the address of the result as evidence")


def _replace_submitted_work(task: BoardTask, work: TaskWork) -> BoardTask:
    """Return a copy of ``task`` with ``work`` as its submission.

    The claim's lease, and the verdicts and checks of the earlier submission, are cleared.
    """
    return replace(
        task,
        commit=work.commit,
        branch=work.branch,
        evidence=work.evidence,
        note=work.note,
        expires_ms=0,
        verdicts={},
        checks=UNSET,
        check_failure=UNSET,
        carried_from=UNSET,
    )


# --- work from the owner of the claim ---------------------------------------------------------------------------------


class FindingInput(Inputs, frozen=True):
    """Reports something that was noticed about a submission."""

    kind: Word
    """A kind from docs/reference/findings.md, such as ``tests_changed``. Other words are accepted too."""
    subjects: Annotated[tuple[FindingSubject, ...], Meta(max_length=limits.FINDING_SUBJECTS_MAX)] = ()
    """The first few tests, files or commands that the finding concerns, as free text."""
    more: Count = 0
    """How many further subjects you have left out of ``subjects``."""


class EvidenceRunInput(Inputs, frozen=True):
    """Reports one result of testing a submission."""

    kind: Word
    """Which command ran on which files: a kind from docs/reference/findings.md#test-runs, such as ``base`` or
    ``submission``. Other words are accepted too."""
    outcome: Word
    """An outcome from docs/reference/findings.md#test-runs, such as ``passed`` or ``failed``. Other words are accepted
    too."""
    tests_passed: Count | None = None
    """How many tests the test runner reported as passed, or null if it reported no individual tests."""
    starts: Count = 0
    """How often you ran the command for this submission. 0 if the result was already known."""
    duration_ms: Amount = 0
    """How long those runs took, in milliseconds. 0 if the result was already known."""


class RemarkReplyInput(Inputs, frozen=True):
    """Holds a reply to a comment or a review at the task's pull request."""

    to: OptionalWord
    """The id of the comment or review: a key of ``Tasks.Entries[task].Handled.Latest``. Empty for what you say about
    your update as a whole."""
    text: OptionalText = ""
    """The reply, as free text. Empty if the agent has got the remark, and has not replied."""


@inputs
class TaskSubmission(TaskWork, frozen=True):
    """Submits a commit, or the address of a result outside the repository, and says how the work was tested."""

    holds: SubmissionNotes = ()
    """The reasons why only a person may approve the submission, as free text. Empty if you have none."""
    remarks: SubmissionNotes = ()
    """What a reviewer should look at, as free text."""
    attempt: attempts.AttemptReport | None = None
    """Your report about the attempt that ends here, or null for none."""
    signature: str = ""
    """Your Ed25519 signature of the ``task-submission`` statement, as 128 lower-case hex digits, or empty. Nodes do not
    verify it; it goes into the merge's receipt (docs/reference/receipt-format.md#the-receipt-of-a-merge)."""
    proposal: goals.TaskDrafts = ()
    """The tasks that you propose as the plan for a goal; empty for any other task. With a plan, leave out ``commit``
    and send ``evidence``, such as ``plan:1``."""
    findings: Annotated[tuple[FindingInput, ...], Meta(max_length=limits.TASK_FINDINGS_MAX)] = ()
    """What your tests and the diff have shown, with at most one item of each ``kind``."""
    runs: Annotated[tuple[EvidenceRunInput, ...], Meta(max_length=limits.TASK_RUNS_MAX)] = ()
    """How you tested the submission, with at most one item of each ``kind``."""
    base: str = ""
    """The full git hash of the commit from which the submitted change is measured. Empty means unknown."""
    change: str = ""
    """The id of the difference between ``base`` and ``commit``, as 64 lower-case hex digits without a prefix, or empty.
    It requires ``base``; compute it as in docs/reference/receipt-format.md#the-receipt-of-a-change."""
    unpushed: pushes.UnpushedSubmissionInput | None = None
    """Why only your machine has the commit, or null if no push is pending. It requires ``commit``, and for the cause
    ``withheld`` also ``holds``."""
    subject: Annotated[str, Meta(max_length=limits.SUBJECT_CHARS_MAX)] = ""
    """The agent's subject for the whole change, as one line of free text. Empty means none."""
    replies: Annotated[tuple[RemarkReplyInput, ...], Meta(max_length=limits.REPLIES_MAX)] = ()
    """The agent's replies to remarks at the task's pull request, with at most one item for each ``to``."""

    def __post_init__(self) -> None:
        super().__post_init__()
        check_signature_format(self.signature)
        check_distinct("findings", tuple(each.kind for each in self.findings))
        check_distinct("runs", tuple(each.kind for each in self.runs))
        check_distinct("replies", tuple(each.to for each in self.replies))
        if self.base:
            check_commit_hashes("base", self.base)
        if self.change and not (self.base and is_hex(self.change, 64)):
            raise ValueError("change: expected 64 lower-case hex digits, together with a base")
        if self.unpushed and not (self.commit and (self.holds or self.unpushed.cause != PushCause.WITHHELD)):
            raise ValueError("unpushed: send it with a commit, and with holds if that is withheld")


class _AnySubmission(HasTaskAndCommit, Protocol):
    """Stands for every version of a submission that can propose a plan."""

    @property
    def proposal(self) -> Sequence[HasDependencies]: ...


@guard
def proposal_fits(c: Context[_AnySubmission]) -> Verdict:
    """Reads the board; refuses a proposed plan if the task is not a goal, or if the plan's tasks could not be added."""
    sent, task = c.inputs, c.regions.tasks.entries.get(c.inputs.task)
    if task is None or not sent.proposal:
        return passed("no tasks are proposed")
    if not task.goal or sent.commit:
        return refused(f"only a goal proposes tasks, and it has no commit; submit work on {sent.task} without them")
    return goals.check_plan_can_be_added(c, sent.proposal)


@effect
def finish_task(c: Context[TaskSubmission]) -> Mapping[str, Any]:
    """Record the submission and its attempt. The task is accepted at once if the board needs no approvals, and has
    no council.

    A submission with holds always waits for a person. A proposed plan is held too, unless its goal accepts plans
    unreviewed. In that case its tasks are added now.

    If the forge has sent an accepted commit back, and that commit is submitted again, only the note, the subject and
    the replies are new. The commit keeps its author, verdicts and checks.
    """
    sent = c.inputs
    task = replace(
        get_proposal_task(c),
        result_report=c.report,
        subject=sent.subject or UNSET,
        replies=tuple(RemarkReply(**asdict(each)) for each in sent.replies) or UNSET,
        earlier_summary=UNSET,
        returned=UNSET,
        resubmitted=UNSET,
    )
    record = attempts.build_attempt_record(c, "submitted")
    returned = get_proposal_task(c).returned
    if returned and returned.commit == task.commit == sent.commit:
        restored = _restore_submission(c, task, returned)
        return {"tasks": attempts.record_ended_attempt(c, restored, record, sent.attempt)}
    plan = goals.convert_to_proposed_tasks(sent.proposal)
    # Earlier statecharts could add an outsider's goal with auto_accept.
    needs_person = task.goal and (not task.goal.auto_accept or task.outside)
    holds = (PLAN_HOLD_REASON, *sent.holds) if plan and needs_person else sent.holds
    is_accepted = not holds and (plan or not (c.regions.tasks.rules.approvals or c.regions.council.board))
    submitted = replace(
        _replace_submitted_work(change_task_state(task, "ACCEPTED" if is_accepted else "DONE", c.now_ms), sent),
        holds=holds or UNSET,
        remarks=sent.remarks or UNSET,
        signature=sent.signature or UNSET,
        findings=tuple(Finding(**asdict(each)) for each in sent.findings) or UNSET,
        runs=tuple(EvidenceRun(**asdict(each)) for each in sent.runs) or UNSET,
        base=sent.base or UNSET,
        change=sent.change or UNSET,
        unpushed=Unpushed(**asdict(sent.unpushed), since_ms=c.now_ms) if sent.unpushed else UNSET,
        goal=replace(task.goal, proposal=plan) if task.goal else UNSET,
        submitted_as=councils.find_signer_council_role(c),
    )
    board = attempts.record_ended_attempt(c, submitted, record, sent.attempt)
    if task.goal and is_accepted:
        board = goals.add_planned_tasks(board, sent.task, plan, c.now_ms, by_operator=False)
    return {"tasks": board}


def _restore_submission(c: Context[TaskSubmission], task: BoardTask, returned: ReturnedSubmission) -> BoardTask:
    """Return ``task`` with its ``returned`` submission, which is accepted again if its approvals still suffice."""
    sent = c.inputs
    authors = dict(task.authors or {})
    if authors.get(c.principal) == task.claims:  # this agent has written no part of that commit
        del authors[c.principal]
    holds = tuple(dict.fromkeys((*returned.holds, *sent.holds)))
    is_newly_held = holds != returned.holds
    restored = replace(
        task,
        owner=returned.owner,
        agent=returned.agent,
        authors=authors or UNSET,
        holds=holds or UNSET,
        remarks=returned.remarks or UNSET,
        verdicts={} if is_newly_held else task.verdicts,
        note=sent.note,
        expires_ms=0,
        resubmitted=True,
    )
    approvals = Approvals(c.project, c.registry.cluster.identities.entries)
    is_accepted = approvals.is_approved(restored, c.regions.tasks.rules) and not c.regions.council.board
    return change_task_state(restored, "ACCEPTED" if is_accepted else "DONE", c.now_ms)


# --- late work from one of WHOOSH's callers ---------------------------------------------------------------------------


@guard
def signed_for_caller(c: Context[object]) -> Verdict:
    """Reads the signer; refuses an agent that has a key of its own, since that can renew its claim."""
    if c.signer == c.principal:
        return refused("only a node hands in a late result, for a caller of WHOOSH's routes; claim the task again")
    return passed(f"a node signs for {c.principal}")


@guard
def task_held_last(c: Context[TaskWork]) -> Verdict:
    """Reads the task; refuses unless it is open, and its last claim was that of this agent. A result that only
    repeats a rejected one may be replaced too."""
    name, task = c.inputs.task, c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return refuse_unknown_task(name)
    last = task.ended_claim
    if last and may_replace_result(task, c.principal, c.inputs.commit or c.inputs.evidence, c.inputs.note):
        return passed(f"the present result of task {name} only repeats a rejected one")
    if task.state != "OPEN" or last is None or last.owner != c.principal:
        return refused(f"task {name} is {task.state}; a late result counts only if it is open and you claimed it last")
    return passed(f"task {name} is open, and {last.agent} claimed it last")


@effect
def finish_task_late(c: Context[TaskWork]) -> Mapping[str, Any]:
    """Record the work as the result of the last attempt. The task is accepted if the board needs no approvals."""
    task = get_proposal_task(c)
    last = task.ended_claim
    assert last is not None, "task_held_last has seen it"
    completed = replace(last, outcome="submitted", cause="", reason="", ended_ms=c.now_ms)
    submitted = replace(
        _replace_submitted_work(
            change_task_state(task, "DONE" if c.regions.tasks.rules.approvals else "ACCEPTED", c.now_ms), c.inputs
        ),
        result_report=c.report,
        owner=last.owner,
        agent=last.agent,
        attempts=attempts.replace_attempt(task, last, completed),
        wait=UNSET,
        signature=UNSET,
        findings=UNSET,
        runs=UNSET,
        base=UNSET,
        change=UNSET,
    )
    return {"tasks": store_proposal_task(c, submitted)}
