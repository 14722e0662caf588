"""The fast path gives the same answers as the application, which handles all requests that are not ordinary."""

import asyncio
import json
import time
from collections.abc import Callable
from functools import partial
from typing import Any

import pytest

from cluster.http import rate
from cluster.http.fast_path import PROPOSAL
from cluster.http.listener import GuardedConnection
from cluster.http.request import Limits
from cluster.runtime.clock import ManualClock
from cluster.telemetry.metrics import Metrics
from swoosh import canonical
from swoosh.outcome import Code, not_admitted
from tests.helpers.desk import Desk
from tests.http.conftest import Caller, Serve

ORDINARY = b"Host: n1:8101\r\nContent-Type: application/json\r\nAccept: */*\r\nConnection: keep-alive\r\n"
SLOW = ORDINARY + b"Cache-Control: no-cache\r\n"
"""The application ignores this header, but the fast path must leave that decision to it."""
READ = b"GET /state?project=apollo HTTP/1.1\r\nHost: n1:8101\r\n"


def request(document: dict[str, Any], headers: bytes = ORDINARY) -> bytes:
    body = canonical.encode(document)
    return PROPOSAL + b"\r\n" + headers + b"Content-Length: %d\r\n\r\n" % len(body) + body


class Line:
    """A bare connection to a listener. It counts the requests that took the fast path."""

    def __init__(self, caller: Caller, monkeypatch: pytest.MonkeyPatch) -> None:
        self.port, self.quick = caller.listener.port, 0
        way = caller.listener._fast_path
        monkeypatch.setattr(way, "read", partial(self._counted, way.read))

    def _counted(self, read: Callable[[str, bytes], Any], address: str, data: bytes) -> Any:
        answering = read(address, data)
        self.quick += answering is not None
        return answering

    async def __aenter__(self) -> "Line":
        self.reader, self.writer = await asyncio.open_connection("127.0.0.1", self.port)
        return self

    async def __aexit__(self, *_: object) -> None:
        self.writer.transport.abort()

    async def answer(self) -> tuple[dict[str, str], bytes]:
        async with asyncio.timeout(20):
            status, *lines = (await self.reader.readuntil(b"\r\n\r\n")).decode().split("\r\n")
            headers = {name.lower(): value for name, _, value in (line.partition(": ") for line in lines if line)}
            body = await self.reader.readexactly(int(headers["content-length"]))
        del headers["date"]
        return {"status": status, **headers}, body

    async def ask(self, data: bytes) -> tuple[dict[str, str], bytes]:
        self.writer.write(data)
        return await self.answer()


async def both_paths(line: Line, ordinary: bytes, slow: bytes) -> tuple[dict[str, str], bytes]:
    """The answer to a request, which must be the same on the fast path and from the application."""
    before = line.quick
    short = await line.ask(ordinary)
    assert line.quick == before + 1
    assert short == await line.ask(slow)
    assert line.quick == before + 1
    return short


async def test_proposals_get_the_same_answers_on_both_paths(
    desk: Desk, ask: Caller, monkeypatch: pytest.MonkeyPatch
) -> None:
    created = desk.created("apollo")
    async with Line(ask, monkeypatch) as line:
        headers, _ = await line.ask(request(created))
        assert headers["status"] == "HTTP/1.1 200 OK" and line.quick == 1
        inputs = {"chart_hash": "sha256-" + "0" * 64}
        for document, status in (
            (created, 200),
            (desk.signed(desk.draft("CONFIG_OK", "c", project="apollo", inputs=inputs)), 400),
            (created | {"idem_key": "forged"}, 401),
            (desk.created("gemini", by="stranger"), 401),
            (desk.created("gemini", by="admin"), 403),
            ({"neither": "signed", "nor": "a proposal"}, 400),
        ):
            headers, _ = await both_paths(line, request(document), request(document, SLOW))
            assert headers["status"].startswith(f"HTTP/1.1 {status} ")


