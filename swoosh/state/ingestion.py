"""The region ``ingestion`` has the versions of a project's content."""

from __future__ import annotations

from swoosh.state.base import StateRegion, StateValue


class ContentVersion(StateValue, frozen=True):
    """Identifies one indexed version of a project's content by its number and its hash."""

    version: int
    content_hash: str


class IngestionRegion(StateRegion, frozen=True):
    """Holds the versions of the project's content (Brief §7).

    ``content_hash`` is the pinned version, which stays readable while the next one, ``candidate``, is built.
    """

    phase: str = "DISCOVER"
    source_set: tuple[str, ...] = ()
    content_hash: str = ""
    content_version: int = 0
    latest_version: int = 0
    candidate: str = ""
    previous: tuple[ContentVersion, ...] = ()
    validation: dict[str, str] = {}
    last_error: str = ""
