"""Real nodes under real conditions: processes, disks and sockets of this machine, what loads them and what breaks them.

``python -m chaos NAME`` runs a scenario: it starts a cluster and what else it needs, lets callers work, causes
faults, and judges what happened.
"""

from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.programs import Program, Trouble, Unfit, free_base_port, free_port, is_free, swoosh

__all__ = ["LiveCluster", "Program", "Trouble", "Unfit", "free_base_port", "free_port", "is_free", "swoosh"]
