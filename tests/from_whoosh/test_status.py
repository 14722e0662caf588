"""`GET /rollout`, `swoosh rollout status` and `swoosh shadow report`: one node tells what all nodes know."""

import asyncio
import math
from functools import partial
from pathlib import Path
from unittest.mock import AsyncMock

import msgspec
import pytest
from click.testing import CliRunner, Result

from cluster.cli import main
from cluster.from_whoosh.calls import WhooshCallStats
from cluster.from_whoosh.commands import rollout
from cluster.http.members import MemberReport, MemberReportCollector
from cluster.network.outbound import UnreachableError
from cluster.providers.whoosh_settings import WhooshSettings
from swoosh.client import ClientError, Key
from tests.helpers.node.unreplicated_node import KEYS, UnreplicatedNode
from tests.http.conftest import Caller, Serve

URL = "http://whoosh.example"
PLAN = {"number": 1, "clean_seconds": 0, "events": 0, "period_seconds": 300, "stop": {}}
HALT = {"sign": "error rate", "value": "19", "source": "failed_percent"}


class Peers:
    """The other nodes. Those without a count do not answer."""

    def __init__(self, **calls: WhooshCallStats) -> None:
        self.calls = calls

    async def send(self, peer: str, path: str, body: object) -> tuple[int, bytes]:
        if peer not in self.calls:
            raise UnreachableError(peer)
        told = msgspec.Raw(msgspec.msgpack.encode(self.calls[peer]))
        return 200, msgspec.msgpack.encode(MemberReport("follower", 1, 0, 0, plugin_data=told))


async def served(serve: Serve, url: str, **others: WhooshCallStats) -> Caller:
    """A node of a cluster whose rollout was halted. All parts are switched to SWOOSH."""
    node = UnreplicatedNode(whoosh=WhooshSettings(legacy_url=url))
    node.does("@cluster", "ROLLOUT_PLANNED", PLAN, by="admin")
    node.does("@cluster", "ROLLOUT_HALTED", HALT, by="node")
    ask = await serve(node, Peers(**others))
    if url:
        node.plugins[0].to_whoosh.calls = WhooshCallStats(start="a", untold=3, left_to_whoosh=12)
    return ask


async def run(ask: Caller, *arguments: str) -> Result:
    return await asyncio.to_thread(CliRunner().invoke, main, [*arguments, "--endpoint", ask.base])


async def status(ask: Caller, *options: str) -> Result:
    return await run(ask, "rollout", "status", *options)


async def test_changes_and_calls_of_all_nodes_are_added_up(serve: Serve) -> None:
    others = {
        "n2": WhooshCallStats(start="b", untold=2, left_to_whoosh=5),
        "n3": WhooshCallStats(start="c", untold=1, left_to_whoosh=10),
    }
    ask = await served(serve, URL, **others)
    body = (await ask.get("/rollout")).body
    assert (body["untold"], body["left_to_whoosh"]) == (6, 27)
    assert (body["calls"]["nodes"], body["calls"]["missing"]) == (["n1", "n2", "n3"], [])
    shown = await status(ask)
    assert shown.exit_code == 1 and "Halted: error rate, 19 by failed_percent" in shown.output
    assert "WHOOSH may have missed 6 changes" in shown.output and "which alone knew the answer: 27" in shown.output
    assert "No answer" not in shown.output


async def test_a_node_that_does_not_answer_is_named(serve: Serve) -> None:
    shown = await status(await served(serve, URL, n2=WhooshCallStats(start="b", untold=2)))
    assert "WHOOSH may have missed 5 changes" in shown.output
    assert "No answer from n3, so changes and calls there are not counted" in shown.output


async def test_once_no_node_has_a_whoosh_it_is_replaced_and_no_stop_sign_counts(serve: Serve) -> None:
    ask = await served(serve, "", n2=WhooshCallStats(), n3=WhooshCallStats())
    shown = await status(ask)
    assert shown.exit_code == 0 and "WHOOSH: replaced; SWOOSH answers all callers" in shown.output
    assert "halted" not in shown.output.lower() and "legacy_url" not in shown.output
    as_json = await status(ask, "-o", "json")
    assert as_json.exit_code == 0 and msgspec.json.decode(as_json.stdout)["halted"] is None


@pytest.mark.parametrize(
    ("others", "said"),
    [
        (
            {"n2": WhooshCallStats(start="b"), "n3": WhooshCallStats()},
            "none on the node that answered; whoosh.legacy_url is set on n2",
        ),
        ({"n2": WhooshCallStats()}, "none on the nodes that answered"),
    ],
)
async def test_it_is_not_replaced_while_another_node_may_have_it(
    serve: Serve, others: dict[str, WhooshCallStats], said: str
) -> None:
    shown = await status(await served(serve, "", **others))
    assert shown.exit_code == 1 and f"WHOOSH: {said}\n" in shown.output


