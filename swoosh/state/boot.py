"""The region ``boot`` records the license check at the start of a project."""

from msgspec import field

from swoosh.state.base import StateRegion


class BootRegion(StateRegion, frozen=True):
    """Records the license check at a project's start (Brief §4, BOOT)."""

    phase: str = "UNINITIALIZED"
    licensed: bool = False
    """True from BOOT_LICENSE_GRANTED on, even if the license ends later. ``License.Phase`` has the current state."""
    license_expiry: str = ""
    """The end of the license that was granted at the start, as an RFC 3339 time, or empty. No renewal changes it."""
    node_id: str = field(default="", name="NodeID")
    """The id of the cluster, not of a node, so it is the same on every node. Empty until BOOT_CONFIGURED."""
    fact_digest: str = ""
    """The digest of the license fact that BOOT_LICENSE_GRANTED used (``sha256-`` and 64 hex digits), or empty."""
