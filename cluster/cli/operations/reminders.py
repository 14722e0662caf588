"""Formats the lines of ``swoosh status`` about the last backup, and about what will expire or run out.

The report of a node that waits with an empty disk lacks these fields.
"""

from collections.abc import Collection, Iterator, Mapping
from datetime import UTC, datetime
from typing import Any

from cluster.events.problems import BACKUP_OVERDUE_SECONDS
from swoosh.hlc import duration_text

_EXPIRY_FIELDS = {
    "certificate_until": "node certificates",
    "caller_certificate_until": "certificate for callers",
    "license_until": "license",
}

_Reports = Collection[Mapping[str, Any]]


def iter_reminder_lines(reports: _Reports) -> Iterator[str]:
    """Yield a line with the age of the last backup, and one with the dates of expiry, the earliest first."""
    match _get_newest(reports, "backup"):
        case {"state": "finished", "age_s": age}:
            advice = "; see docs/troubleshooting.md#a-backup-is-overdue" if age > BACKUP_OVERDUE_SECONDS else ""
            yield f"last backup: {duration_text(max(age, 1) * 1000)} ago{advice}"
        case {"state": "never"}:
            yield "last backup: never"
        case {"state": "unknown"}:
            yield "last backup: not recorded before `swoosh upgrade activate`"
        case _:
            pass
    ends = [
        (min(times), subject)
        for field, subject in _EXPIRY_FIELDS.items()
        if (times := [report[field] for report in reports if report.get(field)])
    ]
    if ends:
        yield "expiry: " + ", ".join(
            f"{subject} {datetime.fromtimestamp(end, UTC):%Y-%m-%d}" for end, subject in sorted(ends)
        )


def iter_backup_failure(reports: _Reports) -> Iterator[str]:
    """Yield a warning if a backup has failed since the last finished one."""
    if failure := (_get_newest(reports, "backup") or {}).get("failure"):
        yield f"A backup FAILED {duration_text(max(failure['age_s'], 1) * 1000)} ago: {failure['reason']}"


def iter_limit_warnings(reports: _Reports) -> Iterator[str]:
    """Yield a warning for each limit that is nearly or fully used."""
    for usage in _get_newest(reports, "near_limits") or ():
        signer = f" by {usage['signer']}" if usage["signer"] else ""
        yield (
            f"{usage['used']:,} of {usage['limit']:,} {usage['name']} are used{signer}; "
            "see docs/troubleshooting.md#a-limit-is-near."
        )


def _get_newest(reports: _Reports, field: str) -> Any:
    """Return a field as the node reports it that has applied the most, or None if no node has the field."""
    having = [report for report in reports if field in report]
    return max(having, key=lambda report: report["consensus"]["last_applied"])[field] if having else None
