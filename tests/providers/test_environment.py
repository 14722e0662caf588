"""The environment provider carries out each committed step once. Missing and malformed answers change nothing."""

import json
from itertools import count
from typing import Any, Literal

import pytest

from chaos.workload.solo import TERM, Solo, the_chart
from cluster.network.license_gate import LicenseGate
from cluster.network.outbound import OutboundCall, OutboundRules, Reply
from cluster.providers.environment import (
    FACT_LIFETIME_MS,
    HEALTH_CHANGE_THRESHOLD,
    EffectReceiverSettings,
    EnvironmentProvisioner,
)
from cluster.runtime.randomness import SeededEntropy
from swoosh.outcome import Code, build_not_admitted_response
from swoosh.state import Asset
from tests.helpers.node.leading import Leading
from tests.helpers.standins.receiver import ADDRESS, URL, ReceiverHost, Way

EVERY = 5.0
LOST = build_not_admitted_response(Code.NO_LEADER, "not now")


class House(Leading):
    """The provider, and a receiver."""

    step = 0.02
    settling = 12

    def __init__(self) -> None:
        super().__init__()
        self.site = ReceiverHost()
        rules = OutboundRules(self.clock, (ADDRESS,))
        rules.closed = LicenseGate(self.solo.machine, self.clock).get_block_reason
        self.way = Way(self.site, rules, self.clock, self.clock.call_later)
        self.provider = EnvironmentProvisioner(EffectReceiverSettings(URL), self.way, SeededEntropy(1))

    def allocated(self, project: str = "default", *names: str) -> None:
        """A licensed project with assets that are not requested yet."""
        self.drive(lambda regions: regions.boot.phase == "LICENSED", project)
        self.solo.fact("capacity", "default", {"units_free": 50})
        assets = [{"name": name, "kind": "vm", "units": 1} for name in names or ("vm-1",)]
        self.must("ENVIRONMENT_CAPACITY_ALLOCATED", {"assets": assets})

    def requested(self, project: str = "default", *names: str) -> None:
        self.allocated(project, *names)
        self.request(names[0] if names else "vm-1", "up-1")

    def request(self, asset: str, effect: str) -> None:
        self.must("ENVIRONMENT_EFFECT_REQUESTED", {"asset": asset, "effect": effect})

    def revert(self, asset: str, effect: str) -> None:
        self.must("ENVIRONMENT_EFFECT_REVERT_REQUESTED", {"asset": asset, "effect": effect})

    def standing(self, project: str = "default") -> None:
        """An environment in HEALTHCHECK, by way of the receiver's own answers."""
        self.drive(lambda regions: regions.environment.phase == "HEALTHCHECK", project)
        for name in self.solo.regions().environment.assets:
            self.site.answer(OutboundCall("environment", "POST", f"{URL}/effects", body(project, name)))

    def asset(self, name: str = "vm-1", project: str = "default") -> Asset:
        return self.solo.regions(project).environment.assets[name]

    def said(self, kind: str) -> list[dict[str, Any]]:
        return [fact.body for fact in self.facts if fact.kind == kind]


def body(project: str, asset: str, **change: Any) -> bytes:
    document = {
        "cluster_id": Solo(the_chart()).machine.cluster_id,
        "project": project,
        "asset": asset,
        "kind": "vm",
        "units": 1,
        "effect": f"e-{asset}",
        "action": "provision",
        "term": 0,
        "index": 0,
    }
    return json.dumps({**document, **change}).encode()


@pytest.fixture
def house() -> House:
    return House()


# --- effects ----------------------------------------------------------------------------------------------------------


async def test_a_requested_asset_is_provisioned_and_the_node_signs_the_receipt(house: House) -> None:
    house.requested()
    await house.run()
    asset = house.asset()
    assert asset.state == "CONFIRMED" and asset.receipt.startswith("sha256-")
    assert house.site.effects() == [("default", "vm-1", "provision")]
    assert house.site.ground.standing == {("default", "vm-1")}
    assert house.provider.problem is None


async def test_no_request_is_sent_before_it_is_committed(house: House) -> None:
    house.allocated()
    await house.run()
    assert house.site.calls == []


