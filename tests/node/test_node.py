"""Groups of whole nodes keep their promises to callers during elections, kills, hand-overs and restarts."""

import json
from functools import partial
from typing import Any

import pytest

from chaos.workload.solo import next_build, next_chart
from cluster.node.reader import INDEX_WAITERS_MAX, READS_WAITING_MAX
from cluster.providers.hmmm_votes import TallyResult
from cluster.runtime.eager import EagerRunner
from cluster.runtime.exits import ExitCode
from cluster.storage.kv import ColumnFamily, KeyValueBatch
from swoosh.hashing import digest
from swoosh.outcome import (
    Accepted,
    Answer,
    Code,
    Refused,
    Unavailable,
    build_not_admitted_response,
    build_unknown_outcome_response,
)
from swoosh.state import as_project
from tests.helpers.raft.group import Group, NodeHost, accepted, activation, restart
from tests.helpers.raft.raft_group import append


def test_a_fault_in_regular_work_stops_the_node(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail() -> None:
        raise OSError("Input/output error")

    with Group(1) as group:
        host = group.others(group.leading())[0]
        monkeypatch.setattr(host.node.disk, "refresh_free_space", fail)
        group.run_until(lambda: host.stopped is not None)
        assert host.stopped and host.stopped.code is ExitCode.BUG


def test_a_caller_is_answered_before_the_leader_has_stored_the_new_state(group: Group, leader: NodeHost) -> None:
    told: list[tuple[Answer, int]] = []

    async def submit() -> None:
        [answer] = await leader.node.submitter.submit([item], leader.clock.monotonic() + 5)
        told.append((answer, leader.node.store.position().index))

    async def as_the_fast_path_does() -> None:
        EagerRunner().run(submit())

    item = group.create("atlas")
    _ = group.call(leader, as_the_fast_path_does())
    group.run_until(lambda: bool(told))
    group.converge()
    [(answer, stored)] = told
    assert accepted(answer).index == stored + 1


@pytest.mark.slow
def test_doubts_of_a_first_attempt_last(group: Group, leader: NodeHost, monkeypatch: pytest.MonkeyPatch) -> None:
    accepted(group.propose(leader.name, group.create("atlas")))
    too_early = group.people.item(group.people.document("CONTROL_PAUSED", {"reason": "a story"}, project="later"))
    assert isinstance(group.propose(leader.name, too_early), Refused)

    async def first_attempt(*_: object) -> list[Answer]:
        monkeypatch.undo()
        return [build_unknown_outcome_response("leadership was lost while it was on its way")]

    monkeypatch.setattr(leader.node.submitter, "_submit_once", first_attempt)
    again = leader.node.submitter.submit([too_early], leader.clock.monotonic() + 5)
    [answer] = group.answers(group.call(leader, again))
    assert isinstance(answer, Unavailable) and answer.code is Code.OUTCOME_UNKNOWN


def test_the_same_proposal_through_every_node_at_once_is_one_record(group: Group, leader: NodeHost) -> None:
    item = group.create("atlas")
    asked = [group.ask(name, item) for name in group.names for _ in range(3)]
    answers = [accepted(group.answers(each)[0]) for each in asked]
    assert len({answer.record_hash for answer in answers}) == 1
    assert sum(not answer.duplicate for answer in answers) == 1
    group.converge()


@pytest.mark.extended
def test_a_flood_through_a_follower_leaves_room_for_others(group: Group, leader: NodeHost, follower: NodeHost) -> None:
    """Waiting is counted in entries of the log, so it is the same on every machine."""
    group.latency = (0.001, 0.001)
    flood = [
        group.ask(host.name, group.create(f"{host.name}-{number}"))
        for host in (leader, follower)
        for number in range(450)
    ]
    group.run_until(flood[0].done)
    waited: list[int] = []
    while not all(asked.done() for asked in flood):
        before = leader.node.raft.last_index
        accepted(group.propose(follower.name, group.create(f"other-{len(waited)}", signer="op")))
        waited.append(leader.node.raft.last_index - before)
    assert max(waited) <= 3


@pytest.mark.slow
def test_an_isolated_leader_gives_no_final_refusal(group: Group) -> None:
    """It cannot know what the others have committed meanwhile, so it must not refuse because of its own HEAD."""
    old = group.leading()
    accepted(group.propose(old.name, group.create("atlas")))
    group.run(1.0)
    group.isolate(old)
    on_old_head = group.load(old.name, "atlas", head=digest("solo", "long ago"))
    asked = group.ask(old.name, on_old_head, within=0.4)
    (answer,) = group.answers(asked)
    assert isinstance(answer, Unavailable) and not answer.admitted
    group.run_until(lambda: any(host.is_leader() for host in group.others(old)))
    group.heal()
    group.converge()


def test_votes_are_refused_only_because_of_committed_state(group: Group, leader: NodeHost, follower: NodeHost) -> None:
    def polled(host: NodeHost) -> TallyResult:
        task = group.call(
            host, host.node.submitter.send_vote_and_get_tally("nowhere", None, host.clock.monotonic() + 0.4)
        )
        group.run_until(task.done)
        return task.result()

    assert isinstance(polled(follower), Refused)
    group.isolate(leader)
    assert isinstance(polled(leader), Unavailable), "it may lead no more"


def test_proposals_lost_with_a_leader_are_unknown_and_a_retry_settles_them(group: Group) -> None:
    old = group.leading()
    group.deafen(old)
    item = group.create("atlas")
    asked = group.ask(old.name, item, within=0.5)
    (answer,) = group.answers(asked)
    assert isinstance(answer, Unavailable) and answer.code is Code.OUTCOME_UNKNOWN
    old.kill()
    (retried,) = group.answers(group.ask(group.live()[0].name, item))
    assert accepted(retried).project == "atlas"
    group.heal()
    old.start()
    group.converge()
    creations = [data for data in group.records(old.name, "atlas") if b"PROJECT_CREATED" in data]
    assert len(creations) == 1


def test_a_stopping_leader_answers_all_waiting_callers(group: Group, leader: NodeHost) -> None:
    asked = [group.ask(leader.name, group.create(f"p{number}")) for number in range(20)]
    started = group.now
    group.wait(leader.node.stop())
    assert group.now - started < 1.0, "handed over"
    answers = [group.answers(each, 0.1)[0] for each in asked]
    assert all(isinstance(a, Accepted) or (isinstance(a, Unavailable) and not a.admitted) for a in answers), answers
    leader.latest.end(crash=False)
    group.converge()


@pytest.mark.slow
def test_in_a_group_of_five_entries_in_flight_commit_before_a_hand_over() -> None:
    """One follower that stores everything is not a majority."""
    with Group(7, nodes=5) as group:
        leader = group.leading()
        slow = [host.name for host in group.others(leader)][1:]
        for name in slow:
            group.hold(name, leader.name)
        asked = group.ask(leader.name, *[group.create(f"p{number}") for number in range(5)])
        group.run_until(lambda: leader.raft.last_index > leader.raft.commit_index)
        for name in slow:
            group.later(0.3, partial(group.release, name, leader.name))
        group.wait(leader.node.stop())
        assert [accepted(answer).project for answer in group.answers(asked, 0.1)] == [f"p{n}" for n in range(5)]


def test_waiting_reads_are_answered_when_the_node_stops() -> None:
    with Group(10, nodes=1) as group:
        leader = group.leading()
        waiting = group.loop.create_task(
            leader.node.reader.read("local", leader.clock.monotonic() + 60, min_index=10_000)
        )
        group.run(0.1)
        group.wait(leader.node.stop())
        group.run_until(waiting.done, 0.1)
        assert isinstance(waiting.result(), Unavailable)


def test_requests_are_held_through_an_election(group: Group) -> None:
    old = group.leading()
    follower = group.others(old)[0]
    old.kill()
    assert accepted(group.propose(follower.name, group.create("atlas"))).project == "atlas"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("second", "told"),
    [
        (Refused(Code.STALE_STATE, ("HEAD moved",)), Code.STALE_STATE),
        (Refused(Code.GUARD_REJECTED, ("not now",)), Code.OUTCOME_UNKNOWN),
        (build_not_admitted_response(Code.NO_LEADER, "it does not lead"), Code.OUTCOME_UNKNOWN),
    ],
)
def test_a_refusal_counts_only_if_it_also_rules_out_an_earlier_attempt(
    group: Group, monkeypatch: pytest.MonkeyPatch, second: Answer, told: Code
) -> None:
    follower = group.others(group.leading())[0]
    answers = [build_unknown_outcome_response("no answer")]

    async def submit(*_: object, **__: object) -> list[Answer]:
        return [answers.pop() if answers else second]

    monkeypatch.setattr(follower.node._forwarder, "submit", submit)
    (answer,) = group.answers(group.ask(follower.name, group.create("a")))
    assert not answers and isinstance(answer, Refused | Unavailable) and answer.code is told


