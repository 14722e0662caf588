"""Orders the phases of a large plan with a few dependencies for each task, instead of one for each pair of tasks.

A few *closing tasks* of a phase wait for its other tasks, and the next phase waits for the closing tasks. There are
several, so that they keep agents busy. Before a person drops the last of them, other tasks of the phase take its place.

Only a task that has not begun can be made to wait. So the closing tasks are chosen for a board, not by a plan's reader.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import batched, pairwise
from math import ceil

from msgspec.structs import replace

from cluster.agents.policy.plans.model import PlanItem
from cluster.agents.policy.plans.sync_steps import PlanSyncStep, build_sync_steps, sort_dependencies_first
from swoosh import limits
from swoosh.state import BoardTask, TaskState

_CLOSING_TASKS = 3
_PART_TASKS = 700
"""A larger phase has equal parts with their own closing tasks, since a task may have only ``DEPENDENCIES_MAX``."""
_OWN_DEPENDENCIES_MAX = 50
"""A task with more has no room to become a closing task."""
_DIRECT_PAIRS_MAX = 1_000
_SMALL_PHASE_TASKS = 8
_UNSTARTED_STATES = (TaskState.OPEN, TaskState.STUCK)

_Graph = dict[str, tuple[str, ...]]


def needs_closing_tasks(earlier_tasks: int, later_tasks: int) -> bool:
    """Return whether two phases are too large for each later task to name each earlier one."""
    is_one_small = min(earlier_tasks, later_tasks) <= _SMALL_PHASE_TASKS
    return earlier_tasks > _PART_TASKS or not (is_one_small or earlier_tasks * later_tasks <= _DIRECT_PAIRS_MAX)


def order_large_phases(
    items: Sequence[PlanItem], board: Mapping[str, BoardTask], *, may_revise: bool
) -> Sequence[PlanItem]:
    """Add the dependencies that the items' ``stage`` implies. ``may_revise`` says that the board's tasks can change."""
    still_open = [item for item in items if item.is_open]
    files = dict.fromkeys(item.file for item in still_open if item.stage)
    if not files:
        return items
    order = _PhaseOrder({item.id: item.after for item in still_open}, board, may_revise)
    for file in files:
        order.add_stages({item.id: item.stage for item in still_open if item.stage and item.file == file})
    return [replace(item, after=order.graph[item.id]) if item.is_open else item for item in items]


def replace_closing_task(name: str, board: Mapping[str, BoardTask]) -> list[PlanSyncStep]:
    """Return the steps that keep the next phase waiting when the task ``name`` is dropped. Most tasks need none.

    A board does not mark closing tasks, so they are known by the number of tasks before and after them.
    """
    part = board[name].after
    unbegun = {other: task.after for other, task in board.items() if task.state in _UNSTARTED_STATES and other != name}
    later = [other for other, task in board.items() if name in task.after]
    earlier = {*part, *next((unbegun[other] for other in later if other in unbegun), ())}
    if not (needs_closing_tasks(len(earlier), len(later)) or len(earlier) >= _PART_TASKS // 2):
        return []
    unfinished = {each for each in part if not board[each].is_finished}
    waiting = {other for other, after in unbegun.items() if unfinished.issubset(after)}
    freed = [
        other for other in later if other in unbegun and other not in waiting and waiting.isdisjoint(unbegun[other])
    ]
    if not freed:
        return []
    order = _PhaseOrder({other: task.after for other, task in board.items()}, board, may_revise=True)
    order.make_wait(freed, part)
    changed = [other for other, after in unbegun.items() if order.graph[other] != after]
    return build_sync_steps([], [{"id": other, "after": list(order.graph[other])} for other in changed], order.graph)


class _PhaseOrder:
    def __init__(self, graph: _Graph, board: Mapping[str, BoardTask], may_revise: bool) -> None:
        self.graph = graph
        self._board = board
        self._may_revise = may_revise

    def add_stages(self, written: Mapping[str, int]) -> None:
        """Order the items of one file. An item that depends on one of a later stage moves to that stage."""
        stages: dict[str, int] = {}
        for name in sort_dependencies_first(self.graph):
            stages[name] = max([written.get(name, 0), *(stages.get(each, 0) for each in self.graph[name])])
        phases: dict[int, list[str]] = {}
        for name in written:
            phases.setdefault(stages[name], []).append(name)
        cannot_close = self._find_needed_within_stages(written, stages)
        cannot_close |= {name for name in written if len(self.graph[name]) > _OWN_DEPENDENCIES_MAX}
        for earlier, later in pairwise(phases[stage] for stage in sorted(phases)):
            awaited = earlier
            if needs_closing_tasks(len(earlier), len(later)):
                part_count = ceil(len(earlier) / _PART_TASKS)
                parts = batched(earlier, ceil(len(earlier) / part_count), strict=False)
                awaited = [name for part in parts for name in self._close_part(part, cannot_close)]
            self._add_dependencies(later, awaited)

    def make_wait(self, names: Iterable[str], part: Sequence[str]) -> None:
        """Make tasks wait for all of ``part``, through new closing tasks."""
        cannot_close = self._find_needed_within_stages(part, dict.fromkeys(self.graph, 0))
        cannot_close |= {name for name in part if len({*self.graph[name], *part}) > limits.DEPENDENCIES_MAX}
        self._add_dependencies(names, self._close_part(part, cannot_close))

    def _find_needed_within_stages(self, names: Iterable[str], stages: Mapping[str, int]) -> set[str]:
        needed = set[str]()
        waiting = list(names)
        while waiting:
            name = waiting.pop()
            new = {each for each in self.graph[name] if stages.get(each) == stages[name] and each not in needed}
            needed |= new
            waiting += new
        return needed

    def _close_part(self, part: Sequence[str], cannot_close: Collection[str]) -> list[str]:
        """Return a few tasks that are finished only when all of ``part`` is.

        The last ones stay the choice while they can, so that the board's progress changes no dependencies.
        """
        candidates = [name for name in part if name not in cannot_close]
        closing = candidates[-_CLOSING_TASKS:]
        unfinished = [name for name in part if name not in self._board or not self._board[name].is_finished]
        if not (any(map(self._can_be_made_to_wait, closing)) or set(unfinished) <= set(closing)):
            closing = list(filter(self._can_be_made_to_wait, candidates))[-_CLOSING_TASKS:]
        if not closing:
            awaited = {each for name in unfinished for each in self._list_certain_dependencies(name)}
            return [name for name in unfinished if name not in awaited]
        self._add_dependencies(closing, [name for name in part if name not in closing])
        return closing

    def _has_not_begun(self, name: str) -> bool:
        return name not in self._board or self._board[name].state in _UNSTARTED_STATES

    def _can_be_made_to_wait(self, name: str) -> bool:
        return name not in self._board or (self._may_revise and self._has_not_begun(name))

    def _list_certain_dependencies(self, name: str) -> Sequence[str]:
        if self._can_be_made_to_wait(name):
            return self.graph[name]
        return self._board[name].after if self._has_not_begun(name) else ()

    def _add_dependencies(self, names: Iterable[str], awaited: Sequence[str]) -> None:
        for name in names:
            self.graph[name] = tuple(dict.fromkeys((*self.graph[name], *awaited)))
