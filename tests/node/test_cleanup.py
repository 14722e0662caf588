"""After an erasure every node removes its older copies by itself, on virtual time."""

from collections.abc import Iterator
from typing import Any

import pytest

from cluster.events.problems import NodeProblemCode
from cluster.node import cleanup
from cluster.node.cleanup import CleanupStage
from cluster.node.problems import list_problems
from cluster.runtime import exits
from cluster.storage import snapshot_taker
from cluster.storage.purge import MemoryErasurePurger
from swoosh.entry import ProposalItem
from swoosh.outcome import Refused
from tests.helpers.common.planted import PLANTED, is_in
from tests.helpers.node.cleanup import FAILPOINTS
from tests.helpers.raft.group import Group, NodeHost, accepted


@pytest.fixture
def group() -> Iterator[Group]:
    with Group(seed=1) as made:
        yield made


def step(group: Group, transition: str, inputs: dict[str, Any], project: str, **how: Any) -> ProposalItem:
    held = group.leading().node.machine.project(project)
    head = {} if held is None else {"head": held.state_hash}
    return group.people.item(group._now(group.people.document(transition, inputs, project=project, **head, **how)))


def plant(group: Group, project: str = "atlas") -> None:
    """A closed project with the text in its state, a key, a refusal and a snapshot of every node."""
    leader = group.leading().name
    accepted(group.propose(leader, step(group, "PROJECT_CREATED", {"brief": PLANTED}, project)))
    for host in group.live():
        refused = group.propose(host.name, step(group, "CONTROL_RESUMED", {"reason": "r"}, project, key=PLANTED))
        assert isinstance(refused, Refused)
    accepted(group.propose(leader, step(group, "PROJECT_CLOSED", {"reason": PLANTED}, project, key=PLANTED)))
    group.converge()
    for host in group.live():
        group.run_until(group.call(host, host.node.snapshots.take_snapshot(host.node.machine)).done)
        assert len(copies(host)) >= 2


def erase(group: Group, project: str = "atlas") -> int:
    return accepted(group.propose(group.leading().name, step(group, "PROJECT_ERASED", {}, project))).index


def copies(host: NodeHost) -> list[str]:
    """The stores of a node that have the text."""
    snapshots = {f"snapshot {each.last_applied_index}": each.last_applied_index for each in host.shelf.list_manifests()}
    stores = {"store": host.kv} | {name: host.shelf.get_store_copy(index) for name, index in snapshots.items()}
    return [name for name, kv in stores.items() if is_in(kv.encode_all_rows())]


def wait_until_cleaned(group: Group, index: int) -> None:
    group.run_until(lambda: all(host.kv.cleaned == index for host in group.live()), 60)
    assert {host.name: copies(host) for host in group.live()} == {host.name: [] for host in group.live()}


def test_a_snapshot_that_does_not_finish_is_a_problem_of_its_node(group, monkeypatch):
    monkeypatch.setattr(snapshot_taker, "SNAPSHOT_OVERDUE_SECONDS", 1.0)
    host = group.leading()
    monkeypatch.setattr(host.shelf, "flush_before_checkpoint", lambda *_, **__: host.node.clock.sleep(2))
    host.node.snapshots.request_urgent_snapshot()
    for is_overdue in (False, True, False):
        group.run(0.8)
        assert (NodeProblemCode.SNAPSHOT_OVERDUE in {each.code for each in list_problems(host.node)}) == is_overdue


@pytest.mark.slow
@pytest.mark.parametrize("nodes", [1, 3])
def test_an_idle_cluster_cleans_up_and_keeps_its_leader(nodes: int) -> None:
    with Group(seed=2, nodes=nodes) as group:
        plant(group)
        term = group.leading().raft.term
        index = erase(group)
        assert group.leading().node.cleanup.progress.is_pending
        wait_until_cleaned(group, index)
        group.converge()
        for host in group.live():
            assert host.node.cleanup.progress == cleanup.CleanupProgress(index, index, CleanupStage.DONE)
            assert (host.raft.term, host.raft.first_index, host.starts) == (term, index + 1, 1)
            assert len(host.shelf.list_manifests()) == 1


@pytest.mark.slow
def test_a_node_that_was_down_cleans_up_when_it_returns(group: Group) -> None:
    plant(group)
    away = next(host for host in group.live() if host is not group.leading())
    away.kill()
    index = erase(group)
    wait_until_cleaned(group, index)
    assert copies(away)
    away.start()
    group.run_until(lambda: away.alive and away.kv.cleaned == index, 60)
    assert copies(away) == []
    group.converge()


