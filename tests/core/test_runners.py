"""Which runner is active, and what people are told when none can work."""

import pytest

from chaos.workload.solo import the_chart
from cluster.agents.policy.views.needs import BoardNeedsCollector
from cluster.agents.policy.views.source import BoardViewInputs
from swoosh.client.tasks import BoardSnapshot, FullBoardSnapshot
from swoosh.outcome import Accepted
from swoosh.state import ProjectUsage
from swoosh.status.obstacles import (
    describe_obstacle,
    find_end_of_runner_service,
    list_obstacles,
    list_standby_problems,
    remove_misleading_remedies,
)
from swoosh.status.project_status import compute_project_status
from swoosh.status.wait_reasons import ResponsibleParty, WaitReason
from tests.helpers.core.solo_board import SoloBoard

TOKEN = {"code": "forge", "text": "the token is refused", "command": "swoosh doctor /srv/atlas"}


@pytest.fixture
def solo():
    solo = SoloBoard(the_chart()).solo
    second = {"principal": solo.principals["bob"], "name": "bob", "roles": ["operator"]}
    for step, inputs in ("RUNNERS_ENABLED", {}), ("IDENTITY_ADDED", second):
        assert isinstance(solo.propose(step, inputs), Accepted)
    return solo


def report(solo, signer, **inputs):
    """Return the name of the active runner afterwards."""
    inputs = {"lease_ms": 1_000, "active": True, "start_command": "swoosh up /srv/atlas", **inputs}
    outcome = solo.propose("RUNNER_REPORTED", inputs, signer=signer)
    assert isinstance(outcome, Accepted), outcome
    active = solo.regions().tasks.queue.runners.find_active(solo.now_ms)
    return active and active.name


def obstacles(solo):
    return list_obstacles(solo.regions().tasks.queue, solo.now_ms)


def test_only_an_admin_gives_a_project_to_runners():
    solo = SoloBoard(the_chart()).solo
    assert solo.propose("RUNNERS_ENABLED", {}, signer="op").failing_guard == "authorised"
    assert solo.propose("RUNNER_REPORTED", {"lease_ms": 1}, signer="op").failing_guard == "runners_enabled"


def test_a_standby_takes_over_when_the_lease_ends_and_the_first_then_stands_by(solo):
    assert report(solo, "op") == report(solo, "bob") == "op"
    solo.now_ms += 2_000
    assert report(solo, "bob") == report(solo, "op") == "bob"
    assert report(solo, "bob", lease_ms=0) is None and not obstacles(solo)
    assert report(solo, "op") == "op"


def test_only_a_runner_that_can_work_replaces_one_that_cannot(solo):
    assert report(solo, "op", ready=False, problems=[TOKEN]) == report(solo, "bob", ready=False) == "op"
    assert report(solo, "bob") == "bob" and not obstacles(solo)
    (shown,) = list_standby_problems(solo.regions().tasks.queue, solo.now_ms)
    assert describe_obstacle(shown) == "On op: the token is refused."


def test_a_cause_keeps_its_time_until_it_ends(solo):
    times = []
    for problems in [TOKEN], [TOKEN | {"text": "other words"}], [], [TOKEN]:
        solo.now_ms += 10
        report(solo, "op", problems=problems)
        times += [each.since_ms for each in obstacles(solo)]
    assert times[0] == times[1] != times[2]


@pytest.mark.parametrize("inputs", [{"ready": False, "problems": [TOKEN]}, {"lease_ms": 0}])
def test_the_page_and_explain_show_the_same_cause_and_it_raises_the_alert(solo, inputs):
    assert find_end_of_runner_service(solo.regions()) is None
    report(solo, "op")
    assert find_end_of_runner_service(solo.regions()) > solo.now_ms
    report(solo, "op", **inputs)
    solo.now_ms += 10
    (cause,), regions = obstacles(solo), solo.regions()
    snapshot = FullBoardSnapshot(BoardSnapshot(regions.tasks.rules, {}), regions.tasks.queue, ProjectUsage(), {})
    (need,) = BoardNeedsCollector(BoardViewInputs("default", snapshot, solo.now_ms))
    wait = compute_project_status(the_chart(), "default", regions, solo.machine.registry, solo.now_ms).waiting_for[0]
    assert need.sentence == describe_obstacle(cause) and describe_obstacle(cause)[:-1] in wait.what
    assert need.command == wait.remedies[0].command == cause.command
    assert find_end_of_runner_service(regions) <= solo.now_ms
    solo.propose("AGENTS_PAUSED", {}, signer="op")
    assert find_end_of_runner_service(solo.regions()) is None


def test_a_runners_project_waits_for_no_helper(solo):
    waits = [WaitReason("a merge", each) for each in (ResponsibleParty.HELPER, ResponsibleParty.OPERATOR)]
    shown = remove_misleading_remedies(waits, solo.regions().tasks.queue, solo.now_ms)
    assert [each.party_name for each in shown] == ["runner", "operator"]