async def test_a_reused_asset_name_is_a_new_effect(house: House) -> None:
    """Proposers may call every request of theirs ``up``: the receiver sees which is meant."""
    house.requested("atlas", "vm-1")
    await house.run()
    house.requested("lyra", "vm-1")
    await house.run()
    house.solo.project = "atlas"
    house.revert("vm-1", "down")
    await house.run()
    house.must("ENVIRONMENT_DEPROVISIONED", {"reason": "again"})
    house.requested("atlas", "vm-1")
    await house.run()
    effects = [request["effect"] for request, _ in house.site.calls]
    assert len(effects) == len(set(effects)) == 4
    assert house.asset(project="atlas").state == house.asset(project="lyra").state == "CONFIRMED"


async def test_a_receiver_does_nothing_twice_for_a_restored_cluster(house: House) -> None:
    """It did the step for the earlier cluster, whose backup does not hold the receipt."""
    house.requested()
    house.instead = LOST
    await house.run(3.0)
    earlier = house.solo.machine.cluster_id
    house.instead = None
    house.solo.machine.cluster_id = "swoosh-restored"
    await house.run(3.0)
    assert house.asset().state == "REQUESTED"
    assert f"belongs to cluster {earlier}" in (house.provider.problem or "")
    house.provider = EnvironmentProvisioner(
        EffectReceiverSettings(URL, cluster_id=earlier), house.way, SeededEntropy(1)
    )
    await house.run(3.0)
    assert house.asset().state == "CONFIRMED"
    assert house.site.effects() == [("default", "vm-1", "provision")]


async def test_a_call_without_an_answer_is_repeated_unchanged(house: House) -> None:
    house.requested()
    house.way.delay = lambda call: 4.0  # it arrives; the answer comes too late
    await house.run(12.0)
    assert house.asset().state == "REQUESTED"
    assert house.provider.problem is not None and "no answer" in house.provider.problem
    house.way.delay = lambda call: 0.005
    await house.run(40.0, lambda: house.asset().state == "CONFIRMED")
    [(_, *place)] = {(request["effect"], request["term"], request["index"]) for request, _ in house.site.calls}
    assert place == [TERM, house.asset().index] and len(house.site.effects()) == 1
    await house.run(1.0)
    assert house.provider.problem is None


@pytest.mark.parametrize(
    ("status", "text", "trouble"),
    [
        (200, "done", "invalid response from the provisioner"),
        (200, '{"receipt": "abc"}', "invalid response from the provisioner"),
        (200, '{"receipt": "sha256-' + "A" * 64 + '"}', "invalid response from the provisioner"),
        (204, "", "returned 204"),
        (302, "", "returned 302"),
        (404, "nobody", "returned 404: nobody"),
        (409, '{"error": "term 9"}', "a later leader has already called"),
        (500, "", "returned 500"),
        (503, '{"error": "full"}', "full"),
    ],
)
async def test_an_unexpected_answer_is_reported_and_changes_nothing(
    house: House, status: int, text: str, trouble: str
) -> None:
    house.requested()

    async def request(call: OutboundCall) -> Reply:
        return Reply(200, {}, b'{"units_free": 1}') if call.method == "GET" else Reply(status, {}, text.encode())

    house.way.send_request = request  # type: ignore[method-assign]
    await house.run(3.0)
    assert house.asset().state == "REQUESTED"
    assert house.provider.problem is not None and trouble in house.provider.problem


async def test_an_asset_reverted_during_provisioning_is_removed(house: House) -> None:
    house.requested()
    house.way.delay = lambda call: 0.5
    taken_back = False

    def meanwhile() -> bool:
        """While the answer is on its way, the revert is committed."""
        nonlocal taken_back
        if house.site.calls and not taken_back:
            taken_back = True
            house.revert("vm-1", "down-1")
        return house.asset().state == "REVERTED" or house.provider.problem is not None

    await house.run(5.0, meanwhile)
    assert house.asset().state == "REVERTED" and house.provider.problem is None
    assert [action for _, _, action in house.site.effects()] == ["provision", "revert"]


