"""These values say which agents are available, and whether a person has paused them."""

from __future__ import annotations

from swoosh.state.base import StateValue


class AgentPool(StateValue, frozen=True):
    """Describes ``size`` agents of one ``kind`` and role. They count as gone at ``until_ms``, unless they report again.

    They take only tasks whose labels are among their ``labels``. They are not ``available`` while they wait for a login
    or for a usage limit to end.
    """

    kind: str
    role: str
    until_ms: int
    size: int = 1
    labels: tuple[str, ...] = ()
    available: bool = True


class AgentPause(StateValue, frozen=True):
    """A person has paused all agents. With ``now``, running attempts stop too; otherwise they finish."""

    since_ms: int
    now: bool = False