async def test_a_cluster_that_replaced_nothing_learns_how_to_begin(serve: Serve) -> None:
    node = UnreplicatedNode()
    ask = await serve(node, Peers(n2=WhooshCallStats(), n3=WhooshCallStats()))
    shown = await status(ask)
    assert shown.exit_code == 0
    assert shown.output.splitlines() == [
        "WHOOSH: none; SWOOSH answers all callers",
        "To replace a running WHOOSH, first run `swoosh rollout switch all legacy --key admin.pem`, "
        "and then set whoosh.legacy_url on every node.",
    ]
    for part in ("council", "ingestion", "execution"):
        node.does("@cluster", "FLAG_SET", {"name": f"route.{part}", "value": "legacy"}, by="admin")
    assert (await status(ask)).output.splitlines() == [
        "WHOOSH: none; SWOOSH answers all callers",
        "To replace a running WHOOSH, set whoosh.legacy_url on every node.",
    ]


async def test_a_bypass_is_not_shown_without_a_whoosh_to_go_to(serve: Serve) -> None:
    node = UnreplicatedNode()
    bypass = {"name": "bypass", "value": "on", "expires_ms": node.signer.now_ms + 60_000}
    node.does("@cluster", "FLAG_SET", bypass, by="admin")
    ask = await serve(node, Peers(n2=WhooshCallStats(), n3=WhooshCallStats()))
    assert (await ask.get("/rollout")).body["bypass_until_ms"]
    shown = await status(ask)
    assert "SWOOSH answers all callers" in shown.output and "Bypass" not in shown.output


async def test_a_bypass_says_so_if_no_node_has_a_whoosh(serve, tmp_path, monkeypatch):
    monkeypatch.setattr(rollout, "SWITCH_SECONDS_MAX", 0)
    ask = await serve(UnreplicatedNode(), Peers(n2=WhooshCallStats(), n3=WhooshCallStats()))
    key = tmp_path / "admin.pem"
    key.write_bytes(Key(KEYS["admin"].private).pem())
    assert "No node has a WHOOSH" in (await run(ask, "rollout", "bypass", "--key", str(key))).stderr


class LaggingPeers:
    """The other nodes. n3 applies the log only after it has been asked ``questions`` times."""

    def __init__(self, node: UnreplicatedNode, questions: float) -> None:
        self.node = node
        self.questions = questions

    async def send(self, peer: str, path: str, body: object) -> tuple[int, bytes]:
        index = self.node.machine.position.index
        applied = index
        if peer == "n3":
            self.questions -= 1
            applied = index if self.questions < 0 else index - 1
        return 200, msgspec.msgpack.encode(MemberReport("follower", 1, index, applied))


async def lose_the_node_after_waiting(get, *_):
    get.__self__.get = AsyncMock(side_effect=ClientError("no node"))
    return ["n3"]


@pytest.mark.slow
@pytest.mark.parametrize("words", [("switch", "council", "legacy"), ("bypass",)])
async def test_a_switch_ends_when_every_node_has_it_or_names_those_that_may_not(serve, tmp_path, monkeypatch, words):
    node = UnreplicatedNode()
    peers = LaggingPeers(node, questions=2)
    monkeypatch.setattr("cluster.http.members.MemberReportCollector", partial(MemberReportCollector, peers=peers))
    ask = await serve(node)
    key = tmp_path / "admin.pem"
    key.write_bytes(Key(KEYS["admin"].private).pem())
    monkeypatch.setattr(rollout, "SWITCH_SECONDS_MAX", 60)
    monkeypatch.setattr("cluster.http.members.CACHE_TTL_SECONDS", 0)
    done = await run(ask, "rollout", *words, "--key", str(key))
    assert (done.exit_code, done.stderr, peers.questions) == (0, "", -1), done.output

    peers.questions = math.inf
    monkeypatch.setattr(rollout, "SWITCH_SECONDS_MAX", 0)
    done = await run(ask, "rollout", *words, "--key", str(key))
    assert done.exit_code == 0 and "not confirmed by n3." in done.stderr

    monkeypatch.setattr(rollout, "wait_until_members_have_applied", lose_the_node_after_waiting)
    done = await run(ask, "rollout", *words, "--key", str(key))
    assert done.exit_code == 0 and "not confirmed by n3." in done.stderr and "unknown" not in done.stderr

    monkeypatch.setattr(rollout, "wait_until_members_have_applied", AsyncMock(side_effect=ClientError("no node")))
    done = await run(ask, "rollout", *words, "--key", str(key))
    assert done.exit_code == 0 and "whether all nodes have it is unknown: no node" in done.stderr


async def test_the_report_comes_as_a_table_as_json_and_as_a_page(serve: Serve, tmp_path: Path) -> None:
    ask = await served(serve, URL)
    table = await run(ask, "shadow", "report")
    assert table.exit_code == 0, table.output
    assert "No result yet" in table.stderr and "execution" in table.stdout
    document = msgspec.json.decode((await run(ask, "shadow", "report", "-o", "json")).stdout)
    assert document["summary"]["council"]["compared"] == 0
    page = tmp_path / "report.html"
    for _ in range(2):  # the second run replaces the file of the first
        assert (await run(ask, "shadow", "report", "--html", str(page))).exit_code == 0
    assert page.read_text().startswith("<!doctype html>")
