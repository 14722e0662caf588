"""Reads the durations that options take, such as `90`, `2min` or `1h30min`, and formats measured ones for people."""

import math
import re
from typing import Any

import click

_SECONDS_BY_UNIT = {"s": 1, "min": 60, "m": 60, "h": 3_600, "d": 86_400, "w": 604_800}
_PART_PATTERN = rf"(\d{{1,9}})({'|'.join(_SECONDS_BY_UNIT)})"


def parse_duration(text: str) -> int | None:
    """Return the seconds of a duration with units, or None if ``text`` is no such duration."""
    if not re.fullmatch(f"(?:{_PART_PATTERN})+", text):
        return None
    return sum(int(count) * _SECONDS_BY_UNIT[unit] for count, unit in re.findall(_PART_PATTERN, text))


def format_duration(ms: float) -> str:
    """Format a measured duration with at most two units, such as `0.8 s`, `41 s`, `3 min 5 s` or `8 h`.

    `humanize.precisedelta` would be three times as long. `duration_text` is for waits, and so rounds up to one unit.
    """
    if ms < 100:
        return f"{ms:.0f} ms"
    if ms < 9_950:
        return f"{ms / 1_000:.1f} s"
    seconds = round(ms / 1_000)
    for large, small in (("d", "h"), ("h", "min"), ("min", "s")):
        if seconds >= _SECONDS_BY_UNIT[large]:
            small_per_large = _SECONDS_BY_UNIT[large] // _SECONDS_BY_UNIT[small]
            count, rest = divmod(round(seconds / _SECONDS_BY_UNIT[small]), small_per_large)
            return f"{count} {large} {rest} {small}" if rest else f"{count} {large}"
    return f"{seconds} s"


class SecondsRange(click.FloatRange):
    """Parses a duration into seconds, and checks its bounds."""

    name = "duration"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        seconds = parse_duration(value) if isinstance(value, str) else None
        if seconds is None and isinstance(value, str) and not _is_number(value):
            self.fail(f"expected seconds, or a duration such as 90s, 2min or 1h30min; got {value[:40]!r}", param, ctx)
        return super().convert(value if seconds is None else seconds, param, ctx)


def _is_number(text: str) -> bool:
    try:
        return not math.isnan(float(text))
    except ValueError:
        return False
