"""Holds the board's rules that statechart 6 was the last to name. Never edit them."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from msgspec import UNSET, UnsetType
from msgspec.structs import asdict, replace

from swoosh import budgets, limits
from swoosh.catalog import Context, retired
from swoosh.guards import is_revoked, signed_by_operator
from swoosh.state import (
    PRIORITY_NORMAL,
    Attempt,
    BoardTask,
    EvidenceRun,
    Finding,
    LineComment,
    PastVerdict,
    ProposedTask,
    TaskRules,
    Tasks,
    Unpushed,
    Usage,
    UsageTotal,
    Wait,
    WaitCause,
)
from swoosh.state import Verdict as Review


def convert_drafts(drafts: Sequence[Any]) -> tuple[ProposedTask, ...]:
    """Return the drafts as a goal stores them."""
    return tuple(ProposedTask(**asdict(each)) for each in drafts)


def replace_tasks(board: Tasks, tasks: Iterable[tuple[str, BoardTask]]) -> Tasks:
    """Return the board with these tasks, each under its id."""
    return replace(board, entries=board.entries.update(tasks))


def replace_named_task(c: Context, task: BoardTask) -> Tasks:
    """Return the board with this task in the place of the one that the step names."""
    return replace_tasks(c.regions.tasks, [(c.inputs.task, task)])


def enforce_budget(task: BoardTask, rules: TaskRules, now_ms: int) -> BoardTask:
    """Return the task as it is, unless it is open and has spent its budget. Then it is stuck, and says why."""
    if task.state == "OPEN" and (spent := budgets.task_spent(rules, task)):
        return replace(task, state="STUCK", wait=Wait(WaitCause.BUDGET.value, spent), since_ms=now_ms)
    return task


def add_usage(c: Context, task: BoardTask, more: UsageTotal, used_at_ms: int) -> Tasks:
    """Return the board with ``task`` in the place of the named one, and with more usage.

    The usage is added to the task, to the project, and to the day of ``used_at_ms``. That may spend the task's budget.
    """
    board = c.regions.tasks
    charged = replace(task, used=budgets.summed([task.used or UsageTotal(), more]))
    changed = replace_named_task(c, enforce_budget(charged, board.rules, c.now_ms))
    return replace(changed, usage=budgets.with_use(board.usage, more, used_at_ms))


def _apply_report(attempt: Attempt, report: Any) -> Attempt:
    used = budgets.larger(attempt.usage, report.usage.usage)
    return replace(
        attempt, base=report.base, merges=report.merges, usage=used, transcript=report.transcript, kind=report.kind
    )


def mark_messages_read(task: BoardTask, reported: int) -> BoardTask:
    """Return the task after its agent has reported how many messages it has received. The number never falls."""
    return replace(task, messages_read=max(task.messages_read or 0, min(reported, task.messages_sent)) or UNSET)


def append_attempt(task: BoardTask, attempt: Attempt) -> tuple[Attempt, ...]:
    """Return the task's latest records, ending with this one."""
    return (*(task.attempts or ()), attempt)[-limits.ATTEMPTS_KEPT :]


def end_attempt(c: Context, task: BoardTask, attempt: Attempt, report: Any) -> Tasks:
    """Return the board with ``task`` in the place of the named one, and with the record of the attempt that ends now.

    The agent's report completes the record. The usage that no heartbeat has reported is added.
    """
    if report is not None:
        attempt = _apply_report(attempt, report)
        task = mark_messages_read(task, report.messages or 0)
    unreported = replace(budgets.total_of(attempt), usage=budgets.growth(task.so_far or Usage(), attempt.usage))
    ended = replace(task, attempts=append_attempt(task, attempt), so_far=UNSET, request=UNSET)
    return add_usage(c, ended, unreported, c.now_ms)


def get_named_task(c: Context) -> BoardTask:
    """Return the task that the step names, as it was before the step. A guard must have seen that it exists."""
    return c.regions.tasks.entries[c.inputs.task]


PLAN_HOLD = "it proposes a plan, and none of its tasks begins before you accept it"


def _replace_work(task: BoardTask, work: Any) -> BoardTask:
    """Return the task with new work, and without the lease and the results that belong to earlier work."""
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


REASON_CHARS_KEPT = 300


def make_attempt_record(c: Context, outcome: str, *, cause: str = "", reason: str = "") -> Attempt:
    """Return the record of the attempt that has the claim on the named task, and that ends now."""
    task = get_named_task(c)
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


