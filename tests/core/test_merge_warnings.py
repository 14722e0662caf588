"""The warnings that mergers record."""

import pytest

from chaos.workload.solo import the_chart
from swoosh import limits
from tests.helpers.core.solo_board import SoloBoard


@pytest.fixture
def story():
    return SoloBoard(the_chart(), ("parser",))


def warn(story, code, **more):
    story.solo.now_ms += 1
    story.does("pam", "MERGE_WARNING_RAISED", **{"code": code, "text": "look", "task": "", **more})
    return story.solo.regions().tasks.queue.warnings


def test_a_warning_replaces_the_one_with_its_code_and_keeps_its_time_while_the_commit_is_the_same(story):
    (first,) = warn(story, "commits_left_out", commit="1" * 40)
    (reworded,) = warn(story, "commits_left_out", commit="1" * 40, text="look again")
    (later,) = warn(story, "commits_left_out", commit="2" * 40)
    assert reworded.text == "look again" and first.since_ms == reworded.since_ms < later.since_ms


def test_only_the_warning_with_the_same_code_and_task_is_cleared(story):
    warn(story, "one")
    warn(story, "one", task="parser")
    for _ in range(2):
        story.does("pam", "MERGE_WARNING_CLEARED", code="one", task="")
    assert [each.key for each in warn(story, "two")] == [("one", "parser"), ("two", "")]


def test_many_warnings_about_tasks_push_out_none_about_the_project(story):
    warn(story, "base_missing")
    for number in range(limits.WARNINGS_KEPT):
        kept = warn(story, "pull_request_error", task=f"t{number}")
    assert [each.task for each in kept] == ["", *(f"t{number}" for number in range(1, limits.WARNINGS_KEPT))]


def test_an_agent_neither_raises_nor_clears_one(story):
    for step, more in ("MERGE_WARNING_RAISED", {"text": "look"}), ("MERGE_WARNING_CLEARED", {}):
        assert story.solo.propose(step, {"code": "one", **more}, signer="alice").failing_guard == "authorised"
