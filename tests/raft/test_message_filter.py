"""The guard: it refuses harmful messages from peers, and prevents elections that are not needed."""

import importlib
from pathlib import Path
from typing import Any

import pysyncobj.syncobj as library
import pytest

from cluster.raft import pysyncobj_internals, wire
from cluster.raft.driver import Role
from cluster.raft.elections import CampaignPermission
from cluster.raft.replica import Replica
from cluster.runtime import exits
from cluster.runtime.exits import ExitCode
from tests.helpers.raft.raft_group import CALM, QUICK, STAMP, Cluster, OurHost, append

# --- refused messages -------------------------------------------------------------------------------------------------


def test_a_pickle_is_never_loaded(tmp_path: Path) -> None:
    """The library joins the chunks of a long entry and unpickles the result."""
    evidence = tmp_path / "executed"
    payload = b"cos\nsystem\n(S'touch " + str(evidence).encode() + b"'\ntR."
    with Cluster(12) as group:
        follower = group.others(group.elected())[0]
        leader = group.elected()
        log = follower.log()
        for part, chunk in (("start", payload[:10]), ("finish", payload[10:])):
            message = append(follower.term()) | {"transmission": part, "data": chunk}
            del message["entries"]
            with pytest.raises(wire.WireError):
                wire.require_valid_message(message)
            follower.raft.on_message(leader.name, message)  # as if the decoder had accepted it
        assert follower.raft.refused["append_entries"] == 2
        assert follower.log() == log
        with exits.raise_instead_of_exiting(), pytest.raises(exits.FatalExit) as stop:
            library.pickle.loads(payload)  # type: ignore[attr-defined]  # as if the guard had accepted it
        assert stop.value.code is ExitCode.BUG
    assert not evidence.exists()


@pytest.mark.parametrize("kind", ["apply_command", "apply_command_response", "add", "readonly"])
def test_a_peer_cannot_inject_a_command(group: Cluster, leader: OurHost, follower: OurHost, kind: str) -> None:
    message = {"type": kind, "command": b"\0injected", "request_id": 1, "log_idx": 9, "log_term": 1}
    with pytest.raises(wire.WireError):
        wire.require_valid_message(message)
    leader.raft.on_message(follower.name, message)
    group.run(1.0)
    assert not any(b"injected" in command for command, _, _ in leader.log())


@pytest.mark.slow
@pytest.mark.parametrize("term", [2**40, 2**64])
@pytest.mark.parametrize("kind", ["stale_term", "request_vote", "append_entries"])
def test_an_impossible_term_is_not_adopted(kind: str, term: int) -> None:
    """After the greatest possible term, no election could succeed. A term beyond 64 bits could not even be stored."""
    messages: dict[str, dict[str, Any]] = {
        "stale_term": {"t": term},
        "request_vote": {"term": term, "last_log_index": 9, "last_log_term": term},
        "append_entries": append(term),
    }
    with Cluster(14) as group:
        leader = group.elected()
        follower = group.others(group.elected())[0]
        before = group.highest_term()
        follower.raft.on_message(leader.name, {"type": kind, **messages[kind]})
        assert follower.raft.refused[kind] == 1
        group.run(3.0)
        assert group.highest_term() < before + 5
        assert group.leader() is not None


def test_an_acknowledgement_of_an_entry_never_sent_is_refused(leader: OurHost, follower: OurHost) -> None:
    message = {
        "type": "next_node_idx",
        "next_node_idx": 10_000,
        "reset": False,
        "success": True,
        "t": leader.term(),
    }
    leader.raft.on_message(follower.name, message)
    assert leader.raft.refused["next_node_idx"] == 1
    assert leader.raft._core.match_index(follower.name) < 100