def test_a_proposal_whose_answer_was_lost_is_sent_again_and_applied_once(monkeypatch: pytest.MonkeyPatch) -> None:
    with Group(25) as group:
        follower = group.others(group.leading())[0]
        submit = follower.node._forwarder.submit
        lost: list[Answer] = []

        async def loses_one(*arguments: Any, **options: Any) -> list[Answer]:
            answers = await submit(*arguments, **options)
            if not lost:
                lost.extend(answers)
                return [build_unknown_outcome_response("no answer")]
            return answers

        monkeypatch.setattr(follower.node._forwarder, "submit", loses_one)
        answer = accepted(group.propose(follower.name, group.create("atlas")))
        assert answer.duplicate and [answer.record_hash] == [accepted(each).record_hash for each in lost]


@pytest.mark.slow
def test_entries_behind_an_activation_in_flight_are_judged_by_the_new_chart(group: Group) -> None:
    for name in group.names:
        restart(group, name, next_build())
    leader = group.leading()
    asked = [group.ask(leader.name, activation(group, leader, next_chart()))]
    group.run_until(lambda: leader.raft.last_index > leader.raft.commit_index)
    asked.append(group.ask(leader.name, group.create("atlas")))
    assert [accepted(group.answers(each)[0]).transition for each in asked] == ["CHART_ACTIVATED", "PROJECT_CREATED"]
    group.converge()
    for host in group.live():
        made = host.node.machine.project("atlas")
        assert made is not None and as_project(made.regions).meta.chart_hash == next_chart().hash


