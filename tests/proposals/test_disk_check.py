"""Nodes with a slow, nearly full or failed disk: the answers to callers and operators, and the change of leader."""

import math
from collections.abc import Callable

import pytest

from cluster.proposals.disk_check import DiskMonitor
from cluster.runtime.exits import ExitCode
from cluster.storage.kv import KeyValueBatch
from swoosh.client import Key
from swoosh.hashing import digest
from swoosh.outcome import Answer, Code, Refused, Unavailable
from tests.helpers.raft.group import Group, NodeHost, accepted


def always(seconds: float) -> Callable[[], float]:
    return lambda: seconds


def code_of(answer: Answer) -> Code:
    assert isinstance(answer, Unavailable), answer
    assert not answer.admitted
    return answer.code


def writes_of(host: NodeHost) -> list[bool]:
    """Of every write of this node's store from now on: was it synced?"""
    seen: list[bool] = []
    write = host.kv.write

    def noted(batch: KeyValueBatch, *, sync: bool) -> None:
        seen.append(sync)
        write(batch, sync=sync)

    host.kv.write = noted  # type: ignore[method-assign]
    return seen


# --- slow -------------------------------------------------------------------------------------------------------------


@pytest.mark.slow
def test_a_leader_with_a_stalled_disk_answers_local_reads_and_refuses_proposals(group: Group) -> None:
    old = group.leading()
    accepted(group.propose(old.name, group.create("atlas")))
    group.run(0.5)
    old.get_sync_seconds = always(math.inf)
    in_flight = group.ask(old.name, group.create("in-flight"), within=3.0)
    group.run_until(lambda: old.raft.disk_stall_seconds is not None)
    group.run(0.1)
    assert old.node.health.reason is not None and old.node.health.reason.startswith("stalled: disk")
    assert old.node.health.unready_reason is None, "a short stall sends nobody away"
    waiting = group.ask(old.name, group.create("waiting"))
    asked_at = group.now
    (answer,) = group.answers(waiting)
    assert code_of(answer) is Code.DISK_SLOW
    assert group.now - asked_at < 1.0, "long before its deadline"
    assert old.node.health.unready_reason is not None and "stalled: disk" in old.node.health.unready_reason
    assert code_of(group.propose(old.name, group.create("late"))) is Code.DISK_SLOW
    deadline = old.clock.monotonic() + 1.0
    assert group.wait(old.node.reader.read("local", deadline)) is None
    refused = group.wait(old.node.reader.read("linearizable", deadline))
    assert refused is not None and code_of(refused) is Code.DISK_SLOW
    (lost,) = group.answers(in_flight)
    assert isinstance(lost, Unavailable) and lost.code is Code.OUTCOME_UNKNOWN
    group.run_until(lambda: any(host.is_leader() for host in group.others(old)))
    new = next(host for host in group.others(old) if host.is_leader())
    accepted(group.propose(new.name, group.create("beacon")))
    group.run_until(lambda: old.stopped is not None, 12.0)
    assert old.stopped is not None and old.stopped.code is ExitCode.DISK


def test_an_ordinary_sync_is_no_trouble() -> None:
    stalls = iter((0.01, 0.3))
    disk = DiskMonitor(lambda: next(stalls), lambda: 1 << 40, min_free_bytes=1, is_sync_overdue=lambda: False)
    assert disk.problem is None
    assert disk.problem == "stalled: disk; a sync has taken 0.3 s so far"


def test_nothing_is_written_to_a_store_during_a_sync(group: Group, leader: NodeHost) -> None:
    """It would wait for the sync, and the event loop with it: no applied entry, no note of a refusal, no snapshot."""
    accepted(group.propose(leader.name, group.create("atlas")))
    group.run(0.5)
    slow = next(host for host in group.live() if host is not leader)
    seen = writes_of(slow)
    stale = group.load(slow.name, "atlas", head=digest("solo", "long ago"))
    slow.get_sync_seconds = always(3.0)
    accepted(group.propose(leader.name, group.create("beacon")))
    group.run_until(lambda: slow.raft.disk_stall_seconds is not None)
    seen.clear()
    slow.node.snapshots.request_snapshot()
    taking = group.loop.create_task(slow.node.snapshots.take_snapshot(slow.node.machine))
    (refused,) = group.answers(group.ask(slow.name, stale))
    assert isinstance(refused, Refused) and refused.code is Code.STALE_STATE
    group.run(1.0)
    assert slow.raft.disk_stall_seconds is not None
    assert (seen, taking.done()) == ([], False)
    slow.get_sync_seconds = always(0.0)
    group.run_until(taking.done)
    group.run(0.5)
    notes = [note for found in slow.node.store.search_refusals("atlas", None) for note in found]
    assert len(notes) == 1 and b"STALE_STATE" in notes[0]


