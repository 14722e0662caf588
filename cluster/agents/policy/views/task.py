"""The page of one task: all that the log knows about it, and what a person can do."""

from __future__ import annotations

from collections.abc import Iterator

import msgspec

from cluster.agents.policy.attempts.replies import UNCHANGED
from cluster.agents.policy.status import task_wording
from cluster.agents.policy.status.result import Reason, reasons_to_read
from cluster.agents.policy.status.task_status import Asked, Merged, Removed
from cluster.agents.policy.status.usage import BudgetUse, Used, task_budget_use, used, used_by
from cluster.agents.policy.submissions import findings
from cluster.agents.policy.submissions.unpushed import waiting_text
from cluster.agents.policy.tasks.revert import revert_note
from cluster.agents.policy.text import one_line
from cluster.agents.policy.views.cards import Action, Badge, Card, TaskLink, Tone, actions_for, card, link
from cluster.agents.policy.views.goal import GoalView, goal_view
from cluster.agents.policy.views.highlight import visible
from cluster.agents.policy.views.markdown import Node, link_address, markdown_tree
from cluster.agents.policy.views.needs import PLAN, REVIEW, Need, Request, needs_of
from cluster.agents.policy.views.queue import CheckRow, check_row
from cluster.agents.policy.views.slices import Sliced
from cluster.agents.policy.views.source import Activity, Source
from cluster.agents.policy.views.wording import in_sentence_case, sentence, why_waiting
from swoosh import budgets
from swoosh.client.check_status import CheckStatus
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

LINKS_SHOWN = 100
_TONES: dict[str, Tone] = {
    AttemptOutcome.SUBMITTED: Tone.SUCCESS,
    AttemptOutcome.FAILED: Tone.DANGER,
    AttemptOutcome.INTERRUPTED: Tone.NEUTRAL,
}


class Submission(msgspec.Struct, frozen=True, kw_only=True):
    """The work that was handed in last. It stays when the task is opened again.

    Attributes:
        reviewed: what a verdict must name: the ``commit``, or else the evidence exactly. It is not for display.
        unchanged: the agent says that the task needs no change.
        holds: why only a person may approve it.
        unpushed: where it is and why, if it waits for its push.
        remarks: what the submission gate points out to the reviewer. ``findings`` includes these.
        runs: how it was tested before its review, in sentences.
        approvals: how many it has, of ``approvals_needed``. That of an operator is enough by itself.
        merged: the commit of the target that contains it.
        command: shows its changes in a terminal.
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
    findings: list[Reason]
    runs: list[str]
    approvals: int
    approvals_needed: int
    merged: str | None
    command: str | None


class PullRequestLink(msgspec.Struct, frozen=True):
    """A task's pull request. ``url`` is None if the page may not link to it."""

    number: int
    state: str
    url: str | None


class AttemptRow(msgspec.Struct, frozen=True, kw_only=True):
    """An attempt or a review. A running one has no ``outcome`` and no ``ended_ms``.

    Attributes:
        title: such as ``Attempt 2`` or ``Review of attempt 2``.
        transcript: the hash of its transcript.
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
    used: Used
    base: str | None = None
    transcript: str | None = None


class Answer(msgspec.Struct, frozen=True):
    """What an agent has asked, and what a person has answered."""

    question: str
    answer: str


class Message(msgspec.Struct, frozen=True):
    """What a person has told the task's agents. ``read`` says that one has had it."""

    number: int
    text: str
    by: str
    sent_ms: int
    read: bool


class Comment(msgspec.Struct, frozen=True):
    """A comment on a line; ``swoosh.state.LineComment`` explains the members."""

    file: str
    line: int
    text: str
    quote: str
    removed: bool


class Verdict(msgspec.Struct, frozen=True, kw_only=True):
    """A verdict on the submission ``commit``. ``current`` says that this is the latest submission.

    ``given_ms`` is None for one from before statechart 5.
    """

    attempt: int
    commit: str
    current: bool
    by: str
    verdict: str
    status: Badge
    given_ms: int | None
    reason: str
    comments: list[Comment]


