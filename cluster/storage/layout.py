"""Defines the keys of all stored data, by family.

| family     | key                                      | value                                                        |
|------------|------------------------------------------|--------------------------------------------------------------|
| META       | `applied`                                | index, term, stamp (µs), ms and counter of the newest HLC    |
| META       | `genesis`                                | the genesis document, canonical                              |
| META       | `bootstrap`                              | the stores with which the cluster began (bootstrap.py)       |
| META       | `checkpoint`                             | the last state a majority agreed on                          |
| META       | `halt`                                   | since when no majority agrees; gone once one does            |
| META       | `erased`                                 | the log index of the newest erasure of a project             |
| META       | `observed_time`                          | how much of the log's time leaders have lived through        |
| META       | `diverged`                               | where this node's state contradicted the majority's          |
| META       | `raft`                                   | term, vote, incarnation (cluster/raft/journal.py)            |
| META       | `members`                                | last seen stores (cluster/raft/store_identities.py)          |
| META       | `epoch`                                  | the log's configuration, once members have changed           |
| LOG        | index                                    | an entry (cluster/raft/journal.py)                           |
| HEAD       | project                                  | the head row of a project: hashes of state and chains        |
| PROJECT    | project `NUL` region                     | a region, its collections left out                           |
| PROJECT    | project `NUL` region `NUL` field `NUL` e | the entry named e of a collection                            |
| LEDGER     | project `NUL` idem_key                   | what an applied key points to                                |
| WAL        | project `NUL` seq                        | a WAL record                                                 |
| WAL        | `#` project                              | who signed its first record, once that is removed            |
| DECISION   | project `NUL` seq                        | the Decision Record derived from it                          |
| DECISION   | `#` dr_id (32 bytes)                     | the key of that record; no project id begins with `#`        |
| SUBMISSION | project `NUL` seq                        | the submission record, where the record accepted one         |
| SUBMISSION | project `NUL` 0 seq                      | the report, where the step has one; no record has the seq 0  |
| OUTBOX     | outbox `NUL` project                     | up to which seq the outbox's sink has the project's records  |
| OUTBOX     | `!` outbox `NUL` project `NUL` seq       | why the sink never got this one                              |
| REGISTRY   | kind `NUL` subject                       | the newest fact                                              |
| REJECTION  | number, counted on this node             | a refusal, canonical JSON                                    |
| SNAPSHOT   | index                                    | the manifest of a snapshot kept                              |

Integers in keys are 8 bytes, big-endian, so that keys sort as numbers do. `NUL` is in no project id, region, kind or
idempotency key, and sorts before all other characters. So the rows of a project are next to each other, and projects
are in the order of their ids. `Store` writes all of this, except LOG and META's `raft`, `members` and `epoch`.

This module must never read or write data: it only converts names to keys and back.
"""

import struct

from cluster.storage.kv import ColumnFamily
from swoosh.hashing import HASH_PREFIX

APPLIED_POSITION_KEY = b"applied"
GENESIS_KEY = b"genesis"
BOOTSTRAP_KEY = b"bootstrap"
CHECKPOINT_KEY = b"checkpoint"
HALT_KEY = b"halt"
LAST_ERASURE_KEY = b"erased"
OBSERVED_TIME_KEY = b"observed_time"
DIVERGENCE_KEY = b"diverged"
RAFT_STATE_KEY = b"raft"
MEMBERS_KEY = b"members"
EPOCH_KEY = b"epoch"
JOURNAL_META_KEYS = frozenset((RAFT_STATE_KEY, MEMBERS_KEY, EPOCH_KEY))
"""Lists the keys in the column family META whose values the Raft journal writes, in the journal's own format."""
SHARED_META_KEYS = frozenset(
    (APPLIED_POSITION_KEY, GENESIS_KEY, CHECKPOINT_KEY, HALT_KEY, LAST_ERASURE_KEY, OBSERVED_TIME_KEY)
)
"""Lists the keys in the column family META whose values are the same on all nodes that have applied the same log entry.

The values of all other META keys differ from node to node.
"""
NODE_LOCAL_FAMILIES = (ColumnFamily.REJECTION, ColumnFamily.SNAPSHOT)
"""Lists the column families that, like LOG, describe only one node and are not part of the replicated state."""

