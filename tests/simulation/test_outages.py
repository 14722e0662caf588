"""Each pause of all writes that lasts over five seconds is reported with its length, and no other is."""

import random
from contextlib import closing
from itertools import pairwise

import pytest

from chaos.simulation.plan import Plan, Step
from chaos.simulation.run import Simulation
from cluster.events.merging import merge_histories
from cluster.events.outages import JOINED_GAP_MS_MAX, derive_availability

pytestmark = pytest.mark.slow
CALL_SECONDS = 0.25
LONG_PAUSE_MS = 5_000
TOLERANCE_MS = 2_000
NODES = ("n0", "n1", "n2")
FAULTS = {
    "crash": {},
    "restart": {},
    "pause": {},
    "isolate": {},
    "disk_low": {},
    "slow_disk": {"sync": 8.0},
}


class OutageSimulation(Simulation):
    """Lets a caller write all the time, and notes when any node applies one of its steps for the first time."""

    def observe(self, faults):
        self._start()
        self._cause(faults)
        return self._derive_availability()

    def observe_freeze_with_wrong_clocks(self):
        self._start()
        for host in self._hosts.values():
            host.set_wall_offset(-10_000_000)
        self._work(15)
        self._cause([("pause", "FG", 8)])
        for host in self._hosts.values():
            host.set_wall_offset(0)
        self._work(15)
        return self._derive_availability()

    def _start(self):
        # The usual license would lapse during a fault. That is an outage, but this caller's steps need no license.
        self._systems.authority.update_behaviour({"life_ms": 3_600_000})
        self._loop.run_until_complete(self._systems.start_servers())
        for host in self._hosts.values():
            host.start()
        self._run_for(4)
        self.written_ms = []
        self._newest = 0
        self._work(6)

    def _cause(self, faults):
        for do, nodes, seconds in faults:
            leader = self._list_nodes()[0].raft.leader
            names = dict(zip("LFG", [leader, *(name for name in NODES if name != leader)], strict=True))
            for letter in nodes:
                if do == "clock_back":  # the simulation's own fault changes only a minority of the clocks
                    self._set_clock_back(self._hosts[names[letter]], seconds)
                else:
                    self._loop.call_soon(self._perform_step, Step(0, do, names[letter], seconds, FAULTS[do]))
            self._work(seconds + 16)

    def _derive_availability(self):
        histories = {node.events.node: node.events.build_excerpt(0, 2**53).events for node in self._list_nodes()}
        self.merged = merge_histories(histories)
        return derive_availability(histories, self.merged, ())

    def _set_clock_back(self, host, seconds):
        host.set_wall_offset(-10_000_000)
        self._loop.call_later(seconds, host.set_wall_offset, 0)

    def _work(self, seconds):
        for _ in range(round(seconds / CALL_SECONDS)):
            self._loop.call_soon(self._perform_step, Step(0, "move", "c0", with_={"project": "p0"}))
            self._run_for(CALL_SECONDS)
            outlines = (node.machine.read_outline("p0") for node in self._list_nodes())
            newest = max((each.seq for each in outlines if each), default=0)
            if newest > self._newest:
                self._newest = newest
                self.written_ms.append(self._context.clock.wall_us() // 1000)

    def _list_nodes(self):
        return [host.process.node for host in self._hosts.values() if host.process and host.process.listening]


def find_pauses(written_ms):
    """A single moment of service between two pauses ends no outage, so such pauses count as one."""
    pauses = []
    for at, until in pairwise(written_ms):
        if until - at <= 2_500:
            continue
        is_joined = pauses and at - pauses[-1][1] <= JOINED_GAP_MS_MAX
        pauses.append((pauses.pop()[0] if is_joined else at, until))
    return pauses


def compare_with_callers(faults, seed):
    simulation = OutageSimulation(Plan(seed, rarer=100))
    try:
        availability = simulation.observe(faults)
    finally:
        simulation.close()
    start = simulation.written_ms[0]
    story = "\n".join(f"{event.at_ms - start} {event.node} {event.text}" for event in simulation.merged)
    pauses = [(at - start, until - at) for at, until in find_pauses(simulation.written_ms)]
    outages = [(each.at_ms - start, each.length_ms) for each in availability.outages]
    story += f"\n{faults=} {pauses=} {outages=}"

    def matches(one, other):
        return abs(one[0] - other[0]) <= 2 * TOLERANCE_MS and abs(one[1] - other[1]) <= TOLERANCE_MS

    assert not availability.unknown, story
    for pause in pauses:
        assert pause[1] <= LONG_PAUSE_MS or any(matches(pause, outage) for outage in outages), story
    for outage in outages:
        assert any(matches(pause, outage) for pause in pauses), story
    return [each.cause for each in availability.outages]


@pytest.mark.parametrize(
    ("do", "nodes", "cause"),
    [
        ("crash", "L", None),
        ("crash", "LFG", "all nodes were down"),
        ("pause", "FG", "were frozen"),
        ("isolate", "LF", "contact with a majority"),
        ("disk_low", "LFG", "low disk space"),
        ("slow_disk", "FG", "could not get its entries stored"),
    ],
)
def test_the_outages_are_the_pauses_that_a_caller_has_seen(do, nodes, cause):
    causes = compare_with_callers([(do, nodes, 12)], seed=1)
    assert all(cause in each for each in causes) and bool(causes) == bool(cause), causes


def test_an_outage_includes_the_time_in_which_the_leader_could_not_even_append():
    """With this seed, the followers commit an entry before the leader's slow sync of it ends."""
    compare_with_callers([("disk_low", "FG", 11), ("pause", "LF", 7), ("slow_disk", "LFG", 10)], seed=17)


@pytest.mark.parametrize("seconds", [15, *(pytest.param(each, marks=pytest.mark.extended) for each in (18, 20, 24))])
def test_a_jump_of_all_clocks_and_its_correction_are_two_outages(seconds):
    """The simulated caller keeps the true time, and is also refused in between, so its pauses are not compared."""
    with closing(OutageSimulation(Plan(1, rarer=100))) as simulation:
        back, ahead = simulation.observe([("clock_back", "LFG", seconds)]).outages
    assert "all clocks jumped 10 s back" in back.cause and "all clocks jumped 10 s ahead" in ahead.cause
    assert [event.code for event in simulation.merged if event.node is None].count("clock") == 2
    assert [back.length_ms, ahead.length_ms] == pytest.approx([10_000, 10_000], abs=TOLERANCE_MS)


def test_faults_between_a_jump_of_all_clocks_and_its_correction_have_their_true_times():
    with closing(OutageSimulation(Plan(1, rarer=100))) as simulation:
        jump, freeze, correction = simulation.observe_freeze_with_wrong_clocks().outages
    assert "were frozen" in freeze.cause
    assert "accepted in" not in jump.cause
    beginnings = [each.at_ms - jump.at_ms for each in (freeze, correction)]
    assert beginnings == pytest.approx([15_000, 39_000], abs=TOLERANCE_MS)
    assert [jump.length_ms, freeze.length_ms] == pytest.approx([10_000, 8_000], abs=TOLERANCE_MS)


@pytest.mark.extended
@pytest.mark.parametrize("seed", range(30))
def test_faults_at_random(seed):
    rng = random.Random(seed)
    targets = ("L", "F", "LF", "FG", "LFG")
    compare_with_callers([(rng.choice(list(FAULTS)), rng.choice(targets), rng.randint(2, 20)) for _ in "abc"], seed)
