"""The store returns what the machine wrote. After a crash it holds a consistent state, and it never returns a damaged
row."""

from random import Random
from typing import Any

import msgspec
import pytest

from cluster.runtime import exits
from cluster.runtime.randomness import SeededEntropy
from cluster.storage import layout, store
from cluster.storage.kv import ColumnFamily, DeleteOperation, KeyValue, KeyValueBatch, MemoryKeyValue, PutOperation
from cluster.storage.store import Store
from swoosh import submission
from swoosh.entry import Note, OutboxDeliveredItem, OutboxSkippedItem, decode_entry
from swoosh.errors import CorruptDataError
from swoosh.hlc import HLC
from swoosh.machine import Applied, Machine, Position
from swoosh.outcome import Code, Refused
from tests.helpers.node.store_history import create, dump, history, overwrite, recorded


def everything(machine: Machine) -> dict[str, object]:
    return {project_id: machine.project(project_id) for project_id in machine.project_ids()}


# --- what goes in comes out -------------------------------------------------------------------------------------------


def test_a_machine_on_a_reopened_store_has_the_same_state(kv: KeyValue) -> None:
    told = history()
    writer = told.machine(create(kv))
    for entry, expected in zip(told.entries, told.hashes, strict=True):
        applied = writer.apply(*entry)
        Store(kv).commit_applied_entry(applied)
        assert writer.cluster_hash == expected
    reader = told.machine(Store(kv))
    assert (reader.position, reader.cluster_hash) == (writer.position, writer.cluster_hash)
    assert everything(reader) == everything(writer)
    assert reader.registry.facts.entries.root == writer.registry.facts.entries.root


def test_a_commit_that_was_prepared_in_steps_stores_the_same(kv, monkeypatch):
    monkeypatch.setattr(store, "ROWS_PER_STEP", 2)
    told = history()
    prepared = create(kv)
    writer = told.machine(prepared)
    steps = 0
    for number, entry in enumerate(told.entries[:40]):
        applied = writer.apply(*entry)
        before = dump(kv)
        discarded = applied._replace(rows=((("discarded",), b"row"),) * 3)
        steps += len(list(prepared.prepare_commit_in_steps(applied if number % 4 else discarded)))
        assert dump(kv) == before
        prepared.commit_applied_entry(applied)
    plain = create(MemoryKeyValue())
    other = told.machine(plain)
    for entry in told.entries[:40]:
        plain.commit_applied_entry(other.apply(*entry))
    assert steps > 40 and dump(kv) == dump(plain.kv)


def test_records_are_read_by_project_and_sequence_number(kv: KeyValue) -> None:
    held = recorded(kv)
    told = history()
    written = [data for a in told.applied for record, data in a.records if record.project == "apollo"]
    assert list(held.wal("apollo", 1, 1_000)) == written
    assert list(held.wal("apollo", 5, 3)) == written[4:7]
    assert list(held.wal("apollo", len(written) + 1, 10)) == []
    derived = [data for a in told.applied for dr, data in a.decisions if dr.project == "apollo"]
    assert list(held.iterate_decision_records("apollo", 1, 1_000)) == derived
    first = told.applied[1].decisions or next(a.decisions for a in told.applied if a.decisions)
    assert held.read_decision_by_id(first[0][0].dr_id) == first[0][1]
    assert held.read_decision_by_id("sha256-" + "0" * 64) is None


def test_a_project_whose_id_begins_another_id_is_not_mixed_with_it(kv: KeyValue) -> None:
    """`gemini` and `gemini-2` share a prefix; their rows must not."""
    held = recorded(kv)
    told = history()
    gemini = told.machine(held).project("gemini")
    assert gemini is not None
    path = ("gemini-2", "meta")
    row = b"a stranger's row"
    batch = KeyValueBatch()
    store._put_with_checksum(batch, *layout.build_row_key(path), row)
    kv.write(batch, sync=False)
    assert held.project("gemini") == gemini


def test_a_submission_is_kept_beside_the_decision_that_accepted_it(kv: KeyValue) -> None:
    held = recorded(kv)
    told = history()
    written = [(seq, submission.encode(each)) for a in told.applied for seq, each in a.submissions]
    assert written, "the history hands nothing over"
    assert list(held.iterate_submission_records("apollo", 0)) == written
    assert list(held.iterate_submission_records("apollo", written[0][0])) == written[1:]
    for seq, data in written:
        found = msgspec.json.decode(data, type=submission.SlurpSubmissionRecord)
        decided = held.read_decision_by_id(found.decision)
        assert decided is not None
        assert next(held.iterate_decision_records("apollo", seq, 1)) == decided


def noting(held: Store, *notes: Note) -> None:
    """An entry that carries notes and nothing else."""
    at = held.position()
    held.commit_applied_entry(Applied(Position(at.index + 1, at.term, at.stamp_us + 1), notes=notes))


