"""The first page of a project: what needs a person, the columns of the board, the agents and the merge queue.

Only the cards that are sent are put into words, so a large board costs little more than a small one. A search reads
every task, in slices.
"""

from __future__ import annotations

import heapq
from collections.abc import Mapping
from dataclasses import dataclass, field
from itertools import islice

import msgspec

from cluster.agents.policy.status import task_wording
from cluster.agents.policy.status.usage import BudgetUse, Used
from cluster.agents.policy.views.agents import Agent, agents_of
from cluster.agents.policy.views.cards import Action, Card, card
from cluster.agents.policy.views.needs import Need, all_done, needs_of
from cluster.agents.policy.views.queue import QueueView, queue_view
from cluster.agents.policy.views.slices import Sliced
from cluster.agents.policy.views.source import Source
from cluster.agents.policy.views.usage import DaySummary, day_summary, today
from swoosh.client.task_index import open_in_order
from swoosh.state import AgentPause, BoardTask, TaskState

SHOWN, SHOWN_MAX = 20, 500
AGENTS_SHOWN = 200
NEEDS = "needs"
CHARS_PER_SLICE = 500_000
_CHARS_PER_TASK = 500
"""Looking at a task takes about as long as searching so many characters."""
_TITLES = {
    TaskState.OPEN: "Open",
    TaskState.CLAIMED: "In progress",
    TaskState.STUCK: "Needs help",
    TaskState.DONE: "In review",
    TaskState.ACCEPTED: "Accepted",
    TaskState.MERGED: "Merged",
    TaskState.DROPPED: "Dropped",
}


@dataclass(frozen=True, slots=True)
class Selection:
    """Which cards to send. Search and filters apply to the columns only.

    Attributes:
        search: words that must all occur in a task's id, title, text or agents, in upper or lower case.
        states: only these columns; all if it is empty.
        agent: only tasks on which this agent works or has run.
        limit: how many cards of each column, and how many needs.
        more: other limits, by state or for ``needs``.
        offset: how many cards of each column to skip.
    """

    search: str = ""
    states: tuple[TaskState, ...] = ()
    agent: str = ""
    limit: int = SHOWN
    more: Mapping[str, int] = field(default_factory=dict)
    offset: int = 0


class Column(msgspec.Struct, frozen=True):
    """The tasks of one state. ``total`` counts all that match the search and filters."""

    state: TaskState
    title: str
    total: int
    cards: list[Card]


class Progress(msgspec.Struct, frozen=True):
    """How many tasks the whole board has, how many are finished, and how many are in each state. Those that were
    ``removed`` after the retention period are finished, and in no state."""

    total: int
    finished: int
    counts: dict[str, int]
    removed: int


class PauseBanner(msgspec.Struct, frozen=True):
    """A person has paused the agents. With ``now``, running attempts were stopped too."""

    since_ms: int
    now: bool
    sentence: str


class BoardView(msgspec.Struct, frozen=True, kw_only=True):
    """The answer to ``GET view/board``.

    Attributes:
        needs: the first of ``needs_total``.
        all_done: set if there are tasks, and all are finished.
        agents: the first of ``agents_total``.
        today: what was used on this day in UTC.
        actions: those that apply to the whole project.
    """

    project: str
    now_ms: int
    needs: list[Need]
    needs_total: int
    all_done: Need | None
    columns: list[Column]
    progress: Progress
    agents: list[Agent]
    agents_total: int
    queue: QueueView
    today: Used
    day_budget: BudgetUse | None
    day_summary: DaySummary
    pause: PauseBanner | None
    actions: list[Action]


def board_view(source: Source, selection: Selection) -> Sliced[BoardView]:
    """The board of a project."""
    board, paused = source.board, source.board.rules.paused
    columns = []
    for state, title in _TITLES.items():
        if not selection.states or state in selection.states:
            names = yield from _matching(board.in_state(state), board.tasks, selection)
            end = selection.offset + selection.more.get(state, selection.limit)
            cards = [card(name, source) for name in _first(names, state, end, source)[selection.offset :]]
            columns.append(Column(state, title, len(names), cards))
            yield
    needs = yield from needs_of(source)
    yield
    agents, agents_total = agents_of(source, AGENTS_SHOWN)
    used_today, day_budget = today(source)
    counts: dict[str, int] = {each: board.count_in(each) for each in _TITLES}
    return BoardView(
        project=source.project,
        now_ms=source.now_ms,
        needs=needs.first(selection.more.get(NEEDS, selection.limit)),
        needs_total=len(needs),
        all_done=all_done(source),
        columns=columns,
        progress=Progress(len(board.tasks), board.totals.finished, counts, board.totals.removed),
        agents=agents,
        agents_total=agents_total,
        queue=queue_view(source),
        today=used_today,
        day_budget=day_budget,
        day_summary=day_summary(source),
        pause=_pause(paused) if paused else None,
        actions=[Action.ADD, Action.RESUME if paused else Action.PAUSE, Action.BUDGETS],
    )


def _pause(pause: AgentPause) -> PauseBanner:
    return PauseBanner(pause.since_ms, pause.now, f"{task_wording.capitalized(task_wording.pause_text(pause))}.")


def _matching(names: list[str], tasks: Mapping[str, BoardTask], selection: Selection) -> Sliced[list[str]]:
    words = list(dict.fromkeys(selection.search.casefold().split()))
    if not words and not selection.agent:
        return names
    found, chars = [], 0
    for name in names:
        task = tasks[name]
        agents = [task.agent, *(each.agent for each in task.attempts or ())]
        text = "\n".join((name, task.title, task.text, *agents)).casefold() if words else ""
        if (not selection.agent or selection.agent in agents) and all(word in text for word in words):
            found.append(name)
        chars += _CHARS_PER_TASK + len(text) * len(words)
        if chars >= CHARS_PER_SLICE:
            chars = 0
            yield
    return found


def _first(names: list[str], state: TaskState, count: int, source: Source) -> list[str]:
    """Finished tasks newest first. Open ones come as agents take them, and then those that wait for others."""
    tasks = source.board.tasks
    if state in (TaskState.MERGED, TaskState.DROPPED):
        return heapq.nlargest(count, reversed(names), key=lambda name: tasks[name].since_ms)
    if state is TaskState.OPEN:
        return list(islice(filter(set(names).__contains__, open_in_order(tasks)), count))
    return names[:count]