@pytest.mark.slow
def test_a_node_that_installs_the_snapshot_of_a_peer_that_is_not_done_cleans_up(
    group: Group, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The first snapshot after an erasure still has the old log."""
    plant(group)
    away = next(host for host in group.live() if host is not group.leading())
    away.kill()

    async def obsolete(purger: MemoryErasurePurger) -> bool:
        return purger._store is not away.kv

    with monkeypatch.context() as patched:
        patched.setattr(MemoryErasurePurger, "has_obsolete_files", obsolete)
        index = erase(group)
        group.run_until(lambda: all(host.node.cleanup.progress.stage is CleanupStage.FILES for host in group.live()))
        assert all(copies(host) for host in group.live())
        away.start()
        group.run_until(lambda: away.alive and away.kv.cleaned == index, 60)
        assert copies(away) == []
    wait_until_cleaned(group, index)


@pytest.mark.parametrize("failpoint", FAILPOINTS)
def test_a_cleanup_goes_on_after_a_crash(group: Group, failpoint: str) -> None:
    plant(group)
    exits.arm_failpoint(f"cleanup.{failpoint}", 2, lambda: exits.exit_fatally(exits.ExitCode.DISK, "a planted crash"))
    index = erase(group)
    group.run_until(lambda: len(group.live()) == 2)
    [crashed] = [host for host in group.hosts.values() if not host.alive]
    assert crashed.kv.cleaned == 0
    crashed.start()
    group.run_until(lambda: crashed.alive and crashed.kv.cleaned == index, 60)
    wait_until_cleaned(group, index)
    group.converge()


@pytest.mark.slow
def test_an_erasure_during_a_cleanup_gets_its_own(group: Group) -> None:
    plant(group)
    plant(group, "borealis")
    erase(group)
    wait_until_cleaned(group, erase(group, "borealis"))


@pytest.mark.slow
def test_a_caller_that_keeps_trying_does_not_bring_the_text_back(group: Group) -> None:
    plant(group)
    index = erase(group)
    wait_until_cleaned(group, index)
    leader = group.leading()
    again = group.propose(leader.name, step(group, "PROJECT_CREATED", {"brief": PLANTED}, "atlas", key=PLANTED))
    assert isinstance(again, Refused)
    assert sum(map(len, leader.node.store.search_refusals("atlas", None))) == 1
    assert copies(leader) == []


@pytest.mark.slow
def test_a_file_that_cannot_be_removed_is_reported_and_tried_again(
    group: Group, monkeypatch: pytest.MonkeyPatch
) -> None:
    errors = [PermissionError("store.damaged-1 belongs to root")]

    async def remove_leftovers(*_: object) -> None:
        for error in errors:
            raise error

    monkeypatch.setattr(MemoryErasurePurger, "remove_leftover_files", remove_leftovers)
    monkeypatch.setattr(cleanup, "RETRY_SECONDS", 1.0)
    plant(group)
    index = erase(group)
    leader = group.leading()
    group.run_until(lambda: leader.node.cleanup.progress.error is not None)
    assert "belongs to root" in (leader.node.cleanup.progress.problem or "")
    accepted(group.propose(leader.name, group.create("borealis")))
    errors.clear()
    wait_until_cleaned(group, index)
    assert leader.node.cleanup.progress.problem is None


def test_a_cleanup_waits_for_room_without_stopping_writes_and_then_goes_on(group: Group) -> None:
    plant(group)
    reserve = group.leading().node.config.file.disk.free_min_mib << 20
    for host in group.live():
        host.free_bytes = reserve + 1
    index = erase(group)
    group.run_until(lambda: all(host.node.cleanup.progress.needs_free_bytes for host in group.live()), 30)
    progress = group.leading().node.cleanup.progress
    assert "waits for disk space: it needs 272.0 MiB free, and has 256.0 MiB" in str(progress.problem)
    accepted(group.propose(group.leading().name, group.create("beacon")))
    for host in group.live():
        host.free_bytes = int(progress.needs_free_bytes or 0)
    wait_until_cleaned(group, index)
    assert group.leading().node.cleanup.progress.error is None


@pytest.mark.slow
def test_a_disk_that_is_low_already_lends_its_reserve_to_the_cleanup(group: Group) -> None:
    plant(group)
    for host in group.live():
        host.free_bytes = 100 << 20
    wait_until_cleaned(group, erase(group))
