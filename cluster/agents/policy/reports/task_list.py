"""Which tasks `swoosh tasks` lists, and in what order: what needs the user, what is under way, and what comes next."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING

from cluster.agents.policy.reports.report import need_entries, need_lines
from cluster.agents.policy.status.task_status import status_of, waits_for_person
from cluster.agents.policy.status.task_wording import today_text
from cluster.agents.policy.views.needs import Needs
from cluster.agents.policy.views.source import Source
from swoosh.client.task_index import LISTED_STATES
from swoosh.state import TaskState

if TYPE_CHECKING:
    from swoosh.client.tasks import Seen

ROWS_MAX = 50
"""A board with more unfinished tasks is summarised."""
ROWS_FOR_USER, ROWS_EACH = 30, 10
"""How many tasks that need the user a summary shows, and how many others of each state."""
FETCHED = 2 * ROWS_MAX
"""Among how many tasks of each state the rows are chosen."""


def in_order(board: Seen, names: Iterable[str]) -> list[str]:
    """These tasks, the most urgent first. Finished ones come last.

    Open tasks stay in the given order, because an excerpt lacks the tasks that decide which of them begins first.
    """
    for_user = _for_user(board)

    def rank(name: str) -> tuple[bool, bool, int, bool, int]:
        task = board.tasks[name]
        waits = task.state == TaskState.OPEN and bool(task.waits_for(board.tasks))
        state, number = LISTED_STATES.index(task.state), 0 if task.state == TaskState.OPEN else task.number
        return task.is_finished, name not in for_user, state, waits, number

    return sorted(names, key=rank)


def most_urgent(board: Seen, names: Iterable[str]) -> list[str]:
    """The unfinished ones among these tasks, in order. On a large board, only the first few of each kind."""
    unfinished = [name for name in in_order(board, names) if not board.tasks[name].is_finished]
    if _unfinished(board).total() <= ROWS_MAX:
        return unfinished
    shown, taken, for_user = [], Counter[str | None](), _for_user(board)
    for name in unfinished:
        kind = None if name in for_user else board.tasks[name].state
        taken[kind] += 1
        if taken[kind] <= (ROWS_EACH if kind else ROWS_FOR_USER):
            shown.append(name)
    return shown


def left_out(board: Seen, shown: Sequence[str]) -> str | None:
    """How many tasks the board has besides the unfinished ones that are ``shown``, and how to see them."""
    rest = _unfinished(board) - Counter(board.tasks[name].state for name in shown)
    finished = board.totals.finished_kept
    if not rest and finished == 1:
        return "1 more is finished; --all shows it"
    if not rest:
        return f"{finished:,} more are finished; --all shows them" if finished else None
    counts = [f"{count:,} {state}" for state, count in rest.items()] + [f"{finished:,} finished"] * bool(finished)
    return f"Not shown: {', '.join(counts)}; --all shows them"


def footer(source: Source, shown: Sequence[str]) -> Iterator[str]:
    """Today's usage, and the report's list of needs without those of the unfinished tasks that are not ``shown``."""
    if today := today_text(source.board, source.snapshot.usage, source.now_ms):
        yield f"Today: {today}."
    if entries := list(need_entries(Needs(source), source)):
        hidden = set(source.board.unfinished).difference(shown)
        yield "\nNeeds you:"
        yield from need_lines(each for each in entries if each.subject not in hidden)
        if any(each.subject in hidden for each in entries):
            yield "  More tasks need you; --all shows them"
        if source.board.count_in(TaskState.DONE) or source.board.count_in(TaskState.STUCK):
            yield "`swoosh review` goes through the questions, submissions and stuck tasks."


def _for_user(board: Seen) -> set[str]:
    return {name for name in board.active if waits_for_person(status_of(name, board))}


def _unfinished(board: Seen) -> Counter[str]:
    """How many unfinished tasks are in each state. An accepted task is finished if it has no commit to merge."""
    totals = board.totals
    counts = Counter({state: totals.counts.get(state, 0) for state in LISTED_STATES})
    counts[TaskState.ACCEPTED] -= totals.finished_kept - counts.pop(TaskState.MERGED) - counts.pop(TaskState.DROPPED)
    return +counts
