"""Nodes that lost data: a wiped disk, one restored to an older state, or one of another node.

Random histories rarely find the worst schedules, so each has its own test. Each also runs without the rule that
prevents the failure, to show that the rule is what prevents it.
"""

from collections.abc import Callable

import pytest

from chaos.simulation.network import Message
from cluster.raft.driver import IDLE_SYNC_SECONDS, NoQuorum, Role
from cluster.raft.journal import Journal
from cluster.raft.message_filter import ELECTION_MESSAGE_TYPES
from cluster.raft.replica import RaftMember
from cluster.raft.store_identities import PeerStoreTracker
from cluster.runtime.exits import ExitCode
from cluster.storage.kv import ColumnFamily, KeyValueBatch
from tests.helpers.raft.raft_group import APPLIED, CALM, QUICK, Cluster, OurHost

CAUGHT_UP = "it is trusted again once it has caught up"


def everybody_counts(monkeypatch: pytest.MonkeyPatch) -> None:
    """Turn off the receivers' part of the rule: any store of a member counts."""
    monkeypatch.setattr(
        PeerStoreTracker, "has_accepted_store", lambda self, peer: self.get_connected_store(peer) is not None
    )


def nobody_rejoins(monkeypatch: pytest.MonkeyPatch) -> None:
    """Turn off the new store's part of the rule: it takes part as if nothing had happened."""
    monkeypatch.setattr(Journal, "is_rejoining", property(lambda self: False))


def accept(group: Cluster, wiped: OurHost) -> None:
    """Accept a new store, as an admin does."""
    group.elected().propose(wiped.rejoined())
    group.run_until(lambda: not wiped.raft.is_rejoining)


# --- wiped ------------------------------------------------------------------------------------------------------------

NO_RULE: tuple[Callable[[pytest.MonkeyPatch], None], ...] = (everybody_counts, nobody_rejoins)
HALVES = pytest.mark.parametrize(
    ("switched_off", "forks"),
    [((), False), ((everybody_counts,), False), ((nobody_rejoins,), False), (NO_RULE, True)],
    ids=["both rules", "its own alone", "the receivers' alone", "no rule"],
)


