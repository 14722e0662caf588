"""Reading requests within limits: body, media type, query, and the consistency a reader asks for.

Every fault of a request is raised as `Malformed` with its refusal code, which the application turns into a response. A
length that the client states is never trusted.
"""

from __future__ import annotations

import codecs
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from functools import lru_cache
from math import inf
from typing import TYPE_CHECKING, Any

from aiohttp import web

from cluster.http import responses
from cluster.http.read_throttle import ReadThrottle
from cluster.http.responses import Ended
from cluster.node.node import Node
from cluster.runtime.clock import Clock, within
from cluster.telemetry.metrics import Metrics
from swoosh import limits, proposal, state
from swoosh.errors import Malformed
from swoosh.outcome import Code, not_admitted

if TYPE_CHECKING:
    from cluster.telemetry.traces import Traces  # needs the extra `otel`

Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]


@dataclass(frozen=True, slots=True)
class Limits:
    """Limits of one public listener, in seconds and counts.

    Attributes:
        head: from the first byte of a request to the end of its headers.
        body: from there to the end of the body.
        idle: how long a connection may be silent between requests.
        unread: how long a client may leave a response unread.
        answer: how long a request may wait for the cluster, unless `Prefer: wait` asks for less.
        connections: how many may be open at a time.
        watchers: how many of them may be event streams.
    """

    head: float = 5.0
    body: float = 10.0
    idle: float = 620.0
    unread: float = 30.0
    answer: float = 10.0
    connections: int = 1_024
    watchers: int = 256


NODE = web.AppKey("node", Node)
LIMITS = web.AppKey("limits", Limits)
METRICS = web.AppKey("metrics", Metrics)
TRACES: web.AppKey[Traces | None] = web.AppKey("traces")
LINEARIZABLE = "linearizable"
WAIT_SECONDS_MIN = 1.0
"""A POST may wait this long even with `Prefer: wait=0`. Otherwise it would be verified only to be refused as late, and
its caller could repeat that without a pause (docs/decisions/0039-only-a-limit-stops-a-flood.md)."""
READ_THROTTLE = web.AppKey("read_throttle", ReadThrottle)
BODY = web.RequestKey("body", bytes)
"""The whole body, once it was read."""
PASSED_ON = web.RequestKey("passed_on", bool)
"""Set if another system answers, whose headers stay as they are."""


@dataclass(slots=True)
class RequestContext:
    """What the checks and the handler of one request have found out about it.

    Attributes:
        due: when the answer is due, on the node's monotonic clock. All steps of a request share it.
        wait: for how many seconds the caller wants to wait.
        preferences: the `Prefer` header (RFC 7240) as {name: value}; a preference without a value has an empty one.
        project: what it is about, once that is known. `X-Swoosh-State-Hash` shows the state of this project.
        consistency: how recent the state must be that a read shows.
        dry_run: nothing may change, and nothing is recorded.
        is_current: everything committed when the request came is applied here.
        is_foreign: it names a foreign host and has no token, so a refusal tells nothing about a project.
        warning: the text for the response's `Warning` header, if any.
    """

    due: float
    wait: float
    preferences: Mapping[str, str] = field(default_factory=dict)
    project: str = ""
    consistency: str = LINEARIZABLE
    dry_run: bool = False
    is_current: bool = False
    is_foreign: bool = False
    warning: str = ""


CONTEXT = web.RequestKey("context", RequestContext)


def context_of(request: web.Request) -> RequestContext:
    """The context of a request. The first call sets its deadline, which `Prefer: wait=SECONDS` can shorten."""
    try:
        return request[CONTEXT]
    except KeyError:
        app = request.app
    preferences, wait = _preferences(",".join(request.headers.getall("Prefer", ())))
    if request.method == "POST":
        wait = max(wait, WAIT_SECONDS_MIN)
    wait = min(wait, app[LIMITS].answer)
    found = request[CONTEXT] = RequestContext(app[NODE].clock.monotonic() + wait, wait, preferences)
    return found


