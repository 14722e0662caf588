"""A node builds its indexes in the background, and is ready when they are, or after a few seconds."""

import asyncio
from functools import partial

import pytest
from structlog.testing import capture_logs

from cluster.http import indexing
from cluster.node.boards import BoardProjectTracker
from cluster.node.indexes import ProjectIndex
from cluster.node.task_index import TaskFilter, TaskStatusIndex, _UpdatableLists
from cluster.runtime.clock import ManualClock
from swoosh import state
from tests.helpers.core.eviction import evict_all
from tests.helpers.node.unreplicated_node import UnreplicatedNode


@pytest.fixture
async def restarted(monkeypatch):
    monkeypatch.setattr(indexing, "FEW_PROJECTS", 1)
    node = UnreplicatedNode(clock=ManualClock(), has_caught_up=False)
    for name in "abc":
        node.does(name, "PROJECT_CREATED", {"brief": "a brief"})
    evict_all(node.machine)
    indexes = ProjectIndex(node.machine, node.clock), TaskStatusIndex(node.machine, node.clock)
    node.on_applied += [each.on_applied for each in indexes]
    builder = indexing.IndexBuilder(node, indexes, BoardProjectTracker())
    running = asyncio.create_task(builder.run())
    await asyncio.sleep(0)
    yield node, builder, indexes
    running.cancel()


async def pass_time(node, seconds):
    node.clock.advance(seconds)
    await asyncio.sleep(0)


async def test_one_pass_after_catching_up_leaves_nothing_for_the_first_caller(restarted, monkeypatch):
    node, builder, (projects, tasks) = restarted
    read = []
    read_outline = state.read_outline
    monkeypatch.setattr(state, "read_outline", lambda rows, name: read.append(name) or read_outline(rows, name))
    await pass_time(node, 10)
    assert builder.delays_readiness and not projects.ids
    node.has_caught_up = True
    await pass_time(node, 1)
    assert not builder.delays_readiness and projects.ids == ["a", "b", "c"]
    await tasks.read_page(TaskFilter("open"), 0, 10)
    assert {"a", "b"} <= set(read) and len(read) == len(set(read))


async def test_a_bug_with_one_project_is_logged_and_the_others_are_indexed(restarted, monkeypatch):
    node, builder, (projects, _) = restarted
    reindex = projects._reindex_project
    monkeypatch.setattr(projects, "_reindex_project", lambda name: 1 / 0 if name == "b" else reindex(name))
    node.has_caught_up = True
    with capture_logs() as lines:
        await pass_time(node, 1)
    assert not builder.delays_readiness and projects.ids == ["a", "c"]
    assert [(each["event"], each["project"]) for each in lines] == [("a project could not be indexed", "b")]
    with pytest.raises(ZeroDivisionError):
        await projects.reindex_changed_projects()
    monkeypatch.undo()
    await projects.reindex_changed_projects()
    assert projects.ids == ["a", "b", "c"]


async def test_readiness_waits_only_a_few_seconds(restarted):
    node, builder, (projects, _) = restarted
    async with projects._lock:
        node.has_caught_up = True
        await pass_time(node, 1)
        assert builder.delays_readiness
        await pass_time(node, indexing.READINESS_DELAY_SECONDS_MAX + 0.1)
        assert not builder.delays_readiness


async def test_a_slow_start_builds_the_urgent_indexes_first(restarted, monkeypatch):
    node, builder, (projects, tasks) = restarted
    order = []

    async def reindex_slowly(kind, name):
        order.append(f"{kind} {name}")
        node.clock.advance(indexing.PLANNED_PASS_SECONDS)

    monkeypatch.setattr(projects, "_reindex_project", partial(reindex_slowly, "urgent"))
    monkeypatch.setattr(tasks, "_reindex_project", partial(reindex_slowly, "other"))
    monkeypatch.setattr(tasks, "IS_URGENT", False)
    node.has_caught_up = True
    for _ in range(10):
        await pass_time(node, 0.1)
    assert order == ["urgent c", "other c", "urgent b", "urgent a", "other b", "other a"]
    assert not builder.delays_readiness


async def test_many_new_projects_are_indexed_without_a_caller(restarted):
    node, builder, (projects, _) = restarted
    node.has_caught_up = True
    await pass_time(node, 1)
    for name in "def":
        node.does(name, "PROJECT_CREATED", {"brief": "a brief"})
    assert not builder.delays_readiness
    await pass_time(node, 2 * indexing.CHECK_SECONDS)
    assert projects.ids == list("abcdef")


def test_a_board_is_compared_in_steps_before_its_tasks_are_listed(node):
    node.begins("atlas")
    node.does("atlas", "TASKS_ADDED", {"tasks": [{"id": name, "title": "x"} for name in "abc"]})
    lists = _UpdatableLists("atlas")
    listed = [bool(lists.keys) for _ in lists.update_in_steps(node.chart, node.machine.project("atlas"))]
    assert listed[:3] == [False] * 3 and listed[-1]
