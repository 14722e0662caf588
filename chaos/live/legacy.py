"""Simulates callers that were written for v1.0.0: plain HTTP clients with keep-alive and a timeout of 15 s.

They do not sign, know one address, and use only the status and `Retry-After` of a response. After a 503 they repeat the
same request, and they repeat it once if their connection closes without a response. A `RequestFactory` builds the
requests, so the same callers can use any route that creates something. It also says which transition of which project
must be in the log afterwards.

The responses are stored during the run; `list_unexpected_responses` and `count_applications` check them afterwards.
"""

import asyncio
import json
import time
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Any, NamedTuple

import aiohttp

from swoosh.proposal import inputs_hash

PATIENCE_SECONDS = 15.0
PAUSE_SECONDS = 0.3
READERS = 8
JSON = "application/json"


class PlainRequest(NamedTuple):
    """Holds one request, which is retried unchanged, and the transition that the log must have after its success."""

    path: str
    body: bytes
    headers: Mapping[str, str]
    project: str
    transition: str


RequestFactory = Callable[[str, int], PlainRequest]
"""Builds the n-th request of a caller."""


def build_proposal_request(caller: str, number: int) -> PlainRequest:
    """Return a ``POST /transition`` as in v1.0.0: unsigned, with the caller's name, key and time stamp."""
    project = f"{caller}-{number}"
    inputs = {"brief": f"wish {number} of {caller}"}
    document = {
        "current_state_hash": "genesis",
        "transition": "PROJECT_CREATED",
        "inputs_hash": inputs_hash(inputs),
        "signer": caller,
        "idem_key": f"create:{project}",
        "hlc": f"{time.time_ns() // 1_000_000}-0-{number:016x}",
        "window_id": "window-1",
        "evidence": [],
        "project": project,
        "inputs": inputs,
    }
    return PlainRequest(
        "/transition", json.dumps(document).encode(), {"Content-Type": JSON}, project, "PROJECT_CREATED"
    )


def build_project_request(caller: str, number: int) -> PlainRequest:
    """Return a ``POST /api/v1/projects`` as WHOOSH's callers send it: without key or time stamp, and with floats."""
    name = f"{caller}-{number}"
    wish = {"id": name, "description": f"wish {number} of {caller}", "core_roles": ["lead"], "priority": 0.5}
    return PlainRequest("/api/v1/projects", json.dumps(wish).encode(), {"Content-Type": JSON}, name, "PROJECT_CREATED")


class AttemptResult(NamedTuple):
    """Holds the response to one attempt, with monotonic times. ``error`` describes an error that must never happen."""

    began: float
    ended: float
    status: int
    code: str = ""
    duplicate: bool = False
    error: str = ""
    is_disconnected: bool = False


@dataclass(frozen=True, slots=True)
class Call:
    """Holds a request and all its attempts. The last one has succeeded, unless the run ended earlier."""

    request: PlainRequest
    tries: list[AttemptResult] = field(default_factory=list)

    @property
    def granted(self) -> bool:
        """Return whether the call has ended in success."""
        return bool(self.tries) and self.tries[-1].status in (HTTPStatus.OK, HTTPStatus.CREATED)

    @property
    def disconnects(self) -> int:
        """Return how often the connection has closed without a response."""
        return sum(each.is_disconnected for each in self.tries)

    @property
    def seconds(self) -> float:
        """Return the seconds from the first attempt to the last response."""
        return self.tries[-1].ended - self.tries[0].began


