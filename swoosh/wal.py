"""Defines the WAL record that every node writes for an accepted proposal (Brief §7).

Each project's records form a hash chain.

The same entry, chart and state give the same bytes on every node. If a replay does not reproduce each record byte for
byte, the node has diverged from the others.
"""

import msgspec

from swoosh import canonical
from swoosh.errors import DECODE_OR_DEPTH_ERRORS, CorruptDataError
from swoosh.hashing import HASH_PREFIX, compute_hex_digest
from swoosh.outcome import GuardOutcome


class WalRecord(msgspec.Struct, frozen=True):
    """Records one accepted transition.

    ``timestamp`` is the leader's time stamp in microseconds, and ``seq`` counts per project from 1.

    ``decided_on`` is present if the proposal named a part of the project instead of HEAD, and maps that part's path to
    the hash that was named. ``logged_inputs`` has the non-empty inputs that the chart lists under ``logged``.
    ``report_hash`` is present if the step has a report (reports.py).
    """

    index: int
    seq: int
    term: int
    project: str
    region: str
    state_pre_hash: str
    transition_name: str
    inputs_hash: str
    signer: str
    on_behalf_of: str
    idem_key: str
    hlc: str
    window_id: str
    guard_outcomes: tuple[GuardOutcome, ...]
    evidence: tuple[str, ...]
    timestamp: int
    epochs: dict[str, int]
    state_post_hash: str
    prev_record_hash: str
    decided_on: dict[str, str] | msgspec.UnsetType = msgspec.UNSET
    logged_inputs: dict[str, str | int | bool | list[str]] | msgspec.UnsetType = msgspec.UNSET
    report_hash: str | msgspec.UnsetType = msgspec.UNSET


def encode(record: WalRecord) -> bytes:
    """Encode a WAL record as the canonical bytes that are stored, exported and hashed."""
    return canonical.encode(record)


def decode_wal_record(data: bytes) -> WalRecord:
    """Decode a WAL record from stored bytes.

    Raises:
        CorruptDataError: the bytes are not a WAL record.
    """
    try:
        return msgspec.json.decode(data, type=WalRecord)
    except DECODE_OR_DEPTH_ERRORS as error:
        raise CorruptDataError(f"WAL record does not decode: {error}") from None


def compute_record_hash(data: bytes) -> str:
    """Compute the ``sha256-…`` hash that identifies an encoded WAL record."""
    return HASH_PREFIX + compute_hex_digest("wal", data)


def check_record_chain(records: list[bytes], *, prev_record_hash: str = "", state_pre_hash: str | None = None) -> None:
    """Check that consecutive encoded WAL ``records`` of one project form an unbroken hash chain.

    Raises:
        CorruptDataError: the chain is broken. The message names the sequence number and the two hashes that differ.
    """
    previous, head = prev_record_hash, state_pre_hash
    for data in records:
        record = decode_wal_record(data)
        if record.prev_record_hash != previous:
            raise CorruptDataError(
                f"{record.project} seq {record.seq}: prev_record_hash {record.prev_record_hash}, "
                f"but the record before it hashes to {previous}"
            )
        if head is not None and record.state_pre_hash != head:
            raise CorruptDataError(
                f"{record.project} seq {record.seq}: state_pre_hash {record.state_pre_hash}, the chain stood at {head}"
            )
        previous, head = compute_record_hash(data), record.state_post_hash
