"""Implements ``swoosh simulate whoosh``, a simulated WHOOSH for rehearsing the migration.

The simulated WHOOSH has WHOOSH's routes and a database of its own (simulated_records.py). It offers open roles to the
agents that register, so `swoosh simulate agent` works with it. To see whether a comparison finds differences, inject
faults with `--plant` or `PATCH /control`. Each fault affects one write request.
"""

import asyncio
import contextlib
import socket
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from typing import Any, Literal, get_args

import aiohttp
import click
import msgspec
from aiohttp import web

from cluster.common.durations import SecondsRange
from cluster.from_whoosh.simulated_records import (
    WhooshDatabase,
    WhooshJsonResponse,
    WhooshWriteRequest,
    get_first_text_field,
)
from cluster.runtime.clock import Clock, SystemClock
from cluster.runtime.together import cancel_and_wait
from cluster.standins.serving import add_control_routes, serve_until_stopped
from swoosh.client.tls import get_default_context
from swoosh.errors import DECODE_OR_DEPTH_ERRORS

InjectedFault = Literal["lost", "extra", "changed", "late", "reordered"]
INJECTABLE_FAULTS: tuple[InjectedFault, ...] = get_args(InjectedFault)
"""Lists the faults that can be injected into the simulated WHOOSH.

The caller always gets the normal response, but the database is changed differently.

With `lost`, the change is not made. With `extra`, a second change is made that nobody requested. With `changed`,
another value is stored. With `late`, the change is made after `late_seconds`. With `reordered`, it is made after the
next change.
"""
ROLE_OFFER_INTERVAL_SECONDS = 2.0
POLL_INTERVAL_SECONDS = 5.0
DEFAULT_CORE_ROLES = ("tech-lead", "developer")


