"""Holds the rules of the board that no statechart after version 9 names. Never edit them."""

from collections.abc import Iterable, Mapping
from typing import Annotated, Any

from msgspec import UNSET, Meta, UnsetType
from msgspec.structs import asdict, replace

from swoosh import briefs, budgets, limits
from swoosh.catalog import Context, retired
from swoosh.guards import signed_by_operator
from swoosh.inputs import Inputs, OptionalText, Text, Word, check_distinct
from swoosh.state import (
    PRIORITY_LOWEST,
    PRIORITY_NORMAL,
    AgentPause,
    Attempt,
    AttemptCause,
    BoardTask,
    Brief,
    Check,
    Goal,
    IssueDetails,
    PlanOrigin,
    PullRequest,
    PullState,
    TaskRules,
    Tasks,
    Usage,
    UsageTotal,
    Wait,
    WaitCause,
)

BRANCH_CHARS_MAX = 200
Branch = Annotated[str, Meta(max_length=BRANCH_CHARS_MAX)]
REASON_CHARS_KEPT = 300
FREE_LOST_LEASES_MAX = 2
_BOARD_WIDE_CAUSES = (
    AttemptCause.LOGIN,
    AttemptCause.LIMIT,
    AttemptCause.OUTAGE,
    AttemptCause.BUDGET,
    AttemptCause.PAUSE,
)
FREE_RETRIES_MAX = 30


@retired("inputs", until=9)
class BoardRules(Inputs, frozen=True):
    """Sets the board's branches, its check, and how many approvals and tries a task has.

    A field that is left out is reset to its default. To keep a value, copy it from ``Tasks.Rules``.
    """

    base: Branch = ""
    """The name of the branch on which you want agents to begin, such as ``main``. Empty means not set."""
    target: Branch = ""
    """The name of the branch into which you want accepted work merged. Empty means ``swoosh/merged``."""
    check: OptionalText = ""
    """A shell command of your choice that must succeed before work is merged. Empty checks nothing."""
    approvals: Annotated[int, Meta(ge=0, le=64)] = 1
    """How many approvals by agents you require for a submission; one by an operator is always enough. With 0, a board
    without a council accepts work at once, unless it has ``holds``."""
    tries: Annotated[int, Meta(ge=1, le=1_000)] = 3
    """The retry limit that you choose: after this many failed attempts, a task waits for a person."""


@retired("effect", until=9)
def edit_task_v2(c: Context) -> Mapping[str, Any]:
    """Replace the title and the text, and the details of the issue if the task has some."""
    task, sent = get_proposal_task(c), c.inputs
    edited = replace(task, title=sent.title, text=sent.text, outside=sent.outside)
    if task.issue and sent.issue:
        issue = replace(task.issue, labels=sent.issue.labels, priority=sent.issue.priority)
        edited = mark_stuck_if_budget_spent(replace(edited, issue=issue), c.regions.tasks.rules, c.now_ms)
    return {"tasks": store_proposal_task(c, edited)}


@retired("effect", until=9)
def set_task_rules_v2(c: Context) -> Mapping[str, Any]:
    """Replace the board's base branch, target branch, check, approvals and tries, and keep its other rules.

    Tasks keep the verdicts that they have.
    """
    board = c.regions.tasks
    return {"tasks": _replace_rules(board, replace(board.rules, **asdict(c.inputs)))}


@retired("effect", until=9)
def return_task_v3(c: Context) -> Mapping[str, Any]:
    """Record the attempt, and open the task again. It waits for a person instead if its agent has asked a question, or
    if its tries, its budget or its free retries are used up."""
    task, sent, rules = get_proposal_task(c), c.inputs, c.regions.tasks.rules
    outcome, cause = _decide_attempt_outcome_and_cause(c)
    attempt = build_attempt_record(c, outcome, cause=cause, reason=sent.reason)
    leases_lost = _count_leases_lost_in_a_row(append_attempt(task, attempt))
    is_failure = outcome == "failed" or leases_lost > FREE_LOST_LEASES_MAX

    returned = replace(reopen(task, sent.reason, c.now_ms), authors=_compute_authors_after_attempt(c))
    if is_failure:
        returned = count_failed_attempt(returned, rules)
    if outcome in ("blocked", "question", "unavailable"):
        returned = replace(returned, wait=Wait(outcome, sent.reason, sent.until_merges, sent.until_ms))
    if outcome == "blocked":
        returned = replace(returned, after=_add_needed_dependencies(c))
    if outcome == "question":
        returned = replace(returned, state="STUCK", reasons=task.reasons)
    # If the heartbeats have already spent the budget, the task's `wait` gives the figure that they have reported.
    returned = mark_stuck_if_budget_spent(returned, rules, c.now_ms)
    board = record_ended_attempt(c, returned, attempt, sent.attempt)

    is_reported = sent.outcome and c.principal == task.owner  # a plain return may be repeated at will
    if not is_failure and (cause == AttemptCause.LEASE or (is_reported and cause not in _BOARD_WIDE_CAUSES)):
        board = replace_tasks(board, [(sent.task, count_free_retry(board.entries[sent.task], sent.reason))])
    return {"tasks": board}


