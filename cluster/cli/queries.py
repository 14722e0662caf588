"""Provides the cluster queries that several commands share.

A command accepts any value that another has printed, so ``resolve_log_position`` and ``expand_state_hash`` also resolve
times and shortened hashes.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import TYPE_CHECKING, Any

from cluster.cli.formatting import SHORT_HASH_CHARS, shorten_hash
from cluster.cli.messages import exit_with_error
from swoosh.client import Client
from swoosh.client.answers import State

if TYPE_CHECKING:
    from swoosh.chart import Chart

PROJECTS_PER_PAGE = "200"
"""A node returns at most this many projects in one response."""


async def fetch_active_chart(client: Client) -> Chart:
    """Return the statechart that the cluster currently applies."""
    from cluster.config import packaged_chart

    named = (await client.health())["chart_hash"]
    chart = packaged_chart().find_by_hash(named)
    if chart is None:
        exit_with_error(f"the cluster runs statechart {named}, which this version lacks; use the version of its nodes")
    return chart


async def fetch_state_or_exit(client: Client, project: str, *regions: str) -> State:
    """Fetch all regions of a project's state, or the named ones. End the command if the project does not exist."""
    found = await client.state(project, projection=regions)
    if found is None:
        exit_with_error(f"no project {project} exists")
    return found


async def iter_project_rows(client: Client, **query: str) -> AsyncIterator[dict[str, Any]]:
    """Yield the rows of ``GET /projects`` from all pages."""
    after: str | None = ""
    while after is not None:
        page = await client.get("/projects", limit=PROJECTS_PER_PAGE, **query, **({"after": after} if after else {}))
        for row in page["projects"]:
            yield row
        after = page["next"]


async def resolve_log_position(client: Client, project: str, text: str) -> str:
    """Convert ``text`` to a log position that the nodes accept, which is an index or a time.

    ``text`` may also be a step's HLC.
    """
    if "#" not in text:
        return text.removesuffix(" UTC")
    kept = newest = 0
    async for record in client.wal(project, skip_removed=True):
        if record["hlc"] == text:
            return str(record["index"])
        kept, newest = kept + 1, record["seq"]
    removed = f", except for {newest - kept} that were removed" if newest > kept else ""
    exit_with_error(f"no step of {project} has the HLC {text}; `swoosh log` lists them{removed}")


async def expand_state_hash(client: Client, project: str, text: str) -> str:
    """Expand ``text`` to the full state hash if it is an abbreviation from ``shorten_hash``."""
    if len(text) != SHORT_HASH_CHARS:
        return text
    state = await client.state(project, projection=["HLCLast"])
    if state is None or shorten_hash(state.state_hash) != text:
        exit_with_error(f"{text} is not the newest state of {project}{f': {state.state_hash}' if state else ''}")
    return state.state_hash
