"""Builds the page of one task, with everything that the log knows about it and the actions that a person can take."""

from collections.abc import Iterator

import msgspec

from cluster.agents.policy.attempts.replies import UNCHANGED_EVIDENCE_PREFIX
from cluster.agents.policy.status import task_wording
from cluster.agents.policy.status.result import ReviewConcern, list_review_concerns
from cluster.agents.policy.status.task_status import (
    ApprovedByCouncil,
    EndedWithQuestion,
    MergedStatus,
    ReadyToClaim,
    RemovedAfterRetention,
)
from cluster.agents.policy.status.usage import (
    BudgetUse,
    UsageSummary,
    compute_task_budget_use,
    summarize_task_usage,
    summarize_usage,
)
from cluster.agents.policy.submissions import findings
from cluster.agents.policy.submissions.unpushed import explain_pending_push
from cluster.agents.policy.tasks.revert import describe_revert_status
from cluster.agents.policy.views.agents import explain_paused_workers
from cluster.agents.policy.views.cards import (
    Badge,
    ColourTone,
    PageActionName,
    TaskCard,
    TaskLink,
    build_task_card,
    build_task_link,
    list_available_task_actions,
)
from cluster.agents.policy.views.goal import GoalView, build_goal_view
from cluster.agents.policy.views.highlight import replace_hidden_characters
from cluster.agents.policy.views.markdown import MarkdownNode, get_address_if_safe_link, parse_markdown_tree
from cluster.agents.policy.views.needs import (
    PLAN_REVIEW_NEED,
    REVIEW_NEED,
    AgentRequestView,
    NeedForPerson,
    collect_needs_with_pauses,
)
from cluster.agents.policy.views.queue import FinishedCheckRow, build_check_row
from cluster.agents.policy.views.source import AgentActivity, BoardViewInputs
from cluster.agents.policy.views.wording import explain_wait_for_page, format_as_sentence, to_sentence_case
from cluster.common.slices import Sliced
from cluster.common.text import to_one_line
from swoosh import budgets
from swoosh.client.check_status import MergedCheckStatus
from swoosh.state import (
    Attempt,
    AttemptOutcome,
    AttemptRole,
    BoardTask,
    PastVerdict,
    RequestKind,
    TaskState,
    Usage,
    UsageTotal,
)
from swoosh.subjects import mark_task

SHOWN_LINKS_MAX = 100
_TONE_BY_ATTEMPT_OUTCOME: dict[str, ColourTone] = {
    AttemptOutcome.SUBMITTED: ColourTone.SUCCESS,
    AttemptOutcome.FAILED: ColourTone.DANGER,
    AttemptOutcome.INTERRUPTED: ColourTone.NEUTRAL,
}


class SubmissionView(msgspec.Struct, frozen=True, kw_only=True):
    """Describes a task's latest submission for the web page. The submission is still shown after the task is reopened.

    Attributes:
        reviewed: A verdict must name this value: the ``commit``, or else the exact evidence. It is not for display.
        unchanged: The agent says that the task needs no change.
        holds: They say why only a person may approve the submission.
        unpushed: If the work is not pushed yet, it says where the work is and why.
        remarks: The submission gate points these out to the reviewer. ``findings`` includes them.
        runs: These sentences say how the submission was tested before its review.
        approvals: It counts the approvals so far. An operator's approval is enough, whatever ``approvals_needed`` is.
        merged: This commit of the target branch contains the submission.
        command: This command shows the submission's changes in a terminal.
    """

    reviewed: str
    commit: str | None
    branch: str | None
    evidence: str | None
    unchanged: bool
    note: str | None
    holds: list[str]
    unpushed: str | None
    remarks: list[str]
    findings: list[ReviewConcern]
    runs: list[str]
    approvals: int
    approvals_needed: int
    merged: str | None
    command: str | None


class PullRequestLink(msgspec.Struct, frozen=True):
    """Refers to a task's pull request.

    ``url`` is None if the pull request's address is not safe for the web page to link to.
    """

    number: int
    state: str
    url: str | None


class AttemptRow(msgspec.Struct, frozen=True, kw_only=True):
    """Describes an attempt or a review for the web page. While it is running, ``outcome`` and ``ended_ms`` are None.

    Attributes:
        title: It reads like ``Attempt 2`` or ``Review of attempt 2``.
        transcript: It is the hash of the transcript.
    """

    number: int
    role: str
    title: str
    agent: str
    running: bool
    outcome: str | None
    status: Badge
    reason: str | None = None
    started_ms: int
    ended_ms: int | None = None
    used: UsageSummary
    base: str | None = None
    transcript: str | None = None