REPLICATED_FAMILIES = tuple(
    family for family in ColumnFamily if family not in (ColumnFamily.META, ColumnFamily.LOG, *NODE_LOCAL_FAMILIES)
)
"""Lists the column families whose content is determined by the Raft log alone."""

_NUL = b"\0"
_AFTER_NUL = b"\1"
_BY_ID_PREFIX = b"#"
_SKIPPED_RECORD_PREFIX = "!"
_ROW_PATH_PARTS_MAX = 4
_KEY_NUMBER_STRUCT = struct.Struct(">Q")


def encode_number_key(value: int) -> bytes:
    """Encode a number as a key that sorts like the number."""
    return _KEY_NUMBER_STRUCT.pack(value)


def decode_number_key(key: bytes) -> int:
    """Decode the number in a key that `encode_number_key` has made."""
    value: int = _KEY_NUMBER_STRUCT.unpack(key)[0]
    return value


def build_row_key(path: tuple[str, ...]) -> tuple[ColumnFamily, bytes]:
    """Return the column family and the key under which a row of a project is stored.

    ``path`` is the row's path, as swoosh/state/rows.py defines it.
    """
    return (ColumnFamily.HEAD if len(path) == 1 else ColumnFamily.PROJECT), join_key_parts(*path)


def decode_row_path(key: bytes) -> tuple[str, ...]:
    """Decode the key of a project's row into the row's path."""
    return tuple(key.decode().split("\0", _ROW_PATH_PARTS_MAX - 1))


def join_key_parts(*parts: str) -> bytes:
    """Join several names into one key, separated by NUL."""
    return "\0".join(parts).encode()


def split_key_parts(key: bytes) -> tuple[str, ...]:
    """Split a key that `join_key_parts` has made into its names."""
    return tuple(part.decode() for part in key.split(_NUL))


def build_prefix_range(*names: str) -> tuple[bytes, bytes]:
    """Return the range [start, end) of all keys whose first NUL-separated parts are ``names``."""
    prefix = join_key_parts(*names)
    return prefix + _NUL, prefix + _AFTER_NUL


def build_record_key(project: str, seq: int) -> bytes:
    """Return the key of a project's WAL record with the sequence number ``seq``.

    The matching Decision Record has the same key.
    """
    return project.encode() + _NUL + encode_number_key(seq)


def build_report_key(project: str, seq: int) -> bytes:
    """Return the key of the report that came with a project's step with the sequence number ``seq``.

    Reports share a family with submission records, because an earlier release cannot open a store with a new family.
    """
    return build_record_key(project, 0) + encode_number_key(seq)


def decode_record_key(key: bytes) -> tuple[str, int]:
    """Decode the key of a record into its project and its sequence number."""
    project, _, seq = key.partition(_NUL)
    return project.decode(), decode_number_key(seq)


def build_first_signer_key(project: str) -> bytes:
    """Return the key that stores who signed a project's first WAL record.

    The signer is kept there once that record is removed.
    """
    return _BY_ID_PREFIX + project.encode()


def build_decision_id_key(dr_id: str) -> bytes:
    """Return the key under which a Decision Record is found by its id, ``sha256-<64 hex>``."""
    return _BY_ID_PREFIX + bytes.fromhex(dr_id.removeprefix(HASH_PREFIX))


def build_delivery_progress_key(outbox: str, project: str) -> bytes:
    """Return the key that stores how far an outbox has delivered a project's records."""
    return join_key_parts(outbox, project)


def build_skipped_record_key(outbox: str, project: str, seq: int) -> bytes:
    """Return the key that stores why an outbox skipped a record."""
    return _SKIPPED_RECORD_PREFIX.encode() + join_key_parts(outbox, project) + _NUL + encode_number_key(seq)


def build_skipped_records_range(outbox: str) -> tuple[bytes, bytes]:
    """Return the range [start, end) of the keys for all records that one outbox has skipped."""
    return build_prefix_range(_SKIPPED_RECORD_PREFIX + outbox)


def build_all_skipped_records_range() -> tuple[bytes, bytes]:
    """Return the range [start, end) of the keys for all records that any outbox has skipped."""
    return _SKIPPED_RECORD_PREFIX.encode(), chr(ord(_SKIPPED_RECORD_PREFIX) + 1).encode()
