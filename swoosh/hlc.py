"""Defines hybrid logical clock values (Kulkarni et al. 2014), which have a physical part in milliseconds and a counter.

Nothing here reads a clock. Two formats are parsed: the brief's, which is RFC 3339 with ``#counter``, and the v1.0.0
guide's ``physical-logical-node``, whose third part is ignored because it does not affect the order. Only the brief's
format is written. Values are compared as numbers, never as text: ``10-0-…`` is after ``5-0-…``.
"""

from datetime import UTC, datetime, timedelta
from functools import lru_cache
from typing import NamedTuple

from swoosh import limits
from swoosh.errors import Malformed

_UNIX_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_TIMESTAMP_TEMPLATE = "0000-00-00T00:00:00.000"
_DIGITS_TO_ZERO = str.maketrans("123456789", "0" * 9)


class HLC(NamedTuple):
    """Holds a hybrid logical clock value: milliseconds since 1970-01-01 UTC, and a counter that orders the events
    of one millisecond.
    """

    ms: int
    counter: int

    def __str__(self) -> str:
        return f"{format_timestamp(self.ms)}#{self.counter}"

    @classmethod
    def parse(cls, text: str) -> HLC:
        """Parse an HLC in either of the two accepted formats.

        Raises:
            Malformed: the text has another format, or a part is out of range (counter < 2^31, year 1970 to 9999).
        """
        return _parse_hlc(text)


@lru_cache(maxsize=4_096)  # one proposal's text is read by admission, reducer, invariants and store
def _parse_hlc(text: str) -> HLC:
    stamp, separator, counter = text.partition("#")
    if separator:
        return HLC(
            parse_timestamp(stamp, "hlc"), _parse_bounded_integer(counter, "hlc counter", limits.HLC_COUNTER_MAX)
        )
    parts = text.split("-")
    if len(parts) != 3 or not parts[2] or ":" in parts[2]:  # a time without its counter is not the guide's form
        raise Malformed(f"hlc: expected 2025-10-19T01:23:45.678+00:00#7 or physical-logical-node, got {text[:80]!r}")
    return HLC(
        _parse_bounded_integer(parts[0], "hlc physical part", limits.HLC_MS_MAX),
        _parse_bounded_integer(parts[1], "hlc logical part", limits.HLC_COUNTER_MAX),
    )


ZERO_HLC = HLC(0, 0)


def compute_next_hlc(now_ms: int, *seen: HLC) -> HLC:
    """Compute the HLC for an event at ``now_ms``. It is strictly greater than every value in ``seen``."""
    latest = max(seen, default=ZERO_HLC)
    if now_ms > latest.ms:
        return HLC(now_ms, 0)
    return HLC(latest.ms, latest.counter + 1)


@lru_cache(maxsize=4_096)
def format_timestamp(ms: int) -> str:
    """Format milliseconds since 1970 as ``YYYY-MM-DDThh:mm:ss.mmm+00:00``."""
    return f"{_format_second(ms // 1000)}.{ms % 1000:03}+00:00"


@lru_cache(maxsize=64)
def _format_second(second: int) -> str:
    return (_UNIX_EPOCH + timedelta(seconds=second)).isoformat().removesuffix("+00:00")


def duration_text(ms: int) -> str:
    """Format a duration for people, rounded up to one unit, such as ``850 ms``, ``20 s`` or ``3 h``.

    The text is meant for messages only, and is never part of a stored record.
    """
    for unit, unit_ms, below in (("ms", 1, 1_000), ("s", 1_000, 120), ("min", 60_000, 120), ("h", 3_600_000, 48)):
        if (count := -(-ms // unit_ms)) < below:
            return f"{count} {unit}"
    return f"{-(-ms // 86_400_000)} days"


def parse_timestamp(text: str, what: str = "time") -> int:
    """Parse ``YYYY-MM-DDThh:mm:ss.mmm`` followed by ``+00:00`` or ``Z`` into milliseconds since 1970.

    The parser is written by hand, because library parsers accept more in newer versions, and replicas must agree.

    Raises:
        Malformed: the text has another format or offset, or the date does not exist.
    """
    body = text.removesuffix("+00:00") if text.endswith("+00:00") else text.removesuffix("Z")
    if body == text or body.translate(_DIGITS_TO_ZERO) != _TIMESTAMP_TEMPLATE:
        raise Malformed(f"{what}: expected YYYY-MM-DDThh:mm:ss.mmm+00:00 (UTC), got {text[:80]!r}")
    hour, minute, second, milli = int(body[11:13]), int(body[14:16]), int(body[17:19]), int(body[20:])
    try:
        day = _parse_days_since_epoch(body[:10])
    except ValueError as error:
        raise Malformed(f"{what}: {error}: {text[:80]!r}") from None
    if day < 0 or hour > 23 or minute > 59 or second > 59:
        raise Malformed(f"{what}: expected a time of day from 1970 on, got {text[:80]!r}")
    return (((day * 24 + hour) * 60 + minute) * 60 + second) * 1000 + milli


@lru_cache(maxsize=64)
def _parse_days_since_epoch(text: str) -> int:
    """Return the days from 1970-01-01 to a date written as ``YYYY-MM-DD``. Raise ValueError if the date does not
    exist.
    """
    return (datetime(int(text[:4]), int(text[5:7]), int(text[8:]), tzinfo=UTC) - _UNIX_EPOCH).days


def _parse_bounded_integer(text: str, what: str, maximum: int) -> int:
    if not (_is_ascii_digits(text) and len(text) <= len(str(maximum)) and int(text) <= maximum):
        raise Malformed(f"{what}: expected an integer from 0 to {maximum}, got {text[:40]!r}")
    return int(text)


def _is_ascii_digits(text: str) -> bool:
    return text.isascii() and text.isdigit()
