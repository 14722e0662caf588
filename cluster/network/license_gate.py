"""Stops outbound traffic without a valid license, as committed state shows it (Brief §9, §11).

Two conditions block traffic. The node sends nothing until some project has been licensed, and nothing while the license
fact is neither active nor in grace. A project also sends nothing while its own license region is NONE or EXPIRED,
unless it is closed: that region never changes again, and the last records still have to leave. Two kinds of traffic
never pass this gate: calls to the license authority, since the gate could not open again without them, and calls
between members.

Time is the stamp that an entry would get now, so the gate also closes on an idle cluster. This module must read
committed state only.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from cluster.runtime.clock import Clock
from swoosh import log_time
from swoosh.facts import Known, License
from swoosh.guards import said
from swoosh.hlc import duration_text
from swoosh.machine import Applied, Machine
from swoosh.regions.license import is_active, lapsed, open_until
from swoosh.state import ProjectRegions

_CLOSED_PHASES = ("NONE", "EXPIRED")
_GRANTED = "BOOT_LICENSE_GRANTED"


class LicenseGate:
    """The license gate of one node. ``earlier``: the clusters from which its own was restored, the latest first."""

    def __init__(self, machine: Machine, clock: Clock, earlier: Sequence[str] = ()) -> None:
        self._machine, self._clock, self._earlier = machine, clock, earlier
        self._was_licensed: bool | None = None
        """Whether some project was ever licensed; a project never leaves LICENSED again. None until first asked."""

    def on_applied(self, applied: Applied) -> None:
        """Remember the first license, so that the projects need not be searched again."""
        if not self._was_licensed and any(record.transition_name == _GRANTED for record, _ in applied.records):
            self._was_licensed = True

    def closed(self, project: str | None = None) -> str | None:
        """Why nothing may leave for `project`, or for the node itself if no project is given; None if it may."""
        if not self._some_project_licensed():
            return "no project of this cluster has been licensed yet"
        if (reason := lapsed(self._fact, self._now_ms, self._grace_ms)) is not None:
            return reason
        return None if project is None else self._closed_for(project)

    def is_active(self) -> bool:
        """Whether the cluster has a license of its own. No project can begin with that of an earlier cluster."""
        registry = self._machine.registry
        return is_active(registry.fact("license", registry.cluster_id), self._now_ms)

    def trouble(self) -> str | None:
        """What is wrong with the license; None while it is active, and before the first one."""
        fact, now_ms = self._fact, self._now_ms
        if fact is None or is_active(fact, now_ms):
            return None
        left = duration_text(int(self.seconds_left() * 1000))
        return lapsed(fact, now_ms, self._grace_ms) or f"there is no active license; work goes on for {left}"

    def seconds_left(self) -> float:
        """Seconds until the grace period ends, if the license authority sends nothing new; never negative."""
        return max(0.0, (open_until(self._fact, self._grace_ms) - self._now_ms) / 1000)

    def document(self) -> dict[str, Any] | None:
        """The license and its ends, in seconds since 1970; None before the first one."""
        if (fact := self._fact) is None:
            return None
        license = said(fact, License)
        ends = {"valid_until": license.valid_until // 1000, "grace_until": open_until(fact, self._grace_ms) // 1000}
        return {"id": license.license_id, "status": license.status, **ends}

    @property
    def _fact(self) -> Known | None:
        """The newest license. A restored cluster uses that of the earlier cluster until it has its own, even though the
        earlier nodes' keys are revoked."""
        registry = self._machine.registry
        earlier = (registry.facts.get("license", each) for each in self._earlier)
        return registry.fact("license", registry.cluster_id) or next(filter(None, earlier), None)

    @property
    def _grace_ms(self) -> int:
        grace: int = self._machine.registry.setting("license_grace_ms")
        return grace

    @property
    def _now_ms(self) -> int:
        return log_time.now_us(self._machine, self._clock.wall_us()) // 1000

    def _closed_for(self, project_id: str) -> str | None:
        project = self._machine.project(project_id)
        if project is None or not isinstance(project.regions, ProjectRegions):
            return f"{project_id} is not a project of this cluster"
        phase = project.regions.license.phase
        if project.regions.lifecycle.phase == "TERMINATED" or phase not in _CLOSED_PHASES:
            return None
        return f"the license of {project_id} is in phase {phase}"

    def _some_project_licensed(self) -> bool:
        if self._was_licensed is None:
            projects = map(self._machine.project, self._machine.project_ids())
            self._was_licensed = any(
                isinstance(project.regions, ProjectRegions) and project.regions.boot.licensed
                for project in projects
                if project is not None
            )
        return self._was_licensed
