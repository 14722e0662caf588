"""Reads requests within limits: the body, its media type, the query, and the consistency that a reader asks for.

Every error in a request is raised as `Malformed` with its refusal code, which the application turns into a response. A
length that the client states is never trusted.
"""

import codecs
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from functools import lru_cache
from math import inf
from typing import TYPE_CHECKING, Any

from aiohttp import web

from cluster.http import responses
from cluster.http.read_throttle import ReadThrottle
from cluster.http.responses import EarlyResponse
from cluster.node.node import Node
from cluster.runtime.clock import Clock, run_with_timeout
from cluster.security.callers import Caller
from cluster.security.permissions import NO_PROJECTS, ProjectScope
from cluster.telemetry.metrics import Metrics
from swoosh import limits, proposal, state
from swoosh.errors import Malformed
from swoosh.outcome import Code, build_not_admitted_response
from swoosh.state import ProjectOutline

if TYPE_CHECKING:
    from cluster.telemetry.traces import TransitionTracer  # needs the extra `otel`

Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]


@dataclass(frozen=True, slots=True)
class ListenerLimits:
    """Holds the limits of one public listener, in seconds and counts.

    Attributes:
        head: Limits the time from the first byte of a request to the end of its headers.
        body: Limits the time from there to the end of the body.
        idle: Limits how long a connection may be silent between requests.
        unread: Limits how long a client may leave a response unread.
        answer: Limits how long a request waits for the cluster, unless `Prefer: wait` asks for less.
        connections: Limits the number of open connections.
        watchers: Limits how many of them may be event streams.
    """

    head: float = 5.0
    body: float = 10.0
    idle: float = 620.0
    unread: float = 30.0
    answer: float = 10.0
    connections: int = 1_024
    watchers: int = 256


NODE_APP_KEY = web.AppKey("node", Node)
LIMITS_APP_KEY = web.AppKey("limits", ListenerLimits)
METRICS_APP_KEY = web.AppKey("metrics", Metrics)
TRACES_APP_KEY: web.AppKey[TransitionTracer | None] = web.AppKey("traces")
"""Holds the tracer of transitions, if there is one."""
LINEARIZABLE = "linearizable"
POST_WAIT_SECONDS_MIN = 1.0
"""A POST may wait this many seconds for its outcome, even with `Prefer: wait=0`.

Otherwise the node would verify the request only to refuse it as late, and its caller could repeat such requests without
a pause (docs/decisions.md#no-throttling-by-default).
"""
READ_THROTTLE = web.AppKey("read_throttle", ReadThrottle)
BODY_REQUEST_KEY = web.RequestKey("body", bytes)
"""Holds the request's whole body once it has been read."""
REQUEST_START_KEY = web.RequestKey("request_start", str)
"""Holds the value of `X-Request-Start`, if the fast path has taken that header out of the request."""
IS_PROXIED_REQUEST_KEY = web.RequestKey("passed_on", bool)
"""A request has this key set if it is passed on to another system, which answers it.

The headers of that system's response stay as they are.
"""


@dataclass(slots=True)
class RequestContext:
    """Holds the data that the checks and the handler of one request share.

    Attributes:
        due: The response is due at this time on the node's monotonic clock. All steps of a request share it.
        wait: The caller wants to wait for this many seconds.
        preferences: Holds the `Prefer` header (RFC 7240) as {name: value}. A preference without a value has an empty
            one.
        project: Names the request's project, once that is known. `X-Swoosh-State-Hash` shows the state of this project.
        consistency: Says how recent the state must be that a read shows.
        dry_run: If it is true, nothing may change and nothing is recorded.
        is_current: This node has applied everything that was committed when the request arrived.
        caller: Says who has sent the request, once that is known.
        scope: Holds the projects about which the response may say anything, also in a refusal or a header.
        is_outcome_counted: The metrics have counted the outcomes of the request's proposals.
        wants_token: The response asks the caller for a key's token.
        client_address: Says where a signed document comes from, also behind a trusted proxy.
        warning: Holds the text for the response's `Warning` header, if any.
    """

    due: float
    wait: float
    preferences: Mapping[str, str] = field(default_factory=dict)
    project: str = ""
    consistency: str = LINEARIZABLE
    dry_run: bool = False
    is_current: bool = False
    caller: Caller | None = None
    scope: ProjectScope = NO_PROJECTS
    wants_token: bool = False
    warning: str = ""
    client_address: str = ""
    is_outcome_counted: bool = False

    def record_project_id(self, project_id: object) -> None:
        """Record the project that a body names. Ignore an invalid project id."""
        try:
            self.project = proposal.project_id(str(project_id))
        except Malformed:
            return


CONTEXT_REQUEST_KEY = web.RequestKey("context", RequestContext)


