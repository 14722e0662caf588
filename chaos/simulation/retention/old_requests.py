"""Keeps signed requests that were applied, and sends them again byte for byte, as a proxy or a stuck queue would."""

from collections.abc import Mapping
from contextlib import suppress
from http import HTTPStatus
from typing import NamedTuple
from urllib.parse import urlsplit

import msgspec

from chaos.simulation.context import Context
from chaos.simulation.http_callers import ClientHttp
from swoosh.client.transport import HttpReply, RequestNotSent, ResponseLost

REFUSED_AS_OLD = "old requests refused after their period"
RESEND_CANDIDATES = 30
"""A request to send again is chosen among this many most recent ones. That covers a few retention periods."""
TIMEOUT_SECONDS = 3.0


class _Request(NamedTuple):
    path: str
    headers: Mapping[str, str]
    body: bytes


class OldRequests:
    """Keeps the applied requests of all clients. Their copies enter no history, since no copy may be applied."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._http = ClientHttp(context, "old requests")
        self._applied: list[_Request] = []
        self._sent = 0
        self.refused_as_old = 0

    def keep_if_applied(self, url: str, headers: Mapping[str, str], body: bytes, reply: HttpReply) -> None:
        """Keep a request if all its proposals were applied now, and none was a duplicate."""
        path = url.partition(urlsplit(url).netloc)[2]
        if path in ("/transition", "/transitions") and reply.status == HTTPStatus.OK:
            answer = msgspec.json.decode(reply.body)
            if all(
                each.get("state_post_hash") and not each.get("duplicate") for each in answer.get("outcomes", [answer])
            ):
                self._applied.append(_Request(path, headers, body))

    async def resend_one(self, containing: str = "") -> None:
        """Send one of the kept requests to a random member. Its body must contain the text ``containing``."""
        rng = self._context.rng
        self._sent = self._sent + 1
        if among := [each for each in self._applied if containing.encode() in each.body][-RESEND_CANDIDATES:]:
            path, headers, body = rng.pick_one(among, "old request", self._sent)
            url = f"http://{rng.pick_one(self._context.members, 'old request to', self._sent)}{path}"
            with suppress(RequestNotSent, ResponseLost):
                reply = await self._http.request("POST", url, headers=headers, body=body, timeout=TIMEOUT_SECONDS)
                self.refused_as_old += b"may have been applied before" in reply.body


class RecordingHttp(ClientHttp):
    """Implements a client's transport, and keeps the client's requests so that they can be sent again."""

    def __init__(self, context: Context, name: str, old: OldRequests) -> None:
        super().__init__(context, name)
        self._old = old

    async def request(
        self, method: str, url: str, *, headers: Mapping[str, str], body: bytes | None, timeout: float
    ) -> HttpReply:
        reply = await super().request(method, url, headers=headers, body=body, timeout=timeout)
        if body is not None:
            self._old.keep_if_applied(url, headers, body, reply)
        return reply
