"""Outbound requests: allowed addresses, the license gate, time and size limits. Uses small servers on loopback."""

import asyncio
import socket
import threading
import traceback
from collections.abc import AsyncIterator, Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager

import pytest
from aiohttp import web

from cluster.chaos.programs import find_free_port
from cluster.network.circuit_breaker import BREAKER_PAUSE_SECONDS, FAILURE_THRESHOLD, FIRST_BUSY_PAUSE_SECONDS
from cluster.network.outbound import (
    CONNECTIONS_PER_SYSTEM,
    GRACE_END_MARGIN_SECONDS,
    OutboundBlocked,
    OutboundCall,
    OutboundClient,
    OutboundHttpTransport,
    OutboundRules,
    RemoteSystemBusy,
    Reply,
    UnreachableError,
    extract_host_and_port,
    is_busy_reply,
)
from cluster.providers.sinks import REQUESTS_IN_FLIGHT_MAX
from cluster.providers.task_pool import CONCURRENCY_MAX
from cluster.runtime.clock import ManualClock
from cluster.telemetry.metrics import OUTSIDE_SYSTEM_NAMES
from swoosh.client.transport import HttpTransport, ResponseLost

Answering = Callable[[web.BaseRequest], Awaitable[web.StreamResponse]]


class Elsewhere:
    """A server, and the requests it got."""

    def __init__(self, answering: Answering | None) -> None:
        self.asked: list[web.BaseRequest] = []
        self.connections = 0
        self._answering = answering

    async def answer(self, request: web.BaseRequest) -> web.StreamResponse:
        self.asked.append(request)
        return await self._answering(request) if self._answering else web.Response(text="here")

    @asynccontextmanager
    async def open(self) -> AsyncIterator[str]:
        runner = web.ServerRunner(web.Server(self.answer, access_log=None), shutdown_timeout=0.01)
        await runner.setup()
        site = web.TCPSite(runner, "127.0.0.1", 0)
        await site.start()
        try:
            yield f"http://127.0.0.1:{runner.addresses[0][1]}"
        finally:
            await runner.cleanup()


@asynccontextmanager
async def way_out(*allowed: str, proxy: str = "") -> AsyncIterator[tuple[OutboundRules, OutboundClient, ManualClock]]:
    """An open gate before these addresses."""
    clock = ManualClock()
    rules = OutboundRules(clock, allowed)
    rules.closed = lambda project: None
    sockets = OutboundHttpTransport(proxy=proxy)
    try:
        yield rules, OutboundClient(rules, sockets.send), clock
    finally:
        await sockets.close()


async def refused(outbound: OutboundClient, call: OutboundCall) -> str:
    with pytest.raises(OutboundBlocked) as found:
        await outbound.send_request(call)
    return str(found.value)


async def failed(outbound: OutboundClient, call: OutboundCall) -> str:
    with pytest.raises(UnreachableError) as found:
        await outbound.send_request(call)
    return str(found.value)


def nobody() -> str:
    """A URL where nothing listens."""
    return f"http://127.0.0.1:{find_free_port()}"


# --- where to ---------------------------------------------------------------------------------------------------------


async def test_only_configured_addresses_are_reachable_in_any_spelling() -> None:
    server = Elsewhere(None)
    async with server.open() as url, way_out(extract_host_and_port(url)) as (rules, outbound, _):
        assert (await outbound.send_request(OutboundCall("mcp", "GET", url))).body == b"here"
        for other in ("http://127.0.0.1:1/", url.replace("127.0.0.1", "localhost"), "http://[::1", "file:///etc"):
            assert "is not an address this node is configured to reach" in await refused(
                outbound, OutboundCall("mcp", "GET", other)
            )
    assert len(server.asked) == 1
    assert rules.counts == {("mcp", "answered"): 1, ("mcp", "blocked"): 4}


@pytest.mark.parametrize(
    ("url", "address"),
    [
        ("https://KACHING.example/v1", "kaching.example:443"),
        ("http://u:p@h:8080/x?y", "h:8080"),
        ("nats://beats", "beats:4222"),
        ("http://[::1]:80/", "[::1]:80"),
        ("http://h:99999/", "no address"),
    ],
)
def test_an_address_has_one_spelling(url: str, address: str) -> None:
    assert extract_host_and_port(url) == address
    if address != "no address":
        for listed in (address.upper(), f"https://{address}"):
            rules = OutboundRules(ManualClock(), [listed])
            rules.closed = lambda project: None
            rules.raise_if_blocked("mcp", url)