async def test_a_receiver_that_is_still_working_is_asked_again(house: House) -> None:
    house.requested()
    asked: list[OutboundCall] = []

    async def request(call: OutboundCall) -> Reply:
        if call.method == "GET":
            return Reply(200, {}, b'{"units_free": 1}')
        asked.append(call)
        return Reply(202, {}, b"")

    house.way.send_request, whole = request, house.way.send_request  # type: ignore[method-assign]
    await house.run(5.0)
    assert house.asset().state == "REQUESTED"
    assert 3 <= len(asked) <= 6 and len({call.body for call in asked}) == 1
    assert house.provider.problem is None
    house.way.send_request = whole  # type: ignore[method-assign]
    await house.run(2.0)
    assert house.asset().state == "CONFIRMED"


async def test_a_leader_sends_requests_only_after_it_applied_all_committed_entries(house: House) -> None:
    """In its log the step may have been answered long ago."""
    house.requested()
    house.lead(TERM + 1)
    await house.run()
    assert house.site.calls == []
    house.solo.machine.apply(house.solo.machine.position.index + 1, TERM + 1, None)
    await house.run()
    assert len(house.site.calls) == 1


async def test_a_project_on_hold_finishes_its_steps_and_a_closed_one_is_left_alone(house: House) -> None:
    house.requested("atlas")
    house.requested("lyra")
    house.solo.propose("CONTROL_PAUSED", {"reason": "audit"}, project="lyra")
    findings = [{"rule": "secret", "severity": "quarantine", "location": "inputs"}]
    house.solo.propose("POLICY_BREACHED", {"rationale": "a key", "findings": findings}, project="atlas")
    house.solo.propose("POLICY_BLOCK_CONFIRMED", {"reason": "it is one"}, project="atlas")
    await house.run()
    assert house.asset(project="lyra").state == "CONFIRMED"
    assert house.asset(project="atlas").state == "REQUESTED"
    assert {request["project"] for request, _ in house.site.calls} == {"lyra"}


async def test_nothing_is_sent_for_a_project_with_an_expired_license(house: House) -> None:
    """The license of the other project is in force: each project has its own gate."""
    house.requested("atlas")
    house.solo.fact("license", house.solo.machine.cluster_id, {"license_id": "l", "status": "denied", "valid_until": 0})
    house.must("LICENSE_EXPIRED", {})
    house.solo.tick(1)
    house.requested("lyra")
    await house.run(3.0)
    assert {request["project"] for request, _ in house.site.calls} == {"lyra"}
    assert house.provider.problem is not None
    assert "effect of atlas" in house.provider.problem and "EXPIRED" in house.provider.problem


async def test_a_problem_ends_when_another_caller_answers_the_step(house: House) -> None:
    house.requested("atlas")
    house.way.delay = lambda call: 60.0 if call.method == "POST" else 0.005
    inputs = {"asset": "vm-1", "effect": "up-1", "receipt": house.solo.named("by hand")}
    troubles: list[str] = []

    def by_hand() -> bool:
        if house.provider.problem is not None and not troubles:
            troubles.append(house.provider.problem)
            house.must("ENVIRONMENT_EFFECT_CONFIRMED", inputs)
        return False

    await house.run(20.0, by_hand)
    assert len(troubles) == 1 and "effect of atlas" in troubles[0]
    assert house.provider.problem is None


# --- capacity and health ----------------------------------------------------------------------------------------------


@pytest.mark.extended
async def test_capacity_is_reported_regularly_and_after_a_change(house: House) -> None:
    house.allocated()
    await house.run(2 * FACT_LIFETIME_MS / 1000)
    said = house.said("capacity")
    assert said[0] == {"units_free": 100} and 3 <= len(said) <= 5
    held = house.solo.machine.registry.get_newest_fact("capacity", "default")
    assert held is not None and held.expires_at > house.solo.now_ms
    house.site.answer(OutboundCall("environment", "POST", f"{URL}/effects", body("default", "vm-9", units=30)))
    await house.run(EVERY + 1)
    assert house.said("capacity")[-1] == {"units_free": 70}


@pytest.mark.parametrize("text", ["{}", '{"units_free": -1}', '{"units_free": 1.5}', '{"units_free": true}', "[]"])
async def test_an_invalid_capacity_gives_no_fact(house: House, text: str) -> None:
    async def request(call: OutboundCall) -> Reply:
        return Reply(200, {}, text.encode())

    house.allocated()
    house.way.send_request = request  # type: ignore[method-assign]
    await house.run()
    assert house.said("capacity") == []
    assert house.provider.problem is not None and "capacity" in house.provider.problem


