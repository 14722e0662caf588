"""Calls of WHOOSH's routes while this cluster replaces a running WHOOSH."""

import asyncio
import json
import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, suppress
from functools import partial
from ipaddress import ip_network

import pytest
from aiohttp import ClientError, ClientPayloadError, WSMsgType, web

from cluster.from_whoosh import to_whoosh
from cluster.from_whoosh.duplicates import SentChanges
from cluster.from_whoosh.event import MirroredEvent
from cluster.from_whoosh.freshness import PROXY_LAGS_KEPT
from cluster.http.whoosh import arrival, webhooks
from cluster.network import outbound
from cluster.network.outbound import CONNECTIONS_PER_SYSTEM
from cluster.providers.issue_settings import IssueSettings
from swoosh.machine import Position
from swoosh.outcome import Code, build_not_admitted_response, build_unknown_outcome_response
from tests.from_whoosh.conftest import issue, replacing
from tests.helpers.common.web import served
from tests.helpers.node.unreplicated_node import UnreplicatedNode
from tests.helpers.standins.issues import SECRET_KEYS, Issue, delivery
from tests.helpers.standins.whoosh import hangs_up, is_well, says, whoosh
from tests.http.conftest import Caller, Serve

PROJECT = {"project_id": "atlas", "project_brief": "b", "core_roles": ["lead"]}


class Legacy:
    """A WHOOSH that answers everything in its own way, and what it was asked."""

    def __init__(self) -> None:
        self.url = ""
        self.heard = list[tuple[str, str, bytes, str]]()
        self.busy = ""
        """The next answer asks for a pause of so many seconds."""

    async def answer(self, request: web.Request) -> web.StreamResponse:
        body = await request.read()
        self.heard.append((request.method, request.raw_path, body, request.headers.get("X-Team", "")))
        if self.busy:
            pause = self.busy
            self.busy = ""
            return web.Response(status=429, headers={"Retry-After": pause})
        if "activity" in request.path:
            return await self._echo(request)
        if request.method == "GET" and request.path.endswith("/projects"):
            return web.json_response({"projects": [{"id": "Atlas Three"}], "total": 1})
        if request.path.endswith("/projects/none"):
            return web.Response(status=418, reason="Teapot", text="no", headers={"X-Why": "tea"})
        if request.path.endswith("/topology"):
            stream = web.StreamResponse(headers={"Content-Type": "text/event-stream"})
            await stream.prepare(request)
            await stream.write(b"data: 1\n\n")
            await stream.write(b"data: 2\n\n")
            while "follow" in request.query:
                await asyncio.sleep(0.01)
                await stream.write(b"data: 3\n\n")
            return stream
        return web.json_response({"by": "whoosh"}, status=201, headers={"Server": "whoosh/1"})

    async def _echo(self, request: web.Request) -> web.StreamResponse:
        socket = web.WebSocketResponse()
        await socket.prepare(request)
        async for message in socket:
            await socket.send_str(f"heard {message.data}")
            await socket.close()
        return socket


@pytest.fixture
async def legacy() -> AsyncIterator[Legacy]:
    made = Legacy()
    app = web.Application()
    app.router.add_route("*", "/{path:.*}", made.answer)
    with suppress(RuntimeError):
        async with served(app) as made.url:
            yield made


async def copies(node: UnreplicatedNode) -> list[MirroredEvent]:
    """What was offered to the comparison since it was asked last."""
    return list((await node.plugins[0].mirror.drain_queue_into_batch()).events)


async def created(ask: Caller) -> str:
    reply = await ask.post("/api/v1/projects", PROJECT, checked=False, headers={"X-Team": "blue"})
    assert reply.status == 201, reply.text
    return "whoosh" if reply.body.get("by") == "whoosh" else "swoosh"


