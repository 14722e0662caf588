"""The client raises its own errors for values and responses that are too deep or too large."""

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from swoosh.client import ClientError, Invalid, Key, client, transport
from swoosh.client.client import Client


async def test_inputs_that_contain_themselves_are_invalid():
    inputs = {}
    inputs["again"] = inputs
    async with Client(["http://127.0.0.1:1"], key=Key.generate(), cluster_id="swoosh-ab") as sender:
        with pytest.raises(Invalid, match="contains itself"):
            await sender.propose("TASKS_ADDED", inputs=inputs, decided_on=f"sha256-{'a' * 64}")


async def test_an_event_that_is_nested_too_deeply_is_no_response_of_a_node():
    async def lines():
        yield b'data: {"a":' + b"[" * 1_000_000
        yield b""

    with pytest.raises(ClientError, match="not a response from a SWOOSH node"):
        await anext(client._parse_server_sent_events(lines(), lambda: None))


async def test_a_response_is_read_only_up_to_its_limit(monkeypatch):
    async def respond(request):
        return web.Response(body=bytes(int(request.query["bytes"])))

    monkeypatch.setattr(transport, "RESPONSE_BYTES_MAX", 100)
    app = web.Application()
    app.router.add_get("/", respond)
    http = transport.HttpTransport()
    async with TestServer(app) as server:
        reply = await http.request("GET", str(server.make_url("/?bytes=100")), headers={}, body=None, timeout=10)
        assert reply.body == bytes(100)
        with pytest.raises(transport.ResponseLost, match="more than 100 bytes"):
            await http.request("GET", str(server.make_url("/?bytes=101")), headers={}, body=None, timeout=10)
    await http.close()
