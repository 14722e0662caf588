"""What a node says about its snapshots."""

from types import SimpleNamespace

from tests.helpers.node.unreplicated_node import UnreplicatedNode
from tests.http.conftest import Caller


async def test_the_list_of_snapshots_is_public(node: UnreplicatedNode, ask: Caller) -> None:
    reply = await ask.get("/snapshots")
    assert reply.status == 200
    assert [each["lastAppliedIndex"] for each in reply.body["snapshots"]] == [7]


async def test_health_shows_the_log_and_the_snapshot_in_progress(node: UnreplicatedNode, ask: Caller) -> None:
    body = (await ask.get("/health")).body
    assert body["log"] == {"first_index": 1, "last_index": 1}
    assert body["installs"] == {"here": None, "lent": None, "waited_for": {}}
    node.installer.progress = {"donor": "n2", "index": 40, "received": 1, "size": 2}
    node.donor.active_download = SimpleNamespace(peer="n3", index=40)
    node.raft.retention.list_active_leases = lambda: {"n3": 40}
    body = (await ask.get("/health")).body
    assert body["installs"]["here"]["donor"] == "n2"
    assert body["installs"]["lent"] == {"peer": "n3", "index": 40}
    assert body["installs"]["waited_for"] == {"n3": 40}
