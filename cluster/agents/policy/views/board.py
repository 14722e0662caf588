"""Builds the main page of a project, with the items that need a person, the columns of the board, the agents and the
merge queue.

Only the task cards that are sent to the browser are formatted, so a large board costs little more than a small board. A
search reads every task, and pauses regularly for the event loop.
"""

import heapq
from collections.abc import Mapping
from dataclasses import dataclass, field
from itertools import islice

import msgspec

from cluster.agents.policy.status import task_wording
from cluster.agents.policy.status.briefs import BriefStatus, list_brief_statuses
from cluster.agents.policy.status.usage import BudgetUse, UsageSummary
from cluster.agents.policy.views.agents import AgentListRow, build_agent_rows
from cluster.agents.policy.views.cards import PageActionName, TaskCard, build_task_card
from cluster.agents.policy.views.council import CouncilView, build_council_view
from cluster.agents.policy.views.needs import NeedForPerson, build_all_done_notice, collect_needs_with_pauses
from cluster.agents.policy.views.queue import MergeQueueView, build_queue_view
from cluster.agents.policy.views.source import BoardViewInputs
from cluster.agents.policy.views.usage import TodaysUsageSummary, build_todays_usage_summary, compute_todays_usage
from cluster.common.slices import Sliced
from swoosh.client.task_index import list_open_tasks_in_start_order
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import AgentPause, BoardTask, TaskState
from swoosh.subjects import mark_rules

SHOWN = 20
SHOWN_MAX = 500
SHOWN_AGENTS_MAX = 200
NEEDS_LIMIT_KEY = "needs"
SEARCH_CHARS_PER_SLICE = 500_000
_TASK_OVERHEAD_CHARS = 500
"""A search of the board pauses after a certain number of characters, and counts each task as this many extra
characters.

Examining a task takes about as long as searching that many characters.
"""
_COLUMN_TITLE_BY_STATE = {
    TaskState.OPEN: "Open",
    TaskState.CLAIMED: "In progress",
    TaskState.STUCK: "Needs help",
    TaskState.DONE: "In review",
    TaskState.ACCEPTED: "Accepted",
    TaskState.MERGED: "Merged",
    TaskState.DROPPED: "Dropped",
}


@dataclass(frozen=True, slots=True)
class BoardCardFilter:
    """Says which task cards of the board to send to the web page. Search and filters apply only to the board's columns.

    Attributes:
        search: All these words must occur in a task's id, title, text or agents, in upper or lower case.
        states: Only the columns of these states are sent, or all columns if it is empty.
        agent: Only tasks on which this agent works or has run are sent.
        limit: It is the maximum number of cards in each column, and of "Needs you" entries.
        more: It overrides ``limit`` for a state or for ``needs``.
        offset: It is the number of cards to skip in each column.
    """

    search: str = ""
    states: tuple[TaskState, ...] = ()
    agent: str = ""
    limit: int = SHOWN
    more: Mapping[str, int] = field(default_factory=dict)
    offset: int = 0


class BoardColumn(msgspec.Struct, frozen=True):
    """Holds the cards of the tasks in one state. ``total`` counts all tasks that match the search and filters."""

    state: TaskState
    title: str
    total: int
    cards: list[TaskCard]


class BoardProgress(msgspec.Struct, frozen=True):
    """Counts the tasks of the whole board: in total, finished, and in each state.

    Tasks that were ``removed`` after the retention period count as finished, and are in no state.
    """

    total: int
    finished: int
    counts: dict[str, int]
    removed: int


class PauseBanner(msgspec.Struct, frozen=True):
    """Describes the web page's banner that says a person has paused the agents.

    ``now`` is true if running attempts were stopped too. ``seen`` is the mark that ends this pause.
    """

    since_ms: int
    now: bool
    sentence: str
    seen: str


class BoardPageView(msgspec.Struct, frozen=True, kw_only=True):
    """Is the response to ``GET view/board``.

    Attributes:
        council: It describes the life of the project, if a council works on its board.
        briefs: They say how far the council's briefs are met.
        needs: It holds the first of the ``needs_total`` needs.
        all_done: It is set if there are tasks and all are finished.
        work_progress: It is ``progress`` without briefs and their verifications, so it counts as a brief does.
        agents: It holds the first of the ``agents_total`` agents.
        today: It is the usage of the current day in UTC.
        actions: These actions apply to the whole project.
    """

    project: str
    now_ms: int
    council: CouncilView | None
    briefs: tuple[BriefStatus, ...]
    needs: list[NeedForPerson]
    needs_total: int
    all_done: NeedForPerson | None
    columns: list[BoardColumn]
    progress: BoardProgress
    work_progress: BoardProgress
    agents: list[AgentListRow]
    agents_total: int
    queue: MergeQueueView
    today: UsageSummary
    day_budget: BudgetUse | None
    day_summary: TodaysUsageSummary
    pause: PauseBanner | None
    actions: list[PageActionName]


