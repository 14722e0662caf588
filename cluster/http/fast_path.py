"""The fast path: the two most frequent requests are answered without aiohttp.

For such a request, aiohttp and the layers of the application cost more than everything else on this node. So each
connection offers its requests to this module first. It takes one proposal, or the question for the whole state of a
project, if every header is ordinary. `checks`, the node, `state` and `responses` do the same for it as for the
application, which gets everything else, from an unknown header to a body that cannot be parsed, as if this module did
not exist. Tests check that both paths give the same answers.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable, Coroutine, Generator, Mapping
from email.utils import formatdate
from functools import lru_cache, partial
from http import HTTPStatus
from typing import Any, Generic, TypeVar

import msgspec
import structlog
from aiohttp import web

from cluster.http import access, checks, hosts, responses, state, transition
from cluster.http.fatal_errors import stop_if_fatal
from cluster.http.rate import METERS, network
from cluster.http.request import LIMITS, METRICS, NODE, TRACES, Asked, head_of, node_headers
from cluster.http.request_admission import claimed_caller
from swoosh import canonical, limits, proposal
from swoosh.entry import ProposalItem
from swoosh.errors import Corrupt
from swoosh.outcome import Answer, Code, Refused, Unavailable, not_admitted

PROPOSAL = b"POST /transition HTTP/1.1"
STATE = re.compile(rb"GET /state\?project=([A-Za-z0-9_-]+) HTTP/1\.1")
END = b"\r\n\r\n"
_ORDINARY = re.compile(
    rb"(host|user-agent|accept|accept-encoding|accept-language|traceparent|tracestate): ?[\x21-\x7e][\x20-\x7e]*"
    rb"|(connection): ?keep-alive|(content-type): ?application/json(?:; ?charset=utf-8)?|(content-length): ?(\d{1,7})",
    re.IGNORECASE,
)
HEADERS_BYTES_MAX = 4_096
"""Of all headers together, because `ordinary` remembers many requests'. Only aiohttp has a limit for each."""
_TO_BROWSERS = "".join(f"{name}: {value}\r\n" for name, value in access.TO_BROWSERS.items())
_log = structlog.get_logger(__name__)

T = TypeVar("T")
Send = Callable[[bytes], None]
Answering = Callable[[], Coroutine["Found[Any]", Any, bytes]]
"""Makes the whole response to a request, for `run`."""


class Found(Generic[T]):
    """What a response may wait for. ``begin`` gets a function that takes the result, once and from anywhere."""

    def __init__(self, begin: Callable[[Callable[[Any], None]], object]) -> None:
        self.begin = begin

    def __await__(self) -> Generator[Found[T], T, T]:
        return (yield self)


def run(answering: Coroutine[Found[Any], Any, bytes], send: Send, found: object = None) -> None:
    """Make a response and send it, without a task: where something is found, the coroutine goes on at once."""
    try:
        waits_for = answering.throw(found) if isinstance(found, Exception) else answering.send(found)
    except StopIteration as done:
        send(done.value)
    else:
        waits_for.begin(partial(run, answering, send))


def quickly(ask: Callable[[Callable[[T], None]], bool], otherwise: T) -> Found[T]:
    """What a node tells from within a tick of consensus; ``otherwise`` if it takes no question now."""

    def begin(told: Callable[[T], None]) -> None:
        if not ask(told):
            told(otherwise)

    return Found(begin)


