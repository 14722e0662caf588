"""The three outcomes of a proposal, and the retries, stamps and signatures of the SDK."""

import asyncio
import base64
import json
from itertools import pairwise, permutations
from pathlib import Path
from typing import Any

import pytest

from swoosh import principal, signing
from swoosh.client import (
    Accepted,
    Client,
    ClientError,
    Draft,
    FactAccepted,
    Invalid,
    Refused,
    Rejected,
    Unavailable,
    Unknown,
)
from swoosh.client.tasks import Board
from swoosh.client.transport import HttpReply, RequestNotSent, ResponseLost
from swoosh.errors import Malformed
from swoosh.hlc import HLC
from swoosh.proposal import inputs_hash
from tests.helpers.standins.scripted_transport import (
    CLUSTER_ID,
    HEAD,
    HLC_LAST,
    KEY,
    LATER,
    LeapClock,
    Script,
    accepted,
    client,
    refused,
    reply,
    unavailable,
)


async def test_a_proposal_is_complete_and_signed_over_what_was_sent() -> None:
    script = Script([accepted])
    caller = client(script)
    await caller.state()
    outcome = await caller.propose("T", inputs={"a": 1}, project="p", window_id="tidal:5", evidence=["ucxl://x"])
    assert isinstance(outcome, Accepted)
    sent = script.posts[0].document
    assert sent["current_state_hash"] == "genesis"
    assert sent["inputs_hash"] == inputs_hash({"a": 1})
    assert sent["signer"] == KEY.principal
    assert sent["idem_key"].startswith("p:tidal-5:T:")
    assert HLC.parse(sent["hlc"]) > HLC.parse(HLC_LAST), "the clock of the cluster was ahead of ours"
    public = principal.parse_public_key(KEY.principal)
    assert public is not None
    assert signing.is_signature_valid(public, signing.proposal_preimage(sent, CLUSTER_ID), sent["signature"])


async def test_each_proposal_is_stamped_after_the_one_before() -> None:
    script = Script([accepted])
    caller = client(script)
    for _ in range(3):
        await caller.propose("T")
    stamps = [HLC.parse(asked.document["hlc"]) for asked in script.posts]
    assert stamps == sorted(set(stamps))


async def test_a_dead_endpoint_is_skipped_at_once() -> None:
    clock = LeapClock()
    script = Script([RequestNotSent("refused"), accepted])
    outcome = await client(script, clock=clock).propose("T")
    assert isinstance(outcome, Accepted)
    assert [asked.url.split("/")[2] for asked in script.posts] == ["n1", "n2"]
    assert sum(clock.naps) == 0
    assert script.posts[0].body == script.posts[1].body


async def test_behind_a_load_balancer_one_endpoint_is_asked_again() -> None:
    script = Script([ResponseLost("gone"), reply(502), accepted])
    outcome = await client(script, endpoints=1).propose("T")
    assert isinstance(outcome, Accepted)
    assert len({asked.document["idem_key"] for asked in script.posts}) == 1


async def test_a_missing_answer_means_unknown_after_the_time_limit() -> None:
    clock = LeapClock()
    outcome = await client(Script([ResponseLost("timeout")]), budget=5.0, clock=clock).propose("T", idem_key="k")
    assert outcome == Unknown("k", "no response within the time limit: timeout")
    assert clock.now <= 5.0


DOUBTFUL = (ResponseLost("cut"), unavailable("OUTCOME_UNKNOWN", admitted=True), reply(502), reply(503), reply(500))
OUTCOMES = {
    "not sent": ([RequestNotSent("refused")], "NO_LEADER"),
    "not admitted": ([unavailable("CLOCK", admitted=False)], "CLOCK"),
    "no answer": ([ResponseLost("timeout")], None),
    # The first attempt may still reach a leader that sees other facts.
    **{f"in doubt {at}, then refused": ([each, refused("GUARD_REJECTED")], None) for at, each in enumerate(DOUBTFUL)},
    "in doubt, then stale": ([ResponseLost("cut"), refused("STALE_STATE")], "STALE_STATE"),
    "in doubt, then another step has the key": ([ResponseLost("cut"), refused("IDEM_KEY_REUSED")], "IDEM_KEY_REUSED"),
}
"""What a proposal is answered, and the code of its refusal. None: its outcome is unknown."""


