"""Names the parts of a node from which its verdict and its problems are derived."""

from typing import Protocol

from cluster.config import NodeConfig
from cluster.events.history import EventHistory
from cluster.integrity.checkpoints import StateHashComparer
from cluster.network.license_gate import LicenseGate
from cluster.node.cleanup import ErasureCleanup
from cluster.node.health import NodeHealthTracker
from cluster.node.leader_work import LeaderBackgroundWork
from cluster.node.peer_checks import PeerConnectivityChecker
from cluster.node.reminders import Reminders
from cluster.node.slow_parts import SlowPartFinder
from cluster.proposals.disk_check import DiskMonitor
from cluster.proposals.secret_check import RequestSecretChecker
from cluster.providers.provider import Provider
from cluster.raft.driver import Raft
from swoosh.machine import Machine


class ObservedNode(Protocol):
    """Is a `Node`, for the modules that `Node` itself imports."""

    config: NodeConfig
    raft: Raft
    machine: Machine
    health: NodeHealthTracker
    disk: DiskMonitor
    license: LicenseGate
    checkpoints: StateHashComparer
    peer_checks: PeerConnectivityChecker
    slow_parts: SlowPartFinder
    cleanup: ErasureCleanup
    reminders: Reminders
    leader_work: LeaderBackgroundWork
    secret_check: RequestSecretChecker
    events: EventHistory

    @property
    def providers(self) -> tuple[Provider, ...]: ...