class AnswerView(msgspec.Struct, frozen=True):
    """Holds an agent's question and a person's answer to it."""

    question: str
    answer: str


class TaskMessageView(msgspec.Struct, frozen=True):
    """Describes a person's message to the task's agents. ``read`` says that an agent has received it."""

    number: int
    text: str
    by: str
    sent_ms: int
    read: bool


class LineCommentView(msgspec.Struct, frozen=True):
    """Describes a reviewer's comment on a line of a submission, for the web page.

    ``swoosh.state.LineComment`` explains the fields.
    """

    file: str
    line: int
    text: str
    quote: str
    removed: bool


class VerdictView(msgspec.Struct, frozen=True, kw_only=True):
    """Describes a reviewer's verdict on the submission ``commit``, for the web page.

    ``current`` says that ``commit`` is the task's latest submission. ``given_ms`` is None for a verdict from before
    statechart 5.
    """

    attempt: int
    commit: str
    current: bool
    by: str
    verdict: str
    status: Badge
    given_ms: int | None
    reason: str
    comments: list[LineCommentView]


class TaskView(msgspec.Struct, frozen=True, kw_only=True):
    """Is the response to ``GET view/task``. Lists are oldest first.

    Attributes:
        seen: It is the task's mark, which its actions send.
        title: It is given in full, for editing. So is ``text``, and ``body`` is its Markdown tree.
        source: It says where the task comes from. ``source_url`` is set if the page may link to it.
        outside: An outsider may have written its text.
        goal: It is set if the task is a goal. ``part_of`` is the goal whose plan has added the task.
        plan_file: The task comes from this plan, and ``phase`` is its phase there.
        added_by: It is the name of the agent that has added the task.
        files: The task will probably touch these files.
        acceptance: It is the acceptance command, for editing. A ``proposed_acceptance`` is not run.
        cause: It says why the task waits, or what has become of it.
        need: It says what the task needs from a person.
        question: The last attempt ended with this question, which is not answered yet.
        request: The running agent waits for an answer to this request.
        question_body: It is the Markdown tree of either kind of question. ``note_body`` is that of the submission's
            note.
        after: These tasks come first. ``dependents`` are the first of the ``dependents_total`` that come after it.
        earlier_attempts: It counts the attempts and reviews that are no longer kept. ``used`` includes them.
        checks: These checks included its last submission.
        check_failure: It is the end of the output from when the task last failed the check alone.
        check_status: It is set once the task is merged.
        to_review: These are the first tasks of the project that wait for a person's review, in order.
    """

    project: str
    now_ms: int
    id: str
    seen: str
    card: TaskCard
    title: str
    text: str
    body: list[MarkdownNode | str]
    source: str | None
    source_url: str | None
    outside: bool
    goal: GoalView | None
    part_of: TaskLink | None
    plan_file: str | None
    phase: str | None
    added_by: str | None
    priority: int
    labels: list[str]
    files: list[str]
    acceptance: str
    proposed_acceptance: str | None
    cause: str | None
    need: NeedForPerson | None
    question: str | None
    request: AgentRequestView | None
    question_body: list[MarkdownNode | str]
    after: list[TaskLink]
    dependents: list[TaskLink]
    dependents_total: int
    submission: SubmissionView | None
    pull_request: PullRequestLink | None
    note_body: list[MarkdownNode | str]
    attempts: list[AttemptRow]
    earlier_attempts: int
    failures: int
    tries: int
    answers: list[AnswerView]
    messages: list[TaskMessageView]
    verdicts: list[VerdictView]
    checks: list[FinishedCheckRow]
    check_failure: str | None
    check_status: MergedCheckStatus | None
    conflicts: list[str]
    fails_with: list[TaskLink]
    used: UsageSummary
    budget: BudgetUse | None
    actions: list[PageActionName]
    to_review: list[str]


