"""Which projects a polling loop checks next. Idle projects take turns, so their number does not add to the cost."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice

RESTING_EACH_TURN = 16


class Watchlist:
    """Active projects, which are checked in every pass, and idle ones, of which each pass checks a few."""

    def __init__(self) -> None:
        self._awake: dict[str, None] = {}
        self._resting: dict[str, None] = {}

    def __bool__(self) -> bool:
        return bool(self._awake or self._resting)

    def wake(self, projects: Iterable[str]) -> None:
        """Check these projects in every pass from now on."""
        for project in projects:
            self._resting.pop(project, None)
            self._awake[project] = None

    def rest(self, project: str) -> None:
        """Mark a project as idle. It is still checked now and then, because keys, facts and the time change, too."""
        self.drop(project)
        self._resting[project] = None

    def drop(self, project: str) -> None:
        """Stop checking a project until `wake` is called for it."""
        self._awake.pop(project, None)
        self._resting.pop(project, None)

    def turn(self) -> list[str]:
        """The projects to check in this pass. Those that have been idle longest become active."""
        self.wake(list(islice(self._resting, RESTING_EACH_TURN)))
        return list(self._awake)
