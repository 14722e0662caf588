"""A node does its duties for projects that are not in memory, and loads them only for a step."""

import pytest

from chaos.workload.solo import TERM
from cluster.node import node as node_module
from cluster.node.automatic_proposals import AutomaticProposer
from cluster.node.forwarder import BUSY_MESSAGES, MESSAGE_FILL_SECONDS_MAX, MESSAGES_IN_FLIGHT_MAX
from cluster.node.parts import NodeIntervals
from cluster.providers.provider import LeaderTermContext
from cluster.providers.remover import ExpiredDataRemover
from cluster.security.node_key import NodeKey
from swoosh.outcome import Code
from tests.helpers.common.running import running
from tests.helpers.core.eviction import evict_all
from tests.helpers.node.leading import Leading
from tests.helpers.node.stored_solo import StoredSolo
from tests.helpers.raft.group import Group, accepted


@pytest.fixture
def leader(monkeypatch):
    """A leader whose machine reads from a store."""
    monkeypatch.setattr("tests.helpers.node.leading.Solo", lambda _, **options: StoredSolo(**options))
    leader = Leading(window_source="always_open")
    leader.machine, key = leader.solo.stored, NodeKey.from_private_key(leader.solo.keys["n1"])
    leader.leadership = LeaderTermContext(TERM, leader.machine, leader.clock, key, leader.submit)
    for project in ("default", "atlas"):
        leader.drive(lambda regions: regions.boot.licensed, project)
    leader.must("TASKS_ADDED", {"tasks": [{"id": "parser", "title": "Write the parser"}]})
    return leader


def sweeping(leader):
    proposer = AutomaticProposer(leader.leadership, boots_default=True)
    leader.leadership.on_applied.append(proposer.on_applied)
    return running(proposer.run())


async def assert_not_loaded_for(leader, seconds):
    loads = evict_all(leader.machine)
    await leader.pass_time(seconds)
    assert leader.machine.cache.loads == loads and "atlas" not in leader.machine.cache


async def test_the_sweep_waits_while_the_node_gets_ready(leader):
    is_indexing = True
    proposer = AutomaticProposer(leader.leadership, boots_default=True, postpones_sweep=lambda: is_indexing)
    async with running(proposer.run()):
        await leader.pass_time(2)
        assert not proposer._idle_projects
        is_indexing = False
        await leader.pass_time(1)
        assert "atlas" in proposer._idle_projects


async def test_a_lease_ends_in_a_project_that_was_idle(leader):
    async with sweeping(leader):
        await assert_not_loaded_for(leader, 2)
        leader.must("TASK_CLAIMED", {"task": "parser", "agent": "ada", "lease_ms": 4_000}, signer="alice")
        await assert_not_loaded_for(leader, 3)
        await leader.pass_time(2)
    assert leader.solo.regions().tasks.entries["parser"].state == "OPEN"


async def test_a_license_ends_in_an_idle_project(leader):
    leader.grant_license(lasts_ms=3_000)
    async with sweeping(leader):
        await assert_not_loaded_for(leader, 2)
        await leader.pass_time(3)
    assert leader.solo.regions().license.phase == "GRACE"


async def test_sweeps_neither_keep_nor_load_a_working_council_but_notice_its_health(leader):
    leader.drive(lambda regions: regions.execution.phase == "WORK")
    async with sweeping(leader):
        for _ in range(2):
            await leader.pass_time(1)
            leader.machine.cache.evict_unused()
        assert "atlas" not in leader.machine.cache
        await assert_not_loaded_for(leader, 2)
        leader.solo.fact("health", "atlas", {"status": "red"})
        await leader.pass_time(1)
    assert leader.solo.regions().environment.phase == "DEGRADED"


