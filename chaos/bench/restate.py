"""Three Restate servers to be measured, with a Python service that judges signed steps (restate_service.py).

Restate replicates what a service did, and the queue of its virtual object gives each caller a turn. The settings are
those that were fastest here: few partitions, and no compression between the servers.
"""

import json
import subprocess
import sys
from collections.abc import Sequence
from http import HTTPStatus
from pathlib import Path
from typing import Any

import msgspec

from chaos.bench.connection import Connection
from chaos.bench.load import Unavailable
from chaos.bench.peer import Project
from chaos.bench.restate_service import CLUSTER
from chaos.bench.servers import Servers
from chaos.bench.steps import Outcome, Steps, learn
from chaos.live.tools import explain_missing_program
from cluster.chaos.programs import find_free_ports
from swoosh import canonical
from swoosh.client import Key
from swoosh.hashing import GENESIS_STATE_HASH

# At each start a server asks GitHub for its newest release, and no setting prevents that. So it gets a resolver that
# cannot be reached.
WITHOUT_DNS = ["unshare", "--map-root-user", "--mount", "sh", "-c", 'mount --bind "$0" /etc/resolv.conf && exec "$@"']
NO_RESOLVER = "nameserver 255.255.255.255\noptions attempts:1 timeout:1\n"
SERVICE = """
bind = "{address}"
workers = 2
worker_class = "uvloop"
h2_max_concurrent_streams = 2147483647
keep_alive_max_requests = 2147483647
keep_alive_timeout = 2147483647
"""


def missing() -> str:
    """What is missing for a ``restate-server`` that asks no other hosts; empty if nothing is."""
    if reason := explain_missing_program("restate-server") or explain_missing_program("unshare"):
        return reason
    is_allowed = subprocess.run([*WITHOUT_DNS[:3], "true"], capture_output=True, check=False).returncode == 0
    return "" if is_allowed else f"`{' '.join(WITHOUT_DNS[:3])}` is not allowed"


class Restate(Servers, Steps):
    """A cluster on this machine: every write is on two of three servers before it is answered."""

    def __init__(self, directory: Path) -> None:
        Servers.__init__(self, directory)
        key = Key.generate()
        Steps.__init__(self, key, key, CLUSTER)
        addresses = [f"127.0.0.1:{port}" for port in find_free_ports(10)]
        self._service = addresses.pop()
        fabric = addresses[:3]
        self._ingresses = addresses[3:6]
        self._admins = addresses[6:]
        resolver = directory / "resolv.conf"
        service = directory / "service.toml"
        resolver.write_text(NO_RESOLVER)
        service.write_text(SERVICE.format(address=self._service))
        for number in range(3):
            settings = {
                "NODE_NAME": f"node{number}",
                "CLUSTER_NAME": "bench",
                "AUTO_PROVISION": json.dumps(number == 0),
                "DEFAULT_REPLICATION": "2",
                "DEFAULT_NUM_PARTITIONS": "4",
                "LISTEN_MODE": "tcp",
                "BIND_ADDRESS": fabric[number],
                "ADVERTISED_ADDRESS": f"http://{fabric[number]}/",
                "BASE_DIR": str(directory / f"node{number}"),
                "DISABLE_TELEMETRY": "true",
                "LOG_FILTER": "warn",
                "METADATA_CLIENT__TYPE": "replicated",
                "METADATA_CLIENT__ADDRESSES": json.dumps([f"http://{address}" for address in fabric]),
                "INGRESS__BIND_ADDRESS": self._ingresses[number],
                "INGRESS__ADVERTISED_ADDRESS": f"http://{self._ingresses[number]}/",
                "ADMIN__BIND_ADDRESS": self._admins[number],
                "ADMIN__ADVERTISED_ADDRESS": f"http://{self._admins[number]}/",
                "ADMIN__DISABLE_WEB_UI": "true",
                "NETWORKING__DISABLE_COMPRESSION": "true",
            }
            variables = {f"RESTATE_{name}": value for name, value in settings.items()}
            self.start(*WITHOUT_DNS, resolver, "restate-server", "--no-logo", **variables)
        command = (sys.executable, "-m", "hypercorn", "--config", service, "chaos.bench.restate_service:app")
        self.start(*command, BENCH_PUBLIC_KEY=key.principal.rpartition(":")[2])

    async def leader(self) -> str:
        """Wait until the servers know the service; the address of the first. Each project is led by any of them."""
        return await self.until(self._find_ready_server)

    async def _find_ready_server(self) -> str | None:
        connection = await Connection.open(self._admins[0])
        try:
            deployment = canonical.encode({"uri": f"http://{self._service}", "force": False})
            answer = await connection.ask("POST", "/deployments", deployment)
        finally:
            connection.close()
        return self._ingresses[0] if answer.status in (HTTPStatus.OK, HTTPStatus.CREATED) else None

    async def kill_leader(self) -> str:
        self.kill(0)
        return self._ingresses[1]

    async def create(self, connection: Connection, count: int) -> list[Project]:
        """New objects, each with a first step."""
        projects = [Project(f"bench-{next(self.numbers)}", GENESIS_STATE_HASH) for _ in range(count)]
        for project in projects:
            while not await self.propose(connection, project):
                pass
        return projects

    async def send(self, connection: Connection, signed: dict[str, Any], *, in_turn: bool) -> bytes:
        return await self._call_service(
            connection, f"project/{signed['project']}/transition", signed, signed["idem_key"]
        )

    async def propose_all(self, connection: Connection, projects: Sequence[Project]) -> int:
        proposals = [self.policy.sign_proposal(self.update(project), self.cluster_id) for project in projects]
        answer = await self._call_service(connection, "batch/transitions", proposals, proposals[0]["idem_key"])
        outcomes = msgspec.json.decode(answer, type=list[Outcome])
        return sum(learn(project, outcome) for project, outcome in zip(projects, outcomes, strict=True))

    async def read(self, connection: Connection, project: Project) -> int:
        await self._call_service(connection, f"project/{project.name}/read")
        return 1

    async def _call_service(
        self, connection: Connection, path: str, argument: Any = None, idempotency: str = ""
    ) -> bytes:
        headers = f"idempotency-key: {idempotency}\r\n" if idempotency else ""
        body = b"" if argument is None else canonical.encode(argument)
        answer = await connection.ask("POST", f"/{path}", body, headers=headers)
        if answer.status == HTTPStatus.SERVICE_UNAVAILABLE:
            raise Unavailable
        if answer.status != HTTPStatus.OK:
            raise RuntimeError(f"Restate answered {answer.status}: {answer.body[:500]!r}")
        return answer.body
