"""Reads from the cluster what several commands need to know.

A command accepts whatever another has printed, so ``place`` and ``whole_hash`` also resolve times and shortened hashes.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import TYPE_CHECKING, Any

from cluster.cli.formatting import SHORT_DIGITS, short
from cluster.cli.messages import fail
from swoosh.client import Client
from swoosh.client.answers import State

if TYPE_CHECKING:
    from swoosh.chart import Chart

PROJECTS_READ = "200"
"""As many as a node gives at once."""


async def chart_in_force(client: Client) -> Chart:
    """The statechart by which the cluster judges now."""
    from cluster.config import packaged_chart

    named = (await client.health())["chart_hash"]
    chart = packaged_chart().find(named)
    if chart is None:
        fail(f"the cluster runs statechart {named}, which this version lacks; use the version of its nodes")
    return chart


async def state_of(client: Client, project: str, *regions: str) -> State:
    """The state of a project that must exist: all regions, or those named."""
    found = await client.state(project, projection=regions)
    if found is None:
        fail(f"no project {project} exists")
    return found


async def projects_of(client: Client, **query: str) -> AsyncIterator[dict[str, Any]]:
    """The rows of ``GET /projects``, from all pages."""
    after: str | None = ""
    while after is not None:
        page = await client.get("/projects", limit=PROJECTS_READ, **query, **({"after": after} if after else {}))
        for row in page["projects"]:
            yield row
        after = page["next"]


async def place(client: Client, project: str, text: str) -> str:
    """A place in the log as the nodes read it: an index or a time. ``text`` may also be the HLC of a step."""
    if "#" not in text:
        return text.removesuffix(" UTC")
    kept = newest = 0
    async for record in client.wal(project, skip_removed=True):
        if record["hlc"] == text:
            return str(record["index"])
        kept, newest = kept + 1, record["seq"]
    removed = f", except for {newest - kept} that were removed" if newest > kept else ""
    fail(f"no step of {project} has the HLC {text}; `swoosh log` lists them{removed}")


async def whole_hash(client: Client, project: str, text: str) -> str:
    """A state hash, if ``text`` is its beginning as ``short`` shows it."""
    if len(text) != SHORT_DIGITS:
        return text
    state = await client.state(project, projection=["HLCLast"])
    if state is None or short(state.state_hash) != text:
        fail(f"{text} is not the newest state of {project}{f': {state.state_hash}' if state else ''}")
    return state.state_hash