def build_task_view(source: BoardViewInputs, name: str) -> Sliced[TaskView]:
    """Build the page of a task that is on the board."""
    tasks = source.board.tasks
    rules = source.board.rules
    task = tasks[name]
    body = yield from parse_markdown_tree(task.text)
    dependents = [other for other, each in tasks.items() if name in each.after]
    needs = yield from collect_needs_with_pauses(source)
    found = source.get_task_status(name)
    need = needs.find_task_need(name)
    read = task.messages_read or 0
    asked = found.question if isinstance(found, EndedWithQuestion) else None
    request = need.request if need else None
    submission = _build_submission_view(name, source)
    pull = task.pull_request
    asked_now = request.text if request and request.kind == RequestKind.QUESTION else None
    question_body = yield from parse_markdown_tree(asked or asked_now or "")
    note_body = yield from parse_markdown_tree((submission.note if submission else None) or "")
    goal = None if task.removed else (yield from build_goal_view(name, task, source))
    return TaskView(
        project=source.project,
        now_ms=source.now_ms,
        id=name,
        seen=mark_task(task),
        card=build_task_card(name, source),
        title=replace_hidden_characters(task.title),
        text=replace_hidden_characters(task.text),
        body=body,
        source=None if task.removed else to_one_line(task.source) or None,
        source_url=get_address_if_safe_link(task.source),
        outside=task.outside,
        goal=goal,
        part_of=build_task_link(task.part_of, source) if task.part_of else None,
        plan_file=to_one_line(task.origin.file) if task.origin else None,
        phase=to_one_line(task.origin.phase) or None if task.origin else None,
        added_by=source.get_principal_name(task.added_by) if task.added_by else None,
        priority=task.effective_priority,
        labels=[to_one_line(each) for each in task.labels or ()],
        files=[to_one_line(each) for each in task.files or ()],
        acceptance=replace_hidden_characters(task.acceptance or ""),
        proposed_acceptance=replace_hidden_characters(task.proposed_acceptance or "") or None,
        cause=_describe_task_state(name, source),
        need=need,
        question=asked and replace_hidden_characters(asked),
        request=request,
        question_body=question_body,
        after=[build_task_link(each, source) for each in task.after],
        dependents=[build_task_link(each, source) for each in dependents[:SHOWN_LINKS_MAX]],
        dependents_total=len(dependents),
        submission=submission,
        pull_request=PullRequestLink(pull.number, pull.state, get_address_if_safe_link(pull.url)) if pull else None,
        note_body=note_body,
        attempts=[*map(_build_ended_attempt_row, task.attempts or ()), *_build_running_attempt_rows(name, source)],
        earlier_attempts=max(0, task.used.attempts - len(task.attempts or ())) if task.used else 0,
        failures=task.failures,
        tries=rules.tries,
        answers=[
            AnswerView(replace_hidden_characters(each.question), replace_hidden_characters(each.answer))
            for each in task.answers or ()
        ],
        messages=[
            TaskMessageView(
                each.number,
                replace_hidden_characters(each.text),
                source.get_principal_name(each.by),
                each.sent_ms,
                each.number <= read,
            )
            for each in task.messages or ()
        ],
        verdicts=[
            _build_verdict_view(each, task, source) for each in task.past_verdicts or _convert_legacy_verdicts(task)
        ],
        checks=[build_check_row(each) for each in task.checks or ()],
        check_failure=replace_hidden_characters(task.check_failure or "") or None,
        check_status=found.check if isinstance(found, MergedStatus) else None,
        conflicts=[to_one_line(path) for path in task.conflicts or ()],
        fails_with=[build_task_link(each, source) for each in task.fails_with or ()],
        used=summarize_task_usage(task),
        budget=compute_task_budget_use(rules.task_budget, task),
        actions=[
            each
            for each in list_available_task_actions(task)
            if not (each is PageActionName.APPROVE and _is_approved_by_council(name, source))
        ],
        to_review=[*needs.list_tasks_with_need(PLAN_REVIEW_NEED), *needs.list_tasks_with_need(REVIEW_NEED)][
            :SHOWN_LINKS_MAX
        ],
    )


def _describe_task_state(name: str, source: BoardViewInputs) -> str | None:
    board = source.board
    if isinstance(found := source.get_task_status(name), RemovedAfterRetention):
        return format_as_sentence(found.text)
    task = board.tasks[name]
    why = explain_wait_for_page(found, source)
    match task.state:
        case TaskState.MERGED:
            return (note := describe_revert_status(name, board.tasks)) and to_sentence_case(note)
        case TaskState.DROPPED:
            return to_sentence_case(to_one_line(task.note)) or None
        case TaskState.OPEN if standstill := task_wording.explain_pause_or_spent_budget(
            board, source.snapshot.usage, source.now_ms
        ):
            return " ".join(map(format_as_sentence, filter(None, (standstill, why))))
        case TaskState.OPEN if isinstance(found, ReadyToClaim) and (pause := explain_paused_workers(source)):
            return " ".join(map(format_as_sentence, filter(None, (pause, why))))
        case _:
            return why


def _is_approved_by_council(name: str, source: BoardViewInputs) -> bool:
    """Return whether the task's submission has enough approvals, and only waits for the council's phase REVERB."""
    return isinstance(source.get_task_status(name), ApprovedByCouncil)


