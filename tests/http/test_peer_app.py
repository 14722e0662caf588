"""The port for members: only they are served there, and each question is checked."""

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import aiohttp
import msgspec
import pytest

from cluster.http.peer_app import PEER_CALL_HANDLERS, build_peer_app
from cluster.network.outbound import PeerHttpClient, UnreachableError
from cluster.network.peer_calls import PeerCall
from cluster.network.seen_addresses import SeenAddresses
from cluster.node.forwarder import SUBMIT_CALL, TALLY_VOTES_CALL
from cluster.node.log_index_call import LAST_LOG_INDEX_CALL
from cluster.raft.install import NEWEST_SNAPSHOT_CALL, SNAPSHOT_CHUNK_CALL, SNAPSHOT_OFFER_CALL
from cluster.runtime.clock import ManualClock
from cluster.storage.snapshot_server import SnapshotServer
from tests.helpers.common.web import served
from tests.helpers.node.unreplicated_node import FakeShelf, UnreplicatedNode
from tests.helpers.raft.peer_members import Papers
from tests.helpers.raft.peers import reached
from tests.helpers.standins.name_server import NO_SUCH_NAME, serve_names

ADDRESSES = Path("/proc/net/if_inet6")


@pytest.fixture(scope="module")
def papers(tmp_path_factory: pytest.TempPathFactory) -> Papers:
    return Papers(tmp_path_factory.mktemp("papers"))


async def test_only_members_are_served(node: UnreplicatedNode) -> None:
    async with served(build_peer_app(node)) as url, aiohttp.ClientSession(url) as session:  # type: ignore[arg-type]
        for call, _ in PEER_CALL_HANDLERS:
            async with session.request("POST" if call.question else "GET", call.path, data=b"\xc0") as reply:
                assert reply.status == 403 and (await reply.json())["code"] == "NOT_AUTHORISED", call.path


@pytest.mark.parametrize(
    ("call", "body"),
    [
        *((SUBMIT_CALL, body) for body in (b"", b"\xc1", b"\x91\x01", msgspec.msgpack.encode([(1, False, b"junk")]))),
        (TALLY_VOTES_CALL, b"\x91\x01"),
        (SNAPSHOT_OFFER_CALL, msgspec.msgpack.encode("forty")),
    ],
)
async def test_a_malformed_question_is_refused_as_a_whole(
    node: UnreplicatedNode, papers: Papers, call: PeerCall[Any, Any], body: bytes
) -> None:
    async def message() -> AsyncIterator[bytes]:
        yield body

    async with reached(node, papers) as way:
        status, reply = await way.send("n2", call.path, message())
        assert status == 400 and msgspec.json.decode(reply)["code"] == "MALFORMED"


@pytest.mark.system
@pytest.mark.may_skip("the kernel may lack IPv6")
@pytest.mark.skipif(not ADDRESSES.exists() or f"{1:032x}" not in ADDRESSES.read_text(), reason="needs IPv6")
async def test_a_member_may_have_an_ipv6_address(node: UnreplicatedNode, papers: Papers) -> None:
    async with reached(node, papers, host="::1") as way:
        assert await SUBMIT_CALL.send_to_peer(way, "n2", []) == []


async def test_a_stopping_member_closes_each_connection_with_its_answer(node: UnreplicatedNode, papers: Papers) -> None:
    """If it closed an idle connection, a message could be on its way, and its outcome would be unknown."""
    async with reached(node, papers) as way:
        for stopping, kept in ((False, 1), (True, 0)):
            node.stopping = stopping
            assert await SUBMIT_CALL.send_to_peer(way, "n2", []) == []
            assert len(way._session.connector._conns) == kept  # type: ignore[union-attr]


async def test_a_member_can_borrow_and_read_a_snapshot(papers: Papers) -> None:
    lender = UnreplicatedNode()
    shelf = FakeShelf()
    lender.donor = SnapshotServer("n2", shelf, ManualClock())
    [manifest] = shelf.list_manifests()
    async with reached(lender, papers) as way:
        assert await NEWEST_SNAPSHOT_CALL.send_to_peer(way, "n2", None) == manifest
        assert await SNAPSHOT_CHUNK_CALL.send_to_peer(way, "n2", (7, "000001.sst", 0, 10)) is None
        assert await SNAPSHOT_OFFER_CALL.send_to_peer(way, "n2", 8) is None
        offer = await SNAPSHOT_OFFER_CALL.send_to_peer(way, "n2", 7)
        assert offer is not None
        [file] = offer.files
        assert (offer.donor, offer.manifest, file.size) == ("n2", manifest, len(shelf.content))
        pieces = [
            await SNAPSHOT_CHUNK_CALL.send_to_peer(way, "n2", (7, file.name, at, 300))
            for at in range(0, file.size, 300)
        ]
        assert b"".join(filter(None, pieces)) == shelf.content
        assert await SNAPSHOT_CHUNK_CALL.send_to_peer(way, "n2", (7, "../witness", 0, 10)) is None
        with pytest.raises(UnreachableError):
            await NEWEST_SNAPSHOT_CALL.send_to_peer(way, "n3", None)


async def test_an_address_that_leads_to_another_node_is_named_as_a_cause(
    node: UnreplicatedNode, papers: Papers
) -> None:
    async with reached(node, papers, at="n3") as way:
        with pytest.raises(UnreachableError, match=r"not trusted: .* does not lead to another node or cluster$"):
            await SUBMIT_CALL.send_to_peer(way, "n3", [])


@pytest.mark.parametrize("answer", [["127.0.0.2"], NO_SUCH_NAME])
async def test_a_member_is_called_where_it_was_seen_if_its_certificate_is_right(answer, tmp_path):
    node = UnreplicatedNode()
    papers = Papers(tmp_path)
    seen = SeenAddresses()
    async with reached(node, papers) as direct:
        way = PeerHttpClient(
            papers.nodes["n1"], papers.cluster_id, dict.fromkeys(["n2", "n3"], ("old.test", 1)), seen, 8201
        )
        with serve_names(answer):
            with pytest.raises(UnreachableError, match=r"old\.test"):
                await LAST_LOG_INDEX_CALL.send_to_peer(way, "n2", "")
            for name in ("n2", "n3"):
                seen.record(name, *direct._addresses["n2"])
            assert await LAST_LOG_INDEX_CALL.send_to_peer(way, "n2", "") == node.raft.last_index
            with pytest.raises(UnreachableError, match="n3 at"):
                await LAST_LOG_INDEX_CALL.send_to_peer(way, "n3", "")
        await way.close()
    assert node.addresses.seen.get("n1") == ("127.0.0.1", 8201)