@pytest.mark.parametrize(("answers", "code"), OUTCOMES.values(), ids=OUTCOMES)
async def test_a_proposal_is_refused_only_if_it_was_certainly_not_applied(answers: list[Any], code: str | None) -> None:
    outcome = await client(Script(answers), budget=5.0).propose("T")
    assert isinstance(outcome, Refused if code else Unknown)
    assert getattr(outcome, "code", None) == code


async def test_without_an_open_attempt_a_refusal_is_final_and_has_its_reasons() -> None:
    script = Script([refused("GUARD_REJECTED", failing_guard="window_open", help="wait")])
    outcome = await client(script).propose("T", idem_key="k")
    assert isinstance(outcome, Refused)
    assert (outcome.failing_guard, outcome.help, outcome.idem_key) == ("window_open", "wait", "k")
    assert len(script.posts) == 1


@pytest.mark.parametrize("doubtful", [(), (ResponseLost("cut"),)])
async def test_a_client_signs_for_the_cluster_that_was_restored(doubtful: tuple[ResponseLost, ...]) -> None:
    """The same key, so that what is restored is not applied again."""
    script = Script([accepted, *doubtful, refused("BAD_SIGNATURE", 401), accepted])
    caller = client(script)
    await caller.propose("T")
    script.cluster_id = "swoosh-" + "1" * 32
    assert isinstance(await caller.propose("T", idem_key="k"), Accepted)
    last = script.posts[-1].document
    public = principal.parse_public_key(KEY.principal)
    assert public is not None and last["idem_key"] == "k"
    assert signing.is_signature_valid(public, signing.proposal_preimage(last, script.cluster_id), last["signature"])


async def test_a_batch_and_a_fact_follow_a_restored_cluster_too() -> None:
    outcomes = reply(200, outcomes=[json.loads(accepted().body)])
    script = Script([accepted, refused("BAD_SIGNATURE", 401), outcomes])
    caller = client(script)
    await caller.propose("T")
    script.cluster_id = "swoosh-" + "1" * 32
    assert isinstance((await caller.batch([Draft("T")]))[0], Accepted)
    taken = reply(200, kind="capacity", subject="default", digest="sha256-" + "e" * 64, index=9)
    script = Script([accepted, refused("BAD_SIGNATURE", 401), taken])
    caller = client(script)
    await caller.propose("T")
    script.cluster_id = "swoosh-" + "1" * 32
    assert isinstance(await caller.fact("capacity", "default", {"units_free": 1}), FactAccepted)


async def test_a_batch_that_no_node_would_take_is_refused_without_being_sent():
    outcomes = await client(Script([])).batch([Draft("T", {"text": "x" * 100_000})] * 5)
    assert [(each.code, "smaller batches" in each.reasons[0]) for each in outcomes] == [("TOO_LARGE", True)] * 5


async def test_an_empty_batch_has_no_outcomes() -> None:
    assert await client(Script([refused("TOO_LARGE", 413)])).batch([]) == []


async def test_a_client_of_a_named_cluster_follows_no_other() -> None:
    script = Script([refused("BAD_SIGNATURE", 401), accepted], cluster_id="swoosh-" + "1" * 32)
    caller = Client(["http://n1"], key=KEY, cluster_id=CLUSTER_ID, clock=LeapClock(), transport=script)
    assert isinstance(await caller.propose("T"), Refused)
    assert len(script.posts) == 1


async def test_a_stale_proposal_is_repeated_on_the_new_head_if_the_caller_allows_it() -> None:
    script = Script([refused("STALE_STATE"), accepted])
    outcome = await client(script).propose("T", on_stale="resubmit")
    assert isinstance(outcome, Accepted)
    first, second = (asked.document for asked in script.posts)
    assert (first["current_state_hash"], second["current_state_hash"]) == ("genesis", LATER)
    assert first["idem_key"] == second["idem_key"]
    assert first["signature"] != second["signature"]


async def test_callers_that_resubmit_take_turns() -> None:
    script = Script([accepted])
    caller = client(script)
    for on_stale in ("resubmit", "refuse"):
        await caller.propose("T", on_stale=on_stale)
    assert [asked.headers["Prefer"] for asked in script.posts] == ["wait=4, turn", "wait=4"]


