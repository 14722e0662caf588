"""Replays a log from the genesis or an earlier snapshot, and compares the result with what is stored.

The replayed records must equal the stored records byte for byte, and the cluster hashes must be equal too. An audit
also checks that every signer was registered when its entry was appended.
"""

from collections.abc import Iterator, Mapping

from cluster.integrity.checkpoints import is_hash_report_due
from cluster.integrity.stored import (
    IntegrityFinding,
    StoreUnderCheck,
    decode_json_object,
    format_truncated_value,
    read_log,
)
from cluster.storage.history import HistoryEntry
from cluster.storage.store import Store
from swoosh import entry as log_entry
from swoosh import submission
from swoosh.catalog import SharedRegistry
from swoosh.entry import NOTE_TYPES, CheckpointItem, ProposalItem, list_item_signers
from swoosh.errors import DECODE_ERRORS, CorruptDataError
from swoosh.machine import Applied, StateSource
from swoosh.outcome import Refused


def find_replay_differences(
    subject: StoreUnderCheck, base: StateSource | None, *, audited: bool = False
) -> list[IntegrityFinding]:
    """Replay the log from ``base`` or from the genesis, and return the first difference from the store.

    With ``audited``, also return a finding for each signer that was not registered.

    Raises:
        CorruptDataError: the base is damaged, or entries after it are missing.
        ChartError: this build lacks a chart that must judge an entry.
    """
    replay = subject.create_replay(base)
    stored = subject.create_machine()
    replayed_hashes: dict[int, str] = {}
    unregistered: list[IntegrityFinding] = []
    for entry in read_log(subject.store.kv, replay.machine.position.index + 1, stored.position.index):
        if audited:
            unregistered += _find_unregistered_signers(entry, replay.machine.registry)
        applied = replay.apply(*entry)
        different = _find_difference_from_store(subject.store, applied) or _find_checkpoint_mismatch(
            replayed_hashes, applied
        )
        if different is not None:
            return [*unregistered, different]
        if is_hash_report_due(applied):
            replayed_hashes[applied.position.index] = replay.machine.cluster_hash
    ends = [f"{machine.position} with {machine.cluster_hash}" for machine in (replay.machine, stored)]
    if ends[0] == ends[1]:
        return unregistered
    reason = f"replay ends at {ends[0]}, the store is at {ends[1]}"
    return [*unregistered, IntegrityFinding("replay", f"index {stored.position.index}", reason)]


def _find_unregistered_signers(entry: HistoryEntry, registry: SharedRegistry) -> Iterator[IntegrityFinding]:
    """Yield a finding for each signer in a log entry that was not registered, or was revoked, before that entry."""
    index, _, data = entry
    try:
        items = () if data is None else log_entry.decode_entry(data).items
        signers = [() if isinstance(item, NOTE_TYPES) else list_item_signers(item) for item in items]
    except (CorruptDataError, *DECODE_ERRORS):
        return  # verify_signatures reports this
    for number, (item, names) in enumerate(zip(items, signers, strict=True)):
        unsigned = isinstance(item, ProposalItem) and item.trusted
        for name in dict.fromkeys(names):
            identity = registry.cluster.identities.entries.get(name)
            if unsigned and identity is not None:
                reason = f"taken unsigned in the name of {name}, who is registered"
            elif not unsigned and (identity is None or identity.revoked):
                reason = f"{name} was {'revoked' if identity else 'not registered'} at this place in the log"
            else:
                continue
            yield IntegrityFinding("signature", f"index {index} item {number}", reason)


def _find_difference_from_store(store: Store, applied: Applied) -> IntegrityFinding | None:
    accepted = {(project_id, key) for project_id, key, _ in applied.ledger}
    for outcome in applied.outcomes:
        if isinstance(outcome, Refused) and (outcome.project, outcome.idem_key) not in accepted:
            entry = store.ledger(outcome.project, outcome.idem_key)
            if entry is not None and entry.index == applied.position.index:
                place = f"{outcome.project} seq {entry.seq}, index {entry.index}"
                reason = f"{outcome.code}: {'; '.join(outcome.reasons)}"
                return IntegrityFinding("replay", place, f"stored is that it was accepted, replay refuses it: {reason}")
    for (record, data), (decided, decided_data) in zip(applied.records, applied.decisions, strict=True):
        place = f"{record.project} seq {record.seq}, index {record.index}"
        stored_data = store.read_wal_record(record.project, record.seq)
        if stored_data is None and record.seq < store.read_first_stored_seq(record.project):
            continue  # the cluster hash at the end covers it
        if stored_data != data:
            return IntegrityFinding("replay", place, f"WAL record: {_describe_differences(stored_data, data)}")
        stored_data = store.read_decision_by_id(decided.dr_id)
        if stored_data != decided_data:
            return IntegrityFinding(
                "replay", place, f"Decision Record {decided.dr_id}: {_describe_differences(stored_data, decided_data)}"
            )
    for seq, submitted in applied.submissions:
        place = f"{submitted.project} seq {seq}"
        stored_data = store.read_submission_record(submitted.project, seq)
        data = submission.encode(submitted)
        if stored_data != data and seq >= store.read_first_stored_seq(submitted.project):
            return IntegrityFinding("replay", place, f"submission record: {_describe_differences(stored_data, data)}")
    return None


def _find_checkpoint_mismatch(replayed_hashes: Mapping[int, str], applied: Applied) -> IntegrityFinding | None:
    """Return a finding if a checkpoint in this entry names another cluster hash than the replay gave."""
    for note in applied.notes:
        if isinstance(note, CheckpointItem) and note.cluster_hash:
            replayed = replayed_hashes.get(note.at, note.cluster_hash)
            if replayed != note.cluster_hash:
                reason = f"{', '.join(note.nodes)} agreed on {note.cluster_hash}, replay gives {replayed}"
                return IntegrityFinding("replay", f"index {note.at}", reason)
    return None


def _describe_differences(stored_data: bytes | None, replayed_data: bytes) -> str:
    """Describe the fields in which a stored JSON object differs from the one that the replay gave."""
    if stored_data is None:
        return "replay gives one, none is stored"
    stored = decode_json_object(stored_data)
    replayed = decode_json_object(replayed_data)
    names = [name for name in sorted({*stored, *replayed}) if stored.get(name) != replayed.get(name)]
    texts = [
        f"{name} is {format_truncated_value(stored.get(name))}, "
        f"replay gives {format_truncated_value(replayed.get(name))}"
        for name in names
    ]
    return "; ".join(texts) or "the same members in other bytes"
