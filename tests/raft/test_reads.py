"""Linearizable reads: which node may answer, after which round of confirmations, and how many rounds it takes."""

import asyncio
from collections.abc import Coroutine
from typing import Any

import pytest

from cluster.raft import journal
from cluster.raft.driver import NoQuorum, NotLeader
from cluster.raft.timeouts import RaftTiming
from tests.helpers.raft.raft_group import Cluster, OurHost


def soon(host: OurHost, seconds: float = 1.0) -> float:
    return host.clock.monotonic() + seconds


def test_a_read_sees_everything_acknowledged_before_it(group: Cluster, leader: OurHost) -> None:
    for number in range(20):
        leader.propose(b"w%d" % number)
        group.run_until(lambda number=number: b"w%d" % number in group.acknowledged())  # type: ignore[misc]
        index = group.wait(leader.raft.reads.confirm_leadership(soon(leader)))
        assert leader.machine.applied >= index
        assert leader.state()[-1] == b"w%d" % number


@pytest.mark.parametrize("follower", [0, 1])
def test_a_read_on_a_follower_sees_everything_the_leader_acknowledged(
    group: Cluster, leader: OurHost, follower: int
) -> None:
    """A follower learns of a commit only with the next append, so the leader sends one if a read waits for it."""
    reader = group.others(leader)[follower]
    for number in range(20):
        leader.propose(b"w%d" % number)
        group.run_until(lambda number=number: b"w%d" % number in group.acknowledged())  # type: ignore[misc]
        began = reader.clock.monotonic()
        group.wait(reader.raft.reads.wait_until_caught_up(soon(reader)))
        assert reader.clock.monotonic() - began < RaftTiming().heartbeat / 2, "it need not wait for a heartbeat"
        assert reader.state()[-1] == b"w%d" % number


def test_reads_that_reach_a_follower_together_share_a_question_and_later_ones_do_not(group, leader, follower):
    """The leader may have answered a question before a later read arrived."""
    questions = []
    reads = follower.raft.reads
    on_query = leader.raft._handlers["index_query"]
    leader.raft._handlers["index_query"] = lambda *query: questions.append(query)
    waiting = []
    for _ in range(2):
        waiting += [group.loop.create_task(reads.wait_until_caught_up(soon(follower))) for _ in range(5)]
        group.run(0.05)
    first, second = questions
    on_query(*first)
    leader.raft.request_tick()
    group.run(0.05)
    assert [read.done() for read in waiting] == [True] * 5 + [False] * 5
    on_query(*second)
    leader.raft.request_tick()
    group.run(0.05)
    assert all(read.result() == leader.raft.commit_index for read in waiting)


def test_an_isolated_leader_answers_no_reads(group: Cluster, leader: OurHost) -> None:
    """It still believes that it leads, but another leader may have acknowledged writes meanwhile."""
    group.isolate(leader)
    assert leader.is_leader()
    with pytest.raises(NoQuorum):
        group.wait(leader.raft.reads.confirm_leadership(soon(leader, 0.3)))
    with pytest.raises(NotLeader):
        group.wait(leader.raft.reads.confirm_leadership(soon(leader, 5.0)))


def test_a_question_is_not_answered_on_the_next_link(group: Cluster, leader: OurHost) -> None:
    """Numbers begin at 1 in each process, so the answer could be taken for that to another question."""
    follower, other = group.others(leader)
    answered: list[int] = []
    follower.raft._handlers["index_answer"] = lambda _, message: answered.append(message["id"])
    group.deafen(leader)
    leader.raft.on_message(follower.name, {"type": "index_query", "id": 1})
    group.run(0.1)
    group.network.reset_link(leader.name, follower.name)
    group.release(follower.name, leader.name)
    group.run_until(lambda: follower.name in leader.links)
    group.release(other.name, leader.name)
    leader.raft.on_message(follower.name, {"type": "index_query", "id": 2})
    group.run_until(lambda: 2 in answered)
    assert answered == [2]


def test_a_follower_refuses_to_confirm_a_read_and_names_the_leader(
    group: Cluster, leader: OurHost, follower: OurHost
) -> None:
    with pytest.raises(NotLeader, match=leader.name):
        group.wait(follower.raft.reads.confirm_leadership(soon(follower)))


