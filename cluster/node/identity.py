"""Which cluster a node belongs to and who its members are, read from its store."""

from __future__ import annotations

from cluster.proposals import chart_support
from cluster.raft.driver import Identity
from cluster.storage.store import Store
from swoosh import genesis as genesis_document
from swoosh.chart import Chart
from swoosh.errors import Corrupt
from swoosh.genesis import Genesis
from swoosh.hashing import digest
from swoosh.proposal import CLUSTER
from swoosh.state import ClusterRegions, Members, as_cluster


def members_of(store: Store) -> Members:
    """The voting members, as the log defines them; the configuration file does not count.

    Raises:
        Corrupt: the store does not hold ``@cluster``.
    """
    return _cluster_of(store).members


def _cluster_of(store: Store) -> ClusterRegions:
    cluster = store.project(CLUSTER)
    if cluster is None:
        raise Corrupt("the store holds no @cluster")
    return as_cluster(cluster.regions)


def identity_of(genesis: Genesis, chart: Chart, store: Store) -> Identity:
    """What all members must have in common, and the charts of this build. Raises Corrupt as ``members_of`` does."""
    cluster = _cluster_of(store)
    members = cluster.members
    return Identity(
        cluster_id=genesis_document.cluster_id(genesis),
        genesis_hash=genesis_document.genesis_hash(genesis),
        config_epoch=members.config_epoch,
        member_set_hash=digest("members", sorted(members.nodes)),
        chart_hash=(chart.find(cluster.chart.chart_hash) or chart).hash,
        reducer_version=chart_support.announced(chart),
    )
