"""Lists of a board's tasks, so that a question such as "what can begin?" need not look at every task.

An index never changes. ``with_changes`` makes the next one: it examines the changed tasks and those that wait for them,
and shares all lists that stay the same.
"""

from __future__ import annotations

from bisect import bisect_left, insort
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from functools import wraps
from heapq import nsmallest
from itertools import chain, filterfalse
from typing import Any

from swoosh.client import task_order
from swoosh.state import BoardTask

CHANGES_KEPT = 64
LISTED_STATES = ("STUCK", "DONE", "CLAIMED", "ACCEPTED", "OPEN", "MERGED", "DROPPED")
"""The order in which states are shown to a person: those first that need somebody."""


class Group(Enum):
    """The lists of an index, besides one for each state."""

    UNFINISHED = auto()
    ACTIVE = auto()
    """Unfinished, and not open."""
    READY = auto()
    """Open, and it waits for no other task."""
    WAITING = auto()
    """Ready, and with a ``wait`` from its last attempt."""
    CONFLICTED = auto()
    """Unfinished, and with ``conflicts``."""
    FAILED = auto()
    """Ready, and with ``failures``."""
    REMOVED = auto()
    """Removed after the retention period. Such a task is in no other list, not even that of its state."""


_Key = str | Group | tuple[str, ...]
"""Names a list: a state, a group, or the sorted labels of tasks that are ready."""


@dataclass(frozen=True, slots=True)
class Totals:
    """How many tasks of a board are in each state, and how many are finished. The ``removed`` ones are among the
    ``finished``, but not in ``counts``."""

    counts: Mapping[str, int]
    finished: int
    removed: int = 0

    @property
    def finished_kept(self) -> int:
        """How many finished tasks are not removed."""
        return self.finished - self.removed