async def test_a_step_that_needs_no_state_takes_one_request() -> None:
    script = Script([accepted])
    caller = client(script)
    for _ in range(2):
        await caller.propose("T")
    assert [asked.document["current_state_hash"] for asked in script.posts] == ["genesis", "genesis"]
    assert not any("/state" in asked.url for asked in script.asked)


async def test_a_step_that_needs_the_state_learns_it_once() -> None:
    script = Script([refused("STALE_STATE", part_hash=HEAD), accepted])
    caller = client(script)
    for _ in range(2):
        assert isinstance(await caller.propose("T"), Accepted)
    assert [asked.document["current_state_hash"] for asked in script.posts] == ["genesis", HEAD, LATER]


async def test_a_state_that_the_caller_names_is_not_replaced() -> None:
    script = Script([refused("STALE_STATE", part_hash=LATER), accepted])
    outcome = await client(script).propose("T", decided_on=HEAD)
    assert isinstance(outcome, Refused) and outcome.state_hash == LATER


async def test_an_attempt_in_doubt_is_repeated_unchanged_until_it_is_too_old() -> None:
    script = Script(
        [ResponseLost("cut"), refused("GUARD_REJECTED"), refused("HLC_REGRESSION"), refused("GUARD_REJECTED")]
    )
    outcome = await client(script).propose("T")
    assert isinstance(outcome, Refused)
    first, second, third, last = (asked.body for asked in script.posts)
    assert first == second == third != last


async def test_a_slow_clock_is_corrected_by_a_refusal() -> None:
    ahead = "2030-01-01T00:00:00.000+00:00#3"
    script = Script([refused("HLC_REGRESSION", hlc_last=ahead), accepted])
    assert isinstance(await client(script).propose("T"), Accepted)
    assert script.posts[1].document["hlc"] == "2030-01-01T00:00:00.000+00:00#4"


async def test_the_client_waits_as_long_as_an_overloaded_cluster_asks() -> None:
    clock = LeapClock()
    script = Script([unavailable("OVERLOADED", admitted=False), accepted])
    assert isinstance(await client(script, clock=clock).propose("T"), Accepted)
    assert clock.naps == [3.0]


async def test_a_proposal_for_a_missing_project_is_decided_on_genesis() -> None:
    class Empty(Script):
        def _state(self, asked):  # type: ignore[no-untyped-def]
            return super()._state(asked) if "/health" in asked.url else refused("UNKNOWN_PROJECT", 404)

    script = Empty([accepted])
    assert await client(script).state("p") is None
    await client(script).propose("PROJECT_CREATED", project="p")
    assert script.posts[0].document["current_state_hash"] == "genesis"


async def test_a_dry_run_only_asks_for_the_verdict() -> None:
    script = Script([accepted])
    await client(script).propose("T", dry_run=True)
    assert script.posts[0].url.endswith("/transition?dry_run=true")


async def test_a_dry_run_whose_answer_was_lost_is_asked_once_more() -> None:
    """It cannot have been applied, so the next refusal counts."""
    script = Script([ResponseLost("cut"), refused("GUARD_REJECTED")])
    assert isinstance(await client(script).propose("T", dry_run=True), Refused)
    assert len(script.posts) == 2
    assert isinstance(await client(Script([ResponseLost("cut")])).propose("T", dry_run=True), Unknown)


async def test_a_step_on_a_board_can_be_repeated_under_its_key() -> None:
    script = Script([accepted])
    await Board(client(script), "atlas").claim("parser", agent="ada", seconds=60, idem_key="k")
    assert script.posts[0].document["idem_key"] == "k"


async def test_a_board_tells_of_changes_but_not_of_those_that_do_not_matter() -> None:
    script = Script()
    done, renewed = (["id: 1.1", f'data: {{"transition_name": "TASK_{name}"}}', ""] for name in ("DONE", "RENEWED"))
    script.streams = [[*renewed, *done, *renewed], done]
    changes = Board(client(script), "atlas").changes("TASK_RENEWED")
    await anext(changes)
    await anext(changes)
    assert len(script.asked) == 2, "the second change came with the second stream"


async def test_another_server_is_told_from_a_node(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Script, "_state", lambda *_: reply(200, status="ok"))
    with pytest.raises(ClientError, match="not a response from a SWOOSH node"):
        await client(Script()).propose("T")
    with pytest.raises(ClientError, match="not a response from a SWOOSH node"):
        await anext(client(Script()).wal())


