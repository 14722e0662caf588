"""These values say which agents are available, and whether a person has paused them."""

from msgspec import UNSET, UnsetType

from swoosh.state.base import StateValue


class PoolPause(StateValue, frozen=True):
    """Says why the agents of a pool have paused by themselves, and for how long."""

    reason: str
    """The reason as text, such as the error of the agents' command."""
    until_ms: int = 0
    """When the agents try again, in ms since 1970, unless AGENTS_RESUMED ends the pause. 0 if they wait for their
    machine or their budget instead."""


class AgentPool(StateValue, frozen=True):
    """Describes a pool of agents of one kind and role, as it has announced itself with AGENTS_PRESENT."""

    kind: str
    """The agents' program, such as ``claude``."""
    role: str
    """``work`` or ``review``."""
    until_ms: int
    """When the pool counts as gone unless it reports again, in ms since 1970."""
    size: int = 1
    """The number of agents in the pool."""
    labels: tuple[str, ...] = ()
    """The pool's labels. Its agents take only tasks whose labels are all among these."""
    available: bool = True
    """False while the agents wait for a login or for a usage limit to end."""
    first_heartbeat_due_ms: int | UnsetType = UNSET
    """If heartbeats renew the lease, when the first was due, in ms since 1970. LEASES_EXPIRED ends the lease before
    ``UntilMs`` if they stop. Otherwise missing, as before statechart 11."""
    pause: PoolPause | UnsetType = UNSET
    """Why the pool is not available, if it has said so. Since statechart 13."""


class AgentPause(StateValue, frozen=True):
    """Records that a person has paused all agents."""

    since_ms: int
    """The time of the latest AGENTS_PAUSED, in ms since 1970."""
    now: bool = False
    """True if running attempts must stop too, and give their tasks back. Otherwise they may finish."""
