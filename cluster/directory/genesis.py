"""Builds the genesis of a new or a restored cluster."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

import msgspec

from cluster.integrity.restore import CopiedClusterState
from cluster.runtime.clock import Clock
from cluster.runtime.randomness import Entropy
from swoosh.chart import Chart
from swoosh.client import Key
from swoosh.genesis import NONCE_BYTES, Genesis, GenesisIdentity, cluster_id
from swoosh.principal import NODE_ROLES


@dataclass(frozen=True, slots=True)
class GenesisOptions:
    """Holds the choices of `swoosh init` that go into the genesis."""

    settings: Mapping[str, Any] = field(default_factory=dict)
    insecure: bool = False
    replaces: str = ""
    """Holds the URL of the running WHOOSH that the cluster will replace."""


def build_genesis(
    node_keys: Mapping[str, Key],
    identities: Iterable[GenesisIdentity],
    options: GenesisOptions,
    start: Chart | CopiedClusterState,
    clock: Clock,
    entropy: Entropy,
) -> Genesis:
    """Build a genesis with these nodes and further ``identities``. It starts with a statechart, or an earlier state."""
    return Genesis(
        nonce=entropy.generate_token_bytes(NONCE_BYTES).hex(),
        nodes=tuple(node_keys),
        identities=(
            *(GenesisIdentity(name, key.principal, NODE_ROLES) for name, key in node_keys.items()),
            *identities,
        ),
        settings=dict(options.settings),
        chart_hash=start.hash if isinstance(start, Chart) else start.chart_hash,
        insecure=options.insecure,
        created_ms=clock.wall_us() // 1000,
        origin=msgspec.UNSET if isinstance(start, Chart) else start.origin,
        routes="legacy" if options.replaces and isinstance(start, Chart) else msgspec.UNSET,
    )


def describe_origin(earlier: CopiedClusterState) -> dict[str, Any]:
    """Describe the state with which a restored cluster begins, for cluster.json."""
    return {
        "cluster_id": cluster_id(earlier.origin.genesis),
        "index": earlier.origin.index,
        "cluster_hash": earlier.origin.cluster_hash,
        "known": earlier.completeness,
    }
