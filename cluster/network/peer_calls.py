"""Defines the requests between members, other than those of Raft. They are sent as msgpack over HTTP on the peer port.

A `PeerCall` defines the path and the types of the request and the response. Each call is declared in the module that
sends it, and the handlers are in cluster/http/peer_app.py. Members of different versions talk to each other, so a path
must keep its meaning, and every new field of a request or a response must have a default.
"""

from collections.abc import AsyncIterable, AsyncIterator, Callable
from dataclasses import dataclass
from http import HTTPStatus
from typing import Protocol

from msgspec.msgpack import Decoder, encode

from cluster.network.outbound import UnreachableError
from swoosh.errors import DECODE_OR_DEPTH_ERRORS


class IncompatiblePeerError(UnreachableError):
    """Signals that a reachable member refused the request or sent an unreadable response, because its version
    differs.
    """


class PeerConnections(Protocol):
    """Sends requests to the other members. `cluster.network.outbound.PeerHttpClient` implements it."""

    async def send(self, peer: str, path: str, body: AsyncIterable[bytes] | None, /) -> tuple[int, bytes]: ...


@dataclass(frozen=True)
class PeerCall[RequestT, ResponseT]:
    """Defines one kind of request between members.

    Attributes:
        question: Decodes a request body of at most ``question_bytes``. It is None for a GET, whose request is the query
            of the path.
    """

    path: str
    question: Decoder[RequestT] | None
    answer: Decoder[ResponseT]
    question_bytes: int = 1 << 10

    async def send_to_peer(self, peers: PeerConnections, peer: str, question: RequestT) -> ResponseT:
        """Send the request to a member, and return its response.

        Raises:
            UnreachableError: There is no response. The request may or may not have arrived.
            IncompatiblePeerError: The member refuses the request, or its response cannot be read.
        """
        if self.question is None:
            return await self._send_and_decode(peers, peer, f"{self.path}?{question}" if question else self.path, None)
        return await self.connect_then_build_and_send(peers, peer, lambda: question)

    async def connect_then_build_and_send(
        self, peers: PeerConnections, peer: str, question: Callable[[], RequestT]
    ) -> ResponseT:
        """Send a request to the member ``peer``, and return its response.

        Call ``question`` to build the request only once the connection is open.

        So if ``question`` has not been called, the request has certainly not left this node.
        """

        async def body() -> AsyncIterator[bytes]:
            yield encode(question())

        return await self._send_and_decode(peers, peer, self.path, body())

    async def _send_and_decode(
        self, peers: PeerConnections, peer: str, path: str, body: AsyncIterable[bytes] | None
    ) -> ResponseT:
        status, reply = await peers.send(peer, path, body)
        if status == HTTPStatus.SERVICE_UNAVAILABLE:
            raise UnreachableError(f"{peer}: {reply[:200].decode(errors='replace').strip()}")
        if status != HTTPStatus.OK:
            raise IncompatiblePeerError(f"{peer} answered {self.path} with status {status}: {reply[:200]!r}")
        try:
            return self.answer.decode(reply)
        except DECODE_OR_DEPTH_ERRORS as error:
            raise IncompatiblePeerError(f"the answer of {peer} to {self.path} cannot be read: {error}") from None
