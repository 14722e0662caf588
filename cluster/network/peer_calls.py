"""Requests between members other than those of Raft. They are msgpack over HTTP on the peer port.

A `PeerCall` defines the path and the types of question and answer. It is declared in the module that sends it; the
handlers are in cluster/http/peer_app.py. Members of different versions talk to each other, so a path keeps its meaning,
and a question or an answer only gets new fields that have a default.
"""

from __future__ import annotations

from collections.abc import AsyncIterable, AsyncIterator, Callable
from dataclasses import dataclass
from http import HTTPStatus
from typing import Generic, Protocol, TypeVar

from msgspec.msgpack import Decoder, encode

from cluster.network.outbound import Unreachable
from swoosh.errors import UNREADABLE

Q = TypeVar("Q")
A = TypeVar("A")


class Misunderstood(Unreachable):
    """The member is there, but refuses the question or gives an answer that cannot be read: its version differs."""


class Peers(Protocol):
    """Connections to the other members; `cluster.network.outbound.PeerHttp`."""

    async def send(self, peer: str, path: str, body: AsyncIterable[bytes] | None, /) -> tuple[int, bytes]: ...


@dataclass(frozen=True)
class PeerCall(Generic[Q, A]):
    """One kind of request between members.

    Attributes:
        question: reads a question of at most ``question_bytes``. None for a GET: its question is the query of the path.
    """

    path: str
    question: Decoder[Q] | None
    answer: Decoder[A]
    question_bytes: int = 1 << 10

    async def ask(self, peers: Peers, peer: str, question: Q) -> A:
        """The answer of a member.

        Raises:
            Unreachable: there is none. The question may or may not have arrived.
            Misunderstood: the member refuses the question, or its answer cannot be read.
        """
        if self.question is None:
            return await self._sent(peers, peer, f"{self.path}?{question}" if question else self.path, None)
        return await self.ask_once_connected(peers, peer, lambda: question)

    async def ask_once_connected(self, peers: Peers, peer: str, question: Callable[[], Q]) -> A:
        """As ``ask``. ``question`` is called right before it is sent; until then, nothing has left this node."""

        async def body() -> AsyncIterator[bytes]:
            yield encode(question())

        return await self._sent(peers, peer, self.path, body())

    async def _sent(self, peers: Peers, peer: str, path: str, body: AsyncIterable[bytes] | None) -> A:
        status, reply = await peers.send(peer, path, body)
        if status != HTTPStatus.OK:
            raise Misunderstood(f"{peer} answered {self.path} with status {status}: {reply[:200]!r}")
        try:
            return self.answer.decode(reply)
        except UNREADABLE as error:
            raise Misunderstood(f"the answer of {peer} to {self.path} cannot be read: {error}") from None
