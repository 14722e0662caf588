"""Chooses which projects a polling loop checks next.

Only a few idle projects are checked in each pass, so their number adds no cost.
"""

from collections.abc import Iterable
from itertools import islice

IDLE_PROJECTS_PER_PASS = 16


class ProjectWatchlist:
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
        """Mark ``project`` as idle, so that it is checked only now and then.

        Those checks are needed because keys, facts and the time change even if the project does not.
        """
        self.drop(project)
        self._idle[project] = None

    def drop(self, project: str) -> None:
        """Stop checking a project until `mark_active` is called for it."""
        self._active.pop(project, None)
        self._idle.pop(project, None)

    def select_projects_for_pass(self) -> list[str]:
        """Begin a pass of the polling loop, and return the projects to check in it.

        These are the active projects, and a few of the projects that have been idle longest, which become active.
        """
        self.mark_active(list(islice(self._idle, IDLE_PROJECTS_PER_PASS)))
        return list(self._active)
