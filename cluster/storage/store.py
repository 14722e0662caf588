"""The state store: the machine reads from it, and each applied entry is written to it in one batch.

The batch of an entry holds everything the entry changed, and its index. It is not synced, because the synced Raft log
is the source of truth and both share one write-ahead log. So after a crash the store holds the state after *some*
entry, and the log continues from there. An entry is never half applied and never applied twice.

All data is checked when it is read. Each row has a checksum over its key and value, which shows that this row was
written there. The state hash, recomputed from a project's rows, shows that no row is missing. A failed check raises
``Corrupt``. This module must never repair data, and never judge a proposal.
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from itertools import chain, islice
from typing import Any, TypeVar

import msgspec

from cluster.runtime import exits
from cluster.runtime.exits import ExitCode
from cluster.storage import layout
from cluster.storage.kv import Batch, Family, KeyValue
from swoosh import canonical, idempotency, state, submission
from swoosh.entry import CheckpointItem, DeliveredItem, MarkItem, PassedOverItem
from swoosh.errors import UNDECODABLE, Corrupt
from swoosh.facts import Known
from swoosh.hlc import HLC, ZERO
from swoosh.idempotency import LedgerEntry
from swoosh.machine import Applied, HeadSummary, Position
from swoosh.outcome import Refused
from swoosh.retention import Removal
from swoosh.state import Erasure, Head, Project, RemovedRecords, Retention, Row
from swoosh.wal import WalRecord

ORIGIN = Position(0, 0, 0)
"""The position of a new store: before the first entry of the log."""
REJECTIONS_KEPT = 10_000
REJECTIONS_A_SLICE = 256
"""The number of refusals read and decoded at once; that takes about a millisecond."""

_APPLIED = struct.Struct(">QQQQQ")  # index, term, stamp, HLC milliseconds, HLC counter
_CRC_BYTES = 4
T = TypeVar("T")


class Checkpoint(msgspec.Struct, frozen=True):
    """What the members computed at index ``at``, according to the log: the hash of a majority and the members that
    reported it, or no hash if there was no majority. ``stamp_us`` is when the log recorded it."""

    at: int
    cluster_hash: str
    nodes: tuple[str, ...]
    stamp_us: int


class Divergence(msgspec.Struct, frozen=True):
    """This node computed ``ours`` at index ``at``, but a majority ``agreed`` on another hash."""

    at: int
    ours: str
    agreed: str


class _Noted(msgspec.Struct):
    """The fields of a refusal that a search needs."""

    project: str
    signer: str


class _Keyed(msgspec.Struct):
    """The field of a WAL record that leads to the row of its key. In a Decision Record it may be redacted."""

    idem_key: str


class _Decided(msgspec.Struct):
    """The field of a Decision Record under which it is found."""

    dr_id: str


class FirstRecord(msgspec.Struct, frozen=True):
    """The fields of a project's first WAL record that tell who created it. They stay when the record is removed."""

    seq: int
    transition_name: str
    signer: str
    on_behalf_of: str = ""


