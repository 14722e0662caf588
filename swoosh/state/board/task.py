"""A ``BoardTask`` has everything that the log knows about one task on the board."""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum

import msgspec

from swoosh import limits
from swoosh.principal import WHOOSH_CALLER_PREFIX
from swoosh.state.base import StateValue
from swoosh.state.board.attempts import Attempt, Wait
from swoosh.state.board.briefs import Brief
from swoosh.state.board.evidence import EvidenceRun, Finding
from swoosh.state.board.following import TakenWork
from swoosh.state.board.merge_queue import Check
from swoosh.state.board.messages import AgentInputRequest, AnsweredQuestion, TaskMessage
from swoosh.state.board.plans import PRIORITY_NORMAL, TASK_ORDER_SPACING, Goal, IssueDetails, PlanOrigin
from swoosh.state.board.pull_requests import HandledEvents, PullRequest, PullState
from swoosh.state.board.pushes import PushCause, Unpushed
from swoosh.state.board.reviews import PastVerdict
from swoosh.state.board.usage import Usage, UsageTotal
from swoosh.state.verdict import Verdict


class TaskState(StrEnum):
    """Lists the states of a task on the board, which are the values of ``BoardTask.state``."""

    OPEN = "OPEN"
    CLAIMED = "CLAIMED"
    DONE = "DONE"
    """The work is submitted, and awaits verdicts."""
    ACCEPTED = "ACCEPTED"
    """The work is approved, and awaits its merge."""
    MERGED = "MERGED"
    STUCK = "STUCK"
    """The task waits for a person: it has reached its retry limit or its budget, was stopped, or an agent has asked
    a question.
    """
    DROPPED = "DROPPED"