class TaskView(msgspec.Struct, frozen=True, kw_only=True):
    """The answer to ``GET view/task``. Lists are oldest first.

    Attributes:
        title: in full, to be edited. So is ``text``, and ``body`` is its Markdown tree.
        source: where the task comes from. ``source_url`` is set if that is an address to which the page may link.
        outside: a stranger may have written its text.
        goal: set if it is one. ``part_of`` is the goal whose plan has added it.
        plan_file: the plan that it comes from, and ``phase`` its phase there.
        added_by: the name of the agent that has added it.
        files: those that it will probably touch.
        acceptance: its acceptance command, to be edited. A ``proposed_acceptance`` is not run.
        cause: why it waits, or what has become of it.
        need: what it needs from a person.
        question: the one with which its last attempt has ended, until it is answered.
        request: what its running agent waits for.
        question_body: the Markdown tree of either kind of question. ``note_body`` is that of the submission's note.
        after: the tasks that come first. ``dependents`` are the first of the ``dependents_total`` that come after it.
        earlier_attempts: how many attempts and reviews are no longer kept. ``used`` includes them.
        checks: those that included its last submission.
        check_failure: the end of the output when it last failed the check alone.
        check_status: set once it is merged.
        to_review: the first tasks of the project that wait for a person's review, in order.
    """

    project: str
    now_ms: int
    id: str
    card: Card
    title: str
    text: str
    body: list[Node | str]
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
    need: Need | None
    question: str | None
    request: Request | None
    question_body: list[Node | str]
    after: list[TaskLink]
    dependents: list[TaskLink]
    dependents_total: int
    submission: Submission | None
    pull_request: PullRequestLink | None
    note_body: list[Node | str]
    attempts: list[AttemptRow]
    earlier_attempts: int
    failures: int
    tries: int
    answers: list[Answer]
    messages: list[Message]
    verdicts: list[Verdict]
    checks: list[CheckRow]
    check_failure: str | None
    check_status: CheckStatus | None
    conflicts: list[str]
    fails_with: list[TaskLink]
    used: Used
    budget: BudgetUse | None
    actions: list[Action]
    to_review: list[str]


def task_view(source: Source, name: str) -> Sliced[TaskView]:
    """The page of a task that is on the board."""
    tasks, rules = source.board.tasks, source.board.rules
    task = tasks[name]
    body = yield from markdown_tree(task.text)
    dependents = [other for other, each in tasks.items() if name in each.after]
    needs = yield from needs_of(source)
    found, need, read = source.status(name), needs.of(name), task.messages_read or 0
    asked = found.question if isinstance(found, Asked) else None
    request, submission, pull = need.request if need else None, _submission(name, source), task.pull_request
    asked_now = request.text if request and request.kind == RequestKind.QUESTION else None
    question_body = yield from markdown_tree(asked or asked_now or "")
    note_body = yield from markdown_tree((submission.note if submission else None) or "")
    goal = None if task.removed else (yield from goal_view(name, task, source))
    return TaskView(
        project=source.project,
        now_ms=source.now_ms,
        id=name,
        card=card(name, source),
        title=visible(task.title),
        text=visible(task.text),
        body=body,
        source=None if task.removed else one_line(task.source) or None,
        source_url=link_address(task.source),
        outside=task.outside,
        goal=goal,
        part_of=link(task.part_of, source) if task.part_of else None,
        plan_file=one_line(task.origin.file) if task.origin else None,
        phase=one_line(task.origin.phase) or None if task.origin else None,
        added_by=source.name_of(task.added_by) if task.added_by else None,
        priority=task.effective_priority,
        labels=[one_line(each) for each in task.labels or ()],
        files=[one_line(each) for each in task.files or ()],
        acceptance=visible(task.acceptance or ""),
        proposed_acceptance=visible(task.proposed_acceptance or "") or None,
        cause=_cause(name, source),
        need=need,
        question=asked and visible(asked),
        request=request,
        question_body=question_body,
        after=[link(each, source) for each in task.after],
        dependents=[link(each, source) for each in dependents[:LINKS_SHOWN]],
        dependents_total=len(dependents),
        submission=submission,
        pull_request=PullRequestLink(pull.number, pull.state, link_address(pull.url)) if pull else None,
        note_body=note_body,
        attempts=[*map(_ended, task.attempts or ()), *_running(name, source)],
        earlier_attempts=max(0, task.used.attempts - len(task.attempts or ())) if task.used else 0,
        failures=task.failures,
        tries=rules.tries,
        answers=[Answer(visible(each.question), visible(each.answer)) for each in task.answers or ()],
        messages=[
            Message(each.number, visible(each.text), source.name_of(each.by), each.sent_ms, each.number <= read)
            for each in task.messages or ()
        ],
        verdicts=[_verdict(each, task, source) for each in task.past_verdicts or _verdicts_of_earlier_release(task)],
        checks=[check_row(each) for each in task.checks or ()],
        check_failure=visible(task.check_failure or "") or None,
        check_status=found.check if isinstance(found, Merged) else None,
        conflicts=[one_line(path) for path in task.conflicts or ()],
        fails_with=[link(each, source) for each in task.fails_with or ()],
        used=used_by(task),
        budget=task_budget_use(rules.task_budget, task),
        actions=actions_for(task),
        to_review=[*needs.tasks(PLAN), *needs.tasks(REVIEW)][:LINKS_SHOWN],
    )


