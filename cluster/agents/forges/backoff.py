"""When no request may go to a forge: while it is down, throttles, or refuses the token."""

from __future__ import annotations

import math
from contextlib import suppress
from email.utils import parsedate_to_datetime

from cluster.agents.forges.documents import Document
from cluster.agents.forges.interface import ForgeUnusable
from cluster.runtime.clock import Clock
from swoosh.client.retry import asked_for
from swoosh.client.transport import Reply

BACKOFF_SECONDS = (2.0, 60.0)
"""The first and the longest pause after failures. It doubles in between."""
THROTTLED_SECONDS = (60.0, 3_600.0)
"""The same for a forge that throttles without saying how long. GitHub asks for at least a minute."""


class Backoff:
    """The current pause, and its reason."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._until = -math.inf
        self._error, self._text = ForgeUnusable, ""
        self._failures = 0

    def check(self) -> None:
        """Raise the reason again, in the same words, while the pause lasts."""
        if (left := self._until - self._clock.monotonic()) > 0:
            raise self._error(self._text, left)

    def begin(self, text: str, seconds: float, error: type[ForgeUnusable] = ForgeUnusable) -> ForgeUnusable:
        """Pause, unless a longer pause has begun already. Returns the error to raise."""
        now = self._clock.monotonic()
        if now + seconds > self._until:
            self._until, self._error, self._text = now + seconds, error, text
        return self._error(self._text, self._until - now)

    def next_seconds(self, bounds: tuple[float, float] = BACKOFF_SECONDS) -> float:
        """Count a failure, and return how long to pause after it."""
        self._failures += 1
        return min(bounds[0] * 2.0 ** min(self._failures - 1, 20), bounds[1])

    def succeeded(self) -> None:
        """The next failure has the shortest pause again."""
        self._failures = 0


def is_throttled(reply: Reply) -> bool:
    """Whether a request was refused because of a rate limit. GitHub also says so with 403."""
    if reply.status == 403:
        message = Document.parse(reply.body)["message"].text.lower()
        return "retry-after" in reply.headers or is_exhausted(reply) or "rate limit" in message
    return reply.status == 429


def is_exhausted(reply: Reply) -> bool:
    """Whether the rate limit allows no further request."""
    return _rate_limit(reply, "remaining") == "0"


def seconds_asked(reply: Reply, now_ms: int) -> float:
    """How long the forge asks to wait, an hour at most; 0 if it does not say. ``now_ms`` is the forge's time."""
    reset = _rate_limit(reply, "reset")
    if not (is_exhausted(reply) and reset.isdecimal()):
        return asked_for(reply)
    is_time = len(reset) >= 10  # GitHub and GitLab name a time, and gateways the seconds until then
    seconds = float(reset) - (now_ms / 1000 if is_time else 0) + 1
    return min(max(seconds, asked_for(reply)), THROTTLED_SECONDS[1])


def sent_ms(reply: Reply) -> int | None:
    """When the forge has answered, by its own clock."""
    with suppress(ValueError, OverflowError):
        return round(parsedate_to_datetime(reply.headers.get("date", "")).timestamp() * 1000)
    return None


def _rate_limit(reply: Reply, name: str) -> str:
    return reply.headers.get(f"x-ratelimit-{name}") or reply.headers.get(f"ratelimit-{name}", "")
