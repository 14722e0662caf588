"""A wrong shape, subject or window gets the expected one, and a refusal says what the project waits for."""

from unittest.mock import Mock

import pytest

from cluster.http import advice
from swoosh.client import Client, Draft, Key
from tests.helpers.node.terminal import listening
from tests.helpers.node.unreplicated_node import KEYS, UnreplicatedNode

HASH = "sha256-" + "a" * 64
HASHES = dict.fromkeys(("content_hash", "member_set_hash", "environment_hash"), HASH)
PHASES = [{"class": name, "from_ms": 0, "to_ms": 86_400_000} for name in ("plan", "work", "review", "reverb")]


async def refusal(serve, node, transition, **inputs):
    draft = node.draft(transition, "key", by="operator", project="atlas", inputs=inputs)
    return (await (await serve(node))("POST", "/transition", node.signed(draft, "operator"))).body


def licensed(**settings):
    node = UnreplicatedNode(settings=settings)
    node.begins("atlas")
    return node


async def test_a_wrong_shape_gets_the_expected_one(serve):
    body = await refusal(serve, licensed(), "ENVIRONMENT_CAPACITY_ALLOCATED", assets={"vm": 1})
    assert "{assets: [{name: text, kind: text, units: integer}]}" in body["help"]


async def test_a_wrong_phase_names_the_next_step(serve):
    body = await refusal(serve, licensed(), "INGESTION_INDEXED", content_hash=HASH)
    assert "The project waits for tasks, or a council. The next step is TASKS_ADDED." in body["help"]


async def test_the_refusals_of_a_batch_share_one_reading_of_the_status(serve, monkeypatch):
    compute = Mock(wraps=advice.compute_project_status)
    monkeypatch.setattr(advice, "compute_project_status", compute)
    node = licensed()
    inputs = {"content_hash": HASH}
    drafts = [node.draft("INGESTION_INDEXED", key, by="operator", project="atlas", inputs=inputs) for key in "abc"]
    reply = await (await serve(node))("POST", "/transitions", [node.signed(each, "operator") for each in drafts])
    assert ["The project waits for tasks" in each["help"] for each in reply.body["outcomes"]] == [True] * 3
    assert compute.call_count == 1


async def test_the_rest_of_a_batch_points_to_its_first_refusal():
    async with listening(licensed()) as url, Client([url], key=Key(KEYS["operator"].private)) as client:
        _, following = await client.batch([Draft("INGESTION_INDEXED", {"content_hash": HASH}, "atlas")] * 2)
    assert following.help.startswith("Fix the first refusal")


@pytest.mark.parametrize(("source", "window"), [("always_open", "cycle-1"), ("tidal", "tidal:0")])
async def test_an_open_window_is_named_and_the_sdk_fills_it_in(serve, source, window):
    tide = {"origin_ms": UnreplicatedNode().clock.wall_us() // 1000 - 1_000, "period_ms": 86_400_000, "phases": PHASES}
    node = licensed(window_source=source, tidal_schedule=tide)
    body = await refusal(serve, node, "EXECUTION_BEGUN", **HASHES)
    assert (body["failing_guard"], body["window_id"]) == ("window_open", window)
    assert window in body["help"] and "Wait" not in body["help"]
    async with listening(node) as url, Client(url, key=Key(KEYS["operator"].private)) as client:
        filled = await client.propose("EXECUTION_BEGUN", project="atlas", inputs=HASHES)
        given = await client.propose("EXECUTION_BEGUN", project="atlas", inputs=HASHES, window_id="mine")
    assert filled.failing_guard == "regions_ready"
    assert given.failing_guard == ("window_open" if source == "tidal" else "regions_ready")


@pytest.mark.parametrize(
    ("kind", "body", "subject", "expected"),
    [
        ("agent", {"name": "ada"}, KEYS["agent"].principal, "the agent's principal"),
        ("capacity", {"units_free": 1}, "default", "default"),
        ("health", {"status": "green"}, "atlas", "an existing project"),
        ("finding", {"rule": "key", "severity": "low"}, HASH, "the hash of the content"),
    ],
)
async def test_a_fact_that_can_have_no_effect_says_so(serve, kind, body, subject, expected):
    node = licensed()
    ask = await serve(node)
    assert expected in (await ask("POST", "/admin/facts", node.fact(kind, "ada", body))).body["warning"]
    right = (await ask("POST", "/admin/facts", node.fact(kind, subject, body))).body
    assert right["success"] and "warning" not in right
