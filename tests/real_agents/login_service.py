"""A stand-in for the services that renew the agents' logins, and for the models that only such a login reaches.

Their addresses are fixed in the agents. So the agents get a proxy that leads these addresses to a server on loopback,
and a certificate authority that vouches for it.
"""

import asyncio
import base64
import json
import ssl
from contextlib import asynccontextmanager, closing, suppress
from urllib.parse import quote

from aiohttp import web
from aiohttp.test_utils import TestServer

from tests.helpers.common.caller_tls import Authority
from tests.helpers.standins.model import Google

HOSTS = (
    *("platform.claude.com", "api.anthropic.com"),
    *("auth.openai.com", "chatgpt.com"),
    *("oauth2.googleapis.com", "www.googleapis.com", "cloudcode-pa.googleapis.com"),
)
LIFETIME_SECONDS = 86_400
_NODE_PRELOAD = "process.getBuiltinModule('_http_agent').hasPendingRead = () => false"
"""Node.js 26 drops a new tunnel if the server's handshake has arrived by the next tick, as happens only on loopback."""


def build_jwt(claims):
    parts = (json.dumps(each).encode() for each in ({"alg": "none"}, claims, "signature"))
    return ".".join(base64.urlsafe_b64encode(part).decode().rstrip("=") for part in parts)


EXPIRED_TOKEN = build_jwt({"exp": 1})
RENEWED_TOKEN = build_jwt({"exp": 4_000_000_000})


class LoginService:
    """Exchanges the refresh token `first` once. Only the renewed login reaches the ``model``.

    It renews nothing while ``is_open`` returns false. ``refresh_tokens`` are those with which an agent has asked since
    then, and ``variables`` lead an agent here.
    """

    def __init__(self, model):
        self.model = model
        self.is_open = lambda: True
        self.refresh_tokens = []
        self.variables = {}

    async def respond(self, request):
        path = request.path
        if path.endswith("/token"):
            return await self._renew(request)
        if request.headers.get("Authorization") != f"Bearer {RENEWED_TOKEN}":
            return web.json_response({"error": {"message": "The token has expired"}}, status=401)
        if path.endswith(("/messages", "/responses")):
            return await self.model.respond(request)
        if path.endswith("enerateContent"):
            return await self._answer_as_code_assist(request)
        if path.endswith(":loadCodeAssist"):
            return web.json_response({"currentTier": {"id": "standard-tier"}, "cloudaicompanionProject": "atlas"})
        if path == "/tokeninfo":
            return web.json_response({"expires_in": LIFETIME_SECONDS, "scope": "openid"})
        return web.json_response({}, status=404)

    async def _renew(self, request):
        if not self.is_open():
            return web.Response(status=503)
        fields = await request.json() if request.content_type == "application/json" else await request.post()
        self.refresh_tokens.append(fields["refresh_token"])
        if self.refresh_tokens != ["first"]:
            return web.json_response({"error": "invalid_grant"}, status=400)
        tokens = {"access_token": RENEWED_TOKEN, "refresh_token": "second", "token_type": "Bearer"}
        return web.json_response({**tokens, "expires_in": LIFETIME_SECONDS, "scope": "user:inference"})

    async def _answer_as_code_assist(self, request):
        """With a Google login, the requests and events of the Gemini API are each wrapped in an object."""
        sent = (await request.json())["request"]
        (event,) = self.model.build_events(Google, sent, self.model.decide(json.dumps(sent)))
        if request.path.endswith(":generateContent"):
            return web.json_response({"response": event})
        return web.Response(text=f"data: {json.dumps({'response': event})}\n\n", content_type="text/event-stream")


async def _copy_stream(reader, writer):
    with closing(writer), suppress(ConnectionError):
        while data := await reader.read(1 << 16):
            writer.write(data)
            await writer.drain()


@asynccontextmanager
async def serve_logins(model, folder):
    """Yield a new ``LoginService``. Its certificates are in ``folder``. Other hosts count as the model's strays."""

    async def tunnel(reader, writer):
        target = (await reader.readuntil(b"\r\n\r\n")).decode().split()[1]
        if target.removesuffix(":443") not in HOSTS:
            model.strays.append(target)
            writer.close()
            return
        server_reader, server_writer = await asyncio.open_connection(server.host, server.port)
        writer.write(b"HTTP/1.1 200 OK\r\n\r\n")
        await asyncio.gather(_copy_stream(reader, server_writer), _copy_stream(server_reader, writer))

    authority = Authority(folder)
    authority.issue(names=HOSTS)
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(authority.certificate, authority.key)
    service = LoginService(model)
    application = web.Application(client_max_size=1 << 26)
    application.router.add_route("*", "/{path:.*}", service.respond)
    server = TestServer(application)
    await server.start_server(ssl=context)
    async with server, await asyncio.start_server(tunnel, "127.0.0.1", 0) as proxy:
        service.variables = {
            "HTTPS_PROXY": f"http://127.0.0.1:{proxy.sockets[0].getsockname()[1]}",
            **dict.fromkeys(("NODE_EXTRA_CA_CERTS", "SSL_CERT_FILE"), str(authority.file)),
            "NODE_OPTIONS": f"--no-deprecation --import=data:text/javascript,{quote(_NODE_PRELOAD)}",
        }
        yield service
