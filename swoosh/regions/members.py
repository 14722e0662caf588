"""Changes which nodes are members of the cluster (docs/decisions.md#membership-changes).

A change takes effect with its seal, which is the log entry that ends the old configuration. These rules see only the
replicated state. So the leader itself checks that the next members are ready, before the seal enters the log
(cluster/node/change_readiness.py).
"""

from collections.abc import Iterator, Mapping
from typing import Annotated, Any

from msgspec import UNSET, Meta
from msgspec.structs import replace

from swoosh import limits, principal
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.inputs import Inputs, Principal, check_distinct
from swoosh.principal import NODE_ROLES
from swoosh.state import ClusterMember, Identity, MemberChange, MembersRegion, NewMember

BEGUN, CANCELLED = "MEMBER_CHANGE_BEGUN", "MEMBER_CHANGE_CANCELLED"
SEALED, FINISHED = "MEMBER_CHANGE_SEALED", "MEMBER_CHANGE_FINISHED"

NODE_NAME_PATTERN = r"^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\Z"
NodeName = Annotated[str, Meta(pattern=NODE_NAME_PATTERN)]


class JoiningNodeInput(Inputs, frozen=True):
    """Gives the address at which the other nodes reach a node that joins the cluster, and the key that the new node
    signs with.
    """

    host: Annotated[str, Meta(pattern=r"^[A-Za-z0-9_.:%-]{1,253}\Z")]
    """The host name or IP address at which the other nodes reach the new node, without brackets or port."""
    port: Annotated[int, Meta(ge=1, le=65_535)]
    """The new node's peer port, not its HTTP port."""
    principal: Principal
    """The principal of the key that the new node signs with: ``hmmm:pubkey:ed25519:`` and 64 hex digits. It must not be
    registered yet."""


@inputs
class NextMembers(Inputs, frozen=True):
    """Lists all nodes that will be members after the change."""

    members: Annotated[tuple[NodeName, ...], Meta(max_length=limits.MEMBERS_MAX)]
    """1, 3 or 5 distinct node names: the keys of ``Members.Nodes`` that stay, and the names of the new nodes. A name in
    ``Members.Retired`` is refused."""
    adding: Annotated[dict[NodeName, JoiningNodeInput], Meta(max_length=limits.MEMBERS_MAX)]
    """Maps exactly the names in ``members`` that are not members yet to their addresses and keys. Send ``{}`` if you
    only remove nodes."""

    def __post_init__(self) -> None:
        check_distinct("members", self.members)
        check_distinct("keys", tuple(principal.normalise(each.principal) for each in self.adding.values()))


@inputs
class ChangeName(Inputs, frozen=True):
    """Names a change of the cluster's members by the log index at which the change began."""

    begun_at: Annotated[int, Meta(ge=0, le=limits.INTEGER_MAX)]
    """The log index at which the change began. Copy it from ``Members.Change.BegunAt``."""


class ReadyMemberInput(Inputs, frozen=True):
    """Describes a node that is ready for a change of the cluster's members."""

    incarnation: Annotated[str, Meta(pattern=r"^[0-9a-f]{1,64}\Z")]
    """The id of the node's store. Copy it from ``member_change.ready`` in ``GET /members``."""
    principal: Principal
    """The principal that the node signs with. Copy it from ``member_change.ready`` in ``GET /members``."""


@inputs
class Seal(ChangeName, frozen=True):
    """Names the change of members to seal, and describes each of the next members as `GET /members` shows it.

    The seal puts the next members in force.
    """

    ready: Annotated[dict[NodeName, ReadyMemberInput], Meta(max_length=limits.MEMBERS_MAX)]
    """Maps each name in ``Members.Change.Members`` to that node's store and key. Copy ``member_change.ready`` from the
    leader's ``GET /members``."""


@guard
def next_members_sound(c: Context[NextMembers]) -> Verdict:
    """Reads the members and identities; refuses a second change, a size other than 1, 3 or 5, and a name or key that
    was used before."""
    held, sent = _get_members(c), c.inputs
    if held.change:
        return refused(f"a change to {', '.join(held.change.members)} is in progress; finish or cancel it first")
    new = sorted(set(sent.members) - set(held.nodes))
    faults = [f"the name {name} was used before; choose a new one" for name in new if name in (held.retired or {})]
    if len(sent.members) not in limits.CLUSTER_SIZES:
        faults.append(f"a cluster has 1, 3 or 5 members, not {len(sent.members)}")
    if set(sent.members) == set(held.nodes):
        faults.append("these are the members already")
    if sorted(sent.adding) != new:
        faults.append(f"exactly the new nodes need an address and a key: {', '.join(new) or 'there are none'}")
    faults += _describe_unusable_keys(c, {name: each.principal for name, each in sent.adding.items()})
    return refused(*faults) if faults else passed(f"the next members may be {', '.join(sorted(sent.members))}")