@pytest.mark.parametrize(
    ("family", "start", "end"),
    [
        (ColumnFamily.PROJECT, b"atlas\0", b"atlas\1"),
        (ColumnFamily.HEAD, b"atlas", b"atlas\0"),
        (ColumnFamily.WAL, b"atlas\0", b"atlas\1"),
    ],
)
def test_any_read_of_a_damaged_row_stops_the_node(family: ColumnFamily, start: bytes, end: bytes) -> None:
    """The automatic proposals, the machine at its start, or the count of projects per signer."""
    with Group(13, nodes=1) as group:
        leader = group.leading()
        accepted(group.propose("n0", group.create("atlas")))
        group.run(1.0)
        (key, value), *_ = leader.kv.iterate(family, start, end)
        batch = KeyValueBatch()
        batch.put(family, key, value[:-1] + bytes([value[-1] ^ 1]))
        leader.kv.write(batch, sync=True)
        leader.kill()
        leader.start()
        group.run_until(lambda: not leader.alive, 5.0)
        assert leader.stopped is not None and leader.stopped.code is ExitCode.DAMAGED


def test_an_entry_of_an_unknown_format_ends_the_link_and_not_the_process(leader: NodeHost, follower: NodeHost) -> None:
    log = follower.log()
    _, last, its_term = log[-1]
    entry = (b"\0of another format", last + 1, follower.term())
    follower.raft.on_message(leader.name, append(follower.term(), entry, after=(last, its_term)))
    assert follower.log() == log and follower.alive
    assert follower.raft.refused["append_entries"] == 1


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(6))
def test_a_leader_that_was_paused_for_three_seconds_gives_no_old_answers(seed: int) -> None:
    """Its socket holds waiting reads, and a proposal that was decided on the HEAD before the pause."""
    with Group(100 + seed) as group:
        old = group.leading()
        accepted(group.propose(old.name, group.create("atlas")))
        group.converge()
        on_old_head = group.load(old.name, "atlas", key="on-old-head")
        group.run(0.01 * seed)
        old.latest.freeze()
        group.run_until(lambda: any(host.is_leader() for host in group.others(old)), 5.0)
        new = next(host for host in group.others(old) if host.is_leader())
        group.run(1.0)  # it makes automatic proposals too
        made = accepted(group.propose(new.name, group.load(new.name, "atlas")))
        heads: list[str] = []
        answers: list[Answer] = []

        async def read() -> None:
            if await old.node.reader.read("linearizable", old.clock.monotonic() + 5.0) is None:
                held = old.node.machine.project("atlas")
                assert held is not None
                heads.append(held.state_hash)

        async def propose() -> None:
            answers.extend(await old.node.submitter.submit([on_old_head], old.clock.monotonic() + 5.0))

        for work in (read, propose, read):
            group.spawn(work(), old)
        group.run(3.0)
        old.latest.thaw()
        group.run_until(lambda: bool(answers), 10.0)
        group.run(6.0)
        chain = [json.loads(record)["state_post_hash"] for record in group.records(new.name, "atlas")]
        not_old = set(chain[chain.index(made.state_post_hash) :])
        assert set(heads) <= not_old
        (answer,) = answers
        if isinstance(answer, Refused):
            assert answer.code is Code.STALE_STATE and answer.head in not_old
        else:
            assert isinstance(answer, Unavailable) and not answer.admitted
        group.converge()


