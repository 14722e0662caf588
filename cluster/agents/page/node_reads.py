"""Forwards the page's read requests to a node, so that the same page works when `swoosh up` serves it and when a node
serves it.

Only the listed routes are forwarded, and only with GET. The node gets the cluster's read token, never the page's token.
"""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from http import HTTPStatus

from aiohttp import ClientResponse, web

from cluster.agents.page.context import PAGE_APP_KEY, PageContext
from cluster.agents.page.responses import PageError
from cluster.runtime.together import run_until_first_ends
from swoosh.client.endpoints import build_proxy_endpoint_order
from swoosh.client.responders import Responder, ResponderTracker, describe_other_responder
from swoosh.client.tokens import (
    KeyTokens,
    ReadCredential,
    add_token,
    get_current_token,
)
from swoosh.client.transport import (
    ProxyUpstream,
    RequestNotSent,
    ResponseLost,
    build_http_reply,
    names_node,
    translate_aiohttp_errors,
)

routes = web.RouteTableDef()

FORWARDED_ROUTES = (
    "changes",
    "council/tasks",
    "decisions",
    "members",
    "members/events",
    "next-steps",
    "projects",
    "rejections",
    "state",
    "tasks",
    "wal",
    "windows",
)
NODE_IDLE_TIMEOUT_SECONDS = 35.0
"""Limits how long the page server waits while a node sends nothing.

A node's streams have a heartbeat, but a read of a past state can be slow.
"""
AGENTS_CHANGED_EVENT = b"event: agents\ndata: {}\n\n"
AGENTS_EVENT_INTERVAL_SECONDS = 0.2
"""Sets the minimum time between two events that tell the page about changes of the local agents."""
_FORWARDED_HEADERS = ("Accept", "Cache-Control", "Last-Event-ID")
_NODE_UNAVAILABLE_STATUSES = (HTTPStatus.BAD_GATEWAY, HTTPStatus.SERVICE_UNAVAILABLE, HTTPStatus.GATEWAY_TIMEOUT)


class NodeProxy:
    """Forwards reads to the cluster's nodes.

    The node that last responded is tried first, and a node that failed to respond in time is tried last.
    """

    def __init__(self, endpoints: Sequence[str], token: ReadCredential) -> None:
        self._token = token
        self._upstream = ProxyUpstream()
        self._responders = ResponderTracker()
        self._endpoints = build_proxy_endpoint_order(endpoints, self._upstream)

    @asynccontextmanager
    async def forward_request(self, request: web.Request) -> AsyncIterator[ClientResponse]:
        """Yield the response of the first node that can serve the request, or that of the last node if none can.

        Raises:
            RequestNotSent, ResponseLost: no node has responded, or the response broke off.
        """
        *others, last = self._endpoints.urls
        for endpoint in others:
            with suppress(RequestNotSent, ResponseLost):
                answer = await self._send_to_node(endpoint, request)
                if answer.status not in _NODE_UNAVAILABLE_STATUSES:
                    break
                answer.close()
        else:
            endpoint = last
            answer = await self._send_to_node(last, request)
        self._endpoints.urls.sort(key=lambda each: each != endpoint)
        async with answer:
            with translate_aiohttp_errors(endpoint):
                yield answer

    async def close(self) -> None:
        """Close the connections to the nodes."""
        await self._upstream.close()

    async def _send_to_node(self, endpoint: str, request: web.Request) -> ClientResponse:
        answer = await self._send_with_token(endpoint, request, get_current_token(self._token))
        if isinstance(self._token, KeyTokens) and (new := self._token.answer(build_http_reply(answer, b""))):
            answer.close()
            answer = await self._send_with_token(endpoint, request, new.text)
            self._token.keep(new)
        if not names_node(answer.headers) and answer.content_type != "text/event-stream":
            with translate_aiohttp_errors(endpoint):
                reply = build_http_reply(answer, await answer.read())
            if self._responders.identify(endpoint, request.path, reply) is Responder.OTHER:
                raise ResponseLost(describe_other_responder(endpoint, reply))
        return answer

    async def _send_with_token(self, endpoint: str, request: web.Request, bearer: str | None) -> ClientResponse:
        forwarded = {name: request.headers[name] for name in _FORWARDED_HEADERS if name in request.headers}
        headers = add_token(forwarded, bearer).items()
        try:
            async with self._endpoints.abandon_if_silent(endpoint):
                return await self._upstream.open(
                    "GET", f"{endpoint}{request.rel_url}", headers, b"", idle=NODE_IDLE_TIMEOUT_SECONDS
                )
        except asyncio.CancelledError:  # the browser gives up long before NODE_IDLE_TIMEOUT_SECONDS
            self._endpoints.move_to_end(endpoint)
            raise


NODE_PROXY_APP_KEY = web.AppKey("nodes", NodeProxy)


@routes.get(f"/{{route:{'|'.join(FORWARDED_ROUTES)}}}", allow_head=False)
async def forward_get_to_node(request: web.Request) -> web.Response:
    """Forward the request to a node, and return its response."""
    async with request.app[NODE_PROXY_APP_KEY].forward_request(request) as answer:
        return await _copy_node_response(answer)


@routes.get("/watch", allow_head=False)
async def stream_events(request: web.Request) -> web.StreamResponse:
    """Relay a node's event stream to the page, and add an ``agents`` event whenever a local agent's status changes.

    Both kinds of events share one stream, because a browser opens only six connections to a server, for all its tabs
    together.
    """
    response = web.StreamResponse(headers={"Content-Type": "text/event-stream"})
    try:
        async with request.app[NODE_PROXY_APP_KEY].forward_request(request) as answer:
            if answer.status != HTTPStatus.OK:
                return await _copy_node_response(answer)
            await response.prepare(request)
            await run_until_first_ends(
                _relay_node_events(answer, response), _stream_agent_events(request.app[PAGE_APP_KEY], response)
            )
    except ResponseLost:
        if not response.prepared:  # otherwise the stream just ends, and the page connects again
            raise
    return response


async def _copy_node_response(answer: ClientResponse) -> web.Response:
    if answer.status == HTTPStatus.UNAUTHORIZED:  # the page would take that for a fault of its own token
        raise PageError(
            HTTPStatus.BAD_GATEWAY,
            "The cluster refuses the read token, and `swoosh projects` says why. Start the page again with a valid "
            "--key or --token-file.",
        )
    return web.Response(body=await answer.read(), status=answer.status, content_type="application/json")


async def _relay_node_events(answer: ClientResponse, response: web.StreamResponse) -> None:
    """Relay the node's events to the page.

    Write only whole events, so that an ``agents`` event on the same stream never ends up inside a node's event.
    """
    rest = b""
    async for chunk in answer.content.iter_any():
        events, end, rest = (rest + chunk).rpartition(b"\n\n")
        if end:
            await response.write(events + end)


async def _stream_agent_events(page: PageContext, response: web.StreamResponse) -> None:
    changed = page.agents_changed
    while await changed.wait():
        changed = page.agents_changed
        await response.write(AGENTS_CHANGED_EVENT)
        await page.clock.sleep(AGENTS_EVENT_INTERVAL_SECONDS)
