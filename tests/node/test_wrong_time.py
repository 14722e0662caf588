"""All clocks of a cluster are wrong at once, as after a mistake of their time server."""

from itertools import pairwise

import pytest

from cluster.raft import skew
from swoosh import log_time, wal
from swoosh.outcome import Answer, Code, Unavailable
from tests.helpers.raft.group import Group, accepted

HOUR_US = 3_600_000_000
AHEAD_US = 30_000_000
BELIEVED_SECONDS = 3.0


def set_clocks(group: Group, ahead_us: int) -> None:
    for name in group.names:
        group.hosts[name].set_wall_offset(ahead_us)


def create(group: Group, project: str) -> Answer:
    """The answer to a proposal that is given some seconds to be accepted."""
    return group.propose(group.leading().name, group.create(project))


def refusal(answer: Answer) -> str:
    assert isinstance(answer, Unavailable) and answer.code is Code.CLOCK and not answer.admitted, answer
    return answer.reason


def accept_clocks(group: Group) -> Answer:
    """What `swoosh clock accept` does."""
    leader = group.leading()
    wall_ms = leader.clock.wall_us() // 1000
    chart = group.node(leader.name).machine.chart
    transition, inputs = log_time.build_clock_acceptance_step(chart, wall_ms, leader.raft.log_ahead_of_clock_us // 1000)
    return group.propose(leader.name, group.command(leader.name, transition, inputs))


def stamps(group: Group) -> list[int]:
    """The stamps of all entries with records, in the order of the log."""
    name = group.leading().name
    found = {
        record.index: record.timestamp
        for project in group.node(name).machine.project_ids()
        for record in map(wal.decode_wal_record, group.records(name, project))
    }
    return [found[index] for index in sorted(found)]


@pytest.fixture(autouse=True)
def _quickly_believed(monkeypatch: pytest.MonkeyPatch) -> None:
    """Virtual time costs real time, too."""
    monkeypatch.setattr(skew, "JUMP_WAIT_SECONDS_MAX", BELIEVED_SECONDS)


@pytest.mark.slow
def test_nothing_is_stamped_while_all_clocks_are_ahead_for_a_moment(group: Group) -> None:
    accepted(create(group, "before"))
    term = group.leading().term()
    set_clocks(group, 8 * HOUR_US)
    group.run(1.0)
    assert "all clocks jumped 8 h ahead" in refusal(create(group, "ahead"))
    set_clocks(group, 0)
    group.run(1.0)
    accepted(create(group, "after"))
    assert group.leading().term() == term, "no clock was further off than the others"


@pytest.mark.slow
def test_a_jump_of_two_clocks_is_not_called_one_of_all(group: Group) -> None:
    accepted(create(group, "before"))
    jumping = group.others(group.leading())
    for host in jumping:
        host.set_wall_offset(AHEAD_US)
    group.run(1.5)
    assert all(host.raft.clock_problem.startswith("most clocks jumped 30 s ahead") for host in jumping)


@pytest.mark.slow
def test_clocks_that_stay_as_they_are_set_are_believed(group: Group) -> None:
    accepted(create(group, "before"))
    set_clocks(group, 8 * HOUR_US)
    group.run(1.0)
    refusal(create(group, "early"))
    group.run(BELIEVED_SECONDS)
    accepted(create(group, "late"))


def test_an_admin_ends_the_wait_for_clocks_that_were_set_right() -> None:
    with Group(3, wall_offsets_us=(-8 * HOUR_US,) * 3) as group:
        accepted(create(group, "before"))
        set_clocks(group, 0)
        group.run(1.0)
        refusal(create(group, "now"))
        accepted(accept_clocks(group))
        accepted(create(group, "then"))
        first, *_, last = stamps(group)
        assert last - first > 7 * HOUR_US


@pytest.mark.extended
def test_an_admin_lets_a_log_that_is_ahead_go_on() -> None:
    """The log's time goes on at half speed, never back, and meets real time. A node that restarts takes part."""
    with Group(4, wall_offsets_us=(AHEAD_US,) * 3) as group:
        accepted(create(group, "ahead"))
        set_clocks(group, 0)
        group.run(BELIEVED_SECONDS + 1)
        assert "ahead of the clocks" in refusal(create(group, "blocked"))
        accepted(accept_clocks(group))
        accepted(create(group, "on"))
        restarted, other = group.others(group.leading())
        restarted.kill()
        group.run(4.0)
        accepted(create(group, "later"))
        other.kill()
        restarted.start()
        accepted(create(group, "both"))
        assert group.leading().raft.log_ahead_of_clock_us > AHEAD_US / 2
        other.start()
        group.run(2 * AHEAD_US / 1e6)
        accepted(create(group, "met"))
        assert group.leading().raft.log_ahead_of_clock_us < 1_000_000
        assert all(earlier < later for earlier, later in pairwise(stamps(group)))


@pytest.mark.parametrize("offset_us", [HOUR_US, -HOUR_US])
def test_a_node_that_has_started_with_wrong_clocks_follows_the_leader_later(group, monkeypatch, offset_us) -> None:
    monkeypatch.setattr(skew, "JUMP_WAIT_SECONDS_MAX", 300.0)
    accepted(create(group, "before"))
    restarted, _ = group.others(group.leading())
    restarted.kill()
    set_clocks(group, offset_us)
    restarted.start()
    group.run(3.0)
    refusal(create(group, "wrong"))
    set_clocks(group, 0)
    group.run(1.5)
    assert "clocks jumped" in restarted.raft.clock_problem
    accepted(create(group, "right"))
    group.run(1.0)
    assert restarted.raft.clock_problem is None


def test_a_clock_that_is_corrected_alone_is_no_jump_of_all(group: Group) -> None:
    """A node that started with a wrong clock while another was away goes on as soon as that clock is right."""
    wrong, away, _ = group.names
    group.hosts[away].kill()
    group.hosts[wrong].set_wall_offset(-1_600_000_000)
    group.hosts[wrong].kill()
    group.hosts[wrong].start()
    group.run(2.0)
    group.hosts[wrong].set_wall_offset(0)
    group.hosts[away].start()
    group.run(1.5)
    assert [group.node(name).raft.clock_problem for name in group.names] == [None] * 3


@pytest.mark.parametrize(
    "steps",
    [
        [(0, 1.5), (0, 3), (1, -1.5), (1, -3), (0, 0, 1, 0)],
        [(0, 1.5), (0, 3), (0, 0), (1, 1.5), (1, 3), (1, 0)],
    ],
    ids=["opposite ways at once", "the same way in turn"],
)
def test_two_drifted_clocks_that_are_corrected_are_no_jump_of_most(group: Group, steps) -> None:
    """Each step sets clocks, and lists each node's number with its offset in seconds."""
    accepted(create(group, "before"))
    for step in steps:
        for number, seconds in zip(step[::2], step[1::2], strict=True):
            group.hosts[group.names[number]].set_wall_offset(round(seconds * 1_000_000))
        group.run(1.5)
    assert [group.node(name).raft.clock_problem for name in group.names] == [None] * 3
    accepted(create(group, "after"))