@pytest.mark.slow
@pytest.mark.parametrize("slept", [0.0, 4.0], ids=["its process", "its machine"])
def test_a_paused_node_does_not_take_old_messages_for_new_ones(
    group: Group, leader: NodeHost, follower: NodeHost, slept: float
) -> None:
    """They waited in its sockets while it was paused. Only a new question to the leader shows that it is up to date."""
    group.run(2.0)
    assert follower.node.health.compute_staleness_seconds() < 1.0
    follower.latest.freeze()
    group.run(1.0)
    accepted(group.propose(leader.name, group.create("atlas")))
    group.run(3.0)
    follower.clock.slept = slept
    follower.latest.thaw()
    assert follower.node.health.compute_staleness_seconds() >= 4.0
    group.run_until(lambda: follower.node.health.compute_staleness_seconds() < 1.0)
    assert follower.node.machine.project("atlas") is not None


# --- stopping ---------------------------------------------------------------------------------------------------------


@pytest.mark.slow
def test_a_stopping_leader_accepts_nothing_more_and_waits_for_its_successor(group: Group) -> None:
    old = group.leading()
    in_flight = [group.ask(old.name, group.create(f"p{number}")) for number in range(20)]
    group.run(0.005)
    handing = group.loop.create_task(old.node.begin_shutdown())
    group.run(0.0)
    assert old.node.health.unready_reason is not None and "shutting down" in old.node.health.unready_reason
    group.run_until(handing.done, 3.0)
    assert old.raft.leader not in (None, old.name), "callers are now sent to the new leader"
    late = group.ask(old.name, group.create("late"))
    assert accepted(group.answers(late)[0]).project == "late"
    assert {accepted(group.answers(asked)[0]).project for asked in in_flight} == {f"p{n}" for n in range(20)}


def test_every_node_holds_requests_during_a_hand_over_for_the_next_leader(group: Group) -> None:
    old = group.leading()
    handing = group.loop.create_task(old.node.begin_shutdown())
    group.run(0.0)
    asked = {host.name: group.ask(host.name, group.create(f"at-{host.name}")) for host in group.hosts.values()}
    group.run_until(handing.done, 3.0)
    for name, waiting in asked.items():
        assert accepted(group.answers(waiting)[0]).project == f"at-{name}"


def test_a_leader_that_stops_without_a_successor_does_not_delay_callers(group: Group) -> None:
    old = group.leading()
    group.isolate(old)
    handing = group.loop.create_task(old.node.begin_shutdown())
    group.run(0.0)
    asked = group.ask(old.name, group.create("p"))
    group.run_until(handing.done, 2 * group.timing.election_max + 0.2)
    answer = group.answers(asked, 0.2)[0]
    assert isinstance(answer, Unavailable) and not answer.admitted


# --- limits for waiting requests --------------------------------------------------------------------------------------


def code_of(answer: Unavailable | None) -> Code | None:
    return None if answer is None else answer.code


@pytest.mark.slow
def test_the_number_of_reads_that_wait_for_an_index_is_limited(group: Group) -> None:
    node = group.leading().node
    far = node.raft.applied_index + 1_000
    due = node.clock.monotonic() + 3.0
    waiting = [
        group.loop.create_task(node.reader.read("local", due, min_index=far + number % 7))
        for number in range(INDEX_WAITERS_MAX)
    ]
    group.run(0.1)
    refused = group.wait(node.reader.read("local", due, min_index=far))
    assert refused is not None and not refused.admitted
    assert (refused.code, node.clock.monotonic() < due) == (Code.OVERLOADED, True), "told at once"
    assert str(INDEX_WAITERS_MAX) in refused.reason
    assert group.wait(node.reader.read("linearizable", due)) is None
    assert group.wait(node.reader.read("local", due, min_index=node.raft.applied_index)) is None
    group.run_until(lambda: all(each.done() for each in waiting))
    assert {code_of(each.result()) for each in waiting} == {Code.STALE_READ}
    due = node.clock.monotonic() + 0.5
    assert code_of(group.wait(node.reader.read("local", due, min_index=far))) is Code.STALE_READ, "there is room again"


@pytest.mark.slow
def test_the_number_of_reads_that_wait_for_a_leader_is_limited(group: Group) -> None:
    host = group.others(group.leading())[0]
    group.isolate(host)
    node = host.node
    due = host.node.clock.monotonic() + 8.0
    waiting = [group.loop.create_task(node.reader.read("linearizable", due)) for _ in range(READS_WAITING_MAX)]
    group.run(0.1)
    assert code_of(group.wait(node.reader.read("linearizable", due))) is Code.OVERLOADED
    assert group.wait(node.reader.read("local", due)) is None
    group.heal()
    group.run_until(lambda: all(each.done() for each in waiting))
    assert {code_of(each.result()) for each in waiting} == {None}
    assert group.wait(node.reader.read("linearizable", node.clock.monotonic() + 1.0)) is None
