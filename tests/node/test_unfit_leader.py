"""A member that finds no license, such as one without the license file, does not go on leading."""

from types import SimpleNamespace
from typing import Any

import pytest

from cluster.node import unfit_leader
from cluster.node.unfit_leader import UNLICENSED_SECONDS, LeaderFitnessMonitor
from cluster.providers.provider import LeaderTermContext
from cluster.runtime.clock import ManualClock
from swoosh.outcome import Code, Refused
from swoosh.state import BootRegion, as_project
from tests.helpers.raft.group import Group, accepted

LIFE_MS = 600_000
SOURCES = {"sources": ["ucxl://a"]}
NOT_SLOW: Any = {
    "slow_parts": SimpleNamespace(on_elected=lambda: None, choose_faster_member=lambda _: None),
    "list_faster_disks": list,
}
ALL_REACHED: Any = SimpleNamespace(
    find_better_leaders=list, list_members_with_low_disk=list, list_members_with_room=lambda: ["n2", "n3"]
)


class License:
    """The license provider of one node."""

    name = "license"

    def __init__(self, me: str, holders: set[str]) -> None:
        self._me = me
        self._holders = holders

    @property
    def problem(self) -> str | None:
        return None if self._me in self._holders else "No such file or directory: 'license.json'"

    @problem.setter
    def problem(self, _: str | None) -> None:
        raise AssertionError("it never fails")

    async def run(self, leadership: LeaderTermContext) -> None:
        while True:
            if self.problem is None:
                body = {"license_id": "l", "status": "active", "valid_until": leadership.now_ms + LIFE_MS}
                await leadership.record_fact_if_changed_or_due(
                    "license", leadership.registry.cluster_id, body, lives_ms=LIFE_MS
                )
            await leadership.clock.sleep(1.0)


def boot(group: Group, name: str) -> BootRegion:
    """How far a node knows the project to be booted."""
    project = group.node(name).machine.project("atlas")
    assert project is not None
    return as_project(project.regions).boot


def refusal(group: Group, name: str) -> Code | None:
    """How a node answers a step that needs a license."""
    project = group.node(name).machine.project("atlas")
    assert project is not None
    how = {"project": "atlas", "head": project.state_hash}
    document = group.people.document("INGESTION_SOURCES_RESOLVED", SOURCES, **how)
    answer = group.propose(name, group.people.item(group._now(document)))
    return answer.code if isinstance(answer, Refused) else None


@pytest.mark.slow
def test_callers_of_any_node_get_on_although_the_leader_has_no_license(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(unfit_leader, "UNLICENSED_SECONDS", 2.0)
    holders = set[str]()
    with Group(1, providers=lambda host, rules, store: [License(host.name, holders)]) as group:
        first = group.leading()
        licensed = group.others(first)[0].name
        holders.add(licensed)
        accepted(group.propose(first.name, group.create("atlas")))
        group.run_until(lambda: boot(group, first.name).phase == "LICENSE_CHECK")
        group.converge()
        assert {refusal(group, name) for name in group.names} == {Code.NOT_LICENSED}, "no node judges otherwise"

        group.run_until(lambda: boot(group, licensed).licensed, 20.0)
        assert group.leading().name == licensed
        for name in group.names:
            group.converge()
            accepted(group.propose(name, group.load(name, "atlas")))
        assert group.leading().name == licensed, "it stays the leader"


def test_a_leader_is_patient_only_while_an_outage_lasts() -> None:
    clock = ManualClock()
    licensed = False
    gate: Any = SimpleNamespace(is_active=lambda: licensed)
    disk: Any = SimpleNamespace(is_low=False, is_stalled=False)
    provider: Any = SimpleNamespace(name="license", problem="the authority does not answer")
    unfit = LeaderFitnessMonitor("n1", disk, gate, lambda: [provider], ALL_REACHED, clock, **NOT_SLOW)

    def led_for() -> float:
        began = clock.monotonic()
        unfit.on_elected()
        while unfit.choose_successor(True, lambda: ["n2"]) is None:
            clock.advance(1.0)
        return clock.monotonic() - began

    assert [led_for(), led_for()] == [UNLICENSED_SECONDS, 2 * UNLICENSED_SECONDS]
    licensed = True
    assert unfit.choose_successor(False, lambda: ["n2"]) is None, "another member leads"
    licensed = False
    assert led_for() == UNLICENSED_SECONDS


def test_the_next_member_is_asked_if_one_cannot_take_over() -> None:
    clock = ManualClock()
    disk: Any = SimpleNamespace(is_low=True, is_stalled=False)
    gate: Any = SimpleNamespace(is_active=lambda: True)
    unfit = LeaderFitnessMonitor("n1", disk, gate, list, ALL_REACHED, clock, **NOT_SLOW)
    unfit.on_elected()
    asked = []
    for _ in range(3):
        asked.append(unfit.choose_successor(True, lambda: ["n2", "n3"]))
        clock.advance(unfit_leader.FULL_DISK_RETRY_SECONDS)
    assert asked == ["n2", "n3", "n2"]


@pytest.mark.slow
def test_leadership_stays_while_all_disks_are_low_and_moves_to_the_first_with_room(monkeypatch):
    monkeypatch.setattr(unfit_leader, "FULL_DISK_RETRY_SECONDS", 1.0)
    with Group(1) as group:
        room = group.leading().free_bytes
        for host in group.live():
            host.free_bytes = 0
        group.run(4.0)
        leader = group.leader()
        term = leader.node.raft.term
        group.run(4.0)
        assert leader.node.raft.term == term

        enlarged = group.others(leader)[-1]
        enlarged.free_bytes = room
        group.run_until(lambda: group.leader() is enlarged, 5.0)