@lru_cache(maxsize=32)
def _preferences(header: str) -> tuple[Mapping[str, str], float]:
    """A `Prefer` header as {name: value}, and the seconds of its `wait`; infinite if it has no valid one."""
    pairs = (part.partition(";")[0].partition("=") for part in header.split(","))
    preferences = {name.strip().lower(): value.strip().strip('"') for name, _, value in pairs if name.strip()}
    wait = preferences.get("wait", "")
    return preferences, float(wait) if wait.isascii() and wait.isdigit() else inf


def deadline(request: web.Request) -> float:
    """When the answer is due, on the node's monotonic clock."""
    return context_of(request).due


async def read_body(request: web.Request, largest: int, *media: str) -> bytes:
    """Read the whole body, checking its media type, size and duration.

    Raises:
        Malformed: UNSUPPORTED_MEDIA, TOO_LARGE or TOO_SLOW.
    """
    check_media(request, *media)
    if (request.content_length or 0) > largest:
        raise Malformed(f"the body has {request.content_length} bytes; at most {largest} are read", Code.TOO_LARGE)
    return await whole_body(request, largest, request.app[NODE].clock, request.app[LIMITS].body)


def check_media(request: web.Request, *media: str) -> None:
    """Check that the body has one of the media types, and is neither compressed nor in another charset than UTF-8.

    Simple clients, such as those of WHOOSH, name no type. Web pages have to: browsers ask us before a page sends JSON.

    Raises:
        Malformed: UNSUPPORTED_MEDIA.
    """
    sent = request.headers.get("Content-Type", "none")
    needs_parsing = sent not in media and ("Content-Type" in request.headers or "Origin" in request.headers)
    if needs_parsing and (request.content_type not in media or not _is_utf8(request.charset or "utf-8")):
        raise Malformed(f"Content-Type is {sent[:80]!r}; this route takes {' or '.join(media)}", Code.UNSUPPORTED_MEDIA)
    if request.headers.get("Content-Encoding", "identity") != "identity":
        raise Malformed("a compressed body is not accepted", Code.UNSUPPORTED_MEDIA)


def _is_utf8(charset: str) -> bool:
    """Whether text in a charset, in any of its spellings, is UTF-8 as well."""
    try:
        return codecs.lookup(charset).name in ("utf-8", "ascii")
    except LookupError:
        return False


async def whole_body(request: web.Request, largest: int, clock: Clock, seconds: float) -> bytes:
    """Read the whole body, up to `largest` bytes and `seconds`, whatever length the headers claim.

    Raises:
        Malformed: TOO_LARGE or TOO_SLOW, or the body broke off.
    """
    known: bytes = request.get(BODY, b"")
    if request.content.at_eof() and len(known) <= largest:
        return known
    body = bytearray()

    def keep(piece: bytes) -> None:
        body.extend(piece)
        if len(body) > largest:
            raise Malformed(f"the body has more than {largest} bytes", Code.TOO_LARGE)

    await stream_body(request, keep, clock, seconds)
    request[BODY] = bytes(body)
    return request[BODY]


async def stream_body(request: web.Request, take: Callable[[bytes], None], clock: Clock, seconds: float) -> None:
    """Call `take` with each piece of the body, in `seconds`. Nothing is kept, so the body may have any length.

    Raises:
        Malformed: TOO_SLOW, or the body broke off.
    """
    try:
        if request.content.is_eof():  # all of it has arrived, so it needs neither a task nor a timer
            await _read(request, take)
        else:
            await within(clock, seconds, _read(request, take))
    except TimeoutError:
        raise Malformed(f"the body took longer than {seconds:g} s", Code.TOO_SLOW) from None
    except (ConnectionError, web.RequestPayloadError):
        raise Malformed("the body broke off") from None


async def _read(request: web.Request, take: Callable[[bytes], None]) -> None:
    take(request.get(BODY, b""))
    while piece := await request.content.readany():
        take(piece)


