"""What a project is said to wait for is true, and the commands that are offered end the wait."""

import json
import shlex

import pytest

from chaos.workload import steer
from chaos.workload.solo import ELECTORS, Solo, the_chart
from swoosh.outcome import Accepted
from swoosh.status.project_status import ResponsibleParty, compute_project_status
from swoosh.status.wait_reasons import ProjectCondition


def status(solo):
    return compute_project_status(solo.chart, solo.project, solo.regions(), solo.machine.registry, solo.now_ms)


def in_phase(phase, chart=None, **settings):
    solo = Solo(chart or the_chart(), settings=settings)
    steer.drive(solo, lambda regions: regions.execution.phase == phase)
    return solo


def type_proposal(solo, command):
    _, _, transition, _, project, _, inputs = shlex.split(command)
    outcome = solo.propose(transition, json.loads(inputs), project=project, signer=None if "@" in project else "op")
    assert isinstance(outcome, Accepted), outcome


@pytest.mark.parametrize("windows", ["tidal", "always_open", "backbeat"])
def test_each_step_of_two_cycles_was_awaited(windows):
    solo = in_phase("PLAN", window_source=windows)
    while len(solo.regions().execution.history) < 2:
        awaited = {each.step for each in status(solo).waiting_for}
        assert steer.step(solo).transition in awaited


def test_a_project_that_is_being_prepared_always_waits_for_something():
    solo = Solo(the_chart())
    while solo.regions().execution.phase == "IDLE":
        assert status(solo).waiting_for
        steer.step(solo)


def test_a_review_that_nobody_has_begun_waits_for_a_person_with_both_remedies():
    solo = in_phase("REVIEW")
    [awaited] = status(solo).waiting_for
    assert (awaited.who, awaited.needs_person) == (ResponsibleParty.OPERATOR, True)
    review, setting = (each.command for each in awaited.remedies)
    assert review == "swoosh review --project default"
    type_proposal(solo, setting)
    assert [each.step for each in status(solo).waiting_for] == ["EXECUTION_APPROVED"]


def test_a_review_waits_for_members_until_they_have_all_judged_without_deciding():
    solo = in_phase("REVIEW")
    for signer, verdict, tasks in [
        ("alice", "approve", ["t1", "t3"]),
        ("bob", "approve", ["t2", "t3"]),
        ("carol", "approve", ["t2"]),
    ]:
        solo.propose("EXECUTION_APPROVAL_RECORDED", {"verdict": verdict, "tasks": tasks}, signer=signer)
        assert [each.who for each in status(solo).waiting_for] == [ResponsibleParty.MEMBERS]
    solo.propose("EXECUTION_APPROVAL_RECORDED", {"verdict": "reject", "tasks": ["t1"], "reason": "no"}, signer="carol")
    assert [(each.who, each.what) for each in status(solo).waiting_for] == [
        (ResponsibleParty.OPERATOR, "verdicts on 1 task")
    ]


def test_an_operators_verdict_does_not_hand_the_rest_of_the_review_to_the_members():
    solo = in_phase("REVIEW")
    solo.propose("EXECUTION_APPROVAL_RECORDED", {"verdict": "approve", "tasks": ["t1"]}, signer="op")
    assert status(solo).needs_person


def test_a_schedule_that_never_opens_the_window_is_named_as_the_cause():
    solo = in_phase("REVIEW")
    schedule = {"origin_ms": 0, "period_ms": 1_000, "phases": [{"class": "work", "from_ms": 0, "to_ms": 1_000}]}
    solo.propose("SETTING_SET", {"name": "tidal_schedule", "value": schedule})
    [awaited] = status(solo).waiting_for
    assert (awaited.who, awaited.what) == (ResponsibleParty.ADMIN, "a tidal schedule that opens the review window")
    type_proposal(solo, awaited.remedies[0].command)
    assert status(solo).waiting_for[0].step == "EXECUTION_APPROVAL_RECORDED"


def test_a_pause_of_the_agents_stops_a_councils_claims():
    solo = in_phase("WORK")
    solo.propose("AGENTS_PAUSED")
    assert solo.propose("EXECUTION_TASK_CLAIMED", {"task": "t1"}).failing_guard == "agents_unpaused"
    assert status(solo).waiting_for[0].step == "AGENTS_RESUMED"


