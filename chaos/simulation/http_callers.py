"""Simulates the senders of HTTP requests: clients to nodes, nodes to each other, and nodes to outside systems.

A random draw for each request decides whether it is lost, arrives twice, or loses its response. The sender learns only
what a socket would report: that nothing was sent, or that no response came.
"""

import asyncio
from collections.abc import AsyncIterable, AsyncIterator, Callable, Mapping
from contextvars import Context as Variables
from http import HTTPStatus
from urllib.parse import urlsplit

from chaos.simulation.context import Context
from chaos.simulation.http import Server, encode_request, parse_response
from cluster.network.outbound import BOOTSTRAP_HEADER, OutboundCall, UnreachableError
from cluster.network.outbound import Reply as OutsideReply
from cluster.runtime.clock import Clock, WakeupSignal, wait_for_future_or_deadline
from cluster.storage.bootstrap import Bootstrap
from swoosh.client.retry import AttemptStatus, classify_reply
from swoosh.client.transport import HttpReply, RequestNotSent, ResponseLost, StreamRefused

LATENCY = (0.0002, 0.003)
RETRANSMIT_SECONDS = 0.2


class ClientHttp:
    """Implements the SDK's transport, from a client to the nodes."""

    def __init__(self, context: Context, name: str, clock: Clock | None = None) -> None:
        """Pass the ``clock`` of the client's process if that process can be frozen or killed."""
        self._context = context
        self._name = name
        self._clock = clock or context.clock
        self._count = 0

    async def request(
        self, method: str, url: str, *, headers: Mapping[str, str], body: bytes | None, timeout: float
    ) -> HttpReply:
        context = self._context
        clock = self._clock
        parts = urlsplit(url)
        self._count += 1
        draw = (self._name, self._count)
        deadline = clock.monotonic() + timeout
        await clock.sleep(context.rng.draw_between(*LATENCY, "to", *draw))
        server = context.servers.get(str(parts.hostname))
        if server is None or not server.listening:
            raise RequestNotSent(f"{url}: connection refused")
        fault_draw = context.rng.draw_fraction("fate", *draw)
        rates = context.http_fault_rates
        if fault_draw < rates.lost_requests:
            await clock.sleep(max(0.0, deadline - clock.monotonic()))
            raise ResponseLost(f"{url}: no answer within {timeout} s")
        raw = encode_request(method, url.partition(parts.netloc)[2] or "/", headers, body or b"")
        answer = server.send_request(raw)
        if is_doubled := fault_draw > 1 - rates.doubled:
            clock.call_later(context.rng.draw_between(0.0, 1.0, "again", *draw), lambda: _send_duplicate(server, raw))
        if (
            not await wait_for_future_or_deadline(clock, deadline, answer)
            or rates.lost_requests <= fault_draw < rates.lost_requests + rates.lost_replies
        ):
            raise ResponseLost(f"{url}: no answer within {timeout} s")
        data = answer.result()
        await clock.sleep(context.rng.draw_between(*LATENCY, "back", *draw))
        if not data:
            raise ResponseLost(f"{url}: the connection was closed")
        reply = parse_response(data)
        if is_doubled and body is not None and classify_reply(reply) is AttemptStatus.NOT_ADMITTED:
            # The refusal is true only of one copy. A proxy that retries must not pass it on; see haproxy.cfg.
            raise ResponseLost(f"{url}: a repeat of the request may still be applied")
        return reply

    async def lines(self, url: str, *, headers: Mapping[str, str], idle: float) -> AsyncIterator[bytes]:
        context = self._context
        clock = self._clock
        parts = urlsplit(url)
        self._count += 1
        latency = context.rng.draw_between(*LATENCY, "stream", self._name, self._count)
        await clock.sleep(latency)
        server = context.servers.get(str(parts.hostname))
        if server is None or not server.listening:
            raise RequestNotSent(f"{url}: connection refused")
        received = bytearray()
        wakeup = WakeupSignal()
        head = b""

        def receive_data(data: bytes) -> None:
            received.extend(data)
            wakeup.wake()

        closed = server.open_stream(
            encode_request("GET", url.partition(parts.netloc)[2], headers, b"", "1.0"), receive_data
        )
        closed.add_done_callback(lambda _: wakeup.wake())
        try:
            while True:
                if b"\n" not in received and not closed.done():
                    await wakeup.wait_for_wakeup(clock, idle)
                    await clock.sleep(latency)
                if b"\n" not in received:
                    raise ResponseLost(f"{url}: the stream was closed, or silent for {idle} s")
                if head:
                    line, _, received[:] = received.partition(b"\n")
                    yield bytes(line)
                    continue
                head = bytes(received)
                if (reply := parse_response(head)).status != HTTPStatus.OK:
                    raise StreamRefused(url, reply)
                received[:] = reply.body
        finally:
            closed.cancel()

    async def close(self) -> None: ...


