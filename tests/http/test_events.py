"""Who may read events, and what they say about refused credentials."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from cluster.events.event import Event, EventKind
from cluster.events.outages import Period
from cluster.events.reported_outages import read_reported_outages, record_reported_outages
from cluster.http import members
from swoosh.client import Key
from swoosh.client.tokens import create_read_token
from tests.helpers.core.charts import released_chart
from tests.helpers.node.unreplicated_node import CHART, KEYS, UnreplicatedNode


def as_key(node, name):
    key = Key.from_seed(KEYS[name].private.private_bytes_raw())
    return {"Authorization": f"Bearer {create_read_token(key, node.cluster_id)}"}


@pytest.mark.parametrize(("reader", "sees"), [(None, False), ("agent", False), ("operator", True), ("admin", True)])
async def test_only_operators_and_admins_see_a_revoked_key(serve, reader, sees):
    node = UnreplicatedNode(trusted_proxies=("127.0.0.1/32",))
    ask = await serve(node)
    key = KEYS["proposer"].principal
    node.does("@cluster", "IDENTITY_REVOKED", {"principal": key}, "admin")
    for path, body in (("/transition", node.created("a")), ("/transitions", [node.created("b")])):
        await ask.post(path, body, headers={"X-Forwarded-For": "192.0.2.7"})
    body = (await ask.get("/members/events", headers=as_key(node, reader) if reader else {})).body
    found = [(each["code"], each["subject"], each["address"], each["count"]) for each in body["events"]]
    assert found == ([("revoked_key", key, "192.0.2.7", 2)] if sees else [])
    assert body["credentials_hidden"] is not sees


async def test_an_event_never_quotes_an_unknown_token_or_signer(serve):
    node = UnreplicatedNode(read_tokens=("sesame",))
    ask = await serve(node)
    assert (await ask.get("/members/events")).status == 401
    assert (await ask.get("/members/events", headers={"Authorization": "Bearer hunter2"})).status == 401
    await ask.post("/transition", node.created("a") | {"signer": "hunter2"})
    reply = await ask.get("/members/events", headers=as_key(node, "admin"))
    assert sorted((each["code"], each["count"]) for each in reply.body["events"]) == [
        ("invalid_token", 1),
        ("unknown_key", 1),
    ]
    assert "hunter2" not in reply.text


async def test_an_operator_of_one_project_may_not_read_events(serve):
    node = UnreplicatedNode(read_tokens=("sesame",))
    identity = {"name": "sam", "principal": KEYS["stranger"].principal, "roles": ["operator"], "projects": ["a"]}
    node.does("@cluster", "IDENTITY_ADDED", identity, "admin")
    ask = await serve(node)
    assert (await ask.get("/members/events", headers=as_key(node, "stranger"))).status == 403


async def test_the_verdict_is_not_just_healthy_while_a_sink_fails(node, ask):
    node.begins("default")
    node.providers = (SimpleNamespace(name="slurp", problem="it does not answer"),)
    body = (await ask.get("/members")).body
    assert (body["status"], body["verdict"], body["work"]["accepted"]) == ("healthy", "needs_attention", True)
    assert body["summary"].endswith("; there is a problem with slurp")
    assert (await ask.get("/health")).body["problems"] == [{"code": "provider", "node": None, "subject": "slurp"}]


async def test_the_verdict_is_degraded_while_another_member_is(node, ask, monkeypatch):
    node.begins("default")
    own = members.MemberReport("leader", 1, 1, 1)
    other = members.MemberReport("follower", 1, 1, 1, trouble="low disk space", is_degraded=True)
    reports = AsyncMock(return_value={node.config.node_id: own, "n3": other})
    monkeypatch.setattr(members.MemberReportCollector, "fetch_reports", reports)
    body = (await ask.get("/members")).body
    assert (body["status"], body["verdict"]) == ("healthy", "degraded")
    assert body["summary"].startswith("n3: low disk space; ")


async def test_the_verdict_is_not_just_healthy_while_a_node_keeps_restarting(node, ask, monkeypatch):
    node.begins("default")
    monkeypatch.setattr(node.events, "count_recent_crashes", lambda: 3)
    body = (await ask.get("/members")).body
    assert (body["status"], body["verdict"]) == ("healthy", "needs_attention")
    assert body["summary"].endswith("; n1 keeps restarting")


@pytest.mark.parametrize("has_caught_up", [True, False])
async def test_a_node_without_a_majority_names_no_leader_and_keeps_the_outages_it_has_reported(
    node, ask, has_caught_up
):
    now = node.events.now_ms
    node.events.add(Event(kind=EventKind.ELECTION, code="start", node="n2", term=1, text="t", at_ms=now - 900_000))
    for length in (30_000, 41_000):
        outage = Period(now - 500_000, now - 500_000 + length, "all nodes were down")
        record_reported_outages(node.events, [outage], has_all_histories=True)
    record_reported_outages(node.events, [outage._replace(cause="a guess")], has_all_histories=False)
    assert read_reported_outages(node.events) == [outage]
    node.raft.leader = "n2"
    node.raft.down = {"n2", "n3"}
    node.has_caught_up = has_caught_up

    members = (await ask.get("/members")).body
    assert (members["verdict"], members["leader"]) == ("no_leader", None)
    assert members["summary"].endswith("n2 and n3 cannot be reached; start or reconnect the other nodes")
    found = (await ask.get("/members/events")).body
    assert now <= members["no_majority_since_ms"] <= found["no_majority_since_ms"] <= found["now_ms"]
    assert found["summary"].startswith("For the last ") and "1 outage of 41 s" in found["summary"]
    assert [each["code"] for each in found["events"]] == ["start", "outage"]


@pytest.mark.parametrize(("chart", "kept"), [(released_chart(12), 0), (CHART, 1)], ids=["before", "after"])
async def test_an_outage_is_kept_only_after_the_activation(node, ask, chart, kept):
    now = node.events.now_ms
    for term, at_ms, leaderless_ms in ((1, now - 900_000, None), (2, now - 500_000, 41_000)):
        won = {"term": term, "at_ms": at_ms, "leaderless_ms": leaderless_ms}
        node.events.add(Event(kind=EventKind.ELECTION, code="start", node="n1", text="t", **won))
    node.chart = chart
    assert "1 outage of 41 s" in (await ask.get("/members/events")).body["summary"]
    assert len(read_reported_outages(node.events)) == kept


async def test_a_leader_that_cannot_be_reached_is_not_said_to_lead(node, ask):
    node.raft.leader = "n3"
    node.raft.down = {"n3"}
    body = (await ask.get("/members")).body
    assert (body["verdict"], body["leader"], body["no_majority_since_ms"]) == ("no_leader", None, None)
    assert body["summary"] == "Nothing can be written here until a leader is known; n3 cannot be reached"
