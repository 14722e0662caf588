"""A test node behind a real listener, and a caller that checks every answer against the published description."""

import io
import json
import re
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from typing import Any

import aiohttp
import pytest
from openapi_schema_validator import OAS31Validator

from cluster.http.listener import HttpListener
from cluster.http.request import ListenerLimits
from docs.generate.openapi import read_openapi, render_openapi_json
from tests.helpers.node.terminal import port_of
from tests.helpers.node.unreplicated_node import UnreplicatedNode

SPEC: dict[str, Any] = json.loads(render_openapi_json(read_openapi()))


@dataclass
class Reply:
    """A status, headers, and a body, parsed if it is JSON."""

    status: int
    headers: Any
    text: str
    body: Any = None


def described(method: str, path: str, status: int, media: str, body: Any) -> None:
    """Fail unless the description has this answer, and its body fits."""
    template = template_of(path)
    responses = SPEC["paths"][template][method.lower() if method != "HEAD" or has_head(template) else "get"][
        "responses"
    ]
    assert str(status) in responses, f"{method} {template} answered {status}, which docs/openapi.yaml does not list"
    response = resolve(responses[str(status)])
    if method == "HEAD" or "content" not in response:
        return
    assert media in response["content"], f"{method} {template} {status} sent {media}"
    schema = response["content"][media]["schema"]
    if media == "application/json":
        OAS31Validator({**schema, "components": SPEC["components"]}).validate(body)


def resolve(node: dict[str, Any]) -> dict[str, Any]:
    if "$ref" not in node:
        return node
    found: Any = SPEC
    for part in node["$ref"].removeprefix("#/").split("/"):
        found = found[part]
    return dict(found)


def has_head(template: str) -> bool:
    return "head" in SPEC["paths"][template]


def template_of(path: str) -> str:
    """The matching path of the description with the fewest parameters."""
    plain = path.partition("?")[0]
    fitting = (name for name in SPEC["paths"] if _fits(name, plain))
    return min(fitting, key=lambda name: str(name).count("{"), default=plain)


def _fits(template: str, path: str) -> bool:
    for folder in ("/transitions/", "/shadow/mirror/"):  # what follows may hold slashes
        if template.startswith(folder):
            return path.startswith(folder)
    return re.fullmatch(re.sub(r"\{\w+\}", "[^/]+", template), path) is not None


@dataclass
class Caller:
    """A client of one listener."""

    base: str
    session: aiohttp.ClientSession
    listener: HttpListener
    seen: list[Reply] = field(default_factory=list)

    async def __call__(
        self, method: str, path: str, body: Any = None, *, checked: bool = True, **options: Any
    ) -> Reply:
        if isinstance(body, bytes):
            options |= {"data": io.BytesIO(body)}
            options["headers"] = {"Content-Type": "application/json"} | options.get("headers", {})
        elif body is not None:
            options |= {"json": body}
        async with self.session.request(method, self.base + path, **options) as response:
            data = await response.read()
            reply = Reply(response.status, response.headers, data.decode())
            if response.content_type == "application/json" and data:
                reply.body = await response.json()
            if checked:
                described(method, path, reply.status, response.content_type, reply.body)
        self.seen.append(reply)
        return reply

    async def get(self, path: str, **options: Any) -> Reply:
        return await self("GET", path, **options)

    async def post(self, path: str, body: Any, **options: Any) -> Reply:
        return await self("POST", path, body, **options)


Serve = Callable[..., Awaitable[Caller]]


@pytest.fixture
def node() -> UnreplicatedNode:
    return UnreplicatedNode()


@asynccontextmanager
async def serving() -> AsyncIterator[Serve]:
    """Serve nodes on free ports, as `port_of` does."""
    async with AsyncExitStack() as stack:

        async def start(node: UnreplicatedNode, limits: ListenerLimits | None = None, **more: Any) -> Caller:
            listener = await stack.enter_async_context(port_of(node, limits, **more))
            session = aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(total=20))
            return Caller(f"http://127.0.0.1:{listener.port}", await stack.enter_async_context(session), listener)

        yield start


@pytest.fixture
async def serve() -> AsyncIterator[Serve]:
    async with serving() as start:
        yield start


@pytest.fixture
async def ask(node: UnreplicatedNode, serve: Serve) -> Caller:
    return await serve(node)
