"""Ends the leases of runners and pools of agents whose heartbeats have stopped."""

from collections.abc import Mapping
from typing import Any

from msgspec import UNSET
from msgspec.structs import replace

from swoosh.catalog import Context, Verdict, effect, guard, passed, refused
from swoosh.facts import LeaseHolder
from swoosh.heartbeats import list_expired_leases


@guard
def heartbeat_overdue(c: Context[object]) -> Verdict:
    """Reads the board and the heartbeat facts; refuses unless the heartbeat of a runner or pool is overdue."""
    expired = list_expired_leases(c.project, c.regions, c.registry, c.now_ms)
    if not expired:
        return refused("no heartbeat is overdue; the leader proposes this by itself when one is")
    return passed(f"leases whose heartbeat is overdue: {len(expired)}")


@effect
def end_expired_leases(c: Context[object]) -> Mapping[str, Any]:
    """Remove each pool whose heartbeat is overdue, and let the lease of each such runner end now."""
    board = c.regions.tasks
    for lease_id in list_expired_leases(c.project, c.regions, c.registry, c.now_ms):
        if lease_id.holder is LeaseHolder.POOL:
            pools = dict(board.pools or {})
            del pools[lease_id.principal]
            board = replace(board, pools=pools or UNSET)
        elif board.queue and (runners := board.queue.runners):
            gone = replace(runners.machines[lease_id.principal], until_ms=c.now_ms, first_heartbeat_due_ms=UNSET)
            runners = replace(runners, machines={**runners.machines, lease_id.principal: gone})
            board = replace(board, queue=replace(board.queue, runners=runners))
    return {"tasks": board}
