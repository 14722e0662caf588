"""An aiohttp client middleware that adds idempotency keys, clock values and windows to the requests of old producers.

    shim = Shim(["http://swoosh:8080"])
    async with aiohttp.ClientSession(middlewares=[shim.middleware]) as session:
        await session.post("http://swoosh:8080/api/v1/councils/atlas/claims", json={...})

The shim adds what a POST to one of these addresses lacks (additions.py), and repeats it under the same key until a node
gives a final answer. All other requests pass unchanged. If the cluster refuses a stamp of the shim as out of date, the
shim renews it.

The shim must never change a value that the caller set, and never repeat a request without a key. It must never return
"not applied" while an earlier attempt may have been applied: if that is still open when time runs out, it raises
``OutcomeUnknown``. Once a node has responded, the shim does not return another server's response to a proposal. On
WHOOSH's routes it returns any server's response, which may be WHOOSH's own.

WHOOSH ignores keys. So unless the cluster is standalone (standalone.py), the shim waits long for a response on WHOOSH's
routes, and repeats only a request that was certainly not applied.

For callers that cannot be changed, `swoosh shim` does the same as a proxy (cluster/http/legacy_proxy.py).
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from http import HTTPStatus
from io import BytesIO
from typing import Any, NamedTuple, Protocol
from urllib.parse import urlsplit

import aiohttp
import msgspec

from swoosh.client import retry
from swoosh.client.additions import (
    AmendedRequest,
    OriginalRequest,
    Place,
    add_missing_request_fields,
    get_place_for_added_fields,
    is_whoosh_route,
)
from swoosh.client.responders import Responder, ResponderTracker, describe_other_responder
from swoosh.client.retry import AttemptStatus, Policy, RetryBackoff
from swoosh.client.stamps import HlcGenerator
from swoosh.client.standalone import (
    WHOOSH_RESPONSE_SECONDS,
    StandaloneProbe,
    StandaloneTracker,
    send_standalone_probe,
)
from swoosh.client.tls import split_pinned_url
from swoosh.client.transport import (
    ClientClock,
    ClientEntropy,
    HttpReply,
    RequestNotSent,
    ResponseLost,
    SystemClientClock,
    SystemClientEntropy,
    names_node,
    translate_aiohttp_errors,
)
from swoosh.errors import DECODE_OR_DEPTH_ERRORS, PicklableError
from swoosh.outcome import CONCLUSIVE_REFUSAL_CODES, Code

WINDOW_CACHE_SECONDS = 1.0
"""Sets how long the shim caches the id of the current time window.

If the window ends meanwhile, the cluster refuses a request that names it.
"""
WINDOW_REQUEST_TIMEOUT_SECONDS = 1.0
_IDEMPOTENT_PATHS = frozenset({"/hmmm/messages"})
"""Lists the URL paths to which a request may be repeated without an idempotency key."""
_STALE_HLC_CODES = frozenset({Code.HLC_REGRESSION, Code.HLC_TIE})
_WINDOW_GUARD_NAME = "window_open"
_REPLAYABLE_BODY_TYPES = (bytes, aiohttp.BytesPayload, aiohttp.BytesIOPayload)
"""Lists the types of request bodies that the shim can send more than once, because they are complete in memory.

