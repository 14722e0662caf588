"""Decides what an answer means for the caller, and how long to wait before the next attempt.

The main rule: a request that may have been applied is *in doubt* until a later answer under the same key settles it. A
timeout, a lost connection and a proxy's 502 or 504 all mean "unknown", not "failed". The loops that use these rules are
in client.py and shim.py.
"""

from __future__ import annotations

from dataclasses import dataclass
from email.utils import parsedate_to_datetime
from enum import Enum, auto
from typing import Any

import msgspec

from swoosh.client.transport import ClientClock, ClientEntropy, HttpReply
from swoosh.errors import DECODE_OR_DEPTH_ERRORS
from swoosh.outcome import Code

ATTEMPT_SECONDS_MIN = 1.5
"""Sets the shortest time for an attempt. `Prefer: wait` counts whole seconds, and the response needs time to arrive."""
RETRY_AFTER_SECONDS_MAX = 3_600.0
_FINAL_SERVER_ERROR_CODES = (Code.INTERNAL, Code.NOT_IMPLEMENTED)
"""A 5xx response with one of these codes will not change on a retry."""
_CLUSTER_WIDE_ERROR_CODES = frozenset({Code.OVERLOADED, Code.RATE_LIMITED, Code.NO_QUORUM, Code.CLOCK})
"""These conditions affect all nodes, so trying another node immediately would only add to the load."""


@dataclass(frozen=True, slots=True)
class Policy:
    """Sets a client's timeouts and its pauses between retries, in seconds."""

    budget: float = 30.0
    """Limits the time for one call, including all its attempts."""
    attempt: float = 5.0
    """Limits the time for one attempt. It is longer than a follower holds a request during an election."""
    pause_min: float = 0.05
    pause_max: float = 1.0


class AttemptStatus(Enum):
    """Says whether one attempt got a final response, was certainly not applied, or may have been applied."""

    FINAL = auto()
    """The answer is final."""
    NOT_ADMITTED = auto()
    """This attempt was certainly not applied; try again."""
    IN_DOUBT = auto()
    """This attempt may have been applied; try again with the same key."""


def classify_reply(reply: HttpReply) -> AttemptStatus:
    """Classify the response to a write as final, certainly not applied, or possibly applied."""
    match reply.status:
        case 408 | 429:
            return AttemptStatus.NOT_ADMITTED
        case 502 | 504:
            return AttemptStatus.IN_DOUBT
        case 503:
            return (
                AttemptStatus.NOT_ADMITTED
                if parse_error_body(reply).get("admitted") is False
                else AttemptStatus.IN_DOUBT
            )
        case status if status >= 500:
            return (
                AttemptStatus.FINAL
                if parse_error_body(reply).get("code") in _FINAL_SERVER_ERROR_CODES
                else AttemptStatus.IN_DOUBT
            )
        case _:
            return AttemptStatus.FINAL


def parse_error_body(reply: HttpReply) -> dict[str, Any]:
    """Parse the body of an error response. Return an empty dict if it is not a JSON object."""
    try:
        return msgspec.json.decode(reply.body, type=dict[str, Any])
    except DECODE_OR_DEPTH_ERRORS:
        return {}


def summarize_error_reply(reply: HttpReply) -> str:
    """Describe a response that was not final in one line."""
    found = parse_error_body(reply)
    return str(found.get("error") or found.get("code") or f"HTTP {reply.status}")


class Failures:
    """The latest failure at each endpoint during one call."""

    def __init__(self) -> None:
        self._latest: dict[str, tuple[int, str]] = {}

    def add(self, endpoint: str, message: str, classify_reply: AttemptStatus, reply: HttpReply | None) -> None:
        """Record how an attempt has failed. ``reply`` is None if there was none."""
        if reply is None:
            rank = 1 if classify_reply is AttemptStatus.IN_DOUBT else 0
        else:
            rank = 2 if parse_error_body(reply).get("code") in (None, Code.COLD, Code.NO_LEADER) else 3
        self._latest.pop(endpoint, None)
        self._latest[endpoint] = (rank, message)

    @property
    def most_telling(self) -> str:
        """The message to report. A node's refusal says more than a node that is not ready, or a missing connection."""
        return max(reversed(self._latest.values()), key=lambda failure: failure[0])[1]


class RetryBackoff:
    """Computes the delays between the attempts of one call.

    The next endpoint is tried immediately if it has not been tried since the last delay and its node may not have the
    same problem. Delays double, vary randomly by half so that callers do not all retry at the same time, and are at
    least as long as the server asked for. A node that knows no leader asks for one second, but another node may know
    the leader sooner.
    """

    def __init__(self, policy: Policy, endpoints: int, entropy: ClientEntropy) -> None:
        self._policy, self._endpoints, self._entropy = policy, endpoints, entropy
        self._untried = endpoints - 1
        self._next = policy.pause_min

    def next_delay_seconds(self, reply: HttpReply | None) -> float:
        """Return the seconds to wait after this response. ``reply`` is None if no response arrived."""
        code = parse_error_body(reply).get("code") if reply is not None else None
        shared = code in _CLUSTER_WIDE_ERROR_CODES or (reply is not None and reply.status == 429)
        if self._untried > 0 and not shared:
            self._untried -= 1
            return 0.0
        self._untried = self._endpoints - 1
        pause = self._next * (0.5 + 0.5 * self._entropy.random())
        self._next = min(2 * self._next, self._policy.pause_max)
        return max(pause, parse_retry_after(reply) if shared or code is None else 0.0)


async def wait_before_retry(clock: ClientClock, seconds: float, deadline: float) -> bool:
    """Sleep and return True if that leaves time for another attempt, and otherwise return False at once.

    An attempt that is cut short would have an unknown outcome.
    """
    if clock.monotonic() + seconds + ATTEMPT_SECONDS_MIN > deadline:
        return False
    await clock.sleep(seconds)
    return True


def format_prefer_wait(seconds: float) -> str:
    """Format the ``Prefer`` header (RFC 7240) for an attempt with this timeout.

    It makes the node respond a little before the timeout, because its "unknown" is more informative than no response.
    """
    return f"wait={max(1, int(seconds) - 1)}"


def parse_retry_after(reply: HttpReply | None) -> float:
    """Return the seconds in the Retry-After header (RFC 9110 §10.2.3), at most one hour.

    Some gateways send a fraction. A date is compared with the sender's Date header.
    """
    text = reply.headers.get("retry-after", "").strip() if reply is not None else ""
    if reply is None or text.replace(".", "", 1).isdecimal() or not text:
        return min(float(text or 0), RETRY_AFTER_SECONDS_MAX)
    try:
        until, now = (parsedate_to_datetime(each) for each in (text, reply.headers.get("date", "")))
        return min(max(0.0, (until - now).total_seconds()), RETRY_AFTER_SECONDS_MAX)
    except (ValueError, TypeError):
        return 0.0
