"""The region ``members`` of ``@cluster`` has the voting nodes, and any change to them that is in progress."""

import msgspec

from swoosh.state.base import StateRegion, StateValue


class ClusterMember(StateValue, frozen=True):
    """Describes a voting node of the cluster."""

    incarnation: str = ""
    """The id of the node's store that its peers accept. For a node of the genesis, it is empty until the node's store
    is first replaced."""
    rejoined: int = 0
    """How often MEMBER_REJOINED has accepted the node with a new store."""
    host: str | msgspec.UnsetType = msgspec.UNSET
    """The host name or IP address at which its peers reach the node. Missing for a node of the genesis."""
    port: int | msgspec.UnsetType = msgspec.UNSET
    """The node's peer port, not its HTTP port. Missing for a node of the genesis."""


class NewMember(StateValue, frozen=True):
    """Describes a node that a membership change adds: the address of its peer port, and its key."""

    host: str
    """The host name or IP address at which its peers reach the node."""
    port: int
    """The node's peer port, not its HTTP port."""
    principal: str
    """The principal of the node's key, which MEMBER_CHANGE_SEALED registers."""


class MemberChange(StateValue, frozen=True):
    """Describes a change of the cluster's members that is in progress."""

    members: tuple[str, ...]
    """The names of all members after the change, sorted. They are the keys of ``ready`` in MEMBER_CHANGE_SEALED."""
    adding: dict[str, NewMember]
    """The nodes that the change adds, by name."""
    removing: tuple[str, ...]
    """The names of the nodes that the change removes, sorted."""
    begun_at: int
    """The log index at which the change began. Send it as ``begun_at`` to seal, finish or cancel the change."""
    sealed_at: int = 0
    """The log index at which the new members took over, or 0 until MEMBER_CHANGE_SEALED."""


class MembersRegion(StateRegion, frozen=True):
    """Holds the cluster's voting nodes, and the number of their current configuration."""

    phase: str = "OPEN"
    config_epoch: int = 1
    """The number of the current configuration, from 1. MEMBER_CHANGE_SEALED increases it."""
    nodes: dict[str, ClusterMember] = {}
    """The voting nodes, by name."""
    change: MemberChange | msgspec.UnsetType = msgspec.UNSET
    """The change in progress. Present from MEMBER_CHANGE_BEGUN until it is finished or cancelled."""
    seals: tuple[int, ...] | msgspec.UnsetType = msgspec.UNSET
    """The log index at which each earlier configuration ended, oldest first. Missing if there was none."""
    retired: dict[str, int] | msgspec.UnsetType = msgspec.UNSET
    """Maps each node name that may never be used again to the log index at which the node was removed, or at which its
    addition was cancelled. Missing if there are none."""