@retired("effect", until=9)
def allow_push(c: Context) -> Mapping[str, Any]:
    """Record that the withheld submission may be pushed to the shared remote.

    The submission still needs to be approved.
    """
    task = get_proposal_task(c)
    assert task.unpushed, "push_awaited has seen it"
    allowed = replace(task.unpushed, allowed=True, since_ms=c.now_ms)
    return {"tasks": store_proposal_task(c, replace(task, unpushed=allowed))}


@retired("effect", until=9)
def record_merge_v2(c: Context) -> Mapping[str, Any]:
    """Mark the task as merged, and record the commit of the target branch that contains its work.

    Of the task's checks, keep only the check that the step names.

    If the step names the task's open pull request, mark that pull request as merged too.
    """
    task, sent = get_proposal_task(c), c.inputs
    merged = replace(
        change_task_state(task, "MERGED", c.now_ms),
        merged=sent.merged,
        checks=_find_passed_check(task, sent.check) or UNSET,
        check_failure=UNSET,
        conflicts=UNSET,
    )
    if task.open_pull_request and task.open_pull_request.number == sent.pull_request:
        merged = replace(merged, pull_request=replace(task.open_pull_request, state=PullState.MERGED.value))
    return {"tasks": store_proposal_task(c, merged)}


@retired("effect", until=9)
def record_forge_merge(c: Context) -> Mapping[str, Any]:
    """Mark the task as merged, with the submission that its pull request contained.

    End the task's running attempt, if there is one.
    """
    task, sent = get_proposal_task(c), c.inputs
    pull = _build_ended_pull_request(task, PullState.MERGED)
    merged = replace(
        change_task_state(task, "MERGED", c.now_ms),
        merged=sent.merged,
        commit=pull.commit,
        pull_request=pull,
        expires_ms=0,
        wait=UNSET,
        holds=UNSET,
        checks=UNSET,
        check_failure=UNSET,
        conflicts=UNSET,
    )
    if task.commit != pull.commit:  # the verdicts and the signature belong to a later submission
        merged = replace(merged, verdicts={}, signature=UNSET)
    return {"tasks": store_task_and_interrupt_attempt(c, merged, f"pull request {sent.number} was merged")}


@retired("effect", until=9)
def pause_agents(c: Context) -> Mapping[str, Any]:
    """Record that the agents are paused."""
    board = c.regions.tasks
    return {"tasks": replace(board, rules=replace(board.rules, paused=AgentPause(c.now_ms, c.inputs.now)))}


@retired("effect", until=9)
def revise_brief(c: Context) -> Mapping[str, Any]:
    """Store the new revision, and open the brief for another plan. Its tasks that have not begun wait for that plan.

    A planner that is running is stopped, and a plan that awaits its acceptance is withdrawn.
    """
    sent, before = c.inputs, get_proposal_task(c)
    brief, outside = briefs.get_brief(before), before.outside or sent.outside
    accepted_text = briefs.get_accepted_text(before) if brief.accepted_revision else None
    brief = replace(brief, revision=brief.revision + 1, accepted_text=accepted_text)
    marker = replace(before.goal or Goal(), auto_accept=sent.auto_accept and not outside, brief=brief)
    goal = replace(before, title=sent.title, text=sent.text, outside=outside, goal=marker)
    if not brief.is_checklist:
        goal = open_for_next_round(goal, c.regions.tasks.rules, c.now_ms)
    board = store_task_and_interrupt_attempt(c, goal, "the brief was edited")
    waiting = [
        (name, replace(task, after=tuple(dict.fromkeys((*task.after, sent.task)))))
        for name in marker.added
        if briefs.is_unbegun(task := board.entries[name]) and not is_or_depends_on_task(board.entries, sent.task, name)
    ]
    return {"tasks": replace_tasks(board, waiting)}


