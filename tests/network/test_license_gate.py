"""The license gate: nothing is sent before the first license, after the grace period, or for a project without one."""

from unittest.mock import patch

import pytest

from chaos.workload.solo import Solo, the_chart
from cluster.network.license_gate import LicenseGate
from cluster.runtime.clock import ManualClock
from swoosh.proposal import DEFAULT_PROJECT

GRACE_MS = 60_000
LIFE_MS = 10_000


class House:
    """A machine, its gate, and facts of a license authority."""

    def __init__(self) -> None:
        self.solo = Solo(the_chart(), settings={"license_grace_ms": GRACE_MS})
        self.clock = ManualClock(self.solo.now_ms * 1000)
        self.gate = LicenseGate(self.solo.machine, self.clock)

    def say(self, status: str = "active", **body: int) -> None:
        until = self.solo.now_ms + LIFE_MS
        said = {"license_id": "lic", "status": status, "valid_until": until, **body}
        self.solo.fact("license", self.solo.machine.cluster_id, said, expires_at=until)

    def license_default(self) -> None:
        """Bring the project `default` to its license."""
        self.say()
        self.propose("BOOT_CONFIGURED", chart_hash=self.solo.chart.hash)
        self.propose("BOOT_LICENSE_GRANTED")

    def propose(self, transition: str, project: str = DEFAULT_PROJECT, **inputs: str) -> None:
        accepted = self.solo.apply(self.solo.item(self.solo.document(transition, inputs, project=project)))
        assert accepted.records, accepted.outcomes
        self.gate.on_applied(accepted)

    def wait(self, ms: int) -> None:
        self.clock.advance(ms / 1000)
        self.solo.tick(ms)


@pytest.fixture
def house() -> House:
    return House()


def test_the_gate_is_closed_until_a_project_is_licensed(house: House) -> None:
    assert house.gate.get_block_reason() == "no project of this cluster has been licensed yet"
    house.say()
    assert house.gate.get_block_reason() == "no project of this cluster has been licensed yet"
    house.license_default()
    assert house.gate.get_block_reason() is None


def test_a_restarted_node_finds_the_licensed_project(house: House) -> None:
    house.license_default()
    assert LicenseGate(house.solo.machine, house.clock).get_block_reason() is None


def test_all_projects_are_searched_only_once(house: House) -> None:
    house.gate.get_block_reason()
    with patch.object(house.solo.machine, "project_ids", side_effect=AssertionError("again")):
        house.gate.get_block_reason()
        house.license_default()
        assert house.gate.get_block_reason() is None


def test_one_call_searches_only_a_few_projects(house, monkeypatch):
    monkeypatch.setattr("cluster.network.license_gate.PROJECTS_SEARCHED_AT_ONCE", 2)
    house.say()
    house.propose("PROJECT_CREATED", "zoo", brief="b")
    house.propose("BOOT_CONFIGURED", "zoo", chart_hash=house.solo.chart.hash)
    house.propose("BOOT_LICENSE_GRANTED", "zoo")
    restarted = LicenseGate(house.solo.machine, house.clock)
    assert restarted.get_block_reason() is not None
    assert restarted.get_block_reason() is None


def test_a_project_needs_its_own_license_for_outbound_traffic(house: House) -> None:
    house.license_default()
    assert house.gate.get_block_reason("atlas") == "atlas is not a project of this cluster"
    house.propose("PROJECT_CREATED", "atlas", brief="b")
    assert house.gate.get_block_reason("atlas") == "the license of atlas is in phase NONE"
    house.propose("BOOT_CONFIGURED", "atlas", chart_hash=house.solo.chart.hash)
    house.propose("BOOT_LICENSE_GRANTED", "atlas")
    assert house.gate.get_block_reason("atlas") is None
    assert house.gate.get_block_reason("@cluster") == "@cluster is not a project of this cluster"