class Store:
    """A ``swoosh.machine.Source`` on a key-value store, and the only writer of its state families.

    Raises:
        Corrupt: the store holds no state, or its position fails its checksum.
    """

    def __init__(self, kv: KeyValue) -> None:
        self.kv = kv
        self._position, self._last_hlc = self._read_applied()
        self.checkpoint = self._document(layout.CHECKPOINT, Checkpoint)
        """The last state that a majority agreed on; None before the first."""
        self.halt = self._document(layout.HALT, Checkpoint)
        """The last index at which no majority agreed, if none has agreed since; else None."""
        self.divergence = self._document(layout.DIVERGED, Divergence)
        """Set if this state was found to be wrong. No node may run on it."""
        self.erased_at = self._document(layout.ERASED, int) or 0
        """The log index of the newest erasure of a project; 0 before the first."""
        newest = next(kv.iterate(Family.REJECTION, reverse=True), None)
        self._refusals = 0 if newest is None else layout.number_of(newest[0]) + 1

    @classmethod
    def create(cls, kv: KeyValue, rows: Iterable[Row], position: Position, meta: Mapping[str, bytes]) -> Store:
        """Write the first state into an empty store, synced. Only once for each store.

        Args:
            rows: the rows of every project that exists at the start, from ``genesis.initial_rows``.
            position: the position of that state; ``ORIGIN`` for a new cluster.
            meta: documents kept beside the state; ``genesis`` is needed to verify the store by itself.
        """
        if kv.get(Family.META, layout.APPLIED) is not None:
            exits.fatal(ExitCode.DAMAGED, "the store already holds a state")
        batch = Batch()
        for name, document in meta.items():
            _put(batch, Family.META, name.encode(), document)
        _put_rows(batch, rows)
        _put(batch, Family.META, layout.APPLIED, _pack_applied(position, ZERO))
        kv.write(batch, sync=True)
        return cls(kv)

    # --- writing ------------------------------------------------------------------------------------------------------

    def commit(self, applied: Applied) -> None:
        """Write everything an entry changed, and its index, in one batch. Entries must come in order, each once."""
        if applied.position.index != self._position.index + 1:
            exits.fatal(
                ExitCode.BUG,
                "an entry would be stored out of order",
                index=applied.position.index,
                applied=self._position.index,
            )
        last_hlc = max([self._last_hlc, *(HLC.parse(record.hlc) for record, _ in applied.records)])
        batch = Batch()
        _put_rows(batch, applied.rows)
        for removal in applied.removals:  # first, because a new record may use a removed key again
            self._remove(batch, removal, applied)
        _put_records(batch, applied)
        for known in applied.forgotten:
            batch.delete(Family.REGISTRY, layout.named(known.kind, known.subject))
        for fact in applied.facts:
            _put(batch, Family.REGISTRY, layout.named(fact.kind, fact.subject), canonical.encode(fact))
        for note in applied.notes:
            match note:
                case CheckpointItem():
                    self._put_checkpoint(batch, Checkpoint(*note, applied.position.stamp_us))
                case DeliveredItem(outbox, upto):
                    for project, seq in upto:
                        self._put_delivered(batch, outbox, project, seq)
                case PassedOverItem(outbox, project, seq):
                    self._put_delivered(batch, outbox, project, seq)
                    row = layout.passed_over(outbox, project, seq)
                    _put(batch, Family.OUTBOX, row, canonical.encode(tuple(note)))
                case MarkItem():
                    pass  # nodes only report these; nothing is stored
        _put(batch, Family.META, layout.APPLIED, _pack_applied(applied.position, last_hlc))
        self.kv.write(batch, sync=False)
        self._position, self._last_hlc = applied.position, last_hlc

    def _remove(self, batch: Batch, removal: Removal, applied: Applied) -> None:
        """Delete records and everything that belongs to them."""
        project = removal.project
        if not removal.after:
            new = (data for record, data in applied.records if record.project == project)
            first = _decoded("first record", self.record(project, 1) or next(new), FirstRecord)
            _put(batch, Family.WAL, layout.first_signer(project), canonical.encode(first))
        if removal.is_erasure:
            self._erase(batch, removal, applied.position.index)
            return
        # Row by row: every later read would have to consult each deleted range, and these steps are frequent.
        start, end = layout.record(project, removal.after + 1), layout.record(project, removal.upto + 1)
        for key, data in self._rows(Family.DECISION, start, end):
            batch.delete(Family.DECISION, key)
            batch.delete(Family.DECISION, layout.decision(id_of_decision(data)))
        for key, data in self._rows(Family.WAL, start, end):
            batch.delete(Family.WAL, key)
            idem_key = _decoded("WAL record", data, _Keyed).idem_key
            entry = self.ledger(project, idem_key)
            if entry is not None and entry.seq <= removal.upto:  # else it was used again after LEDGER_PRUNED
                batch.delete(Family.LEDGER, layout.named(project, idem_key))
        for key, _ in self._rows(Family.SUBMISSION, start, end):
            batch.delete(Family.SUBMISSION, key)

    def _erase(self, batch: Batch, removal: Removal, index: int) -> None:
        """Delete all records of a project, however many they are. The rows that lead from the id of a Decision Record
        to its number stay: finding them would take too long, and they have no text."""
        for family in (Family.WAL, Family.DECISION, Family.SUBMISSION, Family.LEDGER):
            batch.delete_range(family, *layout.under(removal.project))
        for key, data in self._rows(Family.OUTBOX, *layout.all_passed_over()):
            if _decoded("record passed over", data, PassedOverItem).project == removal.project:
                batch.delete(Family.OUTBOX, key)
        _put(batch, Family.META, layout.ERASED, canonical.encode(index))
        self.erased_at = index

    def _put_delivered(self, batch: Batch, outbox: str, project: str, seq: int) -> None:
        """Record a delivery, but never lower the number: a later leader may not know what an earlier one delivered."""
        if seq > self.delivered(outbox, project):
            _put(batch, Family.OUTBOX, layout.delivered(outbox, project), layout.number(seq))

    def mark_diverged(self, divergence: Divergence) -> None:
        """Record, synced, that this state is wrong. Only replacing it with another node's state removes the mark."""
        batch = Batch()
        _put(batch, Family.META, layout.DIVERGED, canonical.encode(divergence))
        self.kv.write(batch, sync=True)
        self.divergence = divergence

    def _put_checkpoint(self, batch: Batch, found: Checkpoint) -> None:
        """Keep the newest agreement. It ends a disagreement that is not newer."""
        if self.checkpoint is not None and found.at <= self.checkpoint.at:
            return
        if not found.cluster_hash:
            self.halt = found
            _put(batch, Family.META, layout.HALT, canonical.encode(found))
            return
        self.checkpoint = found
        _put(batch, Family.META, layout.CHECKPOINT, canonical.encode(found))
        if self.halt is not None and self.halt.at <= found.at:
            self.halt = None
            batch.delete(Family.META, layout.HALT)

    def reject(self, refused: Refused, at_us: int, signer: str = "") -> None:
        """Record a refusal for operators, on this node only and outside every hash.

        The oldest are dropped beyond ``REJECTIONS_KEPT``. ``at_us`` is this node's wall clock in microseconds,
        ``signer`` a canonical principal. For an erased project, nothing that the caller has written is stored: an
        agent that keeps trying would bring the erased text back.
        """
        if self.erased_at and self.erasure(refused.project) is not None:
            reasons = ("the project is erased, so no details are kept",)
            refused = Refused(refused.code, reasons, refused.project, refused.transition)
        document = msgspec.to_builtins(refused)
        del document["type"]
        batch = Batch()
        note = canonical.encode({"at": at_us, "signer": signer, **document})
        _put(batch, Family.REJECTION, layout.number(self._refusals), note)
        if self._refusals >= REJECTIONS_KEPT:
            batch.delete(Family.REJECTION, layout.number(self._refusals - REJECTIONS_KEPT))
        self.kv.write(batch, sync=False)
        self._refusals += 1

    def forget_refusals(self) -> None:
        """Delete all recorded refusals. One that names no project may quote any of them."""
        batch = Batch()
        batch.delete_range(Family.REJECTION, b"", layout.number(self._refusals + 1))
        self.kv.write(batch, sync=False)

    def keep_snapshot(self, index: int, manifest: bytes, *, oldest: int) -> None:
        """Store the manifest of the snapshot that is about to be taken, and remove those below ``oldest``."""
        batch = Batch()
        _put(batch, Family.SNAPSHOT, layout.number(index), manifest)
        batch.delete_range(Family.SNAPSHOT, layout.number(0), layout.number(oldest))
        self.kv.write(batch, sync=False)

    # --- for the machine ----------------------------------------------------------------------------------------------

    def position(self) -> Position:
        """The last applied entry."""
        return self._position

    def projects(self) -> Iterator[tuple[str, HeadSummary]]:
        """All projects in the order of their ids, with the hashes from their head rows."""
        for key, data in self._rows(Family.HEAD):
            head = _decoded("head row", data, dict[str, Any])
            yield key.decode(), HeadSummary(head["state_hash"], head["wal_head"], head["ledger_digest"])

    def first_records(self) -> Iterator[bytes]:
        """The first WAL record of every project that has one, or else its ``FirstRecord``, in the order of the
        projects' ids."""
        for key, _ in self.kv.iterate(Family.HEAD):
            data = self.record(key.decode(), 1) or self._get(Family.WAL, layout.first_signer(key.decode()))
            if data is not None:
                yield data

    def project(self, project_id: str) -> Project | None:
        """A project, checked against its head row; None if it does not exist.

        Raises:
            Corrupt: its rows are damaged, or their hash differs from the one in the head row.
        """
        rows = self.rows(project_id)
        if not rows:
            return None
        with _decoding(project_id):
            return _checked(state.project_from_rows(project_id, rows), rows[0][1])

    def rows(self, project_id: str) -> list[tuple[tuple[str, ...], bytes]]:
        """The rows of a project, the head row first; none if it does not exist.

        Raises:
            Corrupt: one fails its checksum, or the head row is missing.
        """
        rows = [(layout.path_of(key), data) for key, data in self._rows(Family.PROJECT, *layout.under(project_id))]
        head = self._get(Family.HEAD, layout.named(project_id))
        if head is None:
            if rows:
                raise Corrupt(f"project {project_id} has lost its head row")
            return []
        return [((project_id,), head), *rows]

    def verify_project(self, project_id: str) -> Iterator[None]:
        """Read and hash a project again, in small steps: one for each ``yield``.

        Entries applied meanwhile do not matter: the project is read as it was at the first step.

        Raises:
            Corrupt: as ``project``.
        """
        found = self._rows(Family.PROJECT, *layout.under(project_id))
        first = next(found, None)  # start the iteration now, so that it and the head read next show the same moment
        head = self._get(Family.HEAD, layout.named(project_id))
        if head is None:
            return
        rows = ((layout.path_of(key), data) for key, data in chain([] if first is None else [first], found))
        with _decoding(project_id):
            project = yield from state.project_in_steps(project_id, chain([((project_id,), head)], rows))
            _checked(project, head)

    def head(self, project_id: str) -> Head | None:
        """The state hash and the ends of the chains of a project, from its head row."""
        found = self._get(Family.HEAD, layout.named(project_id))
        return None if found is None else _decoded("head row", found, Head)

    def ledger(self, project_id: str, idem_key: str) -> LedgerEntry | None:
        """What an idempotency key was used for, or None."""
        found = self._get(Family.LEDGER, layout.named(project_id, idem_key))
        return None if found is None else idempotency.decode(found)

    def facts(self) -> Iterator[Known]:
        """The newest fact of each kind and subject."""
        for _, data in self._rows(Family.REGISTRY):
            yield _decoded("fact", data, Known)

    def fact(self, key: bytes) -> bytes | None:
        """The stored bytes of a fact, by its key in the family."""
        return self._get(Family.REGISTRY, key)

    # --- records ------------------------------------------------------------------------------------------------------

    def removed(self, project_id: str) -> RemovedRecords | None:
        """Up to where a project's records are removed; None while it has them all. It reads only one row."""
        return self.retention(project_id).removed or None

    def erasure(self, project_id: str) -> Erasure | None:
        """Who has erased a project, and when; None if nobody has. It reads only one row."""
        return self.retention(project_id).erasure or None

    def retention(self, project_id: str) -> Retention:
        """A project's own period, and what has left it. It reads only one row."""
        found = self._get(*layout.row((project_id, "retention")))
        return Retention() if found is None else _decoded("retention", found, Retention)

    def first_seq(self, project_id: str) -> int:
        """The sequence number of a project's oldest record that is not removed."""
        removed = self.removed(project_id)
        return removed.seq + 1 if removed else 1

    def record(self, project_id: str, seq: int) -> bytes | None:
        """A project's n-th WAL record, in the bytes that were hashed, or None."""
        return self._get(Family.WAL, layout.record(project_id, seq))

    def wal(self, project_id: str, from_seq: int, limit: int) -> Iterator[bytes]:
        """Up to ``limit`` WAL records of a project, starting at a sequence number, or after the removed ones."""
        return islice(self._records(Family.WAL, project_id, from_seq), limit)

    def decision(self, dr_id: str) -> bytes | None:
        """The Decision Record with this id, or None."""
        place = self._get(Family.DECISION, layout.decision(dr_id))
        return None if place is None else self._get(Family.DECISION, place)

    def decision_at(self, project_id: str, seq: int) -> bytes | None:
        """The Decision Record that belongs to a project's n-th WAL record, or None."""
        return self._get(Family.DECISION, layout.record(project_id, seq))

    def decisions(self, project_id: str, from_seq: int, limit: int) -> Iterator[bytes]:
        """Up to ``limit`` Decision Records of a project, starting at a sequence number, or after the removed ones."""
        return islice(self._records(Family.DECISION, project_id, from_seq), limit)

    def submission(self, project_id: str, seq: int) -> bytes | None:
        """The submission record that belongs to a project's n-th WAL record, or None."""
        return self._get(Family.SUBMISSION, layout.record(project_id, seq))

    def submissions(self, project_id: str, after: int) -> Iterator[tuple[int, bytes]]:
        """The submission records of a project after a sequence number, each with its own number."""
        start, end = layout.record(project_id, after + 1), layout.under(project_id)[1]
        for key, data in self._rows(Family.SUBMISSION, start, end):
            yield layout.record_of(key)[1], data

    def delivered(self, outbox: str, project_id: str) -> int:
        """The sequence number up to which an outbox has delivered a project's records; 0 before the first."""
        found = self._get(Family.OUTBOX, layout.delivered(outbox, project_id))
        return 0 if found is None else layout.number_of(found)

    def passed_over(self, outbox: str) -> Iterator[PassedOverItem]:
        """The records that an outbox passed over on an admin's request, by project and sequence number."""
        for _, data in self._rows(Family.OUTBOX, *layout.passed_over_by(outbox)):
            yield _decoded("record passed over", data, PassedOverItem)

    def rejections(self, project_id: str | None, signer: str | None) -> Iterator[list[bytes]]:
        """This node's refusals, newest first. None matches every project or signer.

        Each step searches ``REJECTIONS_A_SLICE`` of them and yields the matches, perhaps none, so that a long search
        does not block other requests.
        """
        below = self._refusals
        while rows := list(
            islice(self._rows(Family.REJECTION, end=layout.number(below), reverse=True), REJECTIONS_A_SLICE)
        ):
            below = layout.number_of(rows[-1][0])
            yield [note for _, note in rows if _concerns(note, project_id, signer)]

    # --- beside the state ---------------------------------------------------------------------------------------------

    @property
    def last_hlc(self) -> HLC:
        """The greatest HLC any project has applied."""
        return self._last_hlc

    def meta(self, name: str) -> bytes | None:
        """A document that was given to ``create``, or None."""
        return self._get(Family.META, name.encode())

    def manifest(self, index: int) -> bytes | None:
        """The manifest stored for the snapshot at ``index``, or None."""
        return self._get(Family.SNAPSHOT, layout.number(index))

    def _records(self, family: Family, project_id: str, from_seq: int) -> Iterator[bytes]:
        first = max(from_seq, self.first_seq(project_id))  # RocksDB would visit each deleted row before it
        start, end = layout.record(project_id, first), layout.under(project_id)[1]
        return (data for _, data in self._rows(family, start, end))

    def _rows(
        self, family: Family, start: bytes = b"", end: bytes | None = None, reverse: bool = False
    ) -> Iterator[tuple[bytes, bytes]]:
        """The keys in this range with their data. Each row is checked when it is reached."""
        return ((key, opened(family, key, row)) for key, row in self.kv.iterate(family, start, end, reverse))

    def _get(self, family: Family, key: bytes) -> bytes | None:
        value = self.kv.get(family, key)
        return None if value is None else opened(family, key, value)

    def _document(self, key: bytes, kind: type[T]) -> T | None:
        data = self._get(Family.META, key)
        return None if data is None else _decoded(key.decode(), data, kind)

    def _read_applied(self) -> tuple[Position, HLC]:
        raw = self._get(Family.META, layout.APPLIED)
        if raw is None:
            raise Corrupt("the store holds no state: it was never created, or it has lost its position")
        index, term, stamp_us, ms, counter = _APPLIED.unpack(raw)
        return Position(index, term, stamp_us), HLC(ms, counter)


