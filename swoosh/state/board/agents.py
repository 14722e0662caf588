"""These values say which agents are available, and whether a person has paused them."""

from __future__ import annotations

from swoosh.state.base import Item


class AgentPool(Item, frozen=True):
    """``size`` agents of one ``kind`` and role. They count as gone at ``until_ms``, unless they report again.

    They take tasks that need no other ``labels`` than theirs. They are not ``available`` while they wait for a login or
    for the end of a limit.
    """

    kind: str
    role: str
    until_ms: int
    size: int = 1
    labels: tuple[str, ...] = ()
    available: bool = True


class AgentPause(Item, frozen=True):
    """A person has paused all agents. With ``now``, running attempts stop too; otherwise they finish."""

    since_ms: int
    now: bool = False
