"""A machine keeps projects within a limit, reads the others from the store, and decides the same either way."""

import asyncio
import random
from itertools import islice
from types import SimpleNamespace

import pytest

from cluster.runtime.clock import ManualClock
from cluster.storage import layout
from cluster.storage.kv import KeyValueBatch
from cluster.storage.project_loader import ProjectLoader
from cluster.storage.project_summaries import TaskSelector
from swoosh import entry
from swoosh.errors import CorruptDataError
from swoosh.project_cache import estimate_memory_bytes
from swoosh.status.board_waits import TASK_GROUPS
from swoosh.status.project_status import compute_project_status, does_task_affect_status
from tests.helpers.core import board_council
from tests.helpers.core.eviction import evict_all
from tests.helpers.core.walk import At, walk
from tests.helpers.node.stored_solo import StoredSolo

CLOCK = ManualClock(0)


def with_boards(text="", **sizes):
    """Projects with so many open tasks, none of them in the memory of ``stored``."""
    solo = StoredSolo()
    for name, size in sizes.items():
        solo.project = name
        solo.open_board(size, text)
    evict_all(solo.stored)
    return solo


def size_of(solo, name):
    return estimate_memory_bytes(solo.machine.project(name))


async def test_a_reader_of_all_projects_stays_within_the_limit_and_displaces_no_work():
    names = [f"old{n}" for n in range(12)]
    solo = with_boards(**dict.fromkeys(names, 10), busy=10)
    cache = solo.stored.cache
    limit = 4 * size_of(solo, "busy")
    cache.set_limit(limit)
    solo.toggle(1)
    for name in names:
        assert await ProjectLoader(solo.stored, CLOCK).load(name) == solo.machine.project(name)
        assert cache.measure_bytes() <= limit
    assert "busy" in cache and names[-2] in cache and names[0] not in cache


async def test_two_projects_that_are_larger_than_the_limit_are_not_loaded_for_each_step():
    solo = with_boards(small=1, large=100, huge=200)
    solo.stored.cache.set_limit(size_of(solo, "large") // 4)
    before = solo.stored.cache.loads
    for solo.project in ["small", "large", "huge"] * 3:
        solo.toggle(1)
    assert solo.stored.cache.loads == before + 3


@pytest.mark.parametrize("remedy", [evict_all, lambda machine: machine.cache.set_limit(1 << 30)])
def test_the_cache_is_too_small_while_working_projects_keep_displacing_each_other(remedy):
    solo = with_boards(a=1, b=1, c=1)
    solo.stored.cache.set_limit(0)
    for solo.project in "abc":
        solo.toggle(1)
    before = solo.stored.cache.is_too_small
    for solo.project in "abc" * 10:
        solo.toggle(1)
    during = solo.stored.cache.is_too_small
    remedy(solo.stored)
    assert (before, during, solo.stored.cache.is_too_small) == (False, True, False)


def test_a_project_that_grows_displaces_others():
    solo = with_boards(a=10, b=10, c=5, d=1)
    solo.stored.cache.set_limit(7 * size_of(solo, "a") // 2)
    for solo.project in "abcd":
        solo.toggle(2)
    assert "a" in solo.stored.cache
    solo.add_tasks(range(1, 30))
    assert [name in solo.stored.cache for name in "abcd"] == [False, True, True, True]


def test_a_change_stays_in_memory_until_it_is_stored(monkeypatch):
    solo = with_boards(a=1)
    unstored = []
    with monkeypatch.context() as patch:
        patch.setattr(solo.store, "commit_applied_entry", unstored.append)
        solo.toggle(1)
    evict_all(solo.stored)
    assert solo.stored.project("a") == solo.machine.project("a")
    solo.store.commit_applied_entry(*unstored)
    evict_all(solo.stored)
    assert "a" not in solo.stored.cache


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "attempts"), [("", 0), ("word " * 400, 0), ("word " * 400 + "🙂", 0), ("", 4)], ids=range(4)
)
def test_the_estimate_is_near_the_real_memory(text, attempts):
    solo = with_boards(text, a=20)
    for task in [f"t{n}" for n in range(20)] * attempts:
        solo.must("TASK_CLAIMED", {"task": task, "agent": "ada", "lease_ms": 60_000}, signer="alice")
        solo.must("TASK_RETURNED", {"task": task, "reason": "later"}, signer="alice")
    assert 0.75 < estimate_memory_bytes(solo.store.project("a")) / solo.measure_memory_bytes() < 2.5


async def test_callers_share_one_load_which_survives_them_and_lets_others_pass():
    solo = with_boards(small=1, large=600)
    loader = ProjectLoader(solo.stored, CLOCK)
    before = solo.stored.cache.loads
    first, *others = (asyncio.ensure_future(loader.load("large")) for _ in range(20))
    await asyncio.sleep(0)
    first.cancel()
    assert await loader.load("small") and "large" not in solo.stored.cache
    assert await asyncio.gather(*others) == [solo.machine.project("large")] * 19
    assert solo.stored.cache.loads == before + 2


