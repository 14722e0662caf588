"""A caller who does what the `help` of a refusal says gets on, and whatever a text names exists."""

import ast
import hashlib
import json
import re
from collections.abc import Awaitable, Callable
from email.utils import parsedate_to_datetime
from itertools import count
from typing import Any

import click
import pytest
from click.testing import CliRunner

from cluster.cli import main
from cluster.http import responses
from swoosh import canonical, hlc, signing, windows
from swoosh.outcome import CLUSTER_CONDITION_CODES, Code, build_not_admitted_response
from swoosh.proposal import RESERVED_KEYS
from tests.helpers.common.secrets import CANARY
from tests.helpers.common.source_tree import nodes, product
from tests.helpers.node.unreplicated_node import KEYS, UnreplicatedNode
from tests.http.conftest import SPEC, Caller, Reply, Serve

AdviceCase = Callable[[UnreplicatedNode, Caller], Awaitable[tuple[Reply, Reply]]]
"""Provokes a refusal, then does what its advice says. Returns both answers."""
STORIES: dict[Code, AdviceCase] = {}
NUMBERS = count()

ELSEWHERE = {
    Code.RECOVERING: "tests/scenarios",
    Code.INTERNAL: "a bug: there is nothing to do but to report it",
    Code.CHART_MISMATCH: "tests/proposals/test_chart_support.py",
    Code.TOO_SLOW: "tests/http/test_listener.py",
    Code.NOT_KEPT: "tests/cli/projects/test_look_back.py",
    Code.NOT_IMPLEMENTED: "each reason names another way",
    Code.TOO_MANY_PROJECTS: "tests/proposals/test_project_quota.py",
}


def story(told: AdviceCase) -> AdviceCase:
    STORIES[Code[told.__name__.upper()]] = told
    return told


