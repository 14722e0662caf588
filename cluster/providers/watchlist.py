"""Chooses which projects a polling loop checks next. Idle projects take turns, so their number adds no cost."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice

IDLE_PER_PASS = 16


class Watchlist:
    """Tracks active projects, which are checked in every pass, and idle projects, of which each pass checks a few."""

    def __init__(self) -> None:
        self._active: dict[str, None] = {}
        self._idle: dict[str, None] = {}

    def __bool__(self) -> bool:
        return bool(self._active or self._idle)

    def mark_active(self, projects: Iterable[str]) -> None:
        """Check these projects in every pass from now on."""
        for project in projects:
            self._idle.pop(project, None)
            self._active[project] = None

    def mark_idle(self, project: str) -> None:
        """Mark a project as idle. It is still checked now and then, because keys, facts and the time change, too."""
        self.drop(project)
        self._idle[project] = None

    def drop(self, project: str) -> None:
        """Stop checking a project until `mark_active` is called for it."""
        self._active.pop(project, None)
        self._idle.pop(project, None)

    def start_pass(self) -> list[str]:
        """Return the projects to check in this pass. The projects that have been idle longest become active first."""
        self.mark_active(list(islice(self._idle, IDLE_PER_PASS)))
        return list(self._active)