async def test_each_part_is_answered_by_the_side_that_its_flag_names(legacy: Legacy, serve: Serve) -> None:
    node = replacing(legacy.url, council="legacy")
    ask = await serve(node)
    assert (await created(ask), await copies(node)) == ("whoosh", [])
    [(method, path, body, team)] = legacy.heard
    assert (method, path, team) == ("POST", "/api/v1/projects", "blue") and b"atlas" in body
    node.does("@cluster", "FLAG_SET", {"name": "route.council", "value": "shadow"}, by="admin")
    assert await created(ask) == "whoosh"
    assert [copy.request for copy in await copies(node)] == ["POST /api/v1/projects"]
    assert node.machine.project("atlas") is None


async def test_webhooks_that_whoosh_never_had_are_answered_here(legacy: Legacy, serve: Serve) -> None:
    ask = await serve(replacing(legacy.url, ingestion="legacy"))
    for forge, by in (("gitea", 1), ("github", 0), ("gitlab", 0)):
        legacy.heard.clear()
        await ask.post(f"/webhooks/{forge}", {}, checked=False)
        assert len(legacy.heard) == by


async def test_what_swoosh_answers_whoosh_is_told(legacy: Legacy, serve: Serve) -> None:
    node = replacing(legacy.url)
    ask = await serve(node)
    assert await created(ask) == "swoosh"
    assert node.machine.project("atlas") is not None
    assert [each[:2] for each in legacy.heard] == [("POST", "/api/v1/projects")] and len(await copies(node)) == 1
    assert (await ask.get("/api/v1/projects/atlas", checked=False)).body["id"] == "atlas"
    assert len(legacy.heard) == 1, "a read is not repeated"


@pytest.mark.parametrize(("pause", "told", "untold"), [("0.05", 2, 0), ("60", 1, 1)])
async def test_a_busy_whoosh_is_told_after_a_short_pause_only(
    legacy: Legacy, serve: Serve, pause: str, told: int, untold: int
) -> None:
    """The caller waits meanwhile."""
    ask = await serve(replacing(legacy.url))
    legacy.busy = pause
    assert await created(ask) == "swoosh"
    assert (len(legacy.heard), (await ask.get("/rollout")).body["untold"]) == (told, untold)


