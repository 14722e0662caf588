"""What needs a person, most urgent first: for the top of the page, and for notifications.

Each need has a ``key`` that identifies this one event. It is made from the board, so it is the same at each read and
after a restart. The next question or submission of the same task has another key.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from enum import StrEnum
from itertools import chain, islice

import msgspec

from cluster.agents.policy import status
from cluster.agents.policy.goals import awaited_proposal, plan_command, planned_goals
from cluster.agents.policy.queue_status import counted
from cluster.agents.policy.routing import start_command
from cluster.agents.policy.scheduling import needs_a_person
from cluster.agents.policy.target import TARGET
from cluster.agents.policy.text import listed, one_line, short_line
from cluster.agents.policy.views import wording
from cluster.agents.policy.views.cards import TITLE_CHARS, Action
from cluster.agents.policy.views.highlight import visible
from cluster.agents.policy.views.slices import TASKS_PER_SLICE, Sliced, at_once
from cluster.agents.policy.views.source import Activity, LocalAgent, Source
from swoosh import budgets
from swoosh.client.task_index import Group, index_of
from swoosh.hashing import digest_hex
from swoosh.state import (
    AgentPool,
    AttemptCause,
    AttemptOutcome,
    AttemptRole,
    BoardTask,
    CheckPurpose,
    RequestKind,
    TaskState,
    WaitCause,
)

SENTENCE_CHARS = 400
DELAY_MS = 60_000
"""Mergers try again by themselves. A delay within this time after the approval may be a remote that is briefly away."""
_NAMED_MAX = 5


class Kind(StrEnum):
    """The kinds of needs, in their order of urgency."""

    PERMISSION = "permission"
    """A running agent waits for a permission."""
    REQUEST = "request"
    """A running agent waits for an answer."""
    QUESTION = "question"
    """An attempt has ended with a question."""
    PLAN = "plan"
    """An agent has proposed a plan for a goal."""
    REVIEW = "review"
    STUCK = "stuck"
    STOPPED = "stopped"
    DECLINED = "declined"
    """A person has closed its pull request."""
    TASK_BUDGET = "task_budget"
    DAY_BUDGET = "day_budget"
    TARGET = "target"
    COMMITS = "commits"
    """The merger leaves the user's newest commits out of the target."""
    PLAN_FILE = "plan_file"
    """The board does not follow a plan file."""
    MERGE = "merge"
    PULL_REQUESTS = "pull_requests"
    """Pull requests wait for people at the forge."""
    LABELS = "labels"
    """No worker that is present has the labels of some tasks."""
    LOGIN = "login"
    AGENT = "agent"
    """An agent of this process has stopped by itself."""
    ALL_DONE = "all_done"
    """No need, but news; only ``all_done`` gives it."""


_LABELS = {
    Kind.PERMISSION: "Needs permission",
    Kind.REQUEST: "Question",
    Kind.QUESTION: "Question",
    Kind.PLAN: "A plan to review",
    Kind.REVIEW: "To review",
    Kind.STUCK: "Stuck",
    Kind.STOPPED: "Stopped",
    Kind.DECLINED: "Declined",
    Kind.TASK_BUDGET: "Over budget",
    Kind.DAY_BUDGET: "Budget",
    Kind.TARGET: "Broken target",
    Kind.COMMITS: "Your commits",
    Kind.PLAN_FILE: "Plan file",
    Kind.MERGE: "Merge waits",
    Kind.PULL_REQUESTS: "Pull requests",
    Kind.LABELS: "No agent",
    Kind.LOGIN: "Not logged in",
    Kind.AGENT: "Agent stopped",
    Kind.ALL_DONE: "All done",
}


class Offer(msgspec.Struct, frozen=True):
    """An answer that a running agent offers. ``allows`` says that it grants a permission."""

    id: str
    label: str
    allows: bool


class Request(msgspec.Struct, frozen=True):
    """What a running agent waits for. An answer names ``attempt`` and ``number``; without ``choices``, it is text."""

    attempt: int
    number: int
    kind: str
    text: str
    detail: str
    choices: list[Offer]
    asked_ms: int


