"""Delivers accepted work as pull requests, and records what becomes of them at the forge.

A pull request has commits of its own, which a driver makes from the submission. The log records them, so that every
driver can tell them from those of people, put them below a dependent task, and compare them with what was merged.
"""

from collections.abc import Mapping
from typing import Annotated, Any, Protocol

from msgspec import UNSET, Meta, UnsetType, field
from msgspec.structs import replace

from swoosh import limits
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.guards import signed_by_operator
from swoosh.inputs import HasTaskAndCommit, Inputs, Text, Word, check_member
from swoosh.regions.board import attempts, forge_events, retries, stopping, usage, verdicts
from swoosh.regions.board.fields import Source, check_commit_hashes, check_task_ids
from swoosh.regions.board.holding import build_approvals
from swoosh.regions.board.tasks import (
    append_reopen_reason,
    change_task_state,
    collect_task_authors,
    count_failed_attempt,
    get_proposal_task,
    refuse_unknown_task,
    replace_tasks,
    store_proposal_task,
)
from swoosh.state import (
    BoardTask,
    Delivery,
    Dependency,
    ForgeKind,
    PullContent,
    PullRequest,
    PullState,
    ReturnedSubmission,
    TaskRules,
    Tasks,
    Wait,
    WaitCause,
)

PullNumber = Annotated[int, Meta(ge=1, le=limits.COUNT_MAX)]

# --- turning delivery on and off --------------------------------------------------------------------------------------


@inputs
class DeliveryRule(Inputs, frozen=True):
    """Says whether and how accepted work is delivered as pull requests."""

    forge: str = ""
    """Your forge's API: ``github``, ``gitlab`` or ``gitea`` (also for Forgejo). Empty means that SWOOSH merges the work
    itself."""
    reopens: bool = False
    """Whether closing a pull request reopens its task as a failed attempt, instead of leaving it to a person. True
    requires ``forge``."""
    stacks: bool = False
    """Whether a task may begin once its dependencies are in open pull requests. True requires ``forge``."""

    def __post_init__(self) -> None:
        if self.forge or self.reopens:
            check_member("forge", self.forge, ForgeKind)
        if self.stacks and not self.forge:
            raise ValueError("stacks: name a forge too, since only pull requests are stacked")

    @property
    def delivery(self) -> Delivery | UnsetType:
        """Convert these inputs to the ``Delivery`` that the board's rules store, or to UNSET if no forge is named."""
        return Delivery(self.forge, self.reopens, self.stacks or UNSET) if self.forge else UNSET


class _AnyDeliveryRule(Protocol):
    """Stands for ``DeliveryRule`` and its retired versions."""

    @property
    def delivery(self) -> Delivery | UnsetType: ...


@guard
def delivery_settable(c: Context[_AnyDeliveryRule]) -> Verdict:
    """Reads the board's rules; refuses to change or turn off delivery by pull request, unless an operator signs."""
    delivery = c.regions.tasks.rules.delivery
    if delivery and delivery != c.inputs.delivery and not signed_by_operator(c):
        return refused(f"the project delivers pull requests at {delivery.forge}; only an operator can change that")
    return passed("the delivery may be set")


@effect
def set_delivery(c: Context[DeliveryRule]) -> Mapping[str, Any]:
    """Record how accepted work is delivered.

    Also mark at once, for each existing pull request, whether dependent tasks may begin on top of it.
    """
    board = c.regions.tasks
    rules = replace(board.rules, delivery=c.inputs.delivery)
    changed = [
        (name, replace(task, pull_request=pull))
        for name, task in board.iter_unfinished_tasks()
        if task.pull_request and (pull := _update_stackable_flag(task.pull_request, rules)) != task.pull_request
    ]
    return {"tasks": replace_tasks(replace(board, rules=rules), changed)}


def _update_stackable_flag(pull: PullRequest, rules: TaskRules) -> PullRequest:
    """Return a copy of ``pull`` whose field ``stackable`` says whether dependent tasks may begin on top of it.

    They may if the pull request is open and ``rules`` allow stacked pull requests.
    """
    is_stackable = rules.delivery and rules.delivery.stacks and pull.state == PullState.OPEN
    return replace(pull, stackable=True if is_stackable else UNSET)


