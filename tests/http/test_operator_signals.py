"""The refusals and metrics from which operators draw conclusions count what they say."""

import asyncio

import pytest
from prometheus_client.parser import text_string_to_metric_families

from cluster.agents.policy.issue_notes import build_stop_note
from cluster.http import wait_metrics
from cluster.network.node_list import HELPER_USER_AGENT
from swoosh.outcome import Code, Unavailable
from swoosh.status.problem_codes import ProblemCode
from tests.http.event_streams import watching

TRACE = "4bf92f3577b34da6a3ce929d0e0e4736"


@pytest.fixture(autouse=True)
def _refresh_at_every_scrape(monkeypatch):
    monkeypatch.setattr(wait_metrics, "REFRESH_INTERVAL_SECONDS", 0)


async def scrape(ask, name):
    lines = [line for line in (await ask.get("/metrics")).text.splitlines() if line.startswith(name)]
    samples = (each for family in text_string_to_metric_families("\n".join(lines)) for each in family.samples)
    return {",".join(each.labels.values()): each.value for each in samples}


async def test_the_objective_counts_each_proposal_once_and_nothing_else(node, ask):
    await ask.post("/transition", node.created("a"))
    await ask.post("/transitions", [node.created("b"), node.created("a", idem_key="again")])
    lost = node.unreadable = Unavailable(Code.NO_LEADER, False, "no leader is known")
    node.instead = lambda items: [lost]
    assert (await ask.get("/state")).status == 503
    assert (await ask.post("/admin/facts", node.fact("health", "a", {"status": "green"}))).status == 503
    for node.crowded in (None, Unavailable(Code.OVERLOADED, False, "too many")):
        await ask.post("/transition?dry_run=true", node.created("c"))
        await ask.post("/transition", node.created("c"))
    assert await scrape(ask, "swoosh_proposals_total") == {"accepted": 2, "refused": 1, "undecided": 2}


async def test_a_wrong_guess_of_the_hash_is_listed_only_until_its_key_is_accepted(node, ask):
    async def pause(key, **more):
        draft = node.draft("CONTROL_PAUSED", key, "operator", project="atlas", inputs={"reason": "audit"}, **more)
        return (await ask.post("/transition", node.signed(draft))).status

    async def list_keys(query):
        return [each["idem_key"] for each in (await ask.get(f"/rejections?{query}")).body["rejections"]]

    node.begins("atlas")
    for key in ("given-up", "retried"):
        await pause(key, current_state_hash="genesis")
    assert await list_keys("limit=2") == ["retried", "given-up"]
    assert await pause("retried") == 200
    assert await list_keys("limit=1") == await list_keys("everywhere=true") == ["given-up"]
    assert (await scrape(ask, "swoosh_refusals_total"))["STALE_STATE"] == 2


async def test_a_project_waits_only_while_somebody_has_work_and_does_not_do_it(node, ask):
    async def waits_after(transition, inputs, by="operator"):
        node.does("default", transition, inputs, by)
        return await scrape(ask, "swoosh_project_wait_seconds")

    node.begins("default")
    assert await scrape(ask, "swoosh_project_wait_seconds") == {}
    await waits_after("TASKS_ADDED", {"tasks": [{"id": "a", "title": "A"}]})
    await asyncio.sleep(0.05)
    later = await waits_after("TASKS_ADDED", {"tasks": [{"id": "b", "title": "B", "after": ["a"]}]})
    assert later["agents"] >= 0.04, "more work is no progress"
    assert await waits_after("AGENTS_PAUSED", {}) == {}
    assert set(await waits_after("AGENTS_RESUMED", {})) == {"agents"}
    assert await waits_after("TASK_CLAIMED", {"task": "a", "agent": "ada", "lease_ms": 60_000}, "agent") == {}
    work = {"task": "a", "commit": "a" * 40}
    assert set(await waits_after("TASK_DONE", work, "agent")) == {"person"}, "no reviewer is present"
    reviewers = {"kind": "claude", "role": "review", "size": 2, "lease_ms": 60_000}
    assert set(await waits_after("AGENTS_PRESENT", reviewers, "agent")) == {"agents"}
    assert set(await waits_after("TASK_JUDGED", work | {"verdict": "approve"})) == {"helper"}
    node.unready_reasons.append("cut off")
    assert await scrape(ask, "swoosh_project_wait_seconds") == {}


async def test_a_task_that_is_stopped_at_the_forge_waits_for_no_agent_and_raises_no_alert(node, ask):
    node.begins("default")
    node.does("default", "TASKS_ADDED", {"tasks": [{"id": "a", "title": "A"}]})
    for stop, step, parties in ((ProblemCode.ISSUE_CLOSED, "TASK_STEERED", set()), (None, "TASK_CLAIMED", {"agents"})):
        note = build_stop_note(node.machine.project("default").regions.tasks.entries["a"], stop)
        node.does("default", "TASK_STEERED", {"task": "a", "action": "nothing", "by": "gitea:grace", "events": note})
        assert [each["step"] for each in (await ask.get("/health")).body["waiting_for"]] == [step]
        assert set(await scrape(ask, "swoosh_project_wait_seconds")) == parties


async def test_only_a_helpers_stream_counts_as_a_helper(ask):
    async with watching(ask, "?project=*"), watching(ask, "?project=*", **{"User-Agent": HELPER_USER_AGENT}):
        assert await scrape(ask, "swoosh_helpers") == {"": 1}


async def test_the_refusal_of_an_unsigned_proposal_says_how_to_allow_one(node, ask):
    for body in (node.draft("CONTROL_PAUSED", "k"), {"transition": "CONTROL_PAUSED", "signer": "me"}):
        assert "--insecure-signers" in (await ask.post("/transition", body)).body["help"]


async def test_only_a_valid_traceparent_is_passed_on(node, ask):
    headers = {"good": f"00-{TRACE}-{'a' * 16}-01", "zero": f"00-{TRACE}-{'0' * 16}-01", "text": "a&b=c"}
    for project, header in headers.items():
        await ask.post("/transition", node.created(project), headers={"traceparent": header})
    assert [node.trace_parents.find_trace_id(project, 1) for project in headers] == [TRACE, None, None]
