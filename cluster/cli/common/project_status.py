"""Formats a project's status for the terminal: what the project waits for, who must act, and which commands help.

The nodes compute the status.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import msgspec

from swoosh.client import Client, Rejected
from swoosh.hlc import duration_text
from swoosh.status.wait_reasons import (
    UNUSED_PROJECT_WAIT_TEXT,
    ProjectCondition,
    ProjectStatus,
    ResponsibleParty,
    WaitReason,
)

MAX_PROJECTS_SHOWN = 10


def parse_project_status(answer: Mapping[str, Any]) -> ProjectStatus | None:
    """Extract a project's status from a node's response ``answer``.

    Return None for ``@cluster``, which has no status.
    """
    if not answer.get("condition"):
        return None
    return msgspec.convert(
        {"condition": answer["condition"], "waiting_for": answer["waiting_for"] or ()}, ProjectStatus
    )


async def fetch_project_status(client: Client, project: str) -> ProjectStatus | None:
    """Fetch the status of ``project`` from the cluster.

    Return None if there is no such project, or if the client may not read it.
    """
    try:
        return parse_project_status(await client.get("/next-steps", project=project))
    except Rejected:
        return None


def format_wait_reason(awaited: WaitReason) -> str:
    """Format one reason why a project waits, with the party that must act and the time until its window opens."""
    window = f"its window opens in {duration_text(awaited.opens_in_ms)}" if awaited.opens_in_ms else ""
    notes = (
        (window,) if awaited.who is ResponsibleParty.CLOCK else filter(None, (f"from: {awaited.party_name}", window))
    )
    return f"{awaited.what} ({'; '.join(notes)})"


def format_status_lines(project: str, status: ProjectStatus, *, with_steps: bool = False) -> Iterator[str]:
    """Yield the lines that describe the ``status`` of ``project``: its condition, each reason why it waits, and
    every command that may help.
    """
    condition = "" if status.condition is ProjectCondition.RUNNING else f" is {status.condition}"
    if not status.waiting_for:
        yield f"{project}{condition or ' waits for nothing'}."
        return
    yield f"{project}{condition}{', and' if condition else ''} waits for:"
    for awaited in status.waiting_for:
        step = f"{awaited.step}: " if with_steps and awaited.step else ""
        yield f"  {step}{format_wait_reason(awaited)}"
        yield from (f"    {remedy.purpose}: {remedy.command}" for remedy in awaited.remedies)


def project_needs_attention(status: ProjectStatus) -> bool:
    """Return whether a project is held or degraded, or waits for a person."""
    return status.needs_person or status.condition in (ProjectCondition.HELD, ProjectCondition.DEGRADED)


def format_projects_needing_attention(rows: Sequence[Mapping[str, Any]]) -> Iterator[str]:
    """Yield status lines for the projects in ``rows`` that need attention, for at most ``MAX_PROJECTS_SHOWN`` projects.

    Leave out projects that have never been used.
    """
    found = [
        (row["project"], status)
        for row in rows
        if (status := parse_project_status(row)) and project_needs_attention(status)
    ]
    found = [(name, status) for name, status in found if not is_project_unused(status)]
    for name, status in found[:MAX_PROJECTS_SHOWN]:
        yield from format_status_lines(name, status)
    if len(found) > MAX_PROJECTS_SHOWN:
        yield f"{len(found) - MAX_PROJECTS_SHOWN} more projects need attention; `swoosh projects` lists them."


def is_project_unused(status: ProjectStatus) -> bool:
    """Return whether a project only waits for its first tasks, as the project `default` does in most clusters."""
    return status.condition is ProjectCondition.RUNNING and [each.what for each in status.waiting_for] == [
        UNUSED_PROJECT_WAIT_TEXT
    ]


def summarize_wait_reasons(status: ProjectStatus | None) -> str | None:
    """Return the reasons why a project waits as one line for a table cell, or None if the project waits for nothing."""
    return "; ".join(map(format_wait_reason, status.waiting_for)) or None if status else None
