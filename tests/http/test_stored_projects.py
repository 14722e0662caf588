"""Lists answer the same for projects that are not in memory, and do not load them."""

import asyncio
import sys
from unittest.mock import AsyncMock

import pytest

from cluster.node import task_index
from cluster.storage.project_summaries import TaskSelector
from tests.helpers.core.eviction import evict_all
from tests.http.whoosh_callers import FLEET, bearer, working
from tests.http.whoosh_tasks import node, step

__all__ = ["node"]

LISTS = [
    *(f"/api/v1/tasks?status={status}" for status in ("", "open", "claimed", "completed", "cancelled")),
    *(f"/api/v1/tasks?offset={offset}&limit=5" for offset in (3, 4, 9, 21, 99)),
    *("/api/v1/projects", "/api/v1/topology", "/api/v1/assignments/chorus-7", "/projects", "/view/session"),
]


@pytest.fixture
async def boards(node, ask, monkeypatch):
    monkeypatch.setattr(task_index, "KEYS_PER_BLOCK", 4)
    await working(node, ask)
    for name in ("closed", "idle"):
        node.begins(name)
        tasks = [{"id": f"t{n}", "title": "T", "after": [f"t{n - 5}"] if n > 5 else []} for n in range(11)]
        node.does(name, "TASKS_ADDED", {"tasks": tasks})
        node.does(name, "TASK_DROPPED", {"task": "t1", "reason": "so"})
        for what, task in (("claim", "t2"), ("claim", "t3"), ("complete", "t3")):
            assert (await step(ask, what, task=f"{name}.{task}")).status == 200
    node.does("closed", "PROJECT_CLOSED", {"reason": "done"})


async def read_lists(ask):
    replies = [await ask.get(path, **bearer(FLEET)) for path in LISTS]
    assert {reply.status for reply in replies} == {200}
    gauges = sorted(line for line in (await ask.get("/metrics")).text.splitlines() if 'project="' in line)
    assert gauges
    return [*(reply.body for reply in replies), gauges, (await ask.get("/health?project=idle")).body["waiting_for"]]


@pytest.mark.slow
async def test_lists_are_the_same_after_an_eviction_and_after_a_start(node, ask, serve, boards):
    expected = await read_lists(ask)
    loads = evict_all(node.machine)
    assert await read_lists(ask) == expected
    assert await read_lists(await serve(node)) == expected
    assert node.machine.cache.loads == loads


async def test_lists_show_a_change_to_a_project_that_has_left_memory_again(node, ask, serve, boards):
    evict_all(node.machine)
    before = await read_lists(ask)
    node.does("idle", "TASK_DROPPED", {"task": "t4", "reason": "so"})
    expected = await read_lists(await serve(node))
    evict_all(node.machine)
    assert await read_lists(ask) == expected != before


async def test_a_page_is_read_again_if_its_stored_tasks_change_meanwhile(node, boards, monkeypatch):
    index = task_index.TaskStatusIndex(node.machine, node.clock)
    node.on_applied.append(index.on_applied)
    evict_all(node.machine)
    total = (await index.read_page(task_index.TaskFilter("open"), 0, 50)).total
    monkeypatch.setattr(task_index, "PROJECTS_BETWEEN_PAUSES", 1)
    reading = asyncio.ensure_future(index.read_page(task_index.TaskFilter("open"), 0, 50))
    await asyncio.sleep(0)
    node.does("idle", "TASK_DROPPED", {"task": "t0", "reason": "so"})
    assert [each.task.state for each in (await reading).tasks] == ["OPEN"] * (total - 1)


@pytest.mark.slow
async def test_nothing_holds_on_to_the_tasks_of_an_evicted_project(node, ask, boards):
    for name in ("t4", "t5"):
        node.does("idle", "TASK_DROPPED", {"task": name, "reason": "so"})
        await read_lists(ask)
        for path in ("/state", "/board", "/board/excerpt", "/view/board"):
            assert (await ask.get(f"{path}?project=idle")).status == 200
    task = node.machine.project("idle").regions.tasks.entries["t0"]
    unshared = object()
    evict_all(node.machine)
    counts = sys.getrefcount(task), sys.getrefcount(unshared)
    assert counts[0] == counts[1]


async def test_the_status_is_the_same_if_a_large_board_is_counted_ahead(node, ask, boards, monkeypatch):
    async def read_statuses():
        rows = (await ask.get("/projects")).body["projects"]
        return [row.get("waiting_for") for row in rows], (await ask.get("/next-steps?project=idle")).status

    expected = await read_statuses()
    monkeypatch.setattr("cluster.storage.project_summaries.QUICKLY_COUNTED_TASKS", 0)
    assert await read_statuses() == expected
    evict_all(node.machine)
    assert await read_statuses() == expected


async def test_a_board_is_counted_ahead_for_the_view_of_its_project(ask, monkeypatch):
    monkeypatch.setattr(TaskSelector, "count_ahead", counting := AsyncMock())
    assert (await ask.get("/api/v1/projects/atlas", **bearer(FLEET))).status == 200
    counting.assert_awaited()
