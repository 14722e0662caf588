"""The callers of ``make bench NAME=floods``. Each sends the SDK's headers, but ignores `Retry-After`."""

from http import HTTPStatus

import msgspec

from chaos.bench.connection import Connection
from chaos.bench.load import Unavailable
from chaos.bench.peer import Project
from chaos.bench.requests import SDK, RequestForm, Requests
from chaos.bench.steps import Outcome, learn
from swoosh import canonical
from swoosh.client import Key
from swoosh.hashing import GENESIS_STATE_HASH

TRY_LATER = (HTTPStatus.SERVICE_UNAVAILABLE, HTTPStatus.TOO_MANY_REQUESTS)


class Caller:
    """One connection that signs with one key, for one project."""

    FORM = SDK

    def __init__(self, requests: Requests, connection: Connection, key: Key, project: Project) -> None:
        self._requests = requests
        self._connection = connection
        self._key = key
        self._project = project
        self._signed = b""

    async def step(self) -> bool:
        """Send one policy update. Return False if it got no final answer; the next call then repeats it."""
        if not self._signed:
            update = self._requests.update(Project(self._project.name, GENESIS_STATE_HASH), self._key)
            self._signed = canonical.encode(self._key.sign_proposal(update, self._requests.cluster_id))
        answer = await self._connection.ask("POST", "/transition", self._signed, headers=self.FORM.write)
        if answer.status in TRY_LATER:
            return False
        self._signed = b""
        learn(self._project, msgspec.json.decode(answer.body, type=Outcome))
        return True


class NoWaitCaller(Caller):
    """Asks the node to answer at once, and repeats each step until it has the outcome."""

    FORM = RequestForm.of_sdk(wait="wait=0")


class FireAndForgetCaller(NoWaitCaller):
    """Asks the node to answer at once, and sends a new step each time."""

    async def step(self) -> bool:
        self._signed = b""
        return await super().step()


class Reader(Caller):
    """Reads the state of its project instead."""

    async def step(self) -> bool:
        try:
            return bool(await self._requests.read(self._connection, self._project))
        except Unavailable:
            return False
