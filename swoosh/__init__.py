"""Implements the rules of SWOOSH: a deterministic statechart, written as pure functions and values.

Bytes and values go in, and outcomes and bytes come out. Nothing here reads a clock, randomness, a disk or a network.
The one exception is the SDK in ``swoosh.client``, which nothing else here imports.
"""

from swoosh.catalog import effect, guard
from swoosh.chart import load_chart
from swoosh.hlc import HLC
from swoosh.machine import Machine, MemorySource
from swoosh.state import compute_state_hash

__all__ = ["HLC", "Machine", "MemorySource", "compute_state_hash", "effect", "guard", "load_chart"]
