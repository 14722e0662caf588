"""A node reads the newest state before it answers 401 or 403, and records refusals of proved signers."""

from typing import Any

import pytest

from swoosh.outcome import Code, Unavailable, build_not_admitted_response
from tests.helpers.node.unreplicated_node import KEYS, UnreplicatedNode
from tests.http.batches import signed_batch
from tests.http.conftest import Caller


@pytest.fixture
def reads(node: UnreplicatedNode, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The reads of this node. The first one brings it up to date: the unknown signer was registered on another node."""
    made: list[str] = []

    async def read(consistency: str, deadline: float, *, min_index: int = 0) -> Unavailable | None:
        made.append(consistency)
        if len(made) == 1:
            identity = {"name": "new", "principal": KEYS["stranger"].principal, "roles": ["proposer:*", "provider:*"]}
            node.does("@cluster", "IDENTITY_ADDED", identity, "admin")
        return None

    monkeypatch.setattr(node, "read", read)
    return made


async def test_a_batch_catches_up_once_and_keeps_its_order(
    node: UnreplicatedNode, ask: Caller, reads: list[str]
) -> None:
    stranger = [node.created(name, by="stranger") for name in ("a1", "c3")]
    entitled = node.created("b2")
    lacking = node.created("d4", by="provider")
    reply = await ask.post("/transitions", [stranger[0], entitled, stranger[1], lacking])
    assert [each["status"] for each in reply.body["outcomes"]] == [200, 200, 200, 403]
    assert [each.get("project") for each in reply.body["outcomes"][:3]] == ["a1", "b2", "c3"]
    assert reads == ["linearizable"]


async def test_batches_facts_and_orders_catch_up_too(node: UnreplicatedNode, ask: Caller, reads: list[str]) -> None:
    refused = await ask.post("/admin/snapshot", node.order("snapshot", by="stranger"))
    assert (refused.status, refused.body["code"]) == (403, "NOT_AUTHORISED"), "known by now, and no admin"
    reply = await ask.post("/admin/facts", node.fact("capacity", "default", {"units_free": 7}, by="stranger"))
    assert reply.status == 200
    batch = signed_batch(node, [node.draft("PROJECT_CREATED", "k", by="stranger", project="a1")], by="stranger")
    assert (await ask.post("/transitions", batch)).status == 200
    assert len(reads) == 1


async def test_an_unknown_signer_is_refused_after_one_read(
    node: UnreplicatedNode, ask: Caller, reads: list[str]
) -> None:
    reads.append("as if caught up before")
    reply = await ask.post("/transition", node.created("apollo", by="stranger"))
    assert (reply.status, reply.body["code"]) == (401, "UNKNOWN_SIGNER")
    assert len(reads) == 2


async def test_a_node_that_cannot_catch_up_gives_no_final_refusal(node: UnreplicatedNode, ask: Caller) -> None:
    node.unreadable = build_not_admitted_response(Code.NO_QUORUM, "no majority")
    reply = await ask.post("/transition", node.created("apollo", by="stranger"))
    assert (reply.status, reply.body["code"], reply.body["admitted"]) == (503, "NO_QUORUM", False)
    assert (await ask.post("/transition", node.created("apollo", current_state_hash="0" * 64))).status == 400
    forged = {**node.created("apollo"), "signature": "A" * 86}
    assert (await ask.post("/transition", forged)).status == 401, "no state makes this signature right"


# --- recorded refusals ------------------------------------------------------------------------------------------------


async def noted(ask: Caller, query: str = "") -> list[tuple[Any, Any]]:
    return [(each["code"], each["signer"]) for each in (await ask.get(f"/rejections{query}")).body["rejections"]]


async def test_refusals_of_known_signers_are_recorded(node: UnreplicatedNode, ask: Caller) -> None:
    provider, proposer, agent = (KEYS[name].principal for name in ("provider", "proposer", "agent"))
    for path in ("/transition?dry_run=true", "/transition"):  # a dry run leaves nothing
        assert (await ask.post(path, node.created("a1", by="provider"))).status == 403
    assert (await ask.post("/transition", node.created("a1", idem_key="steward:x"))).status == 400
    assert (await ask.post("/admin/facts", node.fact("tool", "git", {}, by="agent"))).status in (400, 403)
    assert (await ask.post("/admin/snapshot", node.order("snapshot", by="proposer"))).status == 403
    batch = signed_batch(node, [node.draft("PROJECT_CREATED", "k", by="provider", project="a1")], by="provider")
    assert (await ask.post("/transitions", batch)).status == 403
    expected = [("NOT_AUTHORISED", provider), ("NOT_AUTHORISED", proposer), ("IDEM_KEY_RESERVED", proposer)]
    found = await noted(ask)
    assert [note for note in found if note[1] != agent] == [*expected, ("NOT_AUTHORISED", provider)]
    assert await noted(ask, f"?signer={proposer}") == expected[1:]


async def test_refusals_of_unproved_requests_are_not_recorded(node: UnreplicatedNode, ask: Caller) -> None:
    """Otherwise anyone could fill the list under a false name, and remove the entries that an operator needs."""
    unsigned = node.created("apollo")
    del unsigned["signature"]
    for body in (
        unsigned,
        {**node.created("apollo"), "signature": "A" * 86},
        node.created("apollo", by="stranger"),
        {"nonsense": 1},
    ):
        assert (await ask.post("/transition", body)).status in (400, 401)
    assert await noted(ask) == []
