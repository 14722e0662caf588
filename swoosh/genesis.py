"""Defines the genesis, the document from which a cluster starts: its first members, the registered keys, and the chart.

Every node starts from the same genesis. The cluster id is derived from its hash, and a random nonce in the document
ensures that two clusters never have the same id. ``swoosh init`` writes it once, and it never changes. Data that
changes later (members, identities, settings) is kept in ``@cluster``.

This module uses no clock and no randomness: the caller passes the nonce and the time.
"""

from collections.abc import Iterator
from typing import Any, Literal

import msgspec

from swoosh import canonical, limits, principal, state
from swoosh.chart import Chart
from swoosh.errors import Malformed
from swoosh.hashing import HASH_PREFIX, digest, is_hex
from swoosh.hlc import ZERO_HLC
from swoosh.merkle import MerkleMap
from swoosh.proposal import CLUSTER, DEFAULT_PROJECT
from swoosh.regions.registry import ALLOWED_FLAG_VALUES
from swoosh.schema import SCHEMA_HASH
from swoosh.settings import explain_invalid_setting
from swoosh.state import ClusterRegions, Project, ProjectRegions, Row

NONCE_BYTES = 32
_CLUSTER_ID_DIGITS = 32
_DNS_LABEL_CHARS_MAX = 63
_DNS_LABEL_CHARS = frozenset("abcdefghijklmnopqrstuvwxyz0123456789-")


