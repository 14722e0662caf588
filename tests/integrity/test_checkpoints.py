"""Nodes compare their hashes: one that differs from a majority stops, and without a majority nothing is accepted."""

import asyncio
from collections.abc import Callable
from typing import Any

import pytest

import swoosh.machine
from cluster.integrity.checkpoints import REMEMBERED_HASHES_MAX, find_majority_hash
from cluster.node.parts import NodeIntervals
from cluster.runtime.exits import ExitCode
from cluster.storage.kv import ColumnFamily
from swoosh import reducer
from swoosh.entry import CheckpointItem
from swoosh.hashing import digest
from swoosh.machine import Applied, Machine, ProjectHeadHashes, StateOverlay
from swoosh.outcome import Accepted, Answer, Code, Unavailable
from tests.helpers.raft.group import Group, NodeHost, accepted

EVERY = 5
HASH = digest("solo", "a report")


def lose_a_bit(host: NodeHost, what: str = "a bit") -> None:
    """Change a value in the memory of one node, as a memory fault would."""
    machine = host.node.machine
    machine._heads = machine._heads.set("ghost", ProjectHeadHashes(digest("solo", what), "", ""))


def work(group: Group, name: str, entries: int = 2 * EVERY) -> None:
    """Propose this many entries, one after the other, as long as a node accepts them."""
    for _ in range(entries):
        group.serial += 1
        group.propose(name, group.create(f"p{group.serial}"))


def others(group: Group, *besides: NodeHost) -> list[NodeHost]:
    return [host for host in group.live() if host not in besides]


def stopped_as_diverged(host: NodeHost) -> dict[str, object]:
    assert not host.alive and host.stopped is not None and host.stopped.code is ExitCode.DIVERGED
    return host.stopped.facts


# --- agreement --------------------------------------------------------------------------------------------------------


def test_the_hash_of_a_majority_is_in_the_log_and_survives_a_restart() -> None:
    with Group(101, pace=NodeIntervals(checkpoint_entries=EVERY)) as group:
        leader = group.leading()
        hashes: dict[int, set[str]] = {}
        for host in group.live():

            def note(applied: Applied, host: NodeHost = host) -> None:
                hashes.setdefault(applied.position.index, set()).add(host.node.machine.cluster_hash)

            host.node.on_applied.append(note)
        work(group, leader.name, 3 * EVERY)
        group.converge()
        group.run_until(lambda: all((c := h.node.store.checkpoint) is not None and c.at >= 10 for h in group.live()))
        found = {host.node.store.checkpoint for host in group.live()}
        assert len(found) == 1, found
        last = found.pop()
        assert last is not None and last.at % EVERY == 0 and hashes[last.at] == {last.cluster_hash}
        assert 2 * len(last.nodes) > len(group.names)
        restarted = others(group, leader)[0]
        restarted.kill()
        restarted.start()
        group.run_until(lambda: restarted.node.health.has_caught_up)
        held = restarted.node.store.checkpoint
        assert held is not None and held.at >= last.at
        document = restarted.node.checkpoints.build_status()
        assert document["checkpoint"]["index"] == held.at and document["halted"] is None
        assert document["checkpoint"]["age_s"] >= 0.0


def test_a_checkpoint_changes_no_hash() -> None:
    with Group(1021, pace=NodeIntervals(checkpoint_entries=EVERY)) as group:
        leader = group.leading()
        work(group, leader.name)
        group.run(2.0)  # the leader takes the first steps of the new projects by itself
        before = group.converge()
        settled = leader.node.store.checkpoint
        assert settled is not None
        records = {
            name: [row for _, row in group.node(name).store.kv.iterate(ColumnFamily.WAL)] for name in group.names
        }
        assert len({tuple(rows) for rows in records.values()}) == 1
        assert not any(b"checkpoint" in line for line in records[leader.name])
        leader.node.checkpoints._wanted = True  # one more, with nothing in between
        group.run_until(lambda: (c := leader.node.store.checkpoint) is not None and c.at > settled.at)
        assert group.converge() == before


