"""Lets a command talk to one particular node, through an address that may lead to any (cluster/http/relay.py)."""

from collections.abc import AsyncIterator, Mapping
from http import HTTPStatus

import msgspec

from cluster.network.node_list import TARGET_NODE_HEADER
from swoosh.client.transport import NODE_HEADER, HttpReply, Transport
from swoosh.outcome import Code


class MemberTransport:
    """Names ``node`` in each request, and lets no other node's data pass for its own.

    If a proxy drops the name, another node answers by itself. That becomes the refusal NOT_IMPLEMENTED.
    """

    def __init__(self, inner: Transport, node: str) -> None:
        self._inner = inner
        self._node = node

    async def request(
        self, method: str, url: str, *, headers: Mapping[str, str], body: bytes | None, timeout: float
    ) -> HttpReply:
        headers = {**headers, TARGET_NODE_HEADER: self._node}
        reply = await self._inner.request(method, url, headers=headers, body=body, timeout=timeout)
        responder = reply.headers.get(NODE_HEADER, self._node)
        if responder == self._node or reply.status >= HTTPStatus.BAD_REQUEST:
            return reply
        reason = (
            f"{responder} has answered in place of {self._node}: perhaps a proxy drops the header "
            f"{TARGET_NODE_HEADER}. Give the node's own address with --endpoint"
        )
        refusal = {"success": False, "code": Code.NOT_IMPLEMENTED, "error": reason, "reasons": [reason]}
        return reply._replace(status=HTTPStatus.NOT_IMPLEMENTED, body=msgspec.json.encode(refusal))

    def lines(self, url: str, *, headers: Mapping[str, str], idle: float) -> AsyncIterator[bytes]:
        """Open an event stream at any node, since all have the same events."""
        return self._inner.lines(url, headers=headers, idle=idle)

    async def close(self) -> None:
        await self._inner.close()


def direct_to_node(transport: Transport, node: str | None) -> Transport:
    """Return a transport whose requests go to ``node``, or without one, to whichever node they reach."""
    return transport if node is None else MemberTransport(transport, node)
