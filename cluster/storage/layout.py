"""Defines the keys of all stored data, by family.

| family     | key                                      | value                                                        |
|------------|------------------------------------------|--------------------------------------------------------------|
| META       | `applied`                                | index, term, stamp (µs), ms and counter of the newest HLC    |
| META       | `genesis`                                | the genesis document, canonical                              |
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

from __future__ import annotations

import struct

from cluster.storage.kv import Family
from swoosh.hashing import HASH_PREFIX

APPLIED = b"applied"
GENESIS = b"genesis"
CHECKPOINT = b"checkpoint"
HALT = b"halt"
ERASED = b"erased"
OBSERVED_TIME = b"observed_time"
DIVERGED = b"diverged"
RAFT = b"raft"
MEMBERS = b"members"
EPOCH = b"epoch"
JOURNALED = frozenset((RAFT, MEMBERS, EPOCH))
"""The documents in META that the journal writes, in its own format."""
SHARED_META = frozenset((APPLIED, GENESIS, CHECKPOINT, HALT, ERASED, OBSERVED_TIME))
"""The documents in META that are the same on every node at the same entry. The others belong to one node."""
NODE_LOCAL = (Family.REJECTION, Family.SNAPSHOT)
"""Families that, like LOG, describe one node and are not part of the state."""

REPLICATED = tuple(family for family in Family if family not in (Family.META, Family.LOG, *NODE_LOCAL))
"""Families whose content follows from the log alone."""

_NUL = b"\0"
_AFTER_NUL = b"\1"
_BY_ID = b"#"
_LEFT_OUT = "!"
_PATH_PARTS = 4
_NUMBER = struct.Struct(">Q")


def encode_number(value: int) -> bytes:
    """Encode a number as a key that sorts like the number."""
    return _NUMBER.pack(value)


def decode_number(key: bytes) -> int:
    """Decode the number in a key that `encode_number` has made."""
    value: int = _NUMBER.unpack(key)[0]
    return value


def row_key(path: tuple[str, ...]) -> tuple[Family, bytes]:
    """Return the family and the key of a project's row. ``path`` is as in swoosh/state/rows.py."""
    return (Family.HEAD if len(path) == 1 else Family.PROJECT), join_key(*path)


def decode_row_path(key: bytes) -> tuple[str, ...]:
    """Decode the key of a project's row into the row's path."""
    return tuple(part.decode() for part in key.split(_NUL, _PATH_PARTS - 1))


def join_key(*parts: str) -> bytes:
    """Join several names into one key, separated by NUL."""
    return "\0".join(parts).encode()


def split_key(key: bytes) -> tuple[str, ...]:
    """Split a key that `join_key` has made into its names."""
    return tuple(part.decode() for part in key.split(_NUL))


def prefix_range(name: str) -> tuple[bytes, bytes]:
    """Return the range [start, end) of all keys whose first name is ``name``."""
    return name.encode() + _NUL, name.encode() + _AFTER_NUL


def record_key(project: str, seq: int) -> bytes:
    """Return the key of a project's n-th WAL record, and of its Decision Record."""
    return project.encode() + _NUL + encode_number(seq)


def decode_record_key(key: bytes) -> tuple[str, int]:
    """Decode the key of a record into its project and its sequence number."""
    project, _, seq = key.partition(_NUL)
    return project.decode(), decode_number(seq)


def first_signer_key(project: str) -> bytes:
    """Return the key under which the signer of a project's first WAL record is kept after the record is removed."""
    return _BY_ID + project.encode()


def decision_id_key(dr_id: str) -> bytes:
    """Return the key under which a Decision Record is found by its id, ``sha256-<64 hex>``."""
    return _BY_ID + bytes.fromhex(dr_id.removeprefix(HASH_PREFIX))


def delivery_key(outbox: str, project: str) -> bytes:
    """Return the key that stores how far an outbox has delivered a project's records."""
    return join_key(outbox, project)


def passed_over_key(outbox: str, project: str, seq: int) -> bytes:
    """Return the key that stores why an outbox skipped a record."""
    return _LEFT_OUT.encode() + join_key(outbox, project) + _NUL + encode_number(seq)


def passed_over_range(outbox: str) -> tuple[bytes, bytes]:
    """Return the range [start, end) of the keys for all records that one outbox has skipped."""
    return prefix_range(_LEFT_OUT + outbox)


def all_passed_over_range() -> tuple[bytes, bytes]:
    """Return the range [start, end) of the keys for all records that any outbox has skipped."""
    return _LEFT_OUT.encode(), chr(ord(_LEFT_OUT) + 1).encode()
