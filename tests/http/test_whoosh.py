"""The requests of WHOOSH's callers, one test per route, and the answers to bad requests."""

import asyncio
import json
import re
from collections.abc import Awaitable, Callable
from typing import Any
from unittest.mock import AsyncMock

import aiohttp
import pytest

from cluster.common import derived_ids
from cluster.common.received_text import sanitize_text
from cluster.http.whoosh import arrival, councils, results
from cluster.http.whoosh.unserved import UNSERVED_ROUTES
from cluster.node.automatic_proposals import AutomaticProposer
from cluster.providers.provider import LeaderTermContext
from cluster.runtime.clock import ManualClock, SystemClock
from cluster.security.node_key import NodeKey
from swoosh import limits
from swoosh.hashing import digest
from swoosh.outcome import Code, Refused
from tests.helpers.node.unreplicated_node import KEYS, UnreplicatedNode
from tests.http.conftest import Caller, Reply, Serve
from tests.http.whoosh_callers import (
    COUNCIL,
    DEV,
    FLEET,
    OPPORTUNITY,
    SERVICE,
    SEVEN,
    WHOOSH,
    bearer,
    claim,
    forming,
    ingest,
    regions,
    register,
    roles_loaded,
    working,
)


@pytest.fixture
def node() -> UnreplicatedNode:
    return UnreplicatedNode(whoosh=WHOOSH, settings={"window_source": "always_open"})


@pytest.fixture
async def ask(node: UnreplicatedNode, serve: Serve) -> Caller:
    return await serve(node)


# --- projects and opportunities ---------------------------------------------------------------------------------------


async def test_an_opportunity_creates_a_missing_project_with_its_roles(node: UnreplicatedNode, ask: Caller) -> None:
    first = await ask.post("/api/v1/opportunities/council", OPPORTUNITY, **bearer(DEV))
    assert first.status == 201
    assert (first.body["council_id"], first.body["status"], first.body["duplicate"]) == (COUNCIL, "forming", False)
    meta = regions(node).meta
    assert (meta.planned_roles, meta.repository) == (("tech-lead",), "https://git.example/atlas")
    assert meta.formation is not None and meta.formation.optional_roles == ("scribe",)
    again = await ask.post("/api/v1/opportunities/council", OPPORTUNITY, **bearer(DEV))
    assert (again.status, again.body["duplicate"], again.body["state_hash"]) == (200, True, first.body["state_hash"])


async def test_a_caller_gets_on_through_a_node_whose_clock_is_fast(node: UnreplicatedNode, ask: Caller) -> None:
    class Fast(SystemClock):
        def wall_us(self) -> int:
            return super().wall_us() + 3_600_000_000

    node.signer.clock = Fast()
    created = await ask.post("/api/v1/opportunities/council", OPPORTUNITY, **bearer(DEV))
    assert (created.status, created.body["duplicate"]) == (201, False)


async def test_an_opportunity_for_an_existing_project_starts_one_election(node: UnreplicatedNode, ask: Caller) -> None:
    await forming(node, ask)
    again = await ask.post("/api/v1/opportunities/council", OPPORTUNITY, **bearer(DEV))
    assert (again.status, again.body["duplicate"], regions(node).council.election) == (200, True, 1)
    other = {**OPPORTUNITY, "core_roles": [{"role_name": "dev", "required": True}]}
    fresh = await ask.post("/api/v1/opportunities/council", other, **bearer(SERVICE))
    # One node in this harness is too few to be an electorate.
    assert (fresh.status, fresh.body["failing_guard"]) == (409, "electorate_valid")


async def test_an_opportunity_takes_no_election_from_people_with_keys(node: UnreplicatedNode, ask: Caller) -> None:
    node.begins("atlas")
    electors = [KEYS[name].principal for name in ("ed", "eli", "eva")]
    node.does("atlas", "COUNCIL_PROFILES_LOADED", {"roles": ["lead"], "electorate": electors, "threshold": 2})
    reply = await ask.post("/api/v1/opportunities/council", {"name": "atlas", "core_roles": ["dev"]}, **bearer(DEV))
    assert reply.status == 409 and "electors of its own" in reply.body["error"]


@pytest.mark.parametrize(
    ("changes", "inputs"),
    [
        ({"core_roles": "tech-lead, dev"}, {"planned_roles": ["tech-lead", "dev"]}),
        ({"core_roles": [{"role_name": "dev"}, {"role_name": "qa", "required": "false"}]}, {"planned_roles": ["dev"]}),
        ({"core_roles": {"role_name": "dev"}}, {"planned_roles": ["dev"]}),
        ({"core_roles": ["dev", "qa"], "optional_roles": "qa"}, {"planned_roles": ["dev"]}),
        ({"formation_deadline": 4_071_294_600}, {"until_ms": 4_071_294_600_000}),
        ({"formation_deadline": 1_801_010_112_000}, {"until_ms": 1_801_010_112_000}),
        ({"formation_deadline": "4071294600000"}, {"until_ms": 4_071_294_600_000}),
        ({"formation_deadline": "Mon, 05 Jan 2099 12:30:00 GMT"}, {"until_ms": 4_071_299_400_000}),
    ],
)
async def test_values_in_other_spellings_are_taken_as_meant(
    node: UnreplicatedNode, changes: dict[str, Any], inputs: dict[str, Any]
) -> None:
    wanted = councils.parse_council_request(
        node.whoosh, node.signer.now_ms, {**OPPORTUNITY, "optional_roles": [], **changes}
    )
    found = {"planned_roles": list(wanted.roles), "until_ms": wanted.formation.until_ms}
    assert inputs.items() <= found.items()


