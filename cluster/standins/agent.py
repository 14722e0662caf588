"""Implements ``swoosh simulate agent``, which runs simulated agents for trying a cluster without real ones.

They behave like agents of CHORUS. Each runs a small HTTP server that receives opportunities, and an ordinary HTTP
client that registers, claims a role, and then claims and completes tasks. They have no keys and sign nothing, keep
connections open, wait fifteen seconds for a response, resend the same body if none came, and send floats in their JSON.
Their work on a task is only a pause.

They use only the published formats of WHOOSH, and nothing specific to SWOOSH. So any caller written for WHOOSH can do
whatever they can. If the coordinator lists the open roles in ``metadata``, they claim only these.
"""

import asyncio
import json
from collections.abc import AsyncIterator, Callable, Iterable, Mapping, Sequence
from http import HTTPStatus
from typing import Any, NamedTuple
from urllib.parse import quote

import aiohttp
import click
from aiohttp import web

from cluster.common.addresses import format_address
from cluster.common.durations import SecondsRange
from cluster.local_cluster import dev_record
from cluster.runtime.backoff import ExponentialBackoff
from cluster.runtime.clock import Clock, SystemClock
from cluster.standins.serving import open_listening_socket, serve_until_stopped
from swoosh.client.dns import build_dns_resolver
from swoosh.client.retry import parse_retry_after
from swoosh.client.tls import get_default_context
from swoosh.client.transport import build_http_reply

DEFAULT_CAPABILITIES = ("backend", "golang", "api", "coordination")
"""A CHORUS agent has these capabilities by default."""
RETRYABLE_STATUSES = frozenset(
    {
        HTTPStatus.TOO_MANY_REQUESTS,
        HTTPStatus.BAD_GATEWAY,
        HTTPStatus.SERVICE_UNAVAILABLE,
        HTTPStatus.GATEWAY_TIMEOUT,
    }
)
"""Lists the HTTP statuses after which a request is sent again, because they say nothing about the request's outcome."""
REQUEST_ATTEMPTS_MAX = 10
RETRY_PAUSE_MAX_SECONDS = 60.0
COMPLETION_ATTEMPTS_MAX = 20
"""Limits how often an agent submits a task's result.

A refused result is submitted again because the project's time window may not be open yet.
"""
REQUEST_HEADERS = {"User-Agent": "Go-http-client/1.1", "Content-Type": "application/json", "Accept": "application/json"}

POSITIVE_SECONDS_TYPE = SecondsRange(0, min_open=True)

MessagePrinter = Callable[[str], None]


class AgentTimings(NamedTuple):
    """Holds the timings of a simulated agent, in seconds.

    Attributes:
        patience: The agent waits this long for a response.
        pause: This is the first pause after a request without a response.
        status_every: This is the interval between status reports.
        poll_every: This is the interval between searches for tasks.
        work: A task takes this long.
    """

    patience: float = 15.0
    pause: float = 1.0
    status_every: float = 30.0
    poll_every: float = 15.0
    work: float = 2.0


class CoordinatorEndpoint(NamedTuple):
    """Holds the URL of the coordinator (WHOOSH or a SWOOSH node), and the bearer token if the coordinator needs one."""

    url: str
    token: str = ""


class CoordinatorResponse(NamedTuple):
    """Holds a response's status and the JSON object in its body. The object is empty if the body has none."""

    status: int
    document: Mapping[str, Any]

    @property
    def is_success(self) -> bool:
        return 200 <= self.status < 300


def hash_fnv1a(text: str) -> int:
    """Return the 32-bit FNV-1a hash of a text, which is the same in every run."""
    number = 0x811C9DC5
    for byte in text.encode():
        number = (number ^ byte) * 0x01000193 % 2**32
    return number


def compute_skill_coverage(skills: Sequence[str], capabilities: Iterable[str]) -> float:
    """Return the fraction of a role's required ``skills`` that are among an agent's ``capabilities``.

    Return 1 if the role requires no skills.
    """
    return len(set(skills).intersection(capabilities)) / len(set(skills)) if skills else 1.0


