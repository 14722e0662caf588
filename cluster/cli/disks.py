"""The table of ``swoosh status`` that shows what takes each node's disk, and when it will be full."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import click

from cluster.cli.formatting import size_text
from cluster.cli.output import print_table
from swoosh.hlc import duration_text

PARTS = ("records", "keys", "state", "log", "snapshots", "history", "other")
COLUMNS = ("DISK OF", *(part.upper() for part in PARTS), "LIVE", "FREE", "FULL IN")
YEAR_SECONDS = 365 * 86_400
YEARS_MAX = 10


def print_disks(reports: Mapping[str, Mapping[str, Any]]) -> None:
    """Print the table from the nodes' answers to ``GET /health``. Nodes of earlier releases have no row."""
    if rows := [_row(node, report["disk"]) for node, report in sorted(reports.items()) if "disk" in report]:
        click.echo()
        print_table(COLUMNS, rows)
        click.echo()


def _row(node: str, disk: Mapping[str, Any]) -> tuple[str | None, ...]:
    sizes = (*map((disk["used_bytes"] or {}).get, PARTS), disk["live_bytes"], disk["free_bytes"])
    return node, *(None if size is None else size_text(size) for size in sizes), _forecast(disk)


def _forecast(disk: Mapping[str, Any]) -> str:
    if disk["trend"] != "growing":
        return "not growing" if disk["trend"] == "not_growing" else "not known yet"
    seconds = disk["full_in_s"]
    left = f"over {YEARS_MAX} years" if seconds > YEARS_MAX * YEAR_SECONDS else duration_text(seconds * 1_000)
    return f"{left if seconds else 'now'}, at {size_text(disk['bytes_per_day'])} a day"
