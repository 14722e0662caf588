"""The agent simulator, over real connections to the simulated WHOOSH."""

import asyncio
import socket
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from typing import Any, NamedTuple

import aiohttp
import pytest
from aiohttp import web
from click.testing import CliRunner

from cluster.runtime.clock import SystemClock
from cluster.standins import agent as program
from cluster.standins.agent import (
    DEFAULT_CAPABILITIES,
    AgentTimings,
    CoordinatorClient,
    CoordinatorEndpoint,
    SimulatedChorusAgent,
    hash_fnv1a,
    list_claimable_roles,
    map_url_paths_to_agent_ids,
)
from tests.helpers.standins.whoosh import Fault, Whoosh, hangs_up, is_silent, is_well, says, whoosh

PATIENT_SECONDS = 20.0
QUICK = AgentTimings(patience=PATIENT_SECONDS, pause=0.01, status_every=0.05, poll_every=0.02, work=0.01)
SELDOM = 90.0
CALM = QUICK._replace(status_every=SELDOM, poll_every=SELDOM)
"""The agent registers once and sends no more reports."""


class Hurried(SystemClock):
    """Notes how long it was to sleep, and sleeps a moment; what seldom happens does not."""

    def __init__(self) -> None:
        self.slept: list[float] = []

    async def sleep(self, seconds: float) -> None:
        self.slept.append(seconds)
        await asyncio.sleep(3_600 if seconds == SELDOM else min(seconds, 0.01))

    def pauses(self) -> list[float]:
        """Between one try and the next."""
        return [seconds for seconds in self.slept if seconds != SELDOM]


class Crew(NamedTuple):
    """Running agents, their requests, and a client that asks them."""

    agents: list[SimulatedChorusAgent]
    said: list[str]
    clock: Hurried
    session: aiohttp.ClientSession

    async def ask(self, document: Any, agent: SimulatedChorusAgent | None = None) -> int:
        """Hand over an opportunity, as WHOOSH does."""
        url = f"{(agent or self.agents[0]).endpoint}/api/v1/opportunities/council"
        async with self.session.post(url, json=document) as reply:
            return reply.status


@asynccontextmanager
async def crew(
    there: Whoosh,
    count: int = 1,
    *,
    habits: AgentTimings = CALM,
    skills: Sequence[str] = DEFAULT_CAPABILITIES,
    token: str = "",
) -> AsyncIterator[Crew]:
    """Start this many agents, and wait until they are registered."""
    clock = Hurried()
    said = list[str]()
    listening = socket.create_server(("127.0.0.1", 0))
    url = f"http://127.0.0.1:{listening.getsockname()[1]}"
    agents = {
        base: SimulatedChorusAgent(
            name,
            skills,
            url + base,
            CoordinatorClient(CoordinatorEndpoint(there.url, token), habits, clock),
            said.append,
        )
        for base, name in map_url_paths_to_agent_ids("agent", count).items()
    }
    runner = web.AppRunner(program.build_agents_app(agents), shutdown_timeout=0.01)
    await runner.setup()
    await web.SockSite(runner, listening).start()
    async with aiohttp.ClientSession() as session:
        try:
            await until(lambda: len(there.agents) == count)
            yield Crew(list(agents.values()), said, clock, session)
        finally:
            await runner.cleanup()


async def until(condition: Callable[[], object]) -> None:
    async with asyncio.timeout(PATIENT_SECONDS):
        while not condition():
            await asyncio.sleep(0.005)


@pytest.fixture
async def there() -> AsyncIterator[Whoosh]:
    async with whoosh() as made:
        yield made


# --- answering an opportunity -----------------------------------------------------------------------------------------


@pytest.mark.parametrize(("text", "number"), [("", 0x811C9DC5), ("a", 0xE40C292C), ("foobar", 0xBF9CF968)])
def test_the_hash_is_fnv_1a(text: str, number: int) -> None:
    """The vectors of its authors."""
    assert hash_fnv1a(text) == number


def test_an_agent_prefers_core_roles_that_fit_its_skills() -> None:
    asked = Whoosh().opportunity("ops:infrastructure", "dev:backend,sql", "any", optional=("docs:api", "art:design"))
    found = list_claimable_roles(asked, "a", ("backend", "api"))
    assert {each.role: each.confidence for each in found} == {"dev": 0.5, "any": 1.0, "docs": 1.0}
    assert [each.role for each in found][-1] == "docs"
    asked["metadata"] = {"open_roles": ["any", "ops"]}
    assert [each.role for each in list_claimable_roles(asked, "a", ("backend", "api"))] == ["any"]


@pytest.mark.parametrize("roles", [None, "lead", [7, {}, {"role_name": ""}], {}])
def test_malformed_roles_are_ignored(roles: Any) -> None:
    assert list_claimable_roles({"council_id": "atlas", "core_roles": roles, "metadata": []}, "a", ()) == []


# --- how it is registered ---------------------------------------------------------------------------------------------


