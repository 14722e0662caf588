"""Leaders and followers evaluate a long log entry with pauses, and get the same result as without them."""

import pytest

from chaos.workload import steer
from chaos.workload.solo import TERM, Solo, the_chart
from swoosh import entry
from swoosh.machine import StateOverlay
from tests.helpers.core.eviction import evict_all
from tests.helpers.node.stored_solo import StoredSolo
from tests.helpers.raft.group import Group, accepted

PROJECTS = [f"batch-{number}" for number in range(9)]


def build_batch(solo, stamp=lambda document: document):
    documents = [solo.document("PROJECT_CREATED", {"brief": "b"}, project=name, signer="op") for name in PROJECTS]
    return solo.batch(list(map(stamp, documents)), "op")


@pytest.mark.slow
def test_each_node_serves_other_work_between_the_slices_of_a_batch(monkeypatch):
    monkeypatch.setattr("cluster.common.slices.STEPS_PER_SLICE_MAX", 2)
    evaluate = StateOverlay._evaluate_proposal
    runs = []
    with Group(1) as group:
        leader = group.leading()
        group.run(1)

        def count_until_other_work_runs(layer, place, item, produced=None):
            if produced is not None:
                runs.append("proposal")
                leader.clock.call_later(0, lambda: runs.append("other"))
            return evaluate(layer, place, item, produced)

        monkeypatch.setattr(StateOverlay, "_evaluate_proposal", count_until_other_work_runs)
        answers = group.answers(group.ask(leader.name, build_batch(group.people, group._now)))
        group.converge()
    assert [accepted(answer).project for answer in answers] == PROJECTS
    assert runs.count("proposal") == 3 * len(PROJECTS)
    assert "proposal " * 9 not in " ".join(runs) + " "


def encode_next_entry(solo, item):
    position = solo.machine.position
    data = entry.encode(entry.LogEntry(solo.chart.hash, "n1", TERM, position.stamp_us + 1, (item,)))
    return position.index + 1, TERM, data


def test_an_entry_that_was_evaluated_ahead_has_the_same_result():
    solo = Solo(the_chart())
    other = solo.fork()
    following = encode_next_entry(solo, build_batch(solo))
    assert len(list(solo.machine.evaluate_ahead_in_steps(*following))) >= len(PROJECTS)
    assert not solo.machine.has_project(PROJECTS[0])
    assert solo.feed(*following) == other.feed(*following)
    assert solo.machine.has_project(PROJECTS[0]) and solo.machine.cluster_hash == other.machine.cluster_hash


def test_a_project_that_leaves_memory_in_a_pause_has_only_its_changed_rows_written():
    solo = StoredSolo()
    steer.drive(solo, lambda regions: regions.boot.licensed)
    following = encode_next_entry(solo, solo.item(solo.document("CONTROL_PAUSED", {"reason": "a story"})))
    for _ in solo.stored.evaluate_ahead_in_steps(*following):
        evict_all(solo.stored)
    assert solo.stored.apply(*following).rows == solo.machine.apply(*following).rows


def test_an_evaluation_ahead_ends_if_its_entry_is_applied_meanwhile():
    solo = Solo(the_chart())
    following = encode_next_entry(solo, build_batch(solo))
    steps = solo.machine.evaluate_ahead_in_steps(*following)
    next(steps)
    solo.feed(*following)
    assert list(steps) == [] and solo.machine.pending.is_empty
