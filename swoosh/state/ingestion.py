"""The region ``ingestion`` has the versions of a project's content."""

from __future__ import annotations

from swoosh.state.base import Item, Region


class Version(Item, frozen=True):
    """One indexed version of the content."""

    version: int
    content_hash: str


class Ingestion(Region, frozen=True):
    """Brief §7 ingestion. The versions of the project's content. ``content_hash`` is the pinned version, which stays
    readable while the next one, ``candidate``, is built."""

    phase: str = "DISCOVER"
    source_set: tuple[str, ...] = ()
    content_hash: str = ""
    content_version: int = 0
    latest_version: int = 0
    candidate: str = ""
    previous: tuple[Version, ...] = ()
    validation: dict[str, str] = {}
    last_error: str = ""
