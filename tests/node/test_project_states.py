"""The states that a node saves of busy projects shorten a replay, and never change its result."""

import shutil
from functools import cache

import pytest

from cluster.integrity.earlier_state import PastStateQuery, ReconstructedState, reconstruct_past_state
from cluster.node import project_states
from cluster.node.project_states import ProjectStateSaver
from cluster.runtime.threads import compute_at_once
from cluster.storage.history import History, LogMark
from cluster.storage.kv import MemoryKeyValue
from swoosh.proposal import CLUSTER
from tests.helpers.node.store_history import advance, create, history, recorded
from tests.helpers.node.stored_solo import StoredSolo
from tests.integrity.earlier_states import LATER, Node, after, hash_in

LAST = len(history().entries)


@pytest.fixture(autouse=True)
def _few_steps(monkeypatch):
    monkeypatch.setattr(project_states, "STEPS_BETWEEN_STATES", 4)
    monkeypatch.setattr(project_states, "ROWS_PER_STEP_MAX", 1_000)


async def write_all(saver):
    while not saver._writes.empty():
        await saver.write_next_state()


@pytest.fixture
async def kept(tmp_path):
    """The history of a node that has applied all recorded entries, and still has them in its log."""
    store = create(MemoryKeyValue())
    kept = History(tmp_path / "history")
    kept.start_part(store)
    machine = history().machine(store)
    saver = ProjectStateSaver(kept, machine, compute_at_once, lambda: False)
    for entry in history().entries:
        applied = machine.apply(*entry)
        store.commit_applied_entry(applied)
        saver.on_applied(applied)
    await write_all(saver)
    return kept


@cache
def ledger():
    return recorded(MemoryKeyValue()).ledger


def ask(kept, project, upto, since=None):
    """Return the result, and the indexes of the entries that were read."""
    node = Node(history().entries, ledger())
    query = PastStateQuery(str(kept.directory), history().cluster_id, project, upto, since, steps_max=3)
    return reconstruct_past_state(query, node, history().chart), node.sent


def list_states(kept, project):
    return sorted(kept.list_parts()[0].list_project_states(project))


@pytest.mark.slow
async def test_the_results_are_those_of_a_replay_from_the_beginning(kept, tmp_path):
    plain = History(tmp_path / "copy")
    kept.copy_to(plain.directory)
    assert list_states(kept, "apollo") and not list_states(plain, "apollo")
    for project in ("apollo", "gemini", CLUSTER):
        for mark, _ in list_states(kept, project)[::3]:
            for index in (mark.index - 1, mark.index, mark.index + 1):
                by_time = LogMark(LAST, history().applied[index - 1].position.stamp_us)
                for asked in ((LogMark(index, LATER),), (LogMark(LAST, LATER), by_time)):
                    found, _ = ask(kept, project, *asked)
                    assert isinstance(found, ReconstructedState)
                    assert found == ask(plain, project, *asked)[0], (project, asked)


async def test_a_replay_begins_at_the_nearest_intact_state(kept):
    *_, (oldest, _), (_, other), (_, cut), (newest, file) = list_states(kept, "apollo")
    upto = LogMark(newest.index + 1, LATER)
    found, read = ask(kept, "apollo", upto)
    assert read[0] == upto.index and hash_in(found) == after(upto.index)["apollo"]
    cut.write_bytes(cut.read_bytes()[:-1])
    shutil.copyfile(list_states(kept, "gemini")[0][1], other)
    file.write_bytes(b"")
    again, read = ask(kept, "apollo", upto)
    assert read[0] == oldest.index + 1 and again == found


async def test_saved_states_count_for_the_size_and_go_with_an_erasure(kept):
    assert kept.list_parts()[0].size == sum(file.stat().st_size for file in kept.directory.rglob("*.gz"))
    store = advance(create(MemoryKeyValue()), 20)
    machine = history().machine(store)
    kept.start_part(advance(create(MemoryKeyValue()), 30))
    kept.remove_parts_before(25)
    kept.save_project_state(machine.position, machine.project("apollo"), machine.project(CLUSTER), ())  # it has waited
    assert [file.name for file in kept.directory.glob("*/*")] == ["state.gz"]


async def test_a_large_state_is_saved_more_rarely_and_none_on_a_full_disk(tmp_path, monkeypatch):
    monkeypatch.setattr(project_states, "ROWS_PER_STEP_MAX", 8)
    solo = StoredSolo()
    solo.project = "atlas"
    kept = History(tmp_path)
    kept.start_part(solo.store)
    solo.must("PROJECT_CREATED", {"brief": "b"})

    async def count_states_after(steps, is_disk_low=False):
        before = len(list_states(kept, "atlas"))
        saver = ProjectStateSaver(kept, solo.machine, compute_at_once, lambda: is_disk_low)
        for name in ("CONTROL_PAUSED", "CONTROL_RESUMED") * (steps // 2):
            saver.on_applied(solo.apply(solo.item(solo.document(name, {"reason": "r"}))))
        await write_all(saver)
        return len(list_states(kept, "atlas")) - before

    assert await count_states_after(8) == 2
    assert await count_states_after(4, is_disk_low=True) == 0
    solo.apply(*(solo.fact_item("capacity", f"pool-{number}", {"units_free": 1}) for number in range(32)))
    assert await count_states_after(16) == 2
