"""The one list of what needs a person, most urgent first.

The page, the report, the live summary, `swoosh tasks`, `swoosh review` and the notifications show this list, and know
no particular kind. To add one, write a function in ``_PROJECT_NEEDS``; or, for a status of a task, a ``Kind`` in
``_BY_URGENCY`` and its case in ``_kind``. What only a driver knows is a notice; see notices.py.

Each need has a ``key`` that identifies this one event. It is made from the board, so it is the same at each read and
after a restart. The next question or submission of the same task has another key.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain, islice
from typing import Any

import msgspec

from cluster.agents.policy import notices
from cluster.agents.policy.merging import problems
from cluster.agents.policy.merging.target import TARGET
from cluster.agents.policy.notices import GRACE_MS
from cluster.agents.policy.plans.goals import plan_command, planned_goals
from cluster.agents.policy.scheduling.outages import lasting_outage
from cluster.agents.policy.scheduling.routing import start_command
from cluster.agents.policy.status import task_wording
from cluster.agents.policy.status.task_status import (
    Asked,
    Asking,
    Delayed,
    Delivered,
    InReview,
    OutOfTries,
    PlanProposed,
    Queued,
    Stuck,
    status_of,
)
from cluster.agents.policy.submissions.unpushed import UNPUSHED, is_due
from cluster.agents.policy.tasks.unmerged_dependencies import recorded_dependencies
from cluster.agents.policy.text import SHORT, counted, listed, one_line, short_line
from cluster.agents.policy.views import wording
from cluster.agents.policy.views.cards import TITLE_CHARS, Action, Tone
from cluster.agents.policy.views.highlight import visible
from cluster.agents.policy.views.slices import TASKS_PER_SLICE, Sliced, at_once
from cluster.agents.policy.views.source import Activity, LocalAgent, Source
from swoosh import budgets
from swoosh.client.task_index import Group, index_of
from swoosh.hashing import digest_hex
from swoosh.state import (
    AgentPool,
    AgentRequest,
    AttemptCause,
    AttemptRole,
    BoardTask,
    CheckPurpose,
    PushCause,
    RequestKind,
    TaskState,
    WaitCause,
)

SENTENCE_CHARS = 400
NOTICE_HEADINGS = notices.HEADINGS | problems.HEADINGS
_NAMED_MAX = 5
_CHECKED_AGAIN = "This stays listed until the next `swoosh up` checks it again."
_ALL_TASKS = "all tasks"


@dataclass(frozen=True, slots=True, eq=False)
class Kind:
    """A kind of need. ``code`` is for programs, ``label`` for people, and the most likely action comes first."""

    code: str
    label: str
    icon: str = "alert"
    tone: Tone = Tone.WARNING
    actions: tuple[Action, ...] = ()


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
        kind: the code of its ``Kind``, which also gives ``label``, ``icon``, ``tone`` and ``actions``.
        title: that of the task, or else what is wrong.
        sentence: what has happened, in one line.
        detail: the whole question, or the end of a check's output. It may have several lines.
        command: one command for a terminal, ready to be copied.
        tasks: those that it is about. ``task`` is the first of them.
        subject: what it is about, such as some agents. None if the status of each of its tasks says all.
        is_transient: it may still end by itself, so it needs nobody yet.
    """

    key: str
    kind: str
    label: str
    icon: str
    tone: Tone
    title: str
    sentence: str
    task: str | None = None
    since_ms: int | None = None
    detail: str | None = None
    request: Request | None = None
    actions: tuple[Action, ...] = ()
    command: str | None = None
    tasks: Sequence[str] = ()
    subject: str | None = None
    is_transient: bool = False


