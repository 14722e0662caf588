"""The region ``ingestion`` has the versions of a project's content."""

from __future__ import annotations

from msgspec import UNSET, UnsetType

from swoosh.state.base import StateRegion, StateValue


class ContentVersion(StateValue, frozen=True):
    """Identifies one indexed version of a project's content by its number and its hash."""

    version: int
    content_hash: str
    source_set: tuple[str, ...] | UnsetType = UNSET
    """The sources of this version. It is missing if the version was replaced before statechart 9."""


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
    pinned_source_set: tuple[str, ...] | UnsetType = UNSET
    """The sources of the pinned version, while ``SourceSet`` has those of the next one."""
    rolled_back_sources: tuple[str, ...] | UnsetType = UNSET
    """The sources that were rolled back since a version was last indexed. The helper does not ingest them again."""