def about(request: web.Request, project_id: object) -> None:
    """Note which project a body names, if it names one."""
    try:
        context_of(request).project = proposal.project_id(str(project_id))
    except Malformed:
        return


# --- query ------------------------------------------------------------------------------------------------------------


def project_of(request: web.Request) -> str:
    """The project named in the query, or `default`.

    Raises:
        Malformed: not a project id.
    """
    name = proposal.project_id(request.query.get("project", proposal.DEFAULT_PROJECT))
    context_of(request).project = name
    return name


def number(request: web.Request, name: str, default: int, largest: int = limits.INTEGER_MAX) -> int:
    """A whole number from the query.

    Raises:
        Malformed: not a whole number, or too large.
    """
    text = request.query.get(name)
    if text is None:
        return default
    if not (text.isascii() and text.isdigit() and len(text) <= len(str(largest)) and int(text) <= largest):
        raise Malformed(f"{name}: expected a whole number from 0 to {largest}, got {text[:40]!r}")
    return int(text)


def is_number(text: str) -> bool:
    """Whether an entry or a record may have this number."""
    return text.isascii() and text.isdecimal() and len(text) <= limits.INTEGER_DIGITS_MAX


def flag(request: web.Request, name: str) -> bool:
    """A boolean from the query; false if absent.

    Raises:
        Malformed: neither `true` nor `false`.
    """
    text = request.query.get(name, "false")
    if text not in ("true", "false"):
        raise Malformed(f"{name}: expected true or false, got {text[:40]!r}")
    return text == "true"


# --- consistency ------------------------------------------------------------------------------------------------------


async def consistent(request: web.Request) -> None:
    """Wait until this node can answer with the consistency that the query asks for.

    `consistency=linearizable` (the default) sees every write acknowledged before the request arrived. `local` answers
    from what this node has applied, if it had contact with a leader in the last `max_staleness` seconds. `min_index`
    waits until that entry is applied.

    Raises:
        Ended: it cannot.
        Malformed: a value is not valid.
    """
    node = request.app[NODE]
    consistency = context_of(request).consistency = request.query.get("consistency", LINEARIZABLE)
    if consistency not in (LINEARIZABLE, "local"):
        raise Malformed(f"consistency: expected linearizable or local, got {consistency[:40]!r}")
    least = number(request, "min_index", 0)
    staleness = number(request, "max_staleness", 5)
    missing = await node.reader.read(consistency, deadline(request), min_index=least)
    if missing is None and consistency == "local" and node.health.staleness_s() > staleness:
        reason = f"last in touch with a leader {node.health.staleness_s():.1f} s ago; max_staleness is {staleness} s"
        missing = not_admitted(Code.STALE_READ, reason)
    if missing is not None:
        raise Ended(missing)
    await request.app[READ_THROTTLE].wait()


async def project_read(request: web.Request) -> state.Project:
    """The project that a read names, with the consistency that the query asks for.

    Raises:
        Ended: it cannot be read, or does not exist.
        Malformed: a value is not valid.
    """
    wanted = project_of(request)
    await consistent(request)
    return existing(request.app[NODE].machine.project(wanted), wanted)


def existing(project: state.Project | None, name: str) -> state.Project:
    """The project. Raises Ended if there is none."""
    if project is None:
        raise Ended(responses.absent(name, state.GENESIS_HASH))
    return project


def head_of(node: Node, project_id: str) -> state.Project | None:
    """The committed project. None if it does not exist or this node has not caught up."""
    return node.machine.project(project_id) if node.health.caught_up else None


def provenance(request: web.Request) -> dict[str, Any]:
    """The node that answers a read, the leader, and the entry that the answer reflects."""
    return as_of(request.app[NODE], context_of(request).consistency)


def as_of(node: Node, consistency: str) -> dict[str, Any]:
    """As ``provenance``, without a request."""
    return {
        "index": node.machine.position.index,
        "node": node.config.node_id,
        "leader": node.raft.leader,
        "consistency": consistency,
    }