def get_proposal_task(c: Context) -> BoardTask:
    """Return the task whose id is in the proposal's input ``task``, as it was before the transition.

    A guard must already have checked that the task exists.
    """
    return c.regions.tasks.entries[c.inputs.task]


def mark_stuck_if_budget_spent(task: BoardTask, rules: TaskRules, now_ms: int) -> BoardTask:
    """Return ``task`` unchanged, unless it is open and has spent its budget.

    In that case, return a copy that is stuck, with the spent budget as the reason.
    """
    if task.state == "OPEN" and (spent := budgets.task_spent(rules, task)):
        return replace(task, state="STUCK", wait=Wait(WaitCause.BUDGET.value, spent), since_ms=now_ms)
    return task


def replace_tasks(board: Tasks, tasks: Iterable[tuple[str, BoardTask]]) -> Tasks:
    """Return a copy of ``board`` in which each of ``tasks`` is stored under its id, replacing any task with the
    same id.
    """
    return replace(board, entries=board.entries.update(tasks))


def store_proposal_task(c: Context, task: BoardTask) -> Tasks:
    """Store ``task`` under the id in the proposal's input ``task``, and return the updated board."""
    return replace_tasks(c.regions.tasks, [(c.inputs.task, task)])


def _replace_rules(board: Tasks, rules: TaskRules) -> Tasks:
    """Return a copy of ``board`` with the new ``rules``.

    If the check command or the setup command changes, also clear the merge queue's running check and the recorded
    failure of the target branch.
    """
    if board.queue and rules.check_hash != board.rules.check_hash:
        board = replace(board, queue=replace(board.queue, running=None, target_failure=""))
    return replace(board, rules=rules)


def _decide_attempt_outcome_and_cause(c: Context) -> tuple[str, str]:
    """Return the outcome and the cause of the attempt that ends now.

    The values in the inputs count only if the claim's owner or an operator signs. For any other signer, the attempt
    counts as interrupted by a lost lease.
    """
    sent, is_owner = c.inputs, c.principal == get_proposal_task(c).owner
    if not is_owner and not signed_by_operator(c):
        return "interrupted", "lease"
    outcome = sent.outcome or ("failed" if sent.failed else "interrupted")
    return outcome, sent.cause or ("stopped" if outcome == "interrupted" and not is_owner else "")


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


def _count_leases_lost_in_a_row(records: tuple[Attempt, ...]) -> int:
    """Count how many of the latest attempts in a row have lost their lease."""
    lost = [(each.outcome, each.cause) == ("interrupted", "lease") for each in records if each.role == "work"]
    return next((count for count, is_lost in enumerate(reversed(lost)) if not is_lost), len(lost))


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


def _apply_attempt_report(attempt: Attempt, report: Any) -> Attempt:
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


def record_ended_attempt(c: Context, task: BoardTask, attempt: Attempt, report: Any) -> Tasks:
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


def clear_owner(task: BoardTask) -> BoardTask:
    """Return the task without its owner, and without the owner's lease and note."""
    return replace(task, owner="", agent="", expires_ms=0, note="")


def change_task_state(task: BoardTask, state: str, now_ms: int) -> BoardTask:
    """Return a copy of ``task`` that has been in ``state`` since ``now_ms``.

    Any recorded reason for a delayed merge is cleared.
    """
    return replace(task, state=state, since_ms=now_ms, delay="")


def append_reopen_reason(task: BoardTask, reason: str) -> tuple[str, ...]:
    """Return the task's stored reasons for being reopened, with ``reason`` appended.

    An earlier copy of the same reason is removed, and the oldest reasons are dropped if there are too many.
    """
    others = (each for each in task.reasons if each != reason)
    return (*others, reason)[-limits.REJECTIONS_KEPT :]


def reopen(task: BoardTask, reason: str, now_ms: int) -> BoardTask:
    """Return a copy of ``task`` that is open and has no owner.

    ``reason`` is stored in the task for later attempts to read.
    """
    return replace(clear_owner(change_task_state(task, "OPEN", now_ms)), reasons=append_reopen_reason(task, reason))


def count_failed_attempt(task: BoardTask, rules: TaskRules) -> BoardTask:
    """Return a copy of ``task`` with one more failed attempt.

    The task becomes stuck if it has reached the retry limit in ``rules``.
    """
    failures = task.failures + 1
    return replace(task, failures=failures, state="STUCK" if failures >= rules.tries else task.state)


