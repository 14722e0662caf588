"""Proposals over HTTP: the brief's contract, v1.0.0's fields, and the answer to each kind of bad input."""

import json
from typing import Any

import pytest

from cluster.http import responses
from swoosh import canonical, limits
from swoosh.outcome import Answer, Code, Refused
from tests.helpers.node.unreplicated_node import UnreplicatedNode
from tests.http.batches import signed_batch
from tests.http.conftest import Caller


async def test_an_accepted_proposal_is_answered_with_its_record(node: UnreplicatedNode, ask: Caller) -> None:
    reply = await ask.post("/transition", node.created("apollo"))
    assert reply.status == 200
    assert reply.body["success"] is True and reply.body["duplicate"] is False
    assert reply.body["transition"] == "PROJECT_CREATED" and reply.body["project"] == "apollo"
    assert reply.body["state_hash"] == reply.body["state_post_hash"] == node.head("apollo")
    assert [outcome["name"] for outcome in reply.body["guard_outcomes"]] == ["authorised"]
    assert reply.headers["X-Swoosh-Node"] == "n1" and reply.headers["X-Swoosh-Leader"] == "n1"
    assert reply.headers["X-Swoosh-State-Hash"] == node.head("apollo")
    assert reply.headers["X-Swoosh-Index"] == str(reply.body["index"])


async def test_prefer_respond_async_gives_202_with_the_verdict_and_its_address(
    node: UnreplicatedNode, ask: Caller
) -> None:
    proposal = node.created("apollo", idem_key="goal:1:create/x:7")
    reply = await ask.post("/transition", proposal, headers={"Prefer": "respond-async, wait=5"})
    assert reply.status == 202
    assert reply.headers["Location"] == "/transitions/goal%3A1%3Acreate%2Fx%3A7?project=apollo"
    kept = await ask.get(reply.headers["Location"])
    assert kept.status == 200 and kept.body["duplicate"] is True
    assert kept.body["record_hash"] == reply.body["record_hash"]
    assert kept.body["guard_outcomes"] == reply.body["guard_outcomes"]


async def test_a_repeat_is_a_duplicate_and_another_operation_with_the_key_is_refused(
    node: UnreplicatedNode, ask: Caller
) -> None:
    proposal = node.created("apollo", idem_key="once")
    first = await ask.post("/transition", proposal)
    again = await ask.post("/transition", proposal)
    assert again.status == 200 and again.body["duplicate"] is True
    assert again.body["record_hash"] == first.body["record_hash"]
    other = node.signed(node.draft("INGESTION_SOURCES_RESOLVED", "once", project="apollo", inputs={"sources": []}))
    refused = await ask.post("/transition", other)
    assert (refused.status, refused.body["code"]) == (400, "IDEM_KEY_REUSED")
    assert refused.body["record"]["record_hash"] == first.body["record_hash"]


async def test_a_refusal_names_guard_reasons_and_head(node: UnreplicatedNode, ask: Caller) -> None:
    await ask.post("/transition", node.created("apollo"))
    wrong = {"chart_hash": "sha256-" + "0" * 64}
    reply = await ask.post("/transition", node.signed(node.draft("CONFIG_OK", "c", project="apollo", inputs=wrong)))
    assert (reply.status, reply.body["success"], reply.body["code"]) == (400, False, "GUARD_REJECTED"), reply.text
    assert reply.body["error"].startswith("guard rejected transition: ")
    assert reply.body["failing_guard"] == "chart_matches" and reply.body["reasons"]
    assert [outcome["name"] for outcome in reply.body["guard_outcomes"]] == ["authorised", "chart_matches"]
    assert reply.body["state_hash"] == node.head("apollo")
    assert reply.body["help"]


async def test_a_dry_run_returns_the_verdict_and_commits_nothing(node: UnreplicatedNode, ask: Caller) -> None:
    reply = await ask.post("/transition?dry_run=true", node.created("apollo"))
    assert reply.status == 200 and reply.body["guard_outcomes"]
    assert node.machine.project("apollo") is None
    assert {"path": "Meta.Phase", "before": "ABSENT", "after": "CREATED"} in reply.body["changes"]
    assert "changes" not in (await ask.post("/transition", node.created("apollo"))).body


