"""Keeps the records of attempts. An attempt is one run of one agent on one task, as its worker or as its reviewer.

The step that ends a claim also records its attempt. Reviews are recorded by a step of their own, and so is the late
report of an agent that has lost its claim.
"""

from collections.abc import Mapping
from typing import Any

from msgspec import UNSET, UnsetType
from msgspec.structs import replace

from swoosh import budgets, limits
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.inputs import Count, HasTask, Inputs, OptionalText, Word, check_hashes, check_member
from swoosh.regions.board.fields import Amount, OptionalWord, check_commit_hashes
from swoosh.regions.board.messages import HasAttemptReport, mark_messages_read
from swoosh.regions.board.tasks import collect_task_authors, get_proposal_task, refuse_unknown_task, store_proposal_task
from swoosh.regions.board.usage import UsageReport, store_task_with_added_usage
from swoosh.state import Attempt, AttemptCause, AttemptOutcome, AttemptRole, BoardTask, Tasks, Usage, UsageTotal

REASON_CHARS_KEPT = 300
"""Limits how many characters of a reason the record of an attempt keeps.

The task's ``reasons`` and the log keep the full text.
"""


class AttemptReport(Inputs, frozen=True):
    """Holds an agent's report about its attempt at a task."""

    number: Count
    """The attempt's number, from 1: ``Tasks.Entries[task].Claims`` as it was right after your claim. A review has the
    number of the attempt that it reviewed."""
    base: str = ""
    """The full git hash of the commit on which the attempt began. Empty means unknown."""
    merges: Count = 0
    """How many tasks in ``Tasks.Entries`` were finished when the attempt began. Count those that were ``MERGED``,
    ``DROPPED``, or ``ACCEPTED`` without a commit."""
    wrote: bool = True
    """False if the agent has changed nothing. An agent that has is an author, and may not review the task."""
    usage: UsageReport = UsageReport()
    """The usage of the whole attempt, including what its heartbeats have reported."""
    transcript: str = ""
    """The plain SHA-256 of the agent's raw output, as ``sha256-`` and 64 lower-case hex digits. Empty means none."""
    messages: Count | None = None
    """The ``Number`` of the last of ``Tasks.Entries[task].Messages`` that the agent has received, or 0 for none. A
    submission is refused if there is a later message, unless this is null."""
    kind: OptionalWord = ""
    """Your name for the agent's program, such as ``claude``. Empty means unknown."""

    def __post_init__(self) -> None:
        if self.base:
            check_commit_hashes("base", self.base)
        if self.transcript:
            check_hashes("transcript", self.transcript)


# --- ending the attempt that has the claim ----------------------------------------------------------------------------


@guard
def attempt_current(c: Context[HasAttemptReport]) -> Verdict:
    """Reads the claim; refuses a report about an earlier attempt, or about another agent's attempt."""
    report, task = c.inputs.attempt, c.regions.tasks.entries.get(c.inputs.task)
    if report is not None and task is not None and (report.number, c.principal) != (task.claims, task.owner):
        return refused(
            f"attempt {report.number} at task {c.inputs.task} is not one that you have now; "
            "report it with TASK_ATTEMPT_RECORDED"
        )
    return passed("it is about the present attempt")


def build_attempt_record(c: Context[HasTask], outcome: str, *, cause: str = "", reason: str = "") -> Attempt:
    """Build the record of an attempt that ends now with ``outcome``.

    The attempt is the one that is running on the task named in the proposal.
    """
    task = get_proposal_task(c)
    return Attempt(
        number=task.claims,
        role="work",
        agent=task.agent,
        owner=task.owner,
        outcome=outcome,
        started_ms=task.since_ms,
        ended_ms=c.now_ms,
        cause=cause,
        reason=reason[:REASON_CHARS_KEPT],
        usage=task.so_far or Usage(),
    )


def record_ended_attempt(c: Context[HasTask], task: BoardTask, attempt: Attempt, report: AttemptReport | None) -> Tasks:
    """Add the record ``attempt`` to ``task``, and return the board with that task stored under the id named in the
    proposal.

    The agent's ``report``, if there is one, completes the record. Any usage that no heartbeat has reported yet is added
    to the totals.
    """
    if report is not None:
        attempt = _apply_attempt_report(attempt, report)
        task = mark_messages_read(task, report.messages or 0)
    unreported = replace(budgets.total_of(attempt), usage=budgets.growth(task.so_far or Usage(), attempt.usage))
    ended = replace(task, attempts=append_attempt(task, attempt), so_far=UNSET, request=UNSET)
    return store_task_with_added_usage(c, ended, unreported, c.now_ms)


def store_task_and_interrupt_attempt(c: Context[HasTask], task: BoardTask, reason: str) -> Tasks:
    """Store ``task`` under the id named in the proposal, and return the updated board.

    If the task was claimed, also record that its running attempt was stopped for ``reason``.
    """
    before = get_proposal_task(c)
    if before.state != "CLAIMED":
        return store_proposal_task(c, task)
    attempt = build_attempt_record(c, "interrupted", cause="stopped", reason=reason)
    return record_ended_attempt(c, replace(task, authors=collect_task_authors(before)), attempt, None)


# --- reviews and late reports -----------------------------------------------------------------------------------------


