"""Holds the board's rules that statechart 8 was the last to name. Never edit them."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Annotated, Any

from msgspec import UNSET, Meta, UnsetType
from msgspec.structs import asdict, replace

from swoosh import briefs, budgets, limits
from swoosh.catalog import Context, retired
from swoosh.council_description import list_certified_members
from swoosh.hashing import is_commit
from swoosh.inputs import Count, Inputs, OptionalText, check_hashes, check_member
from swoosh.state import (
    Attempt,
    BoardTask,
    Brief,
    Criterion,
    CriterionResult,
    CriterionVerdict,
    Goal,
    TaskRules,
    Tasks,
    Usage,
    UsageTotal,
    Verification,
    Wait,
    WaitCause,
)

Amount = Annotated[int, Meta(ge=0, le=limits.INTEGER_MAX)]


class UsageReport(Inputs, frozen=True):
    """Reports what an attempt has used. ``Usage`` explains the fields. A figure that is left out is unknown."""

    input_tokens: Amount | None = None
    output_tokens: Amount | None = None
    cached_tokens: Amount | None = None
    cost_micros: Amount | None = None

    @property
    def usage(self) -> Usage:
        """Convert this report to the ``Usage`` that the state stores."""
        return Usage(**asdict(self))


OptionalWord = Annotated[str, Meta(max_length=limits.NAME_CHARS_MAX)]


def check_commit_hashes(what: str, *commits: str) -> None:
    """Check that each of ``commits`` is a full git commit hash.

    Raises:
        ValueError: A hash is invalid. The message names the first invalid hash.
    """
    for text in commits:
        if not is_commit(text):
            raise ValueError(f"{what}: expected the 40 or 64 lower-case hex digits of a commit, got {text[:80]!r}")


class AttemptReport(Inputs, frozen=True):
    """Holds an agent's report about its attempt at a task. ``Attempt`` explains most fields.

    ``wrote`` is false if the agent has changed nothing. ``messages`` is the number of the task's messages that the
    agent has received. If the agent leaves ``messages`` out, it may submit although there are unread messages.
    """

    number: Count
    base: str = ""
    merges: Count = 0
    wrote: bool = True
    usage: UsageReport = UsageReport()
    transcript: str = ""
    messages: Count | None = None
    kind: OptionalWord = ""

    def __post_init__(self) -> None:
        if self.base:
            check_commit_hashes("base", self.base)
        if self.transcript:
            check_hashes("transcript", self.transcript)


class CriterionResultInput(Inputs, frozen=True):
    """Answers the criterion ``id`` with ``met``, ``unmet`` or ``cannot_tell``, and says what was run or read."""

    id: str
    verdict: str
    evidence: Annotated[str, Meta(min_length=1, max_length=limits.CRITERION_EVIDENCE_CHARS_MAX)]

    def __post_init__(self) -> None:
        check_member("verdict", self.verdict, CriterionVerdict)


CriterionText = Annotated[str, Meta(min_length=1, max_length=limits.CRITERION_CHARS_MAX)]


TASK_ID_CHARS_MAX = 64


TASK_ID_CHARS = frozenset("abcdefghijklmnopqrstuvwxyz0123456789-")


def check_task_ids(what: str, *ids: str) -> None:
    """Check that each of ``ids`` is a valid task id.

    Task ids are restricted because they also serve as names of branches and folders.

    Raises:
        ValueError: An id is invalid. The message names the first invalid id.
    """
    for text in ids:
        if not (0 < len(text) <= TASK_ID_CHARS_MAX and TASK_ID_CHARS.issuperset(text) and text.strip("-") == text):
            raise ValueError(
                f"{what}: expected 1 to {TASK_ID_CHARS_MAX} of a-z, 0-9 and inner hyphens, got {text[:80]!r}"
            )


class CriterionInput(Inputs, frozen=True):
    """Proposes a criterion. ``Criterion`` explains the fields, but ``tasks`` are only those of the same plan."""

    id: str
    text: CriterionText
    quote: CriterionText
    tasks: Annotated[tuple[str, ...], Meta(max_length=limits.PROPOSED_TASKS_MAX)] = ()

    def __post_init__(self) -> None:
        check_task_ids("id", self.id)
        check_task_ids("tasks", *self.tasks)


@retired("inputs", until=8)
class BriefVerification(Inputs, frozen=True):
    """Reports how far ``commit`` meets a ``revision`` of the brief that ``task`` verifies.

    ``missed`` proposes criteria for what the brief asks for, the commit lacks, and no criterion covers.
    """

    task: str
    revision: Count
    commit: str
    results: tuple[CriterionResultInput, ...]
    missed: tuple[CriterionInput, ...] = ()
    note: OptionalText = ""
    attempt: AttemptReport | None = None

    def __post_init__(self) -> None:
        check_commit_hashes("commit", self.commit)


def find_signer_council_role(c: Context) -> str | UnsetType:
    """Return the signer's role in the council that works on the task board.

    Return UNSET if there is no such council, or if the signer is not a member.
    """
    members = list_certified_members(c.regions.council) if c.regions.council.board else ()
    return next((member.role for member in members if member.principal == c.principal), UNSET)


def replace_tasks(board: Tasks, tasks: Iterable[tuple[str, BoardTask]]) -> Tasks:
    """Return a copy of ``board`` in which each of ``tasks`` is stored under its id, replacing any task with the
    same id.
    """
    return replace(board, entries=board.entries.update(tasks))


def store_proposal_task(c: Context, task: BoardTask) -> Tasks:
    """Store ``task`` under the id in the proposal's input ``task``, and return the updated board."""
    return replace_tasks(c.regions.tasks, [(c.inputs.task, task)])


