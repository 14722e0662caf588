"""An earlier state is the one that every node had, whatever is kept and wherever it begins."""

import sys
from itertools import pairwise
from pathlib import Path
from typing import Any

import msgspec
import pytest

from chaos.workload.solo import Solo
from cluster.integrity import earlier_state, keep_history
from cluster.integrity.earlier_state import PastStateQuery, ReconstructedState, StateNotKept
from cluster.integrity.keep_history import update_history
from cluster.node.look_back import PastStateReader
from cluster.runtime.clock import SystemClock
from cluster.storage import history as files
from cluster.storage import layout
from cluster.storage.history import DEFAULT_HISTORY_LIMITS, History, LogMark
from cluster.storage.kv import ColumnFamily, KeyValueBatch, MemoryKeyValue
from cluster.storage.store import Store
from swoosh import state
from swoosh.outcome import Accepted
from swoosh.proposal import CLUSTER
from tests.helpers.node.store_history import create, history, recorded
from tests.helpers.standins.full_disk import full_disk
from tests.integrity.earlier_states import LATER, Ledger, Node, after, ask, hash_in

LAST = len(history().entries)
PROJECTS = ("apollo", "gemini", CLUSTER)


@pytest.fixture(scope="module")
def ledger() -> Ledger:
    """That of a node that has applied the whole history."""
    return recorded(MemoryKeyValue()).ledger


def at(where: Path, project: str, index: int, stamp_us: int = LATER) -> PastStateQuery:
    return PastStateQuery(str(where), history().cluster_id, project, LogMark(index, stamp_us))


def kept_upto(where: Path, index: int) -> None:
    """Keep the entries up to an index, as a node does after a snapshot there."""
    kv = MemoryKeyValue()
    recorded(kv, index)
    update_history(where, DEFAULT_HISTORY_LIMITS, kv, None)


@pytest.fixture
def where(tmp_path: Path) -> Path:
    """A history that begins with the cluster."""
    History(tmp_path / "history").start_part(create(MemoryKeyValue()))
    return tmp_path / "history"


@pytest.mark.slow
@pytest.mark.parametrize("kept", [(), (30,), (30, LAST - 2)])
def test_every_project_is_shown_as_it_was_after_any_entry(where: Path, ledger: Ledger, kept: tuple[int, ...]) -> None:
    for index in kept:
        kept_upto(where, index)
    newer = history().entries[max(kept, default=0) :]
    for entry in [*range(0, LAST, 9), LAST]:
        for project in PROJECTS:
            expected = after(entry).get(project)
            found = hash_in(ask(at(where, project, entry), newer, ledger))
            assert expected in (found, None), f"{project} after entry {entry}"
            assert found is None or project == CLUSTER or expected is not None, f"{project} after entry {entry}"


def test_each_step_names_who_proposed_it_and_what_it_changed(where: Path, ledger: Ledger) -> None:
    kept_upto(where, LAST)
    records = [record for applied in history().applied for record, _ in applied.records if record.project == "apollo"]
    first, last = records[3].index, records[9].index
    question = msgspec.structs.replace(at(where, "apollo", last), since=LogMark(first, LATER), steps_max=100)
    answer = ask(question, [], ledger)
    assert isinstance(answer, ReconstructedState)
    assert [(step.seq, step.transition, step.signer) for step in answer.steps] == [
        (record.seq, record.transition_name, record.signer) for record in records if first < record.index <= last
    ]
    assert all(any(change.path == "HLCLast.HLC" for change in step.changes) for step in answer.steps)
    page = ask(msgspec.structs.replace(question, steps_max=2), [], ledger)
    assert isinstance(page, ReconstructedState) and page.steps == answer.steps[: len(page.steps)]
    assert len(page.steps) >= 2 and page.at.index == page.steps[-1].index


