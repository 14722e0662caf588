"""Builds the single list of needs, the things that wait for a person, with the most urgent first.

The page, the report, the live summary, `swoosh tasks`, `swoosh review` and the notifications show this list, and treat
all kinds of needs alike. swoosh/status/task_waits.py decides which tasks need a person. To add a kind, write a function
in ``_PROJECT_NEED_FINDERS``; or, for a wait of a task, a ``NeedKind`` in ``_TASK_NEEDS_BY_URGENCY`` and its case in
``_classify_task_need``. A problem that a driver raises needs only its row in swoosh/status/problem_codes.py.

Each need has a ``key`` that identifies its event. The key is derived from the board, so it is the same at each read and
after a restart. The next question or submission of the same task has another key.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain, islice
from typing import Any

import msgspec

from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH
from cluster.agents.policy.plans.goals import format_plan_review_command, list_uncounted_tasks, map_goals_to_added_tasks
from cluster.agents.policy.scheduling import members, scheduler
from cluster.agents.policy.scheduling.outages import detect_lasting_outage
from cluster.agents.policy.scheduling.routing import format_start_worker_command
from cluster.agents.policy.status import task_wording
from cluster.agents.policy.status.briefs import list_brief_statuses
from cluster.agents.policy.status.task_status import (
    AgentAwaitingAnswer,
    AwaitingForgeMerge,
    BlockedAfterGivingUp,
    EndedWithQuestion,
    InReview,
    MergeDelayed,
    NoMatchingMember,
    PlanProposed,
    QueuedForMerge,
    RetryLimitReached,
    StuckUntilRetry,
    derive_task_status,
)
from cluster.agents.policy.submissions.unpushed import UNPUSHED_REASON_CODE, is_push_due
from cluster.agents.policy.tasks.unmerged_dependencies import get_pull_request_dependencies
from cluster.agents.policy.views import wording
from cluster.agents.policy.views.cards import TITLE_CHARS_MAX, ColourTone, PageActionName
from cluster.agents.policy.views.highlight import replace_hidden_characters
from cluster.agents.policy.views.source import AgentActivity, BoardViewInputs, LocalAgent
from cluster.common.slices import TASKS_PER_SLICE, Sliced, run_without_pauses
from cluster.common.text import (
    SHORT_COMMIT_DIGITS,
    format_count_with_noun,
    format_name_list,
    to_one_line,
    to_short_line,
    to_short_reason,
)
from swoosh import budgets
from swoosh.client.task_index import TaskGroup, get_task_index
from swoosh.hashing import compute_hex_digest
from swoosh.limits import REVIEW_ROUNDS_MAX
from swoosh.state import (
    AgentInputRequest,
    AttemptCause,
    AttemptOutcome,
    BoardTask,
    CheckPurpose,
    ProjectHold,
    PushCause,
    RequestKind,
    TaskState,
    WaitCause,
)
from swoosh.status.council_waits import format_role_claim_command, list_open_roles
from swoosh.status.issue_stops import find_forge_problem
from swoosh.status.obstacles import describe_obstacle, list_runner_obstacles, list_standby_problems
from swoosh.status.problem_codes import GRACE_PERIOD_MS, ProblemCode
from swoosh.status.task_waits import TaskWait
from swoosh.subjects import mark_rules, mark_task

NEED_SENTENCE_CHARS_MAX = 400
_LISTED_NAMES_MAX = 5
_RECHECK_AT_NEXT_START_TEXT = "This stays listed until the next `swoosh up` checks it again."
_ALL_TASKS_SUBJECT = "all tasks"


@dataclass(frozen=True, slots=True, eq=False)
class NeedKind:
    """Describes a kind of entry in the "Needs you" list, such as an agent's question or a stuck task.

    ``code`` names the kind for programs, and ``label`` names it for people. ``actions`` lists what a person can do, the
    most likely action first.
    """

    code: str
    label: str
    icon: str = "alert"
    tone: ColourTone = ColourTone.WARNING
    actions: tuple[PageActionName, ...] = ()


class RequestChoiceView(msgspec.Struct, frozen=True):
    """Describes an answer that a running agent offers. ``allows`` says that it grants a permission."""

    id: str
    label: str
    allows: bool


class AgentRequestView(msgspec.Struct, frozen=True):
    """Describes the request for which a running agent awaits a person's answer.

    The answer must name ``attempt`` and ``number``. If ``choices`` is empty, the answer is free text.
    """

    attempt: int
    number: int
    kind: str
    text: str
    detail: str
    choices: list[RequestChoiceView]
    asked_ms: int


class NeedForPerson(msgspec.Struct, frozen=True, kw_only=True):
    """Describes one thing that waits for a person.

    Attributes:
        kind: It is the code of its ``NeedKind``, which also gives ``label``, ``icon``, ``tone`` and ``actions``.
        title: It is the task's title, or else says what is wrong.
        sentence: It says in one line what has happened.
        detail: It holds the whole question, or the end of a check's output. It may have several lines.
        command: It is one command for a terminal, ready to be copied.
        tasks: These are the affected tasks. ``task`` is the first of them.
        subject: It names what is affected, such as some agents. It is None if the status of each task says everything.
        is_transient: The problem may still end by itself, so it needs nobody yet.
        seen: It is the mark that its actions send: that of its task, or else of the board's rules.
    """

    key: str
    kind: str
    label: str
    icon: str
    tone: ColourTone
    title: str
    sentence: str
    task: str | None = None
    since_ms: int | None = None
    detail: str | None = None
    request: AgentRequestView | None = None
    actions: tuple[PageActionName, ...] = ()
    command: str | None = None
    tasks: Sequence[str] = ()
    subject: str | None = None
    is_transient: bool = False
    seen: str | None = None


class BoardNeedsCollector:
    """Collects everything on a board that waits for a person. Each such thing is called a need.

    Counting the needs is cheap, because a task's need is formatted only when it is requested. ``tasks`` may hold the
    waiting tasks if ``collect_needs_with_pauses`` has already found them. ``transient`` holds the problems that need no
    person yet. Only the run's report shows those, as warnings.
    """

    def __init__(self, source: BoardViewInputs, tasks: Mapping[NeedKind, list[str]] | None = None) -> None:
        self._source = source
        self._tasks = tasks or run_without_pauses(_group_tasks_by_need(source))
        self._holds = list(_find_hold_need(source))  # comes first, since a hold refuses what most other needs advise
        is_runner_stopped = list_runner_obstacles(source.snapshot.queue, source.now_ms)
        finders = _PROJECT_NEED_FINDERS + (() if is_runner_stopped else _AGENT_NEED_FINDERS)
        found = [need for find in finders for need in find(source)]
        self._others = [need for need in found if source.has_ended or not need.is_transient]
        self.transient = [] if source.has_ended else [need for need in found if need.is_transient]

    def __len__(self) -> int:
        return len(self._holds) + sum(map(len, self._tasks.values())) + len(self._others)

    def __iter__(self) -> Iterator[NeedForPerson]:
        return chain(self._holds, self._iter_task_needs(), self._others)

    def list_most_urgent_needs(self, count: int) -> list[NeedForPerson]:
        """List the ``count`` most urgent things that wait for a person, each with at most a few of its tasks.

        Up to half of the list is reserved for needs of the whole project.
        """
        reserved = min(len(self._others), count // 2)
        first = list(islice(chain(self._holds, self._iter_task_needs()), count - reserved))
        others = self._others[: count - len(first)]
        return [*first, *(msgspec.structs.replace(need, tasks=need.tasks[:_LISTED_NAMES_MAX]) for need in others)]

    def list_tasks_with_need(self, kind: NeedKind) -> list[str]:
        """List the tasks that wait for a person for the reason ``kind``, with the longest wait first."""
        return self._tasks[kind]

    def find_task_need(self, name: str) -> NeedForPerson | None:
        """Return what the task ``name`` needs from a person, or None if it needs nothing."""
        kind = next((kind for kind, names in self._tasks.items() if name in names), None)
        return _build_task_need(kind, name, self._source) if kind else None

    def _iter_task_needs(self) -> Iterator[NeedForPerson]:
        return (_build_task_need(kind, name, self._source) for kind, names in self._tasks.items() for name in names)


def collect_needs_with_pauses(source: BoardViewInputs) -> Sliced[BoardNeedsCollector]:
    """Collect everything on the board that waits for a person, pausing regularly so that an event loop can do other
    work.
    """
    return BoardNeedsCollector(source, (yield from _group_tasks_by_need(source)))


def build_all_done_notice(source: BoardViewInputs) -> NeedForPerson | None:
    """Build the entry that says every task is finished. Return None if a task is unfinished, or if there are no
    tasks.
    """
    board = source.board
    if not board.tasks or board.totals.finished < len(board.tasks):
        return None
    last_ms = max(task.since_ms for task in board.tasks.values())
    counts = {state: board.count_in(state) for state in (TaskState.MERGED, TaskState.ACCEPTED, TaskState.DROPPED)}
    counts[TaskState.ACCEPTED] -= len(map_goals_to_added_tasks(board))
    for each in list_uncounted_tasks(board.tasks):
        counts[TaskState(each.state)] -= 1
    numbers = (*counts.items(), ("removed after the retention period", board.totals.removed))
    summary = ", ".join(f"{count:,} {state.lower()}" for state, count in numbers if count)
    kind = NeedKind("all_done", "All done", "check-circle", ColourTone.SUCCESS)
    for brief in sorted(list_brief_statuses(board), key=lambda each: not each.is_unmet):
        if brief.is_unmet:
            kind = NeedKind("all_done", "Not met", "alert", ColourTone.WARNING)
        sentence = " ".join((*brief.notes, f"All tasks are finished: {summary or 'none was needed'}."))
        return _build_need(kind, last_ms, brief.headline, sentence, since_ms=last_ms)
    return _build_need(kind, last_ms, "All tasks are finished", f"{summary}.", since_ms=last_ms)


def _build_need(
    kind: NeedKind, event: object, title: str, sentence: str, tasks: Sequence[str] = (), **more: Any
) -> NeedForPerson:
    """Build a "Needs you" entry of the given ``kind``.

    ``event`` becomes part of the entry's key, and distinguishes the entry from other entries of that kind. ``more``
    holds further fields of ``NeedForPerson``.
    """
    return NeedForPerson(
        key=f"{kind.code}:{event}",
        kind=kind.code,
        label=kind.label,
        icon=kind.icon,
        tone=kind.tone,
        actions=kind.actions,
        title=to_short_line(title, TITLE_CHARS_MAX),
        sentence=to_short_line(sentence, NEED_SENTENCE_CHARS_MAX),
        task=tasks[0] if tasks else None,
        tasks=tasks,
        **more,
    )


def _compute_short_hash(text: str) -> str:
    return compute_hex_digest("need", text.encode(errors="replace"))[:12]


# --- tasks ------------------------------------------------------------------------------------------------------------

_REPLY = (PageActionName.ANSWER_REQUEST, PageActionName.STOP)
_JUDGE = (PageActionName.APPROVE, PageActionName.REJECT)
_RETRY_ACTIONS = (PageActionName.RETRY, PageActionName.EDIT, PageActionName.DROP)

PERMISSION_NEED = NeedKind("permission", "Needs permission", "shield", actions=_REPLY)
AGENT_REQUEST_NEED = NeedKind("request", "Question", "question", actions=_REPLY)
QUESTION_NEED = NeedKind("question", "Question", "question", actions=(PageActionName.ANSWER, PageActionName.DROP))
PLAN_REVIEW_NEED = NeedKind("plan", "A plan to review", "graph", actions=_JUDGE)
REVIEW_NEED = NeedKind("review", "To review", "eye", actions=_JUDGE)
WITHHELD_PUSH_NEED = NeedKind("withheld", "Not pushed", "shield", actions=(PageActionName.ALLOW_PUSH, *_JUDGE))
_MISSING_MEMBER_NEED = NeedKind("role", "No member")
STUCK_TASK_NEED = NeedKind("stuck", "Stuck", "alert", ColourTone.DANGER, _RETRY_ACTIONS)
GAVE_UP_NEED = NeedKind("gave_up", "Gave up", actions=_RETRY_ACTIONS)
_NEED_BY_WAIT_CAUSE: dict[str, NeedKind] = {
    WaitCause.STOPPED: NeedKind("stopped", "Stopped", "stop", ColourTone.NEUTRAL, _RETRY_ACTIONS),
    WaitCause.DECLINED: NeedKind("declined", "Declined", "stop", ColourTone.NEUTRAL, _RETRY_ACTIONS),
    WaitCause.BUDGET: NeedKind(
        "task_budget",
        "Over budget",
        "coin",
        ColourTone.DANGER,
        (PageActionName.RETRY, PageActionName.BUDGETS, PageActionName.DROP),
    ),
}
_TASK_NEEDS_BY_URGENCY = (
    PERMISSION_NEED,
    AGENT_REQUEST_NEED,
    QUESTION_NEED,
    PLAN_REVIEW_NEED,
    WITHHELD_PUSH_NEED,
    REVIEW_NEED,
    STUCK_TASK_NEED,
    *_NEED_BY_WAIT_CAUSE.values(),
    GAVE_UP_NEED,
)


def _group_tasks_by_need(source: BoardViewInputs) -> Sliced[dict[NeedKind, list[str]]]:
    """Group the tasks that wait for a person by their ``NeedKind``, with the longest wait first in each group."""
    tasks = source.board.tasks
    reviewers = [] if source.has_ended else [agent for agent in source.agents if _can_agent_review(agent)]
    found: dict[NeedKind, list[str]] = {kind: [] for kind in _TASK_NEEDS_BY_URGENCY}
    begun = source.board.in_state(TaskState.CLAIMED, TaskState.STUCK, TaskState.DONE)
    for number, name in enumerate([*begun, *get_task_index(tasks).get_task_names(TaskGroup.WAITING)], 1):
        if kind := _classify_task_need(name, source, reviewers):
            found[kind].append(name)
        if number % TASKS_PER_SLICE == 0:
            yield
    return {kind: sorted(names, key=lambda name: tasks[name].since_ms) for kind, names in found.items()}


def _classify_task_need(name: str, source: BoardViewInputs, reviewers: list[LocalAgent]) -> NeedKind | None:
    """Return the kind of the task's own entry. The board does not know the ``reviewers`` of this process so well."""
    task = source.board.tasks[name]
    match source.find_task_wait(name):
        case TaskWait.REPLY:
            is_permission = task.open_request and task.open_request.kind == RequestKind.PERMISSION
            return PERMISSION_NEED if is_permission else AGENT_REQUEST_NEED
        case TaskWait.RETRY if task.wait and task.wait.outcome == AttemptOutcome.QUESTION:
            return QUESTION_NEED
        case TaskWait.RETRY:
            return _NEED_BY_WAIT_CAUSE.get(task.wait.outcome, STUCK_TASK_NEED) if task.wait else STUCK_TASK_NEED
        case TaskWait.PLAN_APPROVAL:
            return PLAN_REVIEW_NEED
        case TaskWait.PUSH_PERMISSION:
            return WITHHELD_PUSH_NEED
        case TaskWait.APPROVAL | TaskWait.TASK_BUDGET | TaskWait.UNDECIDED_REVIEW | TaskWait.TOO_FEW_MEMBERS:
            return REVIEW_NEED
        case TaskWait.REVIEWER if source.board.council or not _will_local_agent_review(name, task, reviewers):
            return REVIEW_NEED
        case TaskWait.VERDICT if source.has_ended:  # the members have ended too, though their leases may last
            return REVIEW_NEED
        case TaskWait.FORGE:
            return None
        case _ if scheduler.is_waiting_for_any_merge(name, source.board):  # agents try again, but that may not help
            return GAVE_UP_NEED
        case _:
            return None


