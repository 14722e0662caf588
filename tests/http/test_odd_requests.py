"""Requests that no well-behaved client sends. Whatever comes, no request may look like a bug of the node, no answer may
leave open what became of a request that was never tried, and what cannot be read is quoted nowhere.
"""

import asyncio
import logging
import re
from collections.abc import AsyncIterator, Iterable, Iterator

import pytest
from structlog.testing import capture_logs

from chaos.simulation.outside_systems import Assets, Ledger
from cluster.helper.receive import build_receiver_app
from cluster.helper.receiver import EffectReceiver
from cluster.http import parameters
from cluster.http.connections import serve_app_on_port
from cluster.http.legacy_proxy import ShimProxy
from cluster.providers.whoosh_settings import WhooshSettings
from cluster.runtime.clock import SystemClock
from cluster.security.bearer_tokens import WHOOSH_ROLES, BearerAccessConfig
from swoosh.client.retry import Policy
from tests.helpers.node.unreplicated_node import UnreplicatedNode
from tests.http.conftest import SPEC, Caller, Serve

DEEP = 20_000
DIGITS = b"9" * 5_000
"""More than Python makes a number of."""
FIELDS = (
    *(
        "project_id",
        "name",
        "council_id",
        "agent_id",
        "role_name",
        "task_id",
        "verdict",
        "formation_deadline",
        "status",
    ),
    *("core_roles", "artifacts", "sources", "repository", "brief", "capabilities", "project", "transition", "signer"),
    *("signature", "hlc", "inputs", "idem_key", "type", "kind", "subject", "provider", "proposals", "order", "node"),
)
VALUES = (b'"\\ud800"', b'"\\u0000"', b'"\xff"', b"1e999", b"NaN", DIGITS, b'""', b"[[[1]]]", b"null", b'{"":{}}')
BODIES = (
    *(b"", b"null", b"[]", b"{", b'{"a":1,}', b"\xff\xfe{\x00}\x00", b"\xef\xbb\xbf{}", b'{"a":1,"a":2}', b"\x00"),
    *(b"[" * DEEP, b"[" * DEEP + b"]" * DEEP, b'{"a":' * DEEP, b'{"a":' * DEEP + b"1" + b"}" * DEEP),
    *(b"[{}]", b"[null,[],1]", b'{"proposals":[],"signer":"\xff","signature":""}'),
    *(b"{%b}" % b",".join(b'"%b":%b' % (name.encode(), value) for name in FIELDS) for value in VALUES),
)
ODD = ("%FF", "%00", "%ED%A0%80", "%", "%C2%B2", "%D9%A3", DIGITS.decode(), "-1", "%2F..%2F", "%F0%9F%A6%A2", "a" * 300)
HEADERS = (
    *((name, b"\xff") for name in ("Authorization", "Prefer", "X-Request-Id", "If-None-Match", "Host", "Origin")),
    *((name, b"\xff") for name in ("Accept", "Expect", "Cookie", "Content-Type", "Content-Encoding", "traceparent")),
    *((name, b"\xff") for name in ("X-Swoosh-HLC", "X-Swoosh-Idem-Key", "X-Swoosh-Window-Id", "X-HMMM-Signature")),
    *(("Authorization", b"Bearer \xe9.\xe9.\xe9"), ("Authorization", b"Bearer"), ("X-Swoosh-HLC", DIGITS)),
    *(("Cache-Control", b"max-age=" + DIGITS), ("Prefer", b"wait=" + DIGITS), ("Forwarded", b'for="[;,')),
    *(("Last-Event-ID", DIGITS + b".1"), ("Last-Event-ID", b"1." + DIGITS), ("X-Forwarded-For", b"\xff, ,")),
    *(
        ("Content-Type", b"application/json; charset=\xff"),
        ("Content-Type", b'application/json; charset="a'),
        ("Expect", b"tea"),
    ),
)
Request = tuple[str, str, bytes, Iterable[tuple[str, bytes]]]


@pytest.fixture
async def ask(serve: Serve) -> Caller:
    whoosh = WhooshSettings(access=BearerAccessConfig(anonymous=frozenset(WHOOSH_ROLES)), rate_per_minute=0)
    return await serve(
        UnreplicatedNode(whoosh=whoosh, trusted_proxies=("127.0.0.0/8",), settings={"window_source": "always_open"})
    )


def written(method: str, target: str, body: bytes = b"", headers: Iterable[tuple[str, bytes]] = ()) -> bytes:
    said = {"Host": b"x", "Content-Type": b"application/json", "Content-Length": b"%d" % len(body), **dict(headers)}
    lines = b"".join(b"%b: %b\r\n" % (name.encode(), value) for name, value in said.items())
    return b"%b %b HTTP/1.1\r\n%bConnection: close\r\n\r\n%b" % (method.encode(), target.encode(), lines, body)


async def answer(port: int, *parts: bytes) -> bytes:
    """The beginning of the answer to a request that is sent in parts."""
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    try:
        for part in parts:
            writer.write(part)
            await writer.drain()
        async with asyncio.timeout(20):
            return await reader.read(65_536)
    finally:
        writer.transport.abort()


async def misread(ask: Caller, requests: Iterable[Request]) -> list[str]:
    """The requests after which the node logged an error, broke off, or did not know what it had done."""
    found = []
    for request in requests:
        with capture_logs() as lines:
            said = await answer(ask.listener.port, written(*request))
        errors = [line for line in lines if line["log_level"] in ("warning", "error", "critical")]
        if errors or not said.startswith(b"HTTP/1.1 ") or said[9:12] == b"500" or b'"OUTCOME_UNKNOWN"' in said:
            found.append(f"{request!r:.200}: {said[:60]!r} {errors}")
    return found


