"""Attempts: how each run of an agent on a task ended, and what that means for the task. Statechart 5 adds these rules.

    outcome       the task is then                                  costs a try
    submitted     DONE, or ACCEPTED if no approval is needed        no
    failed        OPEN, or STUCK after its last try                 yes
    blocked       OPEN, and waits for merges or for named tasks     no
    question      STUCK until a person answers                      no
    unavailable   OPEN                                              no
    interrupted   OPEN                                              only if its lease is lost again and again
    conflict      OPEN                                              no

Everybody who claimed a task counts as one of its authors, unless they report that they changed nothing. Since
statechart 6, giving it back without any report says the same: that is all that older programs can say, while the agents
that SWOOSH starts always report. An author may not judge the task, unless they are an operator.

What an attempt uses is added to the task, the day and the project as it is reported: with heartbeats, and at its end.
A task that has spent its budget is STUCK whenever it would otherwise be OPEN.

This is the same region as tasks.py. Each effect here wraps the released one, which older log entries still need.
The helpers of tasks.py keep their released names, so this file uses some that begin with an underscore.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Annotated, Any

import msgspec
from msgspec import UNSET, Meta, UnsetType
from msgspec.structs import replace

from swoosh import budgets, limits
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.guards import signed_by_operator
from swoosh.hashing import is_hex
from swoosh.inputs import Count, Inputs, OptionalText, Text, Word, check_hashes, check_member
from swoosh.regions import plans, tasks
from swoosh.state import (
    AnsweredQuestion,
    Attempt,
    AttemptCause,
    AttemptOutcome,
    AttemptRole,
    BoardTask,
    LineComment,
    PastVerdict,
    TaskRules,
    Usage,
    UsageTotal,
    Wait,
    WaitCause,
)

NOTES_MAX = 16
"""How many holds, and how many remarks, a submission may have."""
REASON_CHARS_KEPT = 300
"""Of the reason in the record of an attempt. The task's ``reasons`` and the log have all of it."""
LOST_LEASES_FREE = 2
"""How often in a row a task may lose its agent before that costs a try. The task itself may be what crashes it."""
SIGNATURE_DIGITS = 128
QUOTE_CHARS_MAX = 1_000
PLAN_HOLD = "it proposes a plan, and none of its tasks begins before you accept it"

Amount = Annotated[int, Meta(ge=0, le=limits.INTEGER_MAX)]
Notes = Annotated[tuple[Text, ...], Meta(max_length=NOTES_MAX)]
_RETURNS = ("failed", "blocked", "question", "unavailable", "interrupted")
_WAITS = ("blocked", "question", "unavailable")

# --- what is sent -----------------------------------------------------------------------------------------------------