def collect_task_authors(task: BoardTask) -> dict[str, int] | UnsetType:
    """Return the task's authors, each with the number of its first claim, or UNSET if there are none.

    The current owner is always included, because a claim from before statechart version 5 did not record its owner as
    an author.
    """
    owner = {task.owner: task.claims} if task.owner else {}
    return owner | (task.authors or {}) or UNSET


def _compute_authors_after_attempt(c: Context) -> dict[str, int] | UnsetType:
    """Return the task's authors after the attempt that ends now.

    The claim's owner is removed from the authors if it has changed nothing, in this attempt or in an earlier one.

    An owner that gives the task back without any report is assumed to have changed nothing. Older programs have no
    other way to say so, while the agents that SWOOSH starts always report.
    """
    task, sent = get_proposal_task(c), c.inputs
    if sent.attempt is not None:
        wrote_nothing = not sent.attempt.wrote
    else:
        has_reported = sent.outcome or sent.failed or task.so_far
        wrote_nothing = c.principal == task.owner and c.principal in (task.authors or ()) and not has_reported
    authors = dict(collect_task_authors(task) or {})
    if wrote_nothing and authors[task.owner] == task.claims:
        del authors[task.owner]
    return authors or UNSET


def is_or_depends_on_task(tasks: Mapping[str, BoardTask], name: str, other: str) -> bool:
    """Return whether the task ``name`` is the task ``other``, or depends on it directly or indirectly."""
    found, waiting = {name}, [name]
    while waiting:
        for each in tasks[waiting.pop()].after:
            if each not in found:
                found.add(each)
                waiting.append(each)
    return other in found


def _add_needed_dependencies(c: Context) -> tuple[str, ...]:
    """Return the task's dependencies, extended by the tasks that the blocked attempt ``needs``.

    A needed task is skipped if it is unknown or would create a dependency cycle.
    """
    tasks, after = c.regions.tasks.entries, get_proposal_task(c).after
    for name in c.inputs.needs:
        if name in tasks and name not in after and not is_or_depends_on_task(tasks, name, c.inputs.task):
            after = (*after, name)
    return after[: limits.DEPENDENCIES_MAX]


def count_free_retry(task: BoardTask, reason: str) -> BoardTask:
    """Count one more free retry for the open ``task``, and return the updated copy.

    A free retry is one that does not count as a failed attempt.

    A task that is not open is returned unchanged. At ``FREE_RETRIES_MAX``, the task becomes stuck and waits for a
    person. The count is then reset, so that the task has all its free retries again however it is reopened.
    """
    if task.state != "OPEN":
        return task
    if (count := (task.free_retries or 0) + 1) < FREE_RETRIES_MAX:
        return replace(task, free_retries=count)
    return replace(task, state="STUCK", wait=Wait(WaitCause.NO_PROGRESS.value, reason), free_retries=UNSET)


def _find_passed_check(task: BoardTask, number: int) -> tuple[Check, ...]:
    """Find the task's check with this ``number``.

    Return it in a tuple of one item if it has passed, and otherwise return an empty tuple.
    """
    return tuple(each for each in task.checks or () if each.number == number and each.passed)


def _build_ended_pull_request(task: BoardTask, state: PullState) -> PullRequest:
    assert task.pull_request, "pull_request_open has seen it"
    return replace(task.pull_request, state=state.value)


def store_task_and_interrupt_attempt(c: Context, task: BoardTask, reason: str) -> Tasks:
    """Store ``task`` under the id named in the proposal, and return the updated board.

    If the task was claimed, also record that its running attempt was stopped for ``reason``.
    """
    before = get_proposal_task(c)
    if before.state != "CLAIMED":
        return store_proposal_task(c, task)
    attempt = build_attempt_record(c, "interrupted", cause="stopped", reason=reason)
    return record_ended_attempt(c, replace(task, authors=collect_task_authors(before)), attempt, None)


def open_for_next_round(task: BoardTask, rules: TaskRules, now_ms: int) -> BoardTask:
    """Return a brief or its verification as an open task with all its tries, since a new round is no failure."""
    opened = clear_owner(change_task_state(task, "OPEN", now_ms))
    return mark_stuck_if_budget_spent(replace(opened, failures=0, wait=UNSET, holds=UNSET), rules, now_ms)


