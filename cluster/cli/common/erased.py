"""Builds the notice that tells a user that a project was erased, by whom and when."""

from collections.abc import Mapping
from typing import Any

import msgspec

from swoosh.client import Board, Client, Rejected
from swoosh.hlc import format_timestamp
from swoosh.state import Erasure


def extract_erasure_record(projection: Mapping[str, Any]) -> Erasure | None:
    """Return the record of a project's erasure from ``projection``, which holds the regions that `GET /state` returned.

    Return None if the project was not erased, or if the region `Retention` is missing.
    """
    found = projection.get("Retention", {}).get("Erasure")
    return None if found is None else msgspec.convert(found, Erasure)


async def fetch_erasure_notice(client: Client, project: str) -> str | None:
    """Return a sentence that says who erased ``project`` and when.

    Return None if the project was not erased, or if the nodes run a release that does not support erasure.
    """
    try:
        state = await client.state(project, projection=["Retention"])
    except Rejected:
        return None
    erasure = None if state is None else extract_erasure_record(state.projection)
    return None if erasure is None else await describe_erasure(client, project, erasure)


async def describe_erasure(client: Client, project: str, erasure: Erasure) -> str:
    """Return a sentence that says who erased a project and when."""
    name = (await Board(client, project).names()).get(erasure.by) or erasure.by
    return f"{project} was erased by {name} at {format_timestamp(erasure.at_ms)} (index {erasure.index})."