def append_tasks(board: Tasks, new: Iterable[tuple[str, BoardTask]], now_ms: int) -> Tasks:
    """Return the board with these tasks added, and numbered in their order."""
    numbered = enumerate(new, len(board.entries) + 1)
    return replace_tasks(board, ((name, replace(task, number=n, since_ms=now_ms)) for n, (name, task) in numbered))


def convert_priority(priority: int) -> int | UnsetType:
    """Return a priority as a task stores it. The normal one is left out."""
    return UNSET if priority == PRIORITY_NORMAL else priority


def add_planned_tasks(
    board: Tasks, name: str, plan: Sequence[ProposedTask], now_ms: int, *, by_operator: bool
) -> Tasks:
    """Return the board with the tasks of the plan for the goal ``name``, which then lists them in place of a proposal.

    If a stranger may have written the goal, the same holds for its tasks. Their acceptance commands are run only if the
    plan was sent ``by_operator``.
    """
    goal_task = board.entries[name]
    assert goal_task.goal, "only a goal has a plan"
    new = {
        each.id: BoardTask(
            title=each.title,
            text=each.text,
            after=each.after,
            priority=convert_priority(each.priority),
            labels=each.labels or UNSET,
            files=each.files or UNSET,
            outside=goal_task.outside,
            part_of=name,
            acceptance=each.acceptance if by_operator else UNSET,
            proposed_acceptance=UNSET if by_operator else each.acceptance,
        )
        for each in plan
    }
    planned = replace(goal_task, goal=replace(goal_task.goal, proposal=(), added=tuple(new)))
    return append_tasks(replace_tasks(board, [(name, planned)]), new.items(), now_ms)


def move_to_state(task: BoardTask, state: str, now_ms: int) -> BoardTask:
    """Return the task in another state. If its merge was delayed, that is over."""
    return replace(task, state=state, since_ms=now_ms, delay="")


@retired("effect", until=6)
def finish_task_with_evidence(c: Context) -> Mapping[str, Any]:
    """Record the submission and its attempt. The task is accepted at once if the board needs no approvals.

    A submission with holds always waits for a person. A proposed plan is held too, unless its goal accepts plans
    unreviewed. In that case its tasks are added now.
    """
    task, sent = get_named_task(c), c.inputs
    plan = convert_drafts(sent.proposal)
    holds = (PLAN_HOLD, *sent.holds) if plan and task.goal and not task.goal.auto_accept else sent.holds
    is_accepted = not holds and (plan or not c.regions.tasks.rules.approvals)
    submitted = replace(
        _replace_work(move_to_state(task, "ACCEPTED" if is_accepted else "DONE", c.now_ms), sent),
        holds=holds or UNSET,
        remarks=sent.remarks or UNSET,
        signature=sent.signature or UNSET,
        findings=tuple(Finding(**asdict(each)) for each in sent.findings) or UNSET,
        runs=tuple(EvidenceRun(**asdict(each)) for each in sent.runs) or UNSET,
        base=sent.base or UNSET,
        change=sent.change or UNSET,
        unpushed=Unpushed(**asdict(sent.unpushed), since_ms=c.now_ms) if sent.unpushed else UNSET,
        goal=replace(task.goal, proposal=plan) if task.goal else UNSET,
        earlier_summary=UNSET,
    )
    board = end_attempt(c, submitted, make_attempt_record(c, "submitted"), sent.attempt)
    if task.goal and is_accepted:
        board = add_planned_tasks(board, sent.task, plan, c.now_ms, by_operator=False)
    return {"tasks": board}


APPROVE, REJECT = "approve", "reject"


def make_past_verdict(c: Context, verdict: str, by: str) -> PastVerdict:
    """Return the record of a verdict that is given now, with the step's commit, reason and comments."""
    sent = c.inputs
    comments = tuple(LineComment(**asdict(each)) for each in sent.comments)
    return PastVerdict(get_named_task(c).claims, sent.commit, by, verdict, c.now_ms, sent.reason, comments)


def clear_owner(task: BoardTask) -> BoardTask:
    """Return the task without its owner, and without the owner's lease and note."""
    return replace(task, owner="", agent="", expires_ms=0, note="")


