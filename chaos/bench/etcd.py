"""Three etcd members to be measured through their JSON gateway.

The nearest thing to a transition is a transaction that compares the revision of a project's key, makes sure that the
idempotency key is new, and writes state, idempotency key and log record. etcd verifies no signatures.
"""

from __future__ import annotations

import base64
from collections.abc import Sequence
from http import HTTPStatus
from itertools import count
from pathlib import Path
from typing import Any

import msgspec

from chaos.bench.connection import Connection
from chaos.bench.load import Unavailable
from chaos.bench.peer import Project
from chaos.bench.servers import Servers
from cluster.chaos.programs import find_free_ports
from swoosh import canonical

TRANSACTION_MAX = 256  # operations: 64 transitions write 192 keys


def _encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


STATE, IDEMPOTENCY, RECORD = _encoded("s" * 500), _encoded("i" * 64), _encoded("r" * 600)


class Etcd(Servers):
    """A cluster on this machine, durable as by default: every write is synced on a majority."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self._numbers = count()
        self._tasks: dict[tuple[str, int], Project] = {}
        ports = find_free_ports(6)
        self._clients, peers = ([f"127.0.0.1:{port}" for port in part] for part in (ports[:3], ports[3:]))
        members = ",".join(f"m{number}=http://{peer}" for number, peer in enumerate(peers))
        for number, (client, peer) in enumerate(zip(self._clients, peers, strict=True)):
            options = {
                "name": f"m{number}",
                "data-dir": str(directory / f"m{number}"),
                "listen-client-urls": f"http://{client}",
                "advertise-client-urls": f"http://{client}",
                "listen-peer-urls": f"http://{peer}",
                "initial-advertise-peer-urls": f"http://{peer}",
                "initial-cluster": members,
                "max-txn-ops": str(TRANSACTION_MAX),
                "logger": "zap",
                "log-level": "error",
            }
            self.start("etcd", *(f"--{name}={value}" for name, value in options.items()))

    async def leader(self) -> str:
        return await self.until(self._leader)

    async def _leader(self) -> str | None:
        found = [await _status(client) for client in self._clients]
        leaders = {status.get("leader") for status in found}
        followed = (status["header"]["member_id"] for status in found)
        return next(
            (client for client, member in zip(self._clients, followed, strict=True) if leaders == {member}), None
        )

    async def kill_leader(self) -> str:
        leader = self._clients.index(await self.leader())
        self.kill(leader)
        return self._clients[leader - 1]

    async def create(self, connection: Connection, count: int) -> list[Project]:
        projects = [Project(f"project/{next(self._numbers)}", "0") for _ in range(count)]
        for project in projects:
            await self.propose(connection, project)
        return projects

    async def propose(self, connection: Connection, project: Project) -> int:
        """One transaction; 0 where another caller was faster."""
        return await self.propose_all(connection, [project])

    async def compete(self, connection: Connection, project: Project) -> int:
        """One transaction, which fails if another caller was faster."""
        return await self.propose(connection, project)

    async def work(self, connection: Connection, project: Project, agent: int) -> int:
        """One transaction on the agent's own key."""
        own = self._tasks.setdefault((project.name, agent), Project(f"{project.name}/{agent}", "0"))
        return await self.propose(connection, own)

    async def propose_all(self, connection: Connection, projects: Sequence[Project]) -> int:
        """One transaction for all: where one project has moved on, none is written."""
        compare, puts = [], []
        for project in projects:
            number = next(self._numbers)
            key, idempotency = _encoded(project.name), _encoded(f"idempotency/{number}")
            compare += [
                {"target": "MOD", "result": "EQUAL", "key": key, "mod_revision": project.head},
                {"target": "CREATE", "result": "EQUAL", "key": idempotency, "create_revision": "0"},
            ]
            puts += [_put(key, STATE), _put(idempotency, IDEMPOTENCY), _put(_encoded(f"record/{number}"), RECORD)]
        look = [{"request_range": {"key": _encoded(project.name)}} for project in projects]
        answer = await _ask(connection, "/v3/kv/txn", {"compare": compare, "success": puts, "failure": look})
        if answer.get("succeeded"):
            for project in projects:
                project.head = answer["header"]["revision"]
            return len(projects)
        for project, found in zip(projects, answer["responses"], strict=True):
            project.head = found["response_range"]["kvs"][0]["mod_revision"]
        return 0

    async def read(self, connection: Connection, project: Project) -> int:
        """The value of the project's key, linearizable as by default."""
        await _ask(connection, "/v3/kv/range", {"key": _encoded(project.name)})
        return 1


def _put(key: str, value: str) -> dict[str, Any]:
    return {"request_put": {"key": key, "value": value}}


async def _ask(connection: Connection, path: str, question: dict[str, Any]) -> dict[str, Any]:
    answer = await connection.ask("POST", path, canonical.encode(question))
    if answer.status == HTTPStatus.SERVICE_UNAVAILABLE:
        raise Unavailable
    if answer.status != HTTPStatus.OK:
        raise RuntimeError(f"etcd answered {answer.status}: {answer.body[:500]!r}")
    decoded: dict[str, Any] = msgspec.json.decode(answer.body)
    return decoded


async def _status(client: str) -> dict[str, Any]:
    connection = await Connection.open(client)
    try:
        return await _ask(connection, "/v3/maintenance/status", {})
    finally:
        connection.close()