class ClaimableRole(NamedTuple):
    """Names a council role that a simulated agent could claim, and the agent's confidence (0 to 1) that it can fill
    the role.
    """

    role: str
    confidence: float


def list_claimable_roles(
    opportunity: Mapping[str, Any], agent_id: str, capabilities: Sequence[str]
) -> list[ClaimableRole]:
    """Return the council roles that the agent can claim, in the order in which it tries them.

    ``opportunity`` advertises the roles. The agent can claim a role if it has at least one of the role's required
    skills. Core roles come before optional roles. Each of these two lists is rotated by a hash of ``agent_id``, so that
    many agents spread over the roles.
    """
    still_open = _get_opportunity_metadata(opportunity).get("open_roles")
    found: list[ClaimableRole] = []
    for kind in ("core_roles", "optional_roles"):
        roles = [role for role in opportunity.get(kind) or () if isinstance(role, dict) and role.get("role_name")]
        able = [
            ClaimableRole(role["role_name"], compute_skill_coverage(role.get("required_skills") or (), capabilities))
            for role in roles
            if still_open is None or role["role_name"] in still_open
        ]
        found += rotate_items([offer for offer in able if offer.confidence], hash_fnv1a(agent_id))
    return found


def _get_opportunity_metadata(opportunity: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the ``metadata`` object of a council opportunity, or an empty mapping if there is none.

    Every field of the metadata is optional.
    """
    found = opportunity.get("metadata")
    return found if isinstance(found, dict) else {}


def rotate_items(items: Sequence[Any], by: int) -> list[Any]:
    """Return the same items in the same cyclic order, beginning at position ``by``."""
    first = by % len(items) if items else 0
    return [*items[first:], *items[:first]]


# --- the client -------------------------------------------------------------------------------------------------------


class CoordinatorClient:
    """Sends an agent's requests to its coordinator."""

    def __init__(self, coordinator: CoordinatorEndpoint, habits: AgentTimings, clock: Clock) -> None:
        """Create the client. This needs a running event loop."""
        self.habits = habits
        self.clock = clock
        self._url = coordinator.url.rstrip("/")
        bearer = {"Authorization": f"Bearer {coordinator.token}"} if coordinator.token else {}
        timeout = aiohttp.ClientTimeout(total=habits.patience)
        connector = aiohttp.TCPConnector(ssl=get_default_context(), resolver=build_dns_resolver())
        self._session = aiohttp.ClientSession(connector=connector, headers=REQUEST_HEADERS | bearer, timeout=timeout)

    async def post(self, path: str, document: Mapping[str, Any]) -> CoordinatorResponse | None:
        """Send a POST with retries, each with the same body. Return None if no response came."""
        return await self._send_with_retries("POST", path, json.dumps(document).encode())

    async def get(self, path: str) -> CoordinatorResponse | None:
        """Send a GET with retries. Return None if no response came."""
        return await self._send_with_retries("GET", path, None)

    async def _send_with_retries(self, method: str, path: str, body: bytes | None) -> CoordinatorResponse | None:
        """Send a request, and retry it if there is no response or the server is busy. Return None if no response
        came.
        """
        answer = None
        pauses = ExponentialBackoff(self.habits.pause, RETRY_PAUSE_MAX_SECONDS)
        for _ in range(REQUEST_ATTEMPTS_MAX):
            wait = pauses.advance_and_get_pause_seconds()
            try:
                async with self._session.request(method, self._url + path, data=body) as reply:
                    answer = CoordinatorResponse(reply.status, _parse_json_object(await reply.read()))
                    if reply.status not in RETRYABLE_STATUSES:
                        return answer
                    wait = min(RETRY_PAUSE_MAX_SECONDS, parse_retry_after(build_http_reply(reply, b"")) or wait)
            except aiohttp.ClientError, OSError, TimeoutError:
                pass  # it may have arrived, so the same request is repeated
            await self.clock.sleep(wait)
        return answer

    async def close(self) -> None:
        """Close all connections."""
        await self._session.close()


def _parse_json_object(body: bytes) -> Mapping[str, Any]:
    try:
        found = json.loads(body)
    except ValueError:
        return {}
    return found if isinstance(found, dict) else {}


# --- the agent --------------------------------------------------------------------------------------------------------


class ClaimedRole(NamedTuple):
    """Names a council role that a simulated agent has claimed, and the number of the election in which it did so.

    ``election`` is None if the number is unknown.
    """

    role: str
    election: int | None


class SimulatedChorusAgent:
    """Simulates one CHORUS agent, which registers, claims roles and completes tasks."""

    def __init__(
        self, agent_id: str, capabilities: Sequence[str], endpoint: str, client: CoordinatorClient, say: MessagePrinter
    ) -> None:
        """Create the agent. ``endpoint`` is the address of its server, and ``say`` receives messages about its
        actions.
        """
        self.id = agent_id
        self.capabilities = tuple(capabilities)
        self.endpoint = endpoint
        self._client = client
        self._habits = client.habits
        self._clock = client.clock
        self._say = say
        self.seats: dict[str, ClaimedRole] = {}
        """By council."""
        self.done: list[str] = []
        """The ids of completed tasks."""
        self._task = ""
        self._thoughts: dict[str, asyncio.Task[None]] = {}

    async def run(self) -> None:
        """Stay registered and look for work, until cancelled."""
        try:
            await asyncio.gather(self._keep_registered(), self._poll_for_tasks())
        finally:
            for thought in self._thoughts.values():
                thought.cancel()
            await self._client.close()

    async def _keep_registered(self) -> None:
        is_known = False
        while True:
            answer = await (self._report_status() if is_known else self._register())
            was_forgotten = is_known and answer is not None and answer.status == HTTPStatus.NOT_FOUND
            is_known = not was_forgotten and (is_known or (answer is not None and answer.is_success))
            soon = was_forgotten or answer is None
            await self._clock.sleep(self._habits.pause if soon else self._habits.status_every)

    async def _register(self) -> CoordinatorResponse | None:
        body = {
            **self._build_identity_fields(),
            "name": self.id,
            "endpoint": self.endpoint,
            "status": "idle",
            "load": 0.0,
        }
        answer = await self._client.post("/api/v1/agents/register", body)
        self._say(f"{self.id}: registers: {_describe_response(answer)}")
        return answer

    async def _report_status(self) -> CoordinatorResponse | None:
        body = {"agent_id": self.id, "status": "busy" if self._task else "idle", "load": 0.75 if self._task else 0.05}
        return await self._client.post(f"/api/v1/agents/{quote(self.id, safe='')}/status", body)

    def _build_identity_fields(self) -> dict[str, Any]:
        return {"agent_id": self.id, "agent_name": self.id, "capabilities": list(self.capabilities)}

    # --- roles --------------------------------------------------------------------------------------------------------

    def start_claiming_role(self, opportunity: Mapping[str, Any]) -> None:
        """Start claiming a role in the council that ``opportunity`` advertises.

        The claim runs in the background, so the caller need not wait. Do nothing if a claim for that council is already
        running.
        """
        council = str(opportunity.get("council_id") or "")
        thinking = self._thoughts.get(council)
        if council and (thinking is None or thinking.done()):
            self._thoughts[council] = asyncio.ensure_future(self._claim_council_role(council, opportunity))

    async def _claim_council_role(self, council: str, opportunity: Mapping[str, Any]) -> None:
        metadata = _get_opportunity_metadata(opportunity)
        election = metadata.get("election")
        current_role = self.seats.get(council)
        if (
            current_role is not None
            and current_role.election == election
            and current_role.role not in metadata.get("open_roles", ())
        ):
            return
        self.seats.pop(council, None)
        for offer in list_claimable_roles(opportunity, self.id, self.capabilities):
            body = {
                **self._build_identity_fields(),
                "role_name": offer.role,
                "confidence": round(offer.confidence, 3),
                "reasoning": f"{offer.confidence:.0%} of what it asks for",
                "endpoint": self.endpoint,
                "ucxl_address": opportunity.get("ucxl_address"),
            }
            answer = await self._client.post(f"/api/v1/councils/{quote(council, safe='')}/claims", body)
            self._say(f"{self.id}: claims {offer.role} of {council}: {_describe_response(answer)}")
            if answer is not None and answer.is_success:
                self.seats[council] = ClaimedRole(offer.role, election)
                return
            if answer is None or answer.status != HTTPStatus.CONFLICT:
                return  # the coordinator asks again while a role is open

    # --- tasks --------------------------------------------------------------------------------------------------------

    async def _poll_for_tasks(self) -> None:
        while True:
            await self._clock.sleep(self._habits.poll_every)
            answer = await self._client.get("/api/v1/tasks?status=open")
            tasks = answer.document.get("tasks") if answer is not None and answer.is_success else None
            listed = [str(task["id"]) for task in tasks or () if isinstance(task, dict) and task.get("id")]
            for task in rotate_items(listed, hash_fnv1a(self.id)):
                if await self._claim_task(task):
                    await self._complete_task(task)
                    break

    async def _claim_task(self, task: str) -> bool:
        answer = await self._client.post(
            _build_task_url_path(task, "claim"), {**self._build_identity_fields(), "confidence": 0.87}
        )
        self._say(f"{self.id}: claims task {task}: {_describe_response(answer)}")
        return answer is not None and answer.is_success

    async def _complete_task(self, task: str) -> None:
        self._task = task
        await self._clock.sleep(self._habits.work)
        body = {
            "agent_id": self.id,
            "result": f"{self.id} did {task}",
            "artifacts": [f"ucxl://{self.id}:any@any:any/*^/{hash_fnv1a(task):08x}"],
            "confidence": 0.93,
            "duration_seconds": float(self._habits.work),
        }
        for _ in range(COMPLETION_ATTEMPTS_MAX):
            answer = await self._client.post(_build_task_url_path(task, "complete"), body)
            self._say(f"{self.id}: completes task {task}: {_describe_response(answer)}")
            if answer is not None and answer.is_success:
                self.done.append(task)
            if answer is not None and (answer.is_success or answer.status == HTTPStatus.NOT_FOUND):
                break
            await self._clock.sleep(self._habits.poll_every)
        self._task = ""


def _build_task_url_path(task: str, what: str) -> str:
    return f"/api/v1/tasks/{quote(task, safe='')}/{what}"


def _describe_response(answer: CoordinatorResponse | None) -> str:
    if answer is None:
        return "no answer"
    error_text = "" if answer.is_success else str(answer.document.get("error", ""))[:120]
    return f"{answer.status} {error_text}".strip()


# --- the server -------------------------------------------------------------------------------------------------------


def build_agents_app(agents: Mapping[str, SimulatedChorusAgent]) -> web.Application:
    """Build the agents' HTTP application, with a base path for each agent.

    The agents run as long as the application does.
    """
    app = web.Application()
    for base, agent in agents.items():
        _add_agent_routes(app, base, agent)

    async def living(_: web.Application) -> AsyncIterator[None]:
        lives = [asyncio.ensure_future(agent.run()) for agent in agents.values()]
        yield
        for life in lives:
            life.cancel()
        for ended in await asyncio.gather(*lives, return_exceptions=True):
            if isinstance(ended, Exception):
                raise ended

    app.cleanup_ctx.append(living)
    return app


def _add_agent_routes(app: web.Application, base: str, agent: SimulatedChorusAgent) -> None:
    async def post_opportunity(request: web.Request) -> web.Response:
        opportunity = _parse_json_object(await request.read())
        if not opportunity.get("council_id"):
            return web.json_response({"error": "an opportunity names its council_id"}, status=400)
        agent.start_claiming_role(opportunity)
        return web.json_response({"status": "received", "agent_id": agent.id}, status=202)

    async def get_health(_: web.Request) -> web.Response:
        return web.json_response({"status": "ok", "agent_id": agent.id})

    app.router.add_post(f"{base}/api/v1/opportunities/council", post_opportunity)
    app.router.add_get(f"{base}/api/health", get_health)


def map_url_paths_to_agent_ids(agent_id: str, count: int) -> dict[str, str]:
    """Return the ids of ``count`` simulated agents, keyed by each agent's base URL path.

    A single agent is served at the root, and each of several agents is served under its own path.
    """
    if count == 1:
        return {"": agent_id}
    return {f"/agents/{agent_id}-{number}": f"{agent_id}-{number}" for number in range(1, count + 1)}


@click.command(
    context_settings={"help_option_names": ["-h", "--help"]},
    epilog="Example: swoosh simulate agent --count 3",
)
@click.option(
    "--whoosh",
    envvar="WHOOSH_API_BASE_URL",
    show_envvar=True,
    metavar="URL",
    help="The base URL of the coordinator: WHOOSH, or a SWOOSH node. Default: the running `swoosh dev`.",
)
@click.option("--token", envvar="WHOOSH_API_TOKEN", default="", show_envvar=True, help="Bearer token.")
@click.option("--id", "agent_id", default="agent", show_default=True, help="With --count, the prefix of each id.")
@click.option("--count", type=click.IntRange(1, 1_000), default=1, show_default=True, help="Number of agents.")
@click.option(
    "--listen",
    default="127.0.0.1:9100",
    show_default=True,
    metavar="HOST:PORT",
    help="Where the agents listen. Port 0 picks a free port.",
)
@click.option("--advertise", default="", metavar="URL", help="The address for the nodes, if it differs from --listen.")
@click.option(
    "--capabilities",
    multiple=True,
    metavar="A,B",
    help="What an agent can do. If repeated, the agents get the given lists in turn.",
)
@click.option(
    "--status-every",
    type=POSITIVE_SECONDS_TYPE,
    default=AgentTimings().status_every,
    show_default=True,
    help="Seconds between status reports.",
)
@click.option(
    "--poll-every",
    type=POSITIVE_SECONDS_TYPE,
    default=AgentTimings().poll_every,
    show_default=True,
    help="Seconds between searches for tasks.",
)
@click.option(
    "--work", type=POSITIVE_SECONDS_TYPE, default=AgentTimings().work, show_default=True, help="Duration of a task."
)
def main(
    whoosh: str | None,
    token: str,
    agent_id: str,
    count: int,
    listen: str,
    advertise: str,
    capabilities: tuple[str, ...],
    status_every: float,
    poll_every: float,
    work: float,
) -> None:
    """Run simulated agents that use WHOOSH's API.

    They register with the coordinator, claim council roles, and do tasks. Times are in seconds. The nodes need
    permission to connect to the agents: [whoosh] agents = ["127.0.0.1:9100"]. The nodes of `swoosh dev` already have
    that permission.
    """
    coordinator = CoordinatorEndpoint(whoosh or _find_dev_endpoint(), token)
    host, port = _parse_listen_address(listen, reachable=not advertise)
    listening = open_listening_socket(host, port)
    seen_at = format_address((host, listening.getsockname()[1]))
    base_url = advertise.rstrip("/") or f"http://{seen_at}"
    habits = AgentTimings(status_every=status_every, poll_every=poll_every, work=work)
    skills = [tuple(filter(None, each.split(","))) for each in capabilities] or [DEFAULT_CAPABILITIES]

    async def made() -> web.Application:
        agents = {}
        for number, (base, name) in enumerate(map_url_paths_to_agent_ids(agent_id, count).items()):
            client = CoordinatorClient(coordinator, habits, SystemClock())
            agents[base] = SimulatedChorusAgent(name, skills[number % len(skills)], base_url + base, client, click.echo)
        return build_agents_app(agents)

    serve_until_stopped(made(), listening, f"{count} at {base_url}")


def _find_dev_endpoint() -> str:
    if (dev := dev_record.find_running_dev_cluster()) is None:
        raise click.UsageError("name the coordinator with --whoosh or WHOOSH_API_BASE_URL, or start `swoosh dev`")
    return dev.endpoints[0]


def _parse_listen_address(text: str, *, reachable: bool) -> tuple[str, int]:
    host, _, port = text.rpartition(":")
    bare = host.strip("[]")
    if not (bare and port.isdecimal() and int(port) < 65_536):
        raise click.BadParameter(f"expected HOST:PORT, got {text!r}", param_hint="--listen")
    if reachable and bare in ("0.0.0.0", "::"):
        raise click.BadParameter(
            f"nodes cannot connect to {bare}; give a reachable address with --advertise", param_hint="--listen"
        )
    return bare, int(port)
