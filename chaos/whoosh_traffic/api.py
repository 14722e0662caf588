"""Implements an HTTP client for WHOOSH's routes. It retries as the manual says, and records every refusal."""

import asyncio
import json
import time
from collections.abc import Callable, Mapping
from http import HTTPStatus
from typing import Any, NamedTuple

import aiohttp

NO_RESPONSE = 0
"""This is the status of a request whose connection broke or timed out."""
TIMEOUT = aiohttp.ClientTimeout(total=15)
RETRY_SECONDS = 1.0


class Response(NamedTuple):
    """Holds the status, the JSON body, and the seconds to wait before a retry."""

    status: int
    body: dict[str, Any]
    retry_after: float = RETRY_SECONDS

    @property
    def ok(self) -> bool:
        """Return whether the request has succeeded."""
        return HTTPStatus.OK <= self.status < HTTPStatus.MULTIPLE_CHOICES


class Refusal(NamedTuple):
    """Records one attempt that did not succeed. The times are monotonic."""

    action: str
    response: Response
    sent: float
    answered: float

    @property
    def kind(self) -> str:
        """Return the text by which refusals are counted, such as ``claim 409 GUARD_REJECTED``."""
        return f"{self.action} {self.response.status} {self.response.body.get('code')}"


def is_transient(status: int) -> bool:
    """Return whether the manual says to retry a request that got this status."""
    return status in (NO_RESPONSE, HTTPStatus.TOO_MANY_REQUESTS, HTTPStatus.SERVICE_UNAVAILABLE)


def is_undecided(status: int) -> bool:
    """Return whether a request got a server error or no response, after which any HTTP client would retry it."""
    return status == NO_RESPONSE or status >= HTTPStatus.INTERNAL_SERVER_ERROR


class Api:
    """Sends the requests of all callers to the base URL of ``session``."""

    def __init__(self, session: aiohttp.ClientSession) -> None:
        self._session = session
        self.requests = 0
        self.refusals: list[Refusal] = []

    async def call(
        self,
        action: str,
        path: str,
        headers: Mapping[str, str],
        body: bytes | None = None,
        *,
        repeat_if: Callable[[int], bool] = is_transient,
    ) -> Response:
        """GET the path, or POST the body, until the request is decided. ``action`` names it in the refusals."""
        while True:
            self.requests += 1
            sent = time.monotonic()
            response = await self._send_once(path, headers, body)
            if not response.ok:
                self.refusals.append(Refusal(action, response, sent, time.monotonic()))
            if not repeat_if(response.status):
                return response
            await asyncio.sleep(response.retry_after)

    async def _send_once(self, path: str, headers: Mapping[str, str], body: bytes | None) -> Response:
        method = "GET" if body is None else "POST"
        if body is not None:
            headers = {**headers, "Content-Type": "application/json"}
        try:
            async with self._session.request(method, path, data=body, headers=headers, timeout=TIMEOUT) as response:
                retry_after = float(response.headers.get("Retry-After", RETRY_SECONDS))
                is_json = response.content_type == "application/json"  # a load balancer's own error may be text
                document = json.loads(await response.read()) if is_json else {"error": await response.text()}
                return Response(response.status, document, retry_after)
        except (aiohttp.ClientError, TimeoutError) as error:
            return Response(NO_RESPONSE, {"code": type(error).__name__, "error": str(error)})


def build_bearer_header(token: str) -> dict[str, str]:
    """Return the header for a service token."""
    return {"Authorization": f"Bearer {token}"}


def encode(document: Mapping[str, Any]) -> bytes:
    """Return JSON as Go's encoder writes it, since WHOOSH's callers are Go programs."""
    text = json.dumps(document, ensure_ascii=False, separators=(",", ":"))
    for character in "<>&\u2028\u2029":
        text = text.replace(character, f"\\u{ord(character):04x}")
    return f"{text}\n".encode()
