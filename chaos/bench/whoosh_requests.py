"""The requests of agents that use WHOOSH's task routes. They send a token, and the node signs their steps."""

from __future__ import annotations

from itertools import count
from typing import Any

from chaos.bench.connection import Connection
from chaos.bench.peer import Project
from chaos.bench.requests import bearer, body_of
from swoosh import canonical
from swoosh.hashing import digest_bytes

TASKS = "/api/v1/tasks"
REPOSITORY = "https://forge.invalid/team/bench"


class WhooshRequests:
    """Agents on the board of one project. ``token`` needs the roles `service` and `agent`."""

    def __init__(self, token: str, project: Project) -> None:
        self._headers, self._project = bearer(token), project.name
        self._issues = count(1)
        self._remaining: dict[int, list[tuple[str, dict[str, Any]]]] = {}
        """Path and body of the requests that each agent has still to send for its task."""

    async def work(self, connection: Connection, agent: int) -> int:
        """Send the agent's next request: ingest an issue, claim it, complete it, or have it reviewed."""
        if not self._remaining.get(agent):
            self._remaining[agent] = self._task_requests(next(self._issues), agent)
        path, body = self._remaining[agent][0]
        body_of(await connection.ask("POST", path, canonical.encode(body), headers=self._headers))
        del self._remaining[agent][0]
        return 1

    async def read(self, connection: Connection) -> int:
        """Read the first task, which `work` must have added."""
        body_of(await connection.ask("GET", f"{TASKS}/{self._project}.issue-1", headers=self._headers))
        return 1

    def _task_requests(self, issue: int, agent: int) -> list[tuple[str, dict[str, Any]]]:
        task = f"{TASKS}/{self._project}.issue-{issue}"
        commit = digest_bytes(task.encode()).hex()
        return [
            (
                f"{TASKS}/ingest",
                {"project_id": self._project, "repository": REPOSITORY, "number": issue, "title": "Measure"},
            ),
            (f"{task}/claim", {"agent_id": f"agent-{agent}"}),
            (f"{task}/complete", {"agent_id": f"agent-{agent}", "evidence": commit}),
            (f"{task}/review", {"agent_id": f"reviewer-{agent}", "commit": commit, "verdict": "approve"}),
        ]
