"""Holds the rules for ingestion that no statechart after version 8 names. Never edit it."""

from collections.abc import Mapping
from typing import Any, Protocol

from msgspec.structs import replace

from swoosh import limits
from swoosh.catalog import Context, retired
from swoosh.inputs import Reason
from swoosh.state import ContentVersion, IngestionRegion


class _HasSources(Protocol):
    @property
    def sources(self) -> tuple[str, ...]: ...


@retired("effect", until=8)
def pin_version(c: Context[object]) -> Mapping[str, Any]:
    """Make the fetched and indexed content the project's pinned version, under a new version number that is never
    used again.
    """
    held = c.regions.ingestion
    number = held.latest_version + 1
    return _replace_ingestion_fields(
        c,
        content_hash=held.candidate,
        content_version=number,
        latest_version=number,
        previous=(*held.previous, *_get_pinned_version_as_tuple(held))[-limits.VERSIONS_KEPT :],
        candidate="",
    )


@retired("effect", until=8)
def request_reindex(c: Context[_HasSources]) -> Mapping[str, Any]:
    """Begin the ingestion of a new content version. Replace the project's sources if the inputs name any."""
    sources = _sort_distinct(c.inputs.sources) or c.regions.ingestion.source_set
    return _replace_ingestion_fields(c, source_set=sources, candidate="", validation={}, last_error="")


@retired("effect", until=8)
def roll_back_index(c: Context[Reason]) -> Mapping[str, Any]:
    """Pin the earlier content version again, and discard any fetched content that was not pinned yet."""
    held = c.regions.ingestion
    target = _find_rollback_version(held)
    assert target is not None, "previous_version_exists saw it"
    return _replace_ingestion_fields(
        c,
        content_hash=target.content_hash,
        content_version=target.version,
        previous=held.previous[:-1] if held.phase == "READY" else held.previous,
        candidate="",
        last_error=c.inputs.reason,
    )


def _find_rollback_version(held: IngestionRegion) -> ContentVersion | None:
    """Return the content version that a rollback restores, or None if there is none.

    That is the version before the pinned version, or the pinned version itself while a new version is being ingested.
    """
    choices = held.previous if held.phase == "READY" else _get_pinned_version_as_tuple(held)
    return choices[-1] if choices else None


def _get_pinned_version_as_tuple(held: IngestionRegion) -> tuple[ContentVersion, ...]:
    """Return a tuple with the project's pinned content version, or an empty tuple if no version is pinned."""
    return (ContentVersion(held.content_version, held.content_hash),) if held.content_hash else ()


def _sort_distinct(addresses: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(sorted(set(addresses)))


def _replace_ingestion_fields(c: Context[object], **changes: Any) -> Mapping[str, Any]:
    return {"ingestion": replace(c.regions.ingestion, **changes)}