def _can_agent_review(agent: LocalAgent) -> bool:
    """Return whether the local ``agent`` can review submissions, now or later.

    A paused agent counts, since its pause ends by itself, unless the agent is not logged in.
    """
    return agent.reviews and agent.activity is not AgentActivity.STOPPED and agent.cause is not AttemptCause.LOGIN


def _will_local_agent_review(name: str, task: BoardTask, reviewers: list[LocalAgent]) -> bool:
    """Return whether one of this process's ``reviewers`` is reviewing the task's submission, or will do so later."""
    authors_and_judges = {each.agent for each in task.attempts or () if each.owner in task.verdicts} | {task.agent}
    authors_and_judges |= {each.agent for each in task.attempts or () if task.is_written_by(each.owner)}
    return any(agent.task == name or agent.name not in authors_and_judges for agent in reviewers)


def _build_task_need(kind: NeedKind, name: str, source: BoardViewInputs) -> NeedForPerson:
    task = source.board.tasks[name]
    found = source.get_task_status(name)
    why = wording.explain_wait_for_page(found, source) or ""
    answer = f"swoosh task answer {name} 'your answer'"
    retry = f"swoosh task retry {name}"

    def need(
        sentence: str, command: str, request: AgentRequestView | None = None, detail: str | None = None
    ) -> NeedForPerson:
        event = f"{name}:{task.claims}:{request.number if request else task.since_ms}"
        since_ms = request.asked_ms if request else task.since_ms
        return _build_need(
            kind,
            event,
            task.title,
            sentence,
            [name],
            since_ms=since_ms,
            detail=detail,
            request=request,
            command=command,
            seen=mark_task(task),
        )

    match found:
        case AgentAwaitingAnswer(asked):
            command = f"swoosh task show {name}" if asked.choices else answer  # it lists the choices
            return need(
                f"{task.agent} {task_wording.get_request_verb(asked)}: {asked.text}",
                command,
                _build_request_view(task.claims, asked),
            )
        case EndedWithQuestion(question):
            return need(f"The agent asks: {question}", answer, detail=replace_hidden_characters(question))
        case PlanProposed(tasks):
            proposes = f"{task.agent or 'Its checklist'} proposes {format_count_with_noun(len(tasks), 'task')}"
            return need(f"{proposes}. Nothing begins before you accept the plan.", format_plan_review_command(name))
        case InReview(requirements, unpushed=str(unpushed), is_withheld=True):
            sentence = (
                f"{wording.format_as_sentence(unpushed)} {' '.join(map(wording.format_as_sentence, requirements))}"
            )
            return need(sentence, f"swoosh task allow-push {name} --commit {task.commit[:SHORT_COMMIT_DIGITS]}")
        case InReview(requirements):
            awaited = "your approval" if requirements else "a review"
            return need(f"The work of {task.agent} waits for {awaited}. {why}", "swoosh review")
        case RetryLimitReached(failures):
            return need(f"It failed {task_wording.format_repeat_count(failures)}. {why}", retry)
        case BlockedAfterGivingUp(reason):
            then = "An agent tries again after other work is merged, or when you retry it."
            return need(f"Its agent gave up: {wording.format_as_sentence(to_short_reason(reason))} {then}", retry)
        case StuckUntilRetry(WaitCause.BUDGET):
            return need(f"{why} A retry gives it a new budget.", retry)
        case StuckUntilRetry(WaitCause.NO_PROGRESS):
            return need(f"Too many attempts have made no progress. The last one: {why}", retry)
        case StuckUntilRetry(WaitCause.REVIEWS):
            return need(f"Agents have acted on {REVIEW_ROUNDS_MAX} reviews of it. The next one waits: {why}", retry)
        case StuckUntilRetry(WaitCause.STOPPED):
            return need(f"It was stopped. {why}", retry)
        case _:
            return need(why, retry)