# --- opening and updating a pull request ------------------------------------------------------------------------------


class PullDependencyInput(Inputs, frozen=True):
    """Names an unmerged task on which a pull request builds."""

    task: str
    """The id of the unmerged task: a key of ``Tasks.Entries``."""
    commit: str | None = None
    """That task's submission, from ``Tasks.Entries[task].Commit``. Null if the pull request does not include it."""

    def __post_init__(self) -> None:
        check_task_ids("task", self.task)
        if self.commit is not None:
            check_commit_hashes("commit", self.commit)


class PullContentInput(Inputs, frozen=True):
    """Names the commits of a pull request. The task's own change is the difference between ``base`` and ``head``."""

    base: str
    """The full git hash of the commit on which the task's own change builds."""
    head: str
    """The full git hash of the newest commit that you have pushed to the pull request."""
    dependencies: Annotated[tuple[PullDependencyInput, ...], Meta(max_length=limits.DEPENDENCIES_MAX)] = ()
    """The unmerged tasks on which you have built the pull request. Empty if it is not stacked."""

    def __post_init__(self) -> None:
        check_commit_hashes("base", self.base)
        check_commit_hashes("head", self.head)


@inputs
class PullRequestReport(Inputs, frozen=True):
    """Describes a task's pull request, and the submission that it contains."""

    task: str
    """The id of the task: a key of ``Tasks.Entries``."""
    number: PullNumber
    """The pull request's number at the forge. While the task has an open pull request, it must be that one."""
    url: Source
    """The pull request's address at the forge, which begins with ``https://`` or ``http://``."""
    commit: str
    """The submission that the pull request contains. Copy ``Tasks.Entries[task].Commit``, or the task's
    ``PullRequest.Commit`` if the same pull request still has that submission."""
    closed: bool = False
    """Whether the pull request was closed without a merge."""
    content: PullContentInput | None = None
    """The commits that you made for the pull request from the submission. Null keeps the recorded ones if ``number``
    and ``commit`` are unchanged, and otherwise means that it has the submitted commit itself."""
    altered: bool = False
    """Whether the change that the forge has merged differs from the commits that were made for the pull request."""

    def __post_init__(self) -> None:
        check_commit_hashes("commit", self.commit)
        if not self.url.startswith(("https://", "http://")):
            raise ValueError(f"url: expected the https or http address of the pull request, got {self.url[:80]!r}")


class _AnyPullRequest(HasTaskAndCommit, Protocol):
    """Stands for ``PullRequestReport`` and its retired versions."""

    @property
    def number(self) -> int: ...


@guard
def pull_request_current(c: Context[_AnyPullRequest]) -> Verdict:
    """Reads the task; refuses a pull request that is already merged, a second open pull request, and a commit that is
    not the task's submission."""
    sent, task = c.inputs, c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return refuse_unknown_task(sent.task)
    pull = task.pull_request
    if pull and pull.state == PullState.OPEN and pull.number != sent.number:
        return refused(f"task {sent.task} has the open pull request {pull.number}; read the board again")
    if pull and (pull.number, pull.state) == (sent.number, PullState.MERGED):
        return refused(f"pull request {sent.number} of task {sent.task} is merged; new work needs a new request")
    if sent.commit != task.commit and not (pull and (pull.number, pull.commit) == (sent.number, sent.commit)):
        return refused(f"the submission of task {sent.task} is {task.commit or 'none'} by now; read the board again")
    return passed(f"pull request {sent.number} has {sent.commit}")