def append_reason(task: BoardTask, reason: str) -> tuple[str, ...]:
    """Return the task's latest reasons, ending with this one. A reason that is given again is kept only once."""
    others = (each for each in task.reasons if each != reason)
    return (*others, reason)[-limits.REJECTIONS_KEPT :]


def reopen(task: BoardTask, reason: str, now_ms: int) -> BoardTask:
    """Return the task open again and without an owner. It keeps the reason for later attempts."""
    return replace(clear_owner(move_to_state(task, "OPEN", now_ms)), reasons=append_reason(task, reason))


def list_authors(task: BoardTask) -> dict[str, int] | UnsetType:
    """Return the task's authors, including its owner. A claim from before statechart 5 has recorded no author."""
    owner = {task.owner: task.claims} if task.owner else {}
    return owner | (task.authors or {}) or UNSET


def reopen_for_next_attempt(task: BoardTask, reason: str, now_ms: int) -> BoardTask:
    """Return the task open again, with its owner among its authors. If it has an unmerged submission, the next attempt
    continues that, and so gets its summary."""
    is_continued = task.state in ("DONE", "ACCEPTED") and task.commit and task.note
    summary = task.note if is_continued else task.earlier_summary
    return replace(reopen(task, reason, now_ms), authors=list_authors(task), earlier_summary=summary)


def append_past_verdict(task: BoardTask, given: PastVerdict) -> tuple[PastVerdict, ...]:
    """Return the latest verdicts on all of the task's submissions, ending with this one."""
    return (*(task.past_verdicts or ()), given)[-limits.VERDICTS_KEPT :]


def count_failure(task: BoardTask, rules: TaskRules) -> BoardTask:
    """Return the task with one more failure. It is stuck if that was its last try."""
    failures = task.failures + 1
    return replace(task, failures=failures, state="STUCK" if failures >= rules.tries else task.state)


def replace_attempt(task: BoardTask, old: Attempt, new: Attempt) -> tuple[Attempt, ...]:
    """Return the task's records with ``new`` in the place of ``old``."""
    return tuple(new if each is old else each for each in task.attempts or ())


def mark_last_attempt(task: BoardTask, outcome: str, reason: str) -> tuple[Attempt, ...] | UnsetType:
    """Return the task's records after its submission was turned down. The attempt that made it gets this outcome."""
    last = task.ended_claim
    if last is None or last.outcome != "submitted":
        return task.attempts
    return replace_attempt(task, last, replace(last, outcome=outcome, reason=reason[:REASON_CHARS_KEPT]))


@retired("effect", until=6)
def judge_task_v4(c: Context) -> Mapping[str, Any]:
    """Record the verdict, and forget those of revoked identities.

    A rejection counts the attempt as failed, and opens the task again. An operator's approval accepts the task, and so
    do enough other approvals unless the submission is held. When a goal is accepted, the tasks of its plan are added.
    """
    task, sent, rules = get_named_task(c), c.inputs, c.regions.tasks.rules
    is_operator, is_rejection = signed_by_operator(c), sent.verdict == REJECT
    verdicts = {by: review for by, review in task.verdicts.items() if not is_revoked(c, by)}
    verdicts[c.principal] = Review(sent.verdict, sent.reason, UNSET if is_rejection else sent.signature or UNSET)
    given = replace(make_past_verdict(c, sent.verdict, c.principal), base=task.base, change=task.change)
    judged = replace(task, verdicts=verdicts, past_verdicts=append_past_verdict(task, given))

    if is_rejection:
        judged = reopen_for_next_attempt(judged, sent.reason, c.now_ms)
        judged = replace(judged, attempts=mark_last_attempt(task, "failed", sent.reason))
        if not (task.goal and is_operator):  # asking for another plan is an ordinary part of planning
            judged = count_failure(judged, rules)
        return {"tasks": replace_named_task(c, enforce_budget(judged, rules, c.now_ms))}

    is_accepted = is_operator or (len(verdicts) >= rules.approvals and not task.holds)
    board = replace_named_task(c, move_to_state(judged, "ACCEPTED", c.now_ms) if is_accepted else judged)
    if task.goal and is_accepted:
        edited_plan = convert_drafts(sent.tasks)  # plan_fits has seen that only an operator sends one
        plan = edited_plan or task.goal.proposal
        board = add_planned_tasks(board, sent.task, plan, c.now_ms, by_operator=bool(edited_plan))
    return {"tasks": board}