async def test_disk_work_does_not_wait_for_a_silent_name_server(monkeypatch: pytest.MonkeyPatch) -> None:
    """Both would use the threads of the loop."""
    over = threading.Event()
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: over.wait(30))
    async with way_out("system.example:80") as (_, outbound, _):
        await failed(outbound, OutboundCall("mcp", "GET", "http://system.example", timeout=0.05))
        async with asyncio.timeout(10):
            await asyncio.to_thread(bool)
    over.set()


@pytest.mark.parametrize(
    ("address", "listed"),
    [
        ("ada.agents.test:9000", True),
        ("ADA.Agents.Test:9000", True),
        ("ada.agents.test:9001", False),
        ("agents.test:9000", False),
        ("ada.agents.test:9000.evil.test:80", False),
        ("10.0.0.7:8000", True),
        ("10.0.0.70:8000", False),
        ("kaching.test:443", False),
        ("[fd00::7]:9000", True),
        ("[fd01::7]:9000", False),
        ("f:9000", False),
    ],
)
def test_agents_are_reachable_only_at_addresses_that_match_a_pattern(address: str, listed: bool) -> None:
    """Agents report their own addresses, so the addresses allowed for other systems do not apply to them."""
    rules = OutboundRules(
        ManualClock(), ["kaching.test:443"], ["*.AGENTS.test:9000", "10.0.0.?:8000", "[FD00::*]:9000"]
    )
    rules.closed = lambda project: None
    if listed:
        rules.raise_if_blocked("agents", f"http://{address}/health")
    else:
        with pytest.raises(
            OutboundBlocked, match=r"agents: .+ matches no address pattern for agents; see whoosh\.agents"
        ):
            rules.raise_if_blocked("agents", f"http://{address}/health")
    with pytest.raises(OutboundBlocked, match=r"mcp: .+ see outbound\.allow"):
        rules.raise_if_blocked("mcp", "http://ada.agents.test:9000/")


async def test_a_redirect_is_returned_and_not_followed() -> None:
    trap = Elsewhere(None)

    async def away(_: web.BaseRequest) -> web.StreamResponse:
        return web.Response(status=302, headers={"Location": there})

    async with (
        trap.open() as there,
        Elsewhere(away).open() as url,
        way_out(extract_host_and_port(url), extract_host_and_port(there)) as (_, outbound, _),
    ):
        reply = await outbound.send_request(OutboundCall("mcp", "GET", url))
    assert (reply.status, reply.headers["location"]) == (302, there)
    assert not trap.asked