def test_reads_that_arrive_during_a_round_share_the_next_one() -> None:
    with Cluster(5, latency=(0.005, 0.005)) as group:
        leader = group.settled()
        questions: list[int] = []
        raw = leader.transport.send_unfiltered

        def count(peer_id: str, message: dict[str, Any]) -> bool:
            if message["type"] == "ri":
                questions.append(message["id"])
            return raw(peer_id, message)

        leader.raft.reads._send_raw = count

        async def readers() -> list[int]:
            reads: list[Coroutine[Any, Any, int]] = []
            waiting = []
            for _ in range(100):
                reads.append(leader.raft.reads.confirm_leadership(soon(leader)))
                waiting.append(asyncio.ensure_future(reads[-1]))
                await asyncio.sleep(0.0002)
            return await asyncio.gather(*waiting)

        assert len(group.wait(readers())) == 100
        assert len(set(questions)) <= 4, "a round trip is 10 ms, and the reads took 20 ms to arrive"


def test_a_read_never_joins_a_round_that_began_before_it(group: Cluster, leader: OurHost) -> None:
    """The members may have confirmed that round before another write was acknowledged."""
    group.deafen(leader)
    early = group.loop.create_task(leader.raft.reads.confirm_leadership(soon(leader)))
    group.run(0.02)
    late = group.loop.create_task(leader.raft.reads.confirm_leadership(soon(leader)))
    group.run(0.02)
    reads = leader.raft.reads
    assert reads._round is not None and len(reads._round.reads) == 1
    assert len(reads._waiting) == 1
    for peer in group.others(leader):
        group.release(peer.name, leader.name)
    group.run(0.001)
    assert early.done() and not late.done()
    group.run(0.1)
    assert late.result() >= early.result()


def test_a_new_leader_waits_for_an_entry_of_its_own_term() -> None:
    """Before that it does not know how far its predecessor had committed (Raft §8)."""
    with Cluster(7, latency=(0.02, 0.02)) as group:
        leader = group.settled()
        leader.propose(b"w")
        group.run(0.3)
        first, second = group.others(leader)
        group.wait(leader.raft.transfer_leadership(first.name))
        group.run_until(first.is_leader, 1.0)
        group.deafen(first)  # its no-op cannot be acknowledged, its round could be confirmed
        read = group.loop.create_task(first.raft.reads.confirm_leadership(soon(first, 0.4)))
        group.run(0.05)
        assert first.raft.reads._round is None, "no round before the no-op is committed"
        for peer in (leader, second):
            group.release(peer.name, first.name)
        group.run(0.1)
        assert first.journal.get_term_at_index(read.result()) == first.term()


def test_a_member_in_a_newer_term_does_not_confirm_an_older_leader(group: Cluster, leader: OurHost) -> None:
    member = group.others(leader)[0]
    answers: list[dict[str, Any]] = []

    def collect(peer_id: str, message: dict[str, Any]) -> bool:
        answers.append(message)
        return True

    member.raft.reads._send_raw = collect
    for term in (member.term() - 1, member.term(), member.term() + 1):
        member.raft.on_message(leader.name, {"type": "ri", "id": 1, "t": term})
    assert [answer["t"] for answer in answers] == [member.term()]


def test_a_group_of_one_confirms_itself() -> None:
    with Cluster(10, nodes=1) as group:
        alone = group.settled()
        alone.propose(b"w")
        group.run(0.1)
        assert alone.state() == [b"w"]
        assert group.wait(alone.raft.reads.confirm_leadership(soon(alone))) == alone.raft.commit_index
        assert group.wait(alone.raft.reads.wait_until_caught_up(soon(alone))) == alone.raft.commit_index


def test_a_confirmed_read_waits_until_the_leader_has_applied_its_index(monkeypatch: pytest.MonkeyPatch) -> None:
    """One tick applies only a limited number of entries (here two), so the commit index may be ahead of the state. A
    group of one confirms its reads in the same tick, before most committed entries are applied."""
    monkeypatch.setattr(journal, "SLICE_ENTRIES_MAX", 2)
    with Cluster(13, nodes=1) as group:
        alone = group.settled()
        for number in range(8):
            alone.propose(b"w%d" % number, at_once=True)
        assert alone.raft.commit_index < alone.raft.last_index, "appended, not committed"

        async def read() -> tuple[int, int]:
            index = await alone.raft.reads.confirm_leadership(soon(alone))
            return index, alone.machine.applied

        index, applied = group.wait(read())
        assert index == alone.raft.last_index
        assert applied >= index


def test_waiting_for_an_index_ends_at_the_deadline(group: Cluster, leader: OurHost) -> None:
    with pytest.raises(NoQuorum, match="999"):
        group.wait(leader.raft.reads.wait_until_applied(999, soon(leader, 0.2)))
    leader.propose(b"w")
    wanted = leader.raft.last_index + 1
    group.wait(leader.raft.reads.wait_until_applied(wanted, soon(leader)))
    assert leader.machine.applied >= wanted