async def test_whoosh_is_told_of_an_event_once_it_is_decided(
    legacy: Legacy, serve: Serve, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(webhooks, "RETRY_INTERVAL_SECONDS", 0.01)
    monkeypatch.setattr(webhooks, "RESPONSE_TIMEOUT_SECONDS", 0.05)
    node = replacing(legacy.url)
    node.config.issues = IssueSettings(**SECRET_KEYS)
    node.begins("atlas", repository="https://gitea.example/chorus/atlas.git")
    node.unreadable = build_not_admitted_response(Code.NO_LEADER, "no leader is known")
    body, headers = delivery("gitea", Issue("gitea", "mona", "swoosh").opened())
    reply = await (await serve(node)).post("/webhooks/gitea", body, headers=headers)
    assert (reply.status, legacy.heard) == (202, [])
    node.unreadable = None
    await asyncio.gather(*node.background)
    assert [each[:2] for each in legacy.heard] == [("POST", "/webhooks/gitea")]


async def test_a_change_that_nobody_knows_of_counts_as_untold(legacy: Legacy, serve: Serve) -> None:
    node = replacing(legacy.url)
    node.instead = lambda items: [build_unknown_outcome_response("leadership was lost")] * len(items)
    ask = await serve(node)
    reply = await ask.post("/api/v1/projects", PROJECT, checked=False)
    assert (reply.body["code"], legacy.heard) == ("OUTCOME_UNKNOWN", [])
    assert (await ask.get("/rollout")).body["untold"] == 1


async def test_only_swoosh_decides_about_a_council_that_it_holds(legacy: Legacy, serve: Serve) -> None:
    """If WHOOSH gave away a role that SWOOSH does not know, two agents could get it."""
    ask = await serve(replacing(legacy.url))
    assert await created(ask) == "swoosh"
    told = len(legacy.heard)
    reply = await ask.post("/api/v1/councils/atlas/claims", {"agent_id": "eve", "role_name": "cook"}, checked=False)
    assert reply.status == 404 and "X-Swoosh-Node" in reply.headers, reply.text
    assert len(legacy.heard) == told
    elsewhere = await ask.post("/api/v1/councils/old/claims", {"agent_id": "eve", "role_name": "lead"}, checked=False)
    assert elsewhere.body["by"] == "whoosh"


async def test_agents_do_not_wait_for_this_cluster_while_whoosh_answers(
    legacy: Legacy, serve: Serve, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(to_whoosh, "SYNC_TIMEOUT_SECONDS", 0.01)
    node = replacing(legacy.url, council="legacy")
    monkeypatch.setattr(node, "read", lambda *_: asyncio.Event().wait())  # there is no quorum
    reply = await (await serve(node)).post("/api/v1/agents/register", {"agent_id": "ada"}, checked=False)
    assert reply.body["by"] == "whoosh"


async def test_whoosh_is_told_its_own_ids(legacy: Legacy, serve: Serve) -> None:
    """Some names that WHOOSH gives its projects are no project ids, so SWOOSH makes one."""
    node = replacing(legacy.url, ingestion="shadow")
    ask = await serve(node)
    made = await ask.post("/api/v1/projects", {"name": "Atlas Three", "core_roles": ["lead"]}, checked=False)
    ours = made.body["project_id"]
    assert ours.startswith("atlas-three-") and node.machine.project(ours) is not None
    await ask.post("/api/v1/tasks/ingest", {"project_id": ours, "issue": {"number": 7}}, checked=False)
    *_, listed, (_, path, body, _) = legacy.heard
    assert listed[1].startswith("/api/v1/projects?") and path == "/api/v1/tasks/ingest"
    assert json.loads(body)["project_id"] == "Atlas Three"
    assert (await copies(node))[-1].project == "Atlas Three"
    await ask.get(f"/api/v1/tasks/{ours}.7", checked=False)
    assert [path for _, path, _, _ in legacy.heard[-2:]] == ["/api/v1/tasks/ingest", "/api/v1/tasks/Atlas%20Three.7"]


async def test_a_long_word_does_not_hold_up_the_node(legacy: Legacy, serve: Serve) -> None:
    ask = await serve(replacing(legacy.url, council="legacy"))
    reply = await ask.post("/api/v1/projects", {"name": "a" * 1_000_000}, checked=False)
    assert reply.body["by"] == "whoosh" and len(legacy.heard[-1][2]) > 1_000_000


async def test_calls_that_only_whoosh_can_answer_are_counted(legacy: Legacy, serve: Serve) -> None:
    ask = await serve(replacing(legacy.url))
    reply = await ask.post("/api/v1/tasks/old.7/claim", {"agent_id": "ada"}, checked=False)
    assert reply.body["by"] == "whoosh" and "X-Swoosh-Node" not in reply.headers
    assert (await ask.get("/rollout")).body["left_to_whoosh"] == 1


async def test_a_bypass_sends_everything_back_until_its_end(legacy: Legacy, serve: Serve) -> None:
    node = replacing(legacy.url)
    ask = await serve(node)
    now_ms = time.time_ns() // 1_000_000
    node.does("@cluster", "FLAG_SET", {"name": "bypass", "value": "on", "expires_ms": now_ms + 60_000}, by="admin")
    assert await created(ask) == "whoosh"
    assert (await ask.get("/rollout")).body["bypass_until_ms"] == now_ms + 60_000
    node.does("@cluster", "FLAG_SET", {"name": "bypass", "value": "off"}, by="admin")
    assert await created(ask) == "swoosh"


async def test_headers_errors_and_streams_pass_as_they_are(legacy: Legacy, serve: Serve) -> None:
    ask = await serve(replacing(legacy.url, council="legacy"))
    reply = await ask.get("/api/v1/projects/none?a=x%20y", checked=False)
    assert (reply.status, reply.text, reply.headers["X-Why"]) == (418, "no", "tea")
    assert "X-Swoosh-Node" not in reply.headers and "Content-Security-Policy" not in reply.headers
    assert legacy.heard[-1][1] == "/api/v1/projects/none?a=x%20y"
    reply = await ask.get("/api/v1/topology", checked=False)
    assert (reply.text, reply.headers["Content-Type"]) == ("data: 1\n\ndata: 2\n\n", "text/event-stream")
    assert (await ask.post("/api/v1/auth/login", {}, checked=False)).headers["Server"] == "whoosh/1"
    async with ask.session.ws_connect(ask.base + "/api/v1/teams/atlas/activity") as socket:
        await socket.send_str("hello")
        assert (await socket.receive()).data == "heard hello"


async def test_without_whoosh_the_caller_learns_whether_to_repeat(serve: Serve) -> None:
    """Nothing listens at the address, so nothing was sent. What SWOOSH answers itself is not affected."""
    node = replacing("http://127.0.0.1:9", council="legacy")
    ask = await serve(node)
    reply = await ask.post("/api/v1/projects", PROJECT, checked=False)
    assert (reply.status, reply.body["admitted"]) == (503, False) and "WHOOSH cannot be reached" in reply.text
    calls = (await ask.get("/rollout")).body["calls"]
    assert (calls["answered"], calls["failed"]) == (1, 1)
    node.does("@cluster", "FLAG_SET", {"name": "route.council", "value": "swoosh"}, by="admin")
    assert await created(ask) == "swoosh"
    assert (await ask.get("/rollout")).body["untold"] == 1


async def test_a_node_that_is_cut_off_goes_by_the_flags_on_its_disk(legacy: Legacy, serve: Serve) -> None:
    node = replacing(legacy.url, council="legacy")
    node.has_caught_up = False
    node.unready_reasons = ["no leader"]
    node.raft.leader = None
    node.running_seconds = to_whoosh.LEADER_SEARCH_SECONDS
    ask = await serve(node)
    assert await created(ask) == "whoosh"
    node.machine.position = Position(0, 0, 0)
    reply = await ask.get("/api/v1/projects/atlas", checked=False)
    assert (reply.status, reply.body["code"]) == (503, "COLD")


@pytest.mark.parametrize(("leader", "running_seconds"), [(None, 0.1), ("n2", 60.0)])
async def test_a_node_that_may_have_missed_a_switch_passes_nothing_on(legacy, serve, leader, running_seconds):
    node = replacing(legacy.url, council="shadow")
    node.has_caught_up = False
    node.raft.leader = leader
    node.running_seconds = running_seconds
    reply = await (await serve(node)).post("/api/v1/projects", PROJECT, checked=False)
    assert (reply.status, reply.body["code"], legacy.heard) == (503, "COLD", [])


async def test_a_websocket_that_cannot_begin_opens_none_at_whoosh(legacy: Legacy, serve: Serve) -> None:
    ask = await serve(replacing(legacy.url, council="legacy"))
    reply = await ask.get("/api/v1/teams/a/activity", checked=False, headers={"Upgrade": "websocket"})
    assert (reply.status, reply.body["code"], legacy.heard) == (400, "MALFORMED", [])


@pytest.mark.slow
async def test_open_websockets_hold_up_no_other_call(legacy: Legacy, serve: Serve) -> None:
    ask = await serve(replacing(legacy.url, council="legacy"))
    async with AsyncExitStack() as stack:
        for _ in range(CONNECTIONS_PER_SYSTEM + 1):
            await stack.enter_async_context(ask.session.ws_connect(ask.base + "/api/v1/teams/atlas/activity"))
        assert (await ask.get("/api/v1/projects/none", checked=False)).status == 418


async def test_streams_end_with_the_license(legacy: Legacy, serve: Serve) -> None:
    node = replacing(legacy.url, council="legacy")
    ask = await serve(node)
    async with (
        ask.session.ws_connect(ask.base + "/api/v1/teams/atlas/activity") as socket,
        ask.session.get(ask.base + "/api/v1/topology?follow") as stream,
    ):
        assert await stream.content.readline() == b"data: 1\n"
        node.outbound_rules.closed = lambda project: "license l is denied"
        assert (await socket.receive()).type is WSMsgType.CLOSE
        with pytest.raises(ClientPayloadError):
            await stream.read()


async def test_whoosh_is_told_of_work_on_an_issue_under_its_own_id(serve: Serve) -> None:
    async with whoosh() as theirs:
        node = replacing(theirs.url)
        ask = await serve(node)
        await ask.post("/api/v1/projects", PROJECT)
        node.grant_license("atlas")
        for number in (7, 8):
            added = await ask.post("/api/v1/tasks/ingest", {"project_id": "atlas", "issue": issue(number)})
            for step in ("claim", "complete"):
                await ask.post(f"/api/v1/tasks/{added.body['task_id']}/{step}", {"agent_id": "ada", "result": "Done."})
        assert {name: task["result"] for name, task in theirs.tasks.items()} == {"atlas.7": "Done.", "atlas.8": "Done."}
        assert (await ask.get("/rollout")).body["untold"] == 0


async def test_a_node_says_whether_it_is_in_front_of_a_whoosh(legacy: Legacy, serve: Serve) -> None:
    node = replacing(legacy.url)
    node.has_caught_up = False
    assert (await (await serve(node)).get("/health/standalone")).status == 404
    assert (await (await serve(UnreplicatedNode())).get("/health/standalone")).status == 200


@pytest.mark.parametrize("method", ["POST", "PUT", "DELETE"])
async def test_a_write_whose_connection_breaks_is_not_repeated(serve, method):
    async with whoosh() as theirs:
        theirs.faults = [hangs_up]
        ask = await serve(replacing(theirs.url, council="legacy"))
        async with ask.session.request(method, f"{ask.base}/api/v1/projects", json=PROJECT) as answer:
            assert ((await answer.json())["code"], len(theirs.heard)) == ("OUTCOME_UNKNOWN", 1)


async def test_a_change_is_not_repeated_after_a_503(serve):
    async with whoosh() as theirs:
        theirs.faults = [says(503, Retry_After="0.01")]
        ask = await serve(replacing(theirs.url))
        assert await created(ask) == "swoosh"
        assert (len(theirs.heard), (await ask.get("/rollout")).body["untold"]) == (1, 1)


@pytest.mark.parametrize("path", ["/api/v1/projects", "/api/v1/agents/register"])
async def test_a_write_that_has_waited_in_its_socket_is_not_passed_on(legacy, serve, monkeypatch, path):
    monkeypatch.setattr(arrival, "_read_socket_age_us", lambda _: 2_100_000)
    ask = await serve(replacing(legacy.url, council="shadow"))
    reply = await ask.post(path, PROJECT | {"agent_id": "ada"}, checked=False)
    assert (reply.status, reply.body["admitted"], legacy.heard) == (503, False, [])
    assert "has waited for over 2 s" in reply.text


async def test_the_wait_is_checked_again_once_there_is_a_connection(legacy, serve, monkeypatch):
    node = replacing(legacy.url, council="shadow")
    ask = await serve(node)
    create_socket = outbound._create_reset_on_close_socket
    uptime_us = node.clock.uptime_us

    def freeze_and_create_socket(info):
        monkeypatch.setattr(node.clock, "uptime_us", lambda: uptime_us() + 3_000_000)
        return create_socket(info)

    monkeypatch.setattr(
        node.plugins[0].to_whoosh._http._passing_on.connector, "_socket_factory", freeze_and_create_socket
    )
    reply = await ask.post("/api/v1/projects", PROJECT, checked=False)
    assert (reply.status, reply.body["admitted"], legacy.heard) == (503, False, [])


async def test_a_write_whose_caller_has_left_is_not_passed_on(legacy, serve):
    node = replacing(legacy.url, council="shadow")
    ask = await serve(node)
    proxy = node.plugins[0].to_whoosh
    proxy.recorder.record_if_webhook = lambda request, _: request.transport.close()
    with pytest.raises(ClientError):
        await ask.session.post(f"{ask.base}/api/v1/projects", json=PROJECT)
    assert ((await ask.get("/rollout")).body["calls"]["failed"], legacy.heard) == (1, [])


async def test_a_load_balancers_retry_after_a_timeout_is_not_passed_on_but_a_slow_clock_is_learnt(legacy, serve):
    node = replacing(legacy.url, council="shadow")
    node.config.trusted_proxies = (ip_network("127.0.0.0/8"),)
    ask = await serve(node)

    async def post(age_ms):
        start = {"X-Request-Start": f"t={time.time_ns() // 1_000_000 - age_ms}"}
        return (await ask.post("/api/v1/projects", PROJECT, checked=False, headers=start)).status

    assert [await post(age_ms) for age_ms in (24_000, 0, 24_000, 0)] == [503, 201, 503, 201]
    statuses = [await post(3_600_000) for _ in range(PROXY_LAGS_KEPT)]
    assert (statuses[0], statuses[-1]) == (503, 201)


async def test_a_duplicate_is_not_sent_on_and_is_counted_only_where_the_first_was_not_sent(serve):
    async with whoosh() as theirs:
        node = replacing(theirs.url)
        ask = await serve(node)
        await ask.post("/api/v1/projects", PROJECT)
        node.grant_license("atlas")
        added = await ask.post("/api/v1/tasks/ingest", {"project_id": "atlas", "issue": issue(7)})
        path = f"/api/v1/tasks/{added.body['task_id']}"
        claim = partial(ask.post, f"{path}/claim", {"agent_id": "ada"}, headers={"Idempotency-Key": "1"})
        await claim()
        await ask.post(f"{path}/complete", {"agent_id": "ada", "status": "released"})
        assert (await claim()).body["duplicate"]
        assert (theirs.tasks["atlas.7"]["status"], (await ask.get("/rollout")).body["untold"]) == ("open", 0)
        node.plugins[0].to_whoosh._sent_changes = SentChanges()  # as on another node
        assert (await claim()).body["duplicate"]
        assert (theirs.tasks["atlas.7"]["status"], (await ask.get("/rollout")).body["untold"]) == ("open", 1)


async def test_each_sign_of_life_is_sent_on_but_not_its_copy(legacy, serve):
    ask = await serve(replacing(legacy.url))
    await ask.post("/api/v1/agents/register", {"agent_id": "ada"})
    for headers in ({}, {}, {"Idempotency-Key": "1"}, {"Idempotency-Key": "1"}):
        await ask.post("/api/v1/agents/ada/status", {"status": "busy"}, headers=headers)
    assert len(legacy.heard) == 4


@pytest.mark.parametrize(
    ("mode", "fault", "compared", "optional"),
    [
        ("shadow", is_well, 1, []),
        ("shadow", says(429), 0, []),
        ("shadow", says(401), 0, []),
        ("shadow", says(502), 0, [True]),
        ("shadow", hangs_up, 0, [True]),
        ("swoosh", says(401), 1, []),
        ("swoosh", hangs_up, 0, [True]),
        ("legacy", is_well, 0, [False]),
    ],
)
async def test_a_request_is_compared_only_if_whoosh_has_decided_it(serve, mode, fault, compared, optional):
    async with whoosh() as theirs:
        theirs.faults = [fault]
        node = replacing(theirs.url, **({} if mode == "swoosh" else {"council": mode}))
        await (await serve(node)).post("/api/v1/projects", PROJECT, checked=False)
        batch = await node.plugins[0].mirror.drain_queue_into_batch()
        assert (len(batch.events), [each.is_in_doubt for each in batch.optional]) == (compared, optional)
