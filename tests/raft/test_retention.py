"""How much of the log is kept, and which nodes count as behind."""

from collections.abc import Callable, Iterator
from types import SimpleNamespace
from typing import Any

import pytest

from cluster.raft import retention
from cluster.raft.journal import Journal
from cluster.raft.retention import BEHIND_NOTICE_INTERVAL_SECONDS, LogRetention, LogRetentionLimits
from cluster.runtime import exits
from cluster.runtime.clock import ManualClock
from cluster.storage.kv import MemoryKeyValue
from cluster.storage.sync_marker import MemorySyncMarker

LAST = 100
SIZE = 11


@pytest.fixture(autouse=True)
def stops_are_raised() -> Iterator[None]:
    with exits.raise_instead_of_exiting():
        yield


class CommittedLog:
    """A log of 100 committed entries of 11 bytes each, and the messages its node sends."""

    def __init__(
        self,
        *,
        entries: int = 10,
        size: int = 1 << 20,
        install: Callable[[str, int], int | None] = lambda leader, least: None,
    ) -> None:
        kv = MemoryKeyValue()
        witness = MemorySyncMarker()
        Journal.create(kv, witness, cluster_id="c", node="n0", incarnation=b"0123456789abcdef")
        self.journal = Journal.open(kv, witness, cluster_id="c", node="n0")
        for index in range(1, LAST + 1):
            self.journal.add(b"\0" + bytes(SIZE - 1), index, 1 + index // 50)
        self.journal.setRaftCommitIndex(LAST)
        self.clock = ManualClock()
        self.sent: list[tuple[str, Any]] = []
        self.matched = {"n1": 0, "n2": 0}
        self.leads = True
        core = SimpleNamespace(
            raftCurrentTerm=5,
            raftLastApplied=LAST,
            match_index=lambda peer: self.matched[peer],
            list_connected_peers=lambda: list(self.matched),
            is_leader=lambda: self.leads,
            leader_id=lambda: "n1",
        )
        self.core = core

        def raw(peer: str, message: Any) -> bool:
            self.sent.append((peer, message))
            return True

        self.retention = LogRetention(
            core,  # type: ignore[arg-type]
            self.journal,
            send_raw=raw,
            clock=self.clock,
            keep=LogRetentionLimits(entries, size),
            install=install,
        )

    def cut(self, behind: int = LAST, applied: int = LAST) -> int:
        self.retention.compact_log(behind, applied)
        return self.journal.first_index


@pytest.mark.parametrize(
    ("entries", "behind", "applied", "first"),
    [
        pytest.param(10, LAST, LAST, LAST - 9, id="the newest entries are kept"),
        pytest.param(1, LAST, LAST, LAST - 1, id="and two in any case"),
        pytest.param(10, 0, LAST, 1, id="nothing is cut without a snapshot"),
        pytest.param(10, 50, LAST, 49, id="nor what is not in it"),
        pytest.param(10, LAST, 50, 49, id="nor what is not applied"),
        pytest.param(95, LAST, LAST, 1, id="a cut of few entries is not worth it"),
    ],
)
def test_the_log_is_cut_behind_a_snapshot(entries: int, behind: int, applied: int, first: int) -> None:
    assert CommittedLog(entries=entries).cut(behind, applied) == first


def test_the_log_is_bounded_in_bytes_too() -> None:
    member = CommittedLog(entries=90, size=20 * SIZE)
    assert member.retention.needs_snapshot()
    assert member.cut() == LAST - 19
    member.journal.add(b"\0" + bytes(SIZE - 1), LAST + 1, 3)
    assert not member.retention.needs_snapshot(), "a snapshot for one entry is not worth it"


def test_a_lease_keeps_the_log_until_its_peer_has_caught_up() -> None:
    member = CommittedLog()
    member.retention.on_snapshot_install_report("n2", {"t": 5, "index": 60})
    assert member.cut() == 60
    member.matched["n2"] = 59
    assert member.retention.list_active_leases() == {"n2": 60}
    member.matched["n2"] = 60
    assert member.cut() == 60, "it has installed the snapshot, and needs all later entries"
    member.matched["n2"] = 75
    assert member.cut() == 75
    member.matched["n2"] = 0
    assert member.cut() == 75, "its link has ended for a moment"
    member.matched["n2"] = LAST
    assert member.retention.list_active_leases() == {}
    assert member.cut() == LAST - 9


def test_the_log_is_kept_for_a_connected_follower_within_its_bound(monkeypatch):
    member = CommittedLog()
    member.matched["n2"] = 40
    assert member.cut() == 40
    monkeypatch.setattr(retention, "LEASED_LOG_BYTES_MAX", 20 * SIZE)
    assert member.cut() == LAST - 9


def test_the_log_that_is_kept_for_peers_gives_way_to_a_low_disk():
    member = CommittedLog()
    member.matched["n1"] = 1
    member.retention.on_snapshot_install_report("n2", {"t": 5, "index": 2})
    assert member.cut() == 1
    assert not member.retention.has_deleted_entries_kept_for_peers
    member.retention.stop_waiting_for_peers()
    assert member.cut() == LAST - 9
    assert member.retention.has_deleted_entries_kept_for_peers
    member.retention.resume_waiting_for_peers()
    member.retention.on_snapshot_install_report("n2", {"t": 5, "index": LAST - 1})
    assert member.retention.list_active_leases() == {"n2": LAST - 1}


def test_only_the_leader_of_the_term_grants_a_lease() -> None:
    member = CommittedLog()
    member.retention.on_snapshot_install_report("n2", {"t": 4, "index": 60})
    member.leads = False
    member.retention.on_snapshot_install_report("n2", {"t": 5, "index": 60})
    assert member.retention.list_active_leases() == {}


def test_a_lease_lasts_while_its_peer_reports_the_download(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(retention, "LEASE_SECONDS", 10.0)
    member = CommittedLog()
    member.retention.on_snapshot_install_report("n2", {"t": 5, "index": 60})
    member.clock.advance(9.0)
    member.retention.on_snapshot_install_report("n2", {"t": 5, "index": 60})
    member.clock.advance(9.0)
    assert member.retention.list_active_leases() == {"n2": 60}
    member.clock.advance(1.0)
    assert member.retention.list_active_leases() == {}


def test_an_expired_lease_does_not_come_back(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(retention, "LEASE_SECONDS", 10.0)
    member = CommittedLog()
    member.retention.on_snapshot_install_report("n2", {"t": 5, "index": 60})
    assert member.cut() == 60
    member.clock.advance(10)
    assert member.cut() == LAST - 9
    member.retention.on_snapshot_install_report("n2", {"t": 5, "index": 60})
    assert member.retention.list_active_leases() == {}, "the entries that it would keep are gone"


def test_a_lease_ends_when_it_costs_too_much_disk(monkeypatch: pytest.MonkeyPatch) -> None:
    member = CommittedLog()
    member.retention.on_snapshot_install_report("n2", {"t": 5, "index": 60})
    monkeypatch.setattr(retention, "LEASED_LOG_BYTES_MAX", 20 * SIZE)
    assert member.retention.list_active_leases() == {}


def test_a_peer_is_told_once_a_second_that_it_is_behind() -> None:
    member = CommittedLog()
    member.cut()
    for _ in range(5):
        member.retention.notify_peer_it_is_behind("n2")
    assert member.sent == [("n2", {"type": "behind", "t": 5, "first": LAST - 9, "first_term": 2})]
    member.clock.advance(BEHIND_NOTICE_INTERVAL_SECONDS)
    member.retention.notify_peer_it_is_behind("n2")
    assert len(member.sent) == 2


@pytest.mark.parametrize(
    ("peer", "message", "applied", "asked"),
    [
        ("n1", {"t": 5, "first": 200, "first_term": 4}, LAST, True),
        ("n2", {"t": 5, "first": 200, "first_term": 4}, LAST, False),  # not the leader
        ("n1", {"t": 4, "first": 200, "first_term": 4}, LAST, False),  # not of this term
        ("n1", {"t": 5, "first": 90, "first_term": 4}, LAST, False),  # applied already
        ("n1", {"t": 5, "first": 90, "first_term": 2}, 50, False),  # stored already
        ("n1", {"t": 5, "first": 90, "first_term": 3}, 50, True),  # another entry is stored there
    ],
)
def test_a_node_that_lacks_the_start_of_the_leaders_log_is_behind(
    peer: str, message: dict[str, int], applied: int, asked: bool
) -> None:
    wanted: list[tuple[str, int]] = []

    def install(leader: str, least: int) -> int | None:
        wanted.append((leader, least))
        return None if len(wanted) == 1 else 300

    member = CommittedLog(install=install)
    member.core.raftLastApplied = applied
    member.retention.on_behind_notice(peer, message)
    assert wanted == ([("n1", message["first"])] if asked else [])
    assert member.sent == []
    if asked:
        member.retention.on_behind_notice(peer, message)
        assert member.sent == [("n1", {"type": "installing", "t": 5, "index": 300})]
