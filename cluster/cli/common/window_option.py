"""Parses --windows, which says what defines the time windows of a new cluster's councils."""

from typing import Any

import click

from swoosh.settings import tidal_schedule

DEFAULT_WINDOWS = "tidal:60"


def parse_window_settings(text: str) -> dict[str, Any]:
    """Convert the value of ``--windows`` to the settings that differ from the defaults.

    Raises:
        click.BadParameter: The value is not valid.
    """
    kind, _, seconds = text.partition(":")
    if text in ("always_open", "backbeat"):
        return {"window_source": text}
    if kind == "tidal" and seconds.isascii() and seconds.isdecimal() and 1 <= int(seconds) <= 86_400:
        return {"window_source": "tidal", "tidal_schedule": tidal_schedule(int(seconds) * 1000)}
    raise click.BadParameter("--windows: expected tidal:SECONDS (1 to 86400), always_open or backbeat")
