"""Shortens the waits of our alerts, so that a drill takes a minute and not half an hour."""

import re
from pathlib import Path

import yaml

from chaos.live.outside import ALERTS

SPEED_UP = 5
"""A drill's Prometheus scrapes this many times as often as ours, so windows of time shrink by the same factor."""
LONGEST_WAIT_SECONDS = 15
"""Elections and restarts do not get faster, so waits are only cut to this."""
_AGE_ALERTS = ("SwooshRecordsNotDelivered", "SwooshProjectWaiting")
_SECONDS_BY_UNIT = {"s": 1, "m": 60, "h": 3_600, "d": 86_400}


def write_quick_rules(folder: Path) -> Path:
    """Write our rules with shorter times, and otherwise unchanged. Return the file."""
    document = yaml.safe_load(ALERTS.read_text())
    for rule in (rule for group in document["groups"] for rule in group["rules"]):
        rule["expr"] = re.sub(r"\b\d+[smhd]\b", lambda found: f"{_parse_seconds(found[0]) // SPEED_UP}s", rule["expr"])
        if "for" in rule and not rule["for"].endswith("h"):
            rule["for"] = f"{min(_parse_seconds(rule['for']), LONGEST_WAIT_SECONDS)}s"
        if rule.get("alert") in _AGE_ALERTS:
            rule["expr"] = re.sub(r"> \d+", f"> {LONGEST_WAIT_SECONDS}", rule["expr"], count=1)
    path = folder / "quick-alerts.yml"
    path.write_text(yaml.safe_dump(document))
    return path


def _parse_seconds(duration: str) -> int:
    return int(duration[:-1]) * _SECONDS_BY_UNIT[duration[-1]]
