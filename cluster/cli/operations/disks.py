"""Prints the table of ``swoosh status`` that shows each node's disk usage, and when its disk will be full."""

from collections.abc import Mapping
from typing import Any

import click
from humanize import naturalsize

from cluster.cli.common.output import print_table
from swoosh.hlc import duration_text

DISK_USAGE_PARTS = ("records", "keys", "state", "log", "snapshots", "history", "other")
DISK_TABLE_COLUMNS = ("DISK OF", *(part.upper() for part in DISK_USAGE_PARTS), "LIVE", "FREE", "FULL IN")
YEAR_SECONDS = 365 * 86_400
MAX_FORECAST_YEARS = 10


def print_disk_table(reports: Mapping[str, Mapping[str, Any]]) -> None:
    """Print the table of disk usage from the nodes' responses to ``GET /health``.

    Leave out nodes that wait with an empty disk, which do not report their disk usage.
    """
    if rows := [_build_disk_row(node, report["disk"]) for node, report in sorted(reports.items()) if "disk" in report]:
        click.echo()
        print_table(DISK_TABLE_COLUMNS, rows)
        click.echo()


def _build_disk_row(node: str, disk: Mapping[str, Any]) -> tuple[str | None, ...]:
    sizes = (*map((disk["used_bytes"] or {}).get, DISK_USAGE_PARTS), disk["live_bytes"], disk["free_bytes"])
    return (
        node,
        *(None if size is None else naturalsize(size, binary=True) for size in sizes),
        _format_disk_forecast(disk),
    )


def _format_disk_forecast(disk: Mapping[str, Any]) -> str:
    if disk["trend"] != "growing":
        return "not growing" if disk["trend"] == "not_growing" else "not known yet"
    seconds = disk["full_in_s"]
    left = (
        f"over {MAX_FORECAST_YEARS} years"
        if seconds > MAX_FORECAST_YEARS * YEAR_SECONDS
        else duration_text(seconds * 1_000)
    )
    return f"{left if seconds else 'now'}, at {naturalsize(disk['bytes_per_day'], binary=True)} a day"