def _build_request_view(attempt: int, asked: AgentInputRequest) -> AgentRequestView:
    choices = [RequestChoiceView(each.id, to_one_line(each.label), each.allows) for each in asked.choices]
    text = replace_hidden_characters(asked.text)
    detail = replace_hidden_characters(asked.detail)
    return AgentRequestView(attempt, asked.number, asked.kind, text, detail, choices, asked.asked_ms)


# --- the project ------------------------------------------------------------------------------------------------------


def _find_hold_need(source: BoardViewInputs) -> Iterator[NeedForPerson]:
    hold = source.board.hold
    council = source.board.council
    if hold is ProjectHold.QUARANTINED or (council and council.is_quarantined):
        yield _build_need(
            NeedKind("quarantine", "Quarantined", "shield", ColourTone.DANGER),
            budgets.format_utc_day(source.now_ms),
            "The project is in quarantine",
            "A scan found something that the policy forbids, such as a key. No agent runs until you have looked at it "
            "and typed `swoosh quarantine release --reason checked`.",
            subject=_ALL_TASKS_SUBJECT,
            command=f"swoosh quarantine show --project {source.project}",
        )
    elif hold:
        resume = f"""swoosh propose CONTROL_RESUMED --project {source.project} --inputs '{{"reason": "go on"}}'"""
        yield _build_need(
            NeedKind("hold", "On hold", "pause"),
            f"{hold}:{budgets.format_utc_day(source.now_ms)}",
            task_wording.capitalize_first_letter(hold.reason),
            f"No agent runs and nothing is merged, because {hold.reason}. The agents' work is saved.",
            subject=_ALL_TASKS_SUBJECT,
            command=resume if hold is ProjectHold.PAUSED else f"swoosh explain --project {source.project}",
        )


