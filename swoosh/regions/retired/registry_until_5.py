"""Holds the rules of ``@cluster`` that no statechart after version 5 names. Never edit them."""

from collections.abc import Mapping
from typing import Any

from msgspec.structs import replace

from swoosh import principal, proposal
from swoosh.catalog import Context, retired
from swoosh.errors import Malformed
from swoosh.inputs import Count, Inputs
from swoosh.state import ClusterMember, ClusterRegions


@retired("inputs", until=3)
class Horizon(Inputs, frozen=True):
    """Removes the idempotency keys that a project applied before the log index ``before_index``."""

    project: str
    before_index: Count

    def __post_init__(self) -> None:
        _check_project(self.project)


@retired("effect", until=4)
def revoke_identity(c: Context) -> Mapping[str, Any]:
    """Mark the key as revoked. It stays in the registry, so that its earlier signatures can still be attributed."""
    held, name = _cluster(c).identities, principal.normalise(c.inputs.principal)
    return {"identities": replace(held, entries=held.entries.set(name, replace(held.entries[name], revoked=True)))}


@retired("effect", until=5)
def rejoin_member(c: Context) -> Mapping[str, Any]:
    """Record the incarnation that peers accept from now on."""
    held, node = _cluster(c).members, c.inputs.node
    member = ClusterMember(c.inputs.incarnation, held.nodes[node].rejoined + 1)
    return {"members": replace(held, nodes={**held.nodes, node: member})}


def _cluster(c: Context) -> ClusterRegions:
    return c.registry.cluster


def _check_project(text: str) -> None:
    try:
        proposal.project_id(text)
    except Malformed as error:
        raise ValueError(error.reason) from None