class UsageReport(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """See ``Usage``. A figure that is left out is unknown."""

    input_tokens: Amount | None = None
    output_tokens: Amount | None = None
    cached_tokens: Amount | None = None
    cost_micros: Amount | None = None

    @property
    def usage(self) -> Usage:
        """The same figures, as the state keeps them."""
        return Usage(**msgspec.structs.asdict(self))


class AttemptReport(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """What an agent says about its attempt; see ``Attempt``. ``wrote`` is false if it changed nothing.

    ``messages`` is how many of the task's messages it has had. An agent that leaves it out may submit with unread ones.
    """

    number: Count
    base: str = ""
    merges: Count = 0
    wrote: bool = True
    usage: UsageReport = UsageReport()
    transcript: str = ""
    messages: Count | None = None
    kind: plans.Short = ""

    def __post_init__(self) -> None:
        if self.base:
            tasks.check_commit("base", self.base)
        if self.transcript:
            check_hashes("transcript", self.transcript)


@inputs
class Heartbeat(tasks.TaskLease, frozen=True):
    """Extends a claim. It may say how the work goes, what the attempt has used, and how many messages it has had.

    ``withdraws`` says that the agent no longer waits for an answer to its request.
    """

    usage: UsageReport = UsageReport()
    messages: Count = 0
    withdraws: bool = False


@inputs
class TaskSubmission(tasks.TaskWork, frozen=True):
    """A commit and its branch, or else the address of a result that is not in the repository.

    ``holds`` says why only a person may approve it, and ``remarks`` what a reviewer should look at. ``signature`` goes
    into the receipt of its merge. The ``proposal`` is the plan for a goal.
    """

    holds: Notes = ()
    remarks: Notes = ()
    attempt: AttemptReport | None = None
    signature: str = ""
    proposal: plans.Proposal = ()

    def __post_init__(self) -> None:
        super().__post_init__()
        _check_signature(self.signature)


class NewComment(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """See ``LineComment``."""

    file: Text
    line: Count
    text: Text
    quote: Annotated[str, Meta(max_length=QUOTE_CHARS_MAX)] = ""
    removed: bool = False


@inputs
class SignedVerdict(tasks.TaskVerdict, frozen=True):
    """``approve`` or ``reject`` for exactly this commit (or evidence); a rejection says why.

    The ``signature`` of an approval goes into the receipt of the merge. The ``comments`` of a rejection go to the next
    attempt. The approval of a proposed plan adds its tasks, or in their place the ``tasks`` that an operator sends.
    """

    signature: str = ""
    tasks: plans.Proposal = ()
    comments: Annotated[tuple[NewComment, ...], Meta(max_length=limits.COMMENTS_MAX)] = ()

    def __post_init__(self) -> None:
        super().__post_init__()
        if self.comments and self.verdict != tasks.REJECT:
            raise ValueError("comments: send them with a rejection, since no agent reads those of an approval")
        _check_signature(self.signature)


@inputs
class AttemptEnd(tasks.TaskReturn, frozen=True):
    """Why a task is given back. Without an ``outcome``, the attempt has failed if ``failed``, and was else interrupted.

    A blocked attempt may name the tasks that it ``needs``. ``until_merges`` and ``until_ms`` are those of ``Wait``.
    """

    outcome: str = ""
    cause: str = ""
    needs: Annotated[tuple[str, ...], Meta(max_length=tasks.AFTER_MAX)] = ()
    until_merges: Count = 0
    until_ms: Amount = 0
    attempt: AttemptReport | None = None

    def __post_init__(self) -> None:
        if self.outcome and self.outcome not in _RETURNS:
            raise ValueError(f"outcome: expected one of {', '.join(_RETURNS)}, got {self.outcome[:40]!r}")
        if self.failed and self.outcome not in ("", "failed"):
            raise ValueError(f"failed: leave it out if the outcome is {self.outcome}")
        if self.cause:
            check_member("cause", self.cause, AttemptCause)
        tasks.check_ids("needs", *self.needs)


@inputs
class PastAttempt(Inputs, frozen=True):
    """A review, or an attempt whose claim has already ended; see ``Attempt``."""

    task: str
    role: str
    agent: Word
    outcome: str
    started_ms: Amount
    attempt: AttemptReport
    cause: str = ""
    reason: OptionalText = ""

    def __post_init__(self) -> None:
        check_member("role", self.role, AttemptRole)
        check_member("outcome", self.outcome, AttemptOutcome)
        if self.cause:
            check_member("cause", self.cause, AttemptCause)


@inputs
class TaskSetback(tasks.TaskReopening, frozen=True):
    """Why a task is open again. With ``commit``, only while that commit is accepted and not merged.

    ``failed`` counts it among the failures. ``conflict`` says that the commit no longer merges, which is no failure,
    and ``files`` where. ``fails_with`` is a merged task together with which it fails, although it passes alone.
    """

    conflict: bool = False
    files: Annotated[tuple[Text, ...], Meta(max_length=limits.CONFLICTS_KEPT)] = ()
    fails_with: str = ""

    def __post_init__(self) -> None:
        super().__post_init__()
        if self.conflict and (self.failed or not self.commit):
            raise ValueError("conflict: name the commit that conflicts, and leave out failed")
        if self.files and not self.conflict:
            raise ValueError("files: name them only together with conflict")
        if self.fails_with and not self.failed:
            raise ValueError("fails_with: name it only together with failed")
        if self.fails_with:
            tasks.check_ids("fails_with", self.fails_with)


@inputs
class TaskAnswer(Inputs, frozen=True):
    """The answer to the question that a task waits for. With ``for_all``, the agents of every task get it."""

    task: str
    answer: Text
    for_all: bool = False


class ProjectAnswer(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """An answer that applies to every task."""

    question: OptionalText
    answer: Text


@inputs
class RuleChanges(Inputs, frozen=True):
    """Rules that ``TASKS_CONFIGURED`` does not know; see ``TaskRules``. One that is left out stays as it is.

    Agents may add any number of tasks if ``follow_ups`` is null.
    """

    follow_ups: Count | UnsetType | None = UNSET
    answers: Annotated[tuple[ProjectAnswer, ...], Meta(max_length=limits.ANSWERS_KEPT)] | UnsetType = UNSET
    setup: OptionalText | UnsetType = UNSET
    protected: Annotated[tuple[Text, ...], Meta(max_length=limits.PROTECTED_PATHS_MAX)] | UnsetType = UNSET
    caches: Annotated[tuple[Text, ...], Meta(max_length=limits.CACHES_MAX)] | UnsetType = UNSET

    def __post_init__(self) -> None:
        for path in self.caches or ():
            if {"", ".", "..", ".git"} & set(path.lower().split("/")):
                raise ValueError(f"caches: expected a folder inside the repository, such as .cache, got {path[:80]!r}")


def _check_signature(text: str) -> None:
    if text and not is_hex(text, SIGNATURE_DIGITS):
        raise ValueError(f"signature: expected {SIGNATURE_DIGITS} lower-case hex digits, or leave it out")


# --- rules ------------------------------------------------------------------------------------------------------------


@effect
def set_task_rules_v2(c: Context) -> Mapping[str, Any]:
    """Change the five rules that this step knows, and keep the others. Tasks keep the verdicts they have."""
    return _with_rules(c, replace(c.regions.tasks.rules, **msgspec.structs.asdict(c.inputs)))


@effect
def change_task_rules(c: Context) -> Mapping[str, Any]:
    """Change the rules that are named. An empty one is removed."""
    sent = msgspec.structs.asdict(c.inputs)
    changes = {name: UNSET if value in (None, "", ()) else value for name, value in sent.items() if value is not UNSET}
    if c.inputs.answers:
        changes["answers"] = tuple(_for_all(each.question, each.answer) for each in c.inputs.answers)
    return _with_rules(c, replace(c.regions.tasks.rules, **changes))


def _for_all(question: str, answer: str) -> AnsweredQuestion:
    return AnsweredQuestion(question[:REASON_CHARS_KEPT], answer)


def _with_rules(c: Context, rules: TaskRules) -> Mapping[str, Any]:
    """The board with other rules. With other commands, the running check and the target's failure no longer count."""
    board = c.regions.tasks
    if board.queue and rules.check_hash != board.rules.check_hash:
        board = replace(board, queue=replace(board.queue, running=None, target_failure=""))
    return {"tasks": replace(board, rules=rules)}


@effect
def revise_tasks(c: Context) -> Mapping[str, Any]:
    """Change the tasks as each revision says."""
    board = c.regions.tasks
    revised = ((each.id, plans.revised(board.entries[each.id], each, c.now_ms)) for each in c.inputs.tasks)
    return tasks._put(c, ((name, within_budget(board.rules, task, c.now_ms)) for name, task in revised))


# --- work -------------------------------------------------------------------------------------------------------------


@effect
def take_task_v2(c: Context) -> Mapping[str, Any]:
    """Record the claim, and its owner as an author. What the task waited for is over."""
    task = _task(c)
    authors = {c.principal: task.claims + 1, **(task.authors or {})}
    return amended(c, tasks.take_task(c), authors=authors, wait=UNSET, holds=UNSET, remarks=UNSET)


@effect
def extend_claim_v2(c: Context) -> Mapping[str, Any]:
    """Extend the claim from now, and record how the work goes and what it has used."""
    task = _task(c)
    before = task.so_far or Usage()
    so_far = budgets.larger(before, c.inputs.usage.usage)
    renewed = amended(c, tasks.extend_claim(c), messages_read=_messages_read(task, c.inputs.messages))
    if c.inputs.withdraws and task.open_request:
        renewed = amended(c, renewed, request=replace(task.open_request, withdrawn=True))
    if so_far == before:
        return renewed
    return _charged(c, amended(c, renewed, so_far=so_far), UsageTotal(budgets.growth(before, so_far)))


@guard
def attempt_current(c: Context) -> Verdict:
    """Reads the claim; refuses a report about an earlier attempt, or about another agent's attempt."""
    report, task = c.inputs.attempt, c.regions.tasks.entries.get(c.inputs.task)
    if report is not None and task is not None and (report.number, c.principal) != (task.claims, task.owner):
        return refused(
            f"attempt {report.number} at task {c.inputs.task} is not one that you have now; "
            "report it with TASK_ATTEMPT_RECORDED"
        )
    return passed("it is about the present attempt")


@effect
def finish_task_v2(c: Context) -> Mapping[str, Any]:
    """Record the submission and its attempt. One that is held awaits a person, also if no approval is needed. So does
    a proposed plan, unless its goal accepts it unreviewed."""
    sent, goal = c.inputs, _task(c).goal
    awaits_plan_review = goal and sent.proposal and not goal.auto_accept
    holds = (PLAN_HOLD, *sent.holds) if awaits_plan_review else sent.holds
    state = {"state": "DONE" if holds else "ACCEPTED"} if holds or sent.proposal else {}
    notes = {"holds": holds or UNSET, "remarks": sent.remarks or UNSET, "signature": sent.signature or UNSET}
    finished = amended(c, tasks.finish_task(c), checks=UNSET, check_failure=UNSET, **notes, **state)
    board = _ended(c, finished, _present_attempt(c, "submitted", "", "", sent.attempt), sent.attempt)["tasks"]
    return {"tasks": plans.with_proposal(board, sent.task, sent.proposal, c.now_ms)}


@effect
def return_task_v2(c: Context) -> Mapping[str, Any]:
    """Record the attempt, and open the task again, or let it wait for a person."""
    task, sent = _task(c), c.inputs
    outcome, cause = _ending(c)
    attempt = _present_attempt(c, outcome, cause, sent.reason, sent.attempt)
    changes: dict[str, Any] = {"authors": _authors(c)}
    if outcome in _WAITS:
        changes["wait"] = Wait(outcome, sent.reason, sent.until_merges, sent.until_ms)
    if outcome == "blocked":
        changes["after"] = _dependencies(c)
    if outcome == "question":
        changes |= {"state": "STUCK", "reasons": task.reasons}
    failed = outcome == "failed" or _lost_leases(_appended(task, attempt)) > LOST_LEASES_FREE
    return _ended(c, amended(c, tasks._reopened(c, failed=failed), **changes), attempt, sent.attempt)


def given_back(c: Context) -> Mapping[str, Any]:
    """The board after an attempt has ended without a submission. An agent that simply gives the task back, and reports
    neither work nor a failure, has changed nothing."""
    task, sent = _task(c), c.inputs
    has_reported = sent.attempt or sent.outcome or sent.failed or task.so_far
    if c.principal == task.owner and c.principal in (task.authors or ()) and not has_reported:
        c = c._replace(inputs=replace(sent, attempt=AttemptReport(task.claims, wrote=False)))
    return return_task_v2(c)


def cut_short(c: Context, changed: Mapping[str, Any], reason: str) -> Mapping[str, Any]:
    """The result of a step that takes a task from its agent, if it has one, with the record of that attempt."""
    if _task(c).state != "CLAIMED":
        return changed
    attempt = _present_attempt(c, "interrupted", "stopped", reason, None)
    return _ended(c, amended(c, changed, authors=with_owner(_task(c))), attempt, None)


def _ending(c: Context) -> tuple[str, str]:
    """Outcome and cause of the attempt that ends now. Only its owner and operators are believed."""
    sent, is_owner = c.inputs, c.principal == _task(c).owner
    if not is_owner and not signed_by_operator(c):
        return "interrupted", "lease"
    outcome = sent.outcome or ("failed" if sent.failed else "interrupted")
    return outcome, sent.cause or ("stopped" if outcome == "interrupted" and not is_owner else "")


def _lost_leases(attempts: tuple[Attempt, ...]) -> int:
    """How many of the latest attempts in a row have lost their lease."""
    lost = [(each.outcome, each.cause) == ("interrupted", "lease") for each in attempts if each.role == "work"]
    return next((count for count, is_lost in enumerate(reversed(lost)) if not is_lost), len(lost))


def _dependencies(c: Context) -> tuple[str, ...]:
    """The task's dependencies, and those that its attempt needs. Unknown tasks and circles are left out."""
    board, after = c.regions.tasks.entries, _task(c).after
    for name in c.inputs.needs:
        if name in board and name not in after and not depends_on(board, name, c.inputs.task):
            after = (*after, name)
    return after[: limits.DEPENDENCIES_MAX]


def depends_on(board: Mapping[str, BoardTask], name: str, other: str) -> bool:
    """Whether the task ``name`` is ``other``, or comes after it, directly or through further tasks."""
    found, waiting = {name}, [name]
    while waiting:
        for each in board[waiting.pop()].after:
            if each not in found:
                found.add(each)
                waiting.append(each)
    return other in found


@guard
def attempt_past(c: Context) -> Verdict:
    """Reads the task; refuses an attempt that still has its claim, that never began, or that was another agent's."""
    sent, task = c.inputs, c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return tasks._no_task(sent.task)
    number = sent.attempt.number
    if not 0 < number <= task.claims - (task.state == "CLAIMED"):
        return refused(f"attempt {number} at task {sent.task} has not ended; end it with TASK_DONE or TASK_RETURNED")
    if sent.role == "work":
        known = _work_attempt(task, number)
        if not (known.owner == c.principal if known else task.is_written_by(c.principal)):
            return refused(f"attempt {number} at task {sent.task} was not yours; report only your own")
        if known and known.outcome != "interrupted":
            return refused(f"attempt {number} at task {sent.task} is already recorded as {known.outcome}")
    return passed(f"attempt {number} has ended")


@effect
def record_attempt(c: Context) -> Mapping[str, Any]:
    """Add the record of a review, or complete that of an attempt which was interrupted."""
    task, sent = _task(c), c.inputs
    ended = Attempt(
        sent.attempt.number, sent.role, sent.agent, c.principal, sent.outcome, sent.started_ms, c.now_ms,
        sent.cause, sent.reason[:REASON_CHARS_KEPT],
    )  # fmt: skip
    known = _work_attempt(task, ended.number) if sent.role == "work" else None
    if known is None:
        attempt = _reported(ended, sent.attempt)
        attempts, more = _appended(task, attempt), budgets.total_of(attempt)
    else:
        attempt = _reported(replace(known, cause=sent.cause or known.cause), sent.attempt)
        attempts, more = _replaced(task, known, attempt), _correction(known, attempt)
    return _charged(c, tasks._put(c, [(sent.task, replace(task, attempts=attempts))]), more, attempt.ended_ms)


@effect
def record_attempt_v2(c: Context) -> Mapping[str, Any]:
    """Add the record of a review, or complete that of an attempt which was interrupted. If that attempt has changed
    something, its agent is an author, however its claim has ended."""
    sent, recorded = c.inputs, record_attempt(c)
    if sent.role != "work" or not sent.attempt.wrote:
        return recorded
    return amended(c, recorded, authors={c.principal: sent.attempt.number, **(_task(c).authors or {})})


def _correction(old: Attempt, new: Attempt) -> UsageTotal:
    """What to add to totals that count an attempt as ``old``, so that they count it as ``new``."""
    before, after = budgets.total_of(old), budgets.total_of(new)
    return UsageTotal(
        budgets.growth(old.usage, new.usage),
        without_tokens=after.without_tokens - before.without_tokens,
        without_cost=after.without_cost - before.without_cost,
    )


# --- questions --------------------------------------------------------------------------------------------------------


@guard
def question_asked(c: Context) -> Verdict:
    """Reads the task; refuses unless it is waiting for an answer."""
    name, task = c.inputs.task, c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return tasks._no_task(name)
    if task.state != "STUCK" or not task.wait or task.wait.outcome != "question":
        return refused(f"task {name} is {task.state} and waits for no answer; `swoosh task show {name}` says more")
    return passed(f"task {name} waits for an answer")


@effect
def answer_question(c: Context) -> Mapping[str, Any]:
    """Keep question and answer for the next attempts, and open the task. Its failures stay as they are."""
    board = answered(c, c.inputs.answer)["tasks"]
    if c.inputs.for_all:
        last = board.entries[c.inputs.task].answers[-1]
        shared = (*(board.rules.answers or ()), _for_all(last.question, last.answer))
        board = replace(board, rules=replace(board.rules, answers=shared[-limits.ANSWERS_KEPT :]))
    return {"tasks": board}


def answered(c: Context, answer: str) -> Mapping[str, Any]:
    """The board after the question for which the task waits has got this answer."""
    task = _task(c)
    answers = (*(task.answers or ()), AnsweredQuestion(task.wait.reason if task.wait else "", answer))
    return amended(c, tasks._changed(c, state="OPEN", wait=UNSET), answers=answers[-limits.ANSWERS_KEPT :])


# --- verdicts and merges ----------------------------------------------------------------------------------------------


@guard
def judged_by_no_author(c: Context) -> Verdict:
    """Reads the task's authors; refuses a verdict from the agent of an earlier attempt, unless an operator signs."""
    task = c.regions.tasks.entries.get(c.inputs.task)
    if task is not None and task.owner != c.principal and task.is_written_by(c.principal) and not signed_by_operator(c):
        return refused(f"you wrote part of the work on task {c.inputs.task}; another agent or a person must judge it")
    return passed("no earlier author judges the work")


@effect
def judge_task_v3(c: Context) -> Mapping[str, Any]:
    """Record the verdict. A rejection fails the attempt. Only an operator's approval accepts a held submission."""
    task = _task(c)
    judged = amended(c, tasks.judge_task_v2(c), past_verdicts=verdicts_with(c, c.inputs.verdict, c.principal))
    if c.inputs.verdict == tasks.REJECT:
        if task.goal and signed_by_operator(c):  # asking for another plan is an ordinary part of planning
            judged = amended(c, judged, state="OPEN", failures=task.failures)
        return amended(c, judged, attempts=set_back(task, "failed", c.inputs.reason), authors=with_owner(task))
    verdicts = dict(judged["tasks"].entries[c.inputs.task].verdicts)
    verdicts[c.principal] = replace(verdicts[c.principal], signature=c.inputs.signature or UNSET)
    held = {"state": "DONE", "since_ms": task.since_ms} if task.holds and not signed_by_operator(c) else {}
    board = amended(c, judged, verdicts=verdicts, **held)["tasks"]
    if c.inputs.tasks:
        return {"tasks": plans.with_proposal(board, c.inputs.task, c.inputs.tasks, c.now_ms)}
    return {"tasks": plans.with_plan_added(board, c.inputs.task, c.now_ms)}


def verdicts_with(c: Context, verdict: str, by: str) -> tuple[PastVerdict, ...]:
    """The task's verdicts, with the one that is given now."""
    task, sent = _task(c), c.inputs
    comments = tuple(LineComment(**msgspec.structs.asdict(each)) for each in sent.comments)
    given = PastVerdict(task.claims, sent.commit, by, verdict, c.now_ms, sent.reason, comments)
    return (*(task.past_verdicts or ()), given)[-limits.VERDICTS_KEPT :]


@effect
def reopen_task_v2(c: Context) -> Mapping[str, Any]:
    """Open the task again. A conflict leaves its failures as they are. Tasks that fail together name each other.
    An operator who opens a stuck or finished task that has spent its budget gives it a new one.

    The other task is not among what a caller must have seen, because a name is added to it whatever its state is.
    """
    task, sent = _task(c), c.inputs
    authors = with_owner(task) or UNSET
    if sent.conflict:
        attempts, wait = set_back(task, "conflict", sent.reason), Wait("conflict", sent.reason)
        opened = tasks._reopened(c, failed=False)
        return amended(c, opened, attempts=attempts, authors=authors, wait=wait, conflicts=sent.files or UNSET)
    attempts = set_back(task, "failed", sent.reason) if sent.failed else task.attempts
    is_retried = (task.state == "STUCK" or task.is_finished) and signed_by_operator(c) and not sent.failed
    renews = is_retried and budgets.task_spent(c.regions.tasks.rules, task)
    start = task.used.usage if task.used and renews else task.budget_start
    opened = amended(c, tasks.reopen_task(c), attempts=attempts, authors=authors, wait=UNSET, budget_start=start)
    board = opened["tasks"].entries
    if sent.fails_with not in board or sent.fails_with == sent.task:
        return opened
    pairs = (sent.task, sent.fails_with), (sent.fails_with, sent.task)
    return tasks._put(c, [(name, _failing_with(board[name], other)) for name, other in pairs])


def _failing_with(task: BoardTask, other: str) -> BoardTask:
    return replace(task, fails_with=latest(task.fails_with or (), [other], limits.CONFLICTS_KEPT))


# --- usage ------------------------------------------------------------------------------------------------------------


def within_budget(rules: TaskRules, task: BoardTask, now_ms: int) -> BoardTask:
    """The task as it is, unless it is open and has spent its budget. Then it waits for a person."""
    if task.state == "OPEN" and (spent := budgets.task_spent(rules, task)):
        return replace(task, state="STUCK", wait=Wait(WaitCause.BUDGET.value, spent), since_ms=now_ms)
    return task


def _ended(c: Context, changed: Mapping[str, Any], attempt: Attempt, report: AttemptReport | None) -> Mapping[str, Any]:
    """The result of a step that ends the present attempt, with its record and what its heartbeats had not told."""
    task = _task(c)
    read = _messages_read(task, (report.messages or 0) if report else 0)
    recorded = amended(c, changed, attempts=_appended(task, attempt), so_far=UNSET, request=UNSET, messages_read=read)
    untold = budgets.growth(task.so_far or Usage(), attempt.usage)
    return _charged(c, recorded, replace(budgets.total_of(attempt), usage=untold))


def _charged(c: Context, changed: Mapping[str, Any], more: UsageTotal, at_ms: int | None = None) -> Mapping[str, Any]:
    """The result of a step, with ``more`` added to the task, to the project, and to the day of ``at_ms`` or today."""
    board = changed["tasks"]
    used = budgets.summed([board.entries[c.inputs.task].used or UsageTotal(), more])
    usage = budgets.with_use(board.usage, more, c.now_ms if at_ms is None else at_ms)
    return amended(c, {"tasks": replace(board, usage=usage)}, used=used)


# --- shared -----------------------------------------------------------------------------------------------------------


def latest(earlier: Iterable[str], new: Iterable[str], most: int) -> tuple[str, ...]:
    """The last ``most`` of these names, newest last. A name that comes again moves to the end."""
    newest_first = dict.fromkeys(reversed([*earlier, *new]))
    return tuple(reversed(newest_first))[-most:]


def _task(c: Context) -> BoardTask:
    return c.regions.tasks.entries[c.inputs.task]


def amended(c: Context, changed: Mapping[str, Any], **changes: Any) -> Mapping[str, Any]:
    """The result of another effect, with further changes to the same task, which is then held to its budget."""
    board = changed["tasks"]
    task = within_budget(board.rules, replace(board.entries[c.inputs.task], **changes), c.now_ms)
    return {"tasks": replace(board, entries=board.entries.update([(c.inputs.task, task)]))}


def _messages_read(task: BoardTask, reported: int) -> int | UnsetType:
    return max(task.messages_read or 0, min(reported, task.messages_sent)) or UNSET


def _present_attempt(c: Context, outcome: str, cause: str, reason: str, report: AttemptReport | None) -> Attempt:
    """The record of the attempt that has the claim and ends now."""
    task = _task(c)
    ended = Attempt(
        task.claims, "work", task.agent, task.owner, outcome, task.since_ms, c.now_ms, cause, reason[:REASON_CHARS_KEPT]
    )
    ended = replace(ended, usage=task.so_far or Usage())
    return ended if report is None else _reported(ended, report)


def _reported(attempt: Attempt, report: AttemptReport) -> Attempt:
    usage = budgets.larger(attempt.usage, report.usage.usage)
    return replace(
        attempt, base=report.base, merges=report.merges, usage=usage, transcript=report.transcript, kind=report.kind
    )


def _authors(c: Context) -> dict[str, int] | UnsetType:
    """The authors once the present attempt has ended. Its owner is none if it wrote nothing, now or earlier."""
    task, report = _task(c), c.inputs.attempt
    authors = with_owner(task)
    if report is not None and not report.wrote and authors[task.owner] == task.claims:
        del authors[task.owner]
    return authors or UNSET


def with_owner(task: BoardTask) -> dict[str, int]:
    """The authors, with the present owner among them. A claim from before statechart 5 did not record one."""
    owner = {task.owner: task.claims} if task.owner else {}
    return owner | (task.authors or {})


def _appended(task: BoardTask, attempt: Attempt) -> tuple[Attempt, ...]:
    return (*(task.attempts or ()), attempt)[-limits.ATTEMPTS_KEPT :]


def _work_attempt(task: BoardTask, number: int) -> Attempt | None:
    return next((each for each in task.attempts or () if (each.role, each.number) == ("work", number)), None)


def _replaced(task: BoardTask, old: Attempt, new: Attempt) -> tuple[Attempt, ...]:
    return tuple(new if each is old else each for each in task.attempts or ())


def set_back(task: BoardTask, outcome: str, reason: str) -> tuple[Attempt, ...] | UnsetType:
    """The attempts, after the submission of the latest one has been turned down."""
    last = _work_attempt(task, task.claims)
    if last is None or last.outcome != "submitted":
        return task.attempts
    return _replaced(task, last, replace(last, outcome=outcome, reason=reason[:REASON_CHARS_KEPT]))
