"""The region ``license`` says whether a project is licensed to work."""

from __future__ import annotations

from swoosh.state.base import StateRegion


class LicenseRegion(StateRegion, frozen=True):
    """Says whether the project is licensed to work and to send outbound traffic.

    ``grace_until`` is the end of the grace period, in milliseconds since 1970.
    """

    phase: str = "NONE"
    fact_digest: str = ""
    grace_until: int = 0
