"""Renews the lease of a runner or a pool with heartbeats, which leave no record in the log."""

from swoosh.client import Board, FactAccepted, Refused, Unavailable
from swoosh.facts import HEARTBEAT_KIND, LeaseHolder, LeaseId


async def try_renew_lease(board: Board, holder: LeaseHolder, seconds: float) -> bool:
    """Renew the lease that the key of ``board`` has. Return False if a transition must acquire it again instead.

    Raises:
        Unavailable: the cluster has not decided, so try again.
    """
    lease_id = LeaseId(holder, board.project, board.client.principal)
    outcome = await board.client.fact(HEARTBEAT_KIND, lease_id.subject, {}, valid_ms=round(seconds * 1000))
    if isinstance(outcome, FactAccepted):
        return True
    if isinstance(outcome, Refused):
        return False
    raise Unavailable(str(outcome))
