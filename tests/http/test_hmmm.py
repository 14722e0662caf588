"""Messages from a bridge: votes, proposals, and other messages between agents."""

from typing import Any

import pytest

from cluster.providers.hmmm_votes import PROPOSAL_MESSAGE_TYPE
from swoosh.outcome import build_unknown_outcome_response
from swoosh.quorum import SubmittedVote
from tests.helpers.core.electors import asked, cast, message
from tests.helpers.node.unreplicated_node import KEYS, UnreplicatedNode
from tests.http.conftest import Caller


def vote(node: UnreplicatedNode, name: str, **changed: Any) -> SubmittedVote:
    return cast(asked(node.machine), node.machine, KEYS[name].principal, KEYS[name].sign, **changed)


async def test_votes_are_counted_once_and_can_be_read(node: UnreplicatedNode, ask: Caller) -> None:
    node.elect()
    votes = [vote(node, name) for name in ("ed", "eva")]
    replies = [await ask.post("/hmmm/messages", message(each)) for each in (*votes, votes[0])]
    assert [reply.status for reply in replies] == [200, 200, 200]
    assert [(each.body["became"], each.body["votes"], each.body["threshold"]) for each in replies] == [
        *(("counted", 1, 2), ("counted", 2, 2), ("known", 2, 2)),
    ]
    tally = await ask.get("/council/votes?project=default")
    assert tally.status == 200
    assert {each["voter"] for each in tally.body["votes"]} == {KEYS["ed"].principal, KEYS["eva"].principal}
    assert tally.body["electorate"] == sorted(KEYS[name].principal for name in ("ed", "eli", "eva"))
    assert (tally.body["election"], tally.body["threshold"]) == (1, 2)


async def test_the_signature_of_the_vote_counts_and_not_the_sender(node: UnreplicatedNode, ask: Caller) -> None:
    node.elect()
    as_another = message(vote(node, "ed"), **{"from": "12D3KooWsomebody-else", "hop_count": 9})
    assert (await ask.post("/hmmm/messages", as_another)).body["became"] == "counted"
    forged = cast(asked(node.machine), node.machine, KEYS["eva"].principal, KEYS["stranger"].sign)
    reply = await ask.post("/hmmm/messages", message(forged))
    assert (reply.status, reply.body["code"]) == (401, "BAD_SIGNATURE")


async def test_a_proposal_is_answered_as_on_its_own_route(node: UnreplicatedNode, ask: Caller) -> None:
    created = node.created("apollo")
    first = await ask.post("/hmmm/messages", message(created, type=PROPOSAL_MESSAGE_TYPE))
    assert first.status == 200 and first.body["transition"] == "PROJECT_CREATED" and not first.body["duplicate"]
    changed = {**created, "hlc": node.now_hlc(1)}
    unsigned = {name: value for name, value in created.items() if name != "signature"}
    stale = node.signed(node.draft("CONTROL_PAUSED", "p:1", "operator", project="apollo") | {"transition": "NO_SUCH"})
    for sent, status in ((created, 200), (changed, 401), (unsigned, 401), (stale, 400)):
        direct, carried = [
            await ask.post("/transition", sent),
            await ask.post("/hmmm/messages", message(sent, type=PROPOSAL_MESSAGE_TYPE)),
        ]
        assert direct.status == carried.status == status and direct.body == carried.body


@pytest.mark.parametrize(
    "document",
    [
        {
            "type": "hmmm.message",
            "session_id": "s-1",
            "from": {"agent_id": "a-7", "role": "critic"},
            "message": "is the schema wrong?",
            "intent": "question",
            "citations": [{"ucxl.address": "ucxl://a:b@c:d/*^/x", "reason": "seen there"}],
            "timestamp": "2026-01-01T00:00:00Z",
        },
        {"type": "task_claim", "from": "12D3KooWsomebody", "timestamp": 1, "data": {}},
    ],
)
async def test_messages_between_agents_are_answered_as_ignored(
    ask: Caller, node: UnreplicatedNode, document: dict[str, Any]
) -> None:
    before = node.machine.position
    reply = await ask.post("/hmmm/messages", document)
    assert (reply.status, reply.body["became"], reply.body["type"]) == (200, "ignored", document["type"])
    assert "swoosh.vote.v1" in reply.body["reason"]
    assert node.machine.position == before


async def test_without_a_leader_nothing_is_final(node: UnreplicatedNode, ask: Caller) -> None:
    node.elect()
    carried = message(vote(node, "ed"))
    node.unreadable = build_unknown_outcome_response("n2, the leader, did not answer in time")
    replies = [await ask.post("/hmmm/messages", carried), await ask.get("/council/votes")]
    assert [reply.status for reply in replies] == [503, 503]
    assert replies[0].headers["Retry-After"]
    node.unreadable = None
    assert (await ask.post("/hmmm/messages", carried)).body["became"] == "counted"
