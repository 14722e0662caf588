"""The callers of ``make bench-floods``. Each says whether it was served, and none heeds `Retry-After`."""

from __future__ import annotations

from http import HTTPStatus

import msgspec

from chaos.bench.connection import Connection
from chaos.bench.nodes import Nodes
from chaos.bench.peer import Project
from chaos.bench.steps import Outcome, learn
from swoosh import canonical
from swoosh.client import Key
from swoosh.hashing import GENESIS

LATER = (HTTPStatus.SERVICE_UNAVAILABLE, HTTPStatus.TOO_MANY_REQUESTS)


class Caller:
    """One connection that signs with one key, for one project."""

    HEADERS = ""

    def __init__(self, nodes: Nodes, connection: Connection, key: Key, project: Project) -> None:
        self._nodes, self._connection, self._key, self._project = nodes, connection, key, project
        self._signed = b""

    async def step(self) -> bool:
        """Send one policy update; False if it was refused for now. Then the next call repeats it as it was."""
        if not self._signed:
            update = self._nodes.update(Project(self._project.name, GENESIS), self._key)
            self._signed = canonical.encode(self._key.sign_proposal(update, self._nodes.cluster_id))
        answer = await self._connection.ask("POST", "/transition", self._signed, headers=self.HEADERS)
        if answer.status in LATER:
            return False
        self._signed = b""
        learn(self._project, msgspec.json.decode(answer.body, type=Outcome))
        return True


class Hasty(Caller):
    """Lets no node hold an answer back."""

    HEADERS = "Prefer: wait=0\r\n"


class Reader(Caller):
    """Asks for the state of its project instead."""

    async def step(self) -> bool:
        answer = await self._connection.ask("GET", f"/state?project={self._project.name}")
        if answer.status not in (HTTPStatus.OK, *LATER):
            raise RuntimeError(f"a read was refused: {answer}")
        return answer.status == HTTPStatus.OK