def test_a_vote_counts_once_and_only_in_its_own_term() -> None:
    """Five nodes. One vote delivered three times is not a majority, and a late vote does not replace one of this
    term."""
    with Cluster(16, nodes=5, timing=CALM) as group:
        group.run(0.5)
        candidate = group.hosts["n0"]
        for name in group.names[2:]:
            group.hold(name, "n0")
        candidate.campaign()
        group.run(0.1)
        assert candidate.raft.role is Role.CANDIDATE
        candidate.raft.on_message("n2", {"type": "response_vote", "term": candidate.term() - 1})
        for _ in range(3):
            candidate.raft.on_message("n1", {"type": "response_vote", "term": candidate.term()})
        assert not candidate.is_leader()
        group.release("n2", "n0")
        group.run(0.1)
        assert candidate.is_leader()


def test_two_leaders_in_one_term_stop_the_node(group: Cluster, leader: OurHost, follower: OurHost) -> None:
    other = next(host for host in group.others(leader, follower))
    group.run(0.2)
    with exits.raise_instead_of_exiting(), pytest.raises(exits.FatalExit) as stop:
        follower.raft.on_message(other.name, append(follower.term()))
    assert stop.value.code is ExitCode.DIVERGED
    with exits.raise_instead_of_exiting(), pytest.raises(exits.FatalExit):
        leader.raft.on_message(other.name, append(leader.term()))


@pytest.mark.parametrize("newer", [0, 1], ids=["of the same term", "of another term"])
def test_another_entry_in_place_of_a_committed_one_stops_the_node(
    group: Cluster, leader: OurHost, follower: OurHost, newer: int
) -> None:
    """Log Matching (Raft §5.3) rules this out. If it happens, one of the two nodes may have given a client a wrong
    answer."""
    leader.propose(b"committed")
    group.run(0.5)
    (_, before, its_term), (_, index, term) = follower.log()[-2:]
    other = (b"\0" + STAMP.pack(0) + b"another", index, term + newer)
    with exits.raise_instead_of_exiting(), pytest.raises(exits.FatalExit) as stop:
        follower.raft.on_message(leader.name, append(term + newer, other, after=(before, its_term)))
    assert stop.value.code is ExitCode.DIVERGED