async def test_a_repeat_after_the_deadline_gets_the_first_answer(node: UnreplicatedNode, ask: Caller) -> None:
    clock = ManualClock(node.clock.wall_us())
    soon = {**OPPORTUNITY, "formation_deadline": clock.wall_us() // 1_000_000 + 60}
    first = await ask.post("/api/v1/opportunities/council", soon, **bearer(DEV))
    clock.advance(3_600)
    node.signer.clock = clock
    again = await ask.post("/api/v1/opportunities/council", soon, **bearer(DEV))
    assert (first.status, again.status, again.body["duplicate"]) == (201, 200, True)


async def test_a_new_project_gets_the_given_data_and_the_core_roles(node: UnreplicatedNode, ask: Caller) -> None:
    body = {"name": "Lyra", "description": "Strings\u0000 and \ud800 things", "priority": 1.5}
    made = await ask.post("/api/v1/projects", json.dumps(body).encode(), **bearer(SERVICE))
    assert made.status == 201
    name = made.body["id"]
    assert name.startswith("lyra-")
    held = regions(node, name)
    assert (held.meta.planned_roles, held.meta.brief) == (("tech-lead", "dev"), "Strings and ? things")
    taken = await ask.post("/api/v1/projects", {"id": name, "description": "mine"}, **bearer(DEV))
    assert (taken.status, taken.body["code"]) == (409, "WRONG_PHASE")
    one = await ask.get(f"/api/v1/projects/{name}", **bearer(FLEET))
    assert (one.status, one.body["brief"], one.body["status"]) == (200, "Strings and ? things", "boot")
    every = await ask.get("/api/v1/projects?limit=1", **bearer(FLEET))
    assert (every.body["total"], [row["id"] for row in every.body["projects"]]) == (1, [name])
    assert (await ask.get("/api/v1/projects/nobody", **bearer(FLEET))).status == 404


# --- agents -----------------------------------------------------------------------------------------------------------


async def test_a_registered_agent_is_listed(node: UnreplicatedNode, ask: Caller) -> None:
    first = await register(ask, "chorus-7", multiaddrs=["/ip4/10.0.0.7/tcp/9000"], transport="quic")
    assert (first.status, first.body["agent_id"], first.body["duplicate"]) == (201, "chorus-7", False)
    again = await register(ask, "chorus-7", multiaddrs=["/ip4/10.0.0.7/tcp/9000"], transport="quic")
    assert (again.status, again.body["duplicate"]) == (200, True)
    busy = await ask.post("/api/v1/agents/chorus-7/status", {"status": "busy", "load": 0.9}, **bearer(SEVEN))
    assert (busy.status, busy.body["duplicate"]) == (200, False)
    (seen,) = (await ask.get("/api/v1/agents", **bearer(DEV))).body["agents"]
    assert (seen["agent_id"], seen["status"], seen["capabilities"]) == ("chorus-7", "busy", ["golang"])
    (peer,) = (await ask.get("/api/v1/bootstrap-peers", **bearer(FLEET))).body["bootstrap_peers"]
    assert (peer["transport"], peer["multiaddrs"]) == ("quic", ["/ip4/10.0.0.7/tcp/9000"])
    assert (await ask.get("/api/v1/topology", **bearer(FLEET))).body["nodes"] == [peer]
    told = await ask.get("/api/v1/assignments/chorus-7", **bearer(SEVEN))
    assert (told.status, told.body["assignments"], told.body["bootstrap_peers"]) == (200, [], [peer])
    assert (await ask.get("/api/v1/assignments/nobody", **bearer(SEVEN))).status == 404
    assert (await ask.post("/api/v1/agents/nobody/status", {}, **bearer(FLEET))).status == 404


@pytest.mark.parametrize("later", ["register", "status"])
async def test_overlapping_reports_of_an_agent_both_count(
    node: UnreplicatedNode, ask: Caller, monkeypatch: pytest.MonkeyPatch, later: str
) -> None:
    monkeypatch.setattr(arrival, "SOCKET_AGE_ERROR_US", 60_000_000)  # so both count as sent at the same time
    await register(ask, "chorus-7", endpoint="http://old.example")
    reports: dict[str, Callable[[], Awaitable[Reply]]] = {
        "register": lambda: register(ask, "chorus-7", endpoint="http://new.example"),
        "status": lambda: ask.post("/api/v1/agents/chorus-7/status", {"status": "busy"}, **bearer(SEVEN)),
    }
    report = reports.pop(later)
    submit = node.submit
    (earlier,) = reports.values()

    async def overtaken(*args: Any, **options: Any) -> Any:
        monkeypatch.setattr(node, "submit", submit)
        assert (await earlier()).status == 200
        return await submit(*args, **options)

    monkeypatch.setattr(node, "submit", overtaken)
    assert (await report()).status == 200
    (seen,) = (await ask.get("/api/v1/agents", **bearer(DEV))).body["agents"]
    assert seen["endpoint"] == "http://new.example"


# --- claims -----------------------------------------------------------------------------------------------------------


async def test_an_agent_claims_a_role_and_gets_its_profile(node: UnreplicatedNode, ask: Caller) -> None:
    """It need not have registered: WHOOSH found agents by itself."""
    await forming(node, ask)
    first = await claim(ask, "chorus-7", "tech-lead", SEVEN)
    assert (first.status, first.body["status"], first.body["role_profile"]["display_name"]) == (
        *(201, "accepted", "Tech lead"),
    )
    assert first.body["ucxl_address"] == f"ucxl://chorus-7:tech-lead@{COUNCIL}:council/*^/"
    again = await claim(ask, "chorus-7", "tech-lead")
    assert (again.status, again.body["duplicate"]) == (200, True)
    assert (await claim(ask, "chorus-8", "tech-lead")).status == 409
    assert (await claim(ask, "chorus-8", "cook")).status == 404
    assert (await claim(ask, "chorus-8", "scribe", council="nobody")).status == 404
    assert (await claim(ask, "chorus-8", "scribe")).status == 201
    claims = regions(node).council.claims
    assert {role: held.principal for role, held in claims.items()} == {
        "tech-lead": "whoosh:chorus-7",
        "scribe": "whoosh:chorus-8",
    }
    shown = (await ask.get(f"/api/v1/councils/{COUNCIL}", **bearer(FLEET))).body
    assert [(role["role_name"], role["status"], role["agent_id"]) for role in shown["core_roles"]] == [
        ("tech-lead", "claimed", "chorus-7")
    ]
    assert (shown["status"], shown["optional_roles"][0]["required"]) == ("forming", False)


async def test_a_claim_waits_for_the_roles_of_a_new_council(node: UnreplicatedNode, ask: Caller) -> None:
    await register(ask, "chorus-7")
    await ask.post("/api/v1/opportunities/council", OPPORTUNITY, **bearer(DEV))
    early = asyncio.create_task(claim(ask, "chorus-7", "tech-lead"))
    await asyncio.sleep(0.2)
    assert not early.done()
    roles_loaded(node)
    assert (await early).status == 201


async def test_a_claim_is_refused_if_the_roles_are_not_loaded_in_time(
    node: UnreplicatedNode, ask: Caller, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(councils, "LOAD_SECONDS", 0.1)
    await register(ask, "chorus-7")
    await ask.post("/api/v1/opportunities/council", OPPORTUNITY, **bearer(DEV))
    reply = await claim(ask, "chorus-7", "tech-lead")
    assert (reply.status, reply.body["code"]) == (409, "NOT_LICENSED"), "it says what the project waits for"


# --- tasks and teams --------------------------------------------------------------------------------------------------


async def work(ask: Caller, what: str, task: str, agent: str, **more: Any) -> Reply:
    body = {"agent_id": agent, "progress": 0.5, **more}
    return await ask.post(f"/api/v1/tasks/{COUNCIL}.{task}/{what}", body, **bearer(FLEET))


async def test_tasks_are_listed_claimed_and_completed(node: UnreplicatedNode, ask: Caller) -> None:
    await working(node, ask)
    listed = (await ask.get("/api/v1/tasks?status=open&limit=1", **bearer(FLEET))).body
    assert (listed["total"], [row["id"] for row in listed["tasks"]]) == (2, [f"{COUNCIL}.index.all"])
    first = await work(ask, "claim", "index.all", "chorus-7")
    assert (first.status, first.body["status"], first.body["claimed_by"]) == (200, "claimed", "chorus-7")
    again = await work(ask, "claim", "index.all", "chorus-7")
    assert (again.status, again.body["duplicate"]) == (200, True)
    assert (await work(ask, "claim", "index.all", "chorus-8")).status == 409
    assert (await work(ask, "claim", "survey", "stranger")).body["failing_guard"] == "agent_seated"
    done = await work(ask, "complete", "index.all", "chorus-7", result="all of it", artifacts=["ucxl://a:b@c:d/*^/e"])
    assert (done.status, done.body["evidence"]) == (200, "ucxl://a:b@c:d/*^/e")
    again = await work(ask, "complete", "index.all", "chorus-7", at="later", artifacts=["ucxl://a:b@c:d/*^/e"])
    assert (again.status, again.body["duplicate"]) == (200, True)
    one = (await ask.get(f"/api/v1/tasks/{COUNCIL}.index.all", **bearer(FLEET))).body
    assert (one["status"], one["evidence"]) == ("completed", "ucxl://a:b@c:d/*^/e")
    assert (await ask.get(f"/api/v1/tasks/{COUNCIL}.nothing", **bearer(FLEET))).status == 404
    assert (await work(ask, "claim", "nothing", "chorus-7")).status == 404
    assert (await ask.get("/api/v1/tasks?status=done", **bearer(FLEET))).status == 400
    made = (await ask.get(f"/api/v1/councils/{COUNCIL}/artifacts", **bearer(FLEET))).body["artifacts"]
    assert [(each["kind"], each["task"], each["agent_id"]) for each in made] == [("task", "index.all", "chorus-7")]


async def test_agents_that_look_for_work_see_only_what_they_can_claim(node: UnreplicatedNode, ask: Caller) -> None:
    node.begins("atlas")
    later = {"id": "later", "title": "Read it", "after": ["first"]}
    node.does("atlas", "TASKS_ADDED", {"tasks": [{"id": "first", "title": "Write it"}, later]}, by="proposer")

    async def listed(query: str) -> list[str]:
        return [row["id"] for row in (await ask.get(f"/api/v1/tasks{query}", **bearer(FLEET))).body["tasks"]]

    assert await listed("?status=open") == ["atlas.first"]
    node.does("atlas", "CONTROL_PAUSED", {"reason": "lunch"})
    assert await listed("?status=open") == []
    assert await listed("") == ["atlas.first", "atlas.later"]


async def test_agents_without_keys_on_a_board_with_questions_and_earlier_authors(node, ask):
    node.begins(COUNCIL)
    node.does(COUNCIL, "TASKS_ADDED", {"tasks": [{"id": "first", "title": "Write it"}]})

    async def status():
        return (await ask.get(f"/api/v1/tasks/{COUNCIL}.first", **bearer(FLEET))).body["status"]

    assert (await work(ask, "claim", "first", "chorus-7")).status == 200
    node.does(COUNCIL, "TASK_RETURNED", {"task": "first", "outcome": "question", "reason": "Which format?"})
    assert (await status(), (await work(ask, "claim", "first", "chorus-8")).status) == ("blocked", 409)
    node.does(COUNCIL, "TASK_ANSWERED", {"task": "first", "answer": "TOML."})
    assert await status() == "open"
    assert (await work(ask, "claim", "first", "chorus-8")).status == 200
    assert (await work(ask, "complete", "first", "chorus-8", artifacts=["1" * 40])).status == 200
    refused = await work(ask, "review", "first", "chorus-7", verdict="approve")
    assert (refused.status, refused.body["failing_guard"]) == (409, "judged_by_no_author")
    assert (await work(ask, "review", "first", "chorus-9", verdict="approve")).status == 200
    assert (await status(), regions(node).tasks.entries["first"].state) == ("completed", "ACCEPTED")


async def test_an_id_that_is_too_long_is_refused_without_reading_the_store(
    node: UnreplicatedNode, ask: Caller, monkeypatch: pytest.MonkeyPatch
) -> None:
    looked: list[str] = []
    monkeypatch.setattr("cluster.http.whoosh.reading.find_visible_project", lambda node, named: looked.append(named))
    reply = await ask.get(f"/api/v1/tasks/{'a.' * 4_000}", **bearer(FLEET))
    assert (reply.status, looked) == (404, [])


async def test_the_same_request_can_claim_a_released_task_again(node: UnreplicatedNode, ask: Caller) -> None:
    await working(node, ask)
    first = await work(ask, "claim", "survey", "chorus-7")
    node.does(COUNCIL, "EXECUTION_TASK_RELEASED", {"task": "survey"}, by="operator")
    again = await work(ask, "claim", "survey", "chorus-7")
    assert (first.body["duplicate"], again.body["duplicate"]) == (False, False)
    assert regions(node).execution.tasks["survey"].owner == "whoosh:chorus-7"


async def test_a_team_submits_in_reverb(node: UnreplicatedNode, ask: Caller) -> None:
    await working(node, ask)
    team = (await ask.get(f"/api/v1/teams/{COUNCIL}", **bearer(DEV))).body
    assert (team["status"], team["phase"], team["tasks"]) == ("active", "work", {"total": 2, "completed": 0})
    path = f"/api/v1/teams/{COUNCIL}/submissions"
    body = {"agent_id": "chorus-7", "artifacts": ["sha256-" + "a" * 64]}
    for task in ("survey", "index.all"):
        await work(ask, "claim", task, "chorus-7")
        await work(ask, "complete", task, "chorus-7")
    node.does(COUNCIL, "EXECUTION_REVIEW_OPENED", {}, by="proposer")
    for task in ("survey", "index.all"):
        assert (await work(ask, "review", task, "chorus-7", verdict="approve")).body["failing_guard"] == "not_own_work"
        assert (await work(ask, "review", task, "chorus-8", verdict="maybe")).status == 400
        assert (await work(ask, "review", task, "chorus-8", verdict="approve")).body["duplicate"] is False
        assert (await work(ask, "review", task, "chorus-8", verdict="approve")).body["duplicate"] is True
    node.does(COUNCIL, "EXECUTION_APPROVED", {}, by="proposer")
    wrong = await ask.post(path, {**body, "agent_id": "chorus-9"}, **bearer(FLEET))
    assert (wrong.status, "is not in team" in wrong.body["error"]) == (409, True)
    sent = await ask.post(path, body, **bearer(FLEET))
    assert (sent.status, sent.body["artifacts"]) == (200, ["sha256-" + "a" * 64])
    again = await ask.post(path, body, **bearer(FLEET))
    assert (again.status, again.body["duplicate"]) == (200, True)
    mine = {"headers": {**bearer(FLEET)["headers"], "Idempotency-Key": "handed in"}}
    other = {**body, "artifacts": ["sha256-" + "b" * 64]}
    assert (await ask.post(path, other, **mine)).body["duplicate"] is False
    node.does(COUNCIL, "EXECUTION_NEXT_WINDOW", {}, by="proposer", window_id="w2")
    late = await ask.post(path, other, **mine)
    assert (late.status, late.body["duplicate"]) == (200, True), "its first answer, though the plan is another by now"
    (held, _) = regions(node).execution.submissions
    assert held.submitter == "whoosh:chorus-7"
    assert (await ask.post("/api/v1/teams/nobody/submissions", body, **bearer(FLEET))).status == 404
    assert (await ask.get("/api/v1/teams/nobody", **bearer(FLEET))).status == 404


async def test_activity_streams_the_accepted_transitions(node: UnreplicatedNode, ask: Caller) -> None:
    await forming(node, ask)
    await register(ask, "chorus-7")
    url = f"{ask.base}/api/v1/teams/{COUNCIL}/activity"
    async with ask.session.ws_connect(url, **bearer(FLEET)) as socket:
        assert (await claim(ask, "chorus-7", "tech-lead")).status == 201
        message = json.loads(await socket.receive_str(timeout=10))
        assert (message["transition_name"], message["on_behalf_of"]) == ("COUNCIL_ROLE_CLAIMED", "whoosh:chorus-7")
        await socket.close()
    async with ask.session.ws_connect(url, autoping=False, **bearer(FLEET)) as socket:
        await socket.send_str("ignored")
        await socket.ping(b"there?")
        answer = await socket.receive(timeout=10)
        assert (answer.type, answer.data) == (aiohttp.WSMsgType.PONG, b"there?")
        async with asyncio.timeout(5):
            await socket.close()
        assert socket.close_code == aiohttp.WSCloseCode.OK
    plain = await ask.get(f"/api/v1/teams/{COUNCIL}/activity", **bearer(FLEET))
    assert (plain.status, "WebSocket" in plain.body["error"]) == (400, True)
    with pytest.raises(aiohttp.WSServerHandshakeError, match="404"):
        await ask.session.ws_connect(f"{ask.base}/api/v1/teams/nobody/activity", **bearer(FLEET))


# --- sources and issues -----------------------------------------------------------------------------------------------


async def test_the_same_request_can_start_a_failed_build_again(node: UnreplicatedNode, ask: Caller) -> None:
    await forming(node, ask)
    body = {"project_id": COUNCIL, "sources": ["https://git.example/atlas"]}
    assert (await ingest(ask, body)).body["duplicate"] is False
    assert (await ingest(ask, body)).body["duplicate"] is True
    node.does(COUNCIL, "INGESTION_FAILED", {"reason": "no network"}, by="proposer")
    assert (await ingest(ask, body)).body["duplicate"] is False
    assert (await ingest(ask, {"sources": ["x"]})).status == 404
    assert (await ingest(ask, {"project_id": COUNCIL})).status == 400


async def test_another_issue_adds_its_source_to_those_of_the_project(node: UnreplicatedNode, ask: Caller) -> None:
    await forming(node, ask)

    async def named(*sources: str, **headers: str) -> tuple[int, str, tuple[str, ...]]:
        body = {"project_id": COUNCIL, "sources": list(sources)}
        reply = await ask.post("/api/v1/tasks/ingest", body, headers={**bearer(SERVICE)["headers"], **headers})
        return reply.status, regions(node).ingestion.phase, regions(node).ingestion.source_set

    assert await named("a") == (200, "FETCH", ("a",))
    assert await named("b") == (200, "FETCH", ("a", "b")), "the build begins again with both"
    for _ in range(2):
        assert await named("c", **{"Idempotency-Key": "mine"}) == (200, "FETCH", ("a", "b", "c"))
    content = {"content_hash": digest("content", "all")}
    node.does(COUNCIL, "INGESTION_FETCHED", content, by="proposer")
    node.does(COUNCIL, "INGESTION_VALIDATED", {"outcomes": {"names": "ok"}}, by="proposer")
    node.does(COUNCIL, "INGESTION_INDEXED", content, by="proposer")
    assert await named("b") == (200, "READY", ("a", "b", "c"))
    assert await named("d") == (200, "FETCH", ("a", "b", "c", "d"))
    many = [f"source-{number}" for number in range(limits.SOURCES_MAX)]
    assert await named(*many) == (400, "FETCH", ("a", "b", "c", "d")), "the build goes on"


# --- repeats ----------------------------------------------------------------------------------------------------------


async def test_asking_again_after_a_reelection_is_a_new_request(node: UnreplicatedNode, ask: Caller) -> None:
    await forming(node, ask)
    await register(ask, "chorus-7")
    first = await claim(ask, "chorus-7", "tech-lead")
    node.does(COUNCIL, "COUNCIL_REELECTION_CALLED", {"reason": "anew"}, by="operator")
    assert regions(node).council.claims == {}
    again = await claim(ask, "chorus-7", "tech-lead")
    assert (first.body["duplicate"], again.status, again.body["duplicate"]) == (False, 201, False)


async def test_a_key_sent_by_the_caller_identifies_the_request(node: UnreplicatedNode, ask: Caller) -> None:
    mine = {"headers": {"Authorization": f"Bearer {DEV}", "Idempotency-Key": "steward:mine"}}
    first = await ask.post("/api/v1/projects", {"id": "lyra", "description": "a"}, **mine)
    again = await ask.post("/api/v1/projects", {"id": "lyra", "description": "a", "sent_at": 2.5}, **mine)
    assert (first.status, again.status, again.body["duplicate"]) == (201, 200, True)
    assert first.body["idem_key"].startswith("legacy:")
    for status in (201, 200):  # the second time the project exists, and the same request means another transition
        council = await ask.post("/api/v1/opportunities/council", OPPORTUNITY, **mine)
        assert (council.status, council.body["duplicate"]) == (status, status == 200)
    other = await ask.post("/api/v1/projects", {"id": "lyra", "description": "b"}, **mine)
    assert (other.status, other.body["code"]) == (409, "WRONG_PHASE"), "it was never asked before, and is not so"


async def test_a_key_sent_by_the_caller_is_refused_for_another_operation(node: UnreplicatedNode, ask: Caller) -> None:
    await forming(node, ask)
    await register(ask, "chorus-7")
    mine = {"headers": {"Authorization": f"Bearer {SEVEN}", "Idempotency-Key": "claim-1"}}
    path = f"/api/v1/councils/{COUNCIL}/claims"
    first = await ask.post(path, {"role_name": "tech-lead"}, **mine)
    again = await ask.post(path, {"role_name": "tech-lead", "confidence": 0.5}, **mine)
    other = await ask.post(path, {"role_name": "scribe"}, **mine)
    assert (first.status, again.status, again.body["duplicate"]) == (201, 200, True)
    assert (other.status, other.body["code"]) == (400, "IDEM_KEY_REUSED")
    elsewhere = await ask.post("/api/v1/agents/chorus-7/status", {"status": "busy"}, **mine)
    assert elsewhere.status == 200


async def test_one_request_to_two_nodes_is_applied_once(node: UnreplicatedNode, ask: Caller) -> None:
    """Each node computes a deadline: two nodes asked at once compute two, and only one is stored."""
    body = {key: value for key, value in OPPORTUNITY.items() if key != "formation_deadline"}
    replies = [await ask.post("/api/v1/opportunities/council", body, **bearer(DEV)) for _ in range(10)]
    assert [reply.status for reply in replies] == [201, *[200] * 9]
    assert len({reply.body["state_hash"] for reply in replies}) == 1


# --- what is refused --------------------------------------------------------------------------------------------------


LONG = "x" * 70_000
MANY = [f"r{n}" for n in range(65)]
CLAIMS = f"councils/{COUNCIL}/claims"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("path", "token", "body", "status", "said"),
    [
        ("projects", DEV, {"description": "no name"}, 400, "MALFORMED"),
        ("projects", DEV, [1], 400, "MALFORMED"),
        ("projects", FLEET, {"id": "lyra"}, 403, "NOT_AUTHORISED"),
        ("projects", "nobody", {"id": "lyra"}, 401, "UNSIGNED"),
        ("agents/register", FLEET, {"agent_id": "with space"}, 400, "MALFORMED"),
        ("agents/register", FLEET, {}, 400, "MALFORMED"),
        ("agents/chorus-8/status", SEVEN, {}, 403, "NOT_AUTHORISED"),
        (CLAIMS, FLEET, {"agent_id": "a"}, 400, "MALFORMED"),
        ("tasks/ingest", SERVICE, {"project_id": "nobody", "sources": ["x"]}, 404, "NOT_FOUND"),
        ("tasks/ingest", DEV, {"project_id": "nobody", "sources": ["x"]}, 403, "NOT_AUTHORISED"),
        # what cannot be meant
        *(
            ("opportunities/council", DEV, {**OPPORTUNITY, "formation_deadline": at}, 400, f"formation_deadline: {why}")
            for at, why in (
                ("next Monday", "expected a time such as"),
                (3600, "expected a time such as"),
                ("Mon, 05 Jan 2099 12:30:00 CET", "expected a time such as"),
                ("2020-01-05T12:30:00Z", "2020-01-05T12:30:00.000.00:00 is over"),
            )
        ),
        (
            "opportunities/council",
            DEV,
            {**OPPORTUNITY, "core_roles": [{"title": "dev"}]},
            400,
            "roles with a role_name",
        ),
        # what does not fit
        ("projects", DEV, {"name": "lyra", "description": LONG}, 400, "description: .* 70000 .* 65536 "),
        ("projects", DEV, {"name": "lyra", "repository": LONG}, 400, "repository: .* 512 "),
        ("projects", DEV, {"name": "lyra", "core_roles": MANY}, 400, "core_roles: 65 .* 64 "),
        ("opportunities/council", DEV, {"name": "a", "core_roles": [{"role_name": LONG}]}, 400, "role_name: .* 128 "),
        ("agents/register", FLEET, {"agent_id": "a", "capabilities": MANY}, 400, "capabilities: 65 .* 64 "),
        ("agents/register", FLEET, {"agent_id": "a", "multiaddrs": [LONG]}, 400, "multiaddrs: .* 512 "),
        ("agents/a/status", FLEET, {"status": LONG}, 400, "status: .* 128 "),
        ("tasks/ingest", SERVICE, {"sources": [f"s{n}" for n in range(257)]}, 400, "sources: 257 .* 256 "),
        (
            "teams/lyra/submissions",
            FLEET,
            {"agent_id": "a", "artifacts": list(map(str, range(101)))},
            400,
            "artifacts: 101 .* 100 ",
        ),
    ],
    ids=lambda value: value if isinstance(value, str) and len(value) < 50 else "",
)
async def test_a_bad_request_is_refused_with_the_reason_and_changes_nothing(
    path: str, token: str, body: Any, status: int, said: str, node: UnreplicatedNode, ask: Caller
) -> None:
    before = node.machine.cluster_hash
    reply = await ask.post(f"/api/v1/{path}", body, **bearer(token))
    assert reply.status == status and re.search(said, reply.text), reply.text
    assert node.machine.cluster_hash == before


@pytest.mark.parametrize(
    ("body", "media", "status"),
    [
        (b"{}", "text/plain", 415),
        (b"{", "application/json", 400),
        (b'{"a":' * 40 + b"1" + b"}" * 40, "application/json", 413),
        (b"[" * 100_000, "application/json", 400),
        (b'{"id":"' + b"x" * limits.WHOOSH_BODY_BYTES_MAX + b'"}', "application/json", 413),
        (b'{"id": "lyra", "core_roles": ["dev"], "brief": "One.", "brief": "Two."}', "application/json", 400),
    ],
)
async def test_a_malformed_or_too_large_body_is_refused(body: bytes, media: str, status: int, ask: Caller) -> None:
    headers = {"Authorization": f"Bearer {DEV}", "Content-Type": media}
    assert (await ask.post("/api/v1/projects", body, headers=headers)).status == status


def test_many_combining_marks_on_one_letter_are_cut_before_sorting() -> None:
    """Sorting them takes quadratic time: a name of 80 KB would block a node for twenty seconds."""
    found = sanitize_text("a" + "\u0301" * 100_000 + "\u0316" * 100_000 + "b")
    assert found[0] == "\xe1" or found[0] == "a"
    assert len(found) < 40 and found.endswith("b")


def test_marks_that_removal_or_normalisation_brings_together_are_cut_too() -> None:
    assert len(sanitize_text("a" + "\u0301\x00\u0316" * 1_000)) < 40
    assert len(sanitize_text("\u0f40" + "\u0f73" * 1_000)) < 70


def test_only_the_named_characters_are_removed() -> None:
    unknown_to_python = "\U0003fffd"
    kept = f"a{unknown_to_python}\ue000b \u0600\u0661 \u05d0\u200f \u0e01\u200b\u0e02"
    assert sanitize_text(f"\ufeffx {kept}\x1b\x85\U000e0041\u2066\r\n") == f"x {kept}"
    assert derived_ids.derive_project_id(f"atlas{unknown_to_python}") == "atlas", "ids are as they were"


def test_joiners_stay_where_letters_need_them() -> None:
    word = "می‌خواهم 👩‍💻 HTML‌ها"
    assert sanitize_text(f"{word}\u202e at\u200dlas\u200c") == f"{word} atlas"
    assert derived_ids.derive_project_id("می‌خواهم") == derived_ids.derive_project_id("میخواهم"), "ids are as they were"


# --- long texts -------------------------------------------------------------------------------------------------------


async def test_a_brief_is_kept_and_shown_whole(ask: Caller) -> None:
    brief = "First line\n" + "é" + "x" * (limits.BRIEF_CHARS_MAX - 20) + " THE END"
    sent = {"project_id": "lyra", "description": brief, "core_roles": ["dev"]}
    assert (await ask.post("/api/v1/projects", sent, **bearer(DEV))).status == 201
    for path, name in (
        ("projects/lyra", "brief"),
        ("councils/lyra", "project_brief"),
        ("teams/lyra", "task_description"),
    ):
        assert (await ask.get(f"/api/v1/{path}", **bearer(DEV))).body[name] == brief, path
    listed = await ask.get("/api/v1/projects", **bearer(DEV))
    assert [each["brief"] for each in listed.body["projects"]] == [brief]


def test_results_that_differ_only_at_their_end_are_told_apart() -> None:
    for said in ("result", "artifacts"):
        assert results.choose_result_reference({said: LONG + "1"}) != results.choose_result_reference(
            {said: LONG + "2"}
        )
    assert results.choose_result_reference({"result": "42 maps", "artifacts": []}) == digest("legacy-result", "42 maps")


# --- what is not served -----------------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize(
    ("method", "path"), sorted(UNSERVED_ROUTES), ids=lambda part: part.strip("/").replace("/", "-")
)
async def test_missing_whoosh_routes_name_a_replacement(method: str, path: str, ask: Caller) -> None:
    reply = await ask(method, path, {} if method == "POST" else None)
    assert reply.status == 501
    assert {"error", "reason", "contact"} <= reply.body.keys()


