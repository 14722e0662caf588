"""The region ``retention`` says how long a project's data stays on the nodes, and what has been removed."""

import msgspec
from msgspec import field

from swoosh.state.base import StateRegion, StateValue


class RetentionPolicy(StateValue, frozen=True):
    """Says how long records, idempotency keys and finished tasks stay on the nodes."""

    period_ms: int = 0
    """The retention period in milliseconds. 0 means forever."""
    archive: bool = False
    """True if nothing is removed before it is in the archive."""


class RemovedRecords(StateValue, frozen=True):
    """Says that a project's oldest records have been removed.

    The hashes show where the project's hash chains stood at the last of them, so verification starts from there.
    Each is ``sha256-`` and 64 lower-case hex digits.
    """

    seq: int
    """The sequence number of the last removed record in the project. All earlier records are removed too."""
    index: int
    """An upper bound for the log indexes of the removed records."""
    stamp_ms: int
    """An upper bound for the times of the removed records, in ms since 1970."""
    hlc: str = field(name="HLC")
    """An upper bound for the HLCs of the removed records, such as ``2026-01-05T12:00:00.000+00:00#0``."""
    record_hash: str
    """The hash of the last removed record."""
    decision: str
    """The hash of the last removed Decision Record."""
    state_hash: str
    """The project's state hash after the last removed record."""
    ledger_digest: str
    """The digest of the project's idempotency keys after the last removed record."""


class Erasure(StateValue, frozen=True):
    """Records who erased the project, and when."""

    by: str
    """The principal of the admin who signed PROJECT_ERASED."""
    at_ms: int
    """The time of the erasure, in ms since 1970."""
    index: int
    """The log index of the erasure."""


class RetentionRegion(StateRegion, frozen=True):
    """Records a project's retention policy, and which of its data has been removed from the nodes."""

    phase: str = "OPEN"
    policy: RetentionPolicy | msgspec.UnsetType = msgspec.UNSET
    """The project's own policy, from RETENTION_SET. If it is missing, ``Settings.Retention`` of ``@cluster``
    applies."""
    removed: RemovedRecords | msgspec.UnsetType = msgspec.UNSET
    """How far RECORDS_REMOVED or PROJECT_ERASED has removed the records. Missing if none were removed."""
    erasure: Erasure | msgspec.UnsetType = msgspec.UNSET
    """The latest PROJECT_ERASED. Missing if the project was not erased."""
