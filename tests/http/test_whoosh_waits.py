"""A worker lists only its own tasks, and can wait for one."""

import asyncio

import pytest

from cluster.node.task_index import TaskFilter, TaskStatusIndex
from cluster.node.task_waits import ROUND_SECONDS, TaskWaits
from cluster.runtime.clock import ManualClock
from tests.http.whoosh_callers import FLEET, bearer
from tests.http.whoosh_tasks import TASK, ingest, node, step

__all__ = ["node"]


async def listed(ask, query, **headers):
    reply = await ask.get(f"/api/v1/tasks?{query}", headers=bearer(FLEET)["headers"] | headers)
    assert reply.body["total"] == len(reply.body["tasks"])
    assert "warnings" not in reply.body
    return [task["id"] for task in reply.body["tasks"]]


def add(node, name, *labels, project="atlas"):
    node.does(project, "TASKS_ADDED", {"tasks": [{"id": name, "title": name, "labels": list(labels)}]})


async def settle():
    for _ in range(30):
        await asyncio.sleep(0)


async def test_tasks_are_filtered_by_project_and_by_label(node, ask):
    node.begins("vega", "https://git.example/acme/vega")
    await ingest(ask, labels=["gpu", "Needs Review"])
    add(node, "docs")
    add(node, "train", "gpu", project="vega")
    assert await listed(ask, "project=atlas") == ["atlas.docs", TASK]
    assert await listed(ask, "label=gpu") == [TASK, "vega.train"]
    assert await listed(ask, "label=gpu&project=vega") == ["vega.train"]
    assert await listed(ask, "label=Needs%20Review") == [TASK]
    assert await listed(ask, "label=cpu") == await listed(ask, "project=nova") == []
    await step(ask, "claim")
    node.does("vega", "TASKS_REVISED", {"tasks": [{"id": "train", "labels": ["cpu"]}]})
    assert await listed(ask, "label=gpu&status=open") == []
    assert await listed(ask, "label=gpu&status=claimed") == [TASK]
    assert await listed(ask, "label=cpu&status=open") == ["vega.train"]


@pytest.mark.parametrize("ending", ["task", pytest.param("deadline", marks=pytest.mark.slow), "stop"])
async def test_a_request_waits_for_a_task_that_matches(node, ask, ending, monkeypatch):
    is_waiting = asyncio.Event()
    wait_for_task = TaskWaits.wait_for_task
    monkeypatch.setattr(TaskWaits, "wait_for_task", lambda *args: is_waiting.set() or wait_for_task(*args))
    request = asyncio.ensure_future(
        listed(ask, "status=open&label=gpu", Prefer="wait=1" if ending == "deadline" else "wait")
    )
    await is_waiting.wait()
    add(node, "docs")
    await settle()
    if ending == "task":
        add(node, "train", "gpu")
    for listener in node.health.on_cannot_serve if ending == "stop" else ():
        listener()
    assert await request == (["atlas.train"] if ending == "task" else [])


async def test_one_task_wakes_one_worker_and_then_ever_more_until_it_is_claimed(node):
    clock = ManualClock()
    index = TaskStatusIndex(node.machine, clock)
    waits = TaskWaits(index, clock)
    node.on_applied += [index.on_applied, waits.on_applied]
    add(node, "docs")
    workers = [asyncio.ensure_future(waits.wait_for_task(TaskFilter("open"), clock.monotonic() + 10)) for _ in range(9)]
    for woken in (1, 3, 3, 3):
        await settle()
        assert [worker.done() for worker in workers] == [True] * woken + [False] * (9 - woken)
        if woken == 3 and index.count_tasks(TaskFilter("open")):
            node.does("atlas", "TASK_DROPPED", {"task": "docs", "reason": "so"})
        clock.advance(ROUND_SECONDS)
    waits.end_all()
    assert await asyncio.gather(*workers) == [True] * 3 + [False] * 6
