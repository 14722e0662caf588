"""Decides what an answer means for the caller, and how long to wait before the next attempt.

The main rule: a request that may have been applied is *in doubt* until a later answer under the same key settles it. A
timeout, a lost connection and a proxy's 502 or 504 all mean "unknown", not "failed". The loops that use these rules are
in client.py and shim.py.
"""

from dataclasses import dataclass
from email.utils import parsedate_to_datetime
from enum import Enum, auto
from typing import Any

import msgspec

from swoosh.client.transport import ClientClock, ClientEntropy, HttpReply
from swoosh.errors import DECODE_OR_DEPTH_ERRORS
from swoosh.outcome import Code

ATTEMPT_SECONDS_MIN = 1.5
"""Sets the least remaining time with which the client begins another attempt.

The header `Prefer: wait` counts whole seconds, and the response needs time to arrive.
"""
RETRY_AFTER_SECONDS_MAX = 3_600.0
_FINAL_SERVER_ERROR_CODES = (Code.INTERNAL, Code.NOT_IMPLEMENTED)
"""Lists the error codes for which a 5xx response is final, because a retry would get the same response."""
_CLUSTER_WIDE_ERROR_CODES = frozenset({Code.OVERLOADED, Code.RATE_LIMITED, Code.NO_QUORUM, Code.CLOCK})
"""Lists the error codes of conditions that affect all nodes.

After one of these, trying another node immediately would only add to the load.
"""


@dataclass(frozen=True, slots=True)
class Policy:
    """Sets a client's timeouts and its pauses between retries, in seconds."""

    budget: float = 30.0
    """Limits the time for one call, including all its attempts."""
    attempt: float = 5.0
    """Limits the time for one attempt, in seconds.

    The default is longer than the time for which a follower holds a request during an election.
    """
    pause_min: float = 0.05
    pause_max: float = 1.0


class AttemptStatus(Enum):
    """Says whether one attempt got a final response, was certainly not applied, or may have been applied."""

    FINAL = auto()
    """The response is final, so the request need not be repeated."""
    NOT_ADMITTED = auto()
    """This attempt was certainly not applied; try again."""
    IN_DOUBT = auto()
    """This attempt may have been applied; try again with the same key."""


def classify_reply(reply: HttpReply) -> AttemptStatus:
    """Classify a node's response to a write as final, certainly not applied, or possibly applied."""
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
    """Return the error message or code of an HTTP error response, or else its status, as one line of text."""
    found = parse_error_body(reply)
    return str(found.get("error") or found.get("code") or f"HTTP {reply.status}")


class EndpointFailures:
    """Records the latest failure at each endpoint during one call of the client."""

    def __init__(self) -> None:
        self._latest: dict[str, tuple[int, str]] = {}

    def add(self, endpoint: str, message: str, classify_reply: AttemptStatus, reply: HttpReply | None) -> None:
        """Record ``message`` as the latest failure at ``endpoint``. ``reply`` is None if no response arrived."""
        if reply is None:
            rank = 1 if classify_reply is AttemptStatus.IN_DOUBT else 0
        else:
            rank = 2 if parse_error_body(reply).get("code") in (None, Code.COLD, Code.NO_LEADER) else 3
        self._latest.pop(endpoint, None)
        self._latest[endpoint] = (rank, message)

    @property
    def most_informative_message(self) -> str:
        """Return the failure message that is most useful to report.

        A node's refusal is preferred to a response that a node is not ready, and both are preferred to a connection
        failure.
        """
        return max(reversed(self._latest.values()), key=lambda failure: failure[0])[1]


class RetryBackoff:
    """Computes the delays between the attempts of one call.

    The next endpoint is tried without a delay if it has not been tried since the last delay, unless the error affects
    all nodes. Delays double each time, and vary randomly by half so that callers do not all retry at once. They are at
    least as long as the server's Retry-After. The exception is an error of a single node, such as knowing no leader,
    because another node may know the leader sooner.
    """

    def __init__(self, policy: Policy, endpoints: int, entropy: ClientEntropy) -> None:
        self._policy = policy
        self._endpoints = endpoints
        self._entropy = entropy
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


async def wait_if_time_left_for_retry(clock: ClientClock, seconds: float, deadline: float) -> bool:
    """Sleep for ``seconds`` and return True, if that leaves enough time before ``deadline`` for another attempt.

    Otherwise return False at once.

    An attempt without enough time is not made, because an attempt that is cut short has an unknown outcome.
    """
    if clock.monotonic() + seconds + ATTEMPT_SECONDS_MIN > deadline:
        return False
    await clock.sleep(seconds)
    return True


def format_prefer_wait_header(seconds: float) -> str:
    """Format the value of the ``Prefer`` header (RFC 7240) for an attempt that times out after ``seconds``.

    The header makes the node respond a little before the timeout, because a response that the outcome is unknown is
    more informative than no response.
    """
    return f"wait={max(1, int(seconds) - 1)}"


def parse_retry_after(reply: HttpReply | None) -> float:
    """Return the delay in seconds that the response's Retry-After header (RFC 9110 §10.2.3) asks for, at most one hour,
    or 0 if there is none.

    Fractions are accepted, because some gateways send them. If the header is a date, the delay is measured from the
    response's Date header.
    """
    text = reply.headers.get("retry-after", "").strip() if reply is not None else ""
    if reply is None or text.replace(".", "", 1).isdecimal() or not text:
        return min(float(text or 0), RETRY_AFTER_SECONDS_MAX)
    try:
        until, now = (parsedate_to_datetime(each) for each in (text, reply.headers.get("date", "")))
        return min(max(0.0, (until - now).total_seconds()), RETRY_AFTER_SECONDS_MAX)
    except ValueError, TypeError:
        return 0.0