async def test_a_burst_of_loads_is_served_by_a_cache_of_one_project(monkeypatch):
    names = [f"p{n}" for n in range(8)]
    solo = with_boards(**dict.fromkeys(names, 80))
    solo.stored.cache.set_limit(0)
    monkeypatch.setattr(solo.store, "project", None)  # none is loaded in one piece
    loaded = await asyncio.gather(*map(ProjectLoader(solo.stored, CLOCK).load, names))
    assert loaded == list(map(solo.machine.project, names))
    assert sum(name in solo.stored.cache for name in names) == 1


@pytest.mark.parametrize("reader", ["load", "scan"])
async def test_a_step_during_a_read_is_not_lost(reader):
    solo = with_boards(a=300)
    selector = TaskSelector(solo.stored, CLOCK, lambda _, task: task.state == "DROPPED")
    reading = asyncio.ensure_future(
        (ProjectLoader(solo.stored, CLOCK).load if reader == "load" else selector.read)("a")
    )
    await asyncio.sleep(0)
    assert not reading.done()
    solo.must("TASK_DROPPED", {"task": "t0", "reason": "so"})
    evict_all(solo.stored)
    assert dict((await reading).regions.tasks.entries.entries())["t0"].state == "DROPPED"


def test_an_outline_notices_a_lost_region():
    solo = with_boards(a=1)
    batch = KeyValueBatch()
    batch.delete(*layout.build_row_key(("a", "policy")))
    solo.kv.write(batch, sync=False)
    with pytest.raises(CorruptDataError, match="policy"):
        solo.stored.read_outline("a")


def test_the_tasks_of_an_outline_can_do_all_that_loaded_ones_can():
    solo = with_boards(a=3)
    stored, loaded = (each.read_outline("a").regions.tasks.entries for each in (solo.stored, solo.machine))
    assert solo.stored.needs_loading("a")
    assert (stored, stored.root, list(stored.iter_changes_since(loaded))) == (loaded, loaded.root, [])
    assert dict(stored.without_key("t0")) == dict(loaded.without_key("t0"))


async def assert_same_status_without_loading(solo, selector):
    loads = evict_all(solo.stored)
    whole, outline = (
        compute_project_status(solo.chart, each.id, each.regions, solo.machine.registry, solo.now_ms)
        for each in (solo.machine.project(solo.project), await selector.read(solo.project))
    )
    assert (outline, solo.stored.cache.loads) == (whole, loads)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
async def test_random_steps_give_the_same_outcomes_hashes_and_status_if_nothing_stays_in_memory(seed):
    solo = StoredSolo()  # it compares the outcomes and hashes
    selector = TaskSelector(solo.stored, CLOCK, does_task_affect_status, TASK_GROUPS)
    for _ in islice(walk(At(solo, random.Random(seed), 3)), 150):
        await assert_same_status_without_loading(solo, selector)


async def test_a_council_on_the_board_has_the_same_status_in_the_store(monkeypatch):
    monkeypatch.setattr(board_council, "Solo", lambda _, **options: StoredSolo(**options))
    story = board_council.story_with("a")
    (author, reviewer, *_) = board_council.SEATS.values()
    selector = TaskSelector(story.solo.stored, CLOCK, does_task_affect_status, TASK_GROUPS)
    story.add("b", after=["a"])
    for step, *who in ((story.claim, author), (story.submit, author), (story.judge, reviewer), (story.merge,)):
        story.advance()
        await assert_same_status_without_loading(story.solo, selector)
        step(*who, "a")
        await assert_same_status_without_loading(story.solo, selector)


async def test_an_entrys_projects_are_loaded_ahead_of_readers_and_stay_until_it_is_applied():
    read = [f"p{n}" for n in range(4)]
    solo = with_boards(**dict.fromkeys(read, 200), a=1, b=1)
    cache = solo.stored.cache
    loader = ProjectLoader(solo.stored, CLOCK, rows_per_slice=4)
    cache.set_limit(0)
    readers = [asyncio.ensure_future(loader.load(name)) for name in (*read, "a")]
    items = tuple(solo.item(solo.document("CONTROL_PAUSED", {"reason": "so"}, project=name)) for name in "ab")
    await loader.start_loading_for_entry(entry.encode(entry.LogEntry(solo.chart.hash, "n1", 1, 1, items)))
    assert not readers[0].done()
    await asyncio.gather(*readers)
    assert loader.find_unloaded(items) == []
    loader.release_entry()
    cache.trim()
    assert loader.find_unloaded(items) == ["a", "b"]


async def test_proposals_wait_for_a_large_project_or_several_but_not_for_a_small_one():
    solo = with_boards(large=200, a=1, b=1, c=1)
    timers = []
    clock = SimpleNamespace(sleep=CLOCK.sleep, call_later=lambda _, callback: timers.append(callback))
    loader = ProjectLoader(solo.stored, clock)

    def start(*names):
        steps = [solo.item(solo.document("CONTROL_PAUSED", {"reason": "so"}, project=name)) for name in names]
        return loader.start_loading_for_proposals(steps)

    assert [start("large"), start("a", "a"), start("a", "b", "c")] == ["large", None, "c"]
    await loader.load("large")
    solo.stored.cache.set_limit(0)
    assert start("c") is None and start("large") is None, "a full cache keeps it until the proposal is sent again"
    timers.pop()()
    solo.stored.cache.trim()
    assert solo.stored.needs_loading("large")