def test_a_time_stands_for_the_last_entry_up_to_it(where: Path, ledger: Ledger) -> None:
    kept_upto(where, LAST)
    entry = next(applied for applied in history().applied[20:] if applied.records)
    answer = ask(at(where, "apollo", LAST, entry.position.stamp_us), [], ledger)
    assert isinstance(answer, ReconstructedState) and answer.at.stamp_us == entry.position.stamp_us
    assert hash_in(answer) == after(entry.position.index)["apollo"]


def test_a_repeated_key_in_a_batch_is_known_from_the_ledger(tmp_path: Path) -> None:
    """The first operation of a batch was done before, so only the second changes something."""
    solo = Solo(history().chart)
    solo.project = "atlas"
    for transition, inputs, key in (("PROJECT_CREATED", {"brief": "b"}, "a"), ("CONTROL_PAUSED", {"reason": "r"}, "b")):
        assert isinstance(solo.propose(transition, inputs, key=key), Accepted)
    assert isinstance(solo.propose("CONTROL_RESUMED", {"reason": "r"}, signer="op"), Accepted)
    projects = [project for name in solo.machine.project_ids() if (project := solo.machine.project(name))]
    rows = [row for project in projects for row in state.iter_changed_rows(None, project)]
    History(tmp_path).start_part(Store.create(MemoryKeyValue(), rows, solo.machine.position, {}))
    again, further = (solo.document("CONTROL_PAUSED", {"reason": "r"}, key=key) for key in "bc")
    repeated, done = solo.apply(solo.batch([again, further], "op")).outcomes
    assert isinstance(repeated, Accepted) and repeated.duplicate and isinstance(done, Accepted) and not done.duplicate
    question = PastStateQuery(str(tmp_path), solo.machine.cluster_id, "atlas", LogMark(done.index, LATER))
    assert hash_in(ask(question, list(solo.log[-1:]), solo.source.ledger)) == done.state_post_hash


def test_missing_entries_are_named(where: Path, ledger: Ledger) -> None:
    answer = ask(at(where, "apollo", 40), history().entries[30:], ledger)
    assert answer == StateNotKept("entry 1 is not kept")


def test_a_node_that_fetched_a_snapshot_begins_anew_and_keeps_the_rest(where: Path, ledger: Ledger) -> None:
    """Its log begins at entry 40; entries 21 to 39 were never here."""
    kept_upto(where, 20)
    kv = MemoryKeyValue()
    store = recorded(kv, 50)
    batch = KeyValueBatch()
    batch.delete_range(ColumnFamily.LOG, layout.encode_number_key(0), layout.encode_number_key(40))
    kv.write(batch, sync=True)
    update_history(where, DEFAULT_HISTORY_LIMITS, kv, None)
    assert [(part.begin.index, part.end_position.index) for part in History(where).list_parts()] == [(0, 20), (50, 50)]
    assert store.position().index == 50
    assert hash_in(ask(at(where, "apollo", 20), [], ledger)) == after(20)["apollo"]
    assert hash_in(ask(at(where, "apollo", 55), history().entries[50:], ledger)) == after(55)["apollo"]
    assert ask(at(where, "apollo", 30), [], ledger) == StateNotKept("entry 21 is not kept")


def test_a_node_of_an_earlier_release_begins_with_its_last_snapshot(tmp_path: Path, ledger: Ledger) -> None:
    base = MemoryKeyValue()
    target = MemoryKeyValue()
    recorded(base, 20)
    recorded(target, 50)
    update_history(tmp_path / "history", DEFAULT_HISTORY_LIMITS, target, base)
    [part] = History(tmp_path / "history").list_parts()
    assert (part.begin.index, part.end_position.index) == (20, 50)
    assert hash_in(ask(at(tmp_path / "history", "apollo", 33), [], ledger)) == after(33)["apollo"]
    assert ask(at(tmp_path / "history", "apollo", 19), [], ledger) == StateNotKept("it is older than what is kept")