def _find_pause_or_budget_needs(source: BoardViewInputs) -> Iterator[NeedForPerson]:
    rules = source.board.rules
    if source.board.totals.finished == len(source.board.tasks):
        return
    if rules.paused:
        yield _build_need(
            NeedKind("paused", "Paused", "pause", actions=(PageActionName.RESUME,)),
            rules.paused.since_ms,
            "No task begins until you resume",
            wording.format_as_sentence(task_wording.describe_agent_pause(rules.paused)),
            subject=_ALL_TASKS_SUBJECT,
            since_ms=rules.paused.since_ms,
            command="swoosh resume",
            seen=mark_rules(rules),
        )
    if (budget := rules.day_budget) and (spent := budgets.day_spent(rules, source.snapshot.usage, source.now_ms)):
        yield _build_need(
            NeedKind("day_budget", "Budget", "coin", ColourTone.DANGER, (PageActionName.BUDGETS,)),
            f"{budgets.format_utc_day(source.now_ms)}:{budget.tokens or 0}:{budget.cost_micros or 0}",
            "Today's budget is spent",
            f"{task_wording.capitalize_first_letter(spent)}. They go on at 00:00 UTC, or when you raise it.",
            subject=_ALL_TASKS_SUBJECT,
            command="swoosh budget --day AMOUNT",
        )