def build_board_view(source: BoardViewInputs, selection: BoardCardFilter) -> Sliced[BoardPageView]:
    """Build the board page of a project."""
    board = source.board
    paused = source.board.rules.paused
    columns = []
    for state, title in _COLUMN_TITLE_BY_STATE.items():
        if not selection.states or state in selection.states:
            names = yield from _filter_tasks(board.in_state(state), board.tasks, selection)
            end = selection.offset + selection.more.get(state, selection.limit)
            cards = [
                build_task_card(name, source)
                for name in _select_top_tasks_of_column(names, state, end, source)[selection.offset :]
            ]
            columns.append(BoardColumn(state, title, len(names), cards))
            yield
    needs = yield from collect_needs_with_pauses(source)
    yield
    agents, agents_total = build_agent_rows(source, SHOWN_AGENTS_MAX)
    used_today, day_budget = compute_todays_usage(source)
    counts: dict[str, int] = {each: board.count_in(each) for each in _COLUMN_TITLE_BY_STATE}
    progress = BoardProgress(len(board.tasks), board.totals.finished, counts, board.totals.removed)
    return BoardPageView(
        project=source.project,
        now_ms=source.now_ms,
        council=build_council_view(source),
        briefs=list_brief_statuses(board),
        needs=needs.list_most_urgent_needs(selection.more.get(NEEDS_LIMIT_KEY, selection.limit)),
        needs_total=len(needs),
        all_done=build_all_done_notice(source),
        columns=columns,
        progress=progress,
        work_progress=_leave_out_briefs(progress, board),
        agents=agents,
        agents_total=agents_total,
        queue=build_queue_view(source),
        today=used_today,
        day_budget=day_budget,
        day_summary=build_todays_usage_summary(source),
        pause=_build_pause_banner(paused, mark_rules(board.rules)) if paused else None,
        actions=[PageActionName.ADD, PageActionName.RESUME if paused else PageActionName.PAUSE, PageActionName.BUDGETS],
    )


def _leave_out_briefs(progress: BoardProgress, board: BoardSnapshot) -> BoardProgress:
    names = board.in_state(*(each for each in TaskState if each != TaskState.MERGED)) if board.council else []
    others = [task for name in names if (task := board.tasks[name]).brief or task.is_verification]
    counts = {state: count - sum(task.state == state for task in others) for state, count in progress.counts.items()}
    finished = progress.finished - sum(task.is_finished for task in others)
    return BoardProgress(progress.total - len(others), finished, counts, progress.removed)


def _build_pause_banner(pause: AgentPause, seen: str) -> PauseBanner:
    sentence = f"{task_wording.capitalize_first_letter(task_wording.describe_agent_pause(pause))}."
    return PauseBanner(pause.since_ms, pause.now, sentence, seen)


def _filter_tasks(names: list[str], tasks: Mapping[str, BoardTask], selection: BoardCardFilter) -> Sliced[list[str]]:
    words = list(dict.fromkeys(selection.search.casefold().split()))
    if not words and not selection.agent:
        return names
    found = []
    chars = 0
    for name in names:
        task = tasks[name]
        agents = [task.agent, *(each.agent for each in task.attempts or ())]
        text = "\n".join((name, task.title, task.text, *agents)).casefold() if words else ""
        if (not selection.agent or selection.agent in agents) and all(word in text for word in words):
            found.append(name)
        chars += _TASK_OVERHEAD_CHARS + len(text) * len(words)
        if chars >= SEARCH_CHARS_PER_SLICE:
            chars = 0
            yield
    return found


def _select_top_tasks_of_column(names: list[str], state: TaskState, count: int, source: BoardViewInputs) -> list[str]:
    """Return the first ``count`` tasks of the board's column for ``state``.

    Finished tasks come newest first. Open tasks come in the order in which agents take them, followed by the tasks that
    wait for dependencies.
    """
    tasks = source.board.tasks
    if state in (TaskState.MERGED, TaskState.DROPPED):
        return heapq.nlargest(count, reversed(names), key=lambda name: tasks[name].since_ms)
    if state is TaskState.OPEN:
        return list(islice(filter(set(names).__contains__, list_open_tasks_in_start_order(tasks)), count))
    return names[:count]