def mark_stuck_if_budget_spent(task: BoardTask, rules: TaskRules, now_ms: int) -> BoardTask:
    """Return ``task`` unchanged, unless it is open and has spent its budget.

    In that case, return a copy that is stuck, with the spent budget as the reason.
    """
    if task.state == "OPEN" and (spent := budgets.task_spent(rules, task)):
        return replace(task, state="STUCK", wait=Wait(WaitCause.BUDGET.value, spent), since_ms=now_ms)
    return task


def store_task_with_added_usage(c: Context, task: BoardTask, more: UsageTotal, used_at_ms: int) -> Tasks:
    """Add the usage ``more`` to ``task``, store the task under the id named in the proposal, and return the updated
    board.

    The usage is also added to the project's total, and to the day of ``used_at_ms``. An open task that has thereby
    spent its budget becomes stuck.
    """
    board = c.regions.tasks
    charged = replace(task, used=budgets.summed([task.used or UsageTotal(), more]))
    changed = store_proposal_task(c, mark_stuck_if_budget_spent(charged, board.rules, c.now_ms))
    return replace(changed, usage=budgets.with_use(board.usage, more, used_at_ms))


def _apply_attempt_report(attempt: Attempt, report: AttemptReport) -> Attempt:
    used = budgets.larger(attempt.usage, report.usage.usage)
    return replace(
        attempt, base=report.base, merges=report.merges, usage=used, transcript=report.transcript, kind=report.kind
    )


def mark_messages_read(task: BoardTask, reported: int) -> BoardTask:
    """Return a copy of ``task`` in which the first ``reported`` messages count as read.

    The number of read messages never decreases.
    """
    return replace(task, messages_read=max(task.messages_read or 0, min(reported, task.messages_sent)) or UNSET)


def append_attempt(task: BoardTask, attempt: Attempt) -> tuple[Attempt, ...]:
    """Return the task's attempt records with ``attempt`` appended.

    The oldest records are dropped if there are too many.
    """
    return (*(task.attempts or ()), attempt)[-limits.ATTEMPTS_KEPT :]


def record_ended_attempt(c: Context, task: BoardTask, attempt: Attempt, report: AttemptReport | None) -> Tasks:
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


def get_proposal_task(c: Context) -> BoardTask:
    """Return the task whose id is in the proposal's input ``task``, as it was before the transition.

    A guard must already have checked that the task exists.
    """
    return c.regions.tasks.entries[c.inputs.task]


REASON_CHARS_KEPT = 300


def build_attempt_record(c: Context, outcome: str, *, cause: str = "", reason: str = "") -> Attempt:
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


def _record_submission(c: Context, task: BoardTask) -> Tasks:
    role = find_signer_council_role(c)
    task = replace(task, commit="", note=c.inputs.note, expires_ms=0, verdicts={}, submitted_as=role)
    return record_ended_attempt(c, task, build_attempt_record(c, "submitted"), c.inputs.attempt)


def _convert_criteria(sent: Sequence[CriterionInput]) -> tuple[Criterion, ...]:
    return tuple(Criterion(**asdict(each)) for each in sent)


def clear_owner(task: BoardTask) -> BoardTask:
    """Return the task without its owner, and without the owner's lease and note."""
    return replace(task, owner="", agent="", expires_ms=0, note="")


def change_task_state(task: BoardTask, state: str, now_ms: int) -> BoardTask:
    """Return a copy of ``task`` that has been in ``state`` since ``now_ms``.

    Any recorded reason for a delayed merge is cleared.
    """
    return replace(task, state=state, since_ms=now_ms, delay="")


def open_for_next_round(task: BoardTask, rules: TaskRules, now_ms: int) -> BoardTask:
    """Return a brief or its verification as an open task with all its tries, since a new round is no failure."""
    opened = clear_owner(change_task_state(task, "OPEN", now_ms))
    return mark_stuck_if_budget_spent(replace(opened, failures=0, wait=UNSET, holds=UNSET), rules, now_ms)


def replace_brief(goal: BoardTask, brief: Brief) -> BoardTask:
    """Return a copy of the task ``goal`` that has this ``brief``."""
    return replace(goal, goal=replace(goal.goal or Goal(), brief=brief))


@retired("effect", until=8)
def record_verification(c: Context) -> Mapping[str, Any]:
    """Store the results with the brief, and finish the verification. If a criterion is unmet or was missed, open the
    brief for another plan, or ask a person if it has already been planned again three times."""
    sent, task = c.inputs, get_proposal_task(c)
    assert task.part_of, "verification_current has found its brief"
    board = _record_submission(
        c, replace(change_task_state(task, "ACCEPTED", c.now_ms), evidence=f"verified:{sent.commit}")
    )
    results, goal = tuple(CriterionResult(**asdict(each)) for each in sent.results), board.entries[task.part_of]
    verification = Verification(sent.commit, sent.revision, task.agent, results, _convert_criteria(sent.missed))
    brief = replace(briefs.get_brief(goal), verification=verification)
    if lacking := [*brief.unmet, *(each.id for each in sent.missed)]:
        goal = open_for_next_round(goal, board.rules, c.now_ms)
        if brief.failed_verifications >= limits.REPAIR_PLANS_MAX:
            question = (
                f"After {brief.failed_verifications} further plans, these criteria are still unmet: "
                f"{', '.join(lacking)}. What should the next plan do? To leave them unmet, drop this task."
            )
            goal = replace(goal, state="STUCK", wait=Wait("question", question))
        brief = replace(brief, failed_verifications=brief.failed_verifications + 1)
    return {"tasks": replace_tasks(board, [(task.part_of, replace_brief(goal, brief))])}
