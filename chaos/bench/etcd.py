"""Three etcd members to be measured over gRPC, which etcd's own clients use.

The nearest thing to a transition is a transaction that compares the revision of a project's key, makes sure that the
idempotency key is new, and writes state, idempotency key and log record. etcd verifies no signatures.
"""

import subprocess
from collections.abc import Sequence
from http import HTTPStatus
from itertools import count
from pathlib import Path
from typing import Any

from chaos.bench.connection import Connection
from chaos.bench.grpc import GrpcConnection, decode_fields, encode_field
from chaos.bench.load import Unavailable
from chaos.bench.peer import Project
from chaos.bench.servers import Servers
from chaos.live.tools import SOURCES, explain_missing_program
from cluster.chaos.programs import find_free_ports

OLDEST_VERSION = (3, 5)
"""Earlier versions are slower, so a comparison with them would flatter SWOOSH."""
TRANSACTION_MAX = 256  # operations: 64 transitions write 192 keys
STATE = b"s" * 500
IDEMPOTENCY = b"i" * 64
RECORD = b"r" * 600

# Field numbers and enum values from etcd's rpc.proto and kv.proto, one line for each message.
_HEADER = 1
_HEADER_MEMBER_ID = 2
_HEADER_REVISION = 3
_STATUS_LEADER = 4
_TXN_COMPARE = 1
_TXN_SUCCESS = 2
_TXN_FAILURE = 3
_TXN_SUCCEEDED = 2
_TXN_RESPONSES = 3
_COMPARE_TARGET = 2
_COMPARE_KEY = 3
_COMPARE_CREATE_REVISION = 5
_COMPARE_MOD_REVISION = 6
_TARGET_CREATE = 1
_TARGET_MOD = 2
_OP_RANGE = 1
_OP_PUT = 2
_KEY = 1
_VALUE = 2
_RANGE_KVS = 2
_KV_MOD_REVISION = 3


def missing() -> str:
    """Say why etcd cannot be measured here. The text is empty if it can."""
    if reason := explain_missing_program("etcd"):
        return reason
    if tuple(map(int, (version := _read_version()).split(".")[:2])) < OLDEST_VERSION:
        return f"etcd {version} is too old ({SOURCES['etcd']})"
    return ""


def describe_method() -> str:
    """Say which version of etcd is installed, and how it is called."""
    return f"etcd {_read_version()} is called over gRPC, always at its leader, with a connection for each caller."


def _read_version() -> str:
    return subprocess.run(["etcd", "--version"], capture_output=True, text=True, check=True).stdout.split()[2]


class Etcd(Servers):
    """A cluster on this machine, durable as by default: every write is synced on a majority."""

    connection_type: type[Connection] = GrpcConnection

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
                "quota-backend-bytes": str(8 << 30),  # a fast machine would fill the default
                "logger": "zap",
                "log-level": "error",
            }
            self.start("etcd", *(f"--{name}={value}" for name, value in options.items()))

    async def leader(self) -> str:
        return await self.until(self._find_leader)

    async def _find_leader(self) -> str | None:
        found = [await _fetch_status(client) for client in self._clients]
        leaders = {_get_field(status, _STATUS_LEADER) for status in found}
        followed = (_get_field(status, _HEADER, _HEADER_MEMBER_ID) for status in found)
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
        fields = []
        for project in projects:
            number = next(self._numbers)
            key = project.name.encode()
            idempotency = b"idempotency/%d" % number
            fields += [
                _encode_compare(key, _TARGET_MOD, encode_field(_COMPARE_MOD_REVISION, int(project.head))),
                _encode_compare(idempotency, _TARGET_CREATE, encode_field(_COMPARE_CREATE_REVISION, 0)),
                *(
                    _encode_put(key, STATE),
                    _encode_put(idempotency, IDEMPOTENCY),
                    _encode_put(b"record/%d" % number, RECORD),
                ),
                encode_field(_TXN_FAILURE, encode_field(_OP_RANGE, encode_field(_KEY, key))),
            ]
        answer = decode_fields(await _call_method(connection, "KV/Txn", b"".join(fields)))
        if answer[_TXN_SUCCEEDED]:
            revision = str(_get_field(answer[_HEADER][0], _HEADER_REVISION))
            for project in projects:
                project.head = revision
            return len(projects)
        for project, found in zip(projects, answer[_TXN_RESPONSES], strict=True):
            project.head = str(_get_field(found, _OP_RANGE, _RANGE_KVS, _KV_MOD_REVISION))
        return 0

    async def read(self, connection: Connection, project: Project) -> int:
        """Return the value of the project's key, linearizable as by default."""
        return int(STATE in await _call_method(connection, "KV/Range", encode_field(_KEY, project.name.encode())))


def _encode_compare(key: bytes, target: int, expected: bytes) -> bytes:
    return encode_field(
        _TXN_COMPARE, encode_field(_COMPARE_TARGET, target) + encode_field(_COMPARE_KEY, key) + expected
    )


def _encode_put(key: bytes, value: bytes) -> bytes:
    return encode_field(_TXN_SUCCESS, encode_field(_OP_PUT, encode_field(_KEY, key) + encode_field(_VALUE, value)))


def _get_field(message: bytes, *numbers: int) -> int:
    """Return the integer at this path of field numbers. An integer that was left out is 0."""
    value: Any = message
    for number in numbers:
        value = next(iter(decode_fields(value)[number]), 0)
    return int(value)


async def _call_method(connection: Connection, method: str, message: bytes) -> bytes:
    answer = await connection.ask("POST", f"/etcdserverpb.{method}", message)
    if answer.status != HTTPStatus.OK:
        raise Unavailable
    return answer.body


async def _fetch_status(client: str) -> bytes:
    connection = await GrpcConnection.open(client)
    try:
        return await _call_method(connection, "Maintenance/Status", b"")
    finally:
        connection.close()
