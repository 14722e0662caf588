"""The simulated WHOOSH: its routes over a real connection, and every fault that can be planted."""

from collections.abc import AsyncIterator
from typing import Any

import aiohttp
import pytest
from aiohttp import web

from cluster.from_whoosh import simulated
from cluster.from_whoosh.simulated import SimulatedWhoosh, WhooshFaultSettings, build_whoosh_app
from cluster.from_whoosh.simulated_records import WhooshDatabase
from cluster.runtime.clock import SystemClock
from tests.from_whoosh import conftest
from tests.helpers.common.web import served

ATLAS = {"project_id": "atlas", "project_brief": "Index it.", "repository": "https://git.example/atlas"}


class Caller:
    """Calls the simulated WHOOSH."""

    def __init__(self, url: str, session: aiohttp.ClientSession) -> None:
        self._url = url
        self._session = session

    async def send(self, method: str, path: str, **said: Any) -> tuple[int, Any]:
        async with self._session.request(method, self._url + path, json=said or None) as reply:
            return reply.status, await reply.json()

    async def post(self, path: str, **said: Any) -> int:
        return (await self.send("POST", f"/api/v1{path}", **said))[0]

    async def get(self, path: str) -> Any:
        return (await self.send("GET", f"/api/v1{path}"))[1]

    async def members(self) -> dict[str, str]:
        council = await self.get("/councils/atlas")
        return {member["role_name"]: member["agent_id"] for member in council["members"]}


@pytest.fixture
async def caller() -> AsyncIterator[Caller]:
    clock = SystemClock()
    whoosh = SimulatedWhoosh(
        WhooshDatabase(":memory:", ("lead", "builder")), WhooshFaultSettings(late_seconds=0.01), clock
    )
    async with served(build_whoosh_app(whoosh, clock)) as url, aiohttp.ClientSession() as session:
        yield Caller(url, session)


async def test_a_project_goes_from_its_council_to_a_completed_task(caller: Caller) -> None:
    assert [await caller.post("/projects", **ATLAS) for _ in "ab"] == [201, 200]
    assert await caller.post("/projects", **{**ATLAS, "project_brief": "another"}) == 409
    for agent, status in (("ada", 201), ("ada", 200), ("bob", 409)):
        assert await caller.post("/councils/atlas/claims", agent_id=agent, role_name="lead") == status
    assert await caller.post("/councils/atlas/claims", agent_id="bob", role_name="cook") == 404
    issue = {"number": 7, "title": "Write it", "url": "https://git.example/atlas/issues/7"}
    assert await caller.post("/tasks/ingest", repository=ATLAS["repository"], issue=issue) == 200
    assert await caller.post("/tasks/atlas.7/claim", agent_id="ada") == 200
    assert await caller.post("/tasks/atlas.7/claim", agent_id="bob") == 409
    assert await caller.post("/tasks/atlas.7/complete", agent_id="ada", artifacts=["ucxl://a:b@c:d/*^/"]) == 200
    [task] = (await caller.get("/tasks"))["tasks"]
    assert (task["status"], task["claimed_by"], task["issue_url"]) == ("completed", "ada", issue["url"])
    assert await caller.members() == {"lead": "ada"}
    assert (await caller.get("/councils/atlas/artifacts"))["artifacts"][0]["reference"] == "ucxl://a:b@c:d/*^/"


async def test_an_issue_in_gitea_becomes_a_project_and_another_one_a_task(caller: Caller) -> None:
    where = {"full_name": "Org/Atlas", "clone_url": "https://git.example/atlas"}
    brief = {"number": 1, "title": "Design Brief", "body": "Index it.", "labels": [{"name": "chorus-entrypoint"}]}
    task = {"number": 2, "title": "Write it", "labels": [{"name": "bzzz-task"}]}
    for issue in (brief, task, {"number": 3, "title": "no matter"}):
        await caller.send("POST", "/webhooks/gitea", issue=issue, repository=where)
    assert [each["id"] for each in (await caller.get("/tasks"))["tasks"]] == ["org.atlas-1.2"]


async def test_a_fault_is_planted_by_its_name(caller: Caller) -> None:
    await caller.post("/projects", **ATLAS)
    assert (await caller.send("PATCH", "/control", plant=["lost"]))[0] == 200
    assert await caller.post("/councils/atlas/claims", agent_id="ada", role_name="lead") == 201
    assert await caller.members() == {}, "test_comparison.py has what each fault does"
    status, said = await caller.send("PATCH", "/control", plant=["burnt"])
    assert status == 400 and "burnt" in said["error"]


async def test_it_polls_gitea_and_knows_peers_that_never_registered(pair):
    async def respond(request):
        return web.json_response(
            [conftest.issue(1)] if request.path.endswith("/issues") else {"clone_url": "https://r/maps"}
        )

    gitea = web.Application()
    peer = "/ip4/192.0.2.1/tcp/9000"
    gitea.router.add_get("/{path:.*}", respond)
    async with served(gitea) as api:
        app = simulated.build_whoosh_app(pair.whoosh, SystemClock(), peers=[peer], polled=[api])
        async with served(app) as url, aiohttp.ClientSession(f"{url}/api/v1/") as session:
            while not (tasks := (await (await session.get("tasks")).json())["tasks"]):
                pass
            assert peer in await (await session.get("bootstrap-peers")).text()
    assert [(each["project_id"], each["repository"]) for each in tasks] == [(None, "https://r/maps")]