@effect
def record_pull_request(c: Context[PullRequestReport]) -> Mapping[str, Any]:
    """Record the task's pull request, replacing any earlier record.

    The recorded commits of the pull request are kept if its number and submission are unchanged and the step names no
    others.
    """
    task, sent = get_proposal_task(c), c.inputs
    earlier = task.pull_request
    content = earlier.content if earlier and (earlier.number, earlier.commit) == (sent.number, sent.commit) else UNSET
    if sent.content:
        dependencies = tuple(Dependency(each.task, each.commit) for each in sent.content.dependencies)
        content = PullContent(sent.content.base, sent.content.head, dependencies)
    state = PullState.CLOSED if sent.closed else PullState.OPEN
    pull = PullRequest(sent.number, sent.url, sent.commit, state.value, content, altered=sent.altered or UNSET)
    return {
        "tasks": store_proposal_task(c, replace(task, pull_request=_update_stackable_flag(pull, c.regions.tasks.rules)))
    }


# --- reviews at the forge ---------------------------------------------------------------------------------------------


@inputs
class ChangeRequest(Inputs, frozen=True):
    """Says which changes a person or a check at the forge requests for the task's accepted commit."""

    task: str
    """The id of an ``ACCEPTED`` task: a key of ``Tasks.Entries``."""
    commit: str
    """The accepted commit. Copy it from ``Tasks.Entries[task].Commit``, not from the forge."""
    by: Word
    """The name of the person or the check at the forge, such as ``gitea:grace``."""
    reason: Text
    """What must change, as free text for the next attempt."""
    comments: verdicts.NewLineComments = ()
    """The review's comments on lines or files, copied from the forge."""
    events: forge_events.ForgeEventTimes = field(default_factory=dict)
    """Maps your stable id for each review, comment and check behind the request to its time at the forge, in
    milliseconds since 1970. An event that ``Tasks.Entries[task].Handled`` covers is refused."""
    review: bool = False
    """True if only people ask for the changes, and no check has failed. The attempt then does not count as failed."""

    def __post_init__(self) -> None:
        check_commit_hashes("commit", self.commit)


@effect
def request_changes(c: Context[ChangeRequest]) -> Mapping[str, Any]:
    """Record a rejection with its comments, and open the task again. Keep the submission's summary and approvals.

    A failed check counts as a failed attempt. A review does not, but after ten rounds of reviews the task waits for a
    person.
    """
    task = get_proposal_task(c)
    sent = c.inputs
    rules = c.regions.tasks.rules
    verdict = verdicts.build_verdict_history_entry(c, verdicts.REJECT, sent.by)
    rejected = replace(
        retries.reopen_for_next_attempt(task, sent.reason, c.now_ms),
        past_verdicts=verdicts.append_past_verdict(task, verdict),
        handled=forge_events.add_handled_events(task, sent.events),
        returned=ReturnedSubmission(task.commit, task.owner, task.agent, task.holds or (), task.remarks or ()),
    )
    if sent.review:
        rejected = _count_review_round(rejected, sent.reason)
    else:
        records = attempts.revise_submitting_attempt_outcome(task, "failed", sent.reason)
        rejected = replace(count_failed_attempt(rejected, rules), attempts=records)
    return {"tasks": store_proposal_task(c, usage.mark_stuck_if_budget_spent(rejected, rules, c.now_ms))}


def _count_review_round(task: BoardTask, reason: str) -> BoardTask:
    """Count a review. A project may have no budget, and a bot may look like a person, so the rounds are limited.

    The review that exceeds the limit waits for a retry, and is the first of the next rounds.
    """
    rounds = (task.review_rounds or 0) + 1
    if rounds <= limits.REVIEW_ROUNDS_MAX:
        return replace(task, review_rounds=rounds)
    return replace(task, state="STUCK", wait=Wait(WaitCause.REVIEWS.value, reason), review_rounds=1)


# --- the end of a pull request ----------------------------------------------------------------------------------------


