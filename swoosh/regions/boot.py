"""Starts a project: its statechart is confirmed, and then a license opens the gate for all work (Brief §4, §6).

license.py has the guards that check the license, and this file has what the project stores about it. A project's boot
is granted a license only once. Later changes of the license affect only the region ``license``.
"""

from collections.abc import Mapping
from typing import Any

from msgspec.structs import replace

from swoosh import facts, limits, state
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.guards import said
from swoosh.hlc import format_timestamp
from swoosh.inputs import Inputs, check_hashes


@inputs
class Configuration(Inputs, frozen=True):
    """Gives the hash of the statechart that the caller expects."""

    chart_hash: str
    """The hash of the active statechart. Copy it from ``Chart.ChartHash`` in the state of ``@cluster``."""

    def __post_init__(self) -> None:
        check_hashes("chart_hash", self.chart_hash)


@guard
def chart_matches(c: Context[Configuration]) -> Verdict:
    """Reads the statechart's hash in the inputs; refuses unless it is that of the active statechart."""
    if c.inputs.chart_hash != c.chart_hash:
        return refused(f"the inputs name chart {c.inputs.chart_hash}, but {c.chart_hash} is in force")
    return passed(f"chart {c.chart_hash} is in force")


@effect
def configure(c: Context[object]) -> Mapping[str, Any]:
    """Record that the project belongs to this cluster."""
    return {"boot": replace(c.regions.boot, node_id=c.registry.cluster_id)}


@effect
def grant_license(c: Context[object]) -> Mapping[str, Any]:
    """Record the license fact in two regions: permanently in ``boot``, and in ``license`` until the license is
    renewed.
    """
    fact = c.registry.get_newest_fact("license", c.registry.cluster_id)
    assert fact is not None, "license_active saw it"
    until = min(said(fact, facts.LicenseFact).valid_until, limits.HLC_MS_MAX)
    boot = replace(c.regions.boot, licensed=True, license_expiry=format_timestamp(until), fact_digest=fact.digest)
    return {"boot": boot, "license": state.LicenseRegion(fact_digest=fact.digest)}