async def test_an_agent_registers_and_reports_its_status_regularly(there: Whoosh) -> None:
    async with crew(there, habits=QUICK) as made:
        (agent,) = made.agents
        first = there.heard[0]
        assert (first.method, first.path) == ("POST", "/api/v1/agents/register")
        assert first.document == {
            "agent_id": "agent",
            "agent_name": "agent",
            "name": "agent",
            "capabilities": ["backend", "golang", "api", "coordination"],
            "endpoint": agent.endpoint,
            "status": "idle",
            "load": 0.0,
        }
        await until(lambda: there.count("/api/v1/agents/agent/status") >= 3)
        assert there.count("/api/v1/agents/register") == 1
        async with made.session.get(f"{agent.endpoint}/api/health") as reply:
            assert (reply.status, await reply.json()) == (200, {"status": "ok", "agent_id": "agent"})


async def test_an_agent_unknown_to_the_cluster_registers_again(there: Whoosh) -> None:
    async with crew(there, habits=QUICK):
        there.forget("agents")
        await until(lambda: "agent" in there.agents)
    assert there.count("/api/v1/agents/register") == 2


async def test_an_agent_behaves_like_an_ordinary_http_client(there: Whoosh) -> None:
    """It reuses connections, sends numbers as floats, signs nothing, and sends a token only if it has one."""
    async with crew(there, habits=QUICK):
        await until(lambda: len(there.heard) > 10)
    assert len({each.connection for each in there.heard}) <= 2, "one for what it says, one for what it asks meanwhile"
    assert b'"load": 0.05' in next(each.body for each in there.heard if each.path.endswith("/status"))
    for each in there.heard:
        assert each.headers["User-Agent"] == "Go-http-client/1.1" and "Authorization" not in each.headers
        assert not [name for name in each.headers if name.lower().startswith(("x-", "idem"))]


# --- how it claims a role ---------------------------------------------------------------------------------------------


async def test_an_agent_answers_the_opportunity_at_once_and_claims_later(there: Whoosh) -> None:
    answered = asyncio.Event()

    async def waits(_: web.Request) -> None:
        await answered.wait()

    async with crew(there) as made:
        there.faults = [waits]
        assert await made.ask(there.opportunity("lead:api,sql", "ops:infrastructure")) == 202
        await until(lambda: there.count("/api/v1/councils/atlas/claims"))
        assert there.claims == {} and made.agents[0].seats == {}
        answered.set()
        await until(lambda: made.agents[0].seats)
    assert there.claims == {"lead": "agent"}
    claim = there.heard[-1]
    assert b'"confidence": 0.5' in claim.body
    told = claim.document
    assert (told["agent_id"], told["role_name"], told["capabilities"]) == ("agent", "lead", list(DEFAULT_CAPABILITIES))
    assert told["ucxl_address"] == "ucxl://any:any@atlas:council/*^/"


async def test_an_agent_claims_another_role_if_the_first_is_taken(there: Whoosh) -> None:
    asked = there.opportunity("a", "b", "c", optional=("d",))
    for role in "abc":
        there.change("role", role=role, agent="somebody")
    async with crew(there) as made:
        await made.ask(asked)
        await until(lambda: made.agents[0].seats)
        assert there.claims["d"] == "agent" and there.count("/api/v1/councils/atlas/claims") == 4


async def test_a_member_claims_nothing_more_until_a_new_election(there: Whoosh) -> None:
    path = "/api/v1/councils/atlas/claims"
    async with crew(there) as made:
        (agent,) = made.agents
        await made.ask(there.opportunity("a", "b", election=1, open_roles=["a", "b"]))
        await until(lambda: agent.seats)
        (other,) = {"a", "b"} - {agent.seats["atlas"].role}
        await made.ask(there.opportunity("a", "b", election=1, open_roles=[other]))
        await until(lambda: all(thought.done() for thought in agent._thoughts.values()))
        assert there.count(path) == 1
        there.forget("claims")
        await made.ask(there.opportunity("a", "b", election=2, open_roles=["a", "b"]))
        await until(lambda: any(seat.election == 2 for seat in agent.seats.values()))
        assert there.count(path) == 2
        await made.ask(there.opportunity("a", "b", election=2, open_roles=[agent.seats["atlas"].role]))
        await until(lambda: there.count(path) == 3)


@pytest.mark.parametrize("document", [[], {}, {"core_roles": []}, {"council_id": ""}])
async def test_a_malformed_opportunity_is_refused(there: Whoosh, document: Any) -> None:
    async with crew(there) as made:
        assert await made.ask(document) == 400


