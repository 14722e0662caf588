"""The shim as a reverse proxy, between aiohttp's client and real servers with prepared answers."""

import asyncio
import gzip
import json
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import Any
from unittest.mock import Mock

import aiohttp
import pytest
from aiohttp import web
from aiohttp.test_utils import make_mocked_request

from cluster.chaos.programs import find_free_port
from cluster.http.legacy_proxy import SHIM_HEALTH_PATH, ShimProxy
from cluster.runtime.clock import SystemClock
from swoosh import limits
from swoosh.client.retry import Policy
from swoosh.client.shim import fetch_current_window
from swoosh.client.standalone import send_standalone_probe
from swoosh.client.transport import RequestNotSent
from tests.helpers.common.caller_tls import Authority, certificate_of, pin_of
from tests.helpers.common.web import served
from tests.helpers.node.terminal import port_of
from tests.helpers.node.unreplicated_node import UnreplicatedNode

CLAIM = "/api/v1/councils/atlas/claims"
PROPOSAL = {"current_state_hash": "genesis", "transition": "T", "inputs_hash": "a" * 64, "signer": "s"}
OK = {"success": True}

Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]


def says(status: int, **body: Any) -> Handler:
    async def answer(_: web.Request) -> web.StreamResponse:
        return web.json_response(body, status=status, headers={"Retry-After": "1"} if status == 503 else {})

    return answer


async def hangs_up(request: web.Request) -> web.StreamResponse:
    assert request.transport is not None
    request.transport.abort()
    return web.Response()


class Node:
    """A server that replaces a node. ``answer`` handles requests; the server records them."""

    def __init__(self) -> None:
        self.asked: list[web.Request] = []
        self.bodies: list[bytes] = []
        self.url = ""
        self.has_whoosh = False
        self.answer: Handler = says(200, **OK)

    async def handle(self, request: web.Request) -> web.StreamResponse:
        if request.path == "/health/standalone":
            return web.Response(status=404 if self.has_whoosh else 200)
        if request.path == "/windows":
            return web.json_response({"window_id": "W-1"})
        self.asked.append(request)
        self.bodies.append(await request.read())
        return await self.answer(request)

    def said(self, name: str) -> list[str | None]:
        return [request.headers.get(name) for request in self.asked]


@asynccontextmanager
async def listening(node: Node) -> AsyncIterator[Node]:
    app = web.Application(client_max_size=8 << 20)
    app.router.add_route("*", "/{path:.*}", node.handle)
    async with served(app, auto_decompress=False, shutdown_timeout=0.1) as node.url:
        yield node


@asynccontextmanager
async def shim_before(*endpoints: str, budget: float = 8.0) -> AsyncIterator[aiohttp.ClientSession]:
    """A client that only talks to the shim."""
    proxy = ShimProxy(endpoints, Policy(budget=budget, attempt=2.0), SystemClock())
    try:
        async with (
            served(proxy.build_app(), auto_decompress=False) as url,
            aiohttp.ClientSession(url, auto_decompress=False) as session,
        ):
            yield session
    finally:
        await proxy.close()


@pytest.fixture
async def node() -> AsyncIterator[Node]:
    async with listening(Node()) as made:
        yield made


@pytest.fixture
async def other() -> AsyncIterator[Node]:
    async with listening(Node()) as made:
        yield made


@pytest.fixture
async def caller(node: Node, other: Node) -> AsyncIterator[aiohttp.ClientSession]:
    async with shim_before(node.url, other.url) as session:
        yield session


@pytest.fixture
def closed() -> str:
    return f"http://127.0.0.1:{find_free_port()}"


# --- passing requests on ----------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("method", "answer"), [("POST", hangs_up), ("POST", says(503)), ("PUT", hangs_up), ("GET", says(503))]
)
async def test_a_request_that_may_have_reached_whoosh_is_sent_once(node, other, caller, method, answer):
    for each in (node, other):
        each.has_whoosh = True
        each.answer = answer
    async with caller.request(method, CLAIM) as response:
        assert (response.status, len(node.asked + other.asked)) == (503, 1)


async def test_a_write_is_not_sent_towards_whoosh_once_its_caller_has_left(node: Node) -> None:
    node.has_whoosh = True
    shim = ShimProxy([node.url], Policy(budget=0.2), SystemClock())
    request = make_mocked_request("POST", CLAIM, transport=Mock(is_closing=lambda: True))
    try:
        with pytest.raises(RequestNotSent, match="no longer waits"):
            await shim._send_post_with_retries(request, [], b"{}")
    finally:
        await shim.close()
    assert node.asked == []