class FastPath:
    """The fast path of one listener."""

    def __init__(self, app: web.Application) -> None:
        self._app, self._node, self._metrics, self._traces = app, app[NODE], app[METRICS], app[TRACES]
        self._meters, self._seconds = app[METERS], app[LIMITS].answer
        self._tasks: set[asyncio.Task[None]] = set()

    @property
    def stopping(self) -> bool:
        """Whether connections end with the answer, so that the next request goes to a node that stays."""
        return self._node.health.stopping

    def read(self, address: str, request: bytes) -> Answering | None:
        """What answers a request; None leaves it to the application, and has changed nothing."""
        if not request.startswith((b"POST /transition ", b"GET /state?")) or not self._node.health.caught_up:
            return None
        head, end, body = request.partition(END)
        line, _, rest = head.partition(b"\r\n")
        headers = ordinary(rest) if end and len(rest) <= HEADERS_BYTES_MAX else None
        if headers is None or int(headers.get(b"content-length", 0)) != len(body) or len(body) > limits.BODY_BYTES_MAX:
            return None
        if (admitted := self._node.config.hosts) and hosts.is_foreign(headers[b"host"].decode(), admitted):
            return None
        if line == PROPOSAL and body:
            return self._read_proposal(address, headers, body)
        found = STATE.fullmatch(line)
        return self._read_question(found[1].decode()) if found and not body else None

    def _read_proposal(self, address: str, headers: Mapping[bytes, bytes], body: bytes) -> Answering | None:
        node, meters, received = self._node, self._meters, self._node.clock.monotonic()
        if node.config.trusted_proxies or (self._traces is not None and b"traceparent" in headers):
            return None  # only the application reads in the headers who the caller is, and whose trace it is
        asked = Asked(received + self._seconds)
        caller = network(address)
        refusal = node.submitter.overload(claimed_caller(body, address))
        if refusal is None:
            asked.project, refusal = proposal.DEFAULT_PROJECT, meters.address.charge(caller, 1)
        if refusal is not None:  # it must not spend its time on reading
            return partial(self._safely, "POST /transition", "", self._propose, asked, received, refusal)
        try:
            document = canonical.parse(body)
            asked.project = proposal.project_id(document.get("project", proposal.DEFAULT_PROJECT))
            verdict = checks.check(self._app, asked, node.admission.proposal, document)
        except Exception:  # the application meets the same error, and has an answer to it
            meters.address.give_back(caller, 1)
            return None
        return partial(
            self._safely, "POST /transition", asked.project, partial(self._propose, asked, received, verdict)
        )

    def _read_question(self, name: str) -> Answering | None:
        if self._node.config.read_tokens:
            return None
        try:
            project = self._node.machine.project(name)
        except Corrupt:  # the application meets the same error, and stops the node
            return None
        if project is None or state.is_large(project):
            return None
        return partial(self._safely, "GET /state", name, self._show, name)

    async def _propose(self, asked: Asked, received: float, verdict: checks.Soon[ProposalItem]) -> bytes:
        """The answer to a proposal, submitted if it is admitted."""
        item = await self._in_task(verdict) if isinstance(verdict, Coroutine) else verdict
        if isinstance(item, Refused | Unavailable):
            answer = transition.with_head(self._node, item)
        else:
            answer = await self._submit(item, asked.due)
        transition.count(self._app, answer, received)
        if isinstance(answer, Unavailable) and (seconds := self._meters.brake.pause([answer], asked.due)):
            await Found(lambda told: self._node.clock.call_later(seconds, partial(told, None)))
        return self._told(answer, asked.project)

    async def _submit(self, item: ProposalItem, due: float) -> Answer:
        """A leader answers within the tick of consensus that applies the entry. Only what cannot be decided there takes
        a task."""
        node, traces = self._node, self._traces
        if traces is not None:
            traces.on_received([item], {})
        first: Answer | None = await quickly(partial(node.submitter.submit_quickly, item, due), None)
        if first is None or isinstance(first, Unavailable):
            [first] = await self._in_task(node.submitter.submit([item], due, first=[] if first is None else [first]))
        return first

    async def _show(self, name: str) -> bytes:
        """The state once this node has applied everything committed before the request. A leader knows that within a
        tick of consensus."""
        node, due = self._node, self._node.clock.monotonic() + self._seconds
        is_current = await quickly(partial(node.reader.read_quickly, due), False)
        missing = None if is_current else await self._in_task(node.reader.read("linearizable", due))
        project = head_of(node, name)
        if missing is not None or project is None:
            return self._told(missing or not_admitted(Code.COLD, "; ".join(node.health.missing)), name)
        text = b"".join(state.written(node, project, node.machine.position.index))
        return self._written(HTTPStatus.OK, text, state.headers(project))

    def _in_task(self, work: Coroutine[Any, Any, T]) -> Found[T]:
        """The result of what takes longer."""

        def begin(told: Callable[[T | Exception], None]) -> None:
            async def wait() -> None:
                try:
                    found: T | Exception = await work
                except Exception as error:
                    found = error
                told(found)

            task = asyncio.ensure_future(wait())
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)

        return Found(begin)

    # --- responses ----------------------------------------------------------------------------------------------------

    async def _safely(
        self, route: str, name: str, make: Callable[..., Coroutine[Found[Any], Any, bytes]], *arguments: Any
    ) -> bytes:
        """A response about a project. After a bug, the same as that of the application."""
        try:
            return await make(*arguments)
        except Exception as error:
            method, _, path = route.partition(" ")
            stop_if_fatal(error, path)
            _log.error("handler raised", method=method, path=path, exc_info=error)
            return self._told(responses.failure(method), name, HTTPStatus.INTERNAL_SERVER_ERROR)

    def _told(self, answer: Answer, project_id: str, failed: HTTPStatus | None = None) -> bytes:
        """The whole response for an answer of the node, about a project if it is known."""
        status, document = responses.document(answer)
        if "code" in document:
            self._metrics.on_refusal(document["code"])
        project = head_of(self._node, project_id) if project_id else None
        headers = {responses.STATE_HASH: "" if project is None else project.state_hash} | responses.headers(answer)
        return self._written(failed or status, msgspec.json.encode(document), headers)

    def _written(self, status: int, body: bytes, headers: Mapping[str, object]) -> bytes:
        """The whole response, with the headers that every response has."""
        node = self._node
        every = {
            "Content-Type": responses.JSON,
            **node_headers(node),
            **headers,
            "Content-Length": len(body),
            "Date": _date(node.clock.wall_us() // 1_000_000),
        }
        if node.health.stopping:
            every["Connection"] = "close"
        lines = "".join([f"{name}: {value}\r\n" for name, value in every.items()])
        return f"HTTP/1.1 {status} {HTTPStatus(status).phrase}\r\n{lines}{_TO_BROWSERS}\r\n".encode() + body


@lru_cache(maxsize=1_024)
def ordinary(headers: bytes) -> dict[bytes, bytes] | None:
    """{lower-case name: value} if every header is ordinary and appears once; else None."""
    seen: dict[bytes, bytes] = {}
    for line in headers.split(b"\r\n"):
        name, _, value = line.partition(b":")
        if not _ORDINARY.fullmatch(line) or name.lower() in seen:
            return None
        seen[name.lower()] = value.strip()
    return seen if b"host" in seen else None


@lru_cache(maxsize=1)
def _date(seconds: int) -> str:
    return formatdate(seconds, usegmt=True)