def id_of_decision(data: bytes) -> str:
    """The id in a stored Decision Record. Raises Corrupt if it does not decode."""
    return _decoded("decision record", data, _Decided).dr_id


def _put_rows(batch: Batch, rows: Iterable[Row]) -> None:
    for path, data in rows:
        family, key = layout.row(path)
        if data is None:
            batch.delete(family, key)
        else:
            _put(batch, family, key, data)


def _put_records(batch: Batch, applied: Applied) -> None:
    """Store the entry's records and keys, except those that it has removed itself."""
    removed = {removal.project: removal.upto for removal in applied.removals}
    for project_id, idem_key, entry in applied.ledger:
        if entry.seq > removed.get(project_id, 0):
            _put(batch, Family.LEDGER, layout.named(project_id, idem_key), idempotency.encode(entry))
    for (record, data), (decided, decided_data) in zip(applied.records, applied.decisions, strict=True):
        if record.seq > removed.get(record.project, 0):
            place = _place(record)
            _put(batch, Family.WAL, place, data)
            _put(batch, Family.DECISION, place, decided_data)
            _put(batch, Family.DECISION, layout.decision(decided.dr_id), place)
    for seq, submitted in applied.submissions:
        if seq > removed.get(submitted.project, 0):
            _put(batch, Family.SUBMISSION, layout.record(submitted.project, seq), submission.encode(submitted))