# --- restored disks ---------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("believes", [True, False], ids=["as the library", "ours"])
def test_a_follower_restored_from_an_older_disk_does_not_count(believes: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    """Five nodes. A follower acknowledges five entries, then its machine is restored from an older image, including the
    witness. The leader must stop counting the lost copies. With the check turned off, it acknowledges these entries."""
    if believes:
        monkeypatch.setattr(Replica, "reset_peer_progress", lambda self, peer: self._flows.pop(peer, None))
    with Cluster(31, nodes=5, timing=CALM, latency=QUICK) as group:
        group.run(0.5)
        leader, follower, third = (group.hosts[name] for name in ("n0", "n1", "n2"))
        group.elect(leader)
        leader.propose(b"a")
        group.run(0.3)
        follower.back_up()
        for name in ("n2", "n3", "n4"):
            group.cut(leader.name, name)
        for number in range(5):
            leader.propose(b"p%d" % number, at_once=True)
        group.run(0.2)
        assert follower.log()[-1][0].endswith(b"p4")
        follower.kill()
        follower.put_back()
        group.cut(leader.name, follower.name)
        follower.start()
        group.mend(leader.name, third.name)
        group.run(0.5)
        assert third.log()[-1][0].endswith(b"p4")
        assert not follower.log()[-1][0].endswith(b"p4")
        acknowledged = {body for body in group.acknowledged() if body.startswith(b"p")}
        assert bool(acknowledged) is believes


# --- elections --------------------------------------------------------------------------------------------------------


def test_a_hand_over_takes_only_a_few_round_trips(group: Cluster, leader: OurHost) -> None:
    """The library's own hand-over does not work with pre-vote: nodes grant no pre-vote while they hear the leader."""
    leader.propose(b"a")
    group.run(0.5)
    successor = group.others(group.elected())[0]
    started = group.now
    assert group.wait(leader.raft.transfer_leadership(successor.name))
    group.run_until(successor.is_leader, 0.1)
    assert group.now - started < 0.1
    group.run(0.2)
    assert leader.raft.leader == successor.name
    assert not successor.core()._SyncObj__transferInProgress


def test_a_leader_keeps_leading_after_a_hand_over_to_a_dead_node(group: Cluster) -> None:
    leader = group.elected()
    gone = group.others(group.elected())[0]
    gone.kill()
    assert not group.wait(leader.raft.transfer_leadership(gone.name))
    leader.propose(b"still here")
    group.run(0.5)
    assert b"still here" in group.acknowledged()


def test_no_entries_are_appended_during_a_hand_over() -> None:
    with Cluster(32, latency=QUICK) as group:
        leader = group.elected()
        successor = group.others(group.elected())[0]
        group.run(0.3)
        group.hold(leader.name, successor.name)
        hand_over = group.loop.create_task(leader.raft.transfer_leadership(successor.name))
        group.run(0.01)
        leader.propose(b"w")
        group.run(0.5)
        assert len(leader.machine.queue) == 1
        group.release(leader.name, successor.name)
        group.run(0.2)
        assert hand_over.result()
        assert successor.is_leader()


def test_only_the_leader_may_ask_a_node_to_campaign(group: Cluster, leader: OurHost, follower: OurHost) -> None:
    other = group.others(leader, follower)[0]
    term = group.highest_term()
    follower.raft.on_message(other.name, {"type": "timeout_now", "term": term})
    follower.raft.on_message(leader.name, {"type": "timeout_now", "term": term - 1})
    assert follower.raft._guard.elections.permission is CampaignPermission.NONE
    group.run(1.0)
    assert group.leader() is leader
    assert group.highest_term() == term


def test_a_request_to_campaign_expires_after_an_election_timeout(group: Cluster) -> None:
    """The target is cut off when it gets the request. Once it is connected again, it must follow the leader."""
    leader = group.elected()
    target = group.others(group.elected())[0]
    group.run(0.3)
    target.raft.on_message(leader.name, {"type": "timeout_now", "term": target.term()})
    target.raft._core.set_election_deadline(group.now + 100.0)  # something postpones its campaign
    assert target.core()._SyncObj__transferInProgress
    group.run(1.0)
    assert not target.core()._SyncObj__transferInProgress
    assert group.leader() is leader


@pytest.mark.slow
def test_a_node_that_was_cut_off_does_not_depose_the_leader_on_its_return(group: Cluster) -> None:
    leader = group.elected()
    away = group.others(group.elected())[0]
    term = group.highest_term()
    group.isolate(away)
    group.run(20.0)
    group.heal()
    group.run(3.0)
    assert group.leader() is leader
    assert group.highest_term() == term


def test_a_replaced_leader_learns_of_the_newer_term_from_any_node_it_reaches() -> None:
    """It cannot hear the new leader, and would otherwise believe for a whole election timeout that it still leads."""
    with Cluster(24, latency=QUICK) as group:
        deposed = group.elected()
        successor, witness = group.others(deposed)
        group.run(0.3)
        group.cut(deposed.name, successor.name)
        successor.campaign()
        group.run_until(successor.is_leader, 1.0)
        group.run(0.2)
        assert deposed.raft.role is Role.FOLLOWER
        assert deposed.term() == successor.term() == witness.term()


def test_a_deadline_that_passes_after_the_check_starts_no_election(
    group: Cluster, leader: OurHost, follower: OurHost
) -> None:
    """The library reads the clock again after the guard's check. The node must ask for pre-votes first, at the next
    tick."""
    group.run(0.5)
    term = group.highest_term()
    look = follower.raft._guard.elections.start_election_if_due

    def look_too_early() -> None:
        look()
        follower.raft._core.set_election_deadline(0.0)

    follower.raft._guard.elections.start_election_if_due = look_too_early  # type: ignore[method-assign]
    group.run(1.0)
    assert group.leader() is leader
    assert group.highest_term() == term


def asking(group: Cluster) -> tuple[OurHost, dict[str, Any]]:
    """n0, which has just asked for pre-votes and gets no messages, and the answer it waits for."""
    group.run(0.5)
    candidate = group.hosts["n0"]
    for name in group.names[1:]:
        group.hold(name, candidate.name)
    candidate.raft._core.set_election_deadline(0.0)
    group.run_until(lambda: candidate.raft._guard.elections._round == 1)
    assert not candidate.is_leader() and candidate.term() == 0
    return candidate, {"type": "pv_ok", "r": candidate.raft._guard.elections._round}


def test_two_granted_pre_votes_start_only_one_election() -> None:
    """Two peers grant the same pre-vote. The second answer must not start a second election."""
    with Cluster(27, timing=CALM, latency=QUICK) as group:
        candidate, yes = asking(group)
        for peer in ("n1", "n2"):
            candidate.raft.on_message(peer, yes)
            candidate.raft.on_message_batch_end()
        group.run(0.1)
        assert candidate.term() == 1


def test_a_pre_vote_is_void_after_the_node_voted_for_another() -> None:
    """The node asked for pre-votes, then voted for another. A campaign now would end the term of that candidate."""
    with Cluster(28, timing=CALM, latency=QUICK) as group:
        candidate, yes = asking(group)
        vote = {"type": "request_vote", "term": 5, "last_log_index": 100, "last_log_term": 4}
        candidate.raft.on_message("n2", vote)
        candidate.raft.on_message("n1", yes)
        candidate.raft.on_message_batch_end()
        group.run(0.1)
        assert candidate.term() == 5


def test_a_pre_vote_is_void_after_a_message_from_a_leader() -> None:
    with Cluster(29, timing=CALM, latency=QUICK) as group:
        candidate, yes = asking(group)
        candidate.raft.on_message("n1", yes)
        candidate.raft.on_message("n2", append(1))
        candidate.raft.on_message_batch_end()
        assert (candidate.term(), candidate.raft.leader) == (1, "n2")
        candidate.raft._core.set_election_deadline(0.0)  # much later
        group.run(0.1)
        assert candidate.term() == 1, "it asks again first"


def test_messages_in_flight_from_an_earlier_term_do_not_delay_a_new_leader() -> None:
    with Cluster(30, timing=CALM, latency=QUICK) as group:
        group.run(0.5)
        leader, follower, other = group.hosts.values()
        group.elect(leader)
        group.hold(follower.name, leader.name)
        leader.propose(b"x")
        group.run(0.2)
        assert leader.raft._core.get_append_flow(follower.name).in_flight is not None
        group.elect(other)
        group.elect(leader)
        assert follower.journal.last_term == leader.term(), "the new term's no-op has arrived"


# --- internals of the library -----------------------------------------------------------------------------------------


def test_another_release_of_the_library_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pysyncobj.version.VERSION", "0.3.18")
    with pytest.raises(ImportError, match=r"0\.3\.17, and found 0\.3\.18"):
        importlib.reload(pysyncobj_internals)


def test_the_library_cannot_forward_a_command(group: Cluster, follower: OurHost) -> None:
    """If a proposal reaches the library on a follower, it is returned at once as not appended."""
    group.run(0.3)
    answers: list[int] = []
    follower.raft._core.append_entry(STAMP.pack(0) + b"x", lambda _, reason: answers.append(reason))
    assert answers == [library.FAIL_REASON.NOT_LEADER]


def test_every_send_of_the_core_passes_the_guard(group: Cluster, follower: OurHost) -> None:
    with exits.raise_instead_of_exiting(), pytest.raises(exits.FatalExit):
        follower.transport.send(
            follower.raft._core.get_library_node(group.elected().name), {"type": "apply_command_response"}
        )