def test_late_duplicate_and_unknown_reports_are_ignored() -> None:
    with Group(104, pace=NodeIntervals(checkpoint_entries=EVERY)) as group:
        leader = group.leading()
        work(group, leader.name)
        group.converge()
        group.run(3.0)
        checkpoints = leader.node.checkpoints
        peer = others(group, leader)[0].name
        settled = leader.node.store.checkpoint
        end = leader.raft.last_index
        assert settled is not None
        for index in (0, 1, settled.at, end + 1, end + 10**6):
            for _ in range(2):
                leader.run(lambda index=index: checkpoints.on_hash_report(peer, {"index": index, "hash": HASH}))  # type: ignore[misc]
        group.run(3.0)
        assert leader.raft.last_index == end and checkpoints.halted is None and len(group.live()) == 3
        for index in range(end + 1, end + 10 * REMEMBERED_HASHES_MAX):
            checkpoints.on_hash_report(peer, {"index": index, "hash": HASH})
        assert len(checkpoints._reports[peer]) == REMEMBERED_HASHES_MAX
        work(group, leader.name)
        group.converge()
        assert len(group.live()) == 3


def test_a_restarted_node_without_a_report_continues() -> None:
    """Its hash at that index is lost with its memory, and the checkpoint arrives after its start."""
    with Group(105, pace=NodeIntervals(checkpoint_entries=10**6)) as group:
        leader = group.leading()
        follower = others(group, leader)[0]
        work(group, leader.name, 3)
        follower.kill()
        leader.node.checkpoints._wanted = True
        group.run_until(lambda: leader.node.store.checkpoint is not None)
        follower.start()
        group.run_until(lambda: follower.node.health.has_caught_up)
        assert follower.node.store.checkpoint == leader.node.store.checkpoint


def test_reports_reach_the_next_leader() -> None:
    with Group(106, pace=NodeIntervals(checkpoint_entries=10**6)) as group:
        old = group.leading()
        for host in group.live():
            if host is not old:
                group.hold(host.name, old.name)  # nothing they say arrives
        index = old.node.machine.position.index
        for host in group.live():
            host.node.checkpoints._own_hashes[index] = host.node.machine.cluster_hash
        old.kill()
        group.heal()
        group.run_until(lambda: any((c := h.node.store.checkpoint) is not None and c.at == index for h in group.live()))


def test_the_checkpoint_needs_a_majority_of_equal_reports() -> None:
    assert find_majority_hash({}, 3) is None
    assert find_majority_hash({"a": "x", "b": "y"}, 3) is None
    assert find_majority_hash({"a": "x", "b": "x"}, 3) == "x"
    assert find_majority_hash({"a": "x", "b": "x", "c": "y", "d": "y"}, 5) is None
    assert find_majority_hash({"a": "x"}, 1) == "x"


# --- nodes that differ ------------------------------------------------------------------------------------------------


def test_a_follower_that_differs_stops_and_stays_down() -> None:
    with Group(111, pace=NodeIntervals(checkpoint_entries=EVERY)) as group:
        leader = group.leading()
        odd = others(group, leader)[0]
        settled: dict[object, str] = {}

        def note(applied: Applied) -> None:
            settled.update({note.at: note.cluster_hash for note in applied.notes if isinstance(note, CheckpointItem)})

        leader.node.on_applied.append(note)
        lose_a_bit(odd)
        work(group, leader.name)
        group.run_until(lambda: not odd.alive)
        facts = stopped_as_diverged(odd)
        assert facts["agreed"] == settled[facts["at"]] != facts["ours"]
        assert accepted(group.propose(leader.name, group.create("atlas")))
        odd.start()
        group.run(0.5)
        assert stopped_as_diverged(odd) == facts, "it starts no more on this state"
        group.converge()


