"""When a connection to a node stays open."""

import asyncio
from contextlib import closing

from aiohttp import web

from cluster.http.connections import serve_app_on_port


async def test_http_1_0_keeps_its_connection_until_a_response_has_no_length():
    async def stream_body():
        yield b"streamed"

    async def respond(request):
        return web.Response(body=stream_body() if request.query else b"whole")

    app = web.Application()
    app.router.add_get("/", respond)
    async with serve_app_on_port(app, "127.0.0.1", 0) as port, asyncio.timeout(30):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        with closing(writer):
            writer.write(b"GET / HTTP/1.0\r\nConnection: keep-alive\r\n\r\n")
            await reader.readuntil(b"whole")
            writer.write(b"GET /?large=1 HTTP/1.0\r\nConnection: keep-alive\r\n\r\n")
            assert (await reader.read()).endswith(b"\r\n\r\nstreamed")