async def test_a_region_without_a_hash_is_refused_in_words() -> None:
    state = await client(Script()).state()
    assert state is not None
    for asked in (["Tasks"], ["Tasks", "Entries", "parser"]):
        with pytest.raises(Invalid, match="has no 'Tasks'"):
            state.hash_of(*asked)


async def test_inputs_without_a_canonical_form_are_not_sent() -> None:
    script = Script([accepted])
    with pytest.raises(Malformed, match=r"inputs\.share"):
        await client(script).propose("T", inputs={"share": 0.5})
    assert not script.posts


@pytest.mark.parametrize(
    "wrong",
    [
        {"inputs": {"sources": ["half an emoji: \ud83d"]}},
        {"inputs": {"sources": [Path("/x")]}},
        {"inputs": {"outcomes": {1: "ok"}}},
        {"inputs": ["x"]},
        {"inputs": "{}"},
        {"evidence": None},
        {"idem_key": ""},
    ],
)
async def test_a_wrong_value_raises_invalid_and_nothing_is_sent(wrong: dict[str, Any]) -> None:
    script = Script([accepted])
    with pytest.raises(Invalid):
        await client(script).propose("T", **wrong)
    with pytest.raises(Invalid):
        await client(script).batch([Draft("T", **wrong)])
    assert not script.posts


async def test_a_path_without_its_slash_is_refused_at_once() -> None:
    with pytest.raises(Invalid, match="begins with /"):
        await client(Script([accepted])).get("state")


async def test_a_key_is_needed_for_proposals_and_not_for_reads() -> None:
    reader = client(Script([accepted]))
    reader._key = None
    assert (await reader.state()) is not None
    with pytest.raises(ValueError, match="without a key"):
        await reader.propose("T")


# --- batches ----------------------------------------------------------------------------------------------------------


async def test_a_batch_is_one_signature_and_a_chain() -> None:
    script = Script([lambda asked: reply(200, outcomes=[_item(each) for each in asked.document["proposals"]])])
    outcomes = await client(script).batch([Draft("A"), Draft("B"), Draft("C", project="other")])
    assert all(isinstance(outcome, Accepted) for outcome in outcomes)
    sent = script.posts[0].document
    assert [each["current_state_hash"] for each in sent["proposals"]] == [HEAD, "@prev", HEAD]
    assert all("signature" not in each for each in sent["proposals"])
    public = principal.parse_public_key(sent["signer"])
    assert public is not None
    assert signing.is_signature_valid(
        public, signing.build_batch_bytes_to_sign(sent["proposals"], CLUSTER_ID), sent["signature"]
    )


async def test_an_undecided_batch_is_repeated_unchanged() -> None:
    undecided = {"status": 503, "success": False, "code": "OUTCOME_UNKNOWN", "error": "unknown", "admitted": True}
    script = Script(
        [
            reply(200, outcomes=[undecided, undecided]),
            lambda asked: reply(200, outcomes=[_item(each, duplicate=True) for each in asked.document["proposals"]]),
        ]
    )
    outcomes = await client(script).batch([Draft("A", idem_key="a"), Draft("B", idem_key="b")])
    assert [isinstance(outcome, Accepted) and outcome.duplicate for outcome in outcomes] == [True, True]
    assert script.posts[0].body == script.posts[1].body


async def test_a_batch_is_answered_item_by_item() -> None:
    def answer(asked):  # type: ignore[no-untyped-def]
        first, second = asked.document["proposals"]
        no = json.loads(refused("STALE_STATE").body) | {"status": 400}
        return reply(200, outcomes=[_item(first), no | {"transition": second["transition"]}])

    done, stale = await client(Script([answer])).batch([Draft("A"), Draft("B")])
    assert isinstance(done, Accepted)
    assert isinstance(stale, Refused)


async def test_a_batch_that_was_not_admitted_is_in_no_doubt() -> None:
    """As in an election. The refusal after it is final, and without one it was still not applied."""
    waits, no = (
        reply(200, outcomes=[json.loads(answer.body) | {"status": answer.status}])
        for answer in (unavailable("NO_LEADER", admitted=False), refused("GUARD_REJECTED"))
    )
    script = Script([waits, no])
    [outcome] = await client(script).batch([Draft("A")])
    assert isinstance(outcome, Refused) and outcome.code == "GUARD_REJECTED" and len(script.posts) == 2
    [outcome] = await client(Script([waits]), budget=5.0).batch([Draft("A")])
    assert isinstance(outcome, Refused) and outcome.code == "NO_LEADER"