def test_the_gate_stays_open_during_grace_and_then_closes_by_the_clock(house: House) -> None:
    house.license_default()
    house.wait(LIFE_MS)
    house.propose("LICENSE_GRACE")
    assert house.gate.get_block_reason() is None and house.gate.get_block_reason(DEFAULT_PROJECT) is None
    house.wait(GRACE_MS - 1)
    assert house.gate.get_block_reason() is None and house.gate.get_grace_seconds_left() == 0.001
    house.wait(1)
    assert "has ended, and its grace period ended at 2026-01-01T00:01:10" in (house.gate.get_block_reason() or "")
    assert house.gate.get_block_reason(DEFAULT_PROJECT) == house.gate.get_block_reason(), (
        "before any transition says EXPIRED"
    )
    assert house.gate.get_grace_seconds_left() == 0.0


def test_a_restored_cluster_goes_on_with_the_grace_period_of_the_earlier_one(house: House) -> None:
    house.license_default()
    earlier = house.solo.machine.cluster_id
    house.solo.propose("IDENTITY_REVOKED", {"principal": house.solo.principals["probe"]})
    assert house.gate.get_block_reason() == "the license authority has not answered yet"
    gate = LicenseGate(house.solo.machine, house.clock, [earlier])
    assert gate.get_block_reason() is None and gate.get_grace_seconds_left() == (LIFE_MS + GRACE_MS) / 1000
    assert not gate.is_active(), "so a leader that gets no license hands over"
    house.wait(LIFE_MS + GRACE_MS)
    assert "its grace period ended" in (gate.get_block_reason() or "")


def test_a_longer_grace_period_from_the_authority_counts(house: House) -> None:
    house.say(grace_until=house.solo.now_ms + 10 * GRACE_MS)
    house.license_default()
    house.say(grace_until=house.solo.now_ms + 10 * GRACE_MS)
    assert house.gate.get_grace_seconds_left() == 10 * GRACE_MS / 1000


def test_a_later_stamp_in_the_log_ends_grace_before_the_nodes_own_clock(house: House) -> None:
    house.license_default()
    house.solo.tick(LIFE_MS + GRACE_MS)
    house.propose("CONTROL_PAUSED", reason="a stamp of later, from a leader whose clock is ahead")
    assert house.gate.get_block_reason() is not None, "the node's own clock still says that there is time"


@pytest.mark.parametrize("status", ["denied", "suspended"])
def test_a_denial_closes_the_gate_at_once_and_a_new_license_opens_it(house: House, status: str) -> None:
    house.license_default()
    house.say(status)
    assert house.gate.get_block_reason() == f"license lic is {status}"
    assert house.gate.get_grace_seconds_left() == 0.0
    house.say()
    assert house.gate.get_block_reason() is None


def test_an_expired_project_is_blocked_until_its_license_is_renewed(house: House) -> None:
    house.license_default()
    house.say("denied")
    house.propose("LICENSE_EXPIRED")
    house.say()
    assert house.gate.get_block_reason() is None
    assert house.gate.get_block_reason(DEFAULT_PROJECT) == "the license of default is in phase EXPIRED"
    house.propose("LICENSE_RENEWED")
    assert house.gate.get_block_reason(DEFAULT_PROJECT) is None


def test_the_last_records_of_a_project_that_closed_without_a_license_leave_after_the_renewal(house: House) -> None:
    house.license_default()
    house.propose("PROJECT_CREATED", "atlas", brief="b")
    house.propose("BOOT_CONFIGURED", "atlas", chart_hash=house.solo.chart.hash)
    house.propose("BOOT_LICENSE_GRANTED", "atlas")
    house.say("denied")
    house.propose("LICENSE_EXPIRED", "atlas")
    house.propose("PROJECT_CLOSED", "atlas", reason="it is over")
    assert house.gate.get_block_reason("atlas") == "license lic is denied"
    house.say()
    assert house.gate.get_block_reason("atlas") is None
