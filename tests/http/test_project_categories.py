"""`GET /projects` counts and selects the projects that need a person, and those in a phase."""

import asyncio

import pytest

from cluster.http import project_categories
from cluster.http.app import build_public_app
from cluster.http.indexing import CHECK_SECONDS, INDEX_BUILDER
from cluster.http.project_categories import CATEGORY_INDEX, REREAD_SECONDS, TRUSTED_SECONDS
from cluster.runtime.clock import ManualClock
from cluster.telemetry.metrics import Metrics
from swoosh.client import Key
from swoosh.client.tokens import create_read_token
from swoosh.hashing import digest
from tests.helpers.node.unreplicated_node import CHART, KEYS, UnreplicatedNode

FINDING = {"rule": "private-key", "severity": "critical", "location": "a.py:1", "value_hash": digest("secret", "x")}


async def list_ids(ask, query):
    return [row["project"] for row in (await ask.get(f"/projects?{query}")).body["projects"]]


async def test_projects_are_counted_and_filtered_as_they_change(node, ask):
    for name in ("asks", "geo", "hub", "unused", "zeta"):
        node.begins(name)
    assert (await ask.get("/projects?counts=true")).body["counts"]["need_person"] == 0
    node.does("asks", "TASKS_ADDED", {"tasks": [{"id": "t", "title": "T"}]})
    node.does("asks", "TASK_CLAIMED", {"task": "t", "agent": "ada", "lease_ms": 60_000}, "agent")
    node.does("asks", "TASK_RETURNED", {"task": "t", "outcome": "question", "reason": "Which?"}, "agent")
    node.does("geo", "AGENTS_PAUSED", {})
    node.does("hub", "CONTROL_PAUSED", {"reason": "so"})
    node.does("zeta", "POLICY_BREACHED", {"rationale": "a scan", "findings": [FINDING]}, "provider")

    body = (await ask.get("/projects?counts=true&attention=paused&limit=1")).body
    assert (body["total"], body["next"], body["counts"]["need_person"]) == (2, "geo", 4)
    assert body["counts"]["attention"] == {"quarantined": 1, "paused": 2, "degraded": 0, "waiting": 1}
    assert body["counts"]["phases"]["Pause:PAUSED"] == 1
    assert await list_ids(ask, "attention=waiting,quarantined") == ["asks", "zeta"]
    assert await list_ids(ask, "attention=paused&phase=Pause:RUNNING") == ["geo"]
    assert await list_ids(ask, "attention=paused&search=h") == ["hub"]
    node.does("hub", "CONTROL_RESUMED", {"reason": "so"})
    assert await list_ids(ask, "attention=paused") == ["geo"]


@pytest.fixture
def read(monkeypatch):
    """The projects whose status the index has computed."""
    names = []
    compute = project_categories.compute_project_status
    monkeypatch.setattr(
        project_categories, "compute_project_status", lambda *all: names.append(all[1]) or compute(*all)
    )
    return names


def build_app_with_work(*names):
    node = UnreplicatedNode(clock=ManualClock())
    for name in ("default", "idle", *names):
        node.begins(name)
    for name in names:
        node.does(name, "TASKS_ADDED", {"tasks": [{"id": "t", "title": "T"}]})
    return node, build_public_app(node, Metrics(CHART))


async def test_only_projects_with_work_are_read_again_and_only_a_few_at_a_time(read, monkeypatch):
    monkeypatch.setattr(project_categories, "REREAD_PROJECTS", 1)
    node, app = build_app_with_work("a", "b", "c")
    await app[CATEGORY_INDEX].refresh()
    for seconds, expected in ((1, ""), (REREAD_SECONDS, "a"), (0.5, ""), (1, "b"), (TRUSTED_SECONDS, "abc")):
        read.clear()
        node.clock.advance(seconds)
        await app[CATEGORY_INDEX].refresh()
        assert read == list(expected)


async def test_the_background_reads_all_projects_first_and_then_those_with_work_in_turn(read, monkeypatch):
    monkeypatch.setattr(project_categories, "REREAD_PROJECTS", 1)
    node, app = build_app_with_work("a", "b")
    building = asyncio.create_task(app[INDEX_BUILDER].run())
    await asyncio.sleep(0)
    assert sorted(read) == ["a", "b", "default", "idle"]
    read.clear()
    await app[CATEGORY_INDEX].refresh()
    for expected in ("b", "ba", "bab"):
        node.clock.advance(CHECK_SECONDS)
        await asyncio.sleep(0)
        assert read == list(expected)
    building.cancel()


async def test_a_limited_key_counts_only_its_own_projects(serve):
    node = UnreplicatedNode(read_tokens=("sesame",))
    for name in ("hub", "other"):
        node.begins(name)
        node.does(name, "CONTROL_PAUSED", {"reason": "so"})
    identity = {"name": "ada", "principal": KEYS["stranger"].principal, "roles": ["reader"], "projects": ["hub"]}
    node.does("@cluster", "IDENTITY_ADDED", identity, "admin")
    token = create_read_token(Key.from_seed(KEYS["stranger"].private.private_bytes_raw()), node.cluster_id)
    reply = await (await serve(node)).get("/projects?counts=true", headers={"Authorization": f"Bearer {token}"})
    assert reply.body["counts"]["need_person"] == 1


@pytest.mark.parametrize("query", ["attention=held", "phase=PAUSED", "phase=Council:PAUSED"])
async def test_a_filter_that_no_project_can_pass_is_refused(ask, query):
    reply = await ask.get(f"/projects?{query}")
    assert reply.status == 400 and f"{query.partition('=')[0]}: expected" in reply.text
