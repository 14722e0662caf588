"""Indexes a board's tasks, so that a query such as "which tasks can start?" need not scan every task.

An index is immutable. ``with_changes`` builds the next one: it examines only the changed tasks and their dependents,
and shares all unchanged lists.
"""

from bisect import bisect_left, insort
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from functools import wraps
from heapq import nsmallest
from itertools import chain, filterfalse
from typing import Any

from swoosh.client import task_order
from swoosh.state import BoardTask

CHANGE_HISTORY_LENGTH = 64
STATE_DISPLAY_ORDER = ("STUCK", "DONE", "CLAIMED", "ACCEPTED", "OPEN", "MERGED", "DROPPED")
"""Lists the task states in the order in which they are shown, beginning with the states that need a person's
attention.
"""


class TaskGroup(Enum):
    """Names the groups of tasks that a ``TaskIndex`` lists in addition to the tasks of each state."""

    UNFINISHED = auto()
    ACTIVE = auto()
    """The task is unfinished and not open."""
    READY = auto()
    """The task is open and waits for no other task."""
    WAITING = auto()
    """The task is ready to be claimed, but its last attempt has set a ``wait`` condition."""
    CONFLICTED = auto()
    """The task is unfinished and has ``conflicts``."""
    FAILED = auto()
    """The task is ready to be claimed, and has had failed attempts."""
    REMOVED = auto()
    """The task's details were removed after the retention period.

    The index has such a task in no other list, not even in the list of its state.
    """


_IndexKey = str | TaskGroup | tuple[str, ...]
"""Identifies one list of a ``TaskIndex``: by a task state, by a ``TaskGroup``, or by the sorted labels that ready
tasks have.
"""


@dataclass(frozen=True, slots=True)
class TaskCounts:
    """Counts a board's tasks in each state, and its finished tasks.

    The ``removed`` tasks are included in ``finished``, but not in ``counts``.
    """

    counts: Mapping[str, int]
    finished: int
    removed: int = 0

    @property
    def retained_finished_count(self) -> int:
        """Return the number of finished tasks that have not been removed."""
        return self.finished - self.removed


