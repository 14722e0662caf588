"""The region ``members`` of ``@cluster`` has the voting nodes, and any change to them that is in progress."""

from __future__ import annotations

import msgspec

from swoosh.state.base import StateRegion, StateValue


class ClusterMember(StateValue, frozen=True):
    """Describes a voting node of the cluster.

    ``incarnation`` is the id of the node's store that its peers accept. For a node of the genesis, it is empty until
    the node's store is first replaced. A node that was added later also has the ``host`` and ``port`` at which its
    peers reach it.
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
    """Describes a change of the cluster's members that is in progress.

    ``members`` lists all nodes that are members after the change. ``begun_at`` is the log index at which the change
    began. ``sealed_at`` is the log index at which the new members took over, or 0 until then.
    """

    members: tuple[str, ...]
    adding: dict[str, NewMember]
    removing: tuple[str, ...]
    begun_at: int
    sealed_at: int = 0


class MembersRegion(StateRegion, frozen=True):
    """Holds the cluster's voting nodes, and the number of their current configuration.

    ``seals`` has the log index at which each earlier configuration ended. ``retired`` maps each node name that may
    never be used again to the log index at which the node was removed, or at which its addition was cancelled.
    """

    phase: str = "OPEN"
    config_epoch: int = 1
    nodes: dict[str, ClusterMember] = {}
    change: MemberChange | msgspec.UnsetType = msgspec.UNSET
    seals: tuple[int, ...] | msgspec.UnsetType = msgspec.UNSET
    retired: dict[str, int] | msgspec.UnsetType = msgspec.UNSET