A stream can be sent only once, and its content is not known in advance.
"""


class OutcomeUnknown(PicklableError, aiohttp.ClientError):
    """Reports that time ran out while an attempt may have been applied, or may still be applied.

    It is safe to repeat the same request, with ``idem_key`` if that is not empty.
    """

    def __init__(self, idem_key: str, last: str) -> None:
        super().__init__(f"no answer that settles every attempt{f' of {idem_key}' if idem_key else ''}; last: {last}")
        self.idem_key = idem_key


class ShimResponse(Protocol):
    """Describes the parts of an HTTP response that the shim needs.

    The shim does not read the body of a successful response.
    """

    @property
    def status(self) -> int: ...

    @property
    def headers(self) -> Mapping[str, str]: ...

    async def read(self) -> bytes: ...


WindowFetcher = Callable[[], Awaitable[str]]
"""Asks the cluster for the current window, and returns an empty string if it is unknown."""


class _AttemptResult[A: ShimResponse](NamedTuple):
    """Holds the response or the error of one attempt to send a request.

    For an error response, ``reply`` holds its status, headers and body.
    """

    fate: AttemptStatus
    answer: A | None = None
    reply: HttpReply | None = None
    error: RequestNotSent | ResponseLost | None = None

    @property
    def error_code(self) -> str:
        return str(retry.parse_error_body(self.reply).get("code", "")) if self.reply is not None else ""

    @property
    def error_summary(self) -> str:
        if self.reply is None:
            return str(self.error or "some of the batch were not accepted")
        return retry.summarize_error_reply(self.reply)


class Shim:
    """Adds a missing idempotency key, HLC and window to a caller's requests, and retries the requests.

    An instance belongs to one event loop.

    Args:
        endpoints: are the base URLs of the cluster. Requests to other addresses pass unchanged.
        policy: sets the timeouts. Its ``budget`` covers all attempts of one call together.
        keys_for_whoosh: says whether each request on WHOOSH's routes gets a new idempotency key. If not, nodes derive a
            key from the content of the request, so that they also recognise a repeat by the caller itself.
        endpoints_behind: is the number of addresses that ``send`` rotates through.
    """

    def __init__(
        self,
        endpoints: Sequence[str],
        *,
        policy: Policy | None = None,
        keys_for_whoosh: bool = True,
        endpoints_behind: int = 1,
        clock: ClientClock | None = None,
        entropy: ClientEntropy | None = None,
    ) -> None:
        self._bases = [endpoint.rstrip("/") for endpoint in endpoints]
        self._policy = policy or Policy()
        self._keys_for_whoosh = keys_for_whoosh
        self._endpoints_behind = endpoints_behind
        self._clock = clock or SystemClientClock()
        self._entropy = entropy or SystemClientEntropy()
        self._stamps = HlcGenerator(self._clock)
        self._responders = ResponderTracker()
        self.standalone = StandaloneTracker(self._clock)
        self._window = ""
        self._window_until = 0.0
        self._asking: asyncio.Task[None] | None = None

    # --- as a middleware ----------------------------------------------------------------------------------------------

    async def middleware(
        self, request: aiohttp.ClientRequest, handler: aiohttp.ClientHandlerType
    ) -> aiohttp.ClientResponse:
        """Handle a request as a middleware of ``aiohttp.ClientSession(middlewares=…)``.

        Raises:
            OutcomeUnknown: time ran out, and an attempt may have been applied.
            aiohttp.ClientError, TimeoutError: the last attempt failed with this error.
        """
        base = next((base for base in self._bases if _is_under_base_url(str(request.url), base)), None)
        body = request.body
        if request.method != "POST" or base is None or not isinstance(body, _REPLAYABLE_BODY_TYPES):
            return await handler(request)
        sent = body if isinstance(body, bytes) else await body.as_bytes()
        headers = request.headers.copy()
        call = OriginalRequest(request.url.path.removeprefix(urlsplit(base).path), headers, sent)

        async def send(amended: AmendedRequest, seconds: float) -> aiohttp.ClientResponse:
            request.headers.clear()
            request.headers.extend(headers)
            if amended.body != sent or isinstance(body, aiohttp.BytesIOPayload):
                await request.update_body(BytesIO(amended.body))
            request.headers.update(amended.headers)
            request.headers.extend(build_prefer_header(headers, seconds))
            return await handler(request)

        proxy = str(request.proxy) if request.proxy else None
        try:
            return await self.carry(
                call,
                send,
                lambda: fetch_current_window(request.session, base, headers, proxy),
                lambda: send_standalone_probe(request.session, base, proxy),
            )
        except (RequestNotSent, ResponseLost) as error:
            raise error.__cause__ or error from None

    # --- one call -----------------------------------------------------------------------------------------------------

    async def carry[A: ShimResponse](
        self,
        call: OriginalRequest,
        send: Callable[[AmendedRequest, float], Awaitable[A]],
        ask_window: WindowFetcher,
        probe: StandaloneProbe,
    ) -> A:
        """Send the POST request ``call``, with its missing fields added, until a node gives a final response or time
        runs out. Return the last response.

        ``send`` makes one attempt, and asks the node to respond within the given number of seconds.

        Raises:
            OutcomeUnknown: time ran out, and an earlier attempt may have been applied.
            RequestNotSent, ResponseLost: the last attempt failed with this error, and no earlier attempt has an unknown
                outcome.
        """
        place = get_place_for_added_fields(call.path)
        deadline = self._clock.monotonic() + self._policy.budget
        pauses = RetryBackoff(self._policy, self._endpoints_behind, self._entropy)
        key = self._generate_idempotency_key(place)
        may_be_applied = False
        dropped = set[str]()
        while True:
            is_standalone = not is_whoosh_route(call.path) or await self.standalone.is_standalone(probe)
            amended = await self._add_missing_fields(call, key, dropped, ask_window)
            result = await self._send_attempt(send, amended, deadline, may_reach_whoosh=not is_standalone)
            if outage := self._describe_outage(call.path, result):
                may_be_applied = True
                delay = pauses.next_delay_seconds(result.reply)
                if not await retry.wait_if_time_left_for_retry(self._clock, delay, deadline):
                    raise OutcomeUnknown(amended.own.get("idem_key", ""), outage)
                continue
            if result.fate is AttemptStatus.FINAL:
                assert result.answer is not None
                was_corrected = result.reply and await self._prepare_retry_with_corrected_fields(
                    result.reply, amended, place, dropped, ask_window
                )
                if not was_corrected and (
                    not may_be_applied or await _resolves_earlier_attempt_outcomes(call.path, result)
                ):
                    return result.answer
            elif result.fate is AttemptStatus.IN_DOUBT:
                may_be_applied = True
                if is_standalone is None:
                    is_standalone = await self._wait_until_known_if_standalone(probe, deadline)
            is_repeatable = is_standalone and (place is not Place.NOWHERE or call.path in _IDEMPOTENT_PATHS)
            may_repeat = result.fate is not AttemptStatus.IN_DOUBT or is_repeatable
            if not may_repeat or not await retry.wait_if_time_left_for_retry(
                self._clock, pauses.next_delay_seconds(result.reply), deadline
            ):
                return _return_last_response_or_raise(result, may_be_applied, amended)

    async def _wait_until_known_if_standalone(self, probe: StandaloneProbe, deadline: float) -> bool:
        """Ask until a node says whether the cluster is standalone. Return False if time runs out."""
        while (is_standalone := await self.standalone.is_standalone(probe)) is None:
            if not await retry.wait_if_time_left_for_retry(self._clock, self._policy.pause_max, deadline):
                return False
        return is_standalone

    def _describe_outage[A: ShimResponse](self, path: str, result: _AttemptResult[A]) -> str | None:
        """Describe an error response to a proposal if it comes from no node, although a node has responded before.

        Return None for any other result. A server's error needs no description, since its outcome counts as unknown.
        """
        if result.answer is None:
            return None
        if names_node({name.lower(): text for name, text in result.answer.headers.items()}):
            self._responders.has_reached_node = True
        reply = result.reply
        if reply is None or result.fate is AttemptStatus.IN_DOUBT or not self._responders.has_reached_node:
            return None
        if get_place_for_added_fields(path) is not Place.BODY:
            return None
        is_outage = self._responders.identify("SWOOSH", path, reply) is Responder.OTHER
        return describe_other_responder("SWOOSH", reply) if is_outage else None

    async def _add_missing_fields(
        self, call: OriginalRequest, key: str, dropped: set[str], ask_window: WindowFetcher
    ) -> AmendedRequest:
        place = get_place_for_added_fields(call.path)
        if place is Place.NOWHERE:
            return AmendedRequest({}, call.body, {})
        window = await self._get_current_window(ask_window)

        def source(member: str) -> str:
            if member in dropped:
                return ""
            if member == "hlc":
                return str(self._stamps.next_hlc())
            return key if member == "idem_key" else window

        return add_missing_request_fields(call, source)

    async def _send_attempt[A: ShimResponse](
        self,
        send: Callable[[AmendedRequest, float], Awaitable[A]],
        amended: AmendedRequest,
        deadline: float,
        *,
        may_reach_whoosh: bool,
    ) -> _AttemptResult[A]:
        seconds = min(self._policy.attempt, max(0.01, deadline - self._clock.monotonic()))
        try:
            with translate_aiohttp_errors("SWOOSH"):
                async with asyncio.timeout(WHOOSH_RESPONSE_SECONDS if may_reach_whoosh else seconds):
                    answer = await send(amended, seconds)
                    if answer.status < HTTPStatus.BAD_REQUEST:
                        return _AttemptResult(AttemptStatus.FINAL, answer)
                    headers = {name.lower(): text for name, text in answer.headers.items()}
                    reply = HttpReply(answer.status, headers, await answer.read())
        except RequestNotSent as error:
            return _AttemptResult(AttemptStatus.NOT_ADMITTED, error=error)
        except ResponseLost as error:
            return _AttemptResult(AttemptStatus.IN_DOUBT, error=error)
        self._stamps.observe_hlc(str(retry.parse_error_body(reply).get("hlc_last", "")))
        return _AttemptResult(retry.classify_reply(reply), answer, reply)

    async def _prepare_retry_with_corrected_fields(
        self, reply: HttpReply, amended: AmendedRequest, place: Place, dropped: set[str], ask_window: WindowFetcher
    ) -> bool:
        """Prepare a retry if the refusal ``reply`` is about an HLC or window that the shim added.

        Either renew the refused value, or add the field's name to ``dropped``. A dropped field is not sent, so the node
        uses its own value. Return whether the next attempt will differ, and so is worth making.
        """
        problem = retry.parse_error_body(reply)
        code = problem.get("code")
        own = amended.own
        if code in _STALE_HLC_CODES:
            return "hlc" in own
        if code == Code.HLC_SKEW and "hlc" in own and place is Place.HEADERS:
            dropped.add("hlc")
            return True
        if "hlc" in own and self._stamps.correct_clock_offset(code, reply, again="own clock" in dropped):
            dropped.add("own clock")
            return True
        if code == Code.GUARD_REJECTED and problem.get("failing_guard") == _WINDOW_GUARD_NAME and "window_id" in own:
            self._window_until = 0.0
            if await self._get_current_window(ask_window) != own["window_id"]:
                return True
            if place is Place.HEADERS:
                dropped.add("window_id")
                return True
        return False

    # --- stamps -------------------------------------------------------------------------------------------------------

    def _generate_idempotency_key(self, place: Place) -> str:
        """Generate one idempotency key for all attempts of a call.

        A proposal's key is usually derived from its content instead (additions.py).
        """
        return f"shim:{self._entropy.generate_uuid()}" if self._keys_for_whoosh or place is Place.BODY else ""

    async def _get_current_window(self, ask_window: WindowFetcher) -> str:
        """Return the id of the cluster's current time window, or an empty string if it is unknown.

        The id is cached briefly, and concurrent callers share one request for it.
        """
        if self._asking is None and self._clock.monotonic() >= self._window_until:
            self._asking = asyncio.create_task(self._refresh_window(ask_window))
        if self._asking is not None:
            await asyncio.shield(self._asking)
        return self._window

    async def _refresh_window(self, ask_window: WindowFetcher) -> None:
        try:
            self._window = await ask_window()
        finally:
            self._window_until = self._clock.monotonic() + WINDOW_CACHE_SECONDS
            self._asking = None


def _is_under_base_url(url: str, base: str) -> bool:
    """Return whether the URL has the same server as the base URL, and a path that begins with the base's path."""
    asked = urlsplit(url)
    own = urlsplit(base)
    ports = {"http": 80, "https": 443}
    servers = {(each.scheme, each.hostname, each.port or ports.get(each.scheme)) for each in (asked, own)}
    return len(servers) == 1 and f"{asked.path}/".startswith(f"{own.path}/")