@dataclass(frozen=True, slots=True)
class TaskIndex:
    """Lists the tasks of each state and group, in the order in which they were added.

    Callers must not modify the lists.
    """

    _lists: Mapping[_IndexKey, list[str]] = field(default_factory=dict)
    _positions: Mapping[str, int] = field(default_factory=dict)
    _dependents: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """Maps each task id to the ids of the tasks that depend, or once depended, on that task through their field
    ``after``.
    """
    _changes: tuple[list[str], ...] = ()
    """Holds one list of changed task ids for each recent call of ``with_changes`` that led to this index."""
    _ranks: dict[str, task_order.TaskRank] = field(default_factory=dict, compare=False)
    """Caches each task's rank in the start order, once the ranks are first requested.

    The next index shares this cache if its changes do not affect the order.
    """

    def get_task_names(self, key: _IndexKey) -> Sequence[str]:
        """Return the names of the tasks in one state or group."""
        return self._lists.get(key, ())

    def list_tasks_in_states(self, states: Iterable[str]) -> list[str]:
        """Return a new list with the names of the tasks in these states."""
        lists = [self._lists[state] for state in dict.fromkeys(states) if self._lists.get(state)]
        return list(lists[0]) if len(lists) == 1 else sorted(chain(*lists), key=self._positions.__getitem__)

    @property
    def ready_tasks_by_labels(self) -> dict[tuple[str, ...], Sequence[str]]:
        """Return the ready tasks that have labels, grouped by their sorted labels."""
        return {key: names for key, names in self._lists.items() if isinstance(key, tuple) and names}

    def get_ranks(self, tasks: Mapping[str, BoardTask]) -> Mapping[str, task_order.TaskRank]:
        """Return the rank of each unfinished task among the indexed ``tasks``.

        The task with the lowest rank should start first.
        """
        if not self._ranks:
            self._ranks.update(task_order.compute_start_order_ranks(tasks, self.get_task_names(TaskGroup.UNFINISHED)))
        return self._ranks

    def rank_in_steps(self, tasks: Mapping[str, BoardTask]) -> Generator[None]:
        """Prepare the result of ``get_ranks``, and yield now and then so that a server can do other work."""
        if not self._ranks:
            yield from task_order.fill_ranks_in_steps(self._ranks, tasks, self.get_task_names(TaskGroup.UNFINISHED))

    def get_dependents(self, name: str) -> Sequence[str]:
        """Return the ids of the tasks that depend, or once depended, on the task ``name`` through their field
        ``after``.
        """
        return self._dependents.get(name, ())

    @property
    def totals(self) -> TaskCounts:
        """Return how many indexed tasks are in each state, finished and removed."""
        counts = {key: len(names) for key, names in self._lists.items() if isinstance(key, str)}
        finished = len(self._positions) - len(self.get_task_names(TaskGroup.UNFINISHED))
        return TaskCounts(counts, finished, len(self.get_task_names(TaskGroup.REMOVED)))

    def list_changed_since(self, older: TaskIndex) -> list[str] | None:
        """Return the ids of the tasks that have changed since the index ``older``.

        Return None if this index was not recently derived from ``older``, so that the changes are unknown.
        """
        for place, names in enumerate(self._changes):
            if older._changes and names is older._changes[-1]:
                return list(chain(*self._changes[place + 1 :]))
        return None

    def with_changes(
        self, before: Mapping[str, BoardTask], after: Mapping[str, BoardTask], changed: Sequence[str]
    ) -> TaskIndex:
        """Build the index for the updated tasks ``after``.

        This index must describe the tasks ``before``, and ``changed`` must name every task that differs between the
        two. New tasks are added in the order of ``changed``.
        """
        positions = self._positions
        if added := [name for name in changed if name not in before]:
            positions = {**positions, **{name: place for place, name in enumerate(added, len(positions))}}
        dependents = self._add_new_dependents(before, after, changed)
        affected = dict.fromkeys(changed)
        for name in changed:
            if name in before and _get_fields_affecting_dependents(before[name]) != _get_fields_affecting_dependents(
                after[name]
            ):
                affected.update(dict.fromkeys(dependents.get(name, ())))

        copies: dict[_IndexKey, list[str]] = {}

        def copy_of(key: _IndexKey) -> list[str]:
            return copies[key] if key in copies else copies.setdefault(key, list(self.get_task_names(key)))

        for name in affected:
            old = set(_iter_index_keys(before[name], before)) if name in before else set()
            new = set(_iter_index_keys(after[name], after))
            for names in map(copy_of, old - new):
                del names[bisect_left(names, positions[name], key=positions.__getitem__)]
            for names in map(copy_of, new - old):
                insort(names, name, key=positions.__getitem__)
        changes = (*self._changes[1 - CHANGE_HISTORY_LENGTH :], list(changed))
        is_same_order = self._ranks and all(
            task_order.is_start_order_unaffected(before.get(n), after[n], after) for n in changed
        )
        return TaskIndex(
            {**self._lists, **copies}, positions, dependents, changes, self._ranks if is_same_order else {}
        )

    def _add_new_dependents(
        self, before: Mapping[str, BoardTask], after: Mapping[str, BoardTask], changed: Sequence[str]
    ) -> Mapping[str, tuple[str, ...]]:
        new: dict[str, list[str]] = {}
        for name in changed:
            for needed in after[name].after:
                if name not in before or needed not in before[name].after:
                    new.setdefault(needed, []).append(name)
        known = self._dependents
        return (
            {**known, **{needed: (*known.get(needed, ()), *names) for needed, names in new.items()}} if new else known
        )


def _get_fields_affecting_dependents(task: BoardTask) -> tuple[bool, tuple[str, ...] | None]:
    """Return the fields of a task that determine whether other tasks wait for it."""
    return task.is_finished, task.stack


def _iter_index_keys(task: BoardTask, tasks: Mapping[str, BoardTask]) -> Iterator[_IndexKey]:
    """Yield the key of each index list that ``task`` belongs in.

    ``tasks`` may be only an excerpt of a board. If a dependency of ``task`` is missing there, the task does not count
    as ready.
    """
    yield TaskGroup.REMOVED if task.removed else task.state
    if task.is_finished:
        return
    yield TaskGroup.UNFINISHED
    if task.conflicts:
        yield TaskGroup.CONFLICTED
    if task.state != "OPEN":
        yield TaskGroup.ACTIVE
    elif not task.after or (all(name in tasks for name in task.after) and not task.waits_for(tasks)):
        yield TaskGroup.READY
        if task.wait:
            yield TaskGroup.WAITING
        if task.failures:
            yield TaskGroup.FAILED
        if task.labels:
            yield tuple(sorted(set(task.labels)))


