"""Passes an operator's request on to the member that it names, so that one address reaches every node.

The member is named in a header and not in the path, so a proxy's rules for paths such as /admin/ still apply. The
request takes one hop over the peer port, and needs no leader. It arrives at the member's public application, which
checks its credential as for any caller. The sender's certificate gives it no right, and it is never a trusted proxy's.
The sender only says which address the caller has, for the member's records and rate limits.

Prometheus cannot send another header to each target, so it names the member in the query, as in /metrics?node=node-1.

Only the routes that operators need are passed on. Proposals have their own way to the leader, with its limits.
"""

from collections.abc import Callable, Container
from typing import NamedTuple

import aiohttp
from aiohttp import web

from cluster.http import responses
from cluster.http.hop_headers import remove_hop_by_hop_headers
from cluster.http.rate import RELAYED_CONNECTION_OPTIONS
from cluster.http.request import IS_PROXIED_REQUEST_KEY, LIMITS_APP_KEY, read_limited_body
from cluster.network.node_list import TARGET_NODE_HEADER
from cluster.network.outbound import PeerHttpClient, UnreachableError
from cluster.network.peer_port import identify_peer
from cluster.runtime.clock import Clock, run_with_timeout
from swoosh import limits
from swoosh.errors import Malformed
from swoosh.outcome import Code


class Relay(NamedTuple):
    """Holds what the node ``me`` needs to pass requests on to the nodes in ``targets``."""

    me: str
    targets: Container[str]
    peers: PeerHttpClient | None
    clock: Clock
    get_former_members: Callable[[], Container[str]] = tuple


RELAY = web.AppKey("relay", Relay)
RELAYED_PATHS = (
    *("/admin", "/health", "/members", "/metrics", "/outboxes"),
    *("/projects", "/rejections", "/snapshots", "/state", "/wal"),
)
"""These paths, and those below them, are passed on."""
RESPONSE_MARGIN_SECONDS = 0.4
"""The member gets this much longer than `Prefer: wait`, since its own refusal says more than a timeout."""
BACKUP_START_SECONDS = 600.0
"""A node reads all new files of its snapshot before it sends the first byte of a backup."""
BODY_SILENCE_SECONDS = 60.0
_DROPPED_HEADERS = ("x-forwarded-for", "cookie", TARGET_NODE_HEADER.lower())
"""The sender writes its own headers in place of these. Nodes read no cookies."""


def find_relay_target(request: web.Request) -> str | None:
    """Return the node to which a request must be passed on, or None if it is for this one.

    Raises:
        Malformed: The request may not be passed on, or should not have been.
    """
    target = request.headers.get(TARGET_NODE_HEADER)
    if target is None and request.path == "/metrics":
        target = request.query.get("node")
    sender = identify_peer(request)
    if target is None and sender is None:
        return None
    relay = request.app[RELAY]
    if not any(f"{request.path}/".startswith(f"{path}/") for path in RELAYED_PATHS):
        raise Malformed(f"{TARGET_NODE_HEADER} works only for {', '.join(RELAYED_PATHS)}; send this request without it")
    if sender is not None and sender in relay.get_former_members():
        raise Malformed(f"{sender} has left the cluster; take it out of the load balancer", Code.NOT_AUTHORISED)
    if target == relay.me:
        return None
    if sender is not None:
        raise Malformed("a request is passed on only once, to the node that it names")
    return target


async def relay_request(request: web.Request, target: str, wait: float, caller: str) -> web.StreamResponse:
    """Send ``request`` to the node ``target``, and stream its response back.

    The caller has the IP address ``caller``, and waits ``wait`` seconds.
    """
    me, targets, peers, clock, _ = request.app[RELAY]
    is_read = request.method in responses.READ_METHODS
    if peers is None:
        return responses.build_refusal_response(Code.NOT_IMPLEMENTED, f"{me} has no way to other nodes")
    if target not in targets:
        reason = f"{me} knows no node {target[:80]!r}"
        return responses.build_refusal_response(Code.NOT_FOUND, reason, help="`swoosh status` lists the nodes.")
    body = await read_limited_body(request, limits.BODY_BYTES_MAX, clock, request.app[LIMITS_APP_KEY].body)
    received = remove_hop_by_hop_headers(request.headers.items())
    headers = [(name, text) for name, text in received if name.lower() not in _DROPPED_HEADERS]
    headers += [(TARGET_NODE_HEADER, target), ("X-Forwarded-For", caller), ("Connection", RELAYED_CONNECTION_OPTIONS)]
    seconds = BACKUP_START_SECONDS if request.path == "/admin/backup" else wait
    try:
        opening = peers.open_relayed(target, request.method, request.rel_url.raw_path_qs, headers, body)
        answer = await run_with_timeout(clock, seconds + RESPONSE_MARGIN_SECONDS, opening)
    except (UnreachableError, TimeoutError) as error:
        refusal = responses.build_refusal_response(
            Code.NO_LEADER if is_read else Code.OUTCOME_UNKNOWN,
            f"{me} cannot reach {target}: {error}",
            admitted=not is_read,
            help=f"Check that {target} runs, and that the other nodes can reach its peer port.",
        )
        refusal.force_close()  # so that a balancer can give the next attempt to another node
        return refusal
    async with answer:
        return await _stream_response(request, answer)


async def _stream_response(request: web.Request, answer: aiohttp.ClientResponse) -> web.StreamResponse:
    clock = request.app[RELAY].clock
    request[IS_PROXIED_REQUEST_KEY] = True
    response = web.StreamResponse(status=answer.status, headers=list(remove_hop_by_hop_headers(answer.headers.items())))
    try:
        await response.prepare(request)
        while chunk := await run_with_timeout(clock, BODY_SILENCE_SECONDS, answer.content.readany()):
            await response.write(chunk)
    except aiohttp.ClientError, OSError:
        if request.transport is not None:
            request.transport.abort()  # so that a part does not pass for the whole
    return response
