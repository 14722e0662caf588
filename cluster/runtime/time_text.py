"""Reads a time in every form in which SWOOSH prints one, so that any printed time can be pasted into any option."""

import re
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

_UNIX_EPOCH = datetime.fromtimestamp(0, UTC)
_ZONE_PATTERN = re.compile(r"(?P<time>.+?) (?:UTC|(?P<offset>[+-]\d\d:?\d\d))")


class ParsedTime(NamedTuple):
    """Holds a time in microseconds since 1970, and whether its text named a zone."""

    unix_us: int
    has_zone: bool

    @property
    def end_us(self) -> int:
        """Return the last moment of a period that ends at this time. A time in whole seconds includes that second."""
        return self.unix_us if self.unix_us % 1_000_000 else self.unix_us + 999_999


def parse_time(text: str) -> ParsedTime:
    """Parse ISO 8601, where a space may precede the zone, and the zone may be `UTC`. A time without a zone is in UTC.

    Raises:
        ValueError: The text is no such time.
    """
    text = " ".join(text.split())
    zone = None
    if found := _ZONE_PATTERN.fullmatch(text):
        text = found["time"]
        zone = datetime.strptime(found["offset"] or "Z", "%z").tzinfo
    moment = datetime.fromisoformat(text)
    zone = moment.tzinfo or zone
    elapsed = moment.replace(tzinfo=zone or UTC) - _UNIX_EPOCH
    return ParsedTime(max(0, elapsed // timedelta(microseconds=1)), has_zone=zone is not None)


def to_utc_datetime(unix_us: int) -> datetime:
    """Convert microseconds since 1970, without rounding."""
    return _UNIX_EPOCH + timedelta(microseconds=unix_us)


def format_exact_time(unix_us: int) -> str:
    """Format a time as one word, such as ``2027-01-02T15:14:07.123456+00:00``."""
    return to_utc_datetime(unix_us).isoformat(timespec="microseconds")