# --- headers ----------------------------------------------------------------------------------------------------------


async def test_the_signature_may_come_as_a_header(node: UnreplicatedNode, ask: Caller) -> None:
    proposal = node.created("apollo")
    signature = proposal.pop("signature")
    reply = await ask.post("/transition", proposal, headers={"X-HMMM-Signature": signature})
    assert reply.status == 200


# --- batches ----------------------------------------------------------------------------------------------------------


async def test_a_batch_is_answered_in_its_order(node: UnreplicatedNode, ask: Caller) -> None:
    batch = [node.created("a1"), {"nonsense": 1}, node.created("b2"), node.created("c3", current_state_hash="0" * 64)]
    reply = await ask.post("/transitions", batch)
    assert reply.status == 200
    assert [each["status"] for each in reply.body["outcomes"]] == [200, 400, 200, 400]
    assert [each.get("code") for each in reply.body["outcomes"]] == [None, "MALFORMED", None, "STALE_STATE"]
    assert node.machine.project("a1") is not None and node.machine.project("b2") is not None


async def test_a_member_of_a_batch_is_no_larger_than_a_proposal_alone(node: UnreplicatedNode, ask: Caller) -> None:
    huge = node.created("a1") | {"project": "a" * limits.BODY_BYTES_MAX}
    reply = await ask.post("/transitions", [huge, node.created("b2")])
    assert [each["status"] for each in reply.body["outcomes"]] == [413, 200]


async def test_a_batch_of_lines_is_answered_in_lines(node: UnreplicatedNode, ask: Caller) -> None:
    lines = b"\n".join(canonical.encode(node.created(name)) for name in ("a1", "b2")) + b"\n\n"
    reply = await ask.post("/transitions", lines, headers={"Content-Type": "application/x-ndjson"})
    assert reply.status == 200 and reply.headers["Content-Type"].startswith("application/x-ndjson")
    assert [json.loads(line)["project"] for line in reply.text.splitlines()] == ["a1", "b2"]


async def test_one_signature_carries_a_chain(node: UnreplicatedNode, ask: Caller) -> None:
    create = node.draft(
        "PROJECT_CREATED", "p1", project="apollo", inputs={"brief": "b", "repository": "", "planned_roles": []}
    )
    boot = node.draft("BOOT_CONFIGURED", "p2", project="apollo", inputs={"chart_hash": node.chart.hash})
    boot["current_state_hash"] = "@prev"
    reply = await ask.post("/transitions", signed_batch(node, [create, boot]))
    assert reply.status == 200, reply.text
    assert [each["status"] for each in reply.body["outcomes"]] == [200, 200], reply.text
    first, second = reply.body["outcomes"]
    assert second["state_pre_hash"] == first["state_post_hash"]


@pytest.mark.parametrize("name", ["proposals", "signer", "signature"])
@pytest.mark.parametrize("first", [True, False])
async def test_a_signed_batch_with_a_duplicate_member_is_refused(
    node: UnreplicatedNode, ask: Caller, name: str, first: bool
) -> None:
    """Two parsers may read two different batches from such an object, and only one of them was signed."""
    batch = signed_batch(node, [node.draft("PROJECT_CREATED", "p1", project="apollo")])
    other = json.dumps({name: [] if name == "proposals" else "other"})[1:-1]
    text = json.dumps(batch)[1:-1]
    body = f"{{{other}, {text}}}" if first else f"{{{text}, {other}}}"
    reply = await ask.post("/transitions", body.encode())
    assert reply.status == 400 and "twice" in reply.body["reasons"][0], reply.text
    assert node.machine.project("apollo") is None