async def test_retention_loads_a_closed_project_only_to_remove_something(leader):
    leader.must("TASK_DROPPED", {"task": "parser", "reason": "so"})
    leader.must("PROJECT_CLOSED", {"reason": "done"})
    leader.must("CLUSTER_RETENTION_SET", {"period_ms": 5_000, "allow_short": True})
    async with running(ExpiredDataRemover(leader.solo.store, None, [], list).run(leader.leadership)):
        await assert_not_loaded_for(leader, 4)
        await leader.pass_time(12)  # the record of that removal expires too
        assert leader.solo.regions().tasks.entries["parser"].removed and leader.solo.regions().retention.removed
        await assert_not_loaded_for(leader, 4)


def slow_down_loads(node, monkeypatch):
    """Let each row take a fifth of a second, and fail if a project is loaded in one piece."""

    class SlowClock:
        monotonic = node.clock.monotonic
        call_later = node.clock.call_later

        async def sleep(self, _):
            await node.clock.sleep(0.2)

    monkeypatch.setattr(node.projects, "_clock", SlowClock())
    monkeypatch.setattr(node.store, "project", None)
    evict_all(node.machine)


@pytest.mark.slow
def test_slow_loads_hold_up_no_other_project_and_cause_no_election(monkeypatch):
    with Group(1, pace=NodeIntervals(loaded_rows_per_slice=1)) as group:
        leader = group.leading()
        accepted(group.propose(leader.name, group.create("old")))
        group.run_until(lambda: leader.node.machine.project("old").seq > 1)  # it boots
        group.converge()
        step = group.load(leader.name, "old")
        term = leader.raft.term
        for host in group.live():
            busy = host.node.machine.project("default")
            slow_down_loads(host.node, monkeypatch)
            host.node.machine.add_loaded_project(busy)
        [impatient] = group.answers(group.ask(leader.name, step, within=0.5))
        assert (impatient.code, impatient.admitted) == (Code.OVERLOADED, False)
        waiting = group.ask(leader.name, step, within=10)
        accepted(group.propose(leader.name, group.load(leader.name)))
        assert not waiting.done()
        index = accepted(*group.answers(waiting)).index
        accepted(group.propose(leader.name, group.load(leader.name)))
        assert all(host.raft.applied_index < index for host in group.live() if host is not leader), "they still load"
        group.converge()
        assert {host.raft.term for host in group.live()} == {term}


@pytest.mark.slow
@pytest.mark.parametrize("earlier_messages", [0, MESSAGES_IN_FLIGHT_MAX + BUSY_MESSAGES])
def test_a_forwarded_step_does_not_wait_while_the_leader_loads_another_project(monkeypatch, earlier_messages):
    with Group(1, pace=NodeIntervals(loaded_rows_per_slice=1)) as group:
        leader = group.leading()
        follower = next(name for name in group.names if name != leader.name)
        accepted(group.propose(leader.name, group.create("old")))
        group.run_until(lambda: leader.node.machine.project("old").seq > 1)  # it boots
        group.converge()
        step = group.load(follower, "old")
        busy = leader.node.machine.project("default")
        slow_down_loads(leader.node, monkeypatch)
        leader.node.machine.add_loaded_project(busy)
        waiting = []
        for _ in range(earlier_messages):
            waiting.append(group.ask(follower, step))
            group.run(2 * MESSAGE_FILL_SECONDS_MAX)
        waiting += [group.ask(follower, step) for _ in range(2)]  # the last shares a message with the other step
        accepted(group.propose(follower, group.load(follower)))
        assert leader.node.machine.needs_loading("old")
        assert sum(not accepted(*group.answers(each)).duplicate for each in waiting) == 1


def test_an_unused_project_leaves_memory(monkeypatch):
    monkeypatch.setattr(node_module, "UNUSED_PROJECT_SECONDS", 1.0)
    with Group(2) as group:
        accepted(group.propose(group.leading().name, group.create("old")))
        group.converge()
        assert all("old" in host.node.machine.cache for host in group.live())
        group.run_until(lambda: not any("old" in host.node.machine.cache for host in group.live()), 5.0)