def _find_broken_target_need(source: BoardViewInputs) -> Iterator[NeedForPerson]:
    queue = source.snapshot.queue
    if not queue.target_failure:
        return
    failed = [each for each in queue.checks if each.purpose == CheckPurpose.TARGET and not each.passed]
    title = to_one_line(f"{source.board.rules.target or DEFAULT_TARGET_BRANCH} fails the check by itself")
    yield _build_need(
        NeedKind("target", "Broken target", "alert", ColourTone.DANGER, (PageActionName.ADD,)),
        f"{queue.commit}:{source.board.rules.check_hash}",
        title,
        "Only work that fixes it is merged. Add a task for that, or commit a fix.",
        subject=title,
        since_ms=failed[-1].ended_ms if failed else None,
        detail=replace_hidden_characters(queue.target_failure),
        command="swoosh queue",
    )


def _find_needs_from_problems(source: BoardViewInputs) -> Iterator[NeedForPerson]:
    """Yield a "Needs you" entry for each problem of a driver that requires a person.

    A problem without an ``about`` value counts as a new event if it reappears on another day. Its entry then gets a new
    key.
    """
    for problem in source.all_problems:
        if heading := problem.heading:
            task = source.board.tasks.get(problem.task or "")
            since_ms = source.now_ms if problem.since_ms is None else problem.since_ms
            need = _build_need(
                NeedKind(problem.code, heading.label, heading.icon),
                _compute_short_hash(f"{problem.task}:{problem.about or budgets.format_utc_day(since_ms)}"),
                task.title if task else heading.title,
                wording.format_as_sentence(problem.text_with_advice),
                [problem.task] if problem.task else [],
                subject=problem.task or heading.label.lower(),
                since_ms=problem.since_ms,
                detail=problem.detail and replace_hidden_characters(problem.detail),
                command=problem.command and to_one_line(problem.command),
                is_transient=problem.is_in_grace_period(source.now_ms),
            )
            if source.has_ended and not problem.traits.is_notice:  # only a merger clears it
                need = msgspec.structs.replace(need, sentence=f"{need.sentence} {_RECHECK_AT_NEXT_START_TEXT}")
            yield need