# --- missing answers --------------------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "pause"),
    [
        (says(503, Retry_After="7"), 7.0),
        (says(429, Retry_After="9"), 9.0),
        (says(429, Retry_After="3600"), 60.0),
        (says(503, Retry_After="Wed, 21 Oct 2026 07:28:07 GMT", Date="Wed, 21 Oct 2026 07:28:00 GMT"), 7.0),
        (says(502), CALM.pause),
        (says(504), CALM.pause),
        (hangs_up, CALM.pause),
        (is_silent, CALM.pause),
    ],
)
async def test_a_request_without_an_answer_is_repeated_unchanged_after_a_wait(
    there: Whoosh, fault: Fault, pause: float
) -> None:
    patience = 0.3 if fault is is_silent else PATIENT_SECONDS
    async with crew(there, habits=CALM._replace(patience=patience)) as made:
        there.faults = [fault, is_well]
        await made.ask(there.opportunity("lead"))
        await until(lambda: made.agents[0].seats)
        assert made.clock.pauses()[0] == pause
    first, second, *_ = [each for each in there.heard if each.path.endswith("/claims")]
    assert first.body == second.body
    assert there.claims == {"lead": "agent"}


async def test_an_agent_gives_up_after_a_while_and_answers_the_next_opportunity(there: Whoosh) -> None:
    async with crew(there) as made:
        there.faults = [says(503)] * program.REQUEST_ATTEMPTS_MAX
        await made.ask(there.opportunity("lead"))
        await until(lambda: not there.faults and made.said[-1].startswith("agent: claims lead of atlas: 503"))
        pauses = made.clock.pauses()
        assert pauses == sorted(pauses) and len(pauses) == program.REQUEST_ATTEMPTS_MAX
        await made.ask(there.opportunity("lead"))
        await until(lambda: made.agents[0].seats)


@pytest.mark.parametrize("status", [400, 401, 403, 404, 500, 501])
async def test_a_refused_request_is_not_repeated(there: Whoosh, status: int) -> None:
    async with crew(there) as made:
        there.faults = [says(status)]
        await made.ask(there.opportunity("lead", "build"))
        await until(lambda: made.said[-1].startswith("agent: claims"))
        await until(lambda: all(thought.done() for thought in made.agents[0]._thoughts.values()))
    assert there.count("/api/v1/councils/atlas/claims") == 1 and there.claims == {}


# --- how it works -----------------------------------------------------------------------------------------------------


async def test_an_agent_claims_and_completes_open_tasks_one_by_one(there: Whoosh) -> None:
    there.add_tasks("one", "two", "three")
    async with crew(there, habits=QUICK._replace(status_every=SELDOM)) as made:
        await until(lambda: all(task["status"] == "completed" for task in there.tasks.values()))
        await until(lambda: len(made.agents[0].done) == 3)
    assert {task["claimed_by"] for task in there.tasks.values()} == {"agent"}
    done = next(each for each in there.heard if each.path.endswith("/complete"))
    assert set(done.document) == {"agent_id", "result", "artifacts", "confidence", "duration_seconds"}
    assert b'"confidence": 0.93' in done.body and len(done.document["artifacts"]) == 1


async def test_a_task_of_another_agent_is_left_alone(there: Whoosh) -> None:
    there.add_tasks("one", "two")
    # It is still listed as open: it was claimed just now.
    there.records.database.execute("UPDATE tasks SET agent = 'somebody' WHERE id = 'atlas.one'")
    async with crew(there, habits=QUICK) as made:
        await until(lambda: made.agents[0].done == ["atlas.two"])


async def test_a_result_is_sent_until_it_is_accepted(there: Whoosh) -> None:
    there.add_tasks("one")
    there.faults = [is_well, is_well, is_well, *[says(409)] * 3]  # it registers, looks, claims, and completes
    async with crew(there, habits=QUICK._replace(status_every=SELDOM)) as made:
        await until(lambda: made.agents[0].done == ["atlas.one"])
    handed_in = [each.body for each in there.heard if each.path.endswith("/complete")]
    assert len(handed_in) == 4 and len(set(handed_in)) == 1


async def test_a_task_that_no_longer_exists_is_dropped(there: Whoosh) -> None:
    async def forgets(request: web.Request) -> None:
        assert request.path.endswith("atlas.one/complete")
        there.forget("tasks")
        there.add_tasks("two")

    there.add_tasks("one")
    there.faults = [is_well, is_well, is_well, forgets]
    async with crew(there, habits=QUICK._replace(status_every=SELDOM)) as made:
        await until(lambda: made.agents[0].done == ["atlas.two"])


# --- the program ------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("arguments", "fault"),
    [
        (["--listen", "9100"], "expected HOST:PORT, got '9100'"),
        (["--listen", "127.0.0.1:99999"], "expected HOST:PORT"),
        (["--listen", "0.0.0.0:0"], "give a reachable address with --advertise"),
        (["--count", "0"], "--count"),
        ([], "WHOOSH_API_BASE_URL"),
    ],
)
def test_bad_arguments_are_reported(arguments: list[str], fault: str) -> None:
    url = ["--whoosh", "http://127.0.0.1:1"] if arguments else []
    result = CliRunner().invoke(program.main, [*url, *arguments], env={"WHOOSH_API_BASE_URL": ""})
    assert result.exit_code == 2 and fault in result.output