def test_a_leader_that_differs_hands_over_and_stops_without_an_answer() -> None:
    with Group(1120, pace=NodeIntervals(checkpoint_entries=EVERY)) as group:
        odd = group.leading()
        term = odd.raft.term
        lose_a_bit(odd)
        asked: list[asyncio.Task[list[Answer]]] = []
        suspended_at = None
        while odd.alive:
            asked.append(group.ask(odd.name, group.create(f"p{len(asked)}")))
            group.run(0.01)
            assert len(asked) < 1_000, "it does not notice"
            if odd.alive and odd.raft.suspended is not None:
                if suspended_at is None:
                    suspended_at = group.now
                    answered_before = [task for task in asked if task.done()]
                assert odd.node.health.unready_reason is not None and not odd.node.health.has_caught_up
                later = [task.result()[0] for task in asked if task.done() and task not in answered_before]
                assert not any(isinstance(answer, Accepted) for answer in later)
        assert suspended_at is not None and group.now - suspended_at < 1.0, "handed over"
        facts = stopped_as_diverged(odd)
        leader = group.leading()
        assert leader is not odd and leader.raft.term > term
        group.run_until(lambda: (c := leader.node.store.checkpoint) is not None and c.at >= int(str(facts["at"])))
        assert accepted(group.propose(leader.name, group.create("atlas")))
        group.converge()
        for each in asked:
            each.cancel()


@pytest.mark.parametrize("leads", [False, True])
def test_a_node_with_a_failed_check_asks_the_others_and_stays_down_if_it_differs(leads: bool) -> None:
    with Group(118) as group:
        leader = group.leading()
        odd = leader if leads else others(group, leader)[0]
        work(group, leader.name, 3)
        lose_a_bit(odd)
        group.spawn(odd.node.checkpoints.compare_hashes_and_exit("a record differs"), odd)
        group.run_until(lambda: not odd.alive)
        facts = stopped_as_diverged(odd)
        assert facts["agreed"] != facts["ours"]
        odd.start()
        group.run(0.5)
        assert stopped_as_diverged(odd) == facts
        group.converge()


def test_a_node_with_a_failed_replay_may_restart_if_all_nodes_have_its_state() -> None:
    with Group(119) as group:
        leader = group.leading()
        work(group, leader.name, 3)
        odd = others(group, leader)[0]
        group.spawn(odd.node.checkpoints.compare_hashes_and_exit("a record differs"), odd)
        group.run_until(lambda: not odd.alive)
        assert stopped_as_diverged(odd)["report"] == "a record differs"
        odd.start()
        group.leading()
        group.converge()


def without_successor(group: Group) -> NodeHost:
    """A leader that differs and will soon notice it, in a group where no other node can take over."""
    odd = group.leading()
    lose_a_bit(odd)
    for peer in others(group, odd):
        peer.raft.suspend_applying_and_serving("the test wants no successor")
    index = odd.node.machine.position.index
    for host in group.live():
        host.node.checkpoints._own_hashes[index] = host.node.machine.cluster_hash
    return odd


def test_a_leader_that_differs_stops_even_without_a_successor() -> None:
    with Group(113, pace=NodeIntervals(checkpoint_entries=EVERY)) as group:
        odd = without_successor(group)
        group.run_until(lambda: not odd.alive, 5.0)
        stopped_as_diverged(odd)


def test_a_leader_killed_while_it_hands_over_starts_no_more() -> None:
    with Group(117, pace=NodeIntervals(checkpoint_entries=EVERY)) as group:
        odd = without_successor(group)
        group.run_until(lambda: odd.raft.suspended is not None)
        odd.kill()
        odd.start()
        stopped_as_diverged(odd)


def ghosts(group: Group) -> None:
    for host in group.live():
        lose_a_bit(host, host.name)


