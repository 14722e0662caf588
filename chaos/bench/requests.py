"""The requests that the benchmarks send to SWOOSH. They are the SDK's, byte for byte, which a test checks.

The SDK itself would take a large share of the processor from the nodes, since all run on one machine.
"""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any

import msgspec
from aiohttp import ClientRequest, hdrs
from aiohttp.http import SERVER_SOFTWARE

from chaos.bench.connection import JSON_BODY, Answer, Connection
from chaos.bench.load import Unavailable
from chaos.bench.peer import Project
from chaos.bench.steps import Outcome, Steps, learn
from swoosh import canonical
from swoosh.client import Key, Policy, retry
from swoosh.hashing import GENESIS_STATE_HASH
from swoosh.proposal import inputs_hash

CREATION = {"brief": "bench", "planned_roles": []}
POLL_SECONDS = 0.1
_ADDED_BY_AIOHTTP = (
    f"Accept-Encoding: {ClientRequest.DEFAULT_HEADERS[hdrs.ACCEPT_ENCODING]}\r\nUser-Agent: {SERVER_SOFTWARE}\r\n"
)


@dataclass(frozen=True, slots=True)
class RequestForm:
    """The optional parts of requests: the header lines of each kind, and further parameters of a read."""

    read: str = ""
    write: str = JSON_BODY
    write_in_turn: str = JSON_BODY
    """For a step that the caller would submit again on a newer state."""
    read_query: str = ""

    @classmethod
    def of_sdk(cls, *, token: str = "", wait: str = retry.format_prefer_wait_header(Policy().attempt)) -> RequestForm:
        """What the SDK sends with this read token. ``wait`` is the value of `Prefer`."""
        start, end = f"Accept: application/json\r\nPrefer: {wait}", (bearer(token) if token else "") + _ADDED_BY_AIOHTTP
        return cls(
            read=f"{start}\r\n{end}",
            write=f"{start}\r\n{JSON_BODY}{end}",
            write_in_turn=f"{start}, turn\r\n{JSON_BODY}{end}",
            read_query="&consistency=linearizable",
        )


SDK = RequestForm.of_sdk()
BARE = RequestForm()
"""Only what a request needs. It is the baseline that shows what the SDK's further headers and parameters cost."""


def bearer(token: str) -> str:
    """Return the header line for a token."""
    return f"Authorization: Bearer {token}\r\n"


class Outcomes(msgspec.Struct):
    """The answer to a batch."""

    outcomes: list[Outcome]


class Requests(Steps):
    """Sends steps and reads to a SWOOSH cluster, in the given form."""

    def __init__(self, operator: Key, policy: Key, cluster_id: str, form: RequestForm = SDK) -> None:
        super().__init__(operator, policy, cluster_id)
        self.form = form

    def with_form(self, form: RequestForm) -> Requests:
        """A sender for the same cluster whose requests have another form."""
        sender = Requests(self.operator, self.policy, self.cluster_id, form)
        sender.agent_keys = self.agent_keys
        return sender

    async def create(
        self, connection: Connection, count: int, repository_of: Callable[[str], str] = lambda name: ""
    ) -> list[Project]:
        """Create projects, and wait until each has its license and takes steps."""
        projects = [Project(f"bench-{next(self.numbers)}", GENESIS_STATE_HASH) for _ in range(count)]
        proposals = []
        for project in projects:
            inputs = {**CREATION, "repository": repository_of(project.name)}
            proposals.append(self.proposal(self.operator, project, "PROJECT_CREATED", inputs, inputs_hash(inputs)))
        await self._send_batch(connection, self.operator, proposals, projects)
        for project in projects:
            while b'"LICENSED"' not in (state := await self._read_state(connection, project.name)):
                await asyncio.sleep(POLL_SECONDS)
            project.head = msgspec.json.decode(state, type=Outcome).state_hash
        return projects

    async def add_tasks(self, connection: Connection, projects: Sequence[Project], count: int) -> None:
        """Put so many open tasks on the empty board of each project."""
        inputs = {"tasks": [{"id": f"t-{number}", "title": "Measure"} for number in range(count)]}
        proposals = [
            self.proposal(self.operator, each, "TASKS_ADDED", inputs, inputs_hash(inputs)) for each in projects
        ]
        await self._send_batch(connection, self.operator, proposals, projects)

    async def send(self, connection: Connection, signed: dict[str, Any], *, in_turn: bool) -> bytes:
        headers = self.form.write_in_turn if in_turn else self.form.write
        return (await connection.ask("POST", "/transition", canonical.encode(signed), headers=headers)).body

    async def propose_all(self, connection: Connection, projects: Sequence[Project]) -> int:
        """A policy update of each project, all under one signature."""
        proposals = [self.update(project) for project in projects]
        return await self._send_batch(connection, self.policy, proposals, projects)

    async def read(self, connection: Connection, project: Project) -> int:
        await self._read_state(connection, project.name)
        return 1

    async def _read_state(self, connection: Connection, project: str) -> bytes:
        path = f"/state?project={project}{self.form.read_query}"
        return body_of(await connection.ask("GET", path, headers=self.form.read))

    async def _send_batch(
        self, connection: Connection, key: Key, proposals: list[dict[str, Any]], projects: Sequence[Project]
    ) -> int:
        signed = canonical.encode(key.sign_batch(proposals, self.cluster_id))
        answer = await connection.ask("POST", "/transitions", signed, headers=self.form.write)
        outcomes = msgspec.json.decode(body_of(answer), type=Outcomes).outcomes
        return sum(learn(project, outcome) for project, outcome in zip(projects, outcomes, strict=True))


def body_of(answer: Answer) -> bytes:
    """Return the body of a successful answer.

    Raises:
        Unavailable: the node cannot take the request now.
        RuntimeError: it refused the request, so the benchmark is wrong.
    """
    if answer.status in (HTTPStatus.SERVICE_UNAVAILABLE, HTTPStatus.TOO_MANY_REQUESTS):
        raise Unavailable
    if answer.status != HTTPStatus.OK:
        raise RuntimeError(f"SWOOSH answered {answer.status}: {answer.body[:500]!r}")
    return answer.body
