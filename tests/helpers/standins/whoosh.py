"""The simulated WHOOSH, which notes its requests and may answer some of them wrongly."""

import asyncio
import json
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import Any, NamedTuple

from aiohttp import web

from cluster.from_whoosh import simulated
from cluster.from_whoosh.simulated_records import WhooshDatabase, WhooshWriteRequest
from cluster.runtime.clock import SystemClock
from tests.helpers.common.web import served

Fault = Callable[[web.Request], Awaitable[web.StreamResponse | None]]


class Heard(NamedTuple):
    """A request: its route, its body, and its connection."""

    method: str
    path: str
    body: bytes
    headers: dict[str, str]
    connection: str

    @property
    def document(self) -> Any:
        return json.loads(self.body)


class Still(SystemClock):
    """Offers no role unless a test does."""

    async def sleep(self, seconds: float) -> None:
        await asyncio.Event().wait()


class Whoosh:
    """The requests it got, and its records of the council `atlas`."""

    def __init__(self) -> None:
        self.url = ""
        self.heard: list[Heard] = []
        self.records = WhooshDatabase(":memory:", ())
        self.faults: list[Fault] = []
        """Each is met by one request, before anything else, and may answer it in its place."""

    def count(self, path: str) -> int:
        return [each.path for each in self.heard].count(path)

    @property
    def agents(self) -> dict[str, dict[str, Any]]:
        return {row["id"]: json.loads(row["said"]) for row in self.records.query_rows("SELECT * FROM agents")}

    @property
    def claims(self) -> dict[str, str]:
        """{role: agent}."""
        return {row["role"]: row["agent"] for row in self.records.query_rows("SELECT * FROM claims")}

    @property
    def tasks(self) -> dict[str, dict[str, Any]]:
        return {task["id"]: task for task in self.records.read_tasks("")}

    def forget(self, table: str) -> None:
        self.records.database.execute(f"DELETE FROM {table}")

    def opportunity(self, *roles: str, optional: tuple[str, ...] = (), **more: Any) -> dict[str, Any]:
        """Open roles in the council. ``name:skill,skill`` is a role that asks for skills."""

        def written(text: str) -> dict[str, Any]:
            name, _, skills = text.partition(":")
            return {"role_name": name, "required_skills": list(filter(None, skills.split(",")))}

        offered = {"core_roles": [*map(written, roles)], "optional_roles": [*map(written, optional)]}
        self.forget("projects")
        self.change("project", **offered)
        return {"council_id": "atlas", "ucxl_address": "ucxl://any:any@atlas:council/*^/", "metadata": more, **offered}

    def add_tasks(self, *numbers: str) -> None:
        self.change("project")
        for number in numbers:
            self.change("ingest", number=number)

    def change(self, kind: str, **said: Any) -> None:
        self.records.apply_request(WhooshWriteRequest(kind, "atlas", said), 0)

    @web.middleware
    async def hear(self, request: web.Request, handler: Any) -> web.StreamResponse:
        assert request.transport is not None
        connection = str(request.transport.get_extra_info("peername"))
        body = await request.read()
        headers = dict(request.headers)
        self.heard.append(Heard(request.method, request.path, body, headers, connection))
        instead = await self.faults.pop(0)(request) if self.faults else None
        response: web.StreamResponse = instead or await handler(request)
        return response


# --- what may go wrong ------------------------------------------------------------------------------------------------


def says(status: int, **headers: str) -> Fault:
    """Replaces the normal answer."""

    async def fault(_: web.Request) -> web.StreamResponse:
        return web.Response(status=status, headers={name.replace("_", "-"): text for name, text in headers.items()})

    return fault


async def hangs_up(request: web.Request) -> None:
    """Closes the connection before the request has an effect."""
    assert request.transport is not None
    request.transport.abort()
    await asyncio.Event().wait()


async def is_silent(_: web.Request) -> None:
    """Never answers."""
    await asyncio.Event().wait()


async def is_well(_: web.Request) -> None:
    """Nothing."""


@asynccontextmanager
async def whoosh() -> AsyncIterator[Whoosh]:
    """One that is served."""
    made = Whoosh()
    clock = Still()
    app = simulated.build_whoosh_app(
        simulated.SimulatedWhoosh(made.records, simulated.WhooshFaultSettings(), clock), clock
    )
    app.middlewares.append(made.hear)
    async with served(app) as made.url:
        yield made
