"""What a node knows about the members' stores, tested without a network."""

from hypothesis import given
from hypothesis import strategies as st

from cluster.raft.store_identities import KnownStore, PeerStoreTracker

PEERS = ("n1", "n2")
OLD, NEW = "0a" * 16, "0b" * 16


def linked(incarnation: str = OLD, sequence: int = 5, *, rejoining: bool = False) -> PeerStoreTracker:
    members = PeerStoreTracker(PEERS)
    members.on_connected("n1", incarnation, sequence, rejoining=rejoining)
    return members


def test_the_first_store_seen_counts() -> None:
    members = PeerStoreTracker(PEERS)
    assert members.on_connected("n1", OLD, 5, rejoining=False), "to be synced before it counts"
    assert members.has_accepted_store("n1")
    members.on_disconnected("n1")
    assert not members.has_accepted_store("n1")
    assert not members.on_connected("n1", NEW, 5, rejoining=False)
    assert not members.has_accepted_store("n1")
    assert members.get_rejoining_store_ids() == {}, "it does not say that it replaces another"


def test_a_rejoining_store_counts_once_it_is_accepted() -> None:
    members = linked(rejoining=True)
    assert not members.has_accepted_store("n1") and members.get_rejoining_store_ids() == {"n1": OLD}
    assert members.set_accepted_store("n1", OLD), "to be synced"
    assert members.has_accepted_store("n1") and members.get_rejoining_store_ids() == {}
    assert not members.set_accepted_store("n1", OLD), "known already"


def test_a_peer_cannot_confirm_its_own_store() -> None:
    members = PeerStoreTracker(PEERS)
    assert members.merge_store_report("n2", {"n1": (OLD, 9), "n2": (OLD, 4), "n0": (OLD, 1), "n9": (OLD, 1)})
    members.on_connected("n2", NEW, 4, rejoining=False)
    assert members.has_accepted_store("n2")
    members.on_connected("n1", NEW, 50, rejoining=False)
    assert not members.has_accepted_store("n1")
    assert members.build_store_report("n0", KnownStore(OLD, 1)).keys() == {"n0", "n1", "n2"}


def test_a_store_that_reports_fewer_batches_than_before_has_lost_data() -> None:
    members = linked(sequence=5)
    members.record_synced_batch("n1", OLD, 9)
    members.record_synced_batch("n1", OLD, 7)  # an older report
    assert members.count_lost_batches("n1", OLD, 8) == 1
    assert members.count_lost_batches("n1", OLD, 9) == members.count_lost_batches("n1", OLD, 10) == 0
    assert members.count_lost_batches("n1", NEW, 0) == members.count_lost_batches("n2", OLD, 0) == 0
    members.set_accepted_store("n1", NEW)
    assert members.count_lost_batches("n1", NEW, 0) == 0, "another store begins to count from its own first batch"
    members.record_synced_batch("n1", OLD, 99)
    assert members.count_lost_batches("n1", NEW, 3) == 0


@given(st.dictionaries(st.sampled_from(PEERS), st.tuples(st.sampled_from((OLD, NEW)), st.integers(0, 2**48 - 1))))
def test_known_stores_are_read_back_as_they_were_written(known: dict[str, tuple[str, int]]) -> None:
    members = PeerStoreTracker(PEERS, {peer: KnownStore(*store) for peer, store in known.items()})
    again = PeerStoreTracker.decode(PEERS, members.encode())
    assert again.build_store_report("n0", KnownStore(OLD, 1)) == members.build_store_report("n0", KnownStore(OLD, 1))
    assert PeerStoreTracker.decode(PEERS, None).build_store_report("n0", KnownStore(OLD, 1)) == {
        "n0": KnownStore(OLD, 1)
    }
