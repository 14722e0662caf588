"""The region ``boot`` records the license check at the start of a project."""

from __future__ import annotations

from msgspec import field

from swoosh.state.base import Region


class Boot(Region, frozen=True):
    """Brief §4 BOOT. The license check at the project's start. ``node_id`` is the cluster's id, the same on every node.
    ``license_expiry`` is an RFC 3339 time, or empty."""

    phase: str = "UNINITIALIZED"
    licensed: bool = False
    license_expiry: str = ""
    node_id: str = field(default="", name="NodeID")
    fact_digest: str = ""
