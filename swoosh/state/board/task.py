"""A ``BoardTask`` has everything that the log knows about one task on the board."""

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
from swoosh.state.board.plans import PRIORITY_NORMAL, TASK_ORDER_SPACING, Goal, IssueDetails, IssueVersion, PlanOrigin
from swoosh.state.board.pull_requests import HandledEvents, PullRequest, PullState, RemarkReply, ReturnedSubmission
from swoosh.state.board.pushes import PushCause, Unpushed
from swoosh.state.board.reviews import PastVerdict
from swoosh.state.board.usage import Usage, UsageTotal
from swoosh.state.reports import ReportReference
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
    """Holds one task on the board of a project.

    The optional fields were added in statecharts 5 to 13, and are missing while they have no value. The submission's
    commit, verdicts, checks, findings and runs stay until the next submission, also if the task is opened again.
    """

    title: str
    """The title of the task, or ``(removed)`` after the retention period."""
    number: int = 0
    """The task's number, from 1, in the order in which tasks were added. Inputs name a task by its id instead."""
    text: str = ""
    """The instructions for the agent, or empty."""
    after: tuple[str, ...] = ()
    """The ids of the tasks that must be finished, or in stackable pull requests, before this one can be claimed. A
    dropped task counts as finished."""
    source: str = ""
    """Where the task comes from, such as the URL of an issue or ``revert:TASK:COMMIT``, or empty. A removed task has a
    hash of 16 hex digits in place of an address."""
    outside: bool = False
    """True if a stranger may have written the task's text."""
    state: str = "OPEN"
    """``OPEN``, ``CLAIMED``, ``DONE`` (submitted, not yet accepted), ``ACCEPTED`` (awaits its merge), ``MERGED``,
    ``STUCK`` (waits for a person) or ``DROPPED``. A task is finished if it is merged, dropped, or accepted without a
    commit."""
    since_ms: int = 0
    """When the task entered its state, in ms since 1970."""
    owner: str = ""
    """The principal that has claimed the task, or ``whoosh:<id>`` for an agent without a key. It stays after the
    submission, and is empty while the task is open or stuck."""
    agent: str = ""
    """The name that the owner gave itself in TASK_CLAIMED. Empty without an owner."""
    expires_ms: int = 0
    """When the claim expires unless TASK_RENEWED extends it, in ms since 1970. 0 unless the task is CLAIMED."""
    note: str = ""
    """The agent's latest note on its progress, the summary of its submission, or why the task was dropped."""
    branch: str = ""
    """The name of the branch that has the latest submission, or empty."""
    commit: str = ""
    """The full hash of the latest submitted commit, or empty. Send it as ``commit`` in TASK_JUDGED, TASK_MERGED and the
    other transitions about the submission."""
    evidence: str = ""
    """The address of a result outside the repository, a name for a plan such as ``plan:1``, or empty. If ``Commit`` is
    empty, send this as ``commit`` in TASK_JUDGED and CYCLE_WORK_ACCEPTED."""
    verdicts: dict[str, Verdict] = {}
    """The verdicts of TASK_JUDGED on the latest submission, by the reviewer's principal."""
    merged: str = ""
    """The full hash of the commit that has merged the work, or empty. After a rebuild it is the new merge. It
    remains when the task is reopened, unless the target branch has lost the work, so check ``State``."""
    delay: str = ""
    """Why accepted work is not merged yet, from TASK_DELAYED. Empty if nothing delays it."""
    claims: int = 0
    """How often the task was claimed, which is the number of its latest attempt. Send it as ``attempt.number`` in
    reports, and as ``attempt`` in TASK_REQUEST_ANSWERED."""
    failures: int = 0
    """The failed attempts since a person last opened the task. At ``Tasks.Rules.Tries``, it becomes STUCK."""
    reasons: tuple[str, ...] = ()
    """The latest 16 distinct reasons why the task was opened again or sent back, newest last."""
    attempts: tuple[Attempt, ...] | msgspec.UnsetType = msgspec.UNSET
    """The latest 16 attempts and reviews that have ended, newest last."""
    authors: dict[str, int] | msgspec.UnsetType = msgspec.UNSET
    """Maps each principal that may have written part of the work to the number of its first claim, or to 0 in a removed
    task. Authors may not judge the task, unless they are operators."""
    wait: Wait | msgspec.UnsetType = msgspec.UNSET
    """Why the task waits, apart from its dependencies and its retry limit. The next claim removes it."""
    answers: tuple[AnsweredQuestion, ...] | msgspec.UnsetType = msgspec.UNSET
    """The latest 16 questions on which the task was stuck, with their answers, newest last."""
    holds: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    """The reasons why only an operator may approve the submission, as text. The next claim removes them."""
    remarks: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    """What the submission's reviewer should look at. The next claim removes them."""
    signature: str | msgspec.UnsetType = msgspec.UNSET
    """The agent's signature on its submission, as 128 hex digits, which nodes do not verify
    (docs/reference/receipt-format.md#the-receipt-of-a-merge)."""
    checks: tuple[Check, ...] | msgspec.UnsetType = msgspec.UNSET
    """The latest 3 checks that included the submission, newest last. A merged task keeps only the passed check that
    TASK_MERGED has named, and has none if it named none."""
    check_failure: str | msgspec.UnsetType = msgspec.UNSET
    """The end of the output when the submission last failed a check alone. The merge removes it."""
    conflicts: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    """The paths of up to 16 files in which the work conflicted last, until it is merged."""
    fails_with: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    """The ids of the tasks together with which it has failed the check, although each passed alone."""
    used: UsageTotal | msgspec.UnsetType = msgspec.UNSET
    """The usage of all the task's attempts and reviews, including ``SoFar``."""
    so_far: Usage | msgspec.UnsetType = msgspec.UNSET
    """The usage that the running attempt has reported with TASK_RENEWED."""
    budget_start: Usage | msgspec.UnsetType = msgspec.UNSET
    """The value of ``Used.Usage`` when an operator gave the task a new budget with TASK_REOPENED. The budget counts
    from there, or from zero if this is missing."""
    past_verdicts: tuple[PastVerdict, ...] | msgspec.UnsetType = msgspec.UNSET
    """The latest 6 verdicts on all the task's submissions, newest last."""
    messages: tuple[TaskMessage, ...] | msgspec.UnsetType = msgspec.UNSET
    """The latest 16 messages from people, newest last."""
    messages_read: int | msgspec.UnsetType = msgspec.UNSET
    """The number of the last message that an agent has received. Missing means 0."""
    request: AgentInputRequest | msgspec.UnsetType = msgspec.UNSET
    """The latest request of the running attempt, from TASK_REQUEST_MADE. It is removed when the attempt ends."""
    priority: int | msgspec.UnsetType = msgspec.UNSET
    """How soon the task should begin, from 0, the most urgent, to 4. Missing means 2."""
    order: int | msgspec.UnsetType = msgspec.UNSET
    """Decides which task begins first, lowest first, if priorities and dependencies leave a tie. Missing means
    ``Number`` times 1048576."""
    labels: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    """The labels that an agent's pool needs for the task. Nodes enforce only ``role:NAME``, which assigns the task to
    that role of a council on the board."""
    files: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    """The paths that the task will probably touch."""
    origin: PlanOrigin | msgspec.UnsetType = msgspec.UNSET
    """The plan file that the task comes from."""
    part_of: str | msgspec.UnsetType = msgspec.UNSET
    """The id of the goal whose plan has added the task, or of the brief whose item or follow-up it is."""
    added_by: str | msgspec.UnsetType = msgspec.UNSET
    """The principal of the agent that has added the task with TASKS_ADDED. Missing if no agent did."""
    goal: Goal | msgspec.UnsetType = msgspec.UNSET
    """Present if the task's result is a plan of further tasks, or the verification of a brief."""
    pull_request: PullRequest | msgspec.UnsetType = msgspec.UNSET
    """The task's latest pull request, from TASK_DELIVERED."""
    handled: HandledEvents | msgspec.UnsetType = msgspec.UNSET
    """The events of its pull request and its issue that were acted on. Naming one in ``events`` again is refused."""
    issue: IssueDetails | msgspec.UnsetType = msgspec.UNSET
    """The details of the issue that the task comes from."""
    ingested: IssueVersion | msgspec.UnsetType = msgspec.UNSET
    """The task's issue as ``POST /api/v1/tasks/ingest`` has last received it."""
    free_retries: int | msgspec.UnsetType = msgspec.UNSET
    """Counts retries that were no failed attempts, such as after a conflict; missing means 0. At 30, the task becomes
    STUCK and the count starts again."""
    delay_cause: str | msgspec.UnsetType = msgspec.UNSET
    """The reason code of ``Delay``, such as ``target_broken``; any word may occur. Ignore it if ``Delay`` is empty."""
    findings: tuple[Finding, ...] | msgspec.UnsetType = msgspec.UNSET
    """What the worker has noticed about the submission, from TASK_DONE. No guard reads them."""
    runs: tuple[EvidenceRun, ...] | msgspec.UnsetType = msgspec.UNSET
    """How the worker has tested the submission, from TASK_DONE. No guard reads them."""
    acceptance: str | msgspec.UnsetType = msgspec.UNSET
    """An operator's shell command that must fail before the work and pass after it."""
    proposed_acceptance: str | msgspec.UnsetType = msgspec.UNSET
    """An acceptance command that only a planner has named. It is not run."""
    earlier_summary: str | msgspec.UnsetType = msgspec.UNSET
    """The ``Note`` of a submission that was sent back, until the next submission."""
    base: str | msgspec.UnsetType = msgspec.UNSET
    """A full commit hash, from TASK_DONE. The submission's change is the difference between it and ``Commit``."""
    change: str | msgspec.UnsetType = msgspec.UNSET
    """The id of the submission's change: 64 hex digits without a prefix
    (docs/reference/receipt-format.md#the-receipt-of-a-change)."""
    carried_from: str | msgspec.UnsetType = msgspec.UNSET
    """The full hash of the first merge commit, if a rebuild of the target branch has changed ``Merged``."""
    taken: tuple[TakenWork, ...] | msgspec.UnsetType = msgspec.UNSET
    """The user's commits that have copies of the merged work, from WORK_LOCATED."""
    unpushed: Unpushed | msgspec.UnsetType = msgspec.UNSET
    """Present if the submission has not reached the shared remote, until TASK_PUSHED. It matters only while the task is
    DONE or ACCEPTED."""
    removed: bool | msgspec.UnsetType = msgspec.UNSET
    """True once TASKS_REMOVED has removed the task's texts after the retention period. It keeps its ids, outcome and
    commits, is finished, and cannot be reopened."""
    submitted_as: str | msgspec.UnsetType = msgspec.UNSET
    """The role of the member who made the submission, in a council on the board."""
    accepted_commit: str | msgspec.UnsetType = msgspec.UNSET
    """The commit that was accepted until TASK_HELD. Git may have merged it already, so TASK_MERGED still takes it."""
    unapproved: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    """Why the work in ``Merged`` still needed an approval when its merge was recorded. Missing if it needed none."""
    subject: str | msgspec.UnsetType = msgspec.UNSET
    """The agent's subject for the whole change, from TASK_DONE. It becomes the title of the pull request."""
    replies: tuple[RemarkReply, ...] | msgspec.UnsetType = msgspec.UNSET
    """The agent's replies to remarks at the pull request, from the latest TASK_DONE."""
    review_rounds: int | msgspec.UnsetType = msgspec.UNSET
    """Counts the reviews of people that TASK_CHANGES_REQUESTED has reported; missing means 0. After 10, a further
    review makes the task STUCK, and the count starts again."""
    returned: ReturnedSubmission | msgspec.UnsetType = msgspec.UNSET
    """The accepted submission that TASK_CHANGES_REQUESTED has sent back, until the next TASK_DONE."""
    resubmitted: bool | msgspec.UnsetType = msgspec.UNSET
    """True if the latest TASK_DONE has named the commit in ``Returned`` again, and otherwise missing. That commit has
    kept its verdicts and checks."""
    rejected_results: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    """Hashes of the latest 16 rejected results that callers of WHOOSH's routes have sent."""
    result_report: ReportReference | msgspec.UnsetType = msgspec.UNSET
    """The report with the whole of ``Note`` and all artifacts, if the submission came with one."""
    reason_report: ReportReference | msgspec.UnsetType = msgspec.UNSET
    """The report with the whole of the last of ``Reasons``, if that came with one."""

    @property
    def is_held_after_acceptance(self) -> bool:
        """Return whether the submission was accepted, and awaits verdicts again."""
        return self.state == "DONE" and self.accepted_commit == self.commit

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
    def has_given_up(self) -> bool:
        """Return whether the task's last agent has given up, because it lacked the work of other tasks."""
        return self.wait.outcome == "blocked" if self.wait else False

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
