"""A short acceptance test passes, and a violation that is planted in its evidence fails the right line."""

import asyncio
from dataclasses import replace

import pytest
from msgspec.structs import replace as changed

from chaos.acceptance import criteria, scenario
from cluster.chaos.migration.checker import SENT_TWICE, MigrationViolation
from cluster.chaos.migration.live import MIGRATION_FAULTS
from cluster.chaos.migration.site import Stage
from cluster.chaos.plan import FaultKind, MinimumTraffic, build_default_plan
from swoosh.hlc import ZERO_HLC
from tests.helpers.needs import needs

pytestmark = [needs("haproxy"), pytest.mark.timeout(900)]


@pytest.fixture(scope="module")
def evidence(tmp_path_factory):
    patient = {"available_within": None, "recovered_within": 60}
    little = MinimumTraffic(per_second=0, acknowledged=5, reads=0)
    few = changed(build_default_plan([FaultKind.KILL]), callers=2, minimum=little, **patient)
    light = scenario.Workload(transitions=500, callers=4, projects=6, pause_seconds=0.1)
    one_freeze = {Stage.BYPASS: MIGRATION_FAULTS[Stage.BYPASS]}
    return asyncio.run(scenario.collect_evidence(light, few, 1, tmp_path_factory.mktemp("acceptance"), one_freeze))


def failing(evidence):
    return [line.title.split()[0] for line in criteria.check_criteria(evidence) if not line.has_passed]


def with_step(evidence, transition, change):
    steps = list(evidence.replay.steps)
    at = next(at for at, each in enumerate(steps) if each.transition.name == transition)
    steps[at] = change(steps[at])
    return replace(evidence, replay=evidence.replay._replace(steps=steps))


def test_all_ten_lines_pass(evidence):
    lines = criteria.check_criteria(evidence)
    assert [line.has_passed for line in lines] == [True] * 10, "\n".join(map(str, lines))


def test_another_hash_on_one_node(evidence):
    one_differs = evidence.post_hashes | {"node-2": evidence.post_hashes["node-2"] | {("p-00", 2): "other"}}
    assert failing(replace(evidence, post_hashes=one_differs)) == ["1."]
    assert failing(replace(evidence, hashes=evidence.hashes | {"node-3": "other"})) == ["1."]


@pytest.mark.parametrize(
    ("line", "damage"),
    [
        ("HLCs", lambda it: changed(it, hlc_last=changed(it.hlc_last, hlc=str(ZERO_HLC)))),
        ("Epochs", lambda it: changed(it, epoch=it.epoch | {"Council": it.epoch["Council"] + 1})),
        ("EXECUTION", lambda it: changed(it, environment=changed(it.environment, basis="other"))),
        ("The", lambda it: changed(it, council=changed(it.council, members=it.council.members[1:]))),
    ],
)
def test_a_broken_invariant(evidence, line, damage):
    assert failing(with_step(evidence, "EXECUTION_BEGUN", lambda it: it._replace(after=damage(it.after)))) == [
        "2.",
        line,
    ]


def test_a_review_outside_its_window(evidence):
    def one_second_later(step):
        return step._replace(record=changed(step.record, timestamp=step.record.timestamp + 1_000_000))

    assert failing(with_step(evidence, "EXECUTION_REVIEW_OPENED", one_second_later)) == ["3."]


@pytest.mark.parametrize("damage", [None, {"guards": {}}, {"ucxl_address": ""}])
def test_a_missing_or_incomplete_decision_record(evidence, damage):
    decisions = evidence.decisions | {("p-00", 2): damage and evidence.decisions["p-00", 2] | damage}
    assert failing(replace(evidence, decisions=decisions)) == ["4."]


def test_a_claim_of_which_no_agent_was_told(evidence):
    run = evidence.whoosh.run
    history = replace(run.whoosh.history, accepted=run.whoosh.history.accepted[1:])
    run = changed(run, whoosh=replace(run.whoosh, history=history))
    assert failing(replace(evidence, whoosh=evidence.whoosh._replace(run=run))) == ["2.", "5."]


def test_a_request_that_whoosh_has_got_twice(evidence):
    migration = replace(evidence.migration, violations=[MigrationViolation(SENT_TWICE, "a claim")])
    assert failing(replace(evidence, migration=migration)) == ["5.", "A"]
