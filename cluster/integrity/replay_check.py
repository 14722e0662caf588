"""Replays a log from the genesis or an earlier snapshot, and compares the result with what is stored.

Records must be the same, byte for byte, and so must the cluster hash. In an audit, every signer must also have been
registered at that point in the log.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from cluster.integrity.checkpoints import is_due
from cluster.integrity.stored import Finding, Subject, fields_of, log, short
from cluster.storage.history import Entry
from cluster.storage.store import Store
from swoosh import entry as log_entry
from swoosh import submission
from swoosh.catalog import Registry
from swoosh.entry import NOTES, CheckpointItem, ProposalItem, signers_of
from swoosh.errors import UNDECODABLE, Corrupt
from swoosh.machine import Applied, Source
from swoosh.outcome import Refused


def differences(found: Subject, base: Source | None, *, audited: bool = False) -> list[Finding]:
    """The first difference between the store and a replay that begins with ``base``, or with the genesis. In an audit,
    also the signers that were not registered.

    Raises:
        Corrupt: the base is damaged, or entries after it are missing.
        ChartError: this build lacks a chart that must judge an entry.
    """
    replay, stored = found.replay(base), found.machine()
    noted: dict[int, str] = {}
    strangers: list[Finding] = []
    for entry in log(found.store.kv, replay.machine.position.index + 1, stored.position.index):
        if audited:
            strangers += _unregistered_signers(entry, replay.machine.registry)
        applied = replay.apply(*entry)
        different = _first_difference(found.store, applied) or _disagreement(noted, applied)
        if different is not None:
            return [*strangers, different]
        if is_due(applied):
            noted[applied.position.index] = replay.machine.cluster_hash
    ends = [f"{machine.position} with {machine.cluster_hash}" for machine in (replay.machine, stored)]
    if ends[0] == ends[1]:
        return strangers
    reason = f"replay ends at {ends[0]}, the store is at {ends[1]}"
    return [*strangers, Finding("replay", f"index {stored.position.index}", reason)]


def _unregistered_signers(entry: Entry, registry: Registry) -> Iterator[Finding]:
    """Signers of an entry's items that were not registered before that entry."""
    index, _, data = entry
    try:
        items = () if data is None else log_entry.decode(data).items
        signers = [() if isinstance(item, NOTES) else signers_of(item) for item in items]
    except (Corrupt, *UNDECODABLE):
        return  # verify_signatures reports this
    for number, (item, names) in enumerate(zip(items, signers, strict=True)):
        unsigned = isinstance(item, ProposalItem) and item.trusted
        for name in dict.fromkeys(names):
            held = registry.cluster.identities.entries.get(name)
            if unsigned and held is not None:
                reason = f"taken unsigned in the name of {name}, who is registered"
            elif not unsigned and (held is None or held.revoked):
                reason = f"{name} was {'revoked' if held else 'not registered'} at this place in the log"
            else:
                continue
            yield Finding("signature", f"index {index} item {number}", reason)


def _first_difference(store: Store, applied: Applied) -> Finding | None:
    accepted = {(project_id, key) for project_id, key, _ in applied.ledger}
    for outcome in applied.outcomes:
        if isinstance(outcome, Refused) and (outcome.project, outcome.idem_key) not in accepted:
            entry = store.ledger(outcome.project, outcome.idem_key)
            if entry is not None and entry.index == applied.position.index:
                place = f"{outcome.project} seq {entry.seq}, index {entry.index}"
                reason = f"{outcome.code}: {'; '.join(outcome.reasons)}"
                return Finding("replay", place, f"stored is that it was accepted, replay refuses it: {reason}")
    for (record, data), (decided, decided_data) in zip(applied.records, applied.decisions, strict=True):
        place = f"{record.project} seq {record.seq}, index {record.index}"
        kept = store.record(record.project, record.seq)
        if kept is None and record.seq < store.first_seq(record.project):
            continue  # the cluster hash at the end covers it
        if kept != data:
            return Finding("replay", place, f"WAL record: {_differing(kept, data)}")
        kept = store.decision(decided.dr_id)
        if kept != decided_data:
            return Finding("replay", place, f"Decision Record {decided.dr_id}: {_differing(kept, decided_data)}")
    for seq, submitted in applied.submissions:
        place = f"{submitted.project} seq {seq}"
        kept, data = store.submission(submitted.project, seq), submission.encode(submitted)
        if kept != data and seq >= store.first_seq(submitted.project):
            return Finding("replay", place, f"submission record: {_differing(kept, data)}")
    return None


def _disagreement(noted: Mapping[int, str], applied: Applied) -> Finding | None:
    """Where the nodes had agreed on another state than the replay gives."""
    for note in applied.notes:
        if isinstance(note, CheckpointItem) and note.cluster_hash:
            replayed = noted.get(note.at, note.cluster_hash)
            if replayed != note.cluster_hash:
                reason = f"{', '.join(note.nodes)} agreed on {note.cluster_hash}, replay gives {replayed}"
                return Finding("replay", f"index {note.at}", reason)
    return None


def _differing(kept: bytes | None, given: bytes) -> str:
    """The names of the members in which two canonical objects differ."""
    if kept is None:
        return "replay gives one, none is stored"
    stored, replayed = fields_of(kept), fields_of(given)
    names = [name for name in sorted({*stored, *replayed}) if stored.get(name) != replayed.get(name)]
    texts = [f"{name} is {short(stored.get(name))}, replay gives {short(replayed.get(name))}" for name in names]
    return "; ".join(texts) or "the same members in other bytes"