class Needs:
    """The needs of a board. Counting them is cheap; each is put into words only when it is asked for.

    ``tasks`` is for ``needs_of``, which has already looked for the tasks that wait. ``transient`` are the troubles that
    are no needs yet. Only the report shows them, as warnings.
    """

    def __init__(self, source: Source, tasks: Mapping[Kind, list[str]] | None = None) -> None:
        self._source, self._tasks = source, tasks or at_once(_waiting_tasks(source))
        found = [need for find in _PROJECT_NEEDS for need in find(source)]
        self._others = [need for need in found if source.has_ended or not need.is_transient]
        self.transient = [] if source.has_ended else [need for need in found if need.is_transient]

    def __len__(self) -> int:
        return sum(map(len, self._tasks.values())) + len(self._others)

    def __iter__(self) -> Iterator[Need]:
        return chain(self._of_tasks(), self._others)

    def first(self, count: int) -> list[Need]:
        """The most urgent needs, each with its first few tasks. Those of the project get up to half of the places."""
        of_tasks = list(islice(self._of_tasks(), count - min(len(self._others), count // 2)))
        others = self._others[: count - len(of_tasks)]
        return [*of_tasks, *(msgspec.structs.replace(need, tasks=need.tasks[:_NAMED_MAX]) for need in others)]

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
    numbers = (*counts.items(), ("removed after the retention period", board.totals.removed))
    told = ", ".join(f"{count:,} {state.lower()}" for state, count in numbers if count)
    kind = Kind("all_done", "All done", "check-circle", Tone.SUCCESS)
    return _need(kind, last_ms, "All tasks are finished", f"{told}.", since_ms=last_ms)


def _need(kind: Kind, event: object, title: str, sentence: str, tasks: Sequence[str] = (), **more: Any) -> Need:
    """``event`` tells this need from others of its kind. ``more`` are its other members."""
    return Need(
        key=f"{kind.code}:{event}",
        kind=kind.code,
        label=kind.label,
        icon=kind.icon,
        tone=kind.tone,
        actions=kind.actions,
        title=short_line(title, TITLE_CHARS),
        sentence=short_line(sentence, SENTENCE_CHARS),
        task=tasks[0] if tasks else None,
        tasks=tasks,
        **more,
    )


def _short_hash(text: str) -> str:
    return digest_hex("need", text.encode(errors="replace"))[:12]


# --- tasks ------------------------------------------------------------------------------------------------------------

_REPLY, _JUDGE = (Action.ANSWER_REQUEST, Action.STOP), (Action.APPROVE, Action.REJECT)
_RETRY = (Action.RETRY, Action.EDIT, Action.DROP)

PERMISSION = Kind("permission", "Needs permission", "shield", actions=_REPLY)
REQUEST = Kind("request", "Question", "question", actions=_REPLY)
QUESTION = Kind("question", "Question", "question", actions=(Action.ANSWER, Action.DROP))
PLAN = Kind("plan", "A plan to review", "graph", actions=_JUDGE)
REVIEW = Kind("review", "To review", "eye", actions=_JUDGE)
WITHHELD = Kind("withheld", "Not pushed", "shield", actions=(Action.ALLOW_PUSH, *_JUDGE))
STUCK = Kind("stuck", "Stuck", "alert", Tone.DANGER, _RETRY)
_STUCK_KINDS: dict[str, Kind] = {
    WaitCause.STOPPED: Kind("stopped", "Stopped", "stop", Tone.NEUTRAL, _RETRY),
    WaitCause.DECLINED: Kind("declined", "Declined", "stop", Tone.NEUTRAL, _RETRY),
    WaitCause.BUDGET: Kind(
        "task_budget", "Over budget", "coin", Tone.DANGER, (Action.RETRY, Action.BUDGETS, Action.DROP)
    ),
}
_BY_URGENCY = (PERMISSION, REQUEST, QUESTION, PLAN, WITHHELD, REVIEW, STUCK, *_STUCK_KINDS.values())


def _waiting_tasks(source: Source) -> Sliced[dict[Kind, list[str]]]:
    """The tasks with a need of each kind, the longest wait first."""
    tasks, pools = source.board.tasks, {} if source.has_ended else source.other_pools(AttemptRole.REVIEW)
    reviewers = [] if source.has_ended else [agent for agent in source.agents if _can_review(agent)]
    found: dict[Kind, list[str]] = {kind: [] for kind in _BY_URGENCY}
    for number, name in enumerate(source.board.in_state(TaskState.CLAIMED, TaskState.STUCK, TaskState.DONE), 1):
        if kind := _kind(name, source, reviewers, pools):
            found[kind].append(name)
        if number % TASKS_PER_SLICE == 0:
            yield
    return {kind: sorted(names, key=lambda name: tasks[name].since_ms) for kind, names in found.items()}


def _kind(name: str, source: Source, reviewers: list[LocalAgent], pools: Mapping[str, AgentPool]) -> Kind | None:
    match found := status_of(name, source.board):
        case InReview(is_withheld=True):
            return WITHHELD
        case InReview(holds=(), unpushed=str()):  # its push is the need
            return None
        case InReview():
            return REVIEW if found.needs_person or not _is_left_to_agents(name, source, reviewers, pools) else None
        case Asking():
            return PERMISSION if found.request.kind == RequestKind.PERMISSION else REQUEST
        case Asked():
            return QUESTION
        case OutOfTries():
            return STUCK
        case Stuck():
            return _STUCK_KINDS.get(found.code, STUCK)
        case PlanProposed():
            return PLAN
        case _:
            return None


def _can_review(agent: LocalAgent) -> bool:
    """A pause ends by itself, unless the agent is not logged in."""
    return agent.reviews and agent.activity is not Activity.STOPPED and agent.cause is not AttemptCause.LOGIN


def _is_left_to_agents(name: str, source: Source, reviewers: list[LocalAgent], pools: Mapping[str, AgentPool]) -> bool:
    """Whether a reviewing agent is at this submission, or one that may judge it will come to it.

    ``pools`` are the reviewers of other processes. Of each, only the first agent and their number are known.
    """
    task = source.board.tasks[name]
    if not (reviewers or pools):
        return False
    for first, pool in pools.items():
        if not (task.is_written_by(first) or first in task.verdicts) or pool.size > max(1, len(task.verdicts)):
            return True
    authors_and_judges = {each.agent for each in task.attempts or () if each.owner in task.verdicts} | {task.agent}
    authors_and_judges |= {each.agent for each in task.attempts or () if task.is_written_by(each.owner)}
    return any(agent.task == name or agent.name not in authors_and_judges for agent in reviewers)


def _of_task(kind: Kind, name: str, source: Source) -> Need:
    task, found = source.board.tasks[name], source.status(name)
    why = wording.why_waiting(found, source) or ""
    answer, retry = f"swoosh task answer {name} 'your answer'", f"swoosh task retry {name}"

    def need(sentence: str, command: str, request: Request | None = None, detail: str | None = None) -> Need:
        event = f"{name}:{task.claims}:{request.number if request else task.since_ms}"
        since_ms = request.asked_ms if request else task.since_ms
        return _need(
            kind,
            event,
            task.title,
            sentence,
            [name],
            since_ms=since_ms,
            detail=detail,
            request=request,
            command=command,
        )

    match found:
        case Asking(asked):
            command = f"swoosh task show {name}" if asked.choices else answer  # it lists the choices
            return need(
                f"{task.agent} {task_wording.asks_text(asked)}: {asked.text}", command, _request(task.claims, asked)
            )
        case Asked(question):
            return need(f"The agent asks: {question}", answer, detail=visible(question))
        case PlanProposed(tasks):
            proposes = f"{task.agent} proposes {counted(len(tasks), 'task')}"
            return need(f"{proposes}. Nothing begins before you accept the plan.", plan_command(name))
        case InReview(holds, unpushed=str(unpushed), is_withheld=True):
            sentence = f"{wording.sentence(unpushed)} {' '.join(map(wording.sentence, holds))}"
            return need(sentence, f"swoosh task allow-push {name} --commit {task.commit[:SHORT]}")
        case InReview(holds):
            awaited = "your approval" if holds else "a review"
            return need(f"The work of {task.agent} waits for {awaited}. {why}", "swoosh review")
        case OutOfTries(failures):
            return need(f"It failed {task_wording.times(failures)}. {why}", retry)
        case Stuck(WaitCause.BUDGET):
            return need(f"{why} A retry gives it a new budget.", retry)
        case Stuck(WaitCause.NO_PROGRESS):
            return need(f"Too many attempts have made no progress. The last one: {why}", retry)
        case Stuck(WaitCause.STOPPED):
            return need(f"It was stopped. {why}", retry)
        case _:
            return need(why, retry)


def _request(attempt: int, asked: AgentRequest) -> Request:
    choices = [Offer(each.id, one_line(each.label), each.allows) for each in asked.choices]
    text, detail = visible(asked.text), visible(asked.detail)
    return Request(attempt, asked.number, asked.kind, text, detail, choices, asked.asked_ms)


# --- the project ------------------------------------------------------------------------------------------------------


def _standstill(source: Source) -> Iterator[Need]:
    rules = source.board.rules
    if source.board.totals.finished == len(source.board.tasks):
        return
    if rules.paused:
        yield _need(
            Kind("paused", "Paused", "pause", actions=(Action.RESUME,)),
            rules.paused.since_ms,
            "No task begins until you resume",
            wording.sentence(task_wording.pause_text(rules.paused)),
            subject=_ALL_TASKS,
            since_ms=rules.paused.since_ms,
            command="swoosh resume",
        )
    if (budget := rules.day_budget) and (spent := budgets.day_spent(rules, source.snapshot.usage, source.now_ms)):
        yield _need(
            Kind("day_budget", "Budget", "coin", Tone.DANGER, (Action.BUDGETS,)),
            f"{budgets.day_of(source.now_ms)}:{budget.tokens or 0}:{budget.cost_micros or 0}",
            "Today's budget is spent",
            f"{task_wording.capitalized(spent)}. They go on at 00:00 UTC, or when you raise it.",
            subject=_ALL_TASKS,
            command="swoosh budget --day AMOUNT",
        )


def _target(source: Source) -> Iterator[Need]:
    queue = source.snapshot.queue
    if not queue.target_failure:
        return
    failed = [each for each in queue.checks if each.purpose == CheckPurpose.TARGET and not each.passed]
    title = one_line(f"{source.board.rules.target or TARGET} fails the check by itself")
    yield _need(
        Kind("target", "Broken target", "alert", Tone.DANGER, (Action.ADD,)),
        f"{queue.commit}:{source.board.rules.check_hash}",
        title,
        "Only work that fixes it is merged. Add a task for that, or commit a fix.",
        subject=title,
        since_ms=failed[-1].ended_ms if failed else None,
        detail=visible(queue.target_failure),
        command="swoosh queue",
    )


def _notices(source: Source) -> Iterator[Need]:
    """A notice that is about nothing in particular counts as a new event if it comes back on another day."""
    for notice in source.all_notices:
        if heading := NOTICE_HEADINGS.get(notice.kind):
            task = source.board.tasks.get(notice.task or "")
            since_ms = source.now_ms if notice.since_ms is None else notice.since_ms
            need = _need(
                Kind(notice.kind, heading.label, heading.icon),
                _short_hash(f"{notice.task}:{notice.about or budgets.day_of(since_ms)}"),
                task.title if task else heading.title,
                wording.sentence(notice.text),
                [notice.task] if notice.task else [],
                subject=notice.task or heading.label.lower(),
                since_ms=notice.since_ms,
                detail=notice.detail and visible(notice.detail),
                command=notice.command and one_line(notice.command),
                is_transient=max(0, source.now_ms - since_ms) < heading.after_ms,
            )
            if source.has_ended and notice.kind in problems.HEADINGS:  # only a merger clears it
                need = msgspec.structs.replace(need, sentence=f"{need.sentence} {_CHECKED_AGAIN}")
            yield need


def _accepted(source: Source) -> Iterator[Need]:
    """One need for all tasks with the same delay, one for all pull requests, and one for what a run has left.

    A delay is left out if its cause is a need already. One without a code is put down to a broken target, if any.
    """
    tasks, delivered, queued = source.board.tasks, [], []
    delayed: dict[str, tuple[str, list[str]]] = {}
    told = {UNPUSHED, *(each.kind for each in source.all_notices if each.kind in NOTICE_HEADINGS)}
    not_to_merge = {each.task for each in source.all_notices if each.kind in problems.INSTEAD_OF_MERGE}
    if source.snapshot.queue.target_failure:
        told.add(problems.Problem.TARGET_BROKEN)
    for name in sorted(source.board.in_state(TaskState.ACCEPTED), key=lambda name: tasks[name].since_ms):
        match status_of(name, source.board):
            case Queued():
                queued.append(name)
            case Delivered() if name not in not_to_merge:
                delivered.append(name)
            case Delayed(reason, code) if (code or problems.Problem.TARGET_BROKEN) not in told:
                delayed.setdefault(code or reason, (reason, []))[1].append(name)
            case _:
                pass
    merge = Kind("merge", "Merge waits", "merge")
    for why, names in delayed.values():
        title, is_new = f"{len(names):,} tasks cannot be merged", source.now_ms - tasks[names[0]].since_ms < GRACE_MS
        yield _of_group(merge, names, source, title, wording.sentence(why), command="swoosh queue", is_transient=is_new)
    if queued and source.has_ended:
        title = f"{len(queued):,} tasks are not merged yet"
        yield _of_group(merge, queued, source, title, "Accepted work waits until `swoosh up` runs again.")
    if delivered:
        yield _of_group(
            Kind("pull_requests", "Pull requests", "merge", Tone.NEUTRAL),
            delivered,
            source,
            f"{len(delivered):,} pull requests are open",
            _what_to_merge(delivered, tasks),
            event=budgets.day_of(source.now_ms),  # the forge notifies of each one
        )


def _pushes(source: Source) -> Iterator[Need]:
    """One need for all tasks whose push is due on the same machine for the same cause. It tries again by itself."""
    tasks, waiting = source.board.tasks, dict[tuple[str, str], list[tuple[int, str]]]()
    for name in source.board.in_state(TaskState.DONE, TaskState.ACCEPTED):
        if (push := tasks[name].awaited_push) and is_due(tasks[name]):
            waiting.setdefault((push.machine, push.cause), []).append((max(push.since_ms, tasks[name].since_ms), name))
    for (machine, cause), found in waiting.items():
        (since_ms, first), names = min(found), [name for _, name in sorted(found)]
        push, where = tasks[first].awaited_push, one_line(machine)
        assert push is not None
        if is_refused := cause == PushCause.REFUSED:
            why = "The remote refuses the push. Correct the token or the rule, and the work is pushed from"
        else:
            why = "Its push is allowed. Run `swoosh up` on"
        yield _of_group(
            Kind(UNPUSHED, "Push waits", "lock", Tone.DANGER),
            names,
            source,
            f"{len(names):,} tasks wait for their push",
            f"The work is finished. {why} {where}.",
            subject=listed(names, _NAMED_MAX),
            detail=visible(push.reason) if is_refused else None,
            is_transient=not is_refused and source.now_ms - since_ms < GRACE_MS,
        )


def _what_to_merge(delivered: Sequence[str], tasks: Mapping[str, BoardTask]) -> str:
    drafts = [name for name in delivered if recorded_dependencies(tasks[name])]
    ready = [name for name in delivered if not recorded_dependencies(tasks[name])]
    first = f"Review and merge at the forge: {listed(ready, _NAMED_MAX)}. " if ready else ""
    return (first + (f"Drafts that wait for other tasks: {listed(drafts, _NAMED_MAX)}." if drafts else "")).strip()


def _labels(source: Source) -> Iterator[Need]:
    """One need for all tasks with the same labels. If no worker at all is present, they may just be starting."""
    for labels, names in source.workers.cannot_take(source.board).items():
        yield _of_group(
            Kind("labels", "No agent"),
            names,
            source,
            f"{len(names):,} tasks cannot begin",
            f"{task_wording.capitalized(task_wording.no_worker_text(labels))}. Start one with this command.",
            subject=listed(names, _NAMED_MAX),
            command=start_command(labels),
            is_transient=not source.workers.pools,
        )


def _of_group(
    kind: Kind, names: Sequence[str], source: Source, title: str, sentence: str, event: str | None = None, **more: Any
) -> Need:
    """One need for tasks that wait for the same thing. The ``title`` is used if there are several."""
    first = source.board.tasks[names[0]]
    event, title = event or f"{names[0]}:{first.since_ms}", first.title if len(names) == 1 else title
    return _need(kind, event, title, sentence, names, since_ms=first.since_ms, **more)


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
        who = one_line(listed(sorted(reasons), _NAMED_MAX))
        yield _need(
            Kind("login", "Not logged in", "lock", Tone.DANGER),
            budgets.day_of(source.now_ms),
            f"{who} {'is' if len(reasons) == 1 else 'are'} not logged in",
            f"Log in with the agent's own program, and the work goes on. It said: “{reasons[min(reasons)]}”",
            subject=who,
        )


def _outage(source: Source) -> Iterator[Need]:
    if outage := lasting_outage(source.board):
        who = one_line(outage.latest.agent)
        yield _need(
            Kind("outage", "Agents unavailable", tone=Tone.DANGER),
            budgets.day_of(outage.since_ms),
            f"{who} cannot work",
            f"The agents were unavailable {task_wording.times(outage.attempts)}. "
            f"The last reason: “{outage.latest.reason}”",
            subject=who,
            since_ms=outage.since_ms,
            command=f"swoosh task show {outage.task}",
        )


def _halted(source: Source) -> Iterator[Need]:
    """One need for all agents that have paused or stopped for the same cause, unless that is a need of its own."""
    halted: dict[tuple[Activity, AttemptCause | None], list[LocalAgent]] = {}
    told = [AttemptCause.LOGIN, AttemptCause.PAUSE]
    if budgets.day_spent(source.board.rules, source.snapshot.usage, source.now_ms):
        told.append(AttemptCause.BUDGET)
    for agent in source.agents:
        if agent.is_halted and agent.cause not in told:
            halted.setdefault((agent.activity, agent.cause), []).append(agent)
    for (activity, cause), agents in halted.items():
        who, since_ms = (
            one_line(listed([each.name for each in agents], _NAMED_MAX)),
            min(each.since_ms for each in agents),
        )
        why, *others = dict.fromkeys(each.detail for each in agents)
        yield _need(
            Kind("agent", f"Agent {activity}", tone=Tone.DANGER),
            f"{budgets.day_of(since_ms)}:{activity}:{cause}",
            f"{who} {'has' if len(agents) == 1 else 'have'} {activity}",
            wording.sentence(f"paused: {why}" if activity is Activity.PAUSED else why),
            subject=who,
            since_ms=since_ms,
            detail=visible("\n".join(others)) or None,
            is_transient=activity is Activity.PAUSED and cause not in (AttemptCause.MACHINE, AttemptCause.BUDGET),
        )


_PROJECT_NEEDS = (_standstill, _target, _notices, _accepted, _pushes, _labels, _logins, _outage, _halted)