class BoardTask(StateValue, frozen=True):
    """One task on the board of a project. Tasks are numbered in the order in which they were added.

    ``state`` is a value of ``TaskState``. ``outside`` marks a text that a stranger may have written. ``owner`` signs
    for the task and calls itself ``agent``; the claim ends at ``expires_ms``. ``claims`` counts the claims,
    ``failures`` those that failed since a person last opened the task. ``reasons`` says why it was opened again, newest
    last. ``delay`` says why accepted work is not merged yet.

    Statechart 5 adds the rest. ``attempts`` are the latest ones, newest last. ``authors`` maps each principal that may
    have written part of the work to its first claim. ``holds`` says why only a person may approve the submission, and
    ``remarks`` what its reviewer should look at. statements.py explains the submission's ``signature``.

    ``checks`` are the latest ones that included the submission, and ``check_failure`` is the end of the output when it
    last failed alone. Like ``commit`` and ``verdicts``, they stay until the next submission, also if the task is opened
    again. A merged task keeps only the check that passed, and has none if another program reported the merge.

    ``conflicts`` are the files in which its work conflicted last, until it is merged. ``fails_with`` are the tasks
    together with which it has failed the check, although each passed alone.

    ``used`` is the usage of all its attempts and reviews, and ``so_far`` what the running attempt has reported. Its
    budget counts from ``budget_start``. ``past_verdicts`` are the latest ones on all its submissions, newest last.
    ``messages`` are the latest ones from people, and ``messages_read`` is the number of the last that an agent has had.
    ``request`` is the latest one of the running attempt.

    ``priority`` and ``order`` say how soon it should begin, ``labels`` which agents may take it, and ``files`` which
    paths it will probably touch. It may come from a plan file (``origin``), from the plan for a goal (``part_of``) or
    from an agent (``added_by``, a principal). If it has ``goal``, its result is a plan.

    Where work is delivered to a forge, it has a ``pull_request``. ``handled`` says which events of that request, and of
    the task's issue, have been acted on.

    Statechart 6 adds the details of its ``issue``. ``free_retries`` counts how often it was opened again without the
    cost of a try. ``delay_cause`` is the reason code of ``delay``, and means nothing while there is no delay.
    ``findings`` and ``runs`` are what its worker has learned about the submission. They stay until the next one.

    ``acceptance`` is an operator's shell command that must fail before the work and pass after it. One that only a
    planner has named is its ``proposed_acceptance``, and is not run. ``earlier_summary`` is the ``note`` of a
    submission that was sent back, until the next one.

    The submission's change is the difference between ``base`` and ``commit``, and ``change`` is its id. If the target
    is rebuilt, ``merged`` becomes the new merge, and ``carried_from`` is the first one. ``taken`` says which commits of
    the user have copies of its merged work. An ``unpushed`` submission has not reached the shared remote.

    A task that was ``removed`` after the retention period is finished, and has only what removed_tasks.py keeps.

    Statechart 7 adds ``submitted_as``, the role in a council of the member who made the submission.
    """

    title: str
    number: int = 0
    text: str = ""
    after: tuple[str, ...] = ()
    source: str = ""
    outside: bool = False
    state: str = "OPEN"
    since_ms: int = 0
    owner: str = ""
    agent: str = ""
    expires_ms: int = 0
    note: str = ""
    branch: str = ""
    commit: str = ""
    evidence: str = ""
    verdicts: dict[str, Verdict] = {}
    merged: str = ""
    delay: str = ""
    claims: int = 0
    failures: int = 0
    reasons: tuple[str, ...] = ()
    attempts: tuple[Attempt, ...] | msgspec.UnsetType = msgspec.UNSET
    authors: dict[str, int] | msgspec.UnsetType = msgspec.UNSET
    wait: Wait | msgspec.UnsetType = msgspec.UNSET
    answers: tuple[AnsweredQuestion, ...] | msgspec.UnsetType = msgspec.UNSET
    holds: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    remarks: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    signature: str | msgspec.UnsetType = msgspec.UNSET
    checks: tuple[Check, ...] | msgspec.UnsetType = msgspec.UNSET
    check_failure: str | msgspec.UnsetType = msgspec.UNSET
    conflicts: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    fails_with: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    used: UsageTotal | msgspec.UnsetType = msgspec.UNSET
    so_far: Usage | msgspec.UnsetType = msgspec.UNSET
    budget_start: Usage | msgspec.UnsetType = msgspec.UNSET
    past_verdicts: tuple[PastVerdict, ...] | msgspec.UnsetType = msgspec.UNSET
    messages: tuple[TaskMessage, ...] | msgspec.UnsetType = msgspec.UNSET
    messages_read: int | msgspec.UnsetType = msgspec.UNSET
    request: AgentInputRequest | msgspec.UnsetType = msgspec.UNSET
    priority: int | msgspec.UnsetType = msgspec.UNSET
    order: int | msgspec.UnsetType = msgspec.UNSET
    labels: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    files: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    origin: PlanOrigin | msgspec.UnsetType = msgspec.UNSET
    part_of: str | msgspec.UnsetType = msgspec.UNSET
    added_by: str | msgspec.UnsetType = msgspec.UNSET
    goal: Goal | msgspec.UnsetType = msgspec.UNSET
    pull_request: PullRequest | msgspec.UnsetType = msgspec.UNSET
    handled: HandledEvents | msgspec.UnsetType = msgspec.UNSET
    issue: IssueDetails | msgspec.UnsetType = msgspec.UNSET
    free_retries: int | msgspec.UnsetType = msgspec.UNSET
    delay_cause: str | msgspec.UnsetType = msgspec.UNSET
    findings: tuple[Finding, ...] | msgspec.UnsetType = msgspec.UNSET
    runs: tuple[EvidenceRun, ...] | msgspec.UnsetType = msgspec.UNSET
    acceptance: str | msgspec.UnsetType = msgspec.UNSET
    proposed_acceptance: str | msgspec.UnsetType = msgspec.UNSET
    earlier_summary: str | msgspec.UnsetType = msgspec.UNSET
    base: str | msgspec.UnsetType = msgspec.UNSET
    change: str | msgspec.UnsetType = msgspec.UNSET
    carried_from: str | msgspec.UnsetType = msgspec.UNSET
    taken: tuple[TakenWork, ...] | msgspec.UnsetType = msgspec.UNSET
    unpushed: Unpushed | msgspec.UnsetType = msgspec.UNSET
    removed: bool | msgspec.UnsetType = msgspec.UNSET
    submitted_as: str | msgspec.UnsetType = msgspec.UNSET

    @property
    def brief(self) -> Brief | None:
        """Return the details of a council's brief, or None if the task is none."""
        return (self.goal and self.goal.brief) or None

    @property
    def is_checklist_brief(self) -> bool:
        """Return whether the task only holds the text of a brief that lists its own tasks."""
        return bool(self.brief and self.brief.is_checklist)

    @property
    def is_verification(self) -> bool:
        """Return whether the task verifies the brief that it is ``part_of``."""
        return bool(self.goal and self.goal.verifies)

    @property
    def first_merge(self) -> str:
        """Return the commit that first merged the task's submission, or an empty string if the task is not merged.

        Unlike ``merged``, this commit does not change when the target branch is rebuilt.
        """
        return self.merged and (self.carried_from or self.merged)

    @property
    def effective_priority(self) -> int:
        """Return the task's priority, or the normal priority if none is set."""
        return PRIORITY_NORMAL if self.priority is msgspec.UNSET else self.priority

    @property
    def effective_order(self) -> int:
        """Return the task's position in the start order: its ``order`` if that is set, and otherwise a value
        derived from the task's number.
        """
        return self.order or self.number * TASK_ORDER_SPACING

    @property
    def messages_sent(self) -> int:
        """Return how many messages people have sent about the task."""
        return self.messages[-1].number if self.messages else 0

    @property
    def open_request(self) -> AgentInputRequest | None:
        """Return the request whose answer the task's agent is waiting for, or None."""
        return self.request if self.request and self.request.answer is None and not self.request.withdrawn else None

    @property
    def awaited_push(self) -> Unpushed | None:
        """Return the details of the task's pending push, or None if no push is pending.

        A push is pending while the task's submission has not reached the shared remote. Until then, the submission
        cannot be reviewed by agents or merged.
        """
        return self.unpushed if self.unpushed and self.state in ("DONE", "ACCEPTED") else None

    @property
    def is_push_allowed(self) -> bool:
        """Return whether an operator has permitted the push of the task's unpushed submission.

        The operator has either allowed the push, or has approved a submission that only a person may approve.
        """
        push = self.awaited_push
        return push is not None and (push.allowed or (self.state == "ACCEPTED" and bool(self.holds)))

    @property
    def is_withheld(self) -> bool:
        """Return whether the task's submission must not be pushed to the shared remote until an operator allows
        that.
        """
        push = self.awaited_push
        return push is not None and push.cause == PushCause.WITHHELD and not self.is_push_allowed

    @property
    def open_pull_request(self) -> PullRequest | None:
        """Return the task's pull request if the log records it as open, and otherwise None."""
        return self.pull_request if self.pull_request and self.pull_request.state == PullState.OPEN else None

    @property
    def is_delivered(self) -> bool:
        """Return whether the accepted submission is in an open pull request, and so waits for people at the forge."""
        pull = self.open_pull_request
        return self.state == "ACCEPTED" and pull is not None and pull.commit == self.commit

    def has_handled(self, event: str, at_ms: int) -> bool:
        """Return whether the forge's event with the id ``event`` and the time ``at_ms`` has already been handled
        for this task.
        """
        return (self.handled or HandledEvents()).contains_event(event, at_ms)

    def is_written_by(self, principal: str) -> bool:
        """Return whether ``principal`` may have written part of the work on this task, as its current owner or as
        an earlier author.
        """
        return principal == self.owner or principal in (self.authors or ())

    @property
    def is_finished(self) -> bool:
        """Return whether the task is merged, dropped, or accepted without a commit that could be merged."""
        return self.state in ("MERGED", "DROPPED") or (self.state == "ACCEPTED" and not self.commit)

    @property
    def counts_against_limit(self) -> bool:
        """Return whether the task counts toward ``TASKS_MAX``, the limit on a board's unfinished tasks.

        A finished task does not count. A task that a caller of WHOOSH's routes has completed does not count either,
        because for those callers the task has no further step.
        """
        return not (self.is_finished or self.is_completed_by_caller)

    @property
    def is_completed_by_caller(self) -> bool:
        """Return whether a caller of WHOOSH's routes has submitted the task's result, and it is not merged."""
        return self.state in ("DONE", "ACCEPTED") and self.owner.startswith(WHOOSH_CALLER_PREFIX)

    @property
    def ended_claim(self) -> Attempt | None:
        """Return the attempt record for the task's latest claim, or None if that claim has not ended."""
        return next((each for each in self.attempts or () if (each.role, each.number) == ("work", self.claims)), None)

    def waits_for(self, board: Mapping[str, BoardTask]) -> list[str]:
        """List the ids of the task's dependencies that still keep it from beginning.

        A dependency blocks until it is finished, or is in an open pull request on which other tasks may be stacked. If
        the stack of pull requests would be too high, all unfinished dependencies block.
        A verification needs merged work.
        """
        unfinished = [name for name in self.after if not board[name].is_finished]
        stacks = {name: stack for name in unfinished if (stack := board[name].stack) is not None}
        is_too_high = len({*stacks}.union(*stacks.values())) > limits.STACK_MAX
        return [name for name in unfinished if is_too_high or name not in stacks or self.is_verification]

    @property
    def stack(self) -> tuple[str, ...] | None:
        """Return the ids of the unmerged tasks on which this task's pull request builds.

        Return None if other tasks may not begin on top of this task's pull request.
        """
        if not (self.pull_request and self.pull_request.stackable and self.is_delivered):
            return None
        return tuple(each.task for each in self.pull_request.content.dependencies) if self.pull_request.content else ()
