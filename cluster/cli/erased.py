"""Tells the reader of a project that it was erased, by whom and when."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import msgspec

from swoosh.client import Board, Client, Rejected
from swoosh.hlc import time_text
from swoosh.state import Erasure


def erasure_in(projection: Mapping[str, Any]) -> Erasure | None:
    """The erasure that the regions of `GET /state` name; None if there is none, or if `Retention` is not among them."""
    found = projection.get("Retention", {}).get("Erasure")
    return None if found is None else msgspec.convert(found, Erasure)


async def notice_of(client: Client, project: str) -> str | None:
    """Who erased a project, and when; None if nobody has, or if the nodes are of a release that cannot erase."""
    try:
        state = await client.state(project, projection=["Retention"])
    except Rejected:
        return None
    erasure = None if state is None else erasure_in(state.projection)
    return None if erasure is None else await sentence_about(client, project, erasure)


async def sentence_about(client: Client, project: str, erasure: Erasure) -> str:
    """Who erased a project, and when."""
    name = (await Board(client, project).names()).get(erasure.by) or erasure.by
    return f"{project} was erased by {name} at {time_text(erasure.at_ms)} (index {erasure.index})."
