"""Provides a project whose tasks are added, claimed and read through WHOOSH's routes."""

import pytest

from cluster.providers.whoosh_settings import WhooshSettings
from tests.helpers.node.unreplicated_node import UnreplicatedNode
from tests.http.whoosh_callers import FLEET, SERVICE, WHOOSH, bearer

REPOSITORY = "https://git.example/acme/atlas"
TASK = "atlas.issue-1"


@pytest.fixture
def node():
    node = UnreplicatedNode(
        whoosh=WhooshSettings(access=WHOOSH.access, rate_per_minute=0), settings={"window_source": "always_open"}
    )
    node.begins("atlas", REPOSITORY)
    return node


@pytest.fixture
def steps(node):
    seen = []
    node.on_applied.append(lambda applied: seen.extend(outcome.transition for outcome in applied.outcomes))
    return seen


async def ingest(ask, number=1, *, body=None, **more):
    issue = {"number": number, "title": f"Issue {number}", "html_url": f"{REPOSITORY}/issues/{number}", **more}
    said = {"repository": REPOSITORY, "issue": issue, **(body or {})}
    return await ask.post("/api/v1/tasks/ingest", said, checked=number == 1, **bearer(SERVICE))


async def step(ask, what, agent="ada", task=TASK, **said):
    return await ask.post(f"/api/v1/tasks/{task}/{what}", {"agent_id": agent, **said}, **bearer(FLEET))


async def shown(ask, task=TASK):
    return (await ask.get(f"/api/v1/tasks/{task}", **bearer(FLEET))).body


@pytest.fixture
async def claimed(ask):
    assert (await ingest(ask)).status == 200
    assert (await step(ask, "claim")).status == 200