def step(node: UnreplicatedNode, transition: str, by: str = "proposer", /, **members: Any) -> dict[str, Any]:
    """A signed proposal that is later than every other."""
    held = node.machine.project(members.get("project", "default"))
    last = hlc.ZERO_HLC if held is None else hlc.HLC.parse(held.regions.hlc_last.hlc)
    late = str(hlc.compute_next_hlc(node.clock.wall_us() // 1000, last))
    return node.signed(node.draft(transition, f"k{next(NUMBERS)}", by, **{"hlc": late, **members}))


def sources(node: UnreplicatedNode, **members: Any) -> dict[str, Any]:
    inputs = {"sources": ["https://git.example/atlas"]}
    return step(node, "INGESTION_SOURCES_RESOLVED", **{"inputs": inputs, **members})


async def mended(node: UnreplicatedNode, ask: Caller, wrong: dict[str, Any], **right: Any) -> tuple[Reply, Reply]:
    """The answers to a proposal, and to the same with other members, signed anew."""
    refused = await ask.post("/transition", wrong)
    unsigned = {name: value for name, value in wrong.items() if name != "signature"}
    return refused, await ask.post("/transition", node.signed({**unsigned, **right}))


@story
async def idem_key_reused(node: UnreplicatedNode, ask: Caller) -> tuple[Reply, Reply]:
    node.elect()
    await ask.post("/transition", step(node, "CONTROL_PAUSED", "operator", idem_key="k", inputs={"reason": "a"}))
    return await mended(
        node, ask, step(node, "CONTROL_RESUMED", "operator", idem_key="k", inputs={"reason": "a"}), idem_key="new"
    )


@story
async def unknown_project(node: UnreplicatedNode, ask: Caller) -> tuple[Reply, Reply]:
    refused = await ask.post("/transition", sources(node, project="nowhere"))
    return refused, await ask.post("/transition", node.created("nowhere", current_state_hash="genesis"))


@story
async def unknown_transition(node: UnreplicatedNode, ask: Caller) -> tuple[Reply, Reply]:
    listed = json.loads(CliRunner().invoke(main, ["transitions", "-o", "json"]).stdout)
    [right] = [each["name"] for each in listed if each["name"] == "PROJECT_CREATED"]
    return await mended(
        node, ask, node.signed({**node.created("atlas"), "transition": "PROJECT_MADE"}), transition=right
    )


@story
async def inputs_invalid(node: UnreplicatedNode, ask: Caller) -> tuple[Reply, Reply]:
    refused = await ask.post("/transition", step(node, "PROJECT_CREATED", project="atlas", inputs={"title": "Atlas"}))
    shown = json.loads(CliRunner().invoke(main, ["transitions", "PROJECT_CREATED", "-o", "json"]).stdout)
    inputs = {name: "Atlas" for name, each in shown["inputs"].items() if each["required"]}
    return refused, await ask.post("/transition", step(node, "PROJECT_CREATED", project="atlas", inputs=inputs))


@story
async def stale_state(node: UnreplicatedNode, ask: Caller) -> tuple[Reply, Reply]:
    node.elect()
    head = (await ask.get("/state")).body["state_hash"]
    return await mended(node, ask, sources(node, current_state_hash="0" * 64), current_state_hash=head)


@story
async def hlc_regression(node: UnreplicatedNode, ask: Caller) -> tuple[Reply, Reply]:
    node.elect()
    refused = await ask.post("/transition", sources(node, hlc="2020-01-01T00:00:00.000Z#0"))
    later = hlc.compute_next_hlc(0, hlc.HLC.parse(refused.body["hlc_last"]))
    return refused, await ask.post("/transition", sources(node, hlc=str(later)))


@story
async def hlc_tie(node: UnreplicatedNode, ask: Caller) -> tuple[Reply, Reply]:
    node.elect()
    last = (await ask.get("/state")).body["hlc_last"]
    refused = await ask.post("/transition", sources(node, hlc=last, idem_key="-"))
    stamp, _, counter = refused.body["hlc_last"].partition("#")
    return refused, await ask.post("/transition", sources(node, hlc=f"{stamp}#{int(counter) + 1}"))


@story
async def hlc_skew(node: UnreplicatedNode, ask: Caller) -> tuple[Reply, Reply]:
    refused = await ask.post("/transition", node.created("atlas", hlc=node.now_hlc(9_000)))
    now_ms = int(parsedate_to_datetime(refused.headers["Date"]).timestamp() * 1000)
    return refused, await ask.post("/transition", node.created("atlas", hlc=str(hlc.HLC(now_ms, 0))))


@story
async def terminated(node: UnreplicatedNode, ask: Caller) -> tuple[Reply, Reply]:
    await ask.post("/transition", node.created("atlas"))
    closed = step(node, "PROJECT_CLOSED", "operator", project="atlas", inputs={"reason": "done"})
    assert (await ask.post("/transition", closed)).status == 200
    return await ask.post("/transition", sources(node, project="atlas")), await ask.post(
        "/transition", node.created("b")
    )


@story
async def quarantined(node: UnreplicatedNode, ask: Caller) -> tuple[Reply, Reply]:
    node.elect()
    refused = await ask.post("/transition", sources(node, inputs={"sources": [f"https://a.example/?k={CANARY}"]}))
    found = (await ask.get("/state?projection=Policy")).body["projection"]["Policy"]["Findings"]
    named = [{"rule": each["Rule"], "location": each["Location"]} for each in found]
    release = step(node, "POLICY_QUARANTINE_RELEASED", "policy", inputs={"reason": "a test", "findings": named})
    assert (await ask.post("/transition", release)).status == 200
    return refused, await ask.post("/transition", sources(node))


@story
async def paused(node: UnreplicatedNode, ask: Caller) -> tuple[Reply, Reply]:
    node.elect()
    await ask.post("/transition", step(node, "CONTROL_PAUSED", "operator", inputs={"reason": "audit"}))
    refused = await ask.post("/transition", sources(node))
    resumed = step(node, "CONTROL_RESUMED", "operator", inputs={"reason": "done"})
    assert (await ask.post("/transition", resumed)).status == 200
    return refused, await ask.post("/transition", sources(node))


@story
async def not_licensed(node: UnreplicatedNode, ask: Caller) -> tuple[Reply, Reply]:
    refused = await ask.post("/transition", sources(node))
    node.elect()  # the license comes
    return refused, await ask.post("/transition", sources(node))


@story
async def wrong_phase(node: UnreplicatedNode, ask: Caller) -> tuple[Reply, Reply]:
    node.elect()
    refused = await ask.post("/transition", step(node, "BOOT_CONFIGURED", inputs={"chart_hash": node.chart.hash}))
    listed = [each["transition"] for each in (await ask.get("/next-steps")).body["steps"]]
    assert "BOOT_CONFIGURED" not in listed and "INGESTION_SOURCES_RESOLVED" in listed
    return refused, await ask.post("/transition", sources(node))


@story
async def guard_rejected(node: UnreplicatedNode, ask: Caller) -> tuple[Reply, Reply]:
    await ask.post("/transition", node.created("atlas"))
    wrong = "sha256-" + "0" * 64
    refused = await ask.post(
        "/transition", step(node, "BOOT_CONFIGURED", project="atlas", inputs={"chart_hash": wrong})
    )
    [right] = {*re.findall(r"sha256-\w{64}", refused.body["reasons"][0])} - {wrong}
    return refused, await ask.post(
        "/transition", step(node, "BOOT_CONFIGURED", project="atlas", inputs={"chart_hash": right})
    )


@story
async def fact_refused(node: UnreplicatedNode, ask: Caller) -> tuple[Reply, Reply]:
    body = {"units_free": 1}
    await ask.post("/admin/facts", node.fact("capacity", "default", body, seq=5))
    old = {name: value for name, value in node.fact("capacity", "default", body).items() if name != "signature"}
    old["observed_at"] -= 9_000
    signature = KEYS["provider"].sign(signing.build_fact_bytes_to_sign(old, node.cluster_id))
    refused = await ask.post("/admin/facts", {**old, "signature": signature})
    return refused, await ask.post("/admin/facts", node.fact("capacity", "default", body, seq=6))


@story
async def malformed(node: UnreplicatedNode, ask: Caller) -> tuple[Reply, Reply]:
    return await mended(node, ask, {**node.created("atlas"), "project": "Atlas"}, project="atlas")


@story
async def inputs_hash_mismatch(node: UnreplicatedNode, ask: Caller) -> tuple[Reply, Reply]:
    wrong = {**node.created("atlas"), "inputs_hash": "0" * 64}
    hashed = hashlib.sha256(b"swoosh/inputs/v1\n" + canonical.encode(wrong["inputs"])).hexdigest()
    return await mended(node, ask, wrong, inputs_hash=hashed)


@story
async def idem_key_reserved(node: UnreplicatedNode, ask: Caller) -> tuple[Reply, Reply]:
    refused, good = await mended(node, ask, node.created("atlas", idem_key="steward:x"), idem_key="x")
    assert all(each in refused.body["help"] for each in RESERVED_KEYS)
    return refused, good


@story
async def header_mismatch(node: UnreplicatedNode, ask: Caller) -> tuple[Reply, Reply]:
    proposal = node.created("atlas")
    refused = await ask.post("/transition", proposal, headers={"Idempotency-Key": "other"})
    return refused, await ask.post("/transition", proposal, headers={"Idempotency-Key": proposal["idem_key"]})


@story
async def unknown_projection(_: UnreplicatedNode, ask: Caller) -> tuple[Reply, Reply]:
    refused = await ask.get("/state?projection=Wings")
    listed = refused.body["reasons"][0].partition("there are ")[2].replace(" ", "")
    return refused, await ask.get(f"/state?projection={listed}")


@story
async def unsigned(node: UnreplicatedNode, ask: Caller) -> tuple[Reply, Reply]:
    proposal = node.created("atlas")
    return await mended(node, ask, {name: value for name, value in proposal.items() if name != "signature"})


@story
async def unknown_signer(node: UnreplicatedNode, ask: Caller) -> tuple[Reply, Reply]:
    inputs = {"name": "new", "principal": KEYS["stranger"].principal, "roles": ["proposer:*"], "projects": []}
    refused = await ask.post("/transition", node.created("atlas", by="stranger"))
    added = await ask.post("/transition", step(node, "IDENTITY_ADDED", "admin", project="@cluster", inputs=inputs))
    assert added.status == 200, added.text
    return refused, await ask.post("/transition", node.created("atlas", by="stranger"))


@story
async def bad_signature(node: UnreplicatedNode, ask: Caller) -> tuple[Reply, Reply]:
    known = node.cluster_id
    node.cluster_id = "swoosh-" + "0" * 32
    refused = await ask.post("/transition", node.created("atlas"))
    node.cluster_id = known
    return refused, await ask.post("/transition", node.created("atlas"))


@story
async def not_authorised(node: UnreplicatedNode, ask: Caller) -> tuple[Reply, Reply]:
    refused = await ask.post("/transition", node.created("atlas", by="provider"))
    assert "operator" in refused.body["reasons"][0]
    return refused, await ask.post("/transition", node.created("atlas", by="operator"))


@story
async def too_large(node: UnreplicatedNode, ask: Caller) -> tuple[Reply, Reply]:
    refused = await ask.post("/transitions", [])
    assert "1 to " in refused.body["reasons"][0]
    return refused, await ask.post("/transitions", [node.created("atlas")])


@story
async def unsupported_media(node: UnreplicatedNode, ask: Caller) -> tuple[Reply, Reply]:
    body = json.dumps(node.created("atlas")).encode()
    plain = {"Content-Type": "application/json"}
    refused = await ask.post("/transition", body, headers={**plain, "Content-Encoding": "gzip"})
    return refused, await ask.post("/transition", body, headers=plain)


@story
async def rate_limited(node: UnreplicatedNode, ask: Caller) -> tuple[Reply, Reply]:
    replies = [await ask.post("/transition", node.created(f"p{number}")) for number in range(8)]
    refused = next(reply for reply in replies if reply.status != 200)
    await node.clock.sleep(int(refused.headers["Retry-After"]))
    return refused, await ask.post("/transition", node.created("late"))


@story
async def not_found(_: UnreplicatedNode, ask: Caller) -> tuple[Reply, Reply]:
    refused = await ask.get("/projets", checked=False)
    listed = (await ask.get("/openapi.json")).body["paths"]
    return refused, await ask.get(next(path for path in listed if path.startswith("/proj")))


def test_each_code_has_a_story() -> None:
    assert set(Code) == STORIES.keys() | ELSEWHERE.keys() | CLUSTER_CONDITION_CODES


@pytest.mark.slow
@pytest.mark.parametrize("code", STORIES)
async def test_who_follows_the_advice_gets_on(serve: Serve, code: Code) -> None:
    node = UnreplicatedNode(rate_per_signer=2 if code is Code.RATE_LIMITED else 0)
    refused, followed = await STORIES[code](node, await serve(node))
    assert (refused.status, refused.body["code"]) == (responses.STATUS[code], code), refused.text
    assert followed.status == 200, followed.text


@pytest.mark.slow
@pytest.mark.parametrize("code", sorted(CLUSTER_CONDITION_CODES))
async def test_a_condition_of_the_cluster_passes(node: UnreplicatedNode, ask: Caller, code: Code) -> None:
    node.instead = lambda items: [build_not_admitted_response(code, "for now")] * len(items)
    proposal = node.created("atlas")
    refused = await ask.post("/transition", proposal)
    assert (refused.status, refused.body["code"], refused.headers["Retry-After"]) == (503, code, "1")
    node.instead = None
    assert (await ask.post("/transition", proposal)).status == 200


@pytest.mark.parametrize("source", ["always_open", "tidal"])
async def test_a_window_is_named_as_the_refusal_says(serve: Serve, source: str) -> None:
    schedule = {"origin_ms": 0, "period_ms": 1_000, "phases": [{"class": "plan", "from_ms": 0, "to_ms": 1_000}]}
    node = UnreplicatedNode(settings={"window_source": source, "tidal_schedule": schedule})
    ask = await serve(node)
    shown = (await ask.get("/windows")).body["classes"]["plan"]
    said = windows.verdict("plan", "", "", node.machine.registry, 0).reason
    assert ("GET /windows shows" in said, "of your choice" in said) == (
        shown["window_id"] is not None,
        source != "tidal",
    )


async def test_an_unsigned_request_is_told_so_whatever_else_is_wrong(node: UnreplicatedNode, ask: Caller) -> None:
    proposal = node.created("atlas") | {"inputs_hash": "test", "signature": None}
    refused = await ask.post("/transition", proposal)
    assert (refused.status, refused.body["code"]) == (401, "UNSIGNED")
    assert "inputs_hash" in refused.body["reasons"][1]
    fact = node.fact("capacity", "default", {"units_free": 1}) | {"observed_at": -1, "signature": None}
    assert (await ask.post("/admin/facts", fact)).body["code"] == "UNSIGNED"


# --- whatever a text names exists -------------------------------------------------------------------------------------


def named(pattern: str) -> list[tuple[str, Any]]:
    """What the pattern finds in those texts of the product that are no docstrings, with its place."""
    found = []
    for source in product():
        held = {id(each.value) for each in nodes(source.tree) if isinstance(each, ast.Expr)}
        for each in nodes(source.tree):
            if isinstance(each, ast.Constant) and isinstance(each.value, str) and id(each) not in held:
                found += [(f"{source.path}:{each.lineno}", match) for match in re.findall(pattern, each.value)]
    assert found, pattern
    return found


@pytest.mark.slow
def test_a_route_that_a_text_names_exists() -> None:
    routes = named(r"\b(GET|POST) (/[\w/.{}-]*[\w}])")
    assert not [place for place, (method, path) in routes if method.lower() not in SPEC["paths"].get(path, {})]


@pytest.mark.slow
def test_a_command_that_a_text_names_exists() -> None:
    wrong = []
    for place, words in named(r"(?<!/)\bswoosh ((?:[a-z][a-z-]+ ?)+)"):  # `/swoosh retry` is a comment at a forge
        command: click.Command | None = main
        for word in words.split():
            if not isinstance(command, click.Group):
                break
            command = command.get_command(click.Context(command), word)
        if command is None:
            wrong.append(f"{place}: swoosh {words}")
    assert not wrong, "\n".join(wrong)
