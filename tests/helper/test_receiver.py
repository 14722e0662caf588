"""The provisioner carries out each request once, refuses outdated ones, and loses nothing in a crash."""

import json
from typing import Any

import pytest

from chaos.simulation.outside_systems import Ledger
from cluster.helper.receiver import EffectReceiver
from cluster.runtime import exits
from swoosh.inputs import check_hashes
from tests.helper.effects import DOWN, UP
from tests.helpers.standins.receiver import Ground


class RestartableReceiver:
    def __init__(self) -> None:
        self.ledger = Ledger()
        self.ground = Ground()
        self.start()

    def start(self) -> None:
        self.receiver = EffectReceiver(self.ledger, self.ground, units=10)

    def ask(self, request: dict[str, Any], **change: Any) -> int:
        return self.receiver.handle_effect_request(json.dumps({**request, **change}).encode()).status

    def receipt(self, request: dict[str, Any]) -> str:
        receipt: str = self.receiver.handle_effect_request(json.dumps(request).encode()).document["receipt"]
        return receipt


@pytest.fixture
def site() -> RestartableReceiver:
    return RestartableReceiver()


def test_a_repeated_request_has_one_effect_and_gets_the_same_receipt(site: RestartableReceiver) -> None:
    receipts = {site.receipt(UP) for _ in range(3)} | {site.receipt(UP | {"term": 6})}
    assert len(receipts) == 1
    check_hashes("receipt", *receipts)
    assert site.ground.standing == {("atlas", "vm-1")} and len(site.ledger) == 1


def test_every_effect_has_its_own_receipt(site: RestartableReceiver) -> None:
    receipts = [site.receipt(UP), site.receipt(UP | {"asset": "vm-2"}), site.receipt(DOWN)]
    assert len(set(receipts)) == 3


ORDERS: dict[str, list[tuple[dict[str, Any], int]]] = {
    "a replaced leader is refused": [(UP | {"term": 6}, 200), (UP, 409), (UP | {"term": 6}, 200)],
    "neither term nor index goes back": [
        (UP | {"effect": "e0", "index": 90}, 200),
        (DOWN, 200),
        (UP, 409),
        (UP | {"term": 6}, 409),
    ],
    "one index of the log is one effect": [(UP, 200), (UP | {"effect": "e9", "term": 7}, 409)],
    "each asset has an order of its own": [(UP | {"term": 6, "index": 200}, 200), (UP | {"asset": "vm-2"}, 200)],
    "what never arrived can be reverted, and comes too late then": [(DOWN, 200), (UP, 409)],
}


@pytest.mark.parametrize("requests", ORDERS.values(), ids=ORDERS)
def test_a_delayed_request_cannot_undo_a_later_one(
    site: RestartableReceiver, requests: list[tuple[dict[str, Any], int]]
) -> None:
    assert [site.ask(request) for request, _ in requests] == [status for _, status in requests]


def test_the_receiver_continues_from_its_ledger(site: RestartableReceiver) -> None:
    first = site.receipt(UP)
    site.start()
    assert site.receipt(UP) == first
    assert site.ask(UP, term=4) == 409
    assert site.receiver.report_capacity().document == {"units_free": 6}
    assert len(site.ledger) == 1


def test_the_receiver_does_not_start_with_an_unreadable_ledger(site: RestartableReceiver) -> None:
    site.ask(UP)
    site.ledger.append(b'{"project": "atlas"}')
    with pytest.raises(ValueError, match="line 2 of the ledger"):
        site.start()


class Crash(BaseException):
    pass


@pytest.mark.parametrize("place", ["receiver.written", "receiver.done"])
@pytest.mark.parametrize("request_", [UP, DOWN], ids=["up", "down"])
def test_a_crash_at_any_point_leaves_one_effect(
    site: RestartableReceiver, place: str, request_: dict[str, Any]
) -> None:
    if request_ is DOWN:
        site.ask(UP)

    def die() -> None:
        raise Crash

    exits.arm_failpoint(place, 1, die)
    with pytest.raises(Crash):
        site.ask(request_)
    site.start()
    assert (("atlas", "vm-1") in site.ground.standing) is (request_ is UP), (
        "it is carried out before it is asked for again"
    )
    assert site.ask(request_) == 200
    assert [json.loads(line)["effect"] for line in site.ledger].count(request_["effect"]) == 1


def test_a_failed_effect_can_be_tried_again(site: RestartableReceiver) -> None:
    build, site.ground.create_asset = site.ground.create_asset, _fails  # type: ignore[method-assign]
    with pytest.raises(OSError):
        site.ask(UP)
    site.ground.create_asset = build  # type: ignore[method-assign]
    assert site.ask(UP) == 200
    assert site.ground.standing == {("atlas", "vm-1")} and len(site.ledger) == 1


def _fails(project: str, asset: str) -> None:
    raise OSError("no space")


def test_requests_beyond_the_capacity_are_refused(site: RestartableReceiver) -> None:
    assert site.ask(UP, units=7) == 200
    assert site.receiver.report_capacity().document == {"units_free": 3}
    assert site.ask(UP, asset="vm-2") == 503
    assert site.ask(UP, asset="vm-1", units=7) == 200, "what stands is not counted against itself"
    assert site.ask(DOWN) == 200
    assert site.ask(UP, asset="vm-2") == 200
    assert len(site.ledger) == 3


def test_requests_of_another_cluster_are_refused(site: RestartableReceiver) -> None:
    assert site.ask(UP, cluster_id="swoosh-2") == 200
    assert site.ask(UP) == 403
    site.start()
    assert site.ask(UP) == 403


@pytest.mark.parametrize(
    "change",
    [
        {"action": "destroy"},
        {"project": "../etc"},
        {"project": ""},
        {"asset": "a b"},
        {"asset": ""},
        {"units": -1},
        {"index": -1},
        {"term": "5"},
        {"effect": ""},
    ],
)
def test_malformed_members_are_refused(site: RestartableReceiver, change: dict[str, Any]) -> None:
    assert site.ask(UP, **change) == 400
    assert site.ledger == []


def test_other_input_than_a_request_is_refused(site: RestartableReceiver) -> None:
    assert site.receiver.handle_effect_request(b"").status == site.receiver.handle_effect_request(b"[1]").status == 400


def test_the_health_of_a_project_is_that_of_its_worst_asset(site: RestartableReceiver) -> None:
    def health() -> object:
        return site.receiver.report_health("atlas").document["status"]

    assert health() == "red", "nothing stands"
    site.ask(UP)
    site.ask(UP, asset="vm-2")
    assert health() == "green"
    site.ground.faults["atlas", "vm-2"] = ("amber", "hot")
    assert health() == "amber"
    site.ground.faults["atlas", "vm-1"] = ("red", "gone")
    assert site.receiver.report_health("atlas").document == {"status": "red", "detail": "gone; hot"}
    assert site.receiver.report_health("lyra").document["status"] == "red"
