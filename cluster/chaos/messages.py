"""Copies, delays and drops the callers' requests and responses, and records what was exchanged.

This happens in the callers' own process, so it needs no root and works for any cluster. Of a request's headers, only
the idempotency key is recorded, because the others may hold a token.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Mapping
from contextlib import suppress
from enum import StrEnum
from http import HTTPStatus
from random import Random
from typing import NamedTuple
from urllib.parse import urlsplit

import msgspec

from cluster.chaos.plan import MessageFaults
from swoosh.client.retry import parse_error_body
from swoosh.client.transport import NODE_HEADER, PROBE_PATH, HttpReply, RequestNotSent, ResponseLost, Transport
from swoosh.proposal import FIELD_HEADERS

REQUEST_DELAY_SECONDS = (1.5, 4.0)
"""A late request arrives after its caller has taken further steps."""
RESPONSE_DELAY_SECONDS = (0.1, 0.5)
LOSS_NOTICED_SECONDS = 0.3
"""A caller gives up after this time on a message that was dropped, or on a request that was delayed."""
LATE_REQUEST_TIMEOUT_SECONDS = 50.0
"""A load balancer has ended all its retries by then."""
RECORDED_FIELDS = ("transition", "seq", "duplicate", "ignored", "code", "admitted", "error", "reason")
KEY_HEADER = FIELD_HEADERS["idem_key"][0]


class MessageFault(StrEnum):
    """Says what the run has done to a message."""

    NONE = "none"
    COPIED_REQUEST = "copied request"
    DELAYED_REQUEST = "delayed request"
    DELAYED_RESPONSE = "delayed response"
    DROPPED_REQUEST = "dropped request"
    DROPPED_RESPONSE = "dropped response"


class HttpExchange(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Records one request, and what came back. Times are in seconds on the monotonic clock.

    Attributes:
        start: The request was sent at this time, which for a copied or delayed request is after its delay.
        status: Is None if no response has arrived.
        node: Is the node that the response names, if any.
        response: Holds the main fields of a node's response, or the reason why there is none.
    """

    start: float
    end: float
    method: str
    url: str
    key: str = ""
    body: str = ""
    fault: MessageFault = MessageFault.NONE
    status: int | None = None
    node: str | None = None
    response: str = ""


class _Request(NamedTuple):
    method: str
    url: str
    headers: Mapping[str, str]
    body: bytes | None


class CallerNetwork:
    """Carries the requests of all callers of a run over ``transport``.

    It records each request that it disturbs, each that fails, and each write on WHOOSH's routes.
    """

    def __init__(self, transport: Transport, faults: MessageFaults) -> None:
        self.faults = faults
        self.exchanges: list[HttpExchange] = []
        self.transport = transport
        self._late: set[asyncio.Task[None]] = set()

    async def send(self, request: _Request, timeout: float, fault: MessageFault = MessageFault.NONE) -> HttpReply:
        """Send a request now. Raise ``RequestNotSent`` or ``ResponseLost`` on failure."""
        start = time.monotonic()
        try:
            reply = await self.transport.request(
                request.method, request.url, headers=request.headers, body=request.body, timeout=timeout
            )
        except (RequestNotSent, ResponseLost) as error:
            self.record(request, start, fault, str(error))
            raise
        has_failed = reply.status >= HTTPStatus.TOO_MANY_REQUESTS or NODE_HEADER not in reply.headers
        if has_failed or fault is not MessageFault.NONE or _is_whoosh_write(request):
            self.record(request, start, fault, reply)
        return reply

    def send_later(self, request: _Request, seconds: float, fault: MessageFault) -> None:
        """Send a request after ``seconds``. No caller gets its response."""

        async def send_after_delay() -> None:
            await asyncio.sleep(seconds)
            with suppress(RequestNotSent, ResponseLost):
                await self.send(request, LATE_REQUEST_TIMEOUT_SECONDS, fault)

        task = asyncio.create_task(send_after_delay())
        self._late.add(task)
        task.add_done_callback(self._late.discard)

    def record(self, request: _Request, start: float, fault: MessageFault, outcome: HttpReply | str) -> None:
        """Record a request with its response, or with the reason why it has none."""
        exchange = HttpExchange(
            start=start,
            end=time.monotonic(),
            method=request.method,
            url=request.url,
            key=request.headers.get(KEY_HEADER, ""),
            body=(request.body or b"").decode() if _is_whoosh_write(request) else "",
            fault=fault,
        )
        if isinstance(outcome, str):
            self.exchanges.append(msgspec.structs.replace(exchange, response=outcome))
            return
        node = outcome.headers.get(NODE_HEADER)
        response = _summarize_response(outcome) if node else ""  # another server may echo the request's token
        self.exchanges.append(msgspec.structs.replace(exchange, status=outcome.status, node=node, response=response))

    def stop_disturbing(self) -> None:
        """Let all further messages pass."""
        self.faults = MessageFaults()

    async def wait_for_late_requests(self) -> None:
        """Wait until no copied or delayed request is on its way any more."""
        await asyncio.gather(*self._late)

    async def aclose(self) -> None:
        for task in self._late:
            task.cancel()
        await asyncio.gather(*self._late, return_exceptions=True)
        await self.transport.close()