async def _resolves_earlier_attempt_outcomes[A: ShimResponse](path: str, heard: _AttemptResult[A]) -> bool:
    """Return whether the response ``heard`` also determines the outcome of all earlier attempts of the same request.

    For a batch, that must hold for every item.
    """
    if heard.reply is not None or heard.answer is None:
        return heard.error_code in CONCLUSIVE_REFUSAL_CODES
    if path != "/transitions":
        return True
    try:
        lines = msgspec.json.Decoder(dict[str, Any]).decode_lines(await heard.answer.read())
    except DECODE_OR_DEPTH_ERRORS:
        return False
    items = [item for line in lines for item in line.get("outcomes", [line])]
    return all(item.get("success") or item.get("code") in CONCLUSIVE_REFUSAL_CODES for item in items)


def _return_last_response_or_raise[A: ShimResponse](
    heard: _AttemptResult[A], doubt: bool, amended: AmendedRequest
) -> A:
    """Return the response of the last attempt, ``heard``, or raise that attempt's error.

    ``doubt`` is true if an earlier attempt may have been applied. If so, and the last attempt was certainly not
    applied, raise ``OutcomeUnknown`` instead.
    """
    if doubt and heard.fate is not AttemptStatus.IN_DOUBT:
        raise OutcomeUnknown(amended.own.get("idem_key", ""), heard.error_summary)
    if heard.answer is not None:
        return heard.answer
    assert heard.error is not None
    raise heard.error


