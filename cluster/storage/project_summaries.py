"""Remembers a few values about each project, so that sweeps and lists neither load it nor read it again.

Each value is derived from the project's outline (swoosh/state/outline.py), and is valid until the project changes.
Nothing here is stored, so it cannot disagree with the state after a crash or an upgrade. A value stays in memory for
every project that was asked for, so it must be small, and must not hold tasks or their text.
"""

from collections.abc import Callable, Generator, Sequence

from cluster.runtime.clock import Clock
from swoosh.machine import Machine
from swoosh.state import (
    BoardTask,
    Project,
    ProjectOutline,
    ProjectRegions,
    Task,
    TaskLocation,
    TaskSelection,
    as_project,
    select_stored_tasks,
)

TASKS_PER_SLICE = 128
QUICKLY_COUNTED_TASKS = 1_000
_SELECTABLE_LOCATIONS = (TaskLocation.PLAN, TaskLocation.BOARD)


async def scan_project[T](
    machine: Machine, clock: Clock, project_id: str, scan: Callable[[ProjectOutline], Generator[None, None, T]]
) -> tuple[ProjectOutline, T]:
    """Run ``scan``, which yields after each task, on an existing project's outline. Return that, and the result.

    Other requests are served in between. If they change the stored tasks, the scan begins again.
    """
    while True:
        is_stored = machine.needs_loading(project_id)
        outline = machine.read_outline(project_id)
        assert outline is not None, "no project is ever deleted"
        steps = scan(outline)
        while not is_stored or machine.get_state_hash(project_id) == outline.state_hash:
            try:
                for _ in range(TASKS_PER_SLICE):
                    next(steps)
            except StopIteration as end:
                return outline, end.value
            await clock.sleep(0)


class RegionSummaries[T]:
    """Remembers what ``summarize`` says about the regions of each project. It must not read tasks."""

    def __init__(self, summarize: Callable[[ProjectRegions], T]) -> None:
        self._summarize = summarize
        self._summaries: dict[str, tuple[str, T]] = {}

    def read(self, machine: Machine, project_id: str) -> T | None:
        """Return a project's summary, or None for ``@cluster`` and for a project that does not exist."""
        known = self._summaries.get(project_id)
        state_hash = machine.get_state_hash(project_id)
        if known is None or known[0] != state_hash:
            outline = machine.read_outline(project_id)
            if outline is None or not isinstance(outline.regions, ProjectRegions):
                return None
            known = self._summaries[project_id] = outline.state_hash, self._summarize(outline.regions)
        return known[1]


class TaskSummaries[T]:
    """Remembers what ``summarize`` says about the tasks of each project. It must yield after each task."""

    def __init__(self, summarize: Callable[[ProjectRegions], Generator[None, None, T]]) -> None:
        self._summarize = summarize
        self._summaries: dict[str, tuple[str, T]] = {}

    async def read(self, machine: Machine, clock: Clock, project_id: str) -> T:
        """Return the summary of an existing project."""
        known = self._summaries.get(project_id)
        if known is not None and known[0] == machine.get_state_hash(project_id):
            return known[1]
        return (await scan_project(machine, clock, project_id, self.summarize_in_steps))[1]

    def summarize_in_steps(self, outline: ProjectOutline) -> Generator[None, None, T]:
        """Return a project's summary, as a part of a longer scan."""
        known = self._summaries.get(outline.id)
        if known is None or known[0] != outline.state_hash:
            summary = yield from self._summarize(as_project(outline.regions))
            known = self._summaries[outline.id] = outline.state_hash, summary
        return known[1]


class TaskSelector:
    """Reads projects with only those tasks of the plan and the board for which ``is_wanted`` returns True.

    No task of a closed project is wanted. The tasks of a large board that pass each of the ``counted`` tests are
    counted ahead, with pauses.
    """

    def __init__(
        self,
        machine: Machine,
        clock: Clock,
        is_wanted: Callable[[ProjectRegions, Task | BoardTask], bool],
        counted: Sequence[Callable[[BoardTask], bool]] = (),
    ) -> None:
        self._machine = machine
        self._clock = clock
        self._is_wanted = is_wanted
        self._counted = counted
        self._keys = TaskSummaries(self._find_wanted_keys)

    async def read(self, project_id: str) -> ProjectOutline | None:
        """Return a project's outline. Unless the project is in memory, it iterates only over the wanted tasks.

        Use the result before the next await.
        """
        if whole := self._machine.cache.peek(project_id):
            await self.count_ahead(whole)
        if not self._machine.needs_loading(project_id):
            return self._machine.read_outline(project_id)
        return select_stored_tasks(*await scan_project(self._machine, self._clock, project_id, self._read_wanted_tasks))

    async def count_ahead(self, project: Project) -> bool:
        """Let a large board take and remember its counts. Return whether there was a pause."""
        regions = project.regions
        if not isinstance(regions, ProjectRegions) or len(regions.tasks.entries) <= QUICKLY_COUNTED_TASKS:
            return False
        for test in self._counted:
            await self._clock.sleep(0)
            regions.tasks.entries.count(test)
        return bool(self._counted)

    def _read_wanted_tasks(self, outline: ProjectOutline) -> Generator[None, None, dict[TaskLocation, TaskSelection]]:
        regions = as_project(outline.regions)
        selections = {TaskLocation.PLAN: TaskSelection(), TaskLocation.BOARD: TaskSelection(self._counted)}
        if regions.lifecycle.phase != "TERMINATED":
            for location, name in (yield from self._keys.summarize_in_steps(outline)):
                selections[location].add(name, location.get_tasks(regions)[name])
                yield
        return selections

    def _find_wanted_keys(self, regions: ProjectRegions) -> Generator[None, None, tuple[tuple[TaskLocation, str], ...]]:
        keys = []
        for location in _SELECTABLE_LOCATIONS:
            for name, task in location.get_tasks(regions).entries():
                if self._is_wanted(regions, task):
                    keys.append((location, name))
                yield
        return tuple(keys)