class WhooshFaultSettings(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Holds the fault settings of the simulated WHOOSH.

    ``plant`` lists the faults for the next write requests in order, and ``late_seconds`` is the delay of the fault
    `late`.
    """

    plant: tuple[InjectedFault, ...] = ()
    late_seconds: float = 3.0


class SimulatedWhoosh:
    """Simulates WHOOSH by applying write requests to its database, distorted by any injected faults.

    This class does not handle HTTP connections.
    """

    def __init__(self, records: WhooshDatabase, behaviour: WhooshFaultSettings, clock: Clock) -> None:
        self.records = records
        self.behaviour = behaviour
        self._clock = clock
        self.asked = 0
        """The number of requests received."""
        self.tagged_requests: list[tuple[str, int]] = []
        """Holds the value and the time of arrival of each header `X-Chaos-Request`, for `swoosh chaos`."""
        self.watchers: set[asyncio.Queue[WhooshWriteRequest]] = set()
        self._held_back: list[WhooshWriteRequest] = []

    def apply_request_with_next_fault(self, event: WhooshWriteRequest) -> WhooshJsonResponse:
        """Apply the write request ``event`` to the simulated WHOOSH's database, distorted by the next injected
        fault if any is pending. Return the response that the request would get without the fault.
        """
        fault, *rest = self.behaviour.plant or ("",)
        answer = self._apply_event(event, keep=fault not in ("lost", "changed", "late", "reordered"))
        if answer.status >= 300 or event.kind in ("register", "report"):
            return answer
        if fault == "extra" and self._apply_event(build_unrequested_write(event, self.records)).status >= 300:
            rest = [fault, *rest]  # nothing like it is possible now, so the next change meets this fault
        self.behaviour = msgspec.structs.replace(self.behaviour, plant=tuple(rest))
        if fault == "changed":
            self._apply_event(alter_one_request_value(event))
        elif fault == "late":
            self._clock.call_later(self.behaviour.late_seconds, lambda: self._apply_late_event(event))
        elif fault == "reordered":
            self._held_back.append(event)
            return answer
        while self._held_back:
            self._apply_event(self._held_back.pop())
        for watcher in self.watchers:
            watcher.put_nowait(event)
        return answer

    def _apply_late_event(self, event: WhooshWriteRequest) -> None:
        self._apply_event(event)

    def _apply_event(self, event: WhooshWriteRequest, *, keep: bool = True) -> WhooshJsonResponse:
        return self.records.apply_request(event, self._clock.wall_us() // 1000, keep=keep)


def alter_one_request_value(event: WhooshWriteRequest) -> WhooshWriteRequest:
    """Return the write request ``event`` with one value altered, for the injected fault `changed`.

    The altered value is the result, the agent, the brief or the issue, depending on the request.
    """
    said = dict(event.said)
    agent = get_first_text_field(said, "agent_id", "agent")
    if event.kind == "complete":
        said |= {"artifacts": ["ucxl://any:any@any:another/*^/"]}
    elif agent:
        said |= {"agent_id": f"{agent}-other"}
    elif event.kind == "project":
        said |= {"project_brief": "another brief"}
    else:
        said |= {"issue": {"number": 1, "title": "another task", "url": "https://git.example/another"}}
    return event._replace(said=said)


def build_unrequested_write(event: WhooshWriteRequest, records: WhooshDatabase) -> WhooshWriteRequest:
    """Return an additional write request that resembles ``event`` but that nobody sent, for the injected fault
    `extra`.
    """
    if event.kind == "role":
        council = records.read_council(event.subject).document
        roles = [role for kind in ("core_roles", "optional_roles") for role in council[kind] if not role["agent_id"]]
        return event._replace(said={"agent_id": "nobody", "role_name": roles[0]["role_name"] if roles else ""})
    if event.kind in ("claim", "complete"):
        project = records.read_task(event.subject).document["project_id"]
        others = [task["id"] for task in records.read_tasks("open", project)]
        return event._replace(kind="claim", subject=next(iter(others), ""))
    if event.kind == "project":
        name = get_first_text_field(event.said, "council_id", "project_id", "id", "project_name", "name")
        return event._replace(subject=f"{event.subject or name}-extra")
    return event._replace(said={**event.said, "issue": {"title": "extra", "url": "https://git.example/extra"}})


# --- routes -----------------------------------------------------------------------------------------------------------

EVENT_KIND_BY_PATH = {
    "/api/v1/projects": "project",
    "/api/v1/opportunities/council": "project",
    "/api/v1/councils/{id}/claims": "role",
    "/api/v1/tasks/ingest": "ingest",
    "/api/v1/tasks/{id}/claim": "claim",
    "/api/v1/tasks/{id}/complete": "complete",
    "/api/v1/teams/{id}/submissions": "submission",
    "/api/v1/agents/register": "register",
    "/api/v1/agents/{id}/status": "report",
}
"""Maps the path of each POST route of the simulated WHOOSH to the kind of write request that it makes."""


def build_whoosh_app(
    whoosh: SimulatedWhoosh, clock: Clock, *, peers: Sequence[str] = (), polled: Sequence[str] = ()
) -> web.Application:
    """Build the web application that serves WHOOSH's routes for the simulated WHOOSH.

    While the application runs, it offers open council roles to registered agents, and reads the issues of the
    ``polled`` repositories. ``peers`` are the multiaddrs of agents that it knows without a registration.
    """
    records = whoosh.records
    app = web.Application(middlewares=[_build_request_counting_middleware(whoosh, clock)])
    for path, kind in EVENT_KIND_BY_PATH.items():
        app.router.add_post(path, _build_write_request_handler(whoosh, kind))
    app.router.add_post("/webhooks/gitea", _build_webhook_handler(whoosh))
    app.router.add_get("/api/v1/teams/{id}/activity", _build_activity_websocket_handler(whoosh))

    def get(path: str, read: Callable[[web.Request], WhooshJsonResponse]) -> None:
        async def handler(request: web.Request) -> web.Response:
            return _build_json_response(read(request))

        app.router.add_get(path, handler)

    def listed(name: str, rows: list[dict[str, Any]], total: int) -> WhooshJsonResponse:
        return WhooshJsonResponse(200, {name: rows, "total": total})

    def projects(request: web.Request) -> WhooshJsonResponse:
        names = [row["id"] for row in records.query_rows("SELECT id FROM projects ORDER BY id")]
        rows = [records.read_project(names[position]).document for position in _select_page(len(names), request)]
        return listed("projects", rows, len(names))

    def tasks(request: web.Request) -> WhooshJsonResponse:
        status = request.query.get("status", "")
        total = records.count_tasks(status)
        return listed("tasks", records.read_page_of_tasks(status, _select_page(total, request)), total)

    def agents(_: web.Request) -> WhooshJsonResponse:
        rows = records.query_rows("SELECT id AS agent_id, seen AS last_seen FROM agents ORDER BY id")
        return listed("agents", rows, len(rows))

    get("/api/v1/projects", projects)
    get("/api/v1/projects/{id}", lambda request: records.read_project(request.match_info["id"]))
    get("/api/v1/councils/{id}", lambda request: records.read_council(request.match_info["id"]))
    get("/api/v1/councils/{id}/artifacts", lambda request: records.read_artifacts(request.match_info["id"]))
    get("/api/v1/teams/{id}", lambda request: records.read_project(request.match_info["id"]))
    get("/api/v1/tasks", tasks)
    get("/api/v1/tasks/{id}", lambda request: records.read_task(request.match_info["id"]))
    get("/api/v1/agents", agents)
    mesh = [{"multiaddrs": [each]} for each in peers]
    get("/api/v1/bootstrap-peers", lambda _: WhooshJsonResponse(200, {"bootstrap_peers": mesh}))
    get("/api/v1/topology", lambda _: WhooshJsonResponse(200, {"nodes": mesh}))
    for path in ("/health", "/api/v1/status", "/admin/health/details"):
        get(path, lambda _: WhooshJsonResponse(200, {"status": "ok", "service": "whoosh", "version": "simulated"}))
    add_control_routes(app, whoosh)
    get("/control/requests", lambda _: WhooshJsonResponse(200, {"requests": whoosh.tagged_requests}))

    async def offering(_: web.Application) -> AsyncIterator[None]:
        loops = [
            _offer_open_roles_forever(records, clock),
            *(_poll_gitea_forever(records, url, clock) for url in polled),
        ]
        running = [asyncio.ensure_future(each) for each in loops]
        yield
        await cancel_and_wait(running)

    app.cleanup_ctx.append(offering)
    return app


def _select_page(total: int, request: web.Request) -> range:
    """Return the positions that the parameters `offset` and `limit` select, which by default are all."""
    offset = request.query.get("offset", "")
    limit = request.query.get("limit", "")
    rest = range(total)[int(offset) :] if offset.isdecimal() else range(total)
    return rest[: int(limit)] if limit.isdecimal() else rest


def _build_request_counting_middleware(whoosh: SimulatedWhoosh, clock: Clock) -> Any:
    @web.middleware
    async def count(request: web.Request, handler: Callable[..., Awaitable[web.StreamResponse]]) -> web.StreamResponse:
        whoosh.asked += not request.path.startswith("/control")
        if tag := request.headers.get("X-Chaos-Request"):
            whoosh.tagged_requests.append((tag, clock.wall_us() // 1000))
        return await handler(request)

    return count


async def _read_json_body(request: web.Request) -> dict[str, Any]:
    try:
        return msgspec.json.decode(await request.read(), type=dict[str, Any])
    except DECODE_OR_DEPTH_ERRORS as error:
        raise web.HTTPBadRequest(text=f"the body is no JSON object: {error}") from None


def _build_json_response(answer: WhooshJsonResponse) -> web.Response:
    return web.Response(
        status=answer.status, body=msgspec.json.encode(answer.document), content_type="application/json"
    )


def _build_write_request_handler(
    whoosh: SimulatedWhoosh, kind: str
) -> Callable[[web.Request], Awaitable[web.Response]]:
    async def post(request: web.Request) -> web.Response:
        return _build_json_response(
            whoosh.apply_request_with_next_fault(
                WhooshWriteRequest(kind, request.match_info.get("id", ""), await _read_json_body(request))
            )
        )

    return post


def _build_webhook_handler(whoosh: SimulatedWhoosh) -> Callable[[web.Request], Awaitable[web.Response]]:
    async def post(request: web.Request) -> web.Response:
        if event := _convert_issue_to_write_request(await _read_json_body(request)):
            return _build_json_response(whoosh.apply_request_with_next_fault(event))
        return _build_json_response(WhooshJsonResponse(200, {"success": True, "ignored": True}))

    return post


def _convert_issue_to_write_request(body: dict[str, Any]) -> WhooshWriteRequest | None:
    """Return what the issue in a webhook's ``body`` asks for: a project for a Design Brief, a task, or nothing."""
    issue = body.get("issue") or {}
    where = body.get("repository") or {}
    labels = {label.get("name") for label in issue.get("labels") or ()}
    if "chorus-entrypoint" in labels:
        prefix = get_first_text_field(where, "full_name", "name").replace("/", ".").lower()
        brief = f"{get_first_text_field(issue, 'title')}\n\n{get_first_text_field(issue, 'body')}".strip()
        created = {"project_brief": brief, "repository": get_first_text_field(where, "clone_url", "html_url")}
        return WhooshWriteRequest("project", f"{prefix}-{get_first_text_field(issue, 'number')}", created)
    return WhooshWriteRequest("ingest", "", body) if "bzzz-task" in labels else None


async def _poll_gitea_forever(records: WhooshDatabase, url: str, clock: Clock) -> None:
    """Read the newest open issues of the repository at ``url`` in Gitea's API, periodically and until cancelled."""
    timeout = aiohttp.ClientTimeout(total=POLL_INTERVAL_SECONDS)
    connector = aiohttp.TCPConnector(ssl=get_default_context())
    async with aiohttp.ClientSession(connector=connector, timeout=timeout, raise_for_status=True) as session:
        while True:
            try:
                repository = await (await session.get(url)).json()
                for issue in await (await session.get(f"{url}/issues?type=issues")).json():
                    if event := _convert_issue_to_write_request({"issue": issue, "repository": repository}):
                        records.apply_request(event, clock.wall_us() // 1000)
            except (aiohttp.ClientError, OSError, ValueError) as error:
                click.echo(f"{url} cannot be polled: {error}", err=True)
            await clock.sleep(POLL_INTERVAL_SECONDS)


def _build_activity_websocket_handler(
    whoosh: SimulatedWhoosh,
) -> Callable[[web.Request], Awaitable[web.StreamResponse]]:
    async def get(request: web.Request) -> web.StreamResponse:
        """A WebSocket with a message for each change, until the reader closes it."""
        stream = web.WebSocketResponse(heartbeat=15.0)
        await stream.prepare(request)
        events: asyncio.Queue[WhooshWriteRequest] = asyncio.Queue()
        whoosh.watchers.add(events)

        async def send() -> None:
            while True:
                event = await events.get()
                await stream.send_json({"event": event.kind, "id": event.subject})

        sending = asyncio.ensure_future(send())
        try:
            async for _ in stream:
                pass
        finally:
            sending.cancel()
            whoosh.watchers.discard(events)
        return stream

    return get


async def _offer_open_roles_forever(records: WhooshDatabase, clock: Clock) -> None:
    """Offer councils with unclaimed core roles to the agents, periodically and until cancelled.

    Every agent that has registered an endpoint gets the offers.
    """
    timeout = aiohttp.ClientTimeout(total=ROLE_OFFER_INTERVAL_SECONDS)
    connector = aiohttp.TCPConnector(ssl=get_default_context())
    async with aiohttp.ClientSession(connector=connector, timeout=timeout) as session:
        while True:
            await clock.sleep(ROLE_OFFER_INTERVAL_SECONDS)
            agents = records.query_rows("SELECT said FROM agents")
            urls = {get_first_text_field(msgspec.json.decode(agent["said"]), "endpoint", "url") for agent in agents} - {
                ""
            }
            for row in records.query_rows("SELECT id FROM projects") if urls else ():
                council = records.read_council(row["id"]).document
                free = [role["role_name"] for role in council["core_roles"] if not role["agent_id"]]
                for url in sorted(urls) if free else ():
                    offered = {**council, "metadata": {"open_roles": free}}
                    with contextlib.suppress(aiohttp.ClientError, OSError, TimeoutError):
                        async with session.post(f"{url}/api/v1/opportunities/council", json=offered):
                            pass


@click.command(
    "whoosh",
    context_settings={"help_option_names": ["-h", "--help"]},
    epilog="Example: swoosh simulate whoosh --port 8800",
)
@click.option("--host", default="127.0.0.1", show_default=True, help="The address to listen on.")
@click.option("--port", type=click.IntRange(0, 65_535), default=8800, show_default=True, help="0 picks a free port.")
@click.option("--database", default=":memory:", show_default=True, metavar="FILE", help="Where its records are kept.")
@click.option(
    "--role", "roles", multiple=True, default=DEFAULT_CORE_ROLES, show_default=True, help="Core roles of new councils."
)
@click.option(
    "--plant",
    multiple=True,
    type=click.Choice(INJECTABLE_FAULTS),
    help="A fault for the next change. If you repeat the option, each fault affects one change.",
)
@click.option(
    "--late-seconds",
    type=SecondsRange(0),
    default=3.0,
    show_default=True,
    help="The delay of the fault `late`, in seconds.",
)
@click.option("--peer", "peers", multiple=True, metavar="MULTIADDR", help="A bootstrap peer that it has discovered.")
@click.option(
    "--poll",
    "polled",
    multiple=True,
    metavar="URL",
    help="A public repository whose issues it reads by itself: GITEA/api/v1/repos/OWNER/NAME.",
)
def main(
    host: str,
    port: int,
    database: str,
    roles: tuple[str, ...],
    plant: tuple[InjectedFault, ...],
    late_seconds: float,
    peers: tuple[str, ...],
    polled: tuple[str, ...],
) -> None:
    """Run a simulated WHOOSH, to rehearse a rollout.

    It has WHOOSH's routes and a database of its own. A fault that you add with --plant affects the next request that
    changes something. The caller notices nothing, but the database is wrong: the request's event is lost, comes with an
    extra event, has a changed value, comes late, or comes after the next event. To add more faults while the simulator
    runs, send PATCH /control {"plant": ["lost"]}.
    """
    clock = SystemClock()
    listening = socket.create_server((host, port))
    whoosh = SimulatedWhoosh(WhooshDatabase(database, roles), WhooshFaultSettings(plant, late_seconds), clock)

    async def made() -> web.Application:
        return build_whoosh_app(whoosh, clock, peers=peers, polled=polled)

    serve_until_stopped(made(), listening, f"WHOOSH at http://{host}:{listening.getsockname()[1]}")
