"""Records which pools of agents are currently available to take tasks."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any

from msgspec import UNSET, Meta
from msgspec.structs import replace

from swoosh import limits
from swoosh.catalog import Context, effect, inputs
from swoosh.inputs import Count, Inputs, Word, check_member
from swoosh.regions.board.fields import LEASE_MS_MAX, Labels
from swoosh.state import AgentPool, AttemptRole


@inputs
class Presence(Inputs, frozen=True):
    """Announces the signer's pool of agents.

    The pool counts as present for ``lease_ms``. A lease of 0 says that the pool has left.
    """

    kind: Word
    role: str
    lease_ms: Annotated[int, Meta(ge=0, le=LEASE_MS_MAX)]
    size: Count = 1
    labels: Labels = ()
    available: bool = True

    def __post_init__(self) -> None:
        check_member("role", self.role, AttemptRole)


@effect
def record_presence(c: Context[Presence]) -> Mapping[str, Any]:
    """Record the signer's pool of agents, and remove the pools that have left or whose lease has expired.

    If there are still too many pools, also remove the other pools that expire first.
    """
    board, sent = c.regions.tasks, c.inputs
    own = AgentPool(sent.kind, sent.role, c.now_ms + sent.lease_ms, sent.size, sent.labels, sent.available)
    pools = {**(board.pools or {}), c.principal: own}
    present = [name for name, pool in pools.items() if pool.until_ms > c.now_ms]
    kept = sorted(present, key=lambda name: (name == c.principal, pools[name].until_ms, name))[-limits.POOLS_KEPT :]
    return {"tasks": replace(board, pools={name: pools[name] for name in sorted(kept)} or UNSET)}