def test_entries_that_move_from_the_log_into_the_history_meanwhile_are_found(where: Path, ledger: Ledger) -> None:
    class Compacting(Node):
        def read_entries(self, index):
            if index == 11:
                kept_upto(where, 30)
                self.log = self.log[30:]
            return super().read_entries(index)

    node = Compacting(history().entries, ledger)
    assert (
        hash_in(earlier_state.reconstruct_past_state(at(where, "apollo", 40), node, history().chart))
        == after(40)["apollo"]
    )


def test_many_entries_go_into_several_files(where: Path, ledger: Ledger, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(keep_history, "FILE_ENTRY_BYTES", 4_000)
    kept_upto(where, 30)
    [part] = History(where).list_parts()
    positions = [LogMark(each.position.index, each.position.stamp_us) for each in history().applied]
    assert len(part.logs) > 2 and set(part.logs) <= set(positions)
    assert list(files.read_part_entries(part)) == history().entries[:30]


async def test_a_process_that_cannot_be_started_is_the_reason(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    unused: Any = None
    look_back = PastStateReader(History(tmp_path), history().genesis, create(MemoryKeyValue()), unused, SystemClock())
    monkeypatch.setattr(sys, "executable", str(tmp_path / "replaced"))
    answer = await look_back.read_past_state("apollo", LogMark(2, LATER), 1e9)
    assert isinstance(answer, StateNotKept) and "No such file" in answer.reason


def test_the_oldest_part_goes_first_and_the_newest_stays(where: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(files, "PART_BYTES_MIN", 0)
    for index in range(10, LAST, 10):
        kept_upto(where, index)
    parts = History(where).list_parts()
    assert len(parts) > 3 and all(one.end_position == following.begin for one, following in pairwise(parts))
    with History(where).prevent_pruning():
        History(where).prune_old_parts(0, 0)
        assert History(where).list_parts() == parts, "a backup reads them"
    History(where).prune_old_parts(sum(part.size for part in parts[-2:]), 0)
    assert History(where).list_parts() == parts[-2:]
    History(where).prune_old_parts(1 << 30, parts[-1].begin.stamp_us + 1)
    assert History(where).list_parts() == parts[-1:]
    History(where).prune_old_parts(0, 0)
    assert History(where).list_parts() == parts[-1:]


def test_what_a_killed_check_left_is_removed(where: Path) -> None:
    kept_upto(where, 10)
    before = sorted(where.rglob("*"))
    (where / "0-0" / "20-5.gz.draft").touch()
    for name in ("30-7/state.gz.draft", "9-3/10-4.gz"):  # a part that was begun, and one that was being removed
        (where / name).parent.mkdir()
        (where / name).touch()
    History(where).prune_old_parts(1 << 30, 0)
    assert sorted(where.rglob("*")) == before


def test_a_damaged_file_is_named(where: Path, ledger: Ledger) -> None:
    kept_upto(where, 30)
    log = max(where.glob("0-0/30-*"))
    log.write_bytes(log.read_bytes()[:-20])
    answer = ask(at(where, "apollo", 30), [], ledger)
    assert isinstance(answer, StateNotKept) and str(log) in answer.reason


def test_a_history_begins_only_once_it_leaves_the_reserve_free(tmp_path: Path) -> None:
    kv = MemoryKeyValue()
    create(kv)
    with pytest.raises(OSError, match="free_min_mib"):
        update_history(tmp_path, DEFAULT_HISTORY_LIMITS._replace(min_free_bytes=1 << 60), kv, None)
    assert not any(path.is_file() for path in tmp_path.rglob("*"))
    update_history(tmp_path, DEFAULT_HISTORY_LIMITS._replace(min_free_bytes=1), kv, None)
    assert len(History(tmp_path).list_parts()) == 1


def test_a_full_disk_leaves_what_was_kept(where: Path) -> None:
    kept_upto(where, 30)
    before = sorted(where.rglob("*"))
    with full_disk(), pytest.raises(OSError, match="large"):
        kept_upto(where, 50)
    assert sorted(where.rglob("*")) == before
    kept_upto(where, 60)
    assert History(where).list_parts()[-1].end_position.index == 60