@guard
def change_unsealed(c: Context[ChangeName]) -> Verdict:
    """Reads the change of members; refuses unless the named one is in progress and not sealed."""
    change = _get_members(c).change
    if not change or change.begun_at != c.inputs.begun_at:
        return refused("this change of members is not in progress")
    if change.sealed_at:
        return refused("the change is sealed, so it can only be finished")
    return passed("the change is not sealed")


@guard
def seal_sound(c: Context[Seal]) -> Verdict:
    """Reads the change and the identities; refuses a seal that does not name exactly the next members, and new keys
    that were registered meanwhile."""
    change = _get_members(c).change
    if not change or change.begun_at >= c.log_index:
        return refused("the change must have begun in an earlier log entry")
    faults = list(_describe_unusable_keys(c, {name: each.principal for name, each in change.adding.items()}))
    if set(c.inputs.ready) != set(change.members):
        faults.append(f"the seal must name exactly {', '.join(change.members)}")
    return refused(*faults) if faults else passed(f"{', '.join(change.members)} take over after this entry")


@guard
def change_sealed(c: Context[ChangeName]) -> Verdict:
    """Reads the change of members; refuses unless an earlier log entry has sealed the named one."""
    change = _get_members(c).change
    if not change or change.begun_at != c.inputs.begun_at or not 0 < change.sealed_at < c.log_index:
        return refused("no earlier log entry has sealed this change, or it is finished already")
    return passed("the new members have committed this entry, so a majority of them holds the seal")


@effect
def begin_member_change(c: Context[NextMembers]) -> Mapping[str, Any]:
    """Record which nodes will be members after the change. The new nodes may fetch the log from now on."""
    held, sent = _get_members(c), c.inputs
    adding = {
        name: NewMember(each.host, each.port, principal.normalise(each.principal)) for name, each in sent.adding.items()
    }
    removing = tuple(sorted(set(held.nodes) - set(sent.members)))
    return {"members": replace(held, change=MemberChange(tuple(sorted(sent.members)), adding, removing, c.log_index))}


@effect
def cancel_member_change(c: Context[object]) -> Mapping[str, Any]:
    """Cancel the change of members.

    The names of its new nodes can never be used again, because certificates for them exist.
    """
    held = _get_members(c)
    assert held.change
    retired = (held.retired or {}) | dict.fromkeys(held.change.adding, c.log_index)
    return {"members": replace(held, change=UNSET, retired=retired or UNSET)}


@effect
def seal_member_change(c: Context[Seal]) -> Mapping[str, Any]:
    """Put the next members in force, register the new nodes' keys, and revoke those of the removed nodes."""
    held, identities = _get_members(c), c.registry.cluster.identities
    change = held.change
    assert change
    staying = {name: member for name, member in held.nodes.items() if name in change.members}
    added = {
        name: ClusterMember(c.inputs.ready[name].incarnation, host=each.host, port=each.port)
        for name, each in change.adding.items()
    }
    members = replace(
        held,
        config_epoch=held.config_epoch + 1,
        nodes=staying | added,
        change=replace(change, sealed_at=c.log_index),
        seals=(*(held.seals or ()), c.log_index),
        retired=((held.retired or {}) | dict.fromkeys(change.removing, c.log_index)) or UNSET,
    )
    return {
        "members": members,
        "identities": replace(identities, entries=identities.entries.update(_iter_identity_changes(c, change))),
    }


@effect
def finish_member_change(c: Context[object]) -> Mapping[str, Any]:
    """Remove the record of the sealed change of members. The nodes that the change has removed are no longer needed."""
    return {"members": replace(_get_members(c), change=UNSET)}


def _iter_identity_changes(c: Context[Seal], change: MemberChange) -> Iterator[tuple[str, Identity]]:
    """Yield the keys that are registered or revoked when a change of members takes effect.

    Each item is a principal and its new identity.

    Every key with the role node is revoked, unless one of the next members signs with that key or has the key's name.
    The rule is that broad because a removed node may be dead, and its key may be registered under any name.
    """
    in_use = {principal.normalise(each.principal) for each in c.inputs.ready.values()}
    for key, held in c.registry.cluster.identities.entries.entries() if change.removing else ():
        if "node" in held.roles and not held.revoked and key not in in_use and held.name not in change.members:
            yield key, replace(held, revoked=True, retired=True)
    for name, each in change.adding.items():
        yield each.principal, Identity(name, NODE_ROLES)


def _describe_unusable_keys(c: Context[object], keys: Mapping[str, str]) -> Iterator[str]:
    entries = c.registry.cluster.identities.entries
    for name, key in sorted(keys.items()):
        if principal.parse_public_key(key) is None:
            yield f"the key of {name} is not a public key; write it as {principal.CANONICAL_PREFIX}<64 hex digits>"
        elif principal.normalise(key) in entries:
            yield f"the key of {name} is registered already; a new node needs a new key"
    if len(entries) + len(keys) > limits.IDENTITIES_MAX:
        yield f"{len(entries)} identities are registered, which leaves no room for the new nodes' keys"


def _get_members(c: Context[object]) -> MembersRegion:
    return c.registry.cluster.members