def get_request_context(request: web.Request) -> RequestContext:
    """Return the context that the checks and the handler of a request share.

    The first call creates the context and sets the request's deadline, which the header `Prefer: wait=SECONDS` can
    shorten.
    """
    try:
        return request[CONTEXT_REQUEST_KEY]
    except KeyError:
        app = request.app
    preferences, wait = _parse_prefer_header(",".join(request.headers.getall("Prefer", ())))
    if request.method == "POST":
        wait = max(wait, POST_WAIT_SECONDS_MIN)
    wait = min(wait, app[LIMITS_APP_KEY].answer)
    found = request[CONTEXT_REQUEST_KEY] = RequestContext(app[NODE_APP_KEY].clock.monotonic() + wait, wait, preferences)
    return found


@lru_cache(maxsize=32)
def _parse_prefer_header(header: str) -> tuple[Mapping[str, str], float]:
    """Parse a `Prefer` header. Return its preferences by name, and the seconds of its `wait` preference.

    The seconds are infinite if the header has no valid `wait`.
    """
    pairs = (part.partition(";")[0].partition("=") for part in header.split(","))
    preferences = {name.strip().lower(): value.strip().strip('"') for name, _, value in pairs if name.strip()}
    wait = preferences.get("wait", "")
    return preferences, float(wait) if wait.isascii() and wait.isdigit() else inf


def get_request_deadline(request: web.Request) -> float:
    """Return the time at which the response is due, on the node's monotonic clock."""
    return get_request_context(request).due


async def read_body(request: web.Request, largest: int, *media: str) -> bytes:
    """Read the whole body, checking its media type, size and duration.

    Raises:
        Malformed: Its code is UNSUPPORTED_MEDIA, TOO_LARGE or TOO_SLOW.
    """
    check_media_type(request, *media)
    length = int(request.headers.get("Content-Length", "").lstrip("0") or 0)  # `int` refuses thousands of digits
    if length > largest:
        raise Malformed(f"the body has {length} bytes; at most {largest} are read", Code.TOO_LARGE)
    return await read_limited_body(request, largest, request.app[NODE_APP_KEY].clock, request.app[LIMITS_APP_KEY].body)


def check_media_type(request: web.Request, *media: str) -> None:
    """Check that the request's body has one of the types in ``media``, is not compressed, and is in UTF-8.

    Raise ``Malformed`` with the code UNSUPPORTED_MEDIA otherwise.

    Simple clients, such as those of WHOOSH, may omit the media type. A request from a web page must name the type,
    because a browser asks the server's permission before a page sends JSON.
    """
    sent = request.headers.get("Content-Type", "none")
    needs_parsing = sent not in media and ("Content-Type" in request.headers or "Origin" in request.headers)
    if needs_parsing and (request.content_type not in media or not _is_utf8_compatible(request.charset or "utf-8")):
        raise Malformed(f"Content-Type is {sent[:80]!r}; this route takes {' or '.join(media)}", Code.UNSUPPORTED_MEDIA)
    if request.headers.get("Content-Encoding", "identity") != "identity":
        raise Malformed("a compressed body is not accepted", Code.UNSUPPORTED_MEDIA)


def _is_utf8_compatible(charset: str) -> bool:
    """Return whether text in this charset, however its name is spelled, is also valid UTF-8."""
    try:
        return codecs.lookup(charset).name in ("utf-8", "ascii")
    except LookupError:
        return False


def has_caller_left(request: web.Request) -> bool:
    """Return whether the request's connection is closed, so that nobody waits for the response."""
    return request.transport is None or request.transport.is_closing()


async def read_limited_body(request: web.Request, largest: int, clock: Clock, seconds: float) -> bytes:
    """Read the whole body, up to `largest` bytes and `seconds`, whatever length the headers claim.

    Raises:
        Malformed: The body is too large or too slow, or it broke off.
    """
    known: bytes = request.get(BODY_REQUEST_KEY, b"")
    if request.content.at_eof() and len(known) <= largest:
        return known
    body = bytearray()

    def keep(piece: bytes) -> None:
        body.extend(piece)
        if len(body) > largest:
            raise Malformed(f"the body has more than {largest} bytes", Code.TOO_LARGE)

    await stream_body_to_callback(request, keep, clock, seconds)
    request[BODY_REQUEST_KEY] = bytes(body)
    return request[BODY_REQUEST_KEY]


async def stream_body_to_callback(
    request: web.Request, take: Callable[[bytes], None], clock: Clock, seconds: float
) -> None:
    """Call `take` with each chunk of the body, within `seconds`. Nothing is kept, so the body may have any length.

    Raises:
        Malformed: The body is too slow, or it broke off.
    """
    try:
        if request.content.is_eof():  # all of it has arrived, so it needs neither a task nor a timer
            await _read_body_chunks(request, take)
        else:
            await run_with_timeout(clock, seconds, _read_body_chunks(request, take))
    except TimeoutError:
        raise Malformed(f"the body took longer than {seconds:g} s", Code.TOO_SLOW) from None
    except ConnectionError, web.RequestPayloadError:
        raise Malformed("the body is incomplete; send the request again") from None


