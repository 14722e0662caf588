"""Reads the times that a user gives to a command, and says how it has read one that may not be what they meant."""

import re
from datetime import datetime

import click

from cluster.cli.common.messages import print_message
from cluster.common.durations import parse_duration
from cluster.runtime.clock import SystemClock
from cluster.runtime.time_text import ParsedTime, parse_time, to_utc_datetime

TIME_HELP = "A time such as '2027-01-03 02:14:07 +11:00', or an age such as 8h. Without a zone, a time is in UTC."
_CLOCK_TOLERANCE_US = 2_000_000
"""A time that a node has just printed may be this far ahead of the user's clock."""


def format_local_time(unix_us: int) -> str:
    """Format a time in the user's zone, such as ``2027-01-03 02:14:07 +11:00``."""
    local = to_utc_datetime(unix_us).astimezone()
    return f"{local:%Y-%m-%d %H:%M:%S} {_format_offset(local)}"


def _format_offset(moment: datetime) -> str:
    digits = f"{moment:%z}"
    return f"{digits[:3]}:{digits[3:5]}"


def read_user_time(text: str) -> ParsedTime:
    """Parse a time or an age. Tell the user if it is in the future, or was not read in their own zone.

    Raises:
        ValueError: The text is neither a time nor an age.
    """
    now_us = SystemClock().wall_us()
    if (seconds := parse_duration(text)) is not None:
        return ParsedTime(max(0, now_us - seconds * 1_000_000), has_zone=True)
    try:
        parsed = parse_time(re.sub(r"#\d+$", "", text))  # an HLC is a time with a counter
        moment = to_utc_datetime(parsed.unix_us)
        as_local = moment.replace(tzinfo=None).astimezone()
        shown = format_local_time(parsed.unix_us)
    except ValueError, OverflowError:
        raise ValueError(
            f"expected a time such as 2026-10-19T01:23:45Z, or an age such as 8h, got {text[:40]!r}"
        ) from None
    if not parsed.has_zone and as_local.utcoffset():
        print_message(
            f"{text} has no zone, so it is read as UTC, which is {shown} here. "
            f"For your own zone, write '{text} {_format_offset(as_local)}'."
        )
    if parsed.unix_us > now_us + _CLOCK_TOLERANCE_US:
        print_message(f"{shown} is in the future: it is now {format_local_time(now_us)}.")
    return parsed


def require_ordered_period(since: ParsedTime | None, until: ParsedTime | None) -> None:
    """End the command if its period ends before it begins."""
    if since and until and since.unix_us > until.end_us:
        raise click.UsageError("--since is after --until")


class TimeType(click.ParamType[ParsedTime]):
    """Parses the value of an option that takes a time or an age."""

    name = "time"

    def convert(self, value: str | ParsedTime, param: click.Parameter | None, ctx: click.Context | None) -> ParsedTime:
        try:
            return value if isinstance(value, ParsedTime) else read_user_time(value)
        except ValueError as error:
            self.fail(str(error), param, ctx)


TIME = TimeType()
