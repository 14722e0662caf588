"""Passes the page's reads on to a node, so that the same page works here and there.

Only the listed routes are passed on, and only with GET. The node gets the cluster's read token, never the page's.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from http import HTTPStatus

from aiohttp import ClientResponse, web

from cluster.agents.page.context import PAGE, Page
from cluster.agents.page.responses import PageError
from cluster.runtime.together import until_one_ends
from swoosh.client.transport import Lost, NotSent, Upstream, told_apart

routes = web.RouteTableDef()

READS = ("council/tasks", "members", "next-steps", "projects", "rejections", "state", "tasks", "wal", "windows")
SILENCE_SECONDS = 35.0
"""How long a node may send nothing. Its streams have a heartbeat, and a read of a past state can be slow."""
AGENTS_EVENT = b"event: agents\ndata: {}\n\n"
AGENTS_EVENT_SECONDS = 0.2
"""The least time between two events about local agents."""
_PASSED_HEADERS = ("Accept", "Cache-Control", "Last-Event-ID")
_NODE_IS_AWAY = (HTTPStatus.BAD_GATEWAY, HTTPStatus.SERVICE_UNAVAILABLE, HTTPStatus.GATEWAY_TIMEOUT)


class Nodes:
    """The nodes of the cluster. The one that answered last is asked first, and a silent one last."""

    def __init__(self, endpoints: Sequence[str], token: str | None) -> None:
        self._endpoints, self._token, self._upstream = list(endpoints), token, Upstream()

    @asynccontextmanager
    async def answer(self, request: web.Request) -> AsyncIterator[ClientResponse]:
        """The answer of the first node that can serve the request. If none can, the answer of the last one.

        Raises:
            NotSent, Lost: there is no answer, or it broke off.
        """
        *others, last = self._endpoints
        for endpoint in others:
            with suppress(NotSent, Lost):
                answer = await self._ask(endpoint, request)
                if answer.status not in _NODE_IS_AWAY:
                    break
                answer.close()
        else:
            endpoint, answer = last, await self._ask(last, request)
        self._endpoints.sort(key=lambda each: each != endpoint)
        async with answer:
            with told_apart(endpoint):
                yield answer

    async def close(self) -> None:
        """Release the connections."""
        await self._upstream.close()

    async def _ask(self, endpoint: str, request: web.Request) -> ClientResponse:
        headers = [(name, request.headers[name]) for name in _PASSED_HEADERS if name in request.headers]
        if self._token:
            headers.append(("Authorization", f"Bearer {self._token}"))
        try:
            return await self._upstream.open("GET", f"{endpoint}{request.rel_url}", headers, b"", idle=SILENCE_SECONDS)
        except asyncio.CancelledError:  # the browser gives up long before SILENCE_SECONDS
            self._endpoints.sort(key=lambda each: each == endpoint)
            raise


NODES = web.AppKey("nodes", Nodes)


@routes.get(f"/{{route:{'|'.join(READS)}}}", allow_head=False)
async def get_from_node(request: web.Request) -> web.Response:
    """What a node answers."""
    async with request.app[NODES].answer(request) as answer:
        return await _copy_of(answer)


@routes.get("/watch", allow_head=False)
async def watch(request: web.Request) -> web.StreamResponse:
    """A node's stream of events, with an event ``agents`` whenever a local agent does something else.

    Both are in one stream because a browser opens only six connections to a server, for all its tabs together.
    """
    response = web.StreamResponse(headers={"Content-Type": "text/event-stream"})
    try:
        async with request.app[NODES].answer(request) as answer:
            if answer.status != HTTPStatus.OK:
                return await _copy_of(answer)
            await response.prepare(request)
            agents = [_tell_of_agents(request.app[PAGE], response)] if PAGE in request.app else []
            await until_one_ends(_pass_events(answer, response), *agents)
    except Lost:
        if not response.prepared:  # otherwise the stream just ends, and the page connects again
            raise
    return response


async def _copy_of(answer: ClientResponse) -> web.Response:
    if answer.status == HTTPStatus.UNAUTHORIZED:  # the page would take that for a fault of its own token
        raise PageError(
            HTTPStatus.BAD_GATEWAY,
            "The cluster refuses the read token. Start the page again with a valid --token-file.",
        )
    return web.Response(body=await answer.read(), status=answer.status, content_type="application/json")


async def _pass_events(answer: ClientResponse, response: web.StreamResponse) -> None:
    """Write only whole events, so that one about agents never lands inside another."""
    rest = b""
    async for chunk in answer.content.iter_any():
        events, end, rest = (rest + chunk).rpartition(b"\n\n")
        if end:
            await response.write(events + end)


async def _tell_of_agents(page: Page, response: web.StreamResponse) -> None:
    changed = page.agents_changed
    while await changed.wait():
        changed = page.agents_changed
        await response.write(AGENTS_EVENT)
        await page.clock.sleep(AGENTS_EVENT_SECONDS)
