"""Keeps the board's rules for retries and pools of statecharts up to 12. Never edit them.

In these statecharts, a task whose agent has given up cannot be retried, and a pool does not say why it pauses.
"""

from collections.abc import Mapping
from typing import Annotated, Any

from msgspec import UNSET, Meta
from msgspec.structs import replace

from swoosh import limits
from swoosh.catalog import Context, Verdict, passed, refused, retired
from swoosh.heartbeats import grant_long_lease
from swoosh.inputs import Count, HasTaskAndCommit, Inputs, Word, check_member
from swoosh.state import AgentPool, AttemptRole

LEASE_MS_MIN, LEASE_MS_MAX = 1_000, 24 * 3600 * 1000
Labels = Annotated[tuple[Word, ...], Meta(max_length=limits.LABELS_MAX)]


def refuse_unknown_task(name: str) -> Verdict:
    """Refuse a step that names a task which is not on the board."""
    return refused(f"there is no task {name[:80]} on the board")


@retired("guard", until=12)
def task_reopenable(c: Context[HasTaskAndCommit]) -> Verdict:
    """Reads the task; refuses if it is open or being worked on, or if the step names another commit than the accepted
    one."""
    sent, task = c.inputs, c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return refuse_unknown_task(sent.task)
    if sent.commit and (task.state, task.commit) != ("ACCEPTED", sent.commit):
        return refused(f"task {sent.task} is {task.state}; it is not {sent.commit} that awaits its merge")
    if task.state in ("OPEN", "CLAIMED"):
        return refused(f"task {sent.task} is {task.state}, so there is nothing to open again")
    return passed(f"task {sent.task} was {task.state}")


@retired("inputs", until=12)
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

    def __post_init__(self) -> None:
        check_member("role", self.role, AttemptRole)


@retired("effect", until=12)
def record_presence(c: Context[Presence]) -> Mapping[str, Any]:
    """Record the signer's pool of agents, and remove the pools that have left or whose lease has expired.

    If there are still too many pools, also remove the other pools that expire first.
    """
    board, sent = c.regions.tasks, c.inputs
    own = AgentPool(sent.kind, sent.role, c.now_ms + sent.lease_ms, sent.size, sent.labels, sent.available)
    if sent.heartbeats and sent.lease_ms:
        own = grant_long_lease(own)
    pools = {**(board.pools or {}), c.principal: own}
    present = [name for name, pool in pools.items() if pool.until_ms > c.now_ms]
    kept = sorted(present, key=lambda name: (name == c.principal, pools[name].until_ms, name))[-limits.POOLS_KEPT :]
    return {"tasks": replace(board, pools={name: pools[name] for name in sorted(kept)} or UNSET)}