async def test_items_after_an_unknown_item_of_a_batch_are_unknown_too() -> None:
    """It is refused only because of the item before it. That one may still be applied, and this one with it."""
    items = [json.loads(refused(code).body) | {"status": 400} for code in ("GUARD_REJECTED", "STALE_STATE")]
    script = Script([ResponseLost("cut"), reply(200, outcomes=items)])
    outcomes = await client(script, budget=5.0).batch([Draft("A"), Draft("B")])
    assert [type(outcome) for outcome in outcomes] == [Unknown, Unknown]


def _item(proposal: dict[str, str], *, duplicate: bool = False) -> dict[str, object]:
    document: dict[str, object] = json.loads(accepted(duplicate=duplicate, idem_key=proposal["idem_key"]).body)
    return {"status": 200, **document}


# --- facts ------------------------------------------------------------------------------------------------------------


async def test_a_fact_is_stamped_and_signed() -> None:
    script = Script([reply(200, success=True, kind="tool", subject="t", digest="sha256-x", index=4)])
    outcome = await client(script).fact("tool", "t", {"reachable": True, "version": "1"}, valid_ms=5_000)
    assert outcome == FactAccepted("tool", "t", "sha256-x", 4)
    sent = script.posts[0].document
    assert sent["expires_at"] - sent["observed_at"] == 5_000
    public = principal.parse_public_key(sent["provider"])
    assert public is not None
    assert signing.is_signature_valid(public, signing.build_fact_bytes_to_sign(sent, CLUSTER_ID), sent["signature"])


async def test_a_fact_with_an_unknown_outcome_is_reported_again_as_a_new_observation() -> None:
    taken = reply(200, success=True, kind="tool", subject="t", digest="sha256-x", index=4)
    script = Script([ResponseLost("cut"), refused("FACT_REFUSED"), taken])
    assert isinstance(await client(script).fact("tool", "t", {"reachable": True, "version": "1"}), FactAccepted)
    first, repeat, anew = (asked.document for asked in script.posts)
    assert first == repeat
    assert (anew["observed_at"], anew["seq"]) > (first["observed_at"], first["seq"])


@pytest.mark.parametrize("later", [unavailable("NO_LEADER", admitted=False), refused("NOT_AUTHORISED", 403)])
async def test_a_fact_that_may_have_been_accepted_is_not_reported_as_refused(later: HttpReply) -> None:
    script = Script([ResponseLost("cut"), refused("FACT_REFUSED"), later])
    assert isinstance(await client(script, budget=5.0).fact("tool", "t", {"reachable": True, "version": "1"}), Unknown)


async def test_a_message_or_order_that_may_have_arrived_is_not_reported_as_refused() -> None:
    with pytest.raises(Unavailable):
        await client(Script([ResponseLost("cut"), refused("GUARD_REJECTED")])).message({"type": "vote"})
    for doubtful in (unavailable("OUTCOME_UNKNOWN", admitted=True), reply(502), reply(504)):
        with pytest.raises(Unavailable):
            await client(Script([doubtful])).order("snapshot", "n1", "http://n1")
    with pytest.raises(Rejected):
        await client(Script([unavailable("NO_LEADER", admitted=False)])).order("snapshot", "n1", "http://n1")


async def test_an_agent_renews_its_fact_before_it_expires() -> None:
    """One answer may go missing between two that arrive in time."""
    clock = LeapClock()
    script = Script([ResponseLost("gone"), reply(200, kind="agent", subject="s", digest="d", index=1)])
    cluster = client(script, clock=clock)

    async def end(seconds: float) -> None:
        if len(script.posts) == 5:
            raise asyncio.CancelledError
        await slept(seconds)

    slept, clock.sleep = clock.sleep, end  # type: ignore[method-assign]
    with pytest.raises(asyncio.CancelledError):
        await cluster.announce("lead-1", capabilities=["build"], valid_ms=60_000)
    said = [asked.document for asked in script.posts]
    assert {(fact["kind"], fact["subject"]) for fact in said} == {("agent", KEY.principal)}
    assert all(fact["body"] == {"name": "lead-1", "capabilities": ["build"], "endpoint": ""} for fact in said)
    told = said[1:]
    assert all(later["observed_at"] < fact["expires_at"] - 20_000 for fact, later in pairwise(told))