def _build_submission_view(name: str, source: BoardViewInputs) -> SubmissionView | None:
    task = source.board.tasks[name]
    if task.removed or not (task.commit or task.evidence):
        return None
    rules = source.board.rules
    is_submitted = task.state in (TaskState.DONE, TaskState.ACCEPTED, TaskState.MERGED)
    return SubmissionView(
        reviewed=task.commit or task.evidence,
        commit=task.commit or None,
        branch=to_one_line(task.branch) or None,
        evidence=to_one_line(task.evidence) or None,
        unchanged=not task.commit and task.evidence.startswith(UNCHANGED_EVIDENCE_PREFIX),
        note=replace_hidden_characters(task.note) if is_submitted and task.note else None,
        holds=[
            to_sentence_case(to_one_line(each))
            for each in task.holds or ()
            if not _is_approved_by_council(name, source)
        ],
        unpushed=(unpushed := explain_pending_push(task)) and to_sentence_case(unpushed),
        remarks=[to_sentence_case(to_one_line(each)) for each in task.remarks or ()],
        findings=list_review_concerns(task),
        runs=[to_sentence_case(each) for each in findings.format_test_runs(task.runs)] if task.runs else [],
        approvals=sum(each.verdict == "approve" for each in task.verdicts.values()),
        approvals_needed=rules.approvals,
        merged=task.merged if task.state == TaskState.MERGED else None,
        command=task_wording.format_diff_command(name) if task.commit else None,
    )


def _build_ended_attempt_row(attempt: Attempt) -> AttemptRow:
    return AttemptRow(
        number=attempt.number,
        role=attempt.role,
        title=task_wording.format_attempt_title(attempt.role, attempt.number),
        agent=to_one_line(attempt.agent),
        running=False,
        outcome=attempt.outcome,
        status=Badge(
            task_wording.capitalize_first_letter(task_wording.describe_attempt_outcome(attempt)),
            _TONE_BY_ATTEMPT_OUTCOME.get(attempt.outcome, ColourTone.WARNING),
        ),
        reason=to_sentence_case(replace_hidden_characters(attempt.reason)) or None,
        started_ms=attempt.started_ms,
        ended_ms=attempt.ended_ms,
        used=summarize_usage(budgets.total_of(attempt)),
        base=attempt.base or None,
        transcript=attempt.transcript or None,
    )


def _build_running_attempt_rows(name: str, source: BoardViewInputs) -> Iterator[AttemptRow]:
    """Yield the web page's rows for the running attempt at the task ``name``, and for the reviews of that task that
    this process's agents are running.
    """
    task = source.board.tasks[name]

    def row(role: AttemptRole, agent: str, started_ms: int, usage: Usage) -> AttemptRow:
        return AttemptRow(
            number=task.claims,
            role=role,
            title=task_wording.format_attempt_title(role, task.claims),
            agent=to_one_line(agent),
            running=True,
            outcome=None,
            status=Badge("Running", ColourTone.ACTIVE),
            started_ms=started_ms,
            used=summarize_usage(UsageTotal(usage, attempts=1, duration_ms=max(0, source.now_ms - started_ms))),
        )

    if task.state == TaskState.CLAIMED:
        yield row(AttemptRole.WORK, task.agent, task.since_ms, task.so_far or Usage())
    for agent in source.agents:
        if (agent.activity, agent.task, task.state) == (AgentActivity.REVIEWING, name, TaskState.DONE):
            yield row(AttemptRole.REVIEW, agent.name, agent.since_ms, Usage())


def _convert_legacy_verdicts(task: BoardTask) -> list[PastVerdict]:
    """Convert the task's current verdicts to ``PastVerdict`` records, for a task from before statechart 5.

    Older statecharts kept only the verdicts on a task's last submission, without their times.
    """
    work = task.commit or task.evidence
    return [PastVerdict(task.claims, work, by, each.verdict, 0, each.reason) for by, each in task.verdicts.items()]


def _build_verdict_view(given: PastVerdict, task: BoardTask, source: BoardViewInputs) -> VerdictView:
    approves = given.verdict == "approve"
    return VerdictView(
        attempt=given.attempt,
        commit=to_one_line(given.commit),
        current=given.commit == (task.commit or task.evidence),
        by=source.get_principal_name(given.by),
        verdict=given.verdict,
        status=Badge("Approved", ColourTone.SUCCESS) if approves else Badge("Changes requested", ColourTone.DANGER),
        given_ms=given.given_ms or None,
        reason=replace_hidden_characters(given.reason),
        comments=[
            LineCommentView(
                replace_hidden_characters(each.file),
                each.line,
                replace_hidden_characters(each.text),
                replace_hidden_characters(each.quote),
                each.removed,
            )
            for each in given.comments
        ],
    )
