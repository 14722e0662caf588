"""The keys of all stored data, by family.

| family     | key                                      | value                                                        |
|------------|------------------------------------------|--------------------------------------------------------------|
| META       | `applied`                                | index, term, stamp (µs), ms and counter of the newest HLC    |
| META       | `genesis`                                | the genesis document, canonical                              |
| META       | `checkpoint`                             | the last state a majority agreed on                          |
| META       | `halt`                                   | since when no majority agrees; gone once one does            |
| META       | `erased`                                 | the log index of the newest erasure of a project             |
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
from swoosh.hashing import PREFIX

APPLIED = b"applied"
GENESIS = b"genesis"
CHECKPOINT = b"checkpoint"
HALT = b"halt"
ERASED = b"erased"
DIVERGED = b"diverged"
RAFT = b"raft"
MEMBERS = b"members"
EPOCH = b"epoch"
JOURNALED = frozenset((RAFT, MEMBERS, EPOCH))
"""The documents in META that the journal writes, in its own format."""
SHARED_META = frozenset((APPLIED, GENESIS, CHECKPOINT, HALT, ERASED))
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


def number(value: int) -> bytes:
    """A key that sorts like its number."""
    return _NUMBER.pack(value)


def number_of(key: bytes) -> int:
    """The number of a key."""
    value: int = _NUMBER.unpack(key)[0]
    return value


def row(path: tuple[str, ...]) -> tuple[Family, bytes]:
    """The place of a project's row; ``path`` as in swoosh/state/rows.py."""
    return (Family.HEAD if len(path) == 1 else Family.PROJECT), named(*path)


def path_of(key: bytes) -> tuple[str, ...]:
    """The path of a row of a project."""
    return tuple(part.decode() for part in key.split(_NUL, _PATH_PARTS - 1))


def named(*parts: str) -> bytes:
    """A key made of several names."""
    return "\0".join(parts).encode()


def names_of(key: bytes) -> tuple[str, ...]:
    """The names in such a key."""
    return tuple(part.decode() for part in key.split(_NUL))


def under(name: str) -> tuple[bytes, bytes]:
    """The range [start, end) of all keys below a name."""
    return name.encode() + _NUL, name.encode() + _AFTER_NUL


def record(project: str, seq: int) -> bytes:
    """The key of a project's n-th WAL record, and of its Decision Record."""
    return project.encode() + _NUL + number(seq)


def record_of(key: bytes) -> tuple[str, int]:
    """Project and sequence number of a record's key."""
    project, _, seq = key.partition(_NUL)
    return project.decode(), number_of(seq)


def first_signer(project: str) -> bytes:
    """The key of what stays of a project's first WAL record."""
    return _BY_ID + project.encode()


def decision(dr_id: str) -> bytes:
    """The key under which a Decision Record is found by its id, ``sha256-<64 hex>``."""
    return _BY_ID + bytes.fromhex(dr_id.removeprefix(PREFIX))


def delivered(outbox: str, project: str) -> bytes:
    """The key that stores how far an outbox has delivered a project's records."""
    return named(outbox, project)


def passed_over(outbox: str, project: str, seq: int) -> bytes:
    """The key of a record that an outbox passed over."""
    return _LEFT_OUT.encode() + named(outbox, project) + _NUL + number(seq)


def passed_over_by(outbox: str) -> tuple[bytes, bytes]:
    """The range [start, end) of all records that an outbox passed over."""
    return under(_LEFT_OUT + outbox)


def all_passed_over() -> tuple[bytes, bytes]:
    """The range [start, end) of the records that any outbox passed over."""
    return _LEFT_OUT.encode(), chr(ord(_LEFT_OUT) + 1).encode()