TASK_ID_CHARS = frozenset("abcdefghijklmnopqrstuvwxyz0123456789-")
TASK_ID_CHARS_MAX = 64
Body = Annotated[str, Meta(max_length=limits.BRIEF_CHARS_MAX)]
Dependencies = Annotated[tuple[str, ...], Meta(max_length=limits.DEPENDENCIES_MAX)]
Labels = Annotated[tuple[Word, ...], Meta(max_length=limits.LABELS_MAX)]
OptionalWord = Annotated[str, Meta(max_length=limits.NAME_CHARS_MAX)]
Order = Annotated[int, Meta(ge=1, le=limits.INTEGER_MAX)]
Path = Annotated[str, Meta(min_length=1, max_length=limits.ADDRESS_CHARS_MAX)]
Paths = Annotated[tuple[Path, ...], Meta(max_length=limits.FILE_HINTS_MAX)]
Priority = Annotated[int, Meta(ge=0, le=PRIORITY_LOWEST)]
Source = Annotated[str, Meta(max_length=limits.ADDRESS_CHARS_MAX)]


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


class PlanOriginInput(Inputs, frozen=True):
    """Names the plan file that a task comes from."""

    file: Path
    """The path of the plan file."""
    digest: OptionalWord = ""
    """A hash that you compute of the task's text in the file, to notice later edits. Any form is accepted, and empty
    means none."""
    phase: OptionalWord = ""
    """The phase under which the file lists the task. Empty means none."""
    withdrawn: bool = False
    """Whether the file no longer lists the task. This alone does not drop the task."""


class IssueDetailsInput(Inputs, frozen=True):
    """Gives the labels and the priority that a task's issue has at the forge.

    They are only for information, and no rule depends on them.
    """

    labels: Annotated[tuple[Word, ...], Meta(max_length=limits.ISSUE_LABELS_MAX)] = ()
    """The names of the issue's labels, copied from the forge."""
    priority: Word | None = None
    """The issue's priority in the forge's own words, or null if it has none."""


class NewTaskInput(Inputs, frozen=True):
    """Describes a task to add to the board."""

    id: str
    """An id of your choice that is not yet in ``Tasks.Entries``: 1 to 64 of a-z, 0-9 and inner hyphens."""
    title: Text
    """The task's title, as free text."""
    text: Body = ""
    """The instructions for the agent, as free text. Empty if the title is enough."""
    after: Dependencies = ()
    """The distinct ids of the tasks that this one depends on, from ``Tasks.Entries`` or from the same inputs. Cycles
    are refused."""
    priority: Priority = PRIORITY_NORMAL
    """The priority that you choose, from 0 (most urgent) to 4. 2 is normal."""
    labels: Labels = ()
    """Labels of your choice. A pool of agents takes the task only if it has them all, and ``role:ROLE`` reserves it for
    that role of a council."""
    files: Paths = ()
    """The paths in the repository that you expect the task to change. They are only a hint."""
    source: Source = ""
    """Where the task comes from, such as the URL of its issue. Empty means none."""
    outside: bool = False
    """Whether a stranger may have written the title or the text."""
    order: Order | None = None
    """The position that you choose for the task in the start order, lowest first. Null means the task's ``Number``
    times 1048576."""
    origin: PlanOriginInput | None = None
    """The plan file that the task comes from, or null if there is none. An agent must leave it out."""
    goal: bool = False
    """Whether the task asks an agent to propose a plan of further tasks. An agent cannot add a goal."""
    auto_accept: bool = False
    """Whether the goal's plan needs no approval. It may be true only with ``goal``, and without ``outside``."""
    issue: IssueDetailsInput | None = None
    """The labels and the priority of the task's issue at the forge, or null if it has no issue."""
    acceptance: Text | UnsetType = UNSET
    """A shell command of your choice that must fail before the work and pass after it; missing means none. Only an
    operator may send it, and not for a goal."""

    def __post_init__(self) -> None:
        check_task_ids("id", self.id)
        check_task_ids("after", *self.after)
        check_distinct("after", self.after)
        if self.auto_accept and not self.goal:
            raise ValueError("auto_accept: name it only together with goal")
        if self.acceptance and self.goal:
            raise ValueError("acceptance: leave it out for a goal, whose result is a plan")


@retired("inputs", until=9)
class TasksWithCommands(Inputs, frozen=True):
    """Lists the tasks to add to the board. They may depend on each other."""

    tasks: Annotated[tuple[NewTaskInput, ...], Meta(min_length=1, max_length=limits.MEMBERS_MAX)]
    """The new tasks, with distinct ids. They are numbered in this order."""

    def __post_init__(self) -> None:
        check_distinct("tasks", tuple(task.id for task in self.tasks))


