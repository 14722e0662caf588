"""Recognises the requests that SWOOSH has answered without changing anything, because they are duplicates or late.

WHOOSH would apply such a request again, so it must not get it. A node knows that WHOOSH has got the first request only
if it has sent that one itself.
"""

from typing import Any

import msgspec
from aiohttp import web

from cluster.from_whoosh.parts import AGENT_PATH_PREFIX
from cluster.http.whoosh.adapter import IS_LATE_KEY
from swoosh.hashing import compute_hex_digest

REQUESTS_KEPT_MAX = 10_000


def is_duplicate_or_late(request: web.Request, response: web.StreamResponse) -> bool:
    """Return whether SWOOSH's successful ``response`` shows that the request is a duplicate, or late.

    An agent's unchanged status is neither, because it is a new sign of life.
    """
    if IS_LATE_KEY in response:
        return True
    return not request.path.startswith(AGENT_PATH_PREFIX) and _parse_body(response).get("duplicate") is True


class SentChanges:
    """Remembers the newest changes that this node has tried to send to WHOOSH. A failed try was counted then."""

    def __init__(self) -> None:
        self._record_numbers: dict[str, int | None] = {}

    def add(self, request: web.Request, body: bytes, response: web.StreamResponse) -> None:
        """Remember a request that SWOOSH has applied."""
        key = _identify_request(request, body)
        self._record_numbers.pop(key, None)
        self._record_numbers[key] = _parse_body(response).get("seq")
        if len(self._record_numbers) > REQUESTS_KEPT_MAX:
            del self._record_numbers[next(iter(self._record_numbers))]

    def may_have_missed_first(self, request: web.Request, body: bytes, response: web.StreamResponse) -> bool:
        """Return whether WHOOSH may lack the change of which this request is a duplicate or a late copy."""
        number: int | None = _parse_body(response).get("seq")
        key = _identify_request(request, body)
        if number is None:  # without a record, another request has had the same effect, unless this one is late
            return IS_LATE_KEY in response and key not in self._record_numbers
        return self._record_numbers.get(key) != number


def _identify_request(request: web.Request, body: bytes) -> str:
    return compute_hex_digest("body", request.rel_url.raw_path_qs.encode(errors="replace") + b"\n" + body)


def _parse_body(response: web.StreamResponse) -> dict[str, Any]:
    body = response.body if isinstance(response, web.Response) else None
    is_json = isinstance(body, bytes) and body.startswith(b"{")
    return msgspec.json.decode(body, type=dict[str, Any]) if is_json and isinstance(body, bytes) else {}