async def test_an_agent_without_the_role_to_announce_itself_gets_an_error() -> None:
    with pytest.raises(Rejected, match="NOT_AUTHORISED"):
        await client(Script([refused("NOT_AUTHORISED", 403)])).announce("lead-1")


# --- reads ------------------------------------------------------------------------------------------------------------


async def test_a_refused_read_has_a_reason() -> None:
    class Guarded(Script):
        def _state(self, asked):  # type: ignore[no-untyped-def]
            return refused("UNSIGNED", 401)

    with pytest.raises(Rejected, match="UNSIGNED: because UNSIGNED"):
        await client(Guarded()).state()


async def test_a_read_without_an_answer_raises_unavailable() -> None:
    class Cold(Script):
        def _state(self, asked):  # type: ignore[no-untyped-def]
            return reply(503, status="cold", code="COLD", error="service unavailable: catching up")

    with pytest.raises(Unavailable, match="catching up"):
        await client(Cold(), budget=2.0).health()


async def test_an_answer_of_another_server_is_recognised() -> None:
    outcome = await client(Script([HttpReply(200, {}, b"<html>")])).propose("T")
    assert isinstance(outcome, Unknown) and "not a response from a SWOOSH node" in outcome.reason
    outcome = await client(Script([HttpReply(403, {}, b"Forbidden")])).propose("T")
    assert isinstance(outcome, Refused)
    assert (outcome.code, outcome.reasons) == ("HTTP_403", ("Forbidden",))


async def test_watching_resumes_after_the_last_event() -> None:
    script = Script()
    script.streams = [
        ["id: 5.1", 'data: {"transition": "A"}', "", ": comment", "id: 6.2", 'data: {"transition": "B"}', ""],
        ResponseLost("cut"),
        ["id: 7.3", 'data: {"transition": "C"}', ""],
    ]
    seen = []
    async for event in client(script).watch("p"):
        seen.append((event.id, event.data["transition"]))
        if len(seen) == 3:
            break
    assert seen == [("5.1", "A"), ("6.2", "B"), ("7.3", "C")]
    assert [asked.headers.get("Last-Event-ID") for asked in script.asked] == [None, "6.2", "6.2"]


async def test_the_same_seed_sends_the_same_bytes() -> None:
    async def run() -> list[bytes | None]:
        script = Script(
            [ResponseLost("cut"), unavailable("NO_LEADER", admitted=False), refused("STALE_STATE"), accepted]
        )
        await client(script).propose("T", on_stale="resubmit")
        return [asked.body for asked in script.posts]

    assert await run() == await run()


def test_signatures_are_base64url_without_padding() -> None:
    signature = KEY.sign_vote(CLUSTER_ID, "p", 1, HEAD)
    assert "=" not in signature
    assert len(base64.urlsafe_b64decode(signature + "==")) == 64


async def test_windows_are_returned_as_the_node_reports_them() -> None:
    shut = {"open": False, "window_id": "w-1", "reason": "it is the plan phase", "opens_in_ms": 300}
    script = Script()
    script._state = lambda asked: reply(  # type: ignore[method-assign]
        200, project="atlas", source="tidal", window_id="w-2", active_window_id="w-1", classes={"review": shut}
    )
    found = await client(script).windows("atlas")
    assert (found.window_id, found.active_window_id, found.classes["review"].opens_in_ms) == ("w-2", "w-1", 300)
    assert script.asked[-1].url.endswith("/windows?project=atlas")


async def test_a_refusal_is_reported_in_preference_to_nodes_that_cannot_serve() -> None:
    class ObservedCluster(Script):
        async def request(self, method: str, url: str, **how: Any) -> HttpReply:
            if url.startswith("http://down"):
                raise RequestNotSent(f"{url}: cannot connect")
            code = "DISK_LOW" if url.startswith("http://full") else "COLD"
            return HttpReply(503, {}, json.dumps({"code": code, "error": f"it is {code}", "admitted": False}).encode())

    for endpoints in permutations(["http://full", "http://joining", "http://down"]):
        with pytest.raises(Unavailable, match="it is DISK_LOW"):
            await Client(endpoints, clock=LeapClock(), transport=ObservedCluster([])).get("/state")
