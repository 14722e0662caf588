"""Holds the rules of ``@cluster`` that no statechart after version 8 names. Never edit them."""

from collections.abc import Iterator, Mapping
from typing import Any

from msgspec.structs import replace

from swoosh import delegation, limits, principal
from swoosh.catalog import Context, Verdict, passed, refused, retired
from swoosh.facts import KINDS
from swoosh.merkle import MerkleMap
from swoosh.state import ADDED_REGIONS, ClusterRegions, Identity, ProjectRegions

_PROPOSER_ROLE_REGIONS = tuple(
    name for name in ProjectRegions.__struct_fields__ if name not in ("epoch", "hlc_last", *ADDED_REGIONS)
)
IDENTITY_ROLES = (
    *("admin", "operator", "policy", "agent", "elector", "node"),
    *(f"proposer:{region}" for region in ("*", *_PROPOSER_ROLE_REGIONS)),
    *(f"provider:{kind}" for kind in ("*", *KINDS)),
)


@retired("guard", until=8)
def identity_sound(c: Context) -> Verdict:
    """Reads the identities; refuses a malformed or revoked key, an unknown role, and the role policy together with a
    node or provider role."""
    sent, entries = c.inputs, _get_cluster_regions(c).identities.entries
    faults = [
        f"there is no role {role[:80]!r}; the roles are {', '.join(IDENTITY_ROLES)}"
        for role in sent.roles
        if role not in IDENTITY_ROLES
    ]
    if principal.parse_public_key(sent.principal) is None:
        faults.append(
            f"{sent.principal!r} is not a public key; write it as {principal.CANONICAL_PREFIX}<64 hex digits>"
        )
    if "policy" in sent.roles and any(role == "node" or role.startswith("provider:") for role in sent.roles):
        faults.append("the role policy is for a person's key, which cannot also have a node or provider role")
    held = entries.get(principal.normalise(sent.principal))
    if held is not None and held.revoked:
        faults.append(f"this key was registered as {held.name} and revoked; use a new key")
    if held is None and len(entries) >= limits.IDENTITIES_MAX:
        faults.append(f"{len(entries)} identities are registered, which is the limit")
    return refused(*faults) if faults else passed(f"{sent.name} may be {', '.join(sent.roles)}")


@retired("effect", until=8)
def issue_invitation(c: Context) -> Mapping[str, Any]:
    """Register the invitation, and revoke any unused invitations for the same name."""
    sent = c.inputs
    new = replace(
        delegation.build_invitation_identity(sent.name, sent.roles, sent.project), expires_ms=c.now_ms + sent.valid_ms
    )
    replaced = {
        key: replace(held, revoked=True)
        for key, held in _get_identities(c).entries()
        if held.name == sent.name and held.expires_ms and not held.used_by and not held.revoked
    }
    return _store_identities(c, {**replaced, principal.normalise(sent.principal): new})


@retired("effect", until=8)
def revoke_identity_v2(c: Context) -> Mapping[str, Any]:
    """Mark the key as revoked.

    Also revoke the keys that it has registered as an invitation or as an invited key, and their agents.

    All revoked keys stay in the registry, so that their earlier signatures can still be attributed.
    """
    entries, keys = _get_identities(c), [principal.normalise(c.inputs.principal)]
    for key in keys:  # the list grows while it is walked
        if key == keys[0] or delegation.REGISTRAR in entries[key].roles:
            keys += _list_keys_registered_by(entries, key)
    return _store_identities(c, {key: replace(entries[key], revoked=True) for key in keys})


def _list_keys_registered_by(entries: MerkleMap[Identity], key: str) -> Iterator[str]:
    return (other for other, held in entries.entries() if held.registered_by == key)


def _get_identities(c: Context[object]) -> MerkleMap[Identity]:
    return c.registry.cluster.identities.entries


def _store_identities(c: Context[object], changed: Mapping[str, Identity]) -> Mapping[str, Any]:
    held = c.registry.cluster.identities
    return {"identities": replace(held, entries=held.entries.update(changed.items()))}


def _get_cluster_regions(c: Context[object]) -> ClusterRegions:
    return c.registry.cluster
