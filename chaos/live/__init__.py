"""Real nodes under real conditions: processes, disks and sockets of this machine, what loads them and what breaks them.

``python -m chaos NAME`` runs a scenario: it starts a cluster and what else it needs, lets callers work, causes
faults, and judges what happened.
"""

from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.programs import (
    BackgroundProgram,
    ExpectationFailed,
    UnsupportedOnMachine,
    find_free_base_port,
    find_free_port,
    is_port_free,
    swoosh,
)

__all__ = [
    "BackgroundProgram",
    "ExpectationFailed",
    "LiveCluster",
    "UnsupportedOnMachine",
    "find_free_base_port",
    "find_free_port",
    "is_port_free",
    "swoosh",
]