class GenesisIdentity(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Describes a public key that is registered from the start. An empty ``projects`` means all projects."""

    name: str
    principal: str
    roles: tuple[str, ...]
    projects: tuple[str, ...] = ()


class Genesis(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Holds the contents of ``genesis.json``.

    ``nonce`` is 64 hex digits, and ``created_ms`` is milliseconds since 1970 UTC.

    ``settings`` has the values that differ from the defaults. ``insecure`` makes a development cluster, in which an
    unknown signer may propose anything that a proposer may.
    """

    nonce: str
    nodes: tuple[str, ...]
    identities: tuple[GenesisIdentity, ...]
    settings: dict[str, Any]
    chart_hash: str
    insecure: bool
    created_ms: int
    origin: RestoreOrigin | msgspec.UnsetType = msgspec.UNSET
    """Identifies, if this cluster was restored from a backup, the earlier cluster and the state with which this
    cluster began.
    """
    routes: Literal["legacy"] | msgspec.UnsetType = msgspec.UNSET
    """Says who serves WHOOSH's API routes when the cluster starts: the old WHOOSH server if the value is
    ``legacy``, or this cluster if the value is unset.
    """


class RestoreOrigin(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Identifies the backup from which a cluster was restored.

    It holds the earlier cluster's genesis, and the hash of that cluster's state after the log entry ``index``.
    """

    genesis: Genesis
    index: int
    term: int
    cluster_hash: str


def encode(genesis: Genesis) -> bytes:
    """Encode the genesis as the canonical bytes that ``genesis.json`` holds and that are hashed."""
    return canonical.encode(genesis)


def decode_genesis(data: bytes) -> Genesis:
    """Decode and validate a genesis document.

    Raises:
        Malformed: it is not canonical JSON of this shape, or it contradicts itself. The reason names the field.
    """
    try:
        genesis = msgspec.convert(canonical.parse(data, "genesis"), Genesis)
    except msgspec.ValidationError as error:
        raise Malformed(f"genesis: {error}") from None
    for reason in _find_genesis_errors(genesis):
        raise Malformed(f"genesis: {reason}")
    return genesis


def compute_genesis_hash(genesis: Genesis) -> str:
    """Compute the hash of the genesis document, as ``sha256-…``."""
    return digest("genesis", genesis)


def cluster_id(genesis: Genesis) -> str:
    """Derive the cluster id, which is ``swoosh-`` followed by the first 32 hex digits of the genesis hash.

    Every signature and certificate is bound to the cluster id.
    """
    return "swoosh-" + compute_genesis_hash(genesis).removeprefix(HASH_PREFIX)[:_CLUSTER_ID_DIGITS]


def iter_genesis_lineage(genesis: Genesis) -> Iterator[Genesis]:
    """Yield this cluster's genesis, followed by the genesis of each earlier cluster that it was restored from, the
    latest first.
    """
    yield genesis
    if isinstance(genesis.origin, RestoreOrigin):
        yield from iter_genesis_lineage(genesis.origin.genesis)


def list_earlier_cluster_ids(genesis: Genesis) -> tuple[str, ...]:
    """List the ids of the clusters from which this one was restored, the latest first."""
    _, *earlier = iter_genesis_lineage(genesis)
    return tuple(map(cluster_id, earlier))


def initial_projects(genesis: Genesis, chart: Chart) -> tuple[Project, Project]:
    """Build the projects ``@cluster`` and ``default`` as they are before the first log entry.

    Raises:
        Malformed: this build lacks the chart that the genesis names.
    """
    first = chart.find_by_hash(genesis.chart_hash)
    if first is None:
        raise Malformed(
            f"genesis names chart {genesis.chart_hash}, this build has {chart.hash}: install the one it was made by"
        )
    return (
        state.build_new_project(CLUSTER, _build_cluster_regions(genesis, first)),
        state.build_new_project(DEFAULT_PROJECT, _build_default_project_regions(genesis, first)),
    )


def build_initial_rows(genesis: Genesis, chart: Chart) -> list[Row]:
    """Build the rows with which a new store begins, which are those of ``initial_projects``."""
    return [row for project in initial_projects(genesis, chart) for row in state.iter_changed_rows(None, project)]


def _build_cluster_regions(genesis: Genesis, chart: Chart) -> ClusterRegions:
    identities = {
        each.principal: state.Identity(each.name, each.roles, each.projects)
        for each in sorted(genesis.identities, key=lambda each: each.principal)
    }
    routed = [name for name in ALLOWED_FLAG_VALUES if name.startswith("route.")] if genesis.routes else []
    return ClusterRegions(
        flags=state.FlagsRegion(values={name: state.FeatureFlag("legacy") for name in routed}),
        identities=state.IdentitiesRegion(entries=MerkleMap(identities)),
        settings=state.SettingsRegion(values=genesis.settings),
        members=state.MembersRegion(nodes={node: state.ClusterMember() for node in genesis.nodes}),
        chart=state.ActiveChartRegion(chart_hash=chart.hash, version=chart.version),
    )


def _build_default_project_regions(genesis: Genesis, chart: Chart) -> ProjectRegions:
    """Build the initial regions of the project ``default``, which exists from the start.

    In a development cluster, the project's boot region starts out already configured, because there may be no other
    program to configure it.
    """
    meta = state.MetaRegion(
        phase="CREATED",
        version=chart.version,
        schema_hash=SCHEMA_HASH,
        chart_hash=chart.hash,
        project_id=DEFAULT_PROJECT,
        created_hlc=str(ZERO_HLC),
    )
    boot = (
        state.BootRegion(phase="LICENSE_CHECK", node_id=cluster_id(genesis)) if genesis.insecure else state.BootRegion()
    )
    return ProjectRegions(meta=meta, boot=boot)


def _find_genesis_errors(genesis: Genesis) -> Iterator[str]:
    if not is_hex(genesis.nonce, 2 * NONCE_BYTES):
        yield f"nonce: expected {2 * NONCE_BYTES} hex digits"
    if len(genesis.nodes) not in limits.CLUSTER_SIZES:
        yield f"nodes: expected 1, 3 or 5, found {len(genesis.nodes)}"
    for node in genesis.nodes:
        if not _is_dns_label(node) or genesis.nodes.count(node) > 1:
            yield (
                f"nodes: {node[:80]!r} is not 1 to {_DNS_LABEL_CHARS_MAX} of a-z, 0-9 and inner hyphens, "
                "or is listed twice"
            )
    principals = [each.principal for each in genesis.identities]
    for name in principals:
        if principal.parse_public_key(name) is None or principal.normalise(name) != name or principals.count(name) > 1:
            yield f"identities: {name[:120]!r} is not {principal.CANONICAL_PREFIX}<64 hex>, or is listed twice"
    for name, value in genesis.settings.items():
        reason = explain_invalid_setting(name, value)
        if reason is not None:
            yield f"settings: {reason}"


def _is_dns_label(text: str) -> bool:
    """Return whether the text is a DNS label.

    A node's name must be one, since its certificate names it ``<node>.<cluster_id>``.
    """
    return (
        0 < len(text) <= _DNS_LABEL_CHARS_MAX
        and _DNS_LABEL_CHARS.issuperset(text)
        and not text.startswith("-")
        and not text.endswith("-")
    )