def test_without_a_majority_hash_only_local_reads_work_until_there_is_one_again() -> None:
    with Group(114, pace=NodeIntervals(checkpoint_entries=EVERY)) as group:
        leader = group.leading()
        ghosts(group)
        work(group, leader.name)
        group.run_until(lambda: all(host.node.store.halt is not None for host in group.live()))
        for host in group.live():
            refused = group.propose(host.name, group.create("atlas"))
            assert isinstance(refused, Unavailable) and (refused.code, refused.admitted) == (Code.HALTED, False)
            deadline = host.clock.monotonic() + 1.0
            unread = group.wait(host.node.reader.read("linearizable", deadline))
            assert unread is not None and unread.code is Code.HALTED
            assert group.wait(host.node.reader.read("local", deadline)) is None
        end = leader.raft.last_index
        group.run(30.0)
        assert leader.raft.last_index - end <= 1, "no node asks again and again"
        for host in group.live():
            host.kill()
        for name in group.names:
            group.host(name).start()
            assert group.node(name).checkpoints.halted is not None, "not forgotten by a restart"
        leader = group.leading()  # the damage was in memory, so now all nodes have the state of their stores
        group.run_until(lambda: leader.node.checkpoints.halted is None)
        settled = leader.node.store.checkpoint
        assert settled is not None and settled.at > end
        assert accepted(group.propose(leader.name, group.create("atlas")))


def test_two_nodes_that_differ_wait_for_the_report_of_the_third() -> None:
    with Group(115, pace=NodeIntervals(checkpoint_entries=EVERY)) as group:
        leader = group.leading()
        odd, third = others(group, leader)
        third.kill()
        lose_a_bit(odd)
        work(group, leader.name, EVERY)
        group.run_until(lambda: leader.node.checkpoints.halted is not None)
        refused = group.propose(leader.name, group.create("atlas"))
        assert isinstance(refused, Unavailable) and refused.code is Code.HALTED
        group.run_until(lambda: leader.node.store.halt is not None)
        third.start()
        group.run_until(lambda: not odd.alive)
        stopped_as_diverged(odd)
        group.run_until(lambda: all(host.node.store.halt is None for host in group.live()))
        assert accepted(group.propose(leader.name, group.create("atlas")))
        group.converge()


# --- internal errors --------------------------------------------------------------------------------------------------


def planted(monkeypatch: pytest.MonkeyPatch, fails: Callable[[Machine, str], bool]) -> None:
    """A guard that raises on the machines and for the projects that a test chooses."""
    original = reducer.reduce

    def reduce(chart: Any, view: Any, place: Any, proposal: Any, **how: Any) -> Any:
        below = view
        while isinstance(below, StateOverlay):
            below = below._below
        if fails(below, proposal.project):
            raise ZeroDivisionError("planted")
        return original(chart, view, place, proposal, **how)

    monkeypatch.setattr(swoosh.machine, "reduce", reduce)


def test_an_error_on_one_node_alone_stops_that_node(monkeypatch: pytest.MonkeyPatch) -> None:
    with Group(121) as group:
        leader = group.leading()
        odd = others(group, leader)[0]
        planted(monkeypatch, lambda machine, project: machine is odd.node.machine and project == "atlas")
        assert isinstance(group.propose(leader.name, group.create("atlas")), Accepted)
        group.run_until(lambda: not odd.alive, 10.0)
        stopped_as_diverged(odd)
        assert accepted(group.propose(leader.name, group.create("gemini")))
        group.converge()


def test_an_error_on_every_node_is_an_outcome_that_all_agree_on(monkeypatch: pytest.MonkeyPatch) -> None:
    """The bug only shows when the entry is applied, here after the leader that judged it has stopped."""
    with Group(123) as group:
        leader = group.leading()
        before = leader.node.machine.cluster_hash
        planted(monkeypatch, lambda machine, project: project == "atlas" and bool(failing))
        failing: list[bool] = []
        item = group.create("atlas")
        asked = group.ask(leader.name, item)
        group.run_until(lambda: leader.raft.last_index > leader.raft.commit_index)
        failing.append(True)
        for host in group.live():
            host.node.machine.pending.clear()  # what was judged early is not reused
        group.answers(asked)
        assert leader.node.machine.project("atlas") is None
        group.run_until(lambda: leader.node.store.checkpoint is not None)
        assert group.converge() == before and len(group.live()) == 3
