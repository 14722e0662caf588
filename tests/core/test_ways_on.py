"""In every phase and hold, and after every compensation, doing what `explain` says leads to the next cycle."""

import json
import shlex
from functools import cache

import pytest

from chaos.workload import steer
from chaos.workload.solo import Solo, the_chart
from swoosh.outcome import Accepted
from swoosh.status.project_status import compute_project_status
from swoosh.status.wait_reasons import ResponsibleParty

REASON = {"reason": "a test"}


def waits(solo):
    return compute_project_status(
        solo.chart, solo.project, solo.regions(), solo.machine.registry, solo.now_ms
    ).waiting_for


def tries(solo, transition, inputs=None, signer="op"):
    return isinstance(solo.propose(transition, inputs or {}, signer=signer), Accepted)


def type_command(solo, command):
    _, _, transition, _, _, _, inputs = shlex.split(command)
    assert tries(solo, transition, json.loads(inputs)), command


def follow_advice(solo):
    """Take the first step that is named. Only its inputs come from `steer`, unless a whole command is given."""
    first = waits(solo)[0]
    regions = solo.regions()
    if "the fact `agent`" in first.what:
        for member in (each for each in regions.council.members if f"{each.agent} ({each.role})" in first.what):
            solo.fact("agent", member.principal, {"name": member.agent})
    elif "the fact `health`" in first.what:
        solo.fact("health", solo.project, {"status": "green"})
    elif commands := [each.command for each in first.remedies if f"propose {first.step} " in each.command]:
        type_command(solo, commands[0])
    elif first.step == "ENVIRONMENT_HEALTHY":
        signer = "n1" if first.who is ResponsibleParty.LEADER else "pam"
        assert tries(solo, first.step, {"content_hash": regions.ingestion.content_hash}, signer)
    elif first.step == "EXECUTION_TASK_CLAIMED":
        task = next(name for name, each in regions.execution.tasks.items() if each.state == "OPEN")
        claim = steer.Move(first.step, {"task": task}, solo.names[regions.council.members[0].principal])
        assert isinstance(steer.make_move(solo, claim), Accepted)
    elif first.step == "CONTROL_RECOVERED":
        assert tries(solo, first.step, signer="n1")
    else:
        moves = [each for each in steer.list_moves(solo) if each.transition == first.step]
        assert moves, first
        assert isinstance(outcome := steer.make_move(solo, moves[0]), Accepted), outcome


def finish_cycle(solo):
    for _ in range(100):
        step = waits(solo)[0].step
        follow_advice(solo)
        if step == "EXECUTION_NEXT_WINDOW":
            return
    pytest.fail(f"the advice leads in a circle: {waits(solo)}")


def expire_license(solo):
    solo.fact(*steer.license_fact(solo, "denied"))
    return tries(solo, "LICENSE_EXPIRED")


def degrade(solo):
    solo.fact("health", solo.project, {"status": "red"})
    return tries(solo, "ENVIRONMENT_DEGRADED", REASON, "n1")


def remove_asset(solo):
    tries(solo, "ENVIRONMENT_DEGRADED", REASON)
    return tries(solo, "ENVIRONMENT_EFFECT_REVERT_REQUESTED", {"asset": "vm-1", "effect": "down"})


def roll_back(solo):
    if tries(solo, "INGESTION_REINDEX_REQUESTED", REASON | {"sources": ["ucxl://bad"]}):
        content = {"content_hash": solo.named("bad")}
        assert tries(solo, "INGESTION_FETCHED", content) and tries(
            solo, "INGESTION_VALIDATED", {"outcomes": {"a": "ok"}}
        )
        assert tries(solo, "INGESTION_INDEXED", content)
    return tries(solo, "INGESTION_INDEX_ROLLED_BACK", REASON)


