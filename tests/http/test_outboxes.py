"""The leader's outboxes: their state in answers, and the orders of an admin."""

from collections.abc import Sequence
from typing import Any

import pytest

from cluster.network.outbound import OutboundCall, OutboundClient, RemoteSystemBusy, Reply
from cluster.providers.bubble import DecisionRecordSource
from cluster.providers.outbox import DeliveryResult, Outbox, OutgoingRecord
from cluster.raft.driver import Role
from cluster.storage.kv import MemoryKeyValue
from cluster.storage.store import INITIAL_POSITION, Store
from swoosh import genesis
from swoosh.entry import OutboxSkippedItem
from swoosh.machine import Applied, Position
from tests.helpers.common.secrets import nothing_redacted
from tests.helpers.node.unreplicated_node import CHART, UnreplicatedNode
from tests.http.conftest import Caller


class NoSink:
    location = "http://sink.test/records"

    async def deliver_records(self, records: Sequence[OutgoingRecord]) -> DeliveryResult:
        return DeliveryResult()


@pytest.fixture
def outbox(node: UnreplicatedNode) -> Outbox:
    store = Store.create(MemoryKeyValue(), genesis.build_initial_rows(node.genesis, CHART), INITIAL_POSITION, {})
    note = OutboxSkippedItem("bubble", "apollo", 7, "root", "422 too long")
    store.commit_applied_entry(Applied(Position(1, 1, 1), notes=(note,)))
    made = Outbox(DecisionRecordSource(store, nothing_redacted), NoSink(), store)
    node.providers = (made,)
    return made


async def test_the_leader_shows_waiting_and_skipped_records(outbox: Outbox, ask: Caller) -> None:
    body = (await ask.get("/outboxes")).body
    assert (body["node"], body["leader"]) == ("n1", "n1")
    shown = body["outboxes"]["bubble"]
    assert (shown["sink"], shown["backlog"], shown["held"], shown["trouble"]) == (NoSink.location, 0, [], None)
    assert shown["passed_over"] == [
        {"outbox": "bubble", "project": "apollo", "seq": 7, "by": "root", "reason": "422 too long"}
    ]


async def test_followers_do_not_know_the_outboxes(node: UnreplicatedNode, outbox: Outbox, ask: Caller) -> None:
    node.raft.role = Role.FOLLOWER
    node.raft.leader = "n2"
    assert (await ask.get("/outboxes")).body == {"node": "n1", "leader": "n2", "outboxes": None}
    assert (await ask.get("/health")).body["outboxes"] is None
    assert "swoosh_outbox_backlog{" not in (await ask.get("/metrics")).text


async def test_health_and_metrics_show_the_number_of_waiting_records(outbox: Outbox, ask: Caller) -> None:
    numbers = (await ask.get("/health")).body["outboxes"]["bubble"]
    assert set(numbers) == {"backlog", "oldest_s", "delivered", "failed", "refused", "blocked"}
    text = (await ask.get("/metrics")).text
    for sample in (
        'swoosh_outbox_backlog{sink="bubble"}',
        'swoosh_outbox_oldest_seconds{sink="bubble"}',
        'swoosh_outbox_delivered_total{sink="bubble"}',
        'swoosh_outbox_failed_total{sink="bubble"}',
        'swoosh_outbox_held{sink="bubble",why="refused"}',
        'swoosh_outbox_held{sink="bubble",why="blocked"}',
    ):
        assert f"{sample} 0.0" in text, sample


async def test_a_retry_does_not_wait_for_the_end_of_a_pause_that_the_sink_asked_for(
    node: UnreplicatedNode, outbox: Outbox, ask: Caller
) -> None:
    answers = [Reply(503, {"retry-after": "3600"}, b""), Reply(200, {}, b"")]

    async def send(_: OutboundCall, __: float) -> Reply:
        return answers.pop(0)

    node.outbound_rules.set_allowed_addresses(["sink.test:80"])
    node.outbound_rules.closed = lambda project: None
    outbound = OutboundClient(node.outbound_rules, send)
    call = OutboundCall("bubble", "POST", NoSink.location)
    with pytest.raises(RemoteSystemBusy):
        await outbound.send_request(call)
    await ask.post("/admin/outbox-retry", node.order("outbox-retry", to="bubble"))
    assert (await outbound.send_request(call)).status == 200


@pytest.mark.parametrize(
    ("name", "members", "status", "reason"),
    [
        ("outbox-retry", {"to": "bubble"}, 200, ""),
        ("outbox-retry", {"to": "slurp"}, 400, "n1 has no outbox 'slurp'; it has bubble"),
        ("outbox-retry", {}, 400, "has no outbox"),
        ("outbox-retry", {"to": "bubble", "by": "operator"}, 403, "needs the role admin"),
        ("outbox-pass-over", {"to": "bubble/apollo/1", "by": "operator"}, 403, "needs the role admin"),
        ("outbox-pass-over", {"to": "bubble/apollo/1"}, 404, "does not refuse any record of apollo"),
        ("outbox-pass-over", {"to": "bubble/apollo"}, 400, "OUTBOX/PROJECT/SEQ"),
        ("outbox-pass-over", {"to": "bubble/apollo/-1"}, 400, "OUTBOX/PROJECT/SEQ"),
    ],
)
async def test_only_an_admin_can_retry_or_skip_a_record(
    node: UnreplicatedNode, outbox: Outbox, ask: Caller, name: str, members: dict[str, Any], status: int, reason: str
) -> None:
    reply = await ask.post(f"/admin/{name}", node.order(name, **members))
    assert reply.status == status, reply.body
    assert reason in " ".join(reply.body.get("reasons", ()))