def test_the_progress_of_an_outbox_is_stored_by_project_and_never_goes_back(kv: KeyValue) -> None:
    held = recorded(kv)
    assert held.read_delivered_seq("bubble", "apollo") == 0
    noting(
        held,
        OutboxDeliveredItem("bubble", (("apollo", 7), ("gemini", 2))),
        OutboxDeliveredItem("slurp", (("apollo", 3),)),
    )
    noting(held, OutboxDeliveredItem("bubble", (("apollo", 5), ("gemini", 3))))
    for reader in (held, Store(kv)):
        assert [reader.read_delivered_seq("bubble", name) for name in ("apollo", "gemini", "gemini-2")] == [7, 3, 0]
        assert reader.read_delivered_seq("slurp", "apollo") == 3


def test_skipped_records_are_stored_with_the_admin_who_decided(kv: KeyValue) -> None:
    held = recorded(kv)
    left_out = OutboxSkippedItem("bubble", "apollo", 256, "ed25519:root", "400: too long")
    noting(held, left_out)
    assert list(Store(kv).iterate_skipped_records("bubble")) == [left_out]
    assert list(Store(kv).iterate_skipped_records("slurp")) == []
    assert held.read_delivered_seq("bubble", "apollo") == 256


def test_the_newest_hlc_covers_all_projects(kv: KeyValue) -> None:
    held = recorded(kv)
    told = history()
    stamps = [HLC.parse(record.hlc) for applied in told.applied for record, _ in applied.records]
    assert held.last_hlc == max(stamps) == Store(kv).last_hlc


def test_a_state_is_created_once(kv: KeyValue) -> None:
    with pytest.raises(CorruptDataError, match="holds no state"):
        Store(kv)
    create(kv)
    with pytest.raises(exits.FatalExit, match="DAMAGED"):
        create(kv)


@pytest.mark.parametrize("offset", [0, 2], ids=["again", "with a gap"])
def test_an_entry_out_of_order_stops_the_node(kv: KeyValue, offset: int) -> None:
    held = recorded(kv, upto=10)
    with pytest.raises(exits.FatalExit, match="BUG"):
        held.commit_applied_entry(history().applied[9 + offset])


# --- crashes ----------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("seed", range(25))
def test_after_any_crash_the_log_gives_the_same_bytes(seed: int) -> None:
    """The machine loses power at random points, restarts, and continues after its applied index."""
    told = history()
    rng = Random(seed)
    entropy = SeededEntropy(seed)
    untouched = MemoryKeyValue()
    twin = MemoryKeyValue()
    recorded(untouched)
    recorded_log_only = create(twin)
    machine = told.machine(recorded_log_only)
    held = recorded_log_only
    crashes = 0
    while held.position().index < len(told.entries):
        held.commit_applied_entry(machine.apply(*told.entries[held.position().index]))
        if rng.random() < 0.05:
            kv_write_barrier(twin)
        if rng.random() < 0.05 and crashes < 6:
            before = held.position().index
            twin.simulate_power_cut(entropy.random())
            held = Store(twin)
            crashes = crashes + 1
            machine = told.machine(held)
            index = held.position().index
            assert index <= before
            if index:
                assert machine.cluster_hash == told.hashes[index - 1], f"seed {seed}: not the state after {index}"
    assert dump(twin) == dump(untouched), f"seed {seed}, {crashes} crashes"


def kv_write_barrier(kv: KeyValue) -> None:
    """What the journal's next sync does for the state: everything before it is durable."""
    kv.write(KeyValueBatch(), sync=True)


# --- damage -----------------------------------------------------------------------------------------------------------


def test_a_missing_row_is_found_by_the_state_hash() -> None:
    """The exception is a region with only default values, which is the same without its row."""
    kv = MemoryKeyValue()
    held = recorded(kv)
    whole = held.project("apollo")
    rows = list(kv.iterate(ColumnFamily.PROJECT, *layout.build_prefix_range("apollo")))
    found = 0
    for key, value in rows:
        overwrite(kv, DeleteOperation(ColumnFamily.PROJECT, key))
        try:
            assert held.project("apollo") == whole, f"{key!r} was missed"
        except CorruptDataError:
            found += 1
        overwrite(kv, PutOperation(ColumnFamily.PROJECT, key, value))
    assert held.project("apollo") == whole
    assert found > len(rows) // 2


def test_a_row_copied_from_another_key_is_refused() -> None:
    """Every row is whole, but one lies where another belongs."""
    kv = MemoryKeyValue()
    held = recorded(kv)
    (_, other), (here, _) = list(kv.iterate(ColumnFamily.LEDGER))[:2]
    overwrite(kv, PutOperation(ColumnFamily.LEDGER, here, other))
    project_id, idem_key = layout.decode_row_path(here)
    with pytest.raises(CorruptDataError, match="ledger"):
        held.ledger(project_id, idem_key)