def _find_accepted_task_needs(source: BoardViewInputs) -> Iterator[NeedForPerson]:
    """Yield the "Needs you" entries for accepted tasks that are not merged yet:
    - One entry for each cause of delay, unless that cause already has its own entry.
    - One entry for all open pull requests.
    - One entry for the tasks that were still queued when the run ended.

    A delay without a code is attributed to the target branch if that branch fails the check.
    """
    tasks = source.board.tasks
    delivered = []
    queued = []
    delayed: dict[str, tuple[str, list[str]]] = {}
    reported_codes = {UNPUSHED_REASON_CODE, *(each.code for each in source.all_problems if each.heading)}
    not_to_merge = {each.task for each in source.all_problems if each.traits.hides_merge_prompt}
    if source.snapshot.queue.target_failure:
        reported_codes.add(ProblemCode.TARGET_BROKEN)
    for name in sorted(source.board.in_state(TaskState.ACCEPTED), key=lambda name: tasks[name].since_ms):
        match derive_task_status(name, source.board):
            case QueuedForMerge():
                queued.append(name)
            case AwaitingForgeMerge() if name not in not_to_merge:
                delivered.append(name)
            case MergeDelayed(reason, code) if (code or ProblemCode.TARGET_BROKEN) not in reported_codes:
                delayed.setdefault(code or reason, (reason, []))[1].append(name)
            case _:
                pass
    merge = NeedKind("merge", "Merge pending", "merge")
    for why, group in delayed.values():
        names, is_new = _select_blocked_tasks(group, TaskWait.BLOCKED_MERGE, source)
        title = f"{len(names):,} tasks cannot be merged"
        yield _build_need_for_task_group(
            merge, names, source, title, wording.format_as_sentence(why), command="swoosh queue", is_transient=is_new
        )
    if queued and source.has_ended:
        title = f"{len(queued):,} tasks are not merged yet"
        yield _build_need_for_task_group(
            merge, queued, source, title, "Accepted work waits until `swoosh up` runs again."
        )
    if delivered:
        yield _build_need_for_task_group(
            NeedKind("pull_requests", "Pull requests", "merge", ColourTone.NEUTRAL),
            delivered,
            source,
            f"{len(delivered):,} pull requests are open",
            _describe_open_pull_requests(delivered, tasks),
            event=budgets.format_utc_day(source.now_ms),  # the forge notifies of each one
        )


def _find_unpushed_work_needs(source: BoardViewInputs) -> Iterator[NeedForPerson]:
    """Yield the "Needs you" entries for submissions that are not pushed to the remote yet, one entry for each machine
    and cause.

    The machine that holds a submission retries the push by itself.
    """
    tasks = source.board.tasks
    waiting = dict[tuple[str, str], list[tuple[int, str]]]()
    for name in source.board.in_state(TaskState.DONE, TaskState.ACCEPTED):
        push = tasks[name].awaited_push
        if push and is_push_due(tasks[name]) and source.find_task_wait(name) is not TaskWait.FORGE:
            waiting.setdefault((push.machine, push.cause), []).append((max(push.since_ms, tasks[name].since_ms), name))
    for (machine, cause), found in waiting.items():
        names, is_new = _select_blocked_tasks([name for _, name in sorted(found)], TaskWait.BLOCKED_PUSH, source)
        first = names[0]
        push = tasks[first].awaited_push
        where = to_one_line(machine)
        assert push is not None
        if is_refused := cause == PushCause.REFUSED:
            why = "The remote refuses the push. Correct the token or the rule, and the work is pushed from"
        else:
            why = "Its push is allowed. Run `swoosh up` on"
        yield _build_need_for_task_group(
            NeedKind(UNPUSHED_REASON_CODE, "Push pending", "lock", ColourTone.DANGER),
            names,
            source,
            f"{len(names):,} tasks wait for their push",
            f"The work is finished. {why} {where}.",
            subject=format_name_list(names, _LISTED_NAMES_MAX),
            detail=replace_hidden_characters(push.reason) if is_refused else None,
            is_transient=is_new,
        )


def _select_blocked_tasks(group: list[str], blocked: TaskWait, source: BoardViewInputs) -> tuple[list[str], bool]:
    """Return the tasks to list for a common problem, and whether that problem may still end by itself for all.

    Once some tasks need a person, the others are left out, unless the run has ended.
    """
    names = [name for name in group if source.find_task_wait(name) is blocked]
    return names if names and not source.has_ended else group, not names


def _describe_open_pull_requests(delivered: Sequence[str], tasks: Mapping[str, BoardTask]) -> str:
    drafts = [name for name in delivered if get_pull_request_dependencies(tasks[name])]
    ready = [name for name in delivered if not get_pull_request_dependencies(tasks[name])]
    first = f"Review and merge at the forge: {format_name_list(ready, _LISTED_NAMES_MAX)}. " if ready else ""
    return (
        first + (f"Drafts that wait for other tasks: {format_name_list(drafts, _LISTED_NAMES_MAX)}." if drafts else "")
    ).strip()


def _find_missing_worker_needs(source: BoardViewInputs) -> Iterator[NeedForPerson]:
    """Yield one "Needs you" entry for each set of labels that ready tasks require and no present worker has.

    The entry is transient if no worker at all is present, since the workers may just be starting.
    """
    board = source.board
    workers = members.add_council_members_to_workers(source.board, source.workers)
    for labels, lacking in workers.find_tasks_lacking_workers(board).items():
        names = [name for name in lacking if not find_forge_problem(name, board)]
        if not names or (board.council and isinstance(derive_task_status(names[0], board), NoMatchingMember)):
            continue
        yield _build_need_for_task_group(
            NeedKind("labels", "No agent"),
            names,
            source,
            f"{len(names):,} tasks cannot begin",
            f"{task_wording.capitalize_first_letter(task_wording.describe_missing_worker(labels))}. "
            "Start one with this command.",
            subject=format_name_list(names, _LISTED_NAMES_MAX),
            command=format_start_worker_command(labels),
            is_transient=source.find_task_wait(names[0]) is not TaskWait.LABELLED_WORKER,
        )


