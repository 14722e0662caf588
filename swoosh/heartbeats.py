"""Defines the leases that runners and pools of agents renew without leaving a record.

A transition grants a long lease. Its holder then sends heartbeats, which are facts, and the leader ends the lease with
LEASES_EXPIRED when they stop. So ``until_ms`` alone says who is present, also to a reader that knows no heartbeats.
"""

from collections.abc import Iterator

from msgspec.structs import replace

from swoosh.catalog import SharedRegistry
from swoosh.facts import HEARTBEAT_KIND, LeaseHolder, LeaseId
from swoosh.state import AgentPool, ProjectRegions, Runner

LONG_LEASE_MS = 365 * 24 * 3_600_000


def grant_long_lease[LeaseT: (AgentPool, Runner)](lease: LeaseT) -> LeaseT:
    """Lengthen a lease. Its first heartbeat is due when it would have ended."""
    return replace(lease, until_ms=lease.until_ms + LONG_LEASE_MS, first_heartbeat_due_ms=lease.until_ms)


def iter_long_leases(project: str, regions: ProjectRegions) -> Iterator[tuple[LeaseId, AgentPool | Runner]]:
    """Yield the leases of a project that depend on heartbeats."""
    board = regions.tasks
    for principal, pool in (board.pools or {}).items():
        if pool.first_heartbeat_due_ms:
            yield LeaseId(LeaseHolder.POOL, project, principal), pool
    if board.queue and board.queue.runners:
        for principal, runner in board.queue.runners.machines.items():
            if runner.first_heartbeat_due_ms:
                yield LeaseId(LeaseHolder.RUNNER, project, principal), runner


def list_expired_leases(project: str, regions: ProjectRegions, registry: SharedRegistry, now_ms: int) -> list[LeaseId]:
    """List the leases whose heartbeat is overdue. The heartbeats of a revoked key do not count."""
    expired = []
    for lease_id, lease in iter_long_leases(project, regions):
        due_ms = lease.first_heartbeat_due_ms or 0
        if heartbeat := registry.get_newest_fact(HEARTBEAT_KIND, lease_id.subject):
            due_ms = max(due_ms, heartbeat.expires_at)
        if due_ms <= now_ms:
            expired.append(lease_id)
    return expired


def is_renewable(lease_id: LeaseId, regions: ProjectRegions, until_ms: int) -> bool:
    """Return whether a heartbeat can keep a lease until ``until_ms``. If not, its holder needs a transition."""
    if regions.lifecycle.phase == "TERMINATED":
        return False
    lease = dict(iter_long_leases(lease_id.project, regions)).get(lease_id)
    return lease is not None and until_ms < lease.until_ms
