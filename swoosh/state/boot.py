"""The region ``boot`` records the license check at the start of a project."""

from __future__ import annotations

from msgspec import field

from swoosh.state.base import StateRegion


class BootRegion(StateRegion, frozen=True):
    """Records the license check at a project's start (Brief §4, BOOT).

    ``node_id`` is the cluster's id, which is the same on every node. ``license_expiry`` is an RFC 3339 time, or empty.
    """

    phase: str = "UNINITIALIZED"
    licensed: bool = False
    license_expiry: str = ""
    node_id: str = field(default="", name="NodeID")
    fact_digest: str = ""
