"""Blocks outbound traffic unless the committed state shows a valid license (Brief §9, §11).

The node sends nothing until some project has been licensed. It also sends nothing while the license is neither active
nor in its grace period. Nothing is sent for a project whose own license region is in the phase NONE or EXPIRED. A
terminated project is exempt from that rule, because its license region never changes again, and its last records still
have to be delivered.

Two kinds of traffic are never blocked: calls between members, and calls to the license authority. Without the latter,
the license could not become valid again.

The current time is the timestamp that a log entry would get now, so traffic is blocked on an idle cluster too. This
module must read committed state only.
"""

from collections.abc import Iterator, Sequence
from itertools import chain, islice
from typing import Any

from cluster.runtime.clock import Clock
from cluster.storage.project_summaries import RegionSummaries
from swoosh import log_time
from swoosh.facts import LicenseFact, StoredFact
from swoosh.guards import said
from swoosh.hlc import duration_text
from swoosh.machine import Applied, Machine
from swoosh.proposal import DEFAULT_PROJECT
from swoosh.regions.license import compute_outbound_deadline_ms, explain_lapsed_license, is_license_active
from swoosh.state import ProjectRegions

LICENSE_NO_END_MS = 253_370_764_800_000
"""A license without an end is valid until this time, the first day of 9999, which every release can read and show."""
PROJECTS_SEARCHED_AT_ONCE = 32
_UNLICENSED_PHASES = ("NONE", "EXPIRED")
_LICENSE_GRANTED_TRANSITION = "BOOT_LICENSE_GRANTED"


class LicenseGate:
    """Blocks one node's outbound traffic unless the cluster has a valid license.

    ``earlier`` lists the ids of the clusters from which this cluster was restored, the latest first.
    """

    def __init__(self, machine: Machine, clock: Clock, earlier: Sequence[str] = ()) -> None:
        self._machine = machine
        self._clock = clock
        self._earlier = earlier
        self._phases = RegionSummaries(lambda regions: (regions.lifecycle.phase == "TERMINATED", regions.license.phase))
        self._was_licensed = False
        """Whether some project is known to have been licensed; a project never leaves LICENSED again."""
        self._unsearched: Iterator[str] | None = None

    def on_applied(self, applied: Applied) -> None:
        """Remember whether the ``applied`` entry grants a project license.

        Once one is granted, the projects need not be searched for a license again.
        """
        if not self._was_licensed and any(
            record.transition_name == _LICENSE_GRANTED_TRANSITION for record, _ in applied.records
        ):
            self._was_licensed = True

    def get_block_reason(self, project: str | None = None) -> str | None:
        """Return why outbound traffic is blocked for `project`, or for the node itself if no project is given.

        Return None if it is allowed.
        """
        if not self._was_any_project_licensed():
            return "no project of this cluster has been licensed yet"
        if (reason := explain_lapsed_license(self._license_fact, self._now_ms, self._grace_ms)) is not None:
            return reason
        return None if project is None else self._get_project_block_reason(project)

    def is_active(self) -> bool:
        """Return whether the cluster has an active license of its own.

        The license of an earlier cluster, from which this cluster was restored, does not count, because no new project
        can start with it.
        """
        registry = self._machine.registry
        return is_license_active(registry.get_newest_fact("license", registry.cluster_id), self._now_ms)

    def explain_missing_license(self) -> str | None:
        """Return why no project may work. Return None while the license is active or in its grace period."""
        if self._license_fact is None:
            return "the cluster has no license yet"
        return explain_lapsed_license(self._license_fact, self._now_ms, self._grace_ms)

    def describe_license_problem(self) -> str | None:
        """Describe the problem with the cluster's license.

        Return None if the license is active, or if the cluster has never had a license.
        """
        fact = self._license_fact
        now_ms = self._now_ms
        if fact is None or is_license_active(fact, now_ms):
            return None
        problem = "there is no active license, so no new project starts"
        if said(fact, LicenseFact).valid_until < LICENSE_NO_END_MS:
            problem += f"; the others go on for {duration_text(int(self.get_grace_seconds_left() * 1000))}"
        return explain_lapsed_license(fact, now_ms, self._grace_ms) or problem

    def get_grace_seconds_left(self) -> float:
        """Return the seconds until the grace period ends if the license authority sends nothing new.

        The result is never negative.
        """
        return max(0.0, (compute_outbound_deadline_ms(self._license_fact, self._grace_ms) - self._now_ms) / 1000)

    def describe_license(self) -> dict[str, Any] | None:
        """Describe the cluster's license, with the ends of its validity and its grace period in seconds since 1970.

        Return None if the cluster has never had a license.
        """
        if (fact := self._license_fact) is None:
            return None
        license = said(fact, LicenseFact)
        ends = {
            "valid_until": license.valid_until // 1000,
            "grace_until": compute_outbound_deadline_ms(fact, self._grace_ms) // 1000,
            "has_end": license.valid_until < LICENSE_NO_END_MS,
        }
        return {"id": license.license_id, "status": license.status, **ends}

    @property
    def _license_fact(self) -> StoredFact | None:
        """Return the newest fact about the cluster's license, or None if there is no such fact.

        A restored cluster uses the license of the earlier cluster until it has its own license, even though the keys of
        the earlier nodes are revoked.
        """
        registry = self._machine.registry
        earlier = (registry.facts.get("license", each) for each in self._earlier)
        return registry.get_newest_fact("license", registry.cluster_id) or next(filter(None, earlier), None)

    @property
    def _grace_ms(self) -> int:
        grace: int = self._machine.registry.setting("license_grace_ms")
        return grace

    @property
    def _now_ms(self) -> int:
        return log_time.compute_entry_time_us(self._machine, self._clock.wall_us()) // 1000

    def _get_project_block_reason(self, project_id: str) -> str | None:
        if (phases := self._phases.read(self._machine, project_id)) is None:
            return f"{project_id} is not a project of this cluster"
        is_closed, phase = phases
        if is_closed or phase not in _UNLICENSED_PHASES:
            return None
        return f"the license of {project_id} is in phase {phase}"

    def _was_any_project_licensed(self) -> bool:
        """Search a few more projects. Traffic stays blocked until one is found, which is nearly always the first."""
        if self._unsearched is None:
            self._unsearched = chain([DEFAULT_PROJECT], self._machine.project_ids())
        if not self._was_licensed:
            self._was_licensed = any(
                map(self._was_project_licensed, islice(self._unsearched, PROJECTS_SEARCHED_AT_ONCE))
            )
        return self._was_licensed

    def _was_project_licensed(self, project_id: str) -> bool:
        project = self._machine.read_outline(project_id)
        return project is not None and isinstance(project.regions, ProjectRegions) and project.regions.boot.licensed
