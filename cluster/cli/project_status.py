"""Prints what a project waits for, from whom, and what to type. The nodes work that out."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import msgspec

from swoosh.client import Client, Rejected
from swoosh.hlc import duration_text
from swoosh.project_status import FIRST_TASKS, ProjectCondition, ProjectStatus
from swoosh.wait_reasons import ResponsibleParty, WaitReason

MAX_PROJECTS_SHOWN = 10


def parse_project_status(answer: Mapping[str, Any]) -> ProjectStatus | None:
    """Extract the status from a response about a project. Nodes of 0.8.0 and earlier send none."""
    if not answer.get("condition"):
        return None
    return msgspec.convert(
        {"condition": answer["condition"], "waiting_for": answer["waiting_for"] or ()}, ProjectStatus
    )


async def fetch_project_status(client: Client, project: str) -> ProjectStatus | None:
    """Ask for a project's status. Return None if there is no such project, or this caller may not read it."""
    try:
        return parse_project_status(await client.get("/next-steps", project=project))
    except Rejected:
        return None


def format_awaited_item(awaited: WaitReason) -> str:
    """Describe one thing that a project waits for, and from whom."""
    window = f"its window opens in {duration_text(awaited.opens_in_ms)}" if awaited.opens_in_ms else ""
    notes = (window,) if awaited.who is ResponsibleParty.CLOCK else filter(None, (f"from: {awaited.who}", window))
    return f"{awaited.what} ({'; '.join(notes)})"


def format_status_lines(project: str, status: ProjectStatus, *, with_steps: bool = False) -> Iterator[str]:
    """Describe a project in full, with every command that may help."""
    condition = "" if status.condition is ProjectCondition.RUNNING else f" is {status.condition}"
    if not status.waiting_for:
        yield f"{project}{condition or ' waits for nothing'}."
        return
    yield f"{project}{condition}{', and' if condition else ''} waits for:"
    for awaited in status.waiting_for:
        step = f"{awaited.step}: " if with_steps and awaited.step else ""
        yield f"  {step}{format_awaited_item(awaited)}"
        yield from (f"    {remedy.purpose}: {remedy.command}" for remedy in awaited.remedies)


def needs_attention(status: ProjectStatus) -> bool:
    """Return whether a project is held or degraded, or waits for a person."""
    return status.needs_person or status.condition in (ProjectCondition.HELD, ProjectCondition.DEGRADED)


def format_attention_lines(rows: Sequence[Mapping[str, Any]]) -> Iterator[str]:
    """Describe the first projects of a list that need attention. A project that has never been used is left out."""
    found = [
        (row["project"], status) for row in rows if (status := parse_project_status(row)) and needs_attention(status)
    ]
    found = [(name, status) for name, status in found if not is_project_unused(status)]
    for name, status in found[:MAX_PROJECTS_SHOWN]:
        yield from format_status_lines(name, status)
    if len(found) > MAX_PROJECTS_SHOWN:
        yield f"{len(found) - MAX_PROJECTS_SHOWN} more projects need attention; `swoosh projects` lists them."


def is_project_unused(status: ProjectStatus) -> bool:
    """Return whether a project only waits for its first tasks, as the project `default` does in most clusters."""
    return status.condition is ProjectCondition.RUNNING and [each.what for each in status.waiting_for] == [FIRST_TASKS]


def summarize_awaited_items(status: ProjectStatus | None) -> str | None:
    """Say in one cell of a table what a project waits for."""
    return "; ".join(map(format_awaited_item, status.waiting_for)) or None if status else None
