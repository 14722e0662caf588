"""Decides which tasks `swoosh tasks` lists.

Tasks that need the user come first, then those in progress, and then those that come next.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING

from cluster.agents.policy.reports.report import build_needs_you_entries, format_needs_you_section
from cluster.agents.policy.scheduling.scheduler import is_waiting_for_person
from cluster.agents.policy.status.task_wording import capitalize_first_letter, describe_todays_usage
from cluster.agents.policy.views.agents import explain_paused_workers
from cluster.agents.policy.views.council import summarize_council
from cluster.agents.policy.views.needs import BoardNeedsCollector
from cluster.agents.policy.views.source import BoardViewInputs
from swoosh.client.task_index import STATE_DISPLAY_ORDER
from swoosh.state import TaskState

if TYPE_CHECKING:
    from swoosh.client.tasks import BoardSnapshot

UNSUMMARIZED_TASKS_MAX = 50
"""If a board has more unfinished tasks than this, `swoosh tasks` lists only the most urgent of them."""
ROWS_FOR_USER, ROWS_EACH = 30, 10
"""How many tasks that need the user a summary shows, and how many others of each state."""
TASKS_FETCHED_PER_STATE = 2 * UNSUMMARIZED_TASKS_MAX
"""`swoosh tasks` fetches this many tasks of each state, and chooses the rows of its list from them."""


def sort_tasks_by_urgency(board: BoardSnapshot, names: Iterable[str]) -> list[str]:
    """Sort the tasks in ``names`` with the most urgent tasks first and finished tasks last.

    Open tasks stay in the given order, because ``board`` may be an excerpt that lacks the tasks needed to rank them.
    """
    for_user = _find_tasks_needing_user(board)

    def rank(name: str) -> tuple[bool, bool, int, bool, int]:
        task = board.tasks[name]
        waits = task.state == TaskState.OPEN and bool(task.waits_for(board.tasks))
        state = STATE_DISPLAY_ORDER.index(task.state)
        number = 0 if task.state == TaskState.OPEN else task.number
        return task.is_finished, name not in for_user, state, waits, number

    return sorted(names, key=rank)


def select_most_urgent_tasks(board: BoardSnapshot, names: Iterable[str]) -> list[str]:
    """Return the unfinished tasks among ``names``, most urgent first.

    On a large board, return only the first few tasks that need the user, and the first few other tasks of each state.
    """
    unfinished = [name for name in sort_tasks_by_urgency(board, names) if not board.tasks[name].is_finished]
    if _count_unfinished_by_state(board).total() <= UNSUMMARIZED_TASKS_MAX:
        return unfinished
    shown = []
    taken = Counter[str | None]()
    for_user = _find_tasks_needing_user(board)
    for name in unfinished:
        kind = None if name in for_user else board.tasks[name].state
        taken[kind] += 1
        if taken[kind] <= (ROWS_EACH if kind else ROWS_FOR_USER):
            shown.append(name)
    return shown


def describe_hidden_tasks(board: BoardSnapshot, shown: Sequence[str]) -> str | None:
    """Return a sentence that says how many of the board's tasks are not in ``shown``, and how to list them.

    Return None if no task is hidden.
    """
    rest = _count_unfinished_by_state(board) - Counter(board.tasks[name].state for name in shown)
    finished = board.totals.retained_finished_count
    if not rest and finished == 1:
        return "1 more is finished; --all shows it"
    if not rest:
        return f"{finished:,} more are finished; --all shows them" if finished else None
    counts = [f"{count:,} {state}" for state, count in rest.items()]
    if finished:
        counts.append(f"{finished:,} finished")
    return f"Not shown: {', '.join(counts)}; --all shows them"


def format_task_list_footer(source: BoardViewInputs, shown: Sequence[str]) -> Iterator[str]:
    """Yield the lines below the list of `swoosh tasks`: the council's status, today's usage, a pause of the workers,
    and the "Needs you" section.

    Leave out the "Needs you" entries of unfinished tasks that are not in ``shown``.
    """
    if source.board.council:
        yield summarize_council(source.board.council)
    if today := describe_todays_usage(source.board, source.snapshot.usage, source.now_ms):
        yield f"Today: {today}."
    if pause := explain_paused_workers(source):
        yield f"{capitalize_first_letter(pause)}. If the cause is gone, `swoosh resume` lets them try again now."
    if entries := list(build_needs_you_entries(BoardNeedsCollector(source), source)):
        hidden = set(source.board.unfinished).difference(shown)
        yield "\nNeeds you:"
        yield from format_needs_you_section(each for each in entries if each.subject not in hidden)
        if any(each.subject in hidden for each in entries):
            yield "  More tasks need you; --all shows them"
        if source.board.count_in(TaskState.DONE) or source.board.count_in(TaskState.STUCK):
            yield "`swoosh review` goes through the questions, submissions and stuck tasks."


def _find_tasks_needing_user(board: BoardSnapshot) -> set[str]:
    return {name for name in board.active if is_waiting_for_person(name, board)}


def _count_unfinished_by_state(board: BoardSnapshot) -> Counter[str]:
    """Count the unfinished tasks in each state. An accepted task is finished if it has no commit to merge."""
    totals = board.totals
    counts = Counter({state: totals.counts.get(state, 0) for state in STATE_DISPLAY_ORDER})
    counts[TaskState.ACCEPTED] -= (
        totals.retained_finished_count - counts.pop(TaskState.MERGED) - counts.pop(TaskState.DROPPED)
    )
    return +counts
