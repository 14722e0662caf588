"""Retention on whole nodes whose clocks are wrong, or that were down: nothing is removed on a guess."""

import pytest

from cluster.providers import time_observer
from cluster.providers.remover import ExpiredDataRemover
from swoosh import log_time
from swoosh.observed_time import GAPS_ACCEPTED_TRANSITION
from swoosh.outcome import Refused
from swoosh.proposal import DEFAULT_PROJECT
from tests.helpers.raft.group import Group, accepted

PERIOD = 10.0


class GroupWithRetention:
    """A cluster with a period and one record."""

    def __init__(self, group, *, has_period=True):
        self.group = group
        self.write()
        if has_period:
            self.set_period()

    def set_period(self):
        accepted(self.command("CLUSTER_RETENTION_SET", {"period_ms": int(PERIOD * 1000), "allow_short": True}))

    @property
    def node(self):
        return self.group.leading().node

    @property
    def has_removed(self):
        return any(host.node.store.read_removed_records_summary(DEFAULT_PROJECT) for host in self.group.live())

    @property
    def problem(self):
        return next(each.problem for each in self.node.providers if isinstance(each, ExpiredDataRemover))

    def command(self, transition, inputs):
        name = self.group.leading().name
        return self.group.propose(name, self.group.command(name, transition, inputs))

    def write(self):
        name = self.group.leading().name
        accepted(self.group.propose(name, self.group.load(name)))

    def boot(self, *, ahead=0.0, down=0.0):
        for host in self.group.hosts.values():
            host.kill()
        self.group.run(down)
        self.set_clocks(ahead)
        for host in self.group.hosts.values():
            host.start()

    def set_clocks(self, ahead):
        for host in self.group.hosts.values():
            host.set_wall_offset(int(ahead * 1e6))


def make_group(nodes):
    return Group(1, nodes=nodes, providers=lambda host, rules, store: [ExpiredDataRemover(store, None, [], list)])


@pytest.fixture(params=[1, 3])
def site(request):
    with make_group(request.param) as group:
        yield GroupWithRetention(group)


@pytest.fixture
def single():
    with make_group(1) as group:
        yield GroupWithRetention(group)


def test_a_gap_survives_restarts_and_counts_once_an_admin_accepts_it(site):
    site.boot(ahead=40 * 86_400)  # before the leader has recorded any time
    site.write()
    site.boot(ahead=40 * 86_400)
    site.group.run(3.0)
    assert not site.has_removed and "`swoosh retention accept`" in site.problem
    gaps = site.node.time_observer.build_status()
    other = site.command(GAPS_ACCEPTED_TRANSITION, {"gaps": [{**gaps[0], "end_ms": gaps[0]["end_ms"] + 1}]})
    assert isinstance(other, Refused) and "no such gap" in other.reasons[0]
    assert not site.has_removed
    accepted(site.command(GAPS_ACCEPTED_TRANSITION, {"gaps": gaps}))
    site.group.run_until(lambda: site.has_removed, 1.5)
    assert site.problem is None and not site.node.time_observer.build_status()


def test_without_an_admin_records_leave_after_their_true_period_and_the_warning_ends(single):
    single.boot(ahead=3_600)
    single.group.run(0.8 * PERIOD)
    assert not single.has_removed and single.problem
    single.group.run_until(lambda: single.has_removed and single.problem is None, PERIOD)


def test_a_jump_under_a_running_leader_is_a_gap_also_after_the_clocks_are_accepted(single):
    single.group.run(1.0)
    single.set_clocks(3_600)
    accepted(
        single.command(*log_time.build_clock_acceptance_step(single.node.chart, single.node.clock.wall_us() // 1000, 0))
    )
    single.group.run(3.0)
    assert not single.has_removed and single.problem


@pytest.mark.slow
def test_a_clock_that_is_corrected_after_a_wrong_boot_removes_nothing_and_writes_go_on(single):
    single.boot(ahead=3_600)
    single.group.run(2.0)
    single.boot(ahead=0)
    single.group.run(2.0)
    node = single.node
    ahead_ms = node.raft.log_ahead_of_clock_us // 1000
    accepted(single.command(*log_time.build_clock_acceptance_step(node.chart, node.clock.wall_us() // 1000, ahead_ms)))
    single.write()
    single.group.run(3.0)
    assert not single.has_removed
    assert "do not accept it" in single.problem and "retention accept" not in single.problem
    single.group.run_until(lambda: single.has_removed, 3 * PERIOD)


@pytest.mark.slow
def test_an_idle_cluster_needs_nobody_after_a_restart(single):
    single.group.run(0.8 * PERIOD)
    single.boot(down=0.1)
    single.group.run_until(lambda: single.has_removed or single.problem, PERIOD / 2)
    assert single.problem is None


@pytest.mark.slow
def test_a_change_of_leader_leaves_no_gap_that_matters():
    with make_group(3) as group:
        site = GroupWithRetention(group)
        group.run(0.5 * PERIOD)
        group.leading().kill()
        group.run_until(lambda: site.has_removed, 0.8 * PERIOD)
        assert site.problem is None


@pytest.mark.slow
def test_a_node_that_boots_on_a_low_disk_still_removes_old_records(single):
    single.group.leading().free_bytes = 0
    single.boot()
    single.group.run_until(lambda: single.has_removed, 2 * PERIOD)


def test_a_period_that_is_set_after_a_wrong_boot_removes_nothing_early():
    with make_group(1) as group:
        site = GroupWithRetention(group, has_period=False)
        site.boot(ahead=40 * 86_400)
        site.set_period()
        group.run(3.0)
        assert not site.has_removed and site.problem


def test_time_is_observed_without_a_period_too(monkeypatch):
    monkeypatch.setattr(time_observer, "UNHURRIED_SECONDS", 0.5)
    with make_group(1) as group:
        site = GroupWithRetention(group, has_period=False)
        group.run(1.2 * PERIOD)
        site.boot()
        site.set_period()
        group.run_until(lambda: site.has_removed, 2.0)
        assert site.problem is None
