"""The real transport on real sockets: it distinguishes requests that were not sent from those that may have arrived."""

import asyncio
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import UTC, datetime, timedelta

import pytest
from aiohttp import ClientSession, web

from cluster.chaos.programs import find_free_port
from cluster.security import certificates
from cluster.security.tls import PeerName, load_certificate_and_key
from swoosh.client import Accepted, Client, Unknown
from swoosh.client.transport import (
    HttpTransport,
    RequestNotSent,
    ResponseLost,
    StreamRefused,
    name_error,
    translate_aiohttp_errors,
)
from tests.helpers.common.web import served
from tests.helpers.standins.scripted_transport import CLUSTER_ID, KEY, accepted


@pytest.fixture
async def transport() -> AsyncIterator[HttpTransport]:
    made = HttpTransport()
    yield made
    await made.close()


@asynccontextmanager
async def answering(answer: bytes | None) -> AsyncIterator[str]:
    """A server that reads a request, writes these bytes, and hangs up. None: it stays silent until the caller does."""

    async def talk(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await (reader.read() if answer is None else reader.readuntil(b"\r\n\r\n"))
        writer.write(answer or b"")
        writer.close()

    async with await asyncio.start_server(talk, "127.0.0.1", 0) as server:
        yield f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}/"


def test_a_timeout_is_named_in_words():
    assert name_error(TimeoutError()) == "no response in time"
    assert name_error(ConnectionResetError()) == "ConnectionResetError"


async def test_a_closed_port_means_not_sent(transport: HttpTransport) -> None:
    with pytest.raises(RequestNotSent, match="cannot connect"):
        await transport.request("POST", f"http://127.0.0.1:{find_free_port()}/", headers={}, body=b"{}", timeout=5)


@pytest.mark.parametrize(
    ("is_trusted", "days", "name", "said"),
    [
        (False, 1, "n.c", "its certificate is not trusted: .*; if your own authority .* SSL_CERT_FILE"),
        (True, -1, "n.c", "its certificate is not trusted: certificate has expired; renew it"),
        (True, 1, "other", "its certificate is not trusted: Hostname mismatch.*; use an address that the certificate"),
    ],
)
async def test_a_certificate_that_is_not_trusted_is_called_that(is_trusted, days, name, said, monkeypatch):
    monkeypatch.delenv("SSL_CERT_FILE", raising=False)
    now = datetime.now(UTC)
    since = now - timedelta(days=2)
    authority = certificates.create_certificate_authority("c", not_before=since, not_after=now + timedelta(days=1))
    own = certificates.issue_node_certificate(
        authority, PeerName("n", "c"), not_before=since, not_after=now + timedelta(days=days)
    )
    serving = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    trusting = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    load_certificate_and_key(serving, own.certificate, own.key)
    if is_trusted:
        trusting.load_verify_locations(cadata=authority.certificate.decode())
    listening = await asyncio.get_running_loop().create_server(asyncio.Protocol, "127.0.0.1", 0, ssl=serving)
    async with listening, ClientSession() as session:
        url = f"https://127.0.0.1:{listening.sockets[0].getsockname()[1]}/"
        with pytest.raises(RequestNotSent, match=said), translate_aiohttp_errors(url):
            await session.get(url, ssl=trusting, server_hostname=name)


async def test_a_port_without_tls_is_called_that(transport):
    async with served(web.Application()) as url:
        with pytest.raises(RequestNotSent, match=r"TLS handshake failed .* plain HTTP"):
            await transport.request("GET", url.replace("http:", "https:"), headers={}, body=None, timeout=5)


@pytest.mark.parametrize(("answer", "timeout"), [(b"", 5), (None, 0.1)], ids=["hung up", "silent"])
async def test_a_missing_answer_means_lost(transport: HttpTransport, answer: bytes | None, timeout: float) -> None:
    async with answering(answer) as url:
        with pytest.raises(ResponseLost):
            await transport.request("POST", url, headers={}, body=b"{}", timeout=timeout)


async def test_an_answer_arrives_complete(transport: HttpTransport) -> None:
    busy = b"HTTP/1.1 503 No\r\nRetry-After: 2\r\nContent-Length: 4\r\nConnection: close\r\n\r\nbusy"
    async with answering(busy) as url:
        reply = await transport.request("POST", url, headers={}, body=b"{}", timeout=5)
    assert (reply.status, reply.headers["retry-after"], reply.body) == (503, "2", b"busy")


async def test_a_redirect_never_turns_a_proposal_into_a_read() -> None:
    async def moved(request: web.Request) -> web.Response:
        return web.Response(status=int(request.match_info["status"]), headers={"Location": "/transition"})

    async def node(request: web.Request) -> web.Response:
        return web.Response(body=accepted().body if await request.read() else b"")

    app = web.Application()
    app.add_routes([web.post("/{status}/transition", moved), web.route("*", "/transition", node)])
    async with served(app) as url:
        for status, kind in ((301, Unknown), (302, Unknown), (307, Accepted), (308, Accepted)):
            async with Client(f"{url}/{status}", key=KEY, cluster_id=CLUSTER_ID) as caller:
                outcome = await caller.propose("T")
            assert isinstance(outcome, kind)
            assert isinstance(outcome, Accepted) or "a redirect to '/transition'" in outcome.reason


async def test_a_stream_gives_lines_until_it_ends(transport: HttpTransport) -> None:
    seen = []
    head = b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n"
    async with answering(head + b"8\r\nid: 1\r\n\n\r\n") as url:
        with pytest.raises(ResponseLost):
            async for line in transport.lines(url, headers={}, idle=5):
                seen.append(line)
    assert seen == [b"id: 1", b""]


async def test_a_login_page_is_no_stream(transport: HttpTransport) -> None:
    page = b"HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nContent-Length: 6\r\nConnection: close\r\n\r\n<html>"
    async with answering(page) as url:
        with pytest.raises(StreamRefused):
            await anext(transport.lines(url, headers={}, idle=5))