def _send_duplicate(server: Server, raw: bytes) -> None:
    """Deliver the same bytes once more, and drop the response."""
    if server.listening:
        _ = server.send_request(raw)


class PeerHttp:
    """Sends requests from one node to another, like `cluster.network.outbound.PeerHttpClient`, with the same errors."""

    def __init__(self, context: Context, me: str, clock: Clock, bootstrap: Bootstrap | None = None) -> None:
        self._context = context
        self._me = me
        self._clock = clock
        self._headers = {"Content-Type": "application/msgpack"}
        self._headers |= {BOOTSTRAP_HEADER: bootstrap.hash} if bootstrap else {}
        self._count = 0

    async def send(self, peer: str, path: str, body: AsyncIterable[bytes] | None) -> tuple[int, bytes]:
        """Return the status and the body of the response. Raise UnreachableError if the connection fails."""
        context = self._context
        headers = self._headers
        await self._connect_to_peer(peer)
        sent = b"" if body is None else b"".join([part async for part in body])
        method = "GET" if body is None else "POST"
        count = self._count
        server = context.servers.get(peer)
        if server is None:
            raise UnreachableError(f"{peer}: the connection was closed")
        data = await server.send_request(encode_request(method, path, headers, sent), member=self._me)
        await self._clock.sleep(self._draw_latency(peer, "back", count))
        await self._wait_until_packets_pass(peer)
        if not data:
            raise UnreachableError(f"{peer}: the connection was closed")
        reply = parse_response(data)
        return reply.status, reply.body

    async def _connect_to_peer(self, peer: str) -> None:
        self._count += 1
        await self._clock.sleep(self._draw_latency(peer, "to"))
        await self._wait_until_packets_pass(peer)
        server = self._context.servers.get(peer)
        if server is None or not server.listening:
            raise UnreachableError(f"{peer}: connection refused")

    def _draw_latency(self, peer: str, *what: object) -> float:
        return self._context.rng.draw_between(*LATENCY, "hop", self._me, peer, self._count, *what)

    async def _wait_until_packets_pass(self, peer: str) -> None:
        """Wait while packets are dropped. TCP retransmits them until they pass, or until the caller gives up."""
        network = self._context.network
        while not (network.do_packets_pass(self._me, peer) and network.do_packets_pass(peer, self._me)):
            await self._clock.sleep(RETRANSMIT_SECONDS)

    async def close(self) -> None: ...


class OutsideHttp:
    """Sends a node's requests to outside systems, like `cluster.network.outbound.OutboundHttpTransport`."""

    def __init__(
        self,
        context: Context,
        send_request: Callable[[str, bytes], asyncio.Future[bytes]],
        clock: Clock,
        draw: tuple[str, int],
    ) -> None:
        """`send_request` delivers bytes to a system. `draw` identifies this process in the keys of random draws."""
        self._context = context
        self._send_request = send_request
        self._clock = clock
        self._draw = draw
        self._count = 0

    async def send(self, call: OutboundCall, patience: float) -> OutsideReply:
        """Return the system's response. Raise OSError if no response comes."""
        context = self._context
        clock = self._clock
        self._count += 1
        draw = ("outside", *self._draw, self._count)
        deadline = clock.monotonic() + patience
        await clock.sleep(context.rng.draw_between(*LATENCY, "to", *draw))
        parts = urlsplit(call.url)
        target = call.url.partition(parts.netloc)[2] or "/"
        raw = encode_request(call.method, target, call.headers, call.body or b"")
        fault_draw = context.rng.draw_fraction("fate", *draw)
        rates = context.http_fault_rates
        if fault_draw < rates.lost_requests:
            return await self._time_out_at(deadline)
        answer = self._send_request(call.system, raw)
        if fault_draw > 1 - rates.doubled:
            late = context.rng.draw_between(0.0, 1.0, "again", *draw)
            context.loop.call_later(late, self._send_request, call.system, raw, context=Variables())
        if (
            not await wait_for_future_or_deadline(clock, deadline, answer)
            or fault_draw < rates.lost_requests + rates.lost_replies
        ):
            return await self._time_out_at(deadline)
        await clock.sleep(context.rng.draw_between(*LATENCY, "back", *draw))
        if not answer.result():
            raise ConnectionRefusedError("connection refused")
        reply = parse_response(answer.result())
        return OutsideReply(reply.status, reply.headers, reply.body)

    async def _time_out_at(self, deadline: float) -> OutsideReply:
        await self._clock.sleep(max(0.0, deadline - self._clock.monotonic()))
        raise TimeoutError("no answer")