async def test_an_answer_is_passed_on_unchanged(node: Node, caller: aiohttp.ClientSession) -> None:
    packed = gzip.compress(b"an answer")

    async def answer(_: web.Request) -> web.StreamResponse:
        headers = [("Set-Cookie", "a=1"), ("Set-Cookie", "b=2"), ("Content-Encoding", "gzip"), ("ETag", 'W/"x"')]
        connection = [("Connection", "keep-alive, X-Hop"), ("X-Hop", "1"), ("Keep-Alive", "timeout=5")]
        return web.Response(status=203, reason="As Told", body=packed, headers=[*headers, *connection])

    node.answer = answer
    async with caller.get("/state?projection=Council,Meta&project=a%2Fb") as reply:
        assert (reply.status, reply.reason, await reply.read()) == (203, "As Told", packed)
        assert reply.headers.getall("Set-Cookie") == ["a=1", "b=2"] and reply.headers["ETag"] == 'W/"x"'
        assert "X-Hop" not in reply.headers and "Keep-Alive" not in reply.headers
    assert node.asked[0].path_qs == "/state?projection=Council,Meta&project=a/b"


async def test_a_request_names_its_client_and_has_no_connection_headers(
    node: Node, caller: aiohttp.ClientSession
) -> None:
    headers = {
        "Connection": "X-Secret-Hop",
        "X-Secret-Hop": "1",
        "X-Forwarded-For": "203.0.113.7",
        "Authorization": "Bearer t",
        "User-Agent": "chorus/0.5",
    }
    async with caller.post(CLAIM, json={}, headers=headers):
        pass
    [request] = node.asked
    assert request.headers["X-Forwarded-For"] == "203.0.113.7, 127.0.0.1"
    assert request.headers["Host"] == node.url.removeprefix("http://")
    assert (request.headers["Authorization"], request.headers["User-Agent"]) == ("Bearer t", "chorus/0.5")
    assert "X-Secret-Hop" not in request.headers and request.headers["Via"] == "1.1 swoosh-shim"


async def test_head_options_and_not_modified_have_no_body(node: Node, caller: aiohttp.ClientSession) -> None:
    async with caller.head("/health/ready") as reply:
        assert (reply.status, await reply.read()) == (200, b"")
    node.answer = says(304)
    async with caller.get("/state", headers={"If-None-Match": 'W/"x"'}) as reply:
        assert (reply.status, await reply.read()) == (304, b"")
    assert node.said("If-None-Match")[-1] == 'W/"x"'
    async with caller.options("/leader") as reply:
        assert reply.status == 304


async def test_a_long_answer_is_streamed(node: Node, caller: aiohttp.ClientSession) -> None:
    heard = asyncio.Event()

    async def answer(request: web.Request) -> web.StreamResponse:
        response = web.StreamResponse()
        await response.prepare(request)
        await response.write(b"first\n")
        await heard.wait()
        await response.write(b"second\n")
        return response

    node.answer = answer
    async with caller.get("/wal") as reply:
        assert await reply.content.readline() == b"first\n"
        heard.set()
        assert await reply.content.readline() == b"second\n"


@pytest.mark.parametrize("length", [None, 1_000], ids=["chunked", "of a known length"])
async def test_an_incomplete_answer_does_not_look_complete(
    node: Node, caller: aiohttp.ClientSession, length: int | None
) -> None:
    async def answer(request: web.Request) -> web.StreamResponse:
        response = web.StreamResponse()
        response.content_length = length
        await response.prepare(request)
        await response.write(b"half")
        return await hangs_up(request)

    node.answer = answer
    async with caller.get("/wal") as reply:
        with pytest.raises(aiohttp.ClientError):
            await reply.read()


# --- adding missing values --------------------------------------------------------------------------------------------


async def test_a_claim_is_stamped_and_its_key_is_left_to_the_node(node: Node, caller: aiohttp.ClientSession) -> None:
    async with caller.post(CLAIM, json={"agent_id": "ada"}) as reply:
        assert await reply.json() == OK
    assert node.said("X-Swoosh-Window-Id") == ["W-1"] and node.said("X-Swoosh-HLC") != [None]
    assert node.said("X-Swoosh-Idem-Key") == [None] and node.bodies == [b'{"agent_id": "ada"}']
    async with caller.post(CLAIM, json={}, headers={"X-Swoosh-Idem-Key": "his", "window_id": "W-0"}):
        assert node.said("X-Swoosh-Idem-Key")[-1] == "his" and node.said("X-Swoosh-Window-Id")[-1] is None


async def test_a_webhook_is_passed_on_to_the_byte(node: Node, caller: aiohttp.ClientSession) -> None:
    body = b'{"action":  "opened", "number": 1.0}'
    async with caller.post("/webhooks/gitea", data=body, headers={"X-Gitea-Signature": "ab"}):
        pass
    assert node.bodies == [body] and node.said("X-Gitea-Signature") == ["ab"]


# --- repeating requests -----------------------------------------------------------------------------------------------


async def test_a_request_is_repeated_at_the_next_node_if_one_cannot_answer(
    node: Node, other: Node, caller: aiohttp.ClientSession
) -> None:
    node.answer = hangs_up
    async with caller.post("/transition", json=PROPOSAL) as reply:
        assert (reply.status, await reply.json()) == (200, OK)
    keys = {json.loads(body)["idem_key"] for body in [*node.bodies, *other.bodies]}
    assert (len(node.bodies), len(other.bodies), len(keys)) == (1, 1, 1)
    async with caller.post(CLAIM, json={}):
        assert len(node.bodies) == 1, "who answered last is asked first"