def _find_failed_setup_need(source: BoardViewInputs) -> Iterator[NeedForPerson]:
    """Yield a "Needs you" entry if a failed setup keeps the council from locking a plan."""
    council = source.board.council
    if council is None:
        return
    if council.trial and council.has_failed_trial_run(source.board.rules):
        yield _build_need(
            NeedKind("setup", "Setup fails", tone=ColourTone.DANGER),
            _compute_short_hash(f"{council.trial.setup}:{council.trial.content_hash}"),
            "The setup has failed its trial run",
            "No plan is locked until it passes. Commit a fix, or name another command with `swoosh up --setup`.",
            subject=_ALL_TASKS_SUBJECT,
            since_ms=council.trial.ended_ms,
            detail=replace_hidden_characters(council.trial.output),
        )


def _find_open_role_need(source: BoardViewInputs) -> Iterator[NeedForPerson]:
    council = source.board.council
    if council and council.has_election_begun and not council.is_held and (roles := list_open_roles(council)):
        yield _build_need(
            _MISSING_MEMBER_NEED,
            _compute_short_hash(f"{council.cycle}:{roles}"),
            f"The council lacks {format_count_with_noun(len(roles), 'member')}",
            f"It is elected once agents have claimed these roles: {format_name_list(roles, _LISTED_NAMES_MAX)}.",
            subject="the council",
            command=to_one_line(format_role_claim_command(source.project, roles[0])),
            is_transient=_are_agents_starting(source),
        )


def _find_missing_member_needs(source: BoardViewInputs) -> Iterator[NeedForPerson]:
    """Yield one "Needs you" entry for each council role that ready tasks need and that no agent fills.

    If `swoosh up` has ended, its members are not reported as missing, since they return with its next start.
    """
    council = source.board.council
    waiting = dict[NoMatchingMember, list[str]]()
    for name in source.board.ready if council and not council.is_held else ():
        found = derive_task_status(name, source.board) if source.find_task_wait(name) is TaskWait.MEMBER else None
        if isinstance(found, NoMatchingMember) and not (source.has_ended and found.seat and found.seat.agent):
            waiting.setdefault(found, []).append(name)
    for found, names in waiting.items():
        known = format_name_list([seat.role for seat in council.seats] if council else [], _LISTED_NAMES_MAX)
        remedy = (
            "Start one with this command." if found.seat else f"Drop it, or label it `role:NAME` with one of {known}."
        )
        yield _build_need_for_task_group(
            _MISSING_MEMBER_NEED,
            names,
            source,
            f"{len(names):,} tasks cannot begin",
            f"{wording.format_as_sentence(task_wording.describe_missing_council_member(found))} {remedy}",
            subject=format_name_list(names, _LISTED_NAMES_MAX),
            command=to_one_line(format_role_claim_command(source.project, found.role)) if found.seat else None,
            is_transient=found.seat is not None and _are_agents_starting(source),
        )


def _are_agents_starting(source: BoardViewInputs) -> bool:
    """Return whether this process's agents became active so recently that they may not have claimed their council
    roles yet.
    """
    return bool(source.agents) and all(source.now_ms - agent.since_ms < GRACE_PERIOD_MS for agent in source.agents)


def _build_need_for_task_group(
    kind: NeedKind,
    names: Sequence[str],
    source: BoardViewInputs,
    title: str,
    sentence: str,
    event: str | None = None,
    **more: Any,
) -> NeedForPerson:
    """Build one "Needs you" entry for the tasks in ``names``, which all wait for the same thing.

    ``title`` is used if there are several tasks. For a single task, the entry has the task's title.
    """
    first = source.board.tasks[names[0]]
    event = event or f"{names[0]}:{first.since_ms}"
    title = first.title if len(names) == 1 else title
    return _build_need(kind, event, title, sentence, names, since_ms=first.since_ms, **more)


def _find_missing_login_need(source: BoardViewInputs) -> Iterator[NeedForPerson]:
    """Yield a single "Needs you" entry for all agents that are not logged in.

    The agents keep retrying, so the entry's key changes only once a day, and not with each retry.
    """
    local = {agent.name for agent in source.agents}
    reasons = {agent.name: agent.detail for agent in source.agents if agent.cause is AttemptCause.LOGIN}
    board = source.board
    for name in chain(get_task_index(board.tasks).get_task_names(TaskGroup.WAITING), board.in_state(TaskState.DONE)):
        task = board.tasks[name]
        if task.attempts and (last := task.attempts[-1]).cause == AttemptCause.LOGIN and last.agent not in local:
            reasons[last.agent] = last.reason
    if reasons:
        who = to_one_line(format_name_list(sorted(reasons), _LISTED_NAMES_MAX))
        yield _build_need(
            NeedKind("login", "Not logged in", "lock", ColourTone.DANGER, _list_cooldown_actions(source)),
            budgets.format_utc_day(source.now_ms),
            f"{who} {'is' if len(reasons) == 1 else 'are'} not logged in",
            f"Log in with the agent's own program, and the work continues. Its error: “{reasons[min(reasons)]}”",
            subject=who,
            seen=mark_rules(board.rules),
        )