@inputs
class PullRequestClosure(Inputs, frozen=True):
    """Names a pull request that was closed, or that was merged without its change reaching the base branch."""

    task: str
    """The id of the task: a key of ``Tasks.Entries``."""
    number: PullNumber
    """The pull request that is recorded as open. Copy it from ``Tasks.Entries[task].PullRequest.Number``."""
    reason: Text
    """What the person wrote when closing it, or what went wrong with the merge, as free text."""
    events: forge_events.ForgeEventTimes = field(default_factory=dict)
    """Maps your stable id for each forge event behind ``reason`` to its time at the forge, in milliseconds since 1970.
    ``TASK_DECLINED`` refuses an event that ``Tasks.Entries[task].Handled`` covers."""


@inputs
class PullRequestMerge(Inputs, frozen=True):
    """Names the pull request that a person has merged, and the commit of the base branch that contains it."""

    task: str
    """The id of the task: a key of ``Tasks.Entries``."""
    number: PullNumber
    """The pull request that is recorded as open. Copy it from ``Tasks.Entries[task].PullRequest.Number``."""
    merged: str
    """The full git hash of the base branch's commit that contains the work, from the forge."""

    def __post_init__(self) -> None:
        check_commit_hashes("merged", self.merged)


@guard
def pull_request_open(c: Context[PullRequestClosure | PullRequestMerge]) -> Verdict:
    """Reads the task; refuses unless the pull request is the task's, and is recorded as open."""
    sent, task = c.inputs, c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return refuse_unknown_task(sent.task)
    if not task.open_pull_request or task.open_pull_request.number != sent.number:
        return refused(f"task {sent.task} has no open pull request {sent.number}; read the board again")
    return passed(f"pull request {sent.number} was open")


@effect
def decline_task(c: Context[PullRequestClosure]) -> Mapping[str, Any]:
    """Record the pull request as closed, and let the task wait for a person."""
    return {"tasks": _mark_task_stuck_after_pull_ended(c, PullState.CLOSED)}


@effect
def record_missed_merge(c: Context[PullRequestClosure]) -> Mapping[str, Any]:
    """Record the pull request as merged, although the base branch lacks its change. Let the task wait for a person,
    unless it is finished."""
    task = get_proposal_task(c)
    if task.is_finished:
        return {
            "tasks": store_proposal_task(
                c, replace(task, pull_request=_build_ended_pull_request(task, PullState.MERGED))
            )
        }
    return {"tasks": _mark_task_stuck_after_pull_ended(c, PullState.MERGED)}


def _mark_task_stuck_after_pull_ended(c: Context[PullRequestClosure], pull_state: PullState) -> Tasks:
    """Mark the task named in the proposal as stuck, and give its pull request the state ``pull_state``.

    Return the updated board.

    Any running attempt is ended, and the proposal's reason is stored for later attempts.
    """
    task, sent = get_proposal_task(c), c.inputs
    declined = replace(
        stopping.mark_task_stuck(task, WaitCause.DECLINED, sent.reason, c.now_ms),
        authors=collect_task_authors(task),
        reasons=append_reopen_reason(task, sent.reason),
        reason_report=UNSET,
        pull_request=_build_ended_pull_request(task, pull_state),
        handled=forge_events.add_handled_events(task, sent.events),
    )
    return attempts.store_task_and_interrupt_attempt(c, declined, "its pull request was closed")


@effect
def record_forge_merge(c: Context[PullRequestMerge]) -> Mapping[str, Any]:
    """Mark the task as merged, with the submission that its pull request contained.

    End the task's running attempt, if there is one.
    """
    task, sent = get_proposal_task(c), c.inputs
    pull = _build_ended_pull_request(task, PullState.MERGED)
    merged = replace(
        change_task_state(task, "MERGED", c.now_ms),
        merged=sent.merged,
        accepted_commit=UNSET,
        unapproved=build_approvals(c).explain_missing_approval(task, c.regions.tasks.rules) or UNSET,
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
        merged = replace(merged, verdicts={}, signature=UNSET, unapproved=UNSET)
    return {"tasks": attempts.store_task_and_interrupt_attempt(c, merged, f"pull request {sent.number} was merged")}


def _build_ended_pull_request(task: BoardTask, state: PullState) -> PullRequest:
    assert task.pull_request, "pull_request_open has seen it"
    return replace(task.pull_request, state=state.value)