async def test_a_refused_fact_is_reported_as_a_problem(house: House) -> None:
    """For example because the node's identity lacks the role."""
    house.allocated()
    house.solo.propose("IDENTITY_REVOKED", {"principal": house.solo.principals["n1"]})
    await house.run()
    assert house.provider.problem is not None and "refuses the capacity fact" in house.provider.problem


async def test_health_is_checked_only_for_projects_with_assets(house: House) -> None:
    house.requested("lyra", "vm-1", "vm-2")
    await house.run()
    assert house.said("health") == []
    house.standing("atlas")
    await house.run()
    assert house.said("health") == [{"status": "green", "detail": ""}]
    assert [fact.subject for fact in house.facts if fact.kind == "health"] == ["atlas"]


async def test_the_receiver_is_not_asked_about_an_environment_without_assets(house: House) -> None:
    house.drive(lambda regions: regions.ingestion.phase == "READY")
    house.must("ENVIRONMENT_HEALTHY", {"content_hash": house.solo.regions().ingestion.content_hash})
    await house.run()
    assert house.said("capacity") and house.said("health") == []


@pytest.mark.parametrize(("provider", "lasts"), [("n1", False), ("probe", True)])
async def test_only_what_the_receiver_said_about_a_project_without_assets_is_withdrawn(house, provider, lasts):
    house.drive(lambda regions: regions.ingestion.phase == "READY")
    house.solo.fact("health", "default", {"status": "red", "detail": "nothing is provisioned"}, by=provider)
    await house.run(6.0)
    assert (house.solo.machine.registry.get_newest_fact("health", "default").expires_at > house.solo.now_ms) is lasts
    assert len(house.said("health")) == (0 if lasts else 1)


@pytest.mark.extended
async def test_health_facts_are_renewed(house: House) -> None:
    house.standing("atlas")
    await house.run(2 * FACT_LIFETIME_MS / 1000)
    assert 3 <= len(house.said("health")) <= 5
    held = house.solo.machine.registry.get_newest_fact("health", "atlas")
    assert held is not None and held.expires_at > house.solo.now_ms


async def test_a_change_of_health_counts_after_several_equal_checks(house: House) -> None:
    house.standing("atlas")
    await house.run(1.0)
    house.site.ground.faults["atlas", "vm-1"] = ("amber", "u\u0308ber 90\0")  # a fact holds no such text
    await house.run((HEALTH_CHANGE_THRESHOLD - 2) * EVERY)
    assert house.said("health") == [{"status": "green", "detail": ""}]
    await house.run(3 * EVERY)
    assert house.said("health")[-1] == {"status": "amber", "detail": "\xfcber 90"}


@pytest.mark.slow
async def test_alternating_health_keeps_the_earlier_status(house: House) -> None:
    house.standing("atlas")
    looks = count()

    def fault(project: str, asset: str) -> tuple[Literal["red"], str] | None:
        return ("red", "no") if asset == "vm-1" and next(looks) % 2 else None

    house.site.ground.find_asset_problem = fault  # type: ignore[method-assign]
    await house.run(20 * EVERY)
    assert next(looks) >= 10
    assert {said["status"] for said in house.said("health")} == {"green"}


@pytest.mark.slow
async def test_changing_details_do_not_cause_an_entry_at_every_check(house: House) -> None:
    house.standing("atlas")
    looks = count()
    house.site.ground.find_asset_problem = lambda *_: ("amber", f"look {next(looks)}")  # type: ignore[method-assign]
    await house.run(10 * EVERY)
    assert len(house.said("health")) == 1


@pytest.mark.extended
async def test_without_an_answer_no_health_is_reported(house: House) -> None:
    """If a probe does not answer, nothing is reported, and the last fact expires."""
    house.standing("atlas")
    await house.run(1.0)
    house.site.kill()
    await house.run(FACT_LIFETIME_MS / 1000)
    assert len(house.said("health")) == 1
    held = house.solo.machine.registry.get_newest_fact("health", "atlas")
    assert held is not None and held.expires_at <= house.solo.now_ms