async def test_a_read_tries_each_node_until_one_answers(node: Node, other: Node, closed: str) -> None:
    node.answer = says(503, code="COLD", admitted=False)
    async with shim_before(closed, node.url, other.url) as caller:
        async with caller.get("/state") as reply:
            assert (reply.status, await reply.json()) == (200, OK)
        async with caller.get(SHIM_HEALTH_PATH) as reply:
            found = {each["url"]: each["last"] for each in (await reply.json())["endpoints"]}
        assert (found[node.url], found[other.url]) == ("503", "200") and "cannot connect" in str(found.values())
    async with shim_before(node.url, node.url) as caller, caller.get("/health/ready") as reply:
        assert (reply.status, (await reply.json())["code"]) == (503, "COLD"), "and the last answer is passed on"


async def test_other_requests_are_sent_only_once(node: Node, other: Node, caller: aiohttp.ClientSession) -> None:
    node.answer = other.answer = says(503, code="OUTCOME_UNKNOWN", admitted=True)
    for method, path in (("POST", "/admin/transfer-leadership"), ("PUT", CLAIM)):
        async with caller.request(method, path, data=b"{}") as reply:
            assert (reply.status, (await reply.json())["code"]) == (503, "OUTCOME_UNKNOWN")
    assert [request.method for request in (*node.asked, *other.asked)] == ["POST", "PUT"]


# --- the proxy's own answers ------------------------------------------------------------------------------------------


async def test_a_request_that_reached_no_node_is_answered_as_not_applied(closed: str) -> None:
    async with shim_before(closed, closed, budget=2.0) as caller:
        async with caller.post(CLAIM, json={}) as reply:
            body = await reply.json()
        assert (reply.status, body["code"], body["admitted"]) == (503, "NO_LEADER", False)
        assert reply.headers["Retry-After"] == "1" and "no endpoint could be reached" in body["error"]
        async with caller.get(SHIM_HEALTH_PATH) as reply:
            assert reply.status == 200 and (await reply.json())["status"] == "serving"


async def test_a_request_without_an_answer_is_answered_as_unknown(node: Node) -> None:
    node.answer = hangs_up
    async with shim_before(node.url, budget=2.0) as caller, caller.post(CLAIM, json={}) as reply:
        body = await reply.json()
        assert (reply.status, body["code"], body["admitted"]) == (503, "OUTCOME_UNKNOWN", True)
        assert reply.headers["Retry-After"] == "1"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("path", "largest"),
    [
        ("/transition", limits.BODY_BYTES_MAX),
        ("/transitions", limits.BATCH_BODY_BYTES_MAX),
        ("/webhooks/gitea", limits.BATCH_BODY_BYTES_MAX),
    ],
)
async def test_a_body_has_the_same_size_limit_as_at_a_node(
    node: Node, caller: aiohttp.ClientSession, path: str, largest: int
) -> None:
    async def stream(size: int) -> AsyncIterator[bytes]:
        for _ in range(size // 1_024):
            yield b" " * 1_024
        yield b" " * (size % 1_024)

    async with caller.post(path, data=stream(largest)) as reply:
        assert reply.status == 200 and len(node.bodies[-1]) == largest
    async with caller.post(path, data=stream(largest + 1)) as reply:
        assert (reply.status, (await reply.json())["code"]) == (413, "TOO_LARGE")
    assert len(node.bodies) == 1


async def test_the_offer_of_another_protocol_is_declined(node: Node, caller: aiohttp.ClientSession) -> None:
    """Java's client makes it with each request."""
    offer = {"Connection": "Upgrade, HTTP2-Settings", "Upgrade": "h2c", "HTTP2-Settings": "AAEAAEAAAAIAAAAA"}
    for _ in range(2):
        async with caller.post(CLAIM, json={"role": "lead"}, headers=offer) as reply:
            assert (reply.status, await reply.json()) == (200, OK)
    assert node.said("Upgrade") == node.said("HTTP2-Settings") == [None, None]


@pytest.mark.parametrize(
    ("path", "headers"),
    [
        ("/watch", {}),
        ("/state", {"Accept": "text/event-stream"}),
        ("/api/v1/teams/atlas/activity", {"Connection": "Upgrade", "Upgrade": "websocket"}),
    ],
)
async def test_endless_streams_are_refused_with_a_reason(
    node: Node, caller: aiohttp.ClientSession, path: str, headers: dict[str, str]
) -> None:
    async with caller.get(path, headers=headers) as reply:
        assert (reply.status, (await reply.json())["code"]) == (501, "NOT_IMPLEMENTED")
    assert node.asked == []


async def test_the_shims_own_requests_reach_a_node_with_a_pinned_key(tmp_path):
    (authority := Authority(tmp_path)).issue()
    async with port_of(UnreplicatedNode(), certificate=certificate_of(authority)) as listener:
        base = f"https://{pin_of(authority)}@127.0.0.1:{listener.port}"
        async with aiohttp.ClientSession() as session:
            assert await send_standalone_probe(session, base, None) == 200
            assert await fetch_current_window(session, base, {})
