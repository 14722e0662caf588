"""The region ``retention`` says how long a project's data stays on the nodes, and what has been removed."""

from __future__ import annotations

import msgspec
from msgspec import field

from swoosh.state.base import StateRegion, StateValue


class RetentionPolicy(StateValue, frozen=True):
    """Says how long records, idempotency keys and finished tasks stay on the nodes.

    A period of 0 means forever. With ``archive``, nothing is removed before it is in the archive.
    """

    period_ms: int = 0
    archive: bool = False


class RemovedRecords(StateValue, frozen=True):
    """Says that a project's records up to the sequence number ``seq`` have been removed.

    The hashes show where the project's hash chains stood at that record, so verification starts from them. ``index``,
    ``stamp_ms`` and ``hlc`` are upper bounds for the log indexes, times and HLCs of the removed records.
    """

    seq: int
    index: int
    stamp_ms: int
    hlc: str = field(name="HLC")
    record_hash: str
    decision: str
    state_hash: str
    ledger_digest: str


class Erasure(StateValue, frozen=True):
    """Records that the principal ``by`` erased the project at the time ``at_ms`` and the log index ``index``."""

    by: str
    at_ms: int
    index: int


class RetentionRegion(StateRegion, frozen=True):
    """Records a project's retention policy, and which of its data has been removed from the nodes.

    Without a ``policy`` of its own, a project uses that of the cluster.
    """

    phase: str = "OPEN"
    policy: RetentionPolicy | msgspec.UnsetType = msgspec.UNSET
    removed: RemovedRecords | msgspec.UnsetType = msgspec.UNSET
    erasure: Erasure | msgspec.UnsetType = msgspec.UNSET
