"""The routes of the comparison with WHOOSH: copies come in, the record goes out, and no copy ever waits."""

from collections.abc import AsyncIterator
from typing import Any

import msgspec
import pytest

from cluster.from_whoosh import legacy, mirror
from cluster.from_whoosh.batches import MirroredRequestBatch
from cluster.from_whoosh.legacy import WhooshReadError
from cluster.from_whoosh.mirror import RequestMirror
from cluster.from_whoosh.record import ApiPartComparisonSummary, WhooshComparisonResults, build_empty_summary
from cluster.providers.whoosh_settings import WhooshSettings
from tests.helpers.node.unreplicated_node import UnreplicatedNode
from tests.http.conftest import Serve

LOCAL = ("127.0.0.0/8",)
CLAIM = {"agent_id": "ada", "role_name": "lead"}


async def silent(_: str) -> Any:
    raise WhooshReadError("WHOOSH does not answer")


@pytest.fixture
def node() -> UnreplicatedNode:
    return UnreplicatedNode(whoosh=WhooshSettings(legacy_url="http://whoosh"), trusted_proxies=LOCAL)


async def test_the_summary_is_served_by_part(node: UnreplicatedNode, serve: Serve) -> None:
    part = ApiPartComparisonSummary(compared=3, differences=1, clean_since_ms=5, last_event_ms=7, incomplete=True)
    ask = await serve(node)
    node.plugins[0].mirror.record = WhooshComparisonResults(build_empty_summary() | {"council": part})
    body = (await ask.get("/shadow")).body
    assert body["council"] == {
        "compared": 3,
        "differences": 1,
        "clean_since_ms": 5,
        "last_event_ms": 7,
        "differed_ms": 0,
        "incomplete": True,
    }
    assert body["execution"] == {**dict.fromkeys(body["council"], 0), "incomplete": False}


async def test_a_copy_is_compared_by_the_leader(
    node: UnreplicatedNode, serve: Serve, monkeypatch: pytest.MonkeyPatch
) -> None:
    council = {"council_id": "atlas", "core_roles": [{"role_name": "lead", "agent_id": "ada"}]}
    documents = {"projects": {"projects": [{"id": "atlas"}]}, "tasks": {"tasks": []}, "atlas": council}

    async def read(path: str) -> Any:
        return documents.get(path.partition("?")[0].rpartition("/")[2])

    monkeypatch.setattr(legacy, "build_whoosh_reader", lambda node, sockets: read)
    ask = await serve(node)
    made = node.plugins[0].mirror
    assert (await ask.post("/shadow/mirror/api/v1/councils/atlas/claims", CLAIM)).status == 204
    assert (await ask.post("/shadow/mirror/api/v1/agents/register", CLAIM)).status == 204, "it changes no project"
    assert (await ask.post("/shadow/mirror/api/v1/scaling", {})).status == 204
    await made.compare_or_forward_to_leader()
    report = (await ask.get("/shadow/report")).body
    assert (await ask.get("/shadow")).body == report["summary"]
    assert report["summary"]["council"]["compared"] == 1 and report["examples"] == []
    [(cause, unmapped)] = report["unmapped"].items()
    assert "does not start or stop agents" in cause and unmapped["request"] == "POST /api/v1/scaling"


async def test_a_full_queue_drops_copies_and_says_so(
    node: UnreplicatedNode, serve: Serve, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(mirror, "QUEUE_MAX", 2)
    ask = await serve(node)
    made = node.plugins[0].mirror
    for _ in range(5):
        assert (await ask.post("/shadow/mirror/api/v1/councils/atlas/claims", CLAIM)).status == 204
    made.add_batch_to_comparison(await made.drain_queue_into_batch(), node.config.node_id)
    assert made.record.gap == "3 requests came faster than they could be processed"
    assert made.summary["council"].incomplete


async def test_copies_come_from_trusted_proxies_and_only_if_there_is_a_whoosh(serve: Serve) -> None:
    stranger = UnreplicatedNode(whoosh=WhooshSettings(legacy_url="http://whoosh"))
    alone = UnreplicatedNode(trusted_proxies=LOCAL)
    refused = await (await serve(stranger)).post("/shadow/mirror/api/v1/projects", {})
    assert refused.status == 403 and "http.trusted_proxies" in refused.body["help"]
    unused = await (await serve(alone)).post("/shadow/mirror/api/v1/projects", {})
    assert unused.status == 501 and "whoosh.legacy_url" in unused.body["error"]


class Leader:
    """The connection of a follower to the mirror of the leader."""

    def __init__(self, mirror: RequestMirror) -> None:
        self.mirror = mirror

    async def send(self, peer: str, path: str, body: AsyncIterator[bytes]) -> tuple[int, bytes]:
        assert (peer, path) == ("n2", "/peer/shadow")
        self.mirror.add_batch_to_comparison(
            msgspec.msgpack.decode(b"".join([part async for part in body]), type=MirroredRequestBatch), "follower"
        )
        return 200, msgspec.msgpack.encode(self.mirror.record)


async def test_a_follower_passes_copies_on_and_keeps_the_record_for_the_next_leader(node: UnreplicatedNode) -> None:
    leading = UnreplicatedNode(whoosh=node.whoosh)
    first, restarted = (RequestMirror(leading, silent) for _ in "ab")  # type: ignore[arg-type]
    way = Leader(first)
    follower = RequestMirror(node, silent, way)  # type: ignore[arg-type]
    follower.enqueue_request_copy("POST", "/api/v1/councils/atlas/claims", msgspec.json.encode(CLAIM))
    first.record = first.record.with_compared_events_counted(["council"] * 5)
    for node.raft.leader in ("", "n2"):  # copies wait until there is a leader
        await follower.compare_or_forward_to_leader()
    assert follower.record == first.record and follower.summary["council"].last_event_ms > 0
    way.mirror = restarted
    for _ in range(2):
        await follower.compare_or_forward_to_leader()
    assert restarted.record.compared_event_count == follower.record.compared_event_count == 5, (
        "a leader without a record gets it back"
    )
