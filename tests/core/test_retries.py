"""The bounds for outcomes that cost no try."""

import pytest

from chaos.workload.solo import the_chart
from swoosh.outcome import Code
from swoosh.regions.board.retries import FREE_RETRIES_MAX
from tests.helpers.core.solo_board import SoloBoard

WORK = "1" * 40


@pytest.fixture
def story():
    return SoloBoard(the_chart(), ("parser",))


def task(story):
    return story.solo.regions().tasks.entries["parser"]


def give_back(story, **how):
    story.does("alice", "TASK_CLAIMED", task="parser", agent="ada", lease_ms=60_000)
    story.does("alice", "TASK_RETURNED", task="parser", reason="not now", **how)


def conflict(story, against=None, cause="files", reason="it conflicts"):
    story.does("alice", "TASK_CLAIMED", task="parser", agent="ada", lease_ms=60_000)
    story.does("alice", "TASK_DONE", task="parser", commit=WORK)
    story.does("bob", "TASK_JUDGED", task="parser", commit=WORK, verdict="approve")
    source = {"cause": cause, "against": f"{against:040x}"} if against else {}
    story.does("op", "TASK_REOPENED", task="parser", commit=WORK, reason=reason, conflict=True, files=["a"], **source)


def test_the_same_conflict_costs_a_try_whatever_its_words_and_another_one_costs_none(story):
    conflict(story, 1)
    conflict(story, 2)
    conflict(story, 2, cause="pushed_commits")
    assert (task(story).failures, task(story).free_retries) == (0, 3)
    for failures, state in enumerate(["OPEN", "OPEN", "STUCK"], 1):
        conflict(story, 1, reason=f"in other words {failures}")
        assert (task(story).failures, task(story).state, task(story).conflicts) == (failures, state, ("a",))
        assert task(story).attempts[-1].outcome == "failed" and not task(story).wait


def test_free_outcomes_of_all_kinds_add_up_until_the_task_waits_for_a_person(story):
    kinds = [
        lambda number: conflict(story, number + 1),
        lambda _: conflict(story),
        *(lambda _, how=how: give_back(story, outcome=how) for how in ("blocked", "interrupted", "unavailable")),
    ]
    for number in range(FREE_RETRIES_MAX):
        assert task(story).state == "OPEN"
        kinds[number % len(kinds)](number)
    assert (task(story).state, task(story).wait.outcome, task(story).failures) == ("STUCK", "no_progress", 0)
    story.does("op", "TASK_REOPENED", task="parser", reason="go on")
    conflict(story)
    assert (task(story).state, task(story).free_retries) == ("OPEN", 1)


def test_plain_returns_failures_questions_and_causes_that_affect_every_task_are_not_counted(story):
    give_back(story)
    give_back(story, outcome="failed")
    for cause in ("login", "limit", "outage"):
        give_back(story, outcome="unavailable", cause=cause)
    for cause in ("pause", "budget"):
        give_back(story, outcome="interrupted", cause=cause)
    give_back(story, outcome="question")
    assert not task(story).free_retries


@pytest.mark.parametrize("wrong", [{"conflict": False}, {"cause": "luck"}, {"cause": ""}, {"against": "main"}])
def test_a_source_needs_a_conflict_a_known_cause_and_a_commit(story, wrong):
    inputs = {"task": "parser", "commit": WORK, "reason": "why", "conflict": True, "cause": "files", "against": WORK}
    assert story.solo.propose("TASK_REOPENED", inputs | wrong, signer="op").code == Code.INPUTS_INVALID
