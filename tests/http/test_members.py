"""`GET /members`: the verdict in one line, and what each member reports."""

from types import SimpleNamespace

import msgspec
import pytest

from cluster.common.versions import find_majority_version, note_other_version
from cluster.http import members
from cluster.http.members import MemberReport, MemberReportCollector
from cluster.network.outbound import UnreachableError
from cluster.runtime.clock import ManualClock
from tests.helpers.node.unreplicated_node import UnreplicatedNode
from tests.http.conftest import Caller


class Answering:
    """Peers that send the given reports; the others cannot be reached."""

    def __init__(self, **reports: MemberReport) -> None:
        self.reports = reports
        self.asked = 0

    async def send(self, peer: str, path: str, body: object) -> tuple[int, bytes]:
        assert (path, body) == (members.MEMBER_REPORT_CALL.path, None)
        self.asked += 1
        if peer not in self.reports:
            raise UnreachableError(peer)
        return 200, msgspec.msgpack.encode(self.reports[peer])


async def test_a_node_that_asks_nobody_still_shows_every_member(node: UnreplicatedNode, ask: Caller) -> None:
    node.begins("default")
    node.raft.down = {"n3"}
    body = (await ask.get("/members")).body
    assert (body["status"], body["faults_left"], body["leader"]) == ("degraded", 0, "n1")
    assert body["summary"] == "n3 cannot be reached; n1 leads, no node may fail"
    assert [(row["id"], row["role"], row["reachable"], row["lag"]) for row in body["members"]] == [
        ("n1", "leader", True, 0),
        ("n2", "unknown", True, None),
        ("n3", "unknown", False, None),
    ]


async def test_traffic_is_counted(node: UnreplicatedNode, ask: Caller) -> None:
    await ask.post("/transition", node.created("apollo"))
    traffic = (await ask.get("/members")).body["traffic"]
    assert traffic["applied"] == traffic["accepted"] == 1 and traffic["seconds"] > 0


async def test_members_report_lag_state_and_certificate(node: UnreplicatedNode) -> None:
    at = node.machine.position.index
    state = node.machine.cluster_hash
    peers = Answering(
        n2=MemberReport("follower", 1, at + 3, at, state, 1_900_000_000, "1"), n3=MemberReport("follower", 1, 0, 0)
    )
    node.certificate = SimpleNamespace(expires_at=7, trust=None)
    rows = members.build_member_rows(node, await MemberReportCollector(node, peers).fetch_reports(), {})  # type: ignore[arg-type]
    assert [(row["lag"], row["agrees"], row["certificate_until"]) for row in rows] == [
        (3, True, 7),
        (3, True, 1_900_000_000),
        (at + 3, None, None),
    ]


async def test_members_that_do_not_answer_are_missing(node: UnreplicatedNode) -> None:
    here = MemberReport("follower", 1, 0, 0)
    assert await MemberReportCollector(node, Answering(n3=here)).broadcast_peer_call(members.MEMBER_REPORT_CALL) == [
        here
    ]  # type: ignore[arg-type]
    assert await MemberReportCollector(node).broadcast_peer_call(members.MEMBER_REPORT_CALL) == []  # type: ignore[arg-type]


async def test_peers_are_asked_once_however_many_callers_there_are() -> None:
    node = UnreplicatedNode(clock=ManualClock())
    peers = Answering(n2=MemberReport("follower", 1, 0, 0))
    member_reports = MemberReportCollector(node, peers)  # type: ignore[arg-type]
    first = await member_reports.fetch_reports()
    assert await member_reports.fetch_reports() is first and peers.asked == 2 and set(first) == {"n1", "n2"}
    node.clock.advance(members.CACHE_TTL_SECONDS)  # type: ignore[attr-defined]
    assert await member_reports.fetch_reports() is not first


@pytest.mark.parametrize(
    ("hashes", "agree"),
    [
        ({"a": "x", "b": "x", "c": "x"}, {"a": True, "b": True, "c": True}),
        ({"a": "x", "b": "y", "c": "x"}, {"a": True, "b": False, "c": True}),
        ({"a": "x", "b": "y"}, {"a": False, "b": False}),
        ({"a": "x", "b": None}, {}),
    ],
)
def test_who_agrees(hashes: dict[str, str | None], agree: dict[str, bool]) -> None:
    assert (
        members.compute_hash_agreement_by_member(
            {name: MemberReport("follower", 1, 5, 5, held) for name, held in hashes.items()}
        )
        == agree
    )


def test_the_summary_says_what_follows(node: UnreplicatedNode) -> None:
    assert (
        members.format_cluster_summary(node, "healthy", 1) == "n1 leads, all nodes are connected, 1 more node may fail"
    )  # type: ignore[arg-type]
    node.raft.down = {"n2", "n3"}
    assert "until a majority is connected; n2 and n3 cannot be reached" in members.format_cluster_summary(
        node, "no_leader", 0
    )  # type: ignore[arg-type]


def test_a_version_is_compared_with_the_majority() -> None:
    majority = find_majority_version(["0.14.0", "0.15.0", "0.15.0", None])
    assert note_other_version("suspended", "0.14.0", majority) == "suspended; runs 0.14.0, not 0.15.0"
    assert note_other_version(None, "0.15.0", majority) is None