BREACH = {"rationale": "a key", "findings": [{"rule": "token", "severity": "quarantine", "location": "a.txt"}]}
HOLDS = {
    "none": lambda solo: True,
    "pause": lambda solo: tries(solo, "CONTROL_PAUSED", REASON),
    "quarantine": lambda solo: tries(solo, "POLICY_BREACHED", BREACH, "scan"),
    "license": expire_license,
    "recovery": lambda solo: tries(solo, "EXECUTION_QUORUM_LOST"),
    "degraded": degrade,
}
COMPENSATIONS = {
    "none": lambda solo: True,
    "eject": lambda solo: tries(solo, "COUNCIL_MEMBER_EJECTED", REASON | {"role": "test"}),
    "reelect": lambda solo: tries(solo, "COUNCIL_REELECTION_CALLED", REASON),
    "deprovision": remove_asset,
    "rollback": roll_back,
    "drop plan": lambda solo: tries(solo, "EXECUTION_PLAN_CHANGED", REASON),
}


@cache
def in_each_phase():
    solo = Solo(the_chart(), settings={"window_source": "tidal"})
    found = {}
    solo.project = "atlas"
    while not solo.regions().execution.history:
        steer.step(solo)
        r = solo.regions()
        found[r.boot.phase, r.ingestion.phase, r.council.phase, r.environment.phase, r.execution.phase] = solo.fork()
    return found


def in_execution(phase):
    return in_each_phase()["LICENSED", "READY", "READY", "READY", phase].fork()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("hold", "compensation"),
    [
        pytest.param(hold, each, marks=[] if "none" in (hold, each) else pytest.mark.system)
        for hold in HOLDS
        for each in COMPENSATIONS
    ],
)
def test_the_advice_leads_on(hold, compensation):
    tried = 0
    for start in in_each_phase().values():
        steps = HOLDS[hold], COMPENSATIONS[compensation]
        for first, second in (steps,) if "none" in (hold, compensation) else (steps, steps[::-1]):
            if first(solo := start.fork()) and second(solo):
                finish_cycle(solo)
                tried += 1
    assert tried


@pytest.mark.parametrize("remedy", [0, 1])
def test_recovery_names_the_absent_members_and_both_ways_without_them(remedy):
    solo = in_execution("WORK")
    solo.fact("agent", solo.principals["alice"], {"name": "alice"})
    assert tries(solo, "EXECUTION_QUORUM_LOST")
    [awaited] = waits(solo)
    assert "needs 1 of the absent members: bob (build), carol (test)." in awaited.what
    type_command(solo, awaited.remedies[remedy].command)
    assert waits(solo)[0].step == "COUNCIL_ROLE_CLAIMED"
    finish_cycle(solo)


def test_a_project_without_a_repository_is_not_sent_to_the_helper():
    assert waits(in_execution("PLAN"))[0].remedies[0].command == "swoosh transitions EXECUTION_PLAN_LOCKED"


def test_a_cycle_that_has_lost_an_asset_says_so():
    solo = in_execution("WORK")
    assert remove_asset(solo)
    assert "the cycle runs without its assets: vm-1" in waits(solo)[0].what


def test_a_broken_environment_can_be_removed_during_a_cycle_and_without_a_provisioner():
    solo = in_execution("WORK")
    assert degrade(solo)
    drop, teardown = waits(solo)[0].remedies
    type_command(solo, drop.command)
    assert solo.regions().execution.phase == "PLAN" and "--teardown" in teardown.command
    assert remove_asset(solo)
    type_command(solo, waits(solo)[0].remedies[0].command)
    assert solo.regions().environment.assets["vm-1"].state == "REVERTED"


def test_a_rollback_restores_the_sources_of_its_version():
    solo = in_execution("PLAN")
    assert roll_back(solo)
    assert tries(solo, "INGESTION_REINDEX_REQUESTED", REASON | {"sources": ["ucxl://worse"]})
    assert tries(solo, "INGESTION_INDEX_ROLLED_BACK", REASON)
    ingestion = solo.regions().ingestion
    assert (ingestion.source_set, ingestion.rolled_back_sources) == (("ucxl://corpus",), ("ucxl://worse", "ucxl://bad"))
