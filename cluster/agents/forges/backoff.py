"""Pauses all requests to a forge while it is down, throttles them, or refuses the token."""

import math
from contextlib import suppress
from email.utils import parsedate_to_datetime

from cluster.agents.forges.interface import ForgeUnusable
from cluster.agents.policy.lenient_json import LenientJson
from cluster.runtime.clock import Clock
from swoosh.client.retry import parse_retry_after
from swoosh.client.transport import HttpReply

BACKOFF_SECONDS = (2.0, 60.0)
"""Holds the first and the longest pause, in seconds, after failed requests to a forge.

The pause doubles with each failure.
"""
THROTTLED_PAUSE_SECONDS = (60.0, 3_600.0)
"""Holds the first and the longest pause, in seconds, for a forge that throttles requests without saying how long to
wait. GitHub asks for at least a minute.
"""


class ForgeThrottled(ForgeUnusable):
    """The forge limits the token's requests for a while. That ends without a person."""


class ForgeBackoff:
    """Tracks the current pause in requests to a forge, and the error that caused it.

    Attributes:
        caller_wait_seconds_max: how soon callers should ask again, if a pause may end early.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._until = -math.inf
        self._error = ForgeUnusable
        self._text = ""
        self._failures = 0
        self.caller_wait_seconds_max = math.inf

    def raise_if_paused(self) -> None:
        """While a pause lasts, raise the error that caused it again."""
        if (remaining := self._until - self._clock.monotonic()) > 0:
            raise self._error(self._text, min(remaining, self.caller_wait_seconds_max))

    def pause_requests(self, text: str, seconds: float, error: type[ForgeUnusable] = ForgeUnusable) -> ForgeUnusable:
        """Pause requests to the forge for ``seconds``, unless a longer pause is already running.

        Return the error that the caller should raise.
        """
        now = self._clock.monotonic()
        if now + seconds > self._until:
            self._until = now + seconds
            self._error = error
            self._text = text
        return self._error(self._text, min(self._until - now, self.caller_wait_seconds_max))

    def end_pause(self) -> None:
        """Allow requests again at once."""
        self._until = -math.inf
        self.reset_failures()

    def record_failure_and_get_pause(self, bounds: tuple[float, float] = BACKOFF_SECONDS) -> float:
        """Count a failed request, and return how many seconds to pause after it.

        ``bounds`` holds the first and the longest pause.
        """
        self._failures += 1
        return min(bounds[0] * 2.0 ** min(self._failures - 1, 20), bounds[1])

    def reset_failures(self) -> None:
        """Reset the count of failures, so that the next failure gets the shortest pause."""
        self._failures = 0


def is_throttled(reply: HttpReply) -> bool:
    """Return whether a request was refused because of a rate limit. GitHub also uses status 403 for that."""
    if reply.status == 403:
        message = LenientJson.from_json_bytes(reply.body)["message"].text.lower()
        return "retry-after" in reply.headers or is_rate_limit_exhausted(reply) or "rate limit" in message
    return reply.status == 429


def is_rate_limit_exhausted(reply: HttpReply) -> bool:
    """Return whether a response says that the rate limit allows no further request."""
    return _read_rate_limit_header(reply, "remaining") == "0"


def read_retry_delay_seconds(reply: HttpReply, now_ms: int) -> float:
    """Return how many seconds the forge asks to wait, at most an hour, or 0 if it names no delay.

    ``now_ms`` is the time by the forge's clock.
    """
    reset = _read_rate_limit_header(reply, "reset")
    if not (is_rate_limit_exhausted(reply) and reset.isdecimal()):
        return parse_retry_after(reply)
    is_time = len(reset) >= 10  # GitHub and GitLab send a timestamp, and gateways the seconds until then
    seconds = float(reset) - (now_ms / 1000 if is_time else 0) + 1
    return min(max(seconds, parse_retry_after(reply)), THROTTLED_PAUSE_SECONDS[1])


def read_date_header_ms(reply: HttpReply) -> int | None:
    """Return the time of a response by the forge's own clock, or None if it has no valid Date header."""
    with suppress(ValueError, OverflowError):
        return round(parsedate_to_datetime(reply.headers.get("date", "")).timestamp() * 1000)
    return None


def _read_rate_limit_header(reply: HttpReply, name: str) -> str:
    return reply.headers.get(f"x-ratelimit-{name}") or reply.headers.get(f"ratelimit-{name}", "")