@pytest.mark.extended
async def test_a_batch_of_the_maximum_size_is_accepted(node: UnreplicatedNode, ask: Caller) -> None:
    reply = await ask.post("/transitions", [node.created(f"p{n}") for n in range(limits.ENTRY_PROPOSALS_MAX)])
    assert {each["status"] for each in reply.body["outcomes"]} == {200}


# --- recorded outcomes ------------------------------------------------------------------------------------------------


async def test_an_unknown_key_is_not_found_as_of_an_index(node: UnreplicatedNode, ask: Caller) -> None:
    reply = await ask.get("/transitions/never?project=default")
    assert reply.status == 404 and reply.body["as_of_index"] == node.machine.position.index


@pytest.mark.parametrize("key", [".", "..", "...", "a/../b", "a//b", "/", "a:1"])
async def test_each_legal_key_is_found_again(node: UnreplicatedNode, ask: Caller, key: str) -> None:
    """The address in Location leads to the result, although HTTP clients shorten paths."""
    sent = await ask.post("/transition", node.created("apollo", idem_key=key), headers={"Prefer": "respond-async"})
    found = await ask.get(sent.headers["Location"])
    assert (found.status, found.body["idem_key"]) == (200, key)


@pytest.mark.parametrize("media", ['application/json; charset="UTF8"', "Application/JSON;charset=us-ascii"])
async def test_other_spellings_of_headers_are_understood(node: UnreplicatedNode, ask: Caller, media: str) -> None:
    headers = {"Content-Type": media, "Idempotency-Key": '"once"'}
    reply = await ask.post("/transition", json.dumps(node.created("apollo", idem_key="once")).encode(), headers=headers)
    assert reply.status == 200, reply.body


async def test_only_web_pages_must_name_the_type_of_a_body(node: UnreplicatedNode, ask: Caller) -> None:
    sent: dict[str, Any] = {"data": json.dumps(node.created("apollo")).encode(), "skip_auto_headers": ["Content-Type"]}
    page = await ask("POST", "/transition", **sent, headers={"Origin": "https://board.example"})
    assert page.status == 415 and node.machine.project("apollo") is None
    assert (await ask("POST", "/transition", **sent)).status == 200


async def test_headers_agree_with_the_answer_if_this_node_is_behind(
    node: UnreplicatedNode, ask: Caller, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A follower passes on the leader's answer, and may apply the entry a moment later."""
    monkeypatch.setattr(node.machine, "project", lambda _: None)
    for headers in ({}, {"Prefer": "respond-async"}, {"X-Request-Id": "1"}):
        reply = await ask.post("/transition", node.created(f"p{len(headers)}{len(ask.seen)}"), headers=headers)
        assert reply.headers["X-Swoosh-State-Hash"] == reply.body["state_hash"] != ""
        assert reply.headers["X-Swoosh-Index"] == str(reply.body["index"])
    refused = Refused(Code.STALE_STATE, ("it moved on",), head="the head it was judged on")
    assert responses.build_outcome_headers(refused)["X-Swoosh-State-Hash"] == "the head it was judged on"


async def test_a_caller_may_ask_for_its_turn(
    node: UnreplicatedNode, ask: Caller, monkeypatch: pytest.MonkeyPatch
) -> None:
    submit = node.submit
    seen = []

    async def noted(*arguments: Any, **how: Any) -> list[Answer]:
        seen.append(how["in_turn"])
        return await submit(*arguments, **how)

    monkeypatch.setattr(node, "submit", noted)
    for project, prefer in (("a", "wait=4, turn"), ("b", "respond-async")):
        assert (await ask.post("/transition", node.created(project), headers={"Prefer": prefer})).status < 300
    await ask.post("/transition?dry_run=true", node.created("c"), headers={"Prefer": "turn"})
    assert seen == [True, False, False]


async def test_a_refusal_without_a_project_has_no_state_of_another(node: UnreplicatedNode, ask: Caller) -> None:
    assert node.head("default")
    reply = await ask.post("/transition", node.created("apollo", idem_key="bad key"))
    assert (reply.status, reply.body["code"], reply.body["state_hash"]) == (400, "MALFORMED", "")
