"""The region ``retention`` says how long a project's data stays on the nodes, and what has been removed."""

from __future__ import annotations

import msgspec
from msgspec import field

from swoosh.state.base import Item, Region


class RetentionPolicy(Item, frozen=True):
    """For how long records, idempotency keys and finished tasks stay on the nodes; a period of 0 is for ever. With
    ``archive``, nothing leaves before it is in the archive."""

    period_ms: int = 0
    archive: bool = False


class RemovedRecords(Item, frozen=True):
    """The records of a project up to number ``seq`` are removed. The hashes are the ends of its chains after that
    record, so checks start with them. No removed record is later than ``index``, ``stamp_ms`` and ``hlc``."""

    seq: int
    index: int
    stamp_ms: int
    hlc: str = field(name="HLC")
    record_hash: str
    decision: str
    state_hash: str
    ledger_digest: str


class Erasure(Item, frozen=True):
    """The principal ``by`` has erased the project, at this time and log index."""

    by: str
    at_ms: int
    index: int


class Retention(Region, frozen=True):
    """What has left the nodes. Without a ``policy`` of its own, a project has that of the cluster."""

    phase: str = "OPEN"
    policy: RetentionPolicy | msgspec.UnsetType = msgspec.UNSET
    removed: RemovedRecords | msgspec.UnsetType = msgspec.UNSET
    erasure: Erasure | msgspec.UnsetType = msgspec.UNSET
