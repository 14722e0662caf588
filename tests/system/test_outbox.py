"""Real nodes deliver their Decision Records: each once and in order, although the leader dies and a record is refused.

tests/providers/test_outbox.py tries what may go wrong, and the simulation kills leaders at any step of a delivery.
"""

import asyncio
import json
from typing import Any

import pytest
from aiohttp import web

from chaos.live import LiveCluster
from swoosh.client import Accepted, Client
from tests.helpers.common.web import served
from tests.system.conftest import Found, create

PROJECTS = ("apollo", "gemini")


class Sink:
    """Keeps the ids of each project's records in order, and refuses those of some projects."""

    def __init__(self, *refused: str) -> None:
        self.refused = set(refused)
        self.ids = dict[str, list[str]]()

    async def take(self, request: web.Request) -> web.Response:
        record = await request.json()
        if record["project"] in self.refused:
            return web.Response(status=422)
        held = self.ids.setdefault(record["project"], [])
        if record["dr_id"] in held:
            return web.Response(status=409)
        held.append(record["dr_id"])
        return web.Response()


async def ask(cluster: LiveCluster, *words: object, key: str = "") -> str:
    """The answer to `swoosh outbox`."""
    done = await asyncio.to_thread(cluster.run_cluster_command, "outbox", *words, key=key)
    assert done.returncode == 0, done.stderr
    return done.stdout


async def bubble(cluster: LiveCluster) -> dict[str, Any]:
    found: dict[str, Any] = json.loads(await ask(cluster, "show", "-o", "json"))["outboxes"]["bubble"]
    return found


async def work(client: Client) -> None:
    for number in range(4):
        for project in PROJECTS:
            transition = "CONTROL_RESUMED" if number % 2 else "CONTROL_PAUSED"
            outcome = await client.propose(transition, inputs={"reason": "r"}, project=project, on_stale="resubmit")
            assert isinstance(outcome, Accepted), outcome


@pytest.mark.extended
async def test_records_arrive_once_in_order_and_an_admin_skips_one_that_is_refused(found: Found) -> None:
    cluster = found("--windows", "always_open")
    sink = Sink("gemini")
    app = web.Application()
    app.router.add_post("/decisions", sink.take)
    async with served(app) as url, cluster.open_client("operator") as client:
        for node in cluster.nodes:
            with (cluster.get_node_directory(node) / "swoosh.toml").open("a") as config:
                config.write(f'\n[bubble]\nurl = "{url}/decisions"\n')
        cluster.start()
        leader = await cluster.wait_until_ready()
        await create(cluster, *PROJECTS)
        await work(client)
        cluster.kill(leader)
        await work(client)
        cluster.start(leader)
        await cluster.wait_until_ready()

        async def refused() -> bool:
            held = (await bubble(cluster))["held"]
            return [(row["project"], row["seq"]) for row in held if row["why"] == "refused"] == [("gemini", 1)]

        await cluster.wait_for("the refusal to be seen", refused)
        assert "422" in await ask(cluster, "show")
        await ask(cluster, "pass-over", "bubble", "gemini", 1, "--yes", key="admin")
        sink.refused.clear()
        await ask(cluster, "retry", "bubble", key="admin")

        async def empty() -> bool:
            return bool((await bubble(cluster))["backlog"] == 0)

        await cluster.wait_for("the outbox to be empty", empty)
        for project, skipped in zip(PROJECTS, (0, 1), strict=True):
            page = await client.get("/decisions", project=project, limit="1000")
            assert sink.ids[project] == [record["dr_id"] for record in page["records"]][skipped:]
        (left_out,) = (await bubble(cluster))["passed_over"]
        assert (left_out["project"], left_out["seq"], left_out["by"]) == (
            "gemini",
            1,
            cluster.load_key("admin").principal,
        )
