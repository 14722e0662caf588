"""The requests of agents that use WHOOSH's task routes. They send a token, and the node signs their steps."""

import random
from itertools import count
from typing import Any

import msgspec

from chaos.bench.connection import Connection
from chaos.bench.peer import Project
from chaos.bench.requests import bearer, body_of
from chaos.whoosh_traffic.issues import Issue

TASKS = "/api/v1/tasks"
GO_HEADERS = "User-Agent: Go-http-client/1.1\r\nAccept-Encoding: gzip\r\n"
RESULT = "The importer now skips a record without a trailer, and logs its number. Added a test with an empty row."


class Ingested(msgspec.Struct):
    """What is needed from the answer to an issue."""

    task_id: str
    duplicate: bool


class WhooshRequests:
    """Agents on the board of one project, which has the repository that its issues name. ``token`` needs the roles
    `service` and `agent`."""

    def __init__(self, token: str, project: Project) -> None:
        self._headers = GO_HEADERS + bearer(token)
        chance = random.Random(0)
        self._issues = (Issue.draw_random(project.name, number, chance) for number in count(1))
        self._remaining: dict[int, list[tuple[str, dict[str, Any]]]] = {}
        """Path and body of the requests that each agent has still to send for its task."""

    async def work(self, connection: Connection, agent: int) -> int:
        """Send the agent's next request: ingest an issue, claim it, complete it, or have it reviewed."""
        if remaining := self._remaining.get(agent):
            await self._post(connection, *remaining[0])
            del remaining[0]
        else:
            self._remaining[agent] = _task_requests(await self.ingest(connection), agent)
        return 1

    async def ingest(self, connection: Connection) -> str:
        """Send the next issue, and return the id of its task."""
        issue = next(self._issues)
        answer = msgspec.json.decode(
            await self._post(connection, f"{TASKS}/ingest", issue.build_ingest_body()), type=Ingested
        )
        if answer.duplicate:
            raise RuntimeError(f"{issue.url} was taken for a repeat of {answer.task_id}")
        return answer.task_id

    async def read(self, connection: Connection, task_id: str) -> int:
        """Read one task."""
        body_of(await connection.ask("GET", f"{TASKS}/{task_id}", headers=self._headers))
        return 1

    async def _post(self, connection: Connection, path: str, body: dict[str, Any]) -> bytes:
        return body_of(await connection.ask("POST", path, msgspec.json.encode(body), headers=self._headers))


def _task_requests(task_id: str, agent: int) -> list[tuple[str, dict[str, Any]]]:
    task = f"{TASKS}/{task_id}"
    artifact = f"https://ci.example/results/{task_id}"
    return [
        (f"{task}/claim", {"agent_id": f"agent-{agent}"}),
        (f"{task}/complete", {"agent_id": f"agent-{agent}", "result": RESULT, "artifacts": [artifact]}),
        (f"{task}/review", {"agent_id": f"reviewer-{agent}", "evidence": artifact, "verdict": "approve"}),
    ]