@inputs
class PastAttempt(Inputs, frozen=True):
    """Reports a review, or an attempt whose claim has already ended."""

    task: str
    """The id of the task: a key of ``Tasks.Entries``."""
    role: str
    """What the agent was run for: ``work`` or ``review``. If the work is already recorded as interrupted, only
    ``attempt`` and ``cause`` update that record."""
    agent: Word
    """The name that the agent chooses for itself."""
    outcome: str
    """How the attempt ended: ``submitted`` (for a review, a verdict was given), ``failed``, ``blocked``, ``question``,
    ``unavailable``, ``interrupted`` or ``conflict``."""
    started_ms: Amount
    """When the attempt began by your clock, in milliseconds since 1970."""
    attempt: AttemptReport
    """The agent's report. Its ``number`` must name a claim that has ended, and for ``work`` one of your own."""
    cause: str = ""
    """Why the agent was unavailable or interrupted: ``login``, ``limit``, ``outage``, ``machine``, ``unknown``,
    ``stopped``, ``sleep``, ``lease``, ``budget`` or ``pause``. Empty means none."""
    reason: OptionalText = ""
    """Why the attempt ended, as free text. The state keeps the first 300 characters."""

    def __post_init__(self) -> None:
        check_member("role", self.role, AttemptRole)
        check_member("outcome", self.outcome, AttemptOutcome)
        if self.cause:
            check_member("cause", self.cause, AttemptCause)


@guard
def attempt_past(c: Context[PastAttempt]) -> Verdict:
    """Reads the task; refuses an attempt that still has its claim, that never began, or that was another agent's."""
    sent, task = c.inputs, c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return refuse_unknown_task(sent.task)
    number = sent.attempt.number
    if not 0 < number <= task.claims - (task.state == "CLAIMED"):
        return refused(f"attempt {number} at task {sent.task} has not ended; end it with TASK_DONE or TASK_RETURNED")
    if sent.role == "work":
        recorded = _find_work_attempt(task, number)
        if not (recorded.owner == c.principal if recorded else task.is_written_by(c.principal)):
            return refused(f"attempt {number} at task {sent.task} was not yours; report only your own")
        if recorded and recorded.outcome != "interrupted":
            return refused(f"attempt {number} at task {sent.task} is already recorded as {recorded.outcome}")
    return passed(f"attempt {number} has ended")


@effect
def record_attempt(c: Context[PastAttempt]) -> Mapping[str, Any]:
    """Add the record of a review, or complete the record of an interrupted attempt, and add the reported usage.

    A worker that has changed something counts as an author of the task, however its claim has ended.
    """
    task, sent, report = get_proposal_task(c), c.inputs, c.inputs.attempt
    if sent.role == "work" and report.wrote:
        task = replace(task, authors={c.principal: report.number, **(task.authors or {})})
    recorded = _find_work_attempt(task, report.number) if sent.role == "work" else None
    if recorded:
        attempt = _apply_attempt_report(replace(recorded, cause=sent.cause or recorded.cause), report)
        records, more = replace_attempt(task, recorded, attempt), _compute_usage_correction(recorded, attempt)
    else:
        attempt = Attempt(
            number=report.number,
            role=sent.role,
            agent=sent.agent,
            owner=c.principal,
            outcome=sent.outcome,
            started_ms=sent.started_ms,
            ended_ms=c.now_ms,
            cause=sent.cause,
            reason=sent.reason[:REASON_CHARS_KEPT],
        )
        attempt = _apply_attempt_report(attempt, report)
        records, more = append_attempt(task, attempt), budgets.total_of(attempt)
    return {"tasks": store_task_with_added_usage(c, replace(task, attempts=records), more, attempt.ended_ms)}


def _compute_usage_correction(old: Attempt, new: Attempt) -> UsageTotal:
    """Return the amount to add to the usage totals when an attempt's record is corrected from ``old`` to ``new``."""
    before, after = budgets.total_of(old), budgets.total_of(new)
    return UsageTotal(
        budgets.growth(old.usage, new.usage),
        without_tokens=after.without_tokens - before.without_tokens,
        without_cost=after.without_cost - before.without_cost,
    )


# --- a task's list of records -----------------------------------------------------------------------------------------


def append_attempt(task: BoardTask, attempt: Attempt) -> tuple[Attempt, ...]:
    """Return the task's attempt records with ``attempt`` appended.

    The oldest records are dropped if there are too many.
    """
    return (*(task.attempts or ()), attempt)[-limits.ATTEMPTS_KEPT :]


def replace_attempt(task: BoardTask, old: Attempt, new: Attempt) -> tuple[Attempt, ...]:
    """Return the task's attempt records, with the record ``old`` replaced by ``new``."""
    return tuple(new if each is old else each for each in task.attempts or ())


def revise_submitting_attempt_outcome(task: BoardTask, outcome: str, reason: str) -> tuple[Attempt, ...] | UnsetType:
    """Change the outcome of the attempt that made the task's submission, after that submission was turned down.

    Return all attempt records of the task, in which that attempt has the given ``outcome`` and ``reason``.
    """
    last = task.ended_claim
    if last is None or last.outcome != "submitted":
        return task.attempts
    return replace_attempt(task, last, replace(last, outcome=outcome, reason=reason[:REASON_CHARS_KEPT]))


def _find_work_attempt(task: BoardTask, number: int) -> Attempt | None:
    return next((each for each in task.attempts or () if (each.role, each.number) == ("work", number)), None)


def _apply_attempt_report(attempt: Attempt, report: AttemptReport) -> Attempt:
    used = budgets.larger(attempt.usage, report.usage.usage)
    return replace(
        attempt, base=report.base, merges=report.merges, usage=used, transcript=report.transcript, kind=report.kind
    )