async def test_a_refusal_writes_one_line_to_the_log(ask: Caller, capsys: pytest.CaptureFixture[str]) -> None:
    await ask.post("/api/v1/projects", {"id": "lyra"}, **bearer(FLEET))
    await ask.get("/api/v1/councils/nobody", **bearer(FLEET))
    lines = [line for line in capsys.readouterr().out.splitlines() if "refused" in line]
    assert [("NOT_AUTHORISED" in line, "NOT_FOUND" in line) for line in lines] == [(True, False), (False, True)]


async def test_an_issue_becomes_a_task_while_a_plan_runs(node: UnreplicatedNode, ask: Caller) -> None:
    """New content has to wait then. An issue is none."""
    await working(node, ask)
    before = regions(node).ingestion
    issue = {"number": 12, "title": "Mend the index", "html_url": "https://git.example/i/12"}
    assert (await ingest(ask, {"project_id": COUNCIL, "issue": issue})).status == 200
    assert "issue-12" in regions(node).tasks.entries and regions(node).ingestion == before
    assert (await ingest(ask, {"project_id": COUNCIL, "issue": issue, "sources": ["https://a.example"]})).status == 400


async def test_an_issue_is_a_task_that_agents_without_keys_do(
    node: UnreplicatedNode, ask: Caller, monkeypatch: pytest.MonkeyPatch
) -> None:
    """WHOOSH's callers alone: ingest, list, claim, complete, review."""
    await forming(node, ask)
    issue = {"number": 12, "title": "Mend the index", "body": "It lacks maps.", "html_url": "https://git.example/i/12"}
    taken = await ingest(ask, {"project_id": COUNCIL, "issue": issue})
    task = f"{COUNCIL}.issue-12"
    assert (taken.status, taken.body["task_id"]) == (200, task)
    assert (await ingest(ask, {"project_id": COUNCIL, "issue": issue})).body["duplicate"] is True
    (listed,) = (await ask.get("/api/v1/tasks", **bearer(SERVICE))).body["tasks"]
    assert (listed["id"], listed["status"], listed["description"]) == (task, "open", "It lacks maps.")

    async def say(what: str, agent: str, **more: str) -> tuple[int, str]:
        reply = await ask.post(f"/api/v1/tasks/{task}/{what}", {"agent_id": agent, **more}, **bearer(FLEET))
        return reply.status, reply.body.get("status", "")

    assert await say("claim", "ada") == (200, "claimed")
    leadership = LeaderTermContext(
        1, node.machine, node.clock, NodeKey.from_private_key(KEYS["node"].private), node.submit
    )
    steward = AutomaticProposer(leadership, boots_default=False)
    assert await steward._collect_due_proposals([COUNCIL]) == [], (
        "the claim shows that she is there, though she never registered"
    )
    assert await say("claim", "ada") == (200, "claimed"), "a repeat changes nothing"
    first_came = AsyncMock(return_value=(None, Refused(Code.FACT_REFUSED, ("not newer",))))
    monkeypatch.setattr("cluster.http.whoosh.agents._submit_agent_fact", first_came)
    assert await say("claim", "ada", note="") == (200, "claimed"), "another request said that she is there"
    assert (await say("claim", "bo"))[0] == 409
    assert await say("complete", "ada", evidence="1" * 40) == (200, "completed")
    assert regions(node).tasks.entries["issue-12"].commit == "1" * 40
    assert (await say("review", "ada", verdict="approve"))[0] == 409, "nobody judges their own work"
    assert (await say("review", "bo", verdict="approve", commit="2" * 40))[0] == 409, "this is not what is there now"
    assert (await say("review", "bo", verdict="approve", commit="1" * 7))[0] == 200
    assert regions(node).tasks.entries["issue-12"].state == "ACCEPTED"