class Need(msgspec.Struct, frozen=True, kw_only=True):
    """One thing that waits for a person.

    Attributes:
        label: the ``kind`` in words.
        title: that of the task, or else what is wrong.
        sentence: what has happened, in one line.
        detail: the whole question, or the end of a check's output. It may have several lines.
        actions: the most likely one first.
        command: one command for a terminal, ready to be copied.
    """

    key: str
    kind: Kind
    label: str
    title: str
    sentence: str
    task: str | None = None
    since_ms: int | None = None
    detail: str | None = None
    request: Request | None = None
    actions: tuple[Action, ...] = ()
    command: str | None = None


class Needs:
    """The needs of a board. Counting them is cheap; each is put into words only when it is asked for.

    ``tasks`` is for ``needs_of``, which has already looked for the tasks that wait.
    """

    def __init__(self, source: Source, tasks: Mapping[Kind, list[str]] | None = None) -> None:
        self._source, self._tasks = source, tasks or at_once(_waiting_tasks(source))
        finders = (_day_budget, _target, _commits, _plan_files, _merges, _pull_requests, _labels, _logins, _halted)
        self._others = [need for find in finders for need in find(source)]

    def __len__(self) -> int:
        return sum(map(len, self._tasks.values())) + len(self._others)

    def __iter__(self) -> Iterator[Need]:
        return chain(self._of_tasks(), self._others)

    def first(self, count: int) -> list[Need]:
        """The most urgent needs. Those of the whole project get up to half of the places, however many tasks wait."""
        of_tasks = list(islice(self._of_tasks(), count - min(len(self._others), count // 2)))
        return [*of_tasks, *self._others[: count - len(of_tasks)]]

    def tasks(self, kind: Kind) -> list[str]:
        """The tasks with a need of this kind, in order."""
        return self._tasks[kind]

    def of(self, name: str) -> Need | None:
        """The need of one task."""
        kind = next((kind for kind, names in self._tasks.items() if name in names), None)
        return _of_task(kind, name, self._source) if kind else None

    def _of_tasks(self) -> Iterator[Need]:
        return (_of_task(kind, name, self._source) for kind, names in self._tasks.items() for name in names)


def needs_of(source: Source) -> Sliced[Needs]:
    """``Needs(source)`` in slices."""
    return Needs(source, (yield from _waiting_tasks(source)))


def all_done(source: Source) -> Need | None:
    """The news that every task is finished. None if one is not, or if there are none."""
    board = source.board
    if not board.tasks or board.totals.finished < len(board.tasks):
        return None
    last_ms = max(task.since_ms for task in board.tasks.values())
    counts = {state: board.count_in(state) for state in (TaskState.MERGED, TaskState.ACCEPTED, TaskState.DROPPED)}
    counts[TaskState.ACCEPTED] -= len(planned_goals(board))
    told = ", ".join(f"{count:,} {state.lower()}" for state, count in counts.items() if count)
    return _need(Kind.ALL_DONE, last_ms, "All tasks are finished", f"{told}.", since_ms=last_ms)


def request_of(task: BoardTask) -> Request | None:
    """What the running agent of a task waits for."""
    asked = task.open_request
    if asked is None:
        return None
    choices = [Offer(each.id, one_line(each.label), each.allows) for each in asked.choices]
    text, detail = visible(asked.text), visible(asked.detail)
    return Request(task.claims, asked.number, asked.kind, text, detail, choices, asked.asked_ms)


def _need(kind: Kind, event: object, title: str, sentence: str, **more: object) -> Need:
    """``event`` tells this need from others of its kind. ``more`` are its other members."""
    title, sentence = short_line(title, TITLE_CHARS), short_line(sentence, SENTENCE_CHARS)
    need = Need(key=f"{kind}:{event}", kind=kind, label=_LABELS[kind], title=title, sentence=sentence)
    return msgspec.structs.replace(need, **more)


def _short_hash(text: str) -> str:
    return digest_hex("need", text.encode(errors="replace"))[:12]


# --- tasks ------------------------------------------------------------------------------------------------------------

_STUCK_KINDS: dict[str, Kind] = {
    AttemptOutcome.QUESTION: Kind.QUESTION,
    WaitCause.STOPPED: Kind.STOPPED,
    WaitCause.DECLINED: Kind.DECLINED,
    WaitCause.BUDGET: Kind.TASK_BUDGET,
}
_ACTIONS = {
    Kind.PERMISSION: (Action.ANSWER_REQUEST, Action.STOP),
    Kind.REQUEST: (Action.ANSWER_REQUEST, Action.STOP),
    Kind.QUESTION: (Action.ANSWER, Action.DROP),
    Kind.PLAN: (Action.APPROVE, Action.REJECT),
    Kind.REVIEW: (Action.APPROVE, Action.REJECT),
    Kind.STUCK: (Action.RETRY, Action.EDIT, Action.DROP),
    Kind.STOPPED: (Action.RETRY, Action.EDIT, Action.DROP),
    Kind.DECLINED: (Action.RETRY, Action.EDIT, Action.DROP),
    Kind.TASK_BUDGET: (Action.RETRY, Action.BUDGETS, Action.DROP),
}


def _waiting_tasks(source: Source) -> Sliced[dict[Kind, list[str]]]:
    """The tasks with a need of each kind, the longest wait first."""
    tasks, reviewers = source.board.tasks, [agent for agent in source.agents if _can_review(agent)]
    pools = source.other_pools(AttemptRole.REVIEW)
    found: dict[Kind, list[str]] = {kind: [] for kind in Kind}
    for number, name in enumerate(source.board.in_state(TaskState.CLAIMED, TaskState.STUCK, TaskState.DONE), 1):
        if kind := _kind(name, source, reviewers, pools):
            found[kind].append(name)
        if number % TASKS_PER_SLICE == 0:
            yield
    return {kind: sorted(names, key=lambda name: tasks[name].since_ms) for kind, names in found.items()}


def _kind(name: str, source: Source, reviewers: list[LocalAgent], pools: Mapping[str, AgentPool]) -> Kind | None:
    task = source.board.tasks[name]
    match task.state:
        case TaskState.STUCK:
            return _STUCK_KINDS.get(task.wait.outcome, Kind.STUCK) if task.wait else Kind.STUCK
        case TaskState.CLAIMED if request := task.open_request:
            return Kind.PERMISSION if request.kind == RequestKind.PERMISSION else Kind.REQUEST
        case TaskState.DONE if awaited_proposal(task):
            return Kind.PLAN
        case TaskState.DONE if not _is_left_to_agents(name, source, reviewers, pools):
            return Kind.REVIEW
        case _:
            return None


def _can_review(agent: LocalAgent) -> bool:
    """A pause ends by itself, unless the agent is not logged in."""
    return agent.reviews and agent.activity is not Activity.STOPPED and agent.cause is not AttemptCause.LOGIN


def _is_left_to_agents(name: str, source: Source, reviewers: list[LocalAgent], pools: Mapping[str, AgentPool]) -> bool:
    """Whether a reviewing agent is at this submission, or one that may judge it will come to it.

    ``pools`` are the reviewers of other processes. Of each, only the first agent and their number are known.
    """
    task, rules = source.board.tasks[name], source.board.rules
    if not (reviewers or pools) or needs_a_person(task, rules):
        return False
    for first, pool in pools.items():
        if not (task.is_written_by(first) or first in task.verdicts) or pool.size > max(1, len(task.verdicts)):
            return True
    authors_and_judges = {each.agent for each in task.attempts or () if each.owner in task.verdicts} | {task.agent}
    authors_and_judges |= {each.agent for each in task.attempts or () if task.is_written_by(each.owner)}
    return any(agent.task == name or agent.name not in authors_and_judges for agent in reviewers)


def _of_task(kind: Kind, name: str, source: Source) -> Need:
    task = source.board.tasks[name]
    request, asked = request_of(task), status.question(task)
    return _need(
        kind,
        f"{name}:{task.claims}:{request.number if request else task.since_ms}",
        task.title,
        _sentence(kind, name, source),
        task=name,
        since_ms=request.asked_ms if request else task.since_ms,
        detail=asked and visible(asked),
        request=request,
        actions=_ACTIONS[kind],
        command=_command(kind, name, task),
    )


def _command(kind: Kind, name: str, task: BoardTask) -> str:
    if kind is Kind.PLAN:
        return plan_command(name)
    if kind is Kind.REVIEW:
        return "swoosh review"
    if task.open_request and task.open_request.choices:
        return f"swoosh task show {name}"  # it lists the choices
    if task.open_request or kind is Kind.QUESTION:
        return f"swoosh task answer {name} 'your answer'"
    return f"swoosh task retry {name}"


def _sentence(kind: Kind, name: str, source: Source) -> str:
    task = source.board.tasks[name]
    if request := task.open_request:
        return f"{task.agent} {'asks for permission' if kind is Kind.PERMISSION else 'asks'}: {request.text}"
    why = wording.why_waiting(name, source) or ""
    match kind:
        case Kind.QUESTION:
            return f"The agent asks: {status.question(task)}"
        case Kind.PLAN:
            proposed = counted(len(awaited_proposal(task)), "task")
            return f"{task.agent} proposes {proposed}. Nothing begins before you accept the plan."
        case Kind.REVIEW:
            return f"The work of {task.agent} waits for {'your approval' if task.holds else 'a review'}. {why}"
        case Kind.TASK_BUDGET:
            return f"{why} A retry gives it a new budget."
        case Kind.DECLINED:
            return why
        case Kind.STOPPED:
            return f"It was stopped. {why}"
        case _:
            return f"It failed {status.times(task.failures)}. {why}"


# --- the project ------------------------------------------------------------------------------------------------------


def _day_budget(source: Source) -> Iterator[Need]:
    board = source.board
    spent = budgets.day_spent(board.rules, source.snapshot.usage, source.now_ms)
    if spent and (budget := board.rules.day_budget) and board.totals.finished < len(board.tasks):
        yield _need(
            Kind.DAY_BUDGET,
            f"{budgets.day_of(source.now_ms)}:{budget.tokens or 0}:{budget.cost_micros or 0}",
            "Today's budget is spent",
            f"{status.capitalized(spent)}. They go on at 00:00 UTC, or when you raise it.",
            actions=(Action.BUDGETS,),
            command="swoosh budget --day AMOUNT",
        )


def _target(source: Source) -> Iterator[Need]:
    queue = source.snapshot.queue
    if not queue.target_failure:
        return
    failed = [each for each in queue.checks if each.purpose == CheckPurpose.TARGET and not each.passed]
    yield _need(
        Kind.TARGET,
        f"{queue.commit}:{source.board.rules.check_hash}",
        f"{source.board.rules.target or TARGET} fails the check by itself",
        "Only work that fixes it is merged. Add a task for that, or commit a fix.",
        since_ms=failed[-1].ended_ms if failed else None,
        detail=visible(queue.target_failure),
        actions=(Action.ADD,),
        command="swoosh queue",
    )


def _commits(source: Source) -> Iterator[Need]:
    if source.left_out:
        why, _, rest = source.left_out.partition("\n")
        title, detail = "Your newest commits are left out", visible(rest) or None
        yield _need(Kind.COMMITS, _short_hash(why), title, wording.sentence(why), detail=detail)


def _plan_files(source: Source) -> Iterator[Need]:
    for text, name, command in source.plan_notices:
        task = source.board.tasks.get(name or "")
        title = task.title if task else "The board does not follow the plan"
        yield _need(Kind.PLAN_FILE, _short_hash(text), title, text, task=name, command=command)


def _merges(source: Source) -> Iterator[Need]:
    """One need for all accepted tasks that wait for the same reason, and have waited too long for a passing fault."""
    if source.snapshot.queue.target_failure:  # that is their reason, and a need already
        return
    delayed: dict[str, list[str]] = {}
    for name, task in source.in_state(TaskState.ACCEPTED).items():
        if task.delay and not task.is_delivered and source.now_ms - task.since_ms >= DELAY_MS:
            delayed.setdefault(task.delay, []).append(name)
    for why, names in delayed.items():
        name = min(names, key=lambda each: source.board.tasks[each].since_ms)
        task = source.board.tasks[name]
        yield _need(
            Kind.MERGE,
            f"{name}:{task.since_ms}",
            task.title if len(names) == 1 else f"{counted(len(names), 'task')} cannot be merged",
            wording.sentence(why),
            task=name,
            since_ms=task.since_ms,
            command="swoosh queue",
        )


def _pull_requests(source: Source) -> Iterator[Need]:
    """One need for all open pull requests. The forge notifies of each, so the key changes only daily."""
    delivered = {name: task for name, task in source.in_state(TaskState.ACCEPTED).items() if task.is_delivered}
    if delivered:
        name = min(delivered, key=lambda each: delivered[each].since_ms)
        yield _need(
            Kind.PULL_REQUESTS,
            budgets.day_of(source.now_ms),
            delivered[name].title if len(delivered) == 1 else f"{len(delivered):,} pull requests are open",
            f"Review and merge at the forge: {listed(list(delivered), _NAMED_MAX)}.",
            task=name,
            since_ms=delivered[name].since_ms,
        )


def _labels(source: Source) -> Iterator[Need]:
    """One need for all tasks with the same labels. While no worker at all is present, such as at the start, none."""
    workers = source.workers
    for labels, names in workers.cannot_take(source.board).items() if workers.pools else ():
        task = source.board.tasks[names[0]]
        yield _need(
            Kind.LABELS,
            f"{names[0]}:{task.since_ms}",
            task.title if len(names) == 1 else f"{counted(len(names), 'task')} cannot begin",
            f"{status.capitalized(status.no_worker_text(labels))}. Start one with this command.",
            task=names[0],
            since_ms=task.since_ms,
            command=start_command(labels),
        )


def _logins(source: Source) -> Iterator[Need]:
    """One need for all agents that are not logged in. They try again and again, so its key changes only daily."""
    local = {agent.name for agent in source.agents}
    reasons = {agent.name: agent.detail for agent in source.agents if agent.cause is AttemptCause.LOGIN}
    board = source.board
    for name in chain(index_of(board.tasks).names(Group.WAITING), board.in_state(TaskState.DONE)):
        task = board.tasks[name]
        if task.attempts and (last := task.attempts[-1]).cause == AttemptCause.LOGIN and last.agent not in local:
            reasons[last.agent] = last.reason
    if reasons:
        who = f"{listed(sorted(reasons), _NAMED_MAX)} {'is' if len(reasons) == 1 else 'are'} not logged in"
        sentence = f"Log in with the agent's own program, and the work goes on. It said: “{reasons[min(reasons)]}”"
        yield _need(Kind.LOGIN, budgets.day_of(source.now_ms), who, sentence)


def _halted(source: Source) -> Iterator[Need]:
    """One need for all agents that have stopped for the same reason."""
    stopped: dict[str, list[LocalAgent]] = {}
    for agent in source.agents:
        if agent.activity is Activity.STOPPED and agent.detail and agent.cause is not AttemptCause.LOGIN:
            stopped.setdefault(agent.detail, []).append(agent)
    for why, agents in stopped.items():
        who = f"{listed([each.name for each in agents], _NAMED_MAX)} {'has' if len(agents) == 1 else 'have'} stopped"
        since_ms = min(each.since_ms for each in agents)
        event = f"{budgets.day_of(since_ms)}:{_short_hash(why)}"
        yield _need(Kind.AGENT, event, who, wording.sentence(why), since_ms=since_ms)
