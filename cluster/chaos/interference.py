"""Detects normal activity in an operator's cluster, such as the removal of old records, that would make a correct
history of a chaos run look wrong.

The consistency checker needs every record and idempotency key of the run, and an unchanged set of nodes. A run without
them is invalid.
"""

from collections.abc import Sequence

import msgspec

from cluster.chaos.faults import RunAborted
from cluster.chaos.nodes import ObservedCluster
from cluster.chaos.plan import Plan
from swoosh.client import Client
from swoosh.hlc import duration_text
from swoosh.proposal import CLUSTER
from swoosh.state import LedgerHorizonsRegion, MembersRegion, RetentionRegion, SettingsRegion

_RETENTION_PERIOD_ADVICE = "set a longer one for the time of the run, with `swoosh retention set`"


async def require_long_retention_and_stable_members(cluster: ObservedCluster, plan: Plan) -> None:
    """Raise ``RunAborted`` if the cluster's retention period is shorter than the chaos run, or if its members are
    changing.

    Such a run could not be judged, so its faults would be in vain.
    """
    planned_ms = 1000 * sum((step.after + step.hold) * step.times for step in plan.steps)
    async with Client(cluster.endpoints, token=cluster.token) as client:
        policy = (await _read_region(client, CLUSTER, "Settings", SettingsRegion)).retention
        if policy and policy.period_ms <= planned_ms:
            raise RunAborted(
                f"no fault was caused, because the retention period of {duration_text(policy.period_ms)} is shorter "
                f"than the run, whose records and keys the check needs; {_RETENTION_PERIOD_ADVICE}"
            )
        await _require_unchanged_members(client, cluster)


async def require_complete_records_and_same_members(cluster: ObservedCluster, projects: Sequence[str]) -> None:
    """Raise ``RunAborted`` if records of ``projects`` were removed during the chaos run, or if the cluster's members
    have changed.

    The run's history cannot be judged then. Call this function after the nodes' records have been read.
    """
    async with Client(cluster.endpoints, token=cluster.token) as client:
        horizons = (await _read_region(client, CLUSTER, "Ledgers", LedgerHorizonsRegion)).horizons
        for project in projects:
            retention = await _read_region(client, project, "Retention", RetentionRegion)
            if retention.erasure or project in horizons:
                raise RunAborted(f"the history was not checked, because an admin has erased or pruned {project}")
            if retention.removed:
                raise RunAborted(
                    f"the history was not checked, because records of {project} have left after their retention "
                    f"period; {_RETENTION_PERIOD_ADVICE}"
                )
        await _require_unchanged_members(client, cluster)


async def _require_unchanged_members(client: Client, cluster: ObservedCluster) -> None:
    members = await _read_region(client, CLUSTER, "Members", MembersRegion)
    if members.change or members.nodes.keys() != cluster.nodes.keys():
        raise RunAborted(
            "a run cannot be judged while the members change; finish or cancel `swoosh member change` first"
        )


async def _read_region[R](client: Client, project: str, name: str, kind: type[R]) -> R:
    """Read the region ``name`` of a project's state from any node's local copy.

    Such a read works even if the cluster has no leader.
    """
    state = await client.state(project, projection=[name], consistency="local")
    return msgspec.convert(state.projection.get(name, {}) if state else {}, kind)
