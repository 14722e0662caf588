"""The region ``ingestion`` has the versions of a project's content."""

from msgspec import UNSET, UnsetType

from swoosh.state.base import StateRegion, StateValue


class ContentVersion(StateValue, frozen=True):
    """Identifies one indexed version of a project's content by its number and its hash."""

    version: int
    """The number of the version, from 1."""
    content_hash: str
    """``sha256-`` and 64 lower-case hex digits (docs/reference/hashes.md#content-hash)."""
    source_set: tuple[str, ...] | UnsetType = UNSET
    """The sources of this version. It is missing if the version was replaced before statechart 9."""


class IngestionRegion(StateRegion, frozen=True):
    """Holds the versions of the project's content (Brief §7).

    The pinned version stays readable while the next one is built.
    """

    phase: str = "DISCOVER"
    source_set: tuple[str, ...] = ()
    """The addresses of the content's sources, sorted and distinct, from INGESTION_SOURCES_RESOLVED or
    INGESTION_REINDEX_REQUESTED."""
    content_hash: str = ""
    """The hash of the pinned version (docs/reference/hashes.md#content-hash), or empty until INGESTION_INDEXED. Send it
    as ``content_hash`` in COUNCIL_TOOLING_SYNCED, ENVIRONMENT_HEALTHY, EXECUTION_BEGUN, and to lock a plan."""
    content_version: int = 0
    """The number of the pinned version, from 1, or 0 if there is none. A rollback can lower it."""
    latest_version: int = 0
    """The highest version number so far. A rollback does not lower it, so no number is used twice."""
    candidate: str = ""
    """The content hash from INGESTION_FETCHED, to send as ``content_hash`` in INGESTION_INDEXED. Empty outside the
    phases VALIDATE and INDEX."""
    previous: tuple[ContentVersion, ...] = ()
    """Up to 32 earlier versions, newest last. In READY, INGESTION_INDEX_ROLLED_BACK pins the last of them."""
    validation: dict[str, str] = {}
    """The ``outcomes`` of INGESTION_VALIDATED, which are any words, by the name of the check. A new fetch empties
    it."""
    last_error: str = ""
    """The ``reason`` of the latest failure or rollback. It is emptied when ingestion begins again."""
    pinned_source_set: tuple[str, ...] | UnsetType = UNSET
    """The sources of the pinned version, while ``SourceSet`` has those of the next one."""
    rolled_back_sources: tuple[str, ...] | UnsetType = UNSET
    """The sources that were rolled back since a version was last indexed. The helper does not ingest them again."""