def is_signed_by_agent(c: Context) -> bool:
    """Return whether the proposal's signer has only an agent's rights.

    That is not so for operators and proposers, or for a node that signs on behalf of a forge or of WHOOSH's callers.
    """
    return c.signer == c.principal and not {"operator", "proposer:*", "proposer:execution"} & set(c.roles)


@retired("effect", until=9)
def add_tasks_v3(c: Context) -> Mapping[str, Any]:
    """Put the tasks on the board. If an agent adds them, count them and record that agent in each."""
    board = c.regions.tasks
    new = [(sent.id, _build_board_task(sent, c.now_ms)) for sent in c.inputs.tasks]
    if is_signed_by_agent(c):
        new = [(name, replace(task, added_by=c.principal)) for name, task in new]
        board = replace(board, follow_ups=(board.follow_ups or 0) + len(new))
    return {"tasks": append_tasks(board, new, c.now_ms)}


def _build_board_task(sent: NewTaskInput, now_ms: int) -> BoardTask:
    return BoardTask(
        title=sent.title,
        text=sent.text,
        after=sent.after,
        priority=convert_to_stored_priority(sent.priority),
        labels=sent.labels or UNSET,
        files=sent.files or UNSET,
        source=sent.source,
        outside=sent.outside,
        order=sent.order or UNSET,
        origin=PlanOrigin(**asdict(sent.origin)) if sent.origin else UNSET,
        goal=Goal(sent.auto_accept) if sent.goal else UNSET,
        issue=IssueDetails(now_ms, sent.issue.labels, sent.issue.priority) if sent.issue else UNSET,
        acceptance=sent.acceptance,
    )


def convert_to_stored_priority(priority: int) -> int | UnsetType:
    """Return ``priority`` in the form that a task stores, which is UNSET for the normal priority."""
    return UNSET if priority == PRIORITY_NORMAL else priority


def append_tasks(board: Tasks, new: Iterable[tuple[str, BoardTask]], now_ms: int) -> Tasks:
    """Return a copy of ``board`` with the tasks ``new`` added, and numbered consecutively after the existing tasks."""
    numbered = enumerate(new, len(board.entries) + 1)
    return replace_tasks(board, ((name, replace(task, number=n, since_ms=now_ms)) for n, (name, task) in numbered))


class BriefText(Inputs, frozen=True):
    """Gives the whole text of a brief."""

    task: str
    """The brief's id on the board: 1 to 64 of a-z, 0-9 and inner hyphens. Choose an unused one for ``BRIEF_ADDED``, and
    send its key in ``Tasks.Entries`` for ``BRIEF_REVISED``."""
    title: Text
    """The brief's title, as free text."""
    text: Body = ""
    """The whole brief below its title, as free text. A revision must change the title or the text."""
    outside: bool = False
    """Whether a stranger may have written the brief. Once true, it stays true in later revisions."""
    auto_accept: bool = False
    """Whether most of the brief's plans need no approval. Each revision sets it again, and it must be false if
    ``outside`` is true."""

    def __post_init__(self) -> None:
        check_task_ids("task", self.task)
        if self.outside and self.auto_accept:
            raise ValueError("auto_accept: leave it out for an outsider's brief, whose plans a person must see")


@retired("inputs", until=9)
class NewBrief(BriefText, frozen=True):
    """Gives a council a new design brief."""

    file: Path | None = None
    """The path of the file from which you read the brief, or null if there is none."""
    checklist: bool = False
    """Whether the brief lists its own tasks, which you add with ``TASKS_ADDED``. It is then only read, and neither
    planned nor verified."""
    source: OptionalText = ""
    """The address of the issue from which you read the brief. Empty means none."""


@retired("effect", until=9)
def add_brief(c: Context) -> Mapping[str, Any]:
    """Put the brief on the board as a goal. That of a checklist is finished at once, since it needs no plan."""
    sent = c.inputs
    goal = Goal(sent.auto_accept, brief=Brief(sent.file, sent.checklist))
    state = "ACCEPTED" if sent.checklist else "OPEN"
    task = BoardTask(sent.title, text=sent.text, source=sent.source, outside=sent.outside, state=state, goal=goal)
    return {"tasks": append_tasks(c.regions.tasks, [(sent.task, task)], c.now_ms)}
