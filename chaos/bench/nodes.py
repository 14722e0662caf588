"""Three SWOOSH nodes to be measured. Proposals are signed as the client signs them; the nodes verify them."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping, Sequence
from http import HTTPStatus
from pathlib import Path
from typing import Any

import msgspec

from chaos.bench.connection import Answer, Connection, connected
from chaos.bench.load import Unavailable
from chaos.bench.peer import Project
from chaos.bench.steps import Outcome, Steps, learn
from chaos.live import LiveCluster, usage
from chaos.live.host import Host
from swoosh import canonical
from swoosh.client import Accepted, Key
from swoosh.hashing import GENESIS
from swoosh.proposal import CLUSTER, inputs_hash

ENVIRONMENT = {
    "SWOOSH_PROJECTS_PER_SIGNER": "0",  # one key creates all projects
    "PYTHONDONTWRITEBYTECODE": "",  # modules are compiled once, as where SWOOSH is installed
}
CREATION = {"brief": "bench", "repository": "", "planned_roles": []}
CREATED_AT_ONCE = 128
LOOK_SECONDS, CHECKED_SECONDS = 0.1, 300.0


class Outcomes(msgspec.Struct):
    """The answer to many proposals."""

    outcomes: list[Outcome]


class Nodes(Steps):
    """A cluster on this machine, with the settings of ``swoosh init``."""

    def __init__(self, directory: Path, *, apart: bool = True) -> None:
        self._cluster = LiveCluster.create(directory, "--windows", "always_open")
        self._cluster.apart = apart
        self._cluster.start(environment=ENVIRONMENT)
        super().__init__(self._cluster.key("operator"), self._cluster.key("policy"), self._cluster.cluster_id)

    def close(self) -> None:
        """Let the nodes end, and with them the processes they started."""
        try:
            for node in self._cluster.running:
                self._cluster.stop(node)
        finally:
            self._cluster.close()

    @property
    def pids(self) -> Collection[int]:
        return self._cluster.pids

    @property
    def addresses(self) -> Sequence[str]:
        """``host:port`` of every node."""
        return [url.removeprefix("http://") for url in self._cluster.nodes.values()]

    async def sample(self, directory: Path, host: Host) -> None:
        """Write down what the nodes use, until cancelled."""
        await usage.sample(self._cluster, directory, host)

    async def leader(self) -> str:
        return (await self.leading())[0]

    async def leading(self) -> tuple[str, int]:
        """``host:port`` and process id of the leader, once the cluster is ready."""
        node = await self._cluster.ready()
        return self._cluster.nodes[node].removeprefix("http://"), self._cluster.pid(node)

    async def restart(self, environment: Mapping[str, str]) -> None:
        """Start all nodes anew, with these further variables. Wait until each has checked the snapshot that it takes
        soon after a start."""
        for node in self._cluster.running:
            self._cluster.stop(node)
        before = {node: self._checks(node) for node in self._cluster.nodes}
        self._cluster.start(environment={**ENVIRONMENT, **environment})
        await self._cluster.wait_for(
            "checked snapshots", lambda: all(self._checks(node) > before[node] for node in before), CHECKED_SECONDS
        )

    def _checks(self, node: str) -> int:
        said = self._cluster.log(node).read_text()
        return said.count('"event": "replayed"') + said.count('"event": "snapshot checked"')

    async def kill_leader(self) -> str:
        self._cluster.kill(await self._cluster.ready())
        return self._cluster.nodes[self._cluster.running[0]].removeprefix("http://")

    async def sign_up(self, count: int) -> list[Key]:
        """New keys that may do what ``policy`` may."""
        keys = [Key.generate() for _ in range(count)]
        async with self._cluster.client("admin") as admin:
            for number, key in enumerate(keys):
                about = {"name": f"caller-{number}", "principal": key.principal, "roles": ["policy"], "projects": []}
                added = await admin.propose("IDENTITY_ADDED", inputs=about, project=CLUSTER, on_stale="resubmit")
                if not isinstance(added, Accepted):
                    raise RuntimeError(f"no new key: {added}")
        return keys

    async def projects(self, count: int) -> list[Project]:
        """Any number of new projects."""
        projects: list[Project] = []
        async with connected(self.addresses[:1], 1) as (connection,):
            while len(projects) < count:
                projects += await self.create(connection, min(count - len(projects), CREATED_AT_ONCE))
        return projects

    async def create(self, connection: Connection, count: int) -> list[Project]:
        """New projects, once the cluster has made the transitions with which each project begins."""
        projects = [Project(f"bench-{next(self.numbers)}", GENESIS) for _ in range(count)]
        hashed = inputs_hash(CREATION)
        proposals = [self.proposal(self.operator, each, "PROJECT_CREATED", CREATION, hashed) for each in projects]
        await self._batch(connection, self.operator, proposals, projects)
        for project in projects:
            while b'"LICENSED"' not in (state := await self._state(connection, project.name)):
                await asyncio.sleep(LOOK_SECONDS)
            project.head = msgspec.json.decode(state, type=Outcome).state_hash
        return projects

    async def send(self, connection: Connection, signed: dict[str, Any]) -> bytes:
        return (await connection.ask("POST", "/transition", canonical.encode(signed))).body

    async def propose_all(self, connection: Connection, projects: Sequence[Project]) -> int:
        """A policy update of each project, all under one signature."""
        proposals = [self.update(project) for project in projects]
        return await self._batch(connection, self.policy, proposals, projects)

    async def read(self, connection: Connection, project: Project) -> int:
        await self._state(connection, project.name)
        return 1

    async def _state(self, connection: Connection, project: str) -> bytes:
        answer = await connection.ask("GET", f"/state?project={project}")
        _check(answer)
        return answer.body

    async def _batch(
        self, connection: Connection, key: Key, proposals: list[dict[str, Any]], projects: Sequence[Project]
    ) -> int:
        signed = canonical.encode(key.sign_batch(proposals, self.cluster_id))
        answer = await connection.ask("POST", "/transitions", signed)
        _check(answer)
        outcomes = msgspec.json.decode(answer.body, type=Outcomes).outcomes
        return sum(learn(project, outcome) for project, outcome in zip(projects, outcomes, strict=True))


def _check(answer: Answer) -> None:
    if answer.status == HTTPStatus.SERVICE_UNAVAILABLE:
        raise Unavailable
    if answer.status != HTTPStatus.OK:
        raise RuntimeError(f"SWOOSH answered {answer.status}: {answer.body[:500]!r}")
