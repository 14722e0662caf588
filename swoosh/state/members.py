"""The region ``members`` of ``@cluster`` has the voting nodes, and any change to them that is in progress."""

from __future__ import annotations

import msgspec

from swoosh.state.base import StateRegion, StateValue


class ClusterMember(StateValue, frozen=True):
    """Describes a voting node by the incarnation of its store that its peers accept.

    For a node of the genesis, that is empty until its store is first replaced. A node that was added later also has the
    address of its peer port.
    """

    incarnation: str = ""
    rejoined: int = 0
    host: str | msgspec.UnsetType = msgspec.UNSET
    port: int | msgspec.UnsetType = msgspec.UNSET


class NewMember(StateValue, frozen=True):
    """Describes a node that a membership change adds: the address of its peer port, and its key."""

    host: str
    port: int
    principal: str


class MemberChange(StateValue, frozen=True):
    """Describes a membership change that is in progress.

    ``members`` is the whole next set. ``begun_at`` and ``sealed_at`` are log indexes, and the latter is 0 until the
    seal.
    """

    members: tuple[str, ...]
    adding: dict[str, NewMember]
    removing: tuple[str, ...]
    begun_at: int
    sealed_at: int = 0


class MembersRegion(StateRegion, frozen=True):
    """Holds the voting nodes, and the number of their configuration.

    ``seals`` has the log index at which each earlier configuration ended. ``retired`` has the names that may never be
    used again, each with the log index at which it was removed or its change was cancelled.
    """

    phase: str = "OPEN"
    config_epoch: int = 1
    nodes: dict[str, ClusterMember] = {}
    change: MemberChange | msgspec.UnsetType = msgspec.UNSET
    seals: tuple[int, ...] | msgspec.UnsetType = msgspec.UNSET
    retired: dict[str, int] | msgspec.UnsetType = msgspec.UNSET
