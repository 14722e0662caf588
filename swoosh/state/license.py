"""The region ``license`` says whether a project is licensed to work."""

from __future__ import annotations

from swoosh.state.base import Region


class License(Region, frozen=True):
    """Whether the project is licensed to work and send outbound traffic. ``grace_until`` is the end of the grace
    period, in milliseconds since 1970."""

    phase: str = "NONE"
    fact_digest: str = ""
    grace_until: int = 0