def _cause(name: str, source: Source) -> str | None:
    board = source.board
    if isinstance(found := source.status(name), Removed):
        return sentence(found.text)
    task, why = board.tasks[name], why_waiting(found, source)
    match task.state:
        case TaskState.MERGED:
            return (note := revert_note(name, board.tasks)) and in_sentence_case(note)
        case TaskState.DROPPED:
            return in_sentence_case(one_line(task.note)) or None
        case TaskState.OPEN if standstill := task_wording.standstill(board, source.snapshot.usage, source.now_ms):
            return " ".join(map(sentence, filter(None, (standstill, why))))
        case _:
            return why


def _submission(name: str, source: Source) -> Submission | None:
    task = source.board.tasks[name]
    if task.removed or not (task.commit or task.evidence):
        return None
    rules, is_handed_in = source.board.rules, task.state in (TaskState.DONE, TaskState.ACCEPTED, TaskState.MERGED)
    return Submission(
        reviewed=task.commit or task.evidence,
        commit=task.commit or None,
        branch=one_line(task.branch) or None,
        evidence=one_line(task.evidence) or None,
        unchanged=not task.commit and task.evidence.startswith(UNCHANGED),
        note=visible(task.note) if is_handed_in and task.note else None,
        holds=[in_sentence_case(one_line(each)) for each in task.holds or ()],
        unpushed=(unpushed := waiting_text(task)) and in_sentence_case(unpushed),
        remarks=[in_sentence_case(one_line(each)) for each in task.remarks or ()],
        findings=reasons_to_read(task),
        runs=[in_sentence_case(each) for each in findings.run_sentences(task.runs)] if task.runs else [],
        approvals=sum(each.verdict == "approve" for each in task.verdicts.values()),
        approvals_needed=rules.approvals,
        merged=task.merged if task.state == TaskState.MERGED else None,
        command=task_wording.diff_command(name) if task.commit else None,
    )


def _ended(attempt: Attempt) -> AttemptRow:
    return AttemptRow(
        number=attempt.number,
        role=attempt.role,
        title=task_wording.attempt_title(attempt.role, attempt.number),
        agent=one_line(attempt.agent),
        running=False,
        outcome=attempt.outcome,
        status=Badge(
            task_wording.capitalized(task_wording.attempt_outcome(attempt)), _TONES.get(attempt.outcome, Tone.WARNING)
        ),
        reason=in_sentence_case(visible(attempt.reason)) or None,
        started_ms=attempt.started_ms,
        ended_ms=attempt.ended_ms,
        used=used(budgets.total_of(attempt)),
        base=attempt.base or None,
        transcript=attempt.transcript or None,
    )


def _running(name: str, source: Source) -> Iterator[AttemptRow]:
    """The attempt that has the claim, and the reviews that agents of this process are at."""
    task = source.board.tasks[name]

    def row(role: AttemptRole, agent: str, started_ms: int, usage: Usage) -> AttemptRow:
        return AttemptRow(
            number=task.claims,
            role=role,
            title=task_wording.attempt_title(role, task.claims),
            agent=one_line(agent),
            running=True,
            outcome=None,
            status=Badge("Running", Tone.ACTIVE),
            started_ms=started_ms,
            used=used(UsageTotal(usage, attempts=1, duration_ms=max(0, source.now_ms - started_ms))),
        )

    if task.state == TaskState.CLAIMED:
        yield row(AttemptRole.WORK, task.agent, task.since_ms, task.so_far or Usage())
    for agent in source.agents:
        if (agent.activity, agent.task, task.state) == (Activity.REVIEWING, name, TaskState.DONE):
            yield row(AttemptRole.REVIEW, agent.name, agent.since_ms, Usage())


def _verdicts_of_earlier_release(task: BoardTask) -> list[PastVerdict]:
    """Before statechart 5, a task kept only the verdicts on its last submission, and not their times."""
    work = task.commit or task.evidence
    return [PastVerdict(task.claims, work, by, each.verdict, 0, each.reason) for by, each in task.verdicts.items()]


def _verdict(given: PastVerdict, task: BoardTask, source: Source) -> Verdict:
    approves = given.verdict == "approve"
    return Verdict(
        attempt=given.attempt,
        commit=one_line(given.commit),
        current=given.commit == (task.commit or task.evidence),
        by=source.name_of(given.by),
        verdict=given.verdict,
        status=Badge("Approved", Tone.SUCCESS) if approves else Badge("Changes requested", Tone.DANGER),
        given_ms=given.given_ms or None,
        reason=visible(given.reason),
        comments=[
            Comment(visible(each.file), each.line, visible(each.text), visible(each.quote), each.removed)
            for each in given.comments
        ],
    )
