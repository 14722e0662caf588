"""Describes the hold of a project: a quarantine, an operator's CONTROL_PAUSED, or an expired license.

A hold is derived from the phases of three regions, and is not stored. Nodes send it with each read of the board.
"""

from enum import StrEnum

from swoosh.state.project import ProjectRegions


class ProjectHold(StrEnum):
    """Says why no agent may run in a project."""

    QUARANTINED = "quarantined"
    PAUSED = "paused"
    LICENSE_EXPIRED = "license_expired"

    @property
    def reason(self) -> str:
        """Return the hold as a clause for a message."""
        return "the project's license has expired" if self is ProjectHold.LICENSE_EXPIRED else f"the project is {self}"


def derive_hold_from_phases(*, lifecycle: str, policy: str, pause: str, license: str) -> ProjectHold | None:
    """Return the strictest hold that the phases of these regions imply. A project that has ended has none."""
    if lifecycle == "TERMINATED":
        return None
    if policy == "QUARANTINED":
        return ProjectHold.QUARANTINED
    if pause == "PAUSED":
        return ProjectHold.PAUSED
    return ProjectHold.LICENSE_EXPIRED if license == "EXPIRED" else None


def find_project_hold(regions: ProjectRegions) -> ProjectHold | None:
    """Return the project's hold, or None if it has none."""
    return derive_hold_from_phases(
        lifecycle=regions.lifecycle.phase,
        policy=regions.policy.phase,
        pause=regions.pause.phase,
        license=regions.license.phase,
    )