def _list_cooldown_actions(source: BoardViewInputs) -> tuple[PageActionName, ...]:
    """List the action that lets agents try again at once, unless it would also end a person's pause."""
    return () if source.board.rules.paused or source.has_ended else (PageActionName.RESUME,)


def _find_outage_need(source: BoardViewInputs) -> Iterator[NeedForPerson]:
    if outage := detect_lasting_outage(source.board):
        who = to_one_line(outage.latest.agent)
        times = task_wording.format_repeat_count(outage.attempts)
        what = f"The agents were unavailable {times}."
        if outage.crashed:
            crashed = format_name_list(outage.crashed, _LISTED_NAMES_MAX)
            what = f"The agents' command keeps failing at once, with {crashed}."
        yield _build_need(
            NeedKind("outage", "Agents unavailable", "alert", ColourTone.DANGER, _list_cooldown_actions(source)),
            budgets.format_utc_day(outage.since_ms),
            f"{who} cannot work",
            f"{what} The last reason: “{outage.latest.reason}”",
            subject=who,
            since_ms=outage.since_ms,
            command=f"swoosh task show {outage.task}",
            seen=mark_rules(source.board.rules),
        )


def _find_halted_agent_needs(source: BoardViewInputs) -> Iterator[NeedForPerson]:
    """Yield one "Needs you" entry for each group of agents that have paused or stopped for the same cause.

    Skip causes that have their own entry, such as a missing login.
    """
    halted: dict[tuple[AgentActivity, AttemptCause | None], list[LocalAgent]] = {}
    reported_causes = [AttemptCause.LOGIN, AttemptCause.PAUSE]
    if budgets.day_spent(source.board.rules, source.snapshot.usage, source.now_ms):
        reported_causes.append(AttemptCause.BUDGET)
    for agent in source.agents:
        if agent.is_halted and agent.cause not in reported_causes:
            halted.setdefault((agent.activity, agent.cause), []).append(agent)
    for (activity, cause), agents in halted.items():
        who = to_one_line(format_name_list([each.name for each in agents], _LISTED_NAMES_MAX))
        since_ms = min(each.since_ms for each in agents)
        why, *others = dict.fromkeys(each.detail for each in agents)
        is_lasting = cause in (AttemptCause.MACHINE, AttemptCause.BUDGET) or any(each.keeps_failing for each in agents)
        actions = _list_cooldown_actions(source) if agents[0].is_in_cooldown else ()
        yield _build_need(
            NeedKind("agent", f"Agent {activity}", "alert", ColourTone.DANGER, actions),
            f"{budgets.format_utc_day(since_ms)}:{activity}:{cause}",
            f"{who} {'has' if len(agents) == 1 else 'have'} {activity}",
            wording.format_as_sentence(f"paused: {why}" if activity is AgentActivity.PAUSED else why),
            subject=who,
            since_ms=since_ms,
            detail=replace_hidden_characters("\n".join(others)) or None,
            is_transient=activity is AgentActivity.PAUSED and not is_lasting,
            seen=mark_rules(source.board.rules),
        )


def _find_runner_needs(source: BoardViewInputs) -> Iterator[NeedForPerson]:
    queue = source.snapshot.queue
    now_ms = source.now_ms
    for each in (*list_runner_obstacles(queue, now_ms), *list_standby_problems(queue, now_ms)):
        heading = each.heading
        assert heading is not None
        cause = f"{each.runner}:{each.code}" if each.runner else each.code
        text = describe_obstacle(each)
        tone = ColourTone.NEUTRAL if each.code == ProblemCode.RUNNER_THROTTLED else ColourTone.DANGER
        yield _build_need(
            NeedKind("runner", heading.label, heading.icon, tone),
            f"{_compute_short_hash(cause)}:{each.since_ms}",
            heading.title,
            text,
            subject="runner",
            since_ms=each.since_ms,
            detail=replace_hidden_characters(text) if len(text) > NEED_SENTENCE_CHARS_MAX else None,
            command=each.command and to_one_line(each.command),
        )


_PROJECT_NEED_FINDERS = (
    _find_runner_needs,
    _find_pause_or_budget_needs,
    _find_failed_setup_need,
    _find_broken_target_need,
    _find_needs_from_problems,
    _find_accepted_task_needs,
    _find_unpushed_work_needs,
)
_AGENT_NEED_FINDERS = (
    _find_open_role_need,
    _find_missing_member_needs,
    _find_missing_worker_needs,
    _find_missing_login_need,
    _find_outage_need,
    _find_halted_agent_needs,
)
"""These find that agents are missing or stopped. If a runner has reported why, only that cause is shown."""
