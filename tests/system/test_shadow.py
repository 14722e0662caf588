"""WHOOSH behind a proxy with the shipped configuration, and a cluster that gets a copy of each request.

The leader is killed and then all nodes, and WHOOSH's callers must not notice either.
"""

import asyncio
import json
import time
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path
from typing import Any

import aiohttp
import pytest

from chaos.live import LiveCluster
from chaos.live.copying_proxy import KINDS, Kind, Legacy, is_installed
from tests.system.conftest import Found

PATIENCE_SECONDS = 60.0
ATLAS = {"project_id": "atlas", "repository": "https://git.example/atlas", "core_roles": ["lead", "builder"]}


@pytest.fixture
def cluster(found: Found) -> LiveCluster:
    return found("--windows", "always_open")


@pytest.fixture(params=KINDS)
def legacy(request: pytest.FixtureRequest, tmp_path: Path, cluster: LiveCluster) -> Iterator[Legacy]:
    kind: Kind = request.param
    if not is_installed(kind):
        pytest.skip(f"{kind} is not installed")
    made = Legacy(tmp_path, cluster.endpoints, kind)
    made.compare_in(cluster)
    yield made
    made.stop()


async def until(read: Callable[[], Awaitable[Any]], holds: Callable[[Any], bool]) -> Any:
    """Read again and again until the answer fits."""
    limit = time.monotonic() + PATIENCE_SECONDS
    found = None
    while time.monotonic() < limit:
        try:
            found = await read()
            if holds(found):
                return found
        except aiohttp.ClientError:
            pass
        await asyncio.sleep(0.2)
    raise AssertionError(f"never came: {found}")


@pytest.mark.extended
async def test_copies_are_compared_and_callers_of_whoosh_never_notice(cluster: LiveCluster, legacy: Legacy) -> None:
    cluster.start()
    await cluster.wait_until_ready()
    async with aiohttp.ClientSession() as session:

        async def post(path: str, **said: Any) -> int:
            async with session.post(f"{legacy.url}/api/v1{path}", json=said) as reply:
                return reply.status

        async def report() -> Any:
            async with session.get(f"{cluster.nodes[cluster.running[-1]]}/shadow/report") as reply:
                return await reply.json()

        async def passed_on() -> int:
            async with session.get(f"{legacy.copies}/health/live") as reply:
                return reply.status

        if legacy.copies is not None:
            await until(passed_on, lambda status: status == 200)
        await until(report, lambda found: found["summary"]["council"]["clean_since_ms"])
        assert await post("/projects", **ATLAS) == 201
        assert await post("/councils/atlas/claims", agent_id="ada", role_name="lead") == 201
        before = await until(report, lambda found: found["summary"]["council"]["compared"] == 2)
        assert before["examples"] == [] and before["unmapped"] == {}

        command = ("whoosh", "import", legacy.behind, "--endpoint", cluster.endpoints[0], "-o", "json")
        results: list[str] = []
        while results != ["done"] * len(results) or not results:  # roles open once the leader has begun the council
            shown = await asyncio.to_thread(cluster.swoosh, *command)
            results = [row["result"] for row in json.loads(shown.stdout)]
        again = await asyncio.to_thread(cluster.swoosh, *command)
        assert json.loads(again.stdout) == [], "nothing is made twice"

        cluster.kill(await cluster.wait_until_ready())
        async with session.patch(f"{legacy.behind}/control", json={"plant": ["lost"]}) as reply:
            assert reply.status == 200
        assert await post("/councils/atlas/claims", agent_id="bob", role_name="builder") == 201
        after = await until(report, lambda found: found["summary"]["council"]["differences"])
        assert after["summary"]["council"]["compared"] >= 2, "the new leader goes on with the record"
        assert [(each["field"], each["kind"]) for each in after["examples"]] == [
            ("Council.Claims.Agent", "missing_there")
        ]

        cluster.kill(*cluster.running)
        assert [await post("/councils/atlas/claims", agent_id="ada", role_name="lead") for _ in range(20)] == [200] * 20
