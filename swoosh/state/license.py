"""The region ``license`` says whether a project is licensed to work."""

from swoosh.state.base import StateRegion


class LicenseRegion(StateRegion, frozen=True):
    """Says whether the project is licensed to work and to send outbound traffic."""

    phase: str = "NONE"
    fact_digest: str = ""
    """The digest of the fact that BOOT_LICENSE_GRANTED or LICENSE_RENEWED used last (``sha256-`` and 64 hex digits).
    Empty in the phases NONE and EXPIRED."""
    grace_until: int = 0
    """The end of the grace period, in ms since 1970, from LICENSE_GRACE. 0 outside the phase GRACE."""