class CallerTransport:
    """Is one caller's connection to a ``network``. Without ``chance``, its messages are never disturbed."""

    def __init__(self, network: CallerNetwork, chance: Random | None) -> None:
        self._network = network
        self._chance = chance
        self.copies = 0
        """Counts the copies that were made, whose outcome the caller never learns."""

    async def request(
        self, method: str, url: str, *, headers: Mapping[str, str], body: bytes | None, timeout: float
    ) -> HttpReply:
        request = _Request(method, url, headers, body)
        network = self._network
        if self._chance is None or url.endswith(PROBE_PATH):
            return await network.send(request, timeout)
        fault = _draw_fault(network.faults, self._chance)
        match fault:
            case MessageFault.NONE:
                return await network.send(request, timeout)
            case MessageFault.COPIED_REQUEST:
                self.copies += 1
                network.send_later(request, self._chance.uniform(*REQUEST_DELAY_SECONDS), fault)
                return await network.send(request, timeout)
            case MessageFault.DELAYED_RESPONSE:
                reply = await network.send(request, timeout, fault)
                await asyncio.sleep(self._chance.uniform(*RESPONSE_DELAY_SECONDS))
                return reply
            case MessageFault.DELAYED_REQUEST:
                network.send_later(request, self._chance.uniform(*REQUEST_DELAY_SECONDS), fault)
            case MessageFault.DROPPED_REQUEST:
                network.record(request, time.monotonic(), fault, "it was never sent")
            case MessageFault.DROPPED_RESPONSE:
                await network.send(request, timeout, fault)
        await asyncio.sleep(LOSS_NOTICED_SECONDS)
        raise ResponseLost(f"no response in time ({fault})")

    def lines(self, url: str, *, headers: Mapping[str, str], idle: float) -> AsyncIterator[bytes]:
        return self._network.transport.lines(url, headers=headers, idle=idle)

    async def close(self) -> None:
        """Do nothing, since the network owns the connections."""


def _draw_fault(faults: MessageFaults, chance: Random) -> MessageFault:
    shares = {
        MessageFault.NONE: 1 - faults.total,
        MessageFault.COPIED_REQUEST: faults.copy,
        MessageFault.DELAYED_REQUEST: faults.delay / 2,
        MessageFault.DELAYED_RESPONSE: faults.delay / 2,
        MessageFault.DROPPED_REQUEST: faults.drop / 2,
        MessageFault.DROPPED_RESPONSE: faults.drop / 2,
    }
    [fault] = chance.choices(list(shares), list(shares.values()))
    return fault


def _is_whoosh_write(request: _Request) -> bool:
    path = urlsplit(request.url).path
    return request.method == "POST" and ("/api/v1/" in path or "/webhooks/" in path)


def _summarize_response(reply: HttpReply) -> str:
    fields = parse_error_body(reply)
    return msgspec.json.encode({name: fields[name] for name in RECORDED_FIELDS if name in fields}).decode()
