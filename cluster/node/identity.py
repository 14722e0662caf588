"""Reads from a node's store which cluster the node belongs to, and who the members are."""

from cluster.proposals import chart_support
from cluster.raft.driver import ClusterIdentity
from cluster.storage.bootstrap import read_bootstrap
from cluster.storage.store import Store
from swoosh import genesis as genesis_document
from swoosh.chart import Chart
from swoosh.errors import CorruptDataError
from swoosh.genesis import Genesis
from swoosh.hashing import digest
from swoosh.proposal import CLUSTER
from swoosh.state import ClusterRegions, MembersRegion, as_cluster_regions


def read_members(store: Store) -> MembersRegion:
    """Read the cluster's voting members from the store.

    The members are defined by the log, and not by the configuration file.

    Raise ``CorruptDataError`` if the store does not hold ``@cluster``.
    """
    return _read_cluster_regions(store).members


def _read_cluster_regions(store: Store) -> ClusterRegions:
    cluster = store.project(CLUSTER)
    if cluster is None:
        raise CorruptDataError("the store holds no @cluster")
    return as_cluster_regions(cluster.regions)


def build_cluster_identity(genesis: Genesis, chart: Chart, store: Store) -> ClusterIdentity:
    """Build the identity that a node presents to its peers.

    It holds the values that all members must share, and the statecharts that this build supports.

    Raise ``CorruptDataError`` if the store does not hold ``@cluster``.
    """
    cluster = _read_cluster_regions(store)
    members = cluster.members
    bootstrap = read_bootstrap(store.kv)
    return ClusterIdentity(
        cluster_id=genesis_document.cluster_id(genesis),
        genesis_hash=genesis_document.compute_genesis_hash(genesis) if bootstrap is None else bootstrap.hash,
        config_epoch=members.config_epoch,
        member_set_hash=digest("members", sorted(members.nodes)),
        chart_hash=(chart.find_by_hash(cluster.chart.chart_hash) or chart).hash,
        reducer_version=chart_support.encode_supported_charts(chart),
    )
