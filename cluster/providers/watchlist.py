"""Which projects a loop looks at next, so that those which wait for ever cost no more the more of them there are."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice

RESTING_EACH_TURN = 16


class Watchlist:
    """Projects that get a look in each turn, and resting ones, of which only a few do."""

    def __init__(self) -> None:
        self._awake: dict[str, None] = {}
        self._resting: dict[str, None] = {}

    def __bool__(self) -> bool:
        return bool(self._awake or self._resting)

    def wake(self, projects: Iterable[str]) -> None:
        """Look at these in each turn from now on."""
        for project in projects:
            self._resting.pop(project, None)
            self._awake[project] = None

    def rest(self, project: str) -> None:
        """Probably nothing is due until the project changes. It still gets its turn, for keys, facts and clocks change,
        too."""
        self.drop(project)
        self._resting[project] = None

    def drop(self, project: str) -> None:
        """Nothing is due until the project changes."""
        self._awake.pop(project, None)
        self._resting.pop(project, None)

    def turn(self) -> list[str]:
        """The projects to look at now. Those that have rested longest wake up."""
        self.wake(list(islice(self._resting, RESTING_EACH_TURN)))
        return list(self._awake)