async def test_an_overloaded_node_refuses_without_reading(
    desk: Desk, ask: Caller, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Late, so that callers who repeat it at once do not take its time from others."""
    monkeypatch.setattr(rate, "OVERLOAD_PAUSE_SECONDS", 0.05)
    desk.crowded = not_admitted(Code.OVERLOADED, "2,000 wait")
    async with Line(ask, monkeypatch) as line:
        unreadable, readable = {"neither": "signed", "nor": "a proposal"}, desk.created("apollo")
        began = time.monotonic()
        headers, body = await both_paths(line, request(unreadable), request(readable, SLOW))
        assert time.monotonic() - began >= 2 * rate.OVERLOAD_PAUSE_SECONDS
        assert headers["status"] == "HTTP/1.1 503 Service Unavailable"
        assert headers["retry-after"] == "1" and b'"admitted":false' in body


async def test_an_address_over_its_limit_is_refused_without_reading(
    serve: Serve, monkeypatch: pytest.MonkeyPatch
) -> None:
    desk = Desk(clock=ManualClock(), rate_per_ip=1)
    async with Line(await serve(desk), monkeypatch) as line:
        await line.ask(request(desk.created("apollo")))
        headers, _ = await both_paths(line, request({"no": "proposal"}), request(desk.created("gemini"), SLOW))
        assert headers["status"] == "HTTP/1.1 429 Too Many Requests"


async def test_both_paths_share_the_limits(serve: Serve, monkeypatch: pytest.MonkeyPatch) -> None:
    desk = Desk(rate_per_signer=2)
    async with Line(await serve(desk), monkeypatch) as line:
        sent = [request(desk.created(f"p{number}"), SLOW if number % 2 else ORDINARY) for number in range(4)]
        statuses = [(await line.ask(each))[0]["status"] for each in sent]
        assert statuses[0] == "HTTP/1.1 200 OK" and statuses[-1].startswith("HTTP/1.1 429") and line.quick == 2


async def test_states_are_the_same_on_both_paths(desk: Desk, ask: Caller, monkeypatch: pytest.MonkeyPatch) -> None:
    async with Line(ask, monkeypatch) as line:
        await line.ask(request(desk.created("apollo")))
        slow = READ + b"Cache-Control: no-cache\r\n\r\n"
        _, body = await both_paths(line, READ + b"\r\n", slow)
        assert json.loads(body)["state_hash"] == desk.head("apollo")
        desk.unreadable = not_admitted(Code.NO_QUORUM, "two of three are gone")
        headers, _ = await both_paths(line, READ + b"\r\n", slow)
        assert headers["status"].startswith("HTTP/1.1 503")


async def test_a_bug_is_answered_as_by_the_application(
    desk: Desk, ask: Caller, monkeypatch: pytest.MonkeyPatch
) -> None:
    def broken(*_: object, **__: object) -> Any:
        raise RuntimeError("secret detail")

    created = desk.created("apollo")
    async with Line(ask, monkeypatch) as line:
        await line.ask(request(created))
        monkeypatch.setattr(Metrics, "on_answer", broken)
        headers, body = await both_paths(line, request(created), request(created, SLOW))
        assert headers["status"].startswith("HTTP/1.1 500") and json.loads(body)["admitted"] is True
        assert b"OUTCOME_UNKNOWN" in body and b"secret detail" not in body


async def test_requests_that_come_together_are_answered_in_order(
    desk: Desk, ask: Caller, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with Line(ask, monkeypatch) as line:
        first = request(desk.created("a"))
        line.writer.write(first)
        await asyncio.sleep(0)
        line.writer.write(request(desk.created("b")) + b"GET /state?project=b HTTP/1.1\r\nHost: x\r\n\r\n")
        for name in (b'"project":"a"', b'"project":"b"', b'"project":"b"'):
            headers, body = await line.answer()
            assert headers["status"] == "HTTP/1.1 200 OK" and name in body.replace(b" ", b"")


async def test_a_request_that_comes_between_two_others_is_answered_after_them(
    desk: Desk, ask: Caller, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The first two come together, and the third when the first was answered and the second has not begun."""
    last, answered = [READ.replace(b"apollo", b"default") + b"\r\n"], GuardedConnection.answered

    def and_another(connection: GuardedConnection) -> None:
        answered(connection)
        if last:
            connection.data_received(last.pop())

    monkeypatch.setattr(GuardedConnection, "answered", and_another)
    async with Line(ask, monkeypatch) as line:
        line.writer.write(b"GET /health/live HTTP/1.1\r\nHost: x\r\n\r\nGET /nothing HTTP/1.1\r\nHost: x\r\n\r\n")
        statuses = [(await line.answer())[0]["status"] for _ in range(3)]
        assert statuses == ["HTTP/1.1 200 OK", "HTTP/1.1 404 Not Found", "HTTP/1.1 200 OK"]


async def test_a_stopping_node_ends_the_connection_with_the_answer(
    desk: Desk, ask: Caller, monkeypatch: pytest.MonkeyPatch
) -> None:
    desk.stopping = True
    async with Line(ask, monkeypatch) as line:
        headers, _ = await line.ask(request(desk.created("apollo")))
        assert line.quick == 1 and headers["connection"] == "close"
        assert await line.reader.read() == b""


async def test_an_idle_connection_is_closed(serve: Serve, monkeypatch: pytest.MonkeyPatch) -> None:
    desk = Desk()
    async with Line(await serve(desk, Limits(idle=0.2)), monkeypatch) as line:
        await line.ask(request(desk.created("apollo")))
        async with asyncio.timeout(20):
            assert await line.reader.read() == b""


POST, LENGTH = PROPOSAL + b"\r\nHost: x\r\n", b"Content-Length: 2\r\n"
MEDIA = b"Content-Type: application/json\r\n"


@pytest.mark.parametrize(
    "asked",
    [
        PROPOSAL + b"\r\n" + MEDIA + LENGTH + b"\r\n{}",
        POST + MEDIA + b"\r\n",
        POST + MEDIA + LENGTH + b"\r\n{",
        POST + MEDIA + LENGTH + b"\r\n{]",
        POST + MEDIA + LENGTH + b"\r\n{}\r\n",
        POST + MEDIA + LENGTH + LENGTH + b"\r\n{}",
        POST + MEDIA + LENGTH + b" folded\r\n\r\n{}",
        POST + LENGTH + b"Content-Type: text/plain\r\n\r\n{}",
        POST + MEDIA + b"Content-Length: +2\r\n\r\n{}",
        POST + MEDIA + b"Content-Length: 9999999\r\n\r\n{}",
        POST + MEDIA + LENGTH + b"User-Agent: " + b"x" * 4_096 + b"\r\n\r\n{}",
        *(
            POST + MEDIA + LENGTH + header + b"\r\n\r\n{}"
            for header in (b"Transfer-Encoding: chunked", b"Prefer: wait=1", b"Connection: close", b"X-Request-Id: 7")
        ),
        b"GET /state?project=gemini HTTP/1.1\r\nHost: x\r\n\r\n",
        b"GET /state?project=default&consistency=local HTTP/1.1\r\nHost: x\r\n\r\n",
        b"GET /state?project=default HTTP/1.1\r\nHost: x\r\nIf-None-Match: *\r\n\r\n",
        b"GET /state?project=default HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\n!",
    ],
)
async def test_other_requests_are_left_to_the_application(ask: Caller, asked: bytes) -> None:
    fast_path = ask.listener._fast_path
    assert fast_path.read("192.0.2.1", asked) is None
    answering = fast_path.read(
        "192.0.2.1", POST + b"content-type:application/json; charset=UTF-8\r\n" + LENGTH + b"\r\n{}"
    )
    assert answering is not None


async def test_reads_with_tokens_and_large_states_are_left_to_the_application(
    serve: Serve, monkeypatch: pytest.MonkeyPatch
) -> None:
    read = READ.replace(b"apollo", b"default") + b"\r\n"
    assert (await serve(Desk())).listener._fast_path.read("192.0.2.1", read) is not None
    assert (await serve(Desk(read_tokens=("secret",)))).listener._fast_path.read("192.0.2.1", read) is None
    monkeypatch.setattr("cluster.http.state.ENTRIES_A_SLICE", -1)
    assert (await serve(Desk())).listener._fast_path.read("192.0.2.1", read) is None