def _wrap_to_invalidate_index(method: Callable[..., Any]) -> Any:
    @wraps(method)
    def changing(self: IndexedTasks, /, *arguments: Any, **named: Any) -> Any:
        self.index = self.totals = None
        return method(self, *arguments, **named)

    return changing


class IndexedTasks(dict[str, BoardTask]):
    """Stores a board's tasks as a dict, together with their ``TaskIndex``.

    A caller may modify the dict, which discards the index.
    """

    index: TaskIndex | None = None
    totals: TaskCounts | None = None
    """Holds the task counts of the whole board if this dict has only an excerpt of the board's tasks, and is None
    otherwise.
    """

    @classmethod
    def from_tasks(cls, tasks: Mapping[str, BoardTask]) -> IndexedTasks:
        """Copy the tasks and attach an index to the copy."""
        made = cls(tasks)
        made.index = get_task_index(tasks)
        return made

    def with_changes(self, changed: Mapping[str, BoardTask]) -> IndexedTasks:
        """Return a copy in which the changed tasks are replaced, or added at the end if they are new."""
        made = IndexedTasks(self)
        made.update(changed)
        made.index = get_task_index(self).with_changes(self, made, list(changed))
        return made

    __setitem__ = _wrap_to_invalidate_index(dict.__setitem__)
    __delitem__ = _wrap_to_invalidate_index(dict.__delitem__)
    __ior__ = _wrap_to_invalidate_index(dict.__ior__)
    clear = _wrap_to_invalidate_index(dict.clear)
    pop = _wrap_to_invalidate_index(dict.pop)
    popitem = _wrap_to_invalidate_index(dict.popitem)
    setdefault = _wrap_to_invalidate_index(dict.setdefault)
    update = _wrap_to_invalidate_index(dict.update)


def get_task_index(tasks: Mapping[str, BoardTask]) -> TaskIndex:
    """Return the index attached to the tasks. If there is none, build one by scanning every task."""
    if isinstance(tasks, IndexedTasks) and tasks.index is not None:
        return tasks.index
    return TaskIndex().with_changes({}, tasks, list(tasks))


def sort_by_start_order(tasks: Mapping[str, BoardTask], names: Iterable[str]) -> list[str]:
    """Sort the names of unfinished tasks into the order in which the tasks should start."""
    return sorted(names, key=get_task_index(tasks).get_ranks(tasks).__getitem__)


def list_open_tasks_in_start_order(tasks: Mapping[str, BoardTask]) -> list[str]:
    """List the open tasks for display, sorted by rank: first those that can start, and then those that wait for
    other tasks.
    """
    index = get_task_index(tasks)
    ready = index.get_task_names(TaskGroup.READY)
    return [
        *sort_by_start_order(tasks, ready),
        *sort_by_start_order(tasks, filterfalse(set(ready).__contains__, index.get_task_names("OPEN"))),
    ]


def list_first_tasks_in_state(tasks: Mapping[str, BoardTask], state: str, count: int) -> Sequence[str]:
    """List the first ``count`` tasks of a state for display. Merged and dropped tasks are listed newest first."""
    names = get_task_index(tasks).get_task_names(state)
    if state in ("MERGED", "DROPPED"):
        return nsmallest(count, reversed(names), key=lambda name: (-tasks[name].since_ms, name))
    return (list_open_tasks_in_start_order(tasks) if state == "OPEN" and count else names)[:count]


def find_changed_tasks(before: Mapping[str, BoardTask], after: Mapping[str, BoardTask]) -> dict[str, BoardTask]:
    """Return the tasks that are new or different in ``after``, compared with ``before``.

    If both come from recent reads of the same cached board, their indexes say which tasks changed, so that not every
    task is compared.
    """
    old, new = (tasks.index if isinstance(tasks, IndexedTasks) else None for tasks in (before, after))
    names = new.list_changed_since(old) if old and new else None
    return {name: after[name] for name in (after if names is None else names) if before.get(name) != after[name]}


def count_board_tasks(tasks: Mapping[str, BoardTask]) -> TaskCounts:
    """Return the task counts of the whole board, even if ``tasks`` is only an excerpt of it."""
    if isinstance(tasks, IndexedTasks) and tasks.totals is not None:
        return tasks.totals
    return get_task_index(tasks).totals