async def test_only_the_configured_proxy_is_used_and_not_that_of_the_environment(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    proxy = Elsewhere(None)
    environment = Elsewhere(None)
    async with proxy.open() as by, environment.open() as wrong:
        monkeypatch.setenv("HTTP_PROXY", wrong)
        monkeypatch.setenv("http_proxy", wrong)
        async with way_out("far.example:80", proxy=by) as (_, outbound, _):
            await outbound.send_request(OutboundCall("slurp", "GET", "http://far.example/path"))
        async with way_out(extract_host_and_port(by)) as (_, outbound, _):
            await outbound.send_request(OutboundCall("slurp", "GET", by))
    assert proxy.asked[0].path == "/path"
    assert proxy.asked[0].host == "far.example"
    assert len(proxy.asked) == 2 and not environment.asked


# --- whether ----------------------------------------------------------------------------------------------------------


async def test_while_the_gate_is_closed_only_the_license_authority_is_reachable() -> None:
    server = Elsewhere(None)
    async with server.open() as url, way_out(extract_host_and_port(url)) as (rules, outbound, _):
        rules.closed = lambda project: f"closed for {project}"
        assert (
            await refused(outbound, OutboundCall("bubble", "POST", url, project="atlas")) == "bubble: closed for atlas"
        )
        assert await refused(outbound, OutboundCall("mcp", "GET", url)) == "mcp: closed for None"
        assert not server.asked
        assert (await outbound.send_request(OutboundCall("kaching", "POST", url))).status == 200
        assert "is not an address" in await refused(
            outbound, OutboundCall("kaching", "POST", "http://elsewhere.example/")
        )


def test_nothing_is_sent_before_the_state_is_known() -> None:
    rules = OutboundRules(ManualClock(), ["h:80"])
    with pytest.raises(OutboundBlocked, match="the state is not known yet"):
        rules.raise_if_blocked("mcp", "http://h/")
    rules.raise_if_blocked("kaching", "http://h/")


async def test_a_silent_address_is_skipped_for_a_while_without_affecting_others() -> None:
    silent = nobody()
    server = Elsewhere(None)
    async with (
        server.open() as url,
        way_out(extract_host_and_port(url), extract_host_and_port(silent)) as (rules, outbound, clock),
    ):
        for _ in range(FAILURE_THRESHOLD):
            assert "mcp at 127.0.0.1:" in await failed(outbound, OutboundCall("mcp", "GET", silent))
        assert "failed 5 times in a row" in await refused(outbound, OutboundCall("mcp", "GET", silent))
        assert list(rules.list_open_breakers()) == [f"mcp at {extract_host_and_port(silent)}"]
        assert (await outbound.send_request(OutboundCall("mcp", "GET", url))).status == 200, "another address"
        assert "Cannot connect" in await failed(outbound, OutboundCall("slurp", "GET", silent)), "another system"
        clock.advance(BREAKER_PAUSE_SECONDS)
        assert "Cannot connect" in await failed(outbound, OutboundCall("mcp", "GET", silent)), "the one trial"
        assert "failed 6 times" in await refused(outbound, OutboundCall("mcp", "GET", silent))


async def test_an_error_status_is_an_answer_and_opens_no_breaker() -> None:
    async def broken(_: web.BaseRequest) -> web.StreamResponse:
        return web.Response(status=500, headers={"X-Reason": "whatever"})

    async with Elsewhere(broken).open() as url, way_out(extract_host_and_port(url)) as (rules, outbound, _):
        for _ in range(FAILURE_THRESHOLD + 1):
            reply = await outbound.send_request(OutboundCall("mcp", "GET", url))
            assert (reply.status, reply.headers["x-reason"]) == (500, "whatever")
    assert rules.list_open_breakers() == {}


DATES = {"Retry-After": "Fri, 09 Oct 2026 10:00:07 GMT", "Date": "Fri, 09 Oct 2026 10:00:00 GMT"}


@pytest.mark.parametrize(
    ("status", "headers", "seconds"),
    [
        (429, {"Retry-After": "7"}, 7),
        (503, {"Retry-After": "7"}, 7),
        (429, DATES, 7),
        (429, {"Retry-After": "999999999"}, 3_600),
        (429, {}, FIRST_BUSY_PAUSE_SECONDS),
        (429, {"Retry-After": "soon"}, FIRST_BUSY_PAUSE_SECONDS),
    ],
)
@pytest.mark.parametrize("system", OUTSIDE_SYSTEM_NAMES)
async def test_a_busy_system_is_left_alone_for_as_long_as_it_asks(
    system: str, status: int, headers: dict[str, str], seconds: float
) -> None:
    answers = [Reply(status, {name.lower(): value for name, value in headers.items()}, b"")] * (2 * FAILURE_THRESHOLD)
    clock = ManualClock()
    calls = 0

    async def send(_: OutboundCall, __: float) -> Reply:
        nonlocal calls
        calls += 1
        return answers.pop() if answers else Reply(200, {}, b"")

    rules = OutboundRules(clock, ["h:80"], ["h:80"])
    rules.closed = lambda project: None
    outbound = OutboundClient(rules, send)
    call = OutboundCall(system, "GET", "http://h/")
    with pytest.raises(RemoteSystemBusy) as found:
        await outbound.send_request(call)
    assert found.value.seconds == seconds
    clock.advance(seconds - 0.5)
    assert "it is busy and asked for a pause until" in await refused(outbound, call)
    assert (calls, rules.list_open_breakers()) == (1, {}), "it is well"
    clock.advance(0.5)
    while answers:
        with pytest.raises(RemoteSystemBusy) as found:
            await outbound.send_request(call)
        clock.advance(found.value.seconds)
    assert rules.list_open_breakers() == {} and (await outbound.send_request(call)).status == 200
    assert found.value.seconds == (BREAKER_PAUSE_SECONDS if seconds == FIRST_BUSY_PAUSE_SECONDS else seconds), (
        "unasked pauses grow"
    )


async def test_a_fault_is_not_a_wish_for_a_pause() -> None:
    assert not is_busy_reply(Reply(503, {}, b"")) and not is_busy_reply(Reply(500, {"retry-after": "7"}, b""))


# --- how long, how much -----------------------------------------------------------------------------------------------


async def test_a_request_without_an_answer_in_time_is_aborted() -> None:
    async def slow(_: web.BaseRequest) -> web.StreamResponse:
        await asyncio.Event().wait()
        raise AssertionError

    async with Elsewhere(slow).open() as url, way_out(extract_host_and_port(url)) as (rules, outbound, _):
        assert "TimeoutError" in await failed(outbound, OutboundCall("mcp", "GET", url, timeout=0.05))
    assert rules.counts["mcp", "unreachable"] == 1


async def test_the_end_of_grace_aborts_open_requests_and_prevents_new_ones() -> None:
    async def slow(_: web.BaseRequest) -> web.StreamResponse:
        await asyncio.Event().wait()
        raise AssertionError

    async with Elsewhere(slow).open() as url, way_out(extract_host_and_port(url)) as (rules, outbound, _):
        rules.seconds_left = lambda: GRACE_END_MARGIN_SECONDS + 0.05
        assert "TimeoutError" in await failed(outbound, OutboundCall("mcp", "GET", url, timeout=3_600))
        rules.seconds_left = lambda: GRACE_END_MARGIN_SECONDS
        assert await refused(outbound, OutboundCall("mcp", "GET", url)) == "mcp: the license's grace period ends now"
        assert rules.compute_timeout_seconds(OutboundCall("kaching", "POST", url, timeout=7)) == 7


def test_no_request_of_a_provider_waits_for_a_connection() -> None:
    """Even if the receiver of effects, BUBBLE and SLURP are on one host."""
    assert CONNECTIONS_PER_SYSTEM >= CONCURRENCY_MAX + 2 * REQUESTS_IN_FLIGHT_MAX


async def test_no_connection_stays_open_after_a_request() -> None:
    seen: list[str | None] = []

    async def note(request: web.BaseRequest) -> web.StreamResponse:
        assert request.transport is not None
        seen.append(str(request.transport.get_extra_info("peername")))
        return web.Response()

    async with Elsewhere(note).open() as url, way_out(extract_host_and_port(url)) as (_, outbound, _):
        for _ in range(2):
            await outbound.send_request(OutboundCall("mcp", "GET", url))
    assert len(set(seen)) == 2, "a connection was kept and used again"


async def test_the_kernel_does_not_resend_an_aborted_request() -> None:
    """The connection is reset, because a normal close would wait for an acknowledgement."""
    ended: asyncio.Future[BaseException | None] = asyncio.get_running_loop().create_future()

    async def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            while await reader.read(1024):
                pass
            ended.set_result(None)
        except OSError as error:
            ended.set_result(error)
        finally:
            writer.close()

    server = await asyncio.start_server(accept, "127.0.0.1", 0)
    url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    async with server, way_out(extract_host_and_port(url)) as (_, outbound, _):
        await failed(outbound, OutboundCall("mcp", "GET", url, timeout=0.05))
        assert isinstance(await ended, ConnectionResetError)


async def test_an_answer_has_a_size_limit_and_is_not_decompressed(monkeypatch: pytest.MonkeyPatch) -> None:
    async def long(request: web.BaseRequest) -> web.StreamResponse:
        return web.Response(body=b"x" * int(request.path[1:]), headers={"Content-Encoding": "gzip"})

    monkeypatch.setattr("cluster.network.outbound.OUTSIDE_REPLY_BYTES_MAX", 1_000)
    server = Elsewhere(long)
    async with server.open() as url, way_out(extract_host_and_port(url)) as (_, outbound, _):
        reply = await outbound.send_request(OutboundCall("mcp", "GET", f"{url}/1000"))
        assert reply.body == b"x" * 1_000, "as it came, whatever it claims to be"
        assert "more than 1000 bytes" in await failed(outbound, OutboundCall("mcp", "GET", f"{url}/1001"))
    assert server.asked[0].headers["Accept-Encoding"] == "identity"


async def test_a_request_is_sent_unchanged_and_without_cookies() -> None:
    async def cookie(request: web.BaseRequest) -> web.StreamResponse:
        answer = web.Response(body=await request.read())
        answer.set_cookie("track", "1")
        return answer

    server = Elsewhere(cookie)
    async with server.open() as url, way_out(extract_host_and_port(url)) as (_, outbound, _):
        for _ in range(2):
            reply = await outbound.send_request(OutboundCall("slurp", "POST", f"{url}/a", b"body", {"X-Token": "t"}))
            assert reply.body == b"body"
    assert server.asked[1].headers["X-Token"] == "t" and "Cookie" not in server.asked[1].headers


@pytest.mark.parametrize(
    "answer",
    [
        b"HTTP/1.1 200 OK\r\nSet-Cookie: s3cret" + b"a" * 9_000 + b"\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nSet-Cookie s3cret\r\n\r\n",
        b"s3cret\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\ns3cret\r\n",
    ],
    ids=["long header", "no colon", "no HTTP", "no chunk"],
)
async def test_an_answer_that_cannot_be_read_is_not_quoted(answer: bytes) -> None:
    """What is wrong with an outside system stands in the log and in `GET /health`."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(answer)
        await writer.drain()
        writer.close()

    server = await asyncio.start_server(serve, "127.0.0.1", 0)
    url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    async with way_out(extract_host_and_port(url)) as (_, outbound, _):
        assert (
            "is not HTTP" in (said := await failed(outbound, OutboundCall("mcp", "GET", url))) and "s3cret" not in said
        )
    with pytest.raises(ResponseLost, match="is not HTTP") as found:
        await HttpTransport().request("GET", url, headers={}, body=None, timeout=5)
    assert "s3cret" not in "".join(traceback.format_exception(found.value))
    server.close()