async def _read_body_chunks(request: web.Request, take: Callable[[bytes], None]) -> None:
    take(request.get(BODY_REQUEST_KEY, b""))
    while piece := await request.content.readany():
        take(piece)


# --- query ------------------------------------------------------------------------------------------------------------


def parse_project_parameter(request: web.Request) -> str:
    """Return the project named in the query, or `default`.

    Raises:
        Malformed: The value is not a project id.
    """
    name = proposal.project_id(request.query.get("project", proposal.DEFAULT_PROJECT))
    get_request_context(request).project = name
    return name


def parse_int_parameter(request: web.Request, name: str, default: int, largest: int = limits.INTEGER_MAX) -> int:
    """Parse a query parameter as a whole number. Return ``default`` if it is absent.

    Raises:
        Malformed: The value is not a whole number, or is too large.
    """
    text = request.query.get(name)
    if text is None:
        return default
    if not (text.isascii() and text.isdigit() and len(text) <= len(str(largest)) and int(text) <= largest):
        raise Malformed(f"{name}: expected a whole number from 0 to {largest}, got {text[:40]!r}")
    return int(text)


def is_sequence_number(text: str) -> bool:
    """Return whether the text can be the number of a log entry or a record."""
    return text.isascii() and text.isdecimal() and len(text) <= limits.INTEGER_DIGITS_MAX


def parse_bool_parameter(request: web.Request, name: str) -> bool:
    """Parse a query parameter as a boolean. Return False if it is absent.

    Raises:
        Malformed: The value is neither `true` nor `false`.
    """
    text = request.query.get(name, "false")
    if text not in ("true", "false"):
        raise Malformed(f"{name}: expected true or false, got {text[:40]!r}")
    return text == "true"


# --- consistency ------------------------------------------------------------------------------------------------------


async def wait_for_requested_consistency(request: web.Request) -> None:
    """Wait until this node can respond with the consistency that the query asks for.

    `consistency=linearizable` (the default) sees every write acknowledged before the request arrived. `local` reads the
    state that this node has applied, if it had contact with a leader in the last `max_staleness` seconds. `min_index`
    waits until that entry is applied.

    Raises:
        EarlyResponse: The node cannot reach that consistency.
        Malformed: A value is not valid.
    """
    app = request.app
    context = get_request_context(request)
    node = app[NODE_APP_KEY]
    consistency = context.consistency = request.query.get("consistency", LINEARIZABLE)
    if consistency not in (LINEARIZABLE, "local"):
        raise Malformed(f"consistency: expected linearizable or local, got {consistency[:40]!r}")
    least = parse_int_parameter(request, "min_index", 0)
    staleness = parse_int_parameter(request, "max_staleness", 5)
    missing = await node.reader.read(consistency, context.due, min_index=least)
    if missing is None and consistency == "local" and node.health.compute_staleness_seconds() > staleness:
        reason = (
            f"last contact with a leader was {node.health.compute_staleness_seconds():.1f} s ago; "
            f"max_staleness is {staleness} s"
        )
        missing = build_not_admitted_response(Code.STALE_READ, reason)
    if missing is not None:
        raise EarlyResponse(missing)
    await app[READ_THROTTLE].wait()


async def read_requested_project(request: web.Request) -> state.Project:
    """Read the project that the query names, with the consistency that it asks for.

    Raises:
        EarlyResponse: The project cannot be read, or does not exist.
        Malformed: A value is not valid.
    """
    wanted = parse_project_parameter(request)
    await wait_for_requested_consistency(request)
    return require_existing_project(await request.app[NODE_APP_KEY].projects.load(wanted), wanted)


def require_existing_project(project: state.Project | None, name: str) -> state.Project:
    """Return the project. Raise EarlyResponse with a 404 if it is None."""
    if project is None:
        raise EarlyResponse(responses.build_unknown_project_response(name, state.EMPTY_PROJECT_STATE_HASH))
    return project


def get_committed_project(node: Node, project_id: str) -> ProjectOutline | None:
    """Return the outline of the project's committed state.

    Return None if the project does not exist or this node has not caught up with the log.
    """
    return node.machine.read_outline(project_id) if node.health.has_caught_up else None


def build_read_origin_fields(request: web.Request) -> dict[str, Any]:
    """Build the fields that name the responding node, the leader, and the log index that a read reflects."""
    return build_node_origin_fields(request.app[NODE_APP_KEY], get_request_context(request).consistency)


def build_node_origin_fields(node: Node, consistency: str) -> dict[str, Any]:
    """Build the response fields that name ``node``, its leader, the log index that it has applied, and the
    ``consistency`` of a read.
    """
    return {
        "index": node.machine.position.index,
        "node": node.config.node_id,
        "leader": node.raft.leader,
        "consistency": consistency,
    }