def routes(method: str) -> Iterator[str]:
    """The paths of every route with this method; {} stands for each parameter."""
    return (re.sub(r"\{\w+\}", "{}", path) for path, item in SPEC["paths"].items() if method.lower() in item)


@pytest.mark.extended
async def test_any_body(ask: Caller) -> None:
    assert not await misread(
        ask, [("POST", path.replace("{}", "a"), body, ()) for path in routes("POST") for body in BODIES]
    )


@pytest.mark.extended
async def test_any_address(ask: Caller) -> None:
    asked = [path.replace("{}", odd, 1).replace("{}", "a") for path in routes("GET") if "{}" in path for odd in ODD]
    for path, names in parameters._load_parameter_names_by_path().items():
        plain = re.sub(r"\{\w+\}", "a", path)
        asked += [f"{plain}?{name}={odd}" for name in names for odd in ODD if (path, name) != ("/watch", "project")]
    assert not await misread(ask, [("GET", path, b"", ()) for path in asked])


@pytest.mark.slow
async def test_any_header(ask: Caller) -> None:
    paths = (
        ("GET", "/state"),
        ("GET", "/watch"),
        ("GET", "/none"),
        ("GET", "/api/v1/projects"),
        ("POST", "/transition"),
    )
    assert not await misread(ask, [(*path, b"", (header,)) for path in paths for header in HEADERS])


# --- what is not HTTP -------------------------------------------------------------------------------------------------

SECRET = b"session-of-another-site"
HEAD = b"GET /health HTTP/1.1\r\nHost: x\r\n"
CHUNKED = b"POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n"
UNREADABLE = {
    "a long cookie": (HEAD + b"Cookie: sso=" + SECRET + b"a" * 33_000 + b"\r\n\r\n", b"more than 32768 bytes"),
    "a long address": (
        b"GET /?token=" + SECRET + b"a" * 9_000 + b" HTTP/1.1\r\nHost: x\r\n\r\n",
        b"more than 8190 bytes",
    ),
    "too many headers": (
        HEAD + b"".join(b"a%d: %b\r\n" % (n, SECRET) for n in range(200)) + b"\r\n",
        b"Too many headers",
    ),
    "no colon": (HEAD + b"Cookie " + SECRET + b"\r\n\r\n", b"Invalid header token"),
    "a control character": (HEAD + b"Cookie: \x01" + SECRET + b"\r\n\r\n", b"Invalid header value char"),
    "two hosts": (HEAD + b"Host: " + SECRET + b"\r\n\r\n", b"Duplicate 'Host' header"),
    "a length that is none": (HEAD + b"Content-Length: " + SECRET + b"\r\n\r\n", b"Content-Length"),
    "a chunk without a length": (CHUNKED + SECRET + b"\r\n", b"chunk size"),
    "an unknown expectation": (HEAD + b"Expect: " + SECRET + b"\r\n\r\n", b"100-continue"),
    "one that is no text": (HEAD + b"Expect: \xff" + SECRET + b"\r\n\r\n", b"100-continue"),
    "another method": (SECRET + b" / HTTP/1.1\r\nHost: x\r\n\r\n", b"not HTTP/1.1"),
    "a bad address": (b"GET http://u:" + SECRET + b"@x:99999999/ HTTP/1.1\r\nHost: x\r\n\r\n", b"not HTTP/1.1"),
}


@pytest.fixture(params=["node", "shim", "receiver"])
async def port(request: pytest.FixtureRequest, ask: Caller) -> AsyncIterator[int]:
    """The port of each program that serves callers."""
    proxy = ShimProxy([], Policy(), SystemClock())
    receiver = build_receiver_app(EffectReceiver(Ledger(), Assets(), units=1))
    async with (
        serve_app_on_port(proxy.build_app(), "127.0.0.1", 0) as shim,
        serve_app_on_port(receiver, "127.0.0.1", 0) as effects,
    ):
        yield {"node": ask.listener.port, "shim": shim, "receiver": effects}[request.param]
    await proxy.close()


async def test_the_large_cookies_of_a_single_sign_on_are_accepted(ask: Caller) -> None:
    assert (await ask.get("/health", headers={"Cookie": "sso=" + "a" * 32_000})).status == 200


async def test_large_headers_cannot_fill_the_memory(ask: Caller) -> None:
    reader, writer = await asyncio.open_connection("127.0.0.1", ask.listener.port)
    response = asyncio.ensure_future(reader.readuntil(b"}"))
    writer.write(HEAD)
    for number in range(60):
        if not (await asyncio.wait([response], timeout=0.002))[0]:
            writer.write(b"a%d: %b\r\n" % (number, b"a" * 32_000))
    try:
        assert b"headers have more than 524288 bytes" in await response
    except ConnectionError:  # the node has closed the connection while headers were still arriving
        pass
    finally:
        writer.close()


async def test_what_cannot_be_read_is_quoted_nowhere(port: int, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.DEBUG)
    for name, (sent, reason) in UNREADABLE.items():
        with capture_logs() as lines:
            said = await answer(port, sent)
        assert said[9:12] == b"400" and b'"code":"MALFORMED"' in said and reason in said, (name, said)
        assert SECRET not in said and SECRET.decode() not in f"{lines} {caplog.text}", name
