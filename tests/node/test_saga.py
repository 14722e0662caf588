"""The saga on whole nodes: the leader or a follower dies before or after any step, even during an earlier recovery.

In all cases the receiver carries out each effect once, and soon no request is open.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from itertools import product
from typing import Any

import pytest

from chaos.simulation.process import CURRENT, ProcessEnded
from cluster.network.outbound import OutboundRules
from cluster.providers.environment import EffectReceiverSettings, EnvironmentProvisioner
from cluster.providers.provider import Provider
from cluster.runtime import exits
from cluster.runtime.randomness import SeededEntropy
from cluster.storage.store import Store
from swoosh import state
from swoosh.outcome import Accepted, Answer
from swoosh.state import Asset
from tests.helpers.raft.group import Group, NodeHost, accepted
from tests.helpers.standins.receiver import ADDRESS, URL, Dead, ReceiverHost, Way

PROJECT = "atlas"
REST_SECONDS = 10.0
RESTART_SECONDS = 1.0
DIRECTIONS = {"provision": "CONFIRMED", "revert": "REVERTED"}

EDGES = {
    "before the request commits": ("", "journal.barrier.before"),
    "with the request on its own disk": ("", "journal.barrier.after"),
    "after the commit, before the call": ("", "effect.committed"),
    "after the call, before the receipt is proposed": ("", "effect.answered"),
    "with the receipt on its way into the log": ("effect.answered", "journal.barrier.before"),
    "with the receipt on its own disk": ("effect.answered", "journal.barrier.after"),
    "as the receipt is applied": ("effect.answered", "applied"),
    "after all": ("", "effect.proposed"),
}
"""An edge is a failpoint that counts from the moment another failpoint was reached."""


class Town:
    """A group, a receiver, and a project with one asset."""

    def __init__(self, group: Group, site: ReceiverHost, ways: dict[str, Way]) -> None:
        self.group = group
        self.site = site
        self.ways = ways
        self.deaths: list[str] = []

    def found(self) -> None:
        """The project is licensed and its capacity allocated."""
        group = self.group
        people = self.group.people
        leader = group.leading()
        body = {"license_id": "l", "status": "active", "valid_until": people.now_ms + 10**9}
        accepted(group.propose(leader.name, group.create(PROJECT)))
        group.propose(
            leader.name,
            people.fact_item("license", people.machine.cluster_id, body, expires_at=people.now_ms + 10**9),
        )
        group.run_until(lambda: self.regions().boot.phase == "LICENSED")
        group.run_until(lambda: self.leader().node.machine.registry.get_newest_fact("capacity", "default") is not None)
        asset = {"name": "vm-1", "kind": "vm", "units": 1}
        self.propose("ENVIRONMENT_CAPACITY_ALLOCATED", {"assets": [asset]}, "allocate")

    def leader(self) -> NodeHost:
        leader = self.group.leader()
        assert isinstance(leader, NodeHost)
        return leader

    def regions(self, host: NodeHost | None = None) -> state.ProjectRegions:
        held = (host or self.leader()).node.machine.project(PROJECT)
        assert held is not None
        return state.as_project(held.regions)

    def propose(self, transition: str, inputs: dict[str, Any], key: str) -> None:
        """As the SDK does it: the same key until it is accepted."""
        deadline = self.group.now + 60.0
        while not isinstance(self._ask(transition, inputs, key), Accepted):
            assert self.group.now < deadline, transition
            self.group.run(0.05)

    def _ask(self, transition: str, inputs: dict[str, Any], key: str) -> Answer | None:
        """The answer of a follower; None if none is ready, or it dies meanwhile."""
        group = self.group
        leader = self.group.leader()
        ready = [host for host in group.live() if host is not leader and host.node.health.has_caught_up and host.links]
        held = ready[0].node.machine.project(PROJECT) if leader and ready else None
        if held is None:
            return None
        document = group.people.document(transition, inputs, project=PROJECT, key=key, head=held.state_hash)
        task = group.ask(ready[0].name, group.people.item(group._now(document)), within=2.0)
        given_up = group.now + 3.0
        group.run_until(lambda: task.done() or group.now > given_up)
        return task.result()[0] if task.done() and not task.cancelled() else None

    def asset(self, host: NodeHost | None = None) -> Asset:
        return self.regions(host).environment.assets["vm-1"]

    def request(self, direction: str) -> None:
        step, effect = {"provision": ("REQUESTED", "up"), "revert": ("REVERT_REQUESTED", "down")}[direction]
        self.propose(f"ENVIRONMENT_EFFECT_{step}", {"asset": "vm-1", "effect": effect}, f"ask-{direction}")

    def rests(self, direction: str) -> bool:
        """Whether every node is up and has the step behind it."""
        hosts = self.group.live()
        return len(hosts) == len(self.group.names) and all(
            host.node.health.unready_reason is None and self.asset(host).state == DIRECTIONS[direction]
            for host in hosts
        )

    def comes_to_rest(self, direction: str) -> None:
        self.group.run_until(lambda: self.rests(direction), REST_SECONDS + len(self.deaths) * RESTART_SECONDS)
        self.group.converge()

    # --- deaths -------------------------------------------------------------------------------------------------------

    def dies(self, victim: str, edge: str, then: Callable[[], None] = lambda: None) -> None:
        """At this edge, the leader, a follower or every node dies, and is started again; after that, ``then``."""
        after, place = EDGES[edge]

        def strike() -> None:
            leader = self.group.leader()
            if leader is None:
                exits.arm_failpoint(place, 1, strike)
                return
            live = self.group.live()
            hosts = {"leader": [leader], "follower": [h for h in live if h is not leader][:1], "everybody": live}[
                victim
            ]
            self.deaths.append(f"{victim} {edge}")
            dying = CURRENT.get() in [host.latest for host in hosts]
            for host in hosts:
                host.kill()
                self.group.later(RESTART_SECONDS, host.start)
            then()
            if dying:
                raise ProcessEnded

        def arm() -> None:
            exits.arm_failpoint(place, 1, strike)

        if after:
            exits.arm_failpoint(after, 1, arm)
        else:
            arm()


@contextmanager
def town(seed: int, **how: Any) -> Iterator[Town]:
    site = ReceiverHost()
    ways = dict[str, Way]()

    def providers(host: NodeHost, rules: OutboundRules, store: Store) -> list[Provider]:
        ways[host.name] = Way(site, rules, host.clock, host.cluster.later)
        return [
            EnvironmentProvisioner(
                EffectReceiverSettings(URL), ways[host.name], SeededEntropy(f"{seed}/{host.name}/{host.starts}")
            )
        ]

    with Group(seed, providers=providers, reachable=[ADDRESS], **how) as group:
        made = Town(group, site, ways)
        made.found()
        yield made


def check_effects(made: Town, *directions: str) -> None:
    assert made.site.effects() == [(PROJECT, "vm-1", direction) for direction in directions]
    assert made.site.ground.standing == ({(PROJECT, "vm-1")} if directions[-1] == "provision" else set())


@pytest.mark.system
@pytest.mark.parametrize("victim", ["leader", pytest.param("follower", marks=pytest.mark.extended), "everybody"])
@pytest.mark.parametrize("edge", EDGES)
def test_a_crash_at_any_step_leaves_one_effect_and_no_open_request(edge: str, victim: str) -> None:
    with town(2) as made:
        for direction in DIRECTIONS:
            made.dies(victim, edge)
            made.request(direction)
            made.comes_to_rest(direction)
        assert made.deaths == [f"{victim} {edge}"] * 2
        check_effects(made, *DIRECTIONS)


CALLS = [edge for edge, (after, place) in EDGES.items() if place != "effect.proposed"][2:]


@pytest.mark.parametrize(
    ("first", "second"),
    [pytest.param(one, two, marks=() if one == two else pytest.mark.extended) for one, two in product(CALLS, CALLS)],
)
@pytest.mark.system
def test_a_second_crash_during_recovery_changes_nothing(first: str, second: str) -> None:
    """The next leader continues the same step, and dies during it too."""
    with town(3) as made:
        for direction in DIRECTIONS:
            made.dies("leader", first, then=lambda: made.dies("leader", second))
            made.request(direction)
            made.comes_to_rest(direction)
            exits.disarm_failpoints()  # the second edge may lie behind what the first death left to do
        assert made.deaths.count(f"leader {first}") >= 2
        check_effects(made, *DIRECTIONS)


def slow(way: Way, seconds: float) -> None:
    """Seconds that requests for effects, and their answers, take to arrive."""
    way.delay = lambda call: seconds if call.method == "POST" else 0.005


@pytest.mark.slow
def test_a_late_call_of_a_replaced_leader_is_refused() -> None:
    """The call was sent before the node was cut off. When it arrives, a new leader has already provisioned and reverted
    the asset."""
    with town(4) as made:
        group = made.group
        old = made.leader()
        left = list[bool]()
        slow(made.ways[old.name], 6.0)
        exits.arm_failpoint("effect.committed", 1, lambda: left.append(True))
        made.request("provision")
        group.run_until(lambda: bool(left))
        group.isolate(old)
        group.run_until(lambda: made.leader() is not old and made.asset().state == "CONFIRMED")
        made.request("revert")
        group.run_until(lambda: made.asset().state == "REVERTED")
        assert [status for _, status in made.site.calls] == [200, 200], "the first call is still on its way"
        group.run_until(lambda: len(made.site.calls) == 3)
        newest = made.site.calls[0][0]
        (request, status) = made.site.calls[2]
        assert status == 409 and (request["action"], request["effect"]) == ("provision", newest["effect"])
        assert request["term"] < newest["term"] and request["index"] == newest["index"]
        group.heal()
        group.converge()
        check_effects(made, "provision", "revert")


@pytest.mark.slow
def test_what_is_on_hold_can_be_taken_back() -> None:
    with town(7) as made:
        made.request("provision")
        made.comes_to_rest("provision")
        made.propose("CONTROL_PAUSED", {"reason": "enough"}, "pause")
        made.request("revert")
        made.comes_to_rest("revert")
        check_effects(made, "provision", "revert")


@pytest.mark.slow
def test_two_leaders_send_the_same_request() -> None:
    """The old leader's request arrives first. Both requests name the same effect."""
    with town(5) as made:
        group = made.group
        old = made.leader()
        for name, way in made.ways.items():
            if name != old.name:
                slow(way, 1.0)
        exits.arm_failpoint("effect.answered", 1, lambda: group.isolate(old))
        made.request("provision")
        group.run_until(lambda: len(made.site.calls) == 2)
        group.heal()
        made.comes_to_rest("provision")
        (first, one), (second, other) = made.site.calls[:2]
        assert (first["effect"], one, other) == (second["effect"], 200, 200) and first["term"] < second["term"]
        check_effects(made, "provision")


def test_a_receiver_that_dies_after_storing_a_request_finishes_it_after_a_restart() -> None:
    with town(6) as made:

        def die() -> None:
            made.group.later(3.0, made.site.start)
            raise Dead

        exits.arm_failpoint("receiver.written", 1, die)
        made.request("provision")
        made.group.run_until(lambda: made.rests("provision"), 60.0)
        assert len(made.site.calls) == 1, "the first was never answered"
        check_effects(made, "provision")