def test_a_project_without_its_head_row_is_damaged_and_not_missing() -> None:
    kv = MemoryKeyValue()
    held = recorded(kv)
    overwrite(kv, DeleteOperation(ColumnFamily.HEAD, layout.join_key_parts("apollo")))
    with pytest.raises(CorruptDataError, match="head row"):
        held.project("apollo")


def test_damage_found_by_apply_is_raised_and_not_returned_as_a_refusal() -> None:
    """A refusal only on the damaged node would be a divergence that no check notices."""
    told = history()
    kv = MemoryKeyValue()
    upto = next(
        i for i, a in enumerate(told.applied) if any(r.project == "apollo" and r.seq == 3 for r, _ in a.records)
    )
    machine = told.machine(recorded(kv, upto=upto))
    data = told.entries[upto][2]
    assert data is not None
    assert decode_entry(data).items
    overwrite(kv, PutOperation(ColumnFamily.HEAD, layout.join_key_parts("apollo"), b"0000{}"))
    with pytest.raises(CorruptDataError):
        machine.apply(*told.entries[upto])


# --- refusals ---------------------------------------------------------------------------------------------------------


def noted(held: Store, project: str | None = None, signer: str | None = None) -> list[dict[str, Any]]:
    return [msgspec.json.decode(note) for notes in held.search_refusals(project, signer) for note in notes]


def test_refusals_are_found_by_project_and_signer_newest_first(kv: KeyValue) -> None:
    held = create(kv)
    for number, (project, signer) in enumerate([("a", "x"), ("b", "x"), ("a", "y"), ("a", "x")]):
        held.record_refusal(Refused(Code.WRONG_PHASE, (f"reason {number}",), project), number, signer)
    found = noted(held, "a", "x")
    assert [note["reasons"] for note in found] == [["reason 3"], ["reason 0"]]
    assert found[0]["code"] == "WRONG_PHASE"
    assert found[0]["at"] == 3
    assert len(noted(held)) == 4
    assert len(noted(held, "a")) == 3


def test_a_search_in_the_refusals_is_done_in_slices(kv: KeyValue, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(store, "REFUSALS_PER_SEARCH_STEP", 3)
    held = create(kv)
    for number in range(7):
        held.record_refusal(Refused(Code.WRONG_PHASE, (str(number),), "a"), number)
    assert list(held.search_refusals("b", None)) == [[], [], []]
    assert [len(notes) for notes in held.search_refusals("a", None)] == [3, 3, 1]
    search = held.search_refusals("a", None)
    next(search)
    held.record_refusal(Refused(Code.WRONG_PHASE, ("meanwhile",), "a"), 7)
    later = [msgspec.json.decode(note)["at"] for notes in search for note in notes]
    assert later == [3, 2, 1, 0], "none twice, none left out"


def test_the_number_of_stored_refusals_is_limited_even_after_a_restart(
    kv: KeyValue, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(store, "STORED_REFUSALS_MAX", 5)
    held = create(kv)
    for number in range(12):
        held = Store(kv) if number == 7 else held
        held.record_refusal(Refused(Code.WRONG_PHASE, (str(number),)), number)
    kept = [note["at"] for note in noted(held)]
    assert kept == [11, 10, 9, 8, 7]


def test_refusals_change_no_hash(kv: KeyValue) -> None:
    held = recorded(kv)
    held.record_refusal(Refused(Code.WRONG_PHASE, ("no",), "apollo"), 1)
    assert history().machine(Store(kv)).cluster_hash == history().hashes[-1]


# --- keys -------------------------------------------------------------------------------------------------------------


def test_keys_are_unique_and_sort_like_their_parts() -> None:
    paths = [("a",), ("a", "council"), ("a", "execution", "tasks", "t\u00e9 1"), ("a-b", "meta"), ("b", "meta")]
    keys = [layout.build_row_key(path)[1] for path in paths]
    assert [layout.decode_row_path(key) for key in keys] == paths
    assert sorted(keys) == keys
    places = [("a", 1), ("a", 2), ("a", 256), ("a-b", 1), ("b", 70_000)]
    assert [layout.decode_record_key(layout.build_record_key(*place)) for place in places] == places
    assert sorted(layout.build_record_key(*place) for place in places) == [
        layout.build_record_key(*place) for place in places
    ]
    start, end = layout.build_skipped_records_range("bubble")
    assert (
        start
        < layout.build_skipped_record_key("bubble", "a", 2**63)
        < layout.build_skipped_record_key("bubble", "b", 0)
        < end
    )
    assert not start <= layout.build_skipped_record_key("slurp", "a", 1) < end
    assert not start <= layout.build_delivery_progress_key("bubble", "a") < end
