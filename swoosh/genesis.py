"""The document a cluster starts from: its first members, the registered keys, and the chart.

Every node starts from the same genesis. The cluster id is made from its hash, so two clusters never have the same id; a
random nonce in the document ensures that. ``swoosh init`` writes it once and it never changes. Data that changes later
(members, identities, settings) is kept in ``@cluster``.

This module uses no clock and no randomness: the caller passes the nonce and the time.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Literal

import msgspec

from swoosh import canonical, limits, principal, state
from swoosh.chart import Chart
from swoosh.errors import Malformed
from swoosh.hashing import PREFIX, digest, is_hex
from swoosh.hlc import ZERO
from swoosh.merkle import MerkleMap
from swoosh.proposal import CLUSTER, DEFAULT_PROJECT
from swoosh.regions.registry import FLAGS
from swoosh.schema import SCHEMA_HASH
from swoosh.settings import fault
from swoosh.state import ClusterRegions, Project, ProjectRegions, Row

NONCE_BYTES = 32
_CLUSTER_ID_DIGITS = 32
_LABEL_MAX = 63
_LABEL = frozenset("abcdefghijklmnopqrstuvwxyz0123456789-")


class Registered(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A public key that is registered from the start. An empty ``projects`` means all projects."""

    name: str
    principal: str
    roles: tuple[str, ...]
    projects: tuple[str, ...] = ()


class Genesis(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """``genesis.json``. ``nonce`` is 64 hex digits, ``created_ms`` milliseconds since 1970 UTC.

    ``settings`` holds what differs from the defaults. ``insecure`` makes a development cluster: an unknown signer may
    propose anything a proposer may.
    """

    nonce: str
    nodes: tuple[str, ...]
    identities: tuple[Registered, ...]
    settings: dict[str, Any]
    chart_hash: str
    insecure: bool
    created_ms: int
    origin: Origin | msgspec.UnsetType = msgspec.UNSET
    """The state of an earlier cluster with which this one began, if it was restored."""
    routes: Literal["legacy"] | msgspec.UnsetType = msgspec.UNSET
    """Who answers WHOOSH's callers at first: WHOOSH, or this cluster if it is unset."""


class Origin(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The state after entry ``index`` of an earlier cluster: that cluster's own genesis, and the hash of the state."""

    genesis: Genesis
    index: int
    term: int
    cluster_hash: str


def encode(genesis: Genesis) -> bytes:
    """The canonical bytes: what ``genesis.json`` holds and what is hashed."""
    return canonical.encode(genesis)


def decode(data: bytes) -> Genesis:
    """The genesis of ``data``.

    Raises:
        Malformed: not canonical JSON of this shape, or it contradicts itself; the reason names the member.
    """
    try:
        genesis = msgspec.convert(canonical.parse(data, "genesis"), Genesis)
    except msgspec.ValidationError as error:
        raise Malformed(f"genesis: {error}") from None
    for reason in _faults(genesis):
        raise Malformed(f"genesis: {reason}")
    return genesis


def genesis_hash(genesis: Genesis) -> str:
    """``sha256-…`` of the document."""
    return digest("genesis", genesis)


def cluster_id(genesis: Genesis) -> str:
    """``swoosh-`` and the first 32 hex digits of the genesis hash: bound into every signature and certificate."""
    return "swoosh-" + genesis_hash(genesis).removeprefix(PREFIX)[:_CLUSTER_ID_DIGITS]


def lineage(genesis: Genesis) -> Iterator[Genesis]:
    """The genesis of this cluster, of the one it was restored from, and so on back to the first."""
    yield genesis
    if isinstance(genesis.origin, Origin):
        yield from lineage(genesis.origin.genesis)


def earlier_ids(genesis: Genesis) -> tuple[str, ...]:
    """The ids of the clusters from which this one was restored, the latest first."""
    _, *earlier = lineage(genesis)
    return tuple(map(cluster_id, earlier))


def initial_projects(genesis: Genesis, chart: Chart) -> tuple[Project, Project]:
    """``@cluster`` and ``default`` as they are before the first entry.

    Raises:
        Malformed: the build of ``chart`` lacks the one that the genesis names.
    """
    first = chart.find(genesis.chart_hash)
    if first is None:
        raise Malformed(
            f"genesis names chart {genesis.chart_hash}, this build has {chart.hash}: install the one it was made by"
        )
    return (
        state.new_project(CLUSTER, _cluster_regions(genesis, first)),
        state.new_project(DEFAULT_PROJECT, _default_regions(genesis, first)),
    )


def initial_rows(genesis: Genesis, chart: Chart) -> list[Row]:
    """The rows a new store begins with: those of ``initial_projects``."""
    return [row for project in initial_projects(genesis, chart) for row in state.rows_changed(None, project)]


def _cluster_regions(genesis: Genesis, chart: Chart) -> ClusterRegions:
    identities = {
        each.principal: state.Identity(each.name, each.roles, each.projects)
        for each in sorted(genesis.identities, key=lambda each: each.principal)
    }
    routed = [name for name in FLAGS if name.startswith("route.")] if genesis.routes else []
    return ClusterRegions(
        flags=state.Flags(values={name: state.Flag("legacy") for name in routed}),
        identities=state.Identities(entries=MerkleMap(identities)),
        settings=state.Settings(values=genesis.settings),
        members=state.Members(nodes={node: state.ClusterMember() for node in genesis.nodes}),
        chart=state.ChartInForce(chart_hash=chart.hash, version=chart.version),
    )


def _default_regions(genesis: Genesis, chart: Chart) -> ProjectRegions:
    """The regions of ``default``, which exists from the start. In a development cluster its boot is configured too,
    since no other program may be there to do it."""
    meta = state.Meta(
        phase="CREATED",
        version=chart.version,
        schema_hash=SCHEMA_HASH,
        chart_hash=chart.hash,
        project_id=DEFAULT_PROJECT,
        created_hlc=str(ZERO),
    )
    boot = state.Boot(phase="LICENSE_CHECK", node_id=cluster_id(genesis)) if genesis.insecure else state.Boot()
    return ProjectRegions(meta=meta, boot=boot)


def _faults(genesis: Genesis) -> Iterator[str]:
    if not is_hex(genesis.nonce, 2 * NONCE_BYTES):
        yield f"nonce: expected {2 * NONCE_BYTES} hex digits"
    if len(genesis.nodes) not in limits.CLUSTER_SIZES:
        yield f"nodes: expected 1, 3 or 5, found {len(genesis.nodes)}"
    for node in genesis.nodes:
        if not _is_label(node) or genesis.nodes.count(node) > 1:
            yield f"nodes: {node[:80]!r} is not 1 to {_LABEL_MAX} of a-z, 0-9 and inner hyphens, or is listed twice"
    principals = [each.principal for each in genesis.identities]
    for name in principals:
        if principal.key_of(name) is None or principal.normalise(name) != name or principals.count(name) > 1:
            yield f"identities: {name[:120]!r} is not {principal.CANONICAL}<64 hex>, or is listed twice"
    for name, value in genesis.settings.items():
        reason = fault(name, value)
        if reason is not None:
            yield f"settings: {reason}"


def _is_label(text: str) -> bool:
    """A DNS label, since a node's certificate names it ``<node>.<cluster_id>``."""
    return (
        0 < len(text) <= _LABEL_MAX and _LABEL.issuperset(text) and not text.startswith("-") and not text.endswith("-")
    )