def test_a_step_whose_window_is_closed_waits_for_the_clock():
    solo = in_phase("WORK")
    steer.drive(solo, lambda regions: all(task.state == "DONE" for task in regions.execution.tasks.values()))
    [awaited] = status(solo).waiting_for
    assert (awaited.who, awaited.step) == (ResponsibleParty.CLOCK, "EXECUTION_REVIEW_OPENED")
    solo.tick(awaited.opens_in_ms)
    assert isinstance(solo.propose("EXECUTION_REVIEW_OPENED"), Accepted)


@pytest.mark.parametrize(
    ("transition", "inputs", "condition"),
    [
        ("CONTROL_PAUSED", {"reason": "it's `late`"}, ProjectCondition.HELD),
        ("ENVIRONMENT_DEGRADED", {"reason": "maintenance"}, ProjectCondition.DEGRADED),
        ("COUNCIL_MEMBER_EJECTED", {"role": "lead", "reason": "gone"}, ProjectCondition.RUNNING),
    ],
)
def test_the_offered_command_ends_the_wait_for_an_operator(transition, inputs, condition):
    solo = in_phase("WORK")
    assert isinstance(solo.propose(transition, inputs, signer="op"), Accepted)
    assert status(solo).condition is condition
    [awaited] = [each for each in status(solo).waiting_for if each.needs_person]
    type_proposal(solo, awaited.remedies[-1].command)
    assert (status(solo).condition, status(solo).needs_person) == (ProjectCondition.RUNNING, False)


def test_where_tools_and_a_receiver_are_known_a_new_project_waits_for_an_operator_and_not_the_helper():
    solo = Solo(the_chart())
    steer.drive(solo, lambda regions: regions.ingestion.phase == "READY" and regions.council.phase == "TOOLING_SYNC")
    assert {each.who for each in status(solo).waiting_for} == {ResponsibleParty.HELPER}
    solo.fact("tool", "git", {"reachable": True, "version": "2"})
    solo.fact("capacity", "default", {"units_free": 9})
    tools, assets = status(solo).waiting_for
    assert (tools.who, assets.who) == (ResponsibleParty.OPERATOR, ResponsibleParty.OPERATOR)
    assert assets.remedies[0].command == "swoosh worker provision --no-assets --project default"
    type_proposal(solo, tools.remedies[0].command)
    assert status(solo).waiting_for == (assets,)


def test_a_board_waits_for_its_tasks_and_a_closed_project_for_nothing():
    solo = Solo(the_chart())
    solo.project = "atlas"
    solo.propose("PROJECT_CREATED", {"brief": "Map it"})
    steer.drive(solo, lambda regions: regions.boot.licensed)
    assert [each.step for each in status(solo).waiting_for] == ["TASKS_ADDED"]
    solo.propose("TASKS_ADDED", {"tasks": [{"id": name, "title": name} for name in "ab"]})
    solo.propose("TASK_CLAIMED", {"task": "a", "agent": "ada", "lease_ms": 60_000})
    solo.propose("TASK_RETURNED", {"task": "a", "outcome": "question", "reason": "Which one?"})
    assert [(each.who, each.what) for each in status(solo).waiting_for] == [
        (ResponsibleParty.OPERATOR, "a decision about 1 task"),
        (ResponsibleParty.AGENTS, "claims to 1 task on its board"),
    ]
    solo.propose("PROJECT_CLOSED", {"reason": "enough"})
    assert (status(solo).condition, status(solo).waiting_for) == (ProjectCondition.CLOSED, ())


@pytest.mark.parametrize(
    ("is_on_board", "party"), [(False, ResponsibleParty.OPERATOR), (True, ResponsibleParty.HELPER)]
)
def test_only_a_council_without_a_board_needs_a_person_to_name_its_repository(is_on_board, party):
    solo = Solo(the_chart())
    steer.drive(solo, lambda regions: regions.boot.licensed)
    if is_on_board:
        solo.propose("COUNCIL_BOARD_SET", signer="op")
    electorate = [solo.principals[name] for name in ELECTORS]
    solo.propose("COUNCIL_PROFILES_LOADED", {"roles": ["lead"], "electorate": electorate, "threshold": 2}, signer="pam")
    [awaited] = [each for each in status(solo).waiting_for if each.step == "INGESTION_SOURCES_RESOLVED"]
    assert awaited.who == party
    assert ([each.command for each in awaited.remedies] == ["swoosh helper"]) == is_on_board