def build_prefer_header(headers: Mapping[str, str], seconds: float) -> dict[str, str]:
    """Build a ``Prefer: wait`` header, unless the caller has sent one."""
    if any(name.lower() == "prefer" and "wait" in text.lower() for name, text in headers.items()):
        return {}
    return {"Prefer": retry.format_prefer_wait_header(seconds)}


async def fetch_current_window(
    session: aiohttp.ClientSession, base: str, headers: Mapping[str, str], proxy: str | None = None
) -> str:
    """Ask the node at ``base`` for the id of the current time window, using the Authorization header in ``headers``.

    Return an empty string if the request fails or there is no window.
    """
    credentials = {name: text for name, text in headers.items() if name.lower() == "authorization"}
    limits = aiohttp.ClientTimeout(total=WINDOW_REQUEST_TIMEOUT_SECONDS)
    url, ssl = split_pinned_url(f"{base.rstrip('/')}/windows?consistency=local")
    try:
        async with session.get(
            url, headers=credentials, timeout=limits, middlewares=(), proxy=proxy, ssl=ssl
        ) as answer:
            return parse_window_id(answer.status, await answer.read())
    except aiohttp.ClientError, TimeoutError, OSError:
        return ""


def parse_window_id(status: int, body: bytes) -> str:
    """Return the window id in a response to ``GET /windows``, or an empty string if there is none."""
    try:
        found = msgspec.json.decode(body, type=dict[str, object]).get("window_id")
    except DECODE_OR_DEPTH_ERRORS:
        return ""
    return found if status == HTTPStatus.OK and isinstance(found, str) else ""