class PlainCallers:
    """Runs several callers of one address. Each has its own connection and sends one request after another."""

    def __init__(self, url: str, kind: RequestFactory, callers: int, name: str = "caller") -> None:
        self.calls: list[Call] = []
        self._url = url
        self._kind = kind
        self._names = [f"{name}-{number}" for number in range(callers)]

    @property
    def size(self) -> int:
        """Return the number of callers."""
        return len(self._names)

    async def run(self, until: asyncio.Event) -> None:
        """Send requests until ``until`` is set, then finish those that are open."""
        async with asyncio.TaskGroup() as group:
            for name in self._names:
                group.create_task(self._run_caller(name, until))

    async def _run_caller(self, name: str, until: asyncio.Event) -> None:
        patience = aiohttp.ClientTimeout(total=PATIENCE_SECONDS)
        async with aiohttp.ClientSession(timeout=patience) as session:
            number = 0
            while not until.is_set():
                number += 1
                call = Call(self._kind(name, number))
                self.calls.append(call)
                await self._send_until_decided(session, call)
                await asyncio.sleep(PAUSE_SECONDS)

    async def _send_until_decided(self, session: aiohttp.ClientSession, call: Call) -> None:
        """Repeat the request after each well-formed 503, and after its first closed connection."""
        while True:
            answer, retry_after = await self._send_once(session, call.request)
            call.tries.append(answer)
            if retry_after is None or call.disconnects > 1:
                return
            await asyncio.sleep(retry_after)

    async def _send_once(
        self, session: aiohttp.ClientSession, request: PlainRequest
    ) -> tuple[AttemptResult, float | None]:
        """Make one attempt. Return its result, and the seconds until the next attempt, or None if none is needed."""
        began = time.monotonic()
        try:
            async with session.post(self._url + request.path, data=request.body, headers=request.headers) as reply:
                text = await reply.text()
        except aiohttp.ServerDisconnectedError:
            return AttemptResult(began, time.monotonic(), 0, is_disconnected=True), PAUSE_SECONDS
        except (aiohttp.ClientError, TimeoutError) as error:
            return AttemptResult(began, time.monotonic(), 0, error=f"{type(error).__name__}: {error}"), None
        ended = time.monotonic()
        about = _parse_json_object(text)
        code = str(about.get("code", ""))
        duplicate = about.get("duplicate") is True
        if reply.status in (HTTPStatus.OK, HTTPStatus.CREATED):
            return AttemptResult(began, ended, reply.status, code, duplicate), None
        retry_after = reply.headers.get("Retry-After", "")
        honest = isinstance(about.get("admitted"), bool) and code != "" and retry_after.isdecimal()
        if reply.status == HTTPStatus.SERVICE_UNAVAILABLE and honest:
            return AttemptResult(began, ended, reply.status, code), float(retry_after)
        return AttemptResult(began, ended, reply.status, code, error=f"{reply.status} {text[:300]}"), None


def _parse_json_object(text: str) -> dict[str, Any]:
    try:
        found = json.loads(text)
    except ValueError:
        return {}
    return found if isinstance(found, dict) else {}


# --- afterwards -------------------------------------------------------------------------------------------------------


def list_unexpected_responses(calls: Iterable[Call]) -> list[str]:
    """Describe all responses that were neither a success nor a well-formed 503."""
    return [f"{call.request.project}: {each.error}" for call in calls for each in call.tries if each.error]


def count_unavailable_codes(calls: Iterable[Call]) -> Counter[str]:
    """Count how often each code came with a 503."""
    return Counter(each.code for call in calls for each in call.tries if each.status == HTTPStatus.SERVICE_UNAVAILABLE)


async def count_applications(node: str, calls: Sequence[Call]) -> dict[str, int]:
    """Count how often each request is in the log, by its project. ``node`` is the URL of a node with all entries."""
    found: dict[str, int] = {}
    waiting = iter(calls)

    async def read_logs(session: aiohttp.ClientSession) -> None:
        for call in waiting:
            query = {"project": call.request.project, "limit": "1000", "consistency": "local"}
            async with session.get(f"{node}/wal", params=query, raise_for_status=True) as reply:
                records = (await reply.json())["records"]
            names = [record["transition_name"] for record in records]
            found[call.request.project] = names.count(call.request.transition)

    async with aiohttp.ClientSession() as session, asyncio.TaskGroup() as group:
        for _ in range(READERS):
            group.create_task(read_logs(session))
    return found
