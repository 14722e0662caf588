"""Records which pools of agents are currently available to take tasks."""

from collections.abc import Mapping
from typing import Annotated, Any

from msgspec import UNSET, Meta
from msgspec.structs import replace

from swoosh import limits
from swoosh.catalog import Context, effect, inputs
from swoosh.heartbeats import grant_long_lease
from swoosh.inputs import Count, Inputs, Text, Word, check_member
from swoosh.regions.board.fields import LEASE_MS_MAX, Labels
from swoosh.state import AgentPool, AttemptRole, PoolPause


class PoolPauseInput(Inputs, frozen=True):
    """Says why the agents of a pool have paused, and for how long."""

    reason: Text
    """Why the agents have paused, as free text."""
    until_ms: Annotated[int, Meta(ge=0, le=limits.HLC_MS_MAX)] = 0
    """When they will try again, in milliseconds since 1970. 0 means that it is unknown."""


@inputs
class Presence(Inputs, frozen=True):
    """Announces the signer's pool of agents, and replaces that signer's previous announcement."""

    kind: Word
    """Your name for the agents' program, such as ``claude``."""
    role: str
    """What the agents do: ``work`` or ``review``."""
    lease_ms: Annotated[int, Meta(ge=0, le=LEASE_MS_MAX)]
    """How long you want the pool to count as present, in milliseconds from now. 0 means that it has left."""
    size: Count = 1
    """The number of agents in your pool."""
    labels: Labels = ()
    """Labels of your choice. The pool takes only tasks whose labels are all among these."""
    available: bool = True
    """False while the agents wait for a login, or for a usage limit to end."""
    heartbeats: bool = False
    """True if you renew the lease with facts of the kind ``heartbeat``, which leave no record. The first is due within
    ``lease_ms``."""
    pause: PoolPauseInput | None = None
    """Why the agents are not available, for people to read. Null gives no reason."""

    def __post_init__(self) -> None:
        check_member("role", self.role, AttemptRole)


@effect
def record_presence(c: Context[Presence]) -> Mapping[str, Any]:
    """Record the signer's pool of agents, and remove the pools that have left or whose lease has expired.

    If there are still too many pools, also remove the other pools that expire first.
    """
    board, sent = c.regions.tasks, c.inputs
    own = AgentPool(sent.kind, sent.role, c.now_ms + sent.lease_ms, sent.size, sent.labels, sent.available)
    if sent.pause:
        own = replace(own, pause=PoolPause(sent.pause.reason, sent.pause.until_ms))
    if sent.heartbeats and sent.lease_ms:
        own = grant_long_lease(own)
    pools = {**(board.pools or {}), c.principal: own}
    present = [name for name, pool in pools.items() if pool.until_ms > c.now_ms]
    kept = sorted(present, key=lambda name: (name == c.principal, pools[name].until_ms, name))[-limits.POOLS_KEPT :]
    return {"tasks": replace(board, pools={name: pools[name] for name in sorted(kept)} or UNSET)}
