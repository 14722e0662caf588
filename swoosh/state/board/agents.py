"""These values say which agents are available, and whether a person has paused them."""

from __future__ import annotations

from swoosh.state.base import StateValue


class AgentPool(StateValue, frozen=True):
    """Describes a pool of ``size`` agents of one ``kind`` and role.

    The pool counts as gone at ``until_ms``, unless it reports again.

    The agents take only tasks whose labels are all among the pool's ``labels``. ``available`` is false while the agents
    wait for a login or for a usage limit to end.
    """

    kind: str
    role: str
    until_ms: int
    size: int = 1
    labels: tuple[str, ...] = ()
    available: bool = True


class AgentPause(StateValue, frozen=True):
    """Records that a person has paused all agents.

    If ``now`` is true, running attempts stop too. Otherwise they are allowed to finish.
    """

    since_ms: int
    now: bool = False