@dataclass(frozen=True, slots=True)
class TaskIndex:
    """The tasks of each state and group, in the order in which they were added. Callers must not change the lists."""

    _lists: Mapping[_Key, list[str]] = field(default_factory=dict)
    _positions: Mapping[str, int] = field(default_factory=dict)
    _dependents: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """For each task, those that have or had it in ``after``."""
    _changes: tuple[list[str], ...] = ()
    """The changed tasks of each of the latest calls of ``with_changes`` that have led to this index."""
    _ranks: dict[str, task_order.Rank] = field(default_factory=dict, compare=False)
    """Is filled by the first call of ``ranks``, and passed on to the next index if the order stays the same."""

    def names(self, key: _Key) -> Sequence[str]:
        """The tasks of one state or group."""
        return self._lists.get(key, ())

    def in_states(self, states: Iterable[str]) -> list[str]:
        """A new list of the tasks in these states."""
        lists = [self._lists[state] for state in dict.fromkeys(states) if self._lists.get(state)]
        return list(lists[0]) if len(lists) == 1 else sorted(chain(*lists), key=self._positions.__getitem__)

    @property
    def ready_by_labels(self) -> dict[tuple[str, ...], Sequence[str]]:
        """The ready tasks that have labels, by their sorted labels."""
        return {key: names for key, names in self._lists.items() if isinstance(key, tuple) and names}

    def ranks(self, tasks: Mapping[str, BoardTask]) -> Mapping[str, task_order.Rank]:
        """The rank of each unfinished one of the indexed ``tasks``. The lowest should begin first."""
        if not self._ranks:
            self._ranks.update(task_order.ranks(tasks, self.names(Group.UNFINISHED)))
        return self._ranks

    def dependents(self, name: str) -> Sequence[str]:
        """The tasks that have this one in ``after``, or had it there."""
        return self._dependents.get(name, ())

    @property
    def totals(self) -> Totals:
        """The numbers of the indexed tasks."""
        counts = {key: len(names) for key, names in self._lists.items() if isinstance(key, str)}
        finished = len(self._positions) - len(self.names(Group.UNFINISHED))
        return Totals(counts, finished, len(self.names(Group.REMOVED)))

    def changed_since(self, older: TaskIndex) -> list[str] | None:
        """The tasks that have changed since an index from which this one was made; None if that is not known."""
        for place, names in enumerate(self._changes):
            if older._changes and names is older._changes[-1]:
                return list(chain(*self._changes[place + 1 :]))
        return None

    def with_changes(
        self, before: Mapping[str, BoardTask], after: Mapping[str, BoardTask], changed: Sequence[str]
    ) -> TaskIndex:
        """The index of ``after``, if this is the one of ``before``. New tasks are added in the order of ``changed``."""
        positions = self._positions
        if added := [name for name in changed if name not in before]:
            positions = {**positions, **{name: place for place, name in enumerate(added, len(positions))}}
        dependents = self._with_dependencies(before, after, changed)
        affected = dict.fromkeys(changed)
        for name in changed:
            if name in before and _for_dependents(before[name]) != _for_dependents(after[name]):
                affected.update(dict.fromkeys(dependents.get(name, ())))

        copies: dict[_Key, list[str]] = {}

        def copy_of(key: _Key) -> list[str]:
            return copies[key] if key in copies else copies.setdefault(key, list(self.names(key)))

        for name in affected:
            old = set(_keys(before[name], before)) if name in before else set()
            new = set(_keys(after[name], after))
            for names in map(copy_of, old - new):
                del names[bisect_left(names, positions[name], key=positions.__getitem__)]
            for names in map(copy_of, new - old):
                insort(names, name, key=positions.__getitem__)
        changes = (*self._changes[1 - CHANGES_KEPT :], list(changed))
        is_same_order = self._ranks and all(task_order.keeps_order(before.get(n), after[n], after) for n in changed)
        return TaskIndex(
            {**self._lists, **copies}, positions, dependents, changes, self._ranks if is_same_order else {}
        )

    def _with_dependencies(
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


def _for_dependents(task: BoardTask) -> tuple[bool, tuple[str, ...] | None]:
    """All of a task that decides whether others wait for it."""
    return task.is_finished, task.stack


def _keys(task: BoardTask, tasks: Mapping[str, BoardTask]) -> Iterator[_Key]:
    """The lists that have this task. In an excerpt of a board, a task that it needs may be missing."""
    yield Group.REMOVED if task.removed else task.state
    if task.is_finished:
        return
    yield Group.UNFINISHED
    if task.conflicts:
        yield Group.CONFLICTED
    if task.state != "OPEN":
        yield Group.ACTIVE
    elif not task.after or (all(name in tasks for name in task.after) and not task.waits_for(tasks)):
        yield Group.READY
        if task.wait:
            yield Group.WAITING
        if task.failures:
            yield Group.FAILED
        if task.labels:
            yield tuple(sorted(set(task.labels)))


def _drops_index(method: Callable[..., Any]) -> Any:
    @wraps(method)
    def changing(self: IndexedTasks, /, *arguments: Any, **named: Any) -> Any:
        self.index = self.totals = None
        return method(self, *arguments, **named)

    return changing


class IndexedTasks(dict[str, BoardTask]):
    """A dict of tasks that carries its index. A caller may change it like any dict, and it then loses the index."""

    index: TaskIndex | None = None
    totals: Totals | None = None
    """The numbers of the whole board, if this is an excerpt."""

    @classmethod
    def of(cls, tasks: Mapping[str, BoardTask]) -> IndexedTasks:
        """A copy of the tasks, with an index."""
        made = cls(tasks)
        made.index = index_of(tasks)
        return made

    def with_changes(self, changed: Mapping[str, BoardTask]) -> IndexedTasks:
        """A copy in which these tasks are replaced, or added at the end."""
        made = IndexedTasks(self)
        made.update(changed)
        made.index = index_of(self).with_changes(self, made, list(changed))
        return made

    __setitem__ = _drops_index(dict.__setitem__)
    __delitem__ = _drops_index(dict.__delitem__)
    __ior__ = _drops_index(dict.__ior__)
    clear = _drops_index(dict.clear)
    pop = _drops_index(dict.pop)
    popitem = _drops_index(dict.popitem)
    setdefault = _drops_index(dict.setdefault)
    update = _drops_index(dict.update)


def index_of(tasks: Mapping[str, BoardTask]) -> TaskIndex:
    """The index that the tasks carry, or else a new one, for which every task is examined."""
    if isinstance(tasks, IndexedTasks) and tasks.index is not None:
        return tasks.index
    return TaskIndex().with_changes({}, tasks, list(tasks))


def best_first(tasks: Mapping[str, BoardTask], names: Iterable[str]) -> list[str]:
    """Some unfinished ones of these tasks, in the order in which they should begin."""
    return sorted(names, key=index_of(tasks).ranks(tasks).__getitem__)


def open_in_order(tasks: Mapping[str, BoardTask]) -> list[str]:
    """The open tasks for a person: those that can begin, the best first, and then those that wait for others."""
    index = index_of(tasks)
    ready = index.names(Group.READY)
    return [*best_first(tasks, ready), *best_first(tasks, filterfalse(set(ready).__contains__, index.names("OPEN")))]


def first_in_state(tasks: Mapping[str, BoardTask], state: str, count: int) -> Sequence[str]:
    """The first tasks of a state for a person. Merged and dropped ones come newest first."""
    names = index_of(tasks).names(state)
    if state in ("MERGED", "DROPPED"):
        return nsmallest(count, reversed(names), key=lambda name: (-tasks[name].since_ms, name))
    return (open_in_order(tasks) if state == "OPEN" and count else names)[:count]


def changed_tasks(before: Mapping[str, BoardTask], after: Mapping[str, BoardTask]) -> dict[str, BoardTask]:
    """The tasks that are new or different in ``after``. Of two recent reads of one view, only these are examined."""
    old, new = (tasks.index if isinstance(tasks, IndexedTasks) else None for tasks in (before, after))
    names = new.changed_since(old) if old and new else None
    return {name: after[name] for name in (after if names is None else names) if before.get(name) != after[name]}


def totals_of(tasks: Mapping[str, BoardTask]) -> Totals:
    """The numbers of the board that these tasks are, or are an excerpt of."""
    if isinstance(tasks, IndexedTasks) and tasks.totals is not None:
        return tasks.totals
    return index_of(tasks).totals