# --- full -------------------------------------------------------------------------------------------------------------


def test_a_node_with_little_space_left_forwards_and_says_so(group: Group, leader: NodeHost) -> None:
    full = next(host for host in group.live() if host is not leader)
    full.free_bytes = 200 << 20
    group.run(0.5)
    assert accepted(group.propose(full.name, group.create("atlas"))).project == "atlas", "the others have space"
    assert full.node.health.reason == "low disk space: 200.0 MiB free, 256.0 MiB are needed"
    full.free_bytes = 300 << 20
    group.run(0.5)
    assert full.node.health.reason is None


@pytest.mark.parametrize("roomy", [0, 1])
def test_a_leader_with_a_full_disk_hands_over_to_a_node_with_space(group: Group, leader: NodeHost, roomy: int) -> None:
    others = [host for host in group.live() if host is not leader]
    for host in (leader, others[1 - roomy]):
        host.free_bytes = 0
    group.run_until(others[roomy].is_leader, 30.0)
    group.run(0.5)
    assert accepted(group.propose(others[roomy].name, group.create("atlas"))).project == "atlas"


def test_a_leader_with_a_full_disk_hands_over_even_if_a_member_is_down(group: Group, leader: NodeHost) -> None:
    after = sorted(group.live(), key=lambda host: (host.name <= leader.name, host.name))
    after[0].kill()
    leader.free_bytes = 0
    group.run_until(after[1].is_leader, 5.0)


def test_if_all_disks_are_full_leadership_moves_rarely_and_proposals_are_refused(group: Group) -> None:
    term = group.leading().raft.term
    for host in group.live():
        host.free_bytes = 0
    group.run(25.0)
    leader = group.leading()
    assert term < leader.raft.term <= term + 9, "each of three leaves at most every ten seconds"
    assert code_of(group.propose(group.others(leader)[0].name, group.create("atlas"))) is Code.DISK_LOW


@pytest.mark.slow
def test_low_disks_take_repairs_also_among_other_steps_and_take_everything_once_there_is_room(group: Group) -> None:
    name = group.leading().name
    accepted(group.propose(name, group.create("atlas")))
    leaked = {"principal": Key.generate().principal}
    accepted(group.propose(name, group.command(name, "IDENTITY_ADDED", {**leaked, "name": "ada", "roles": ["agent"]})))
    for host in group.live():
        host.free_bytes = 0
    group.run(4.0)
    leader = group.leading()
    name = leader.name
    assert leader.node.health.unready_reason is None, "no probe restarts the node, or takes it out of service"
    revocation = group.command(name, "IDENTITY_REVOKED", leaked)
    refused, taken = group.answers(group.ask(name, group.create("beacon"), revocation))
    assert code_of(refused) is Code.DISK_LOW and accepted(taken)
    for transition, inputs in ("PROJECT_CLOSED", {"reason": "too large"}), ("PROJECT_ERASED", {}):
        accepted(group.propose(name, group.command(name, transition, inputs, "atlas")))
    for host in group.live():
        host.free_bytes = 1 << 40
    group.run(1.0)
    accepted(group.propose(name, group.create("beacon")))


# --- gone -------------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("fault", "error"), [("is_disk_full", "No space left on device"), ("sync_fails", "Input/output error")]
)
def test_a_disk_error_ends_the_node_and_loses_no_acknowledged_write(fault: str, error: str) -> None:
    with Group(5) as group:
        leader = group.leading()
        kept = accepted(group.propose(leader.name, group.create("atlas")))
        setattr(leader, fault, True)
        item = group.create("beacon")
        asked = group.ask(leader.name, item, within=1.0)
        group.run(1.5)
        assert leader.stopped is not None
        assert (leader.stopped.code, leader.stopped.facts["error"]) == (ExitCode.DISK, error)
        assert not asked.done() or isinstance(asked.result()[0], Unavailable)
        successor = group.leading()
        assert accepted(group.propose(successor.name, item)).project == "beacon"
        setattr(leader, fault, False)
        leader.start()
        group.converge()
        for host in group.live():
            held = host.node.store.ledger(kept.project, kept.idem_key)
            assert held is not None and held.record_hash == kept.record_hash