def _place(record: WalRecord) -> bytes:
    return layout.record(record.project, record.seq)


def _pack_applied(position: Position, last_hlc: HLC) -> bytes:
    return _APPLIED.pack(position.index, position.term, position.stamp_us, last_hlc.ms, last_hlc.counter)


@contextmanager
def _decoding(project_id: str) -> Iterator[None]:
    try:
        yield
    except (KeyError, TypeError, *UNDECODABLE) as error:
        raise Corrupt(f"project {project_id} does not decode: {error!r}") from None


def _checked(project: Project, head_row: bytes) -> Project:
    claimed = state.stored_head(head_row).state_hash
    if project.state_hash != claimed:
        raise Corrupt(f"project {project.id} hashes to {project.state_hash}, its head row says {claimed}")
    return project


def _concerns(note: bytes, project_id: str | None, signer: str | None) -> bool:
    refused = _decoded("refusal", note, _Noted)
    return project_id in (None, refused.project) and signer in (None, refused.signer)


def _decoded(what: str, data: bytes, kind: type[T]) -> T:
    try:
        return msgspec.json.decode(data, type=kind)
    except UNDECODABLE as error:
        raise Corrupt(f"{what} does not decode: {error}") from None


def _put(batch: Batch, family: Family, key: bytes, value: bytes) -> None:
    batch.put(family, key, _checksum(key, value) + value)


def opened(family: Family, key: bytes, row: bytes) -> bytes:
    """A row without its checksum.

    Raises:
        Corrupt: the checksum does not match the content; the text names both checksums.
    """
    value, expected = row[_CRC_BYTES:], _checksum(key, row[_CRC_BYTES:])
    if row[:_CRC_BYTES] != expected:
        raise Corrupt(
            f"a row of {family.value} fails its checksum: {key!r} "
            f"has {row[:_CRC_BYTES].hex()}, its content {expected.hex()}"
        )
    return value


def _checksum(key: bytes, value: bytes) -> bytes:
    return zlib.crc32(value, zlib.crc32(key)).to_bytes(_CRC_BYTES)