@HALVES
def test_a_wiped_node_does_not_acknowledge_an_older_leader(
    switched_off: tuple[Callable[[pytest.MonkeyPatch], None], ...], forks: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A voted for B in term 2 and stores B's x. Wiped, it meets C, which still believes that it leads term 1. If A
    acknowledges C's y, x and y are both committed, at the same index."""
    for switch in switched_off:
        switch(monkeypatch)
    with Cluster(21, timing=CALM, latency=QUICK) as group:
        group.run(0.5)
        a, b, c = group.hosts.values()
        group.elect(c)
        c.propose(b"a")
        group.run(0.3)
        group.cut(a.name, c.name)
        group.cut(b.name, c.name)
        group.elect(b)
        b.propose(b"x", at_once=True)
        group.run(0.2)
        assert group.acknowledged() == {b"a", b"x"}
        group.cut(a.name, b.name)
        a.lose_disk()
        group.mend(a.name, c.name)
        group.run(0.3)
        assert c.is_leader(), "it has not noticed yet"
        c.propose(b"y", at_once=True)
        group.run(0.5)
        assert (b"y" in group.acknowledged()) is forks
        assert bool(group.divergences) is forks


@pytest.mark.parametrize("marker", [True, False], ids=["an entry accepts it", CAUGHT_UP])
def test_a_wiped_node_does_not_vote_twice_in_a_term(marker: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    """Five nodes. A voted for B in term 2, and no other node knows of that election. A is wiped and catches up from X1,
    and three others confirm term 1 to it. If A could vote now, it would vote for X2 in term 2, while B gets X1's vote.
    Therefore a majority of the others must store an entry before A may vote: then B's log is too old for X1."""
    if not marker:
        everybody_counts(monkeypatch)
    with Cluster(61, nodes=5, timing=CALM, latency=QUICK) as group:
        group.run(0.5)
        a, b, x1, x2, x3 = group.hosts.values()
        group.elect(x1)
        x1.propose(b"a")
        group.run(0.3)
        for other in (x1, x2, x3):
            group.cut(b.name, other.name)
        group.hold(a.name, x1.name)  # else it would report that a newer term has begun
        b.campaign()
        group.run(0.1)
        term = b.term()
        assert (a.term(), b.raft.role) == (term, Role.CANDIDATE)
        a.kill()
        a.new_store(rejoining=True)
        group.release(a.name, x1.name)
        group.cut(a.name, b.name)
        a.start()
        group.run(0.5)
        assert a.state() == [b"a"], "it has caught up"
        if marker:
            x1.propose(a.rejoined())
            group.run(0.3)
        else:
            a.journal.mark_store_accepted()
        assert not a.raft.is_rejoining
        for host in (a, x2, x3):
            for other in (b, x1):
                group.cut(host.name, other.name)
        x2.campaign()
        group.run(0.2)
        assert x2.is_leader() and x2.term() == term
        group.mend(b.name, x1.name)
        group.run(0.1)
        index = b.journal.last_index
        last_term = b.journal.last_term
        late = {"type": "request_vote", "term": term, "last_log_index": index, "last_log_term": last_term}
        b.run(lambda: b.transport.send(RaftMember(x1.name), late))
        group.run(0.2)
        leaders = [host.name for host in group.hosts.values() if host.is_leader() and host.term() == term]
        assert leaders == ([x2.name] if marker else [b.name, x2.name])


def test_a_rejoining_store_is_not_accepted_even_if_it_is_the_first_one_seen() -> None:
    """No other node had contact with this member before it lost its disk."""
    with Cluster(88, latency=QUICK) as group:
        stranger = group.hosts["n2"]
        stranger.kill()
        stranger.new_store(rejoining=True)
        group.elected()
        stranger.start()
        group.run(2.0)
        for name in ("n0", "n1"):
            assert group.hosts[name].raft.get_rejoining_store_ids() == {"n2": stranger.journal.incarnation.hex()}
            assert not group.hosts[name].raft._members.has_accepted_store("n2")


def test_each_new_store_needs_an_acceptance_which_outlasts_restarts(group: Cluster, leader: OurHost) -> None:
    wiped = group.others(leader)[0]
    for _ in range(2):
        wiped.lose_disk()
        group.run_until(lambda: wiped.raft.applied_index == leader.raft.applied_index)
        wiped.kill()
        wiped.start()
        group.run(1.0)
        assert wiped.raft.is_rejoining, "also if it has applied the entry that accepts the store before it"
        accept(group, wiped)
    for host in group.hosts.values():
        host.kill()
    for host in (wiped, leader):
        host.start()
    group.elected()
    assert not wiped.raft.is_rejoining
    assert leader.raft._members.has_accepted_store(wiped.name)


def test_a_wiped_node_cannot_rejoin_while_another_node_is_down(group: Cluster, leader: OurHost) -> None:
    """The entry that would accept it needs a majority of the other stores."""
    leader.propose(b"a")
    group.run(0.5)
    wiped, down = group.others(leader)
    down.kill()
    wiped.lose_disk()
    leader.propose(wiped.rejoined(), at_once=True)
    leader.propose(b"alone", at_once=True)
    group.run(10.0)
    assert wiped.raft.is_rejoining
    assert b"alone" not in group.acknowledged()
    assert not leader.is_leader(), "one of three hears no majority"
    down.start()
    accept(group, wiped)
    assert not group.divergences


def test_an_unknown_store_gets_entries_and_does_not_count(group: Cluster, leader: OurHost) -> None:
    """An admin made a new store for a node without marking it as a replacement."""
    fresh, other = group.others(leader)
    leader.propose(b"a")
    group.run(0.5)
    fresh.kill()
    fresh.new_store(rejoining=False)
    fresh.start()
    other.kill()
    group.run(0.2)
    assert leader.is_leader(), "it has not noticed yet"
    with pytest.raises(NoQuorum):
        group.wait(leader.raft.reads.confirm_leadership(leader.clock.monotonic() + 0.3))
    leader.propose(b"w", at_once=True)
    group.run(10.0)
    assert b"w" not in group.acknowledged()
    assert group.leader() is None
    assert not leader.raft.has_quorum_contact()
    assert leader.raft.get_rejoining_store_ids() == {}, "nothing to accept: it may have promised already"


@pytest.mark.parametrize(
    "links",
    [[("n0", "n2")], [("n0", "n1"), ("n1", "n2"), ("n0", "n1")]],
    ids=["seen itself", "heard of from another"],
)
def test_known_store_identities_survive_a_power_cut(links: list[tuple[str, str]]) -> None:
    """Nothing else was synced since. N2 returns with an unknown store, and only n0 can recognise that."""
    with Cluster(99, timing=CALM, latency=QUICK) as group:
        for host in group.hosts.values():
            group.isolate(host)
        group.run(0.5)
        for a, b in links:
            group.cut(a, b)
            group.mend(a, b)
        for host in group.hosts.values():
            host.kill()
        n0 = group.hosts["n0"]
        n2 = group.hosts["n2"]
        n2.new_store(rejoining=False)
        n0.start()
        n2.start()
        group.heal()
        group.run(0.5)
        assert n0.links == {"n2"}
        assert not n0.raft._members.has_accepted_store("n2")


def test_a_replaced_node_stops_when_it_learns_of_its_replacement(group: Cluster, leader: OurHost) -> None:
    replaced = group.others(leader)[0]
    leader.propose(b"rejoined " + replaced.name.encode() + b" " + b"77" * 16)
    group.run_until(lambda: not replaced.alive)
    assert replaced.stopped is not None and replaced.stopped.code is ExitCode.MISCONFIGURED


@pytest.mark.parametrize("looks_back", [0, 1], ids=["the replaced node", "another"])
def test_an_older_state_does_not_bring_an_earlier_store_back(group: Cluster, looks_back: int) -> None:
    """A node was replaced twice. A member takes over a state from before that, and applies its log again."""
    replaced = group.others(group.settled())[0]
    for _ in range(2):
        replaced.lose_disk()
        group.run_until(lambda: bool(group.elected().raft.get_rejoining_store_ids()))
        accept(group, replaced)
    for body in (b"x", b"y"):
        group.elected().propose(body)
        group.run(0.5)
    host = [replaced, *group.others(replaced)][looks_back]
    host.kill()
    older = KeyValueBatch()
    older.delete(ColumnFamily.META, APPLIED)
    older.delete_range(ColumnFamily.HEAD, b"", b"\xff" * 9)
    host.kv.write(older, sync=True)
    group.isolate(host)
    host.start()
    group.run(0.5)
    assert host.alive
    assert all(synced > 0 for _, synced in host.raft.build_local_hello().seen.values()), "it knows what they had stored"


def test_a_rejoining_node_confirms_no_read_and_gives_no_pre_vote(group: Cluster, leader: OurHost) -> None:
    wiped = group.others(leader)[0]
    wiped.lose_disk()
    group.run_until(lambda: bool(leader.raft.get_rejoining_store_ids()))
    group.run(0.5)
    term = leader.term()
    said: list[str] = []

    def note(peer_id: str, message: Message) -> bool:
        said.append(message["type"])
        return True

    wiped.raft._guard._send_raw = wiped.raft.reads._send_raw = note
    wiped.transport.send_unfiltered = note  # type: ignore[method-assign]
    for message in (
        {"type": "ri", "id": 1, "t": term},
        {"type": "pv", "r": 1, "t": term + 9, "li": 99, "lt": term + 9},
        {"type": "request_vote", "term": term + 1, "last_log_index": 99, "last_log_term": term, "b": 10**6},
        {"type": "timeout_now", "term": term},
    ):
        assert message["type"] in (*ELECTION_MESSAGE_TYPES, "ri")
        wiped.raft.on_message(leader.name, message)
        wiped.raft.on_message_batch_end()
    assert not said
    assert wiped.term() == term


def test_a_rejoining_node_does_not_campaign(group: Cluster, leader: OurHost) -> None:
    wiped, other = group.others(leader)
    wiped.lose_disk()
    group.run(0.5)
    group.cut(leader.name, wiped.name)
    said: set[str] = set()

    def listen(source: str, target: str, message: Message) -> None:
        said.update([message["type"]] if source == wiped.name else [])

    group.network.on_delivery = listen
    group.run(5.0)
    assert wiped.links == {other.name}
    assert said and not said & ELECTION_MESSAGE_TYPES


# --- put back to an earlier state -------------------------------------------------------------------------------------


def put_back(host: OurHost) -> None:
    host.kill()
    host.put_back()


@pytest.mark.parametrize("nodes", [3, 5])
def test_a_node_restored_to_an_earlier_state_stops_and_stays_down(nodes: int) -> None:
    """The witness is restored too, as with a snapshot of the volume, so only the other nodes can notice."""
    with Cluster(90 + nodes, nodes=nodes, latency=QUICK) as group:
        leader = group.elected()
        victim = group.others(leader)[0]
        victim.back_up()
        for number in range(10):
            leader.propose(b"p%d" % number)
            group.run(0.1)
        put_back(victim)
        victim.start()
        group.run_until(lambda: not victim.alive)
        assert victim.stopped is not None and victim.stopped.code is ExitCode.ROLLED_BACK
        assert "serve --rejoin" in str(victim.stopped.facts["next"])
        victim.stopped = None
        for host in group.others(victim):
            host.kill()
        victim.start()
        assert victim.stopped is not None and victim.stopped.code is ExitCode.ROLLED_BACK, "nobody need tell it again"
        for host in group.others(victim):
            host.start()
        victim.new_store(rejoining=True)
        victim.start()
        group.run_until(lambda: group.leader() is not None)
        accept(group, victim)
        assert not group.lost() and not group.divergences


@pytest.mark.extended
def test_a_node_that_lost_only_its_last_batch_stops(group: Cluster, leader: OurHost) -> None:
    """Whatever it writes before it meets a peer, such as at each start, must not look like the lost batch."""
    victim = group.others(leader)[0]
    group.run(0.5)
    victim.back_up()
    before = victim.journal.last_promise_batch_number
    leader.propose(b"x")
    group.run(0.5)
    assert victim.journal.last_promise_batch_number == before + 1
    group.isolate(victim)
    put_back(victim)
    for _ in range(2):
        victim.kill()
        victim.start()
        group.run(IDLE_SYNC_SECONDS + 1.0)
    group.heal()
    group.run_until(lambda: not victim.alive)
    assert victim.stopped is not None and victim.stopped.code is ExitCode.ROLLED_BACK


def test_followers_learn_from_the_leader_how_far_a_node_had_stored() -> None:
    """Its acknowledgements went only to the leader, which is down now. The third node learned of them from the
    leader."""
    with Cluster(93, timing=CALM, latency=QUICK) as group:
        group.run(0.5)
        leader, victim, third = group.hosts.values()
        group.elect(leader)
        victim.back_up()
        for number in range(10):
            leader.propose(b"p%d" % number)
            group.run(0.1)
        leader.kill()
        put_back(victim)
        for host in (third,):
            host.kill()
            host.start()  # it must know after a restart, too
        victim.start()
        group.run(2.0)
        assert victim.stopped is not None and victim.stopped.code is ExitCode.ROLLED_BACK


def test_a_restored_node_that_does_not_stop_is_disconnected(
    group: Cluster, leader: OurHost, monkeypatch: pytest.MonkeyPatch
) -> None:
    victim = group.others(leader)[0]
    victim.back_up()
    for number in range(10):
        leader.propose(b"p%d" % number)
        group.run(0.1)
    monkeypatch.setattr(Journal, "exit_if_rolled_back", lambda self, incarnation, sequence: None)
    put_back(victim)
    victim.start()
    group.run(3.0)
    assert victim.alive and not victim.links
    refusal = leader.raft.on_hello(victim.name, victim.raft.build_local_hello())
    assert refusal is not None and "syncs old" in refusal


def test_an_outdated_greeting_of_a_restarted_node_is_only_repeated(group: Cluster, leader: OurHost) -> None:
    """It was written before the node stored more, which the others heard of first."""
    peer = group.others(leader)[0]
    peer.kill()
    peer.start()
    group.run_until(lambda: peer.name in leader.links)
    outdated = peer.raft.build_local_hello()
    leader.propose(b"x")
    group.run_until(
        lambda: leader.raft._members.count_lost_batches(peer.name, outdated.incarnation, outdated.barrier_seq) > 0
    )
    refusal = leader.raft.on_hello(peer.name, outdated)
    assert refusal is not None and "must greet again" in refusal and "lost" not in refusal
    assert leader.raft.on_hello(peer.name, peer.raft.build_local_hello()) is None
    assert peer.alive and leader.raft._members.has_accepted_store(peer.name)


def test_an_acknowledgement_older_than_the_last_one_ends_the_link(group: Cluster, leader: OurHost) -> None:
    peer = group.others(leader)[0]
    group.run(0.3)
    message = {"type": "next_node_idx", "next_node_idx": 2, "reset": False, "success": True, "t": leader.term()}
    leader.raft.on_message(peer.name, message | {"b": peer.journal.last_promise_batch_number - 1})
    assert leader.raft.refused["next_node_idx"] == 1
    group.run(1.0)
    assert peer.alive, "its store is as it should be, and the next hello shows it"


def test_a_late_answer_does_not_end_the_link_if_others_report_newer_entries() -> None:
    """B's answer to A is late. Meanwhile B stores more entries, and A learns of them from C. Only the answer is old."""
    with Cluster(98, timing=CALM, latency=QUICK) as group:
        group.run(0.5)
        a, b, c = group.hosts.values()
        group.elect(a)
        group.hold(b.name, a.name)
        a.propose(b"x")
        group.run(0.2)
        answered = b.journal.last_promise_batch_number
        group.elect(c)
        c.propose(b"y")
        group.run(0.2)
        assert a.raft._members.count_lost_batches(b.name, b.journal.incarnation.hex(), answered) > 0, (
            "the news is there"
        )
        group.release(b.name, a.name)
        group.run(0.05)
        assert not a.raft.refused and b.name in a.links


# --- disks of other nodes ---------------------------------------------------------------------------------------------
