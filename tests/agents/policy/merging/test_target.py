"""What counts as merged by the queue, and what as foreign, on a target that anybody can write."""

import pytest

from cluster.agents.policy.commits.model import CommitterKind, HistoryCommit
from cluster.agents.policy.merging.target import (
    BranchDrift,
    BranchDriftRemedy,
    choose_drift_remedy,
    find_commits_bypassing_merge_queue,
    find_verified_merge_commit,
)
from swoosh.state import BoardTask, Check

PASSED = Check(2, "batch", "tree-b", "", "passed")
FAILED = Check(1, "batch", "tree-a", "", "failed")
TASK = BoardTask("A", state="ACCEPTED", commit="work", checks=(FAILED, PASSED))


def merge(name, tree, second="work", committer=CommitterKind.MERGER):
    return HistoryCommit(f"merge-{name}", tree, ("tip", second), f"Merge task {name}\n\nTask: {name}\n", committer)


def test_a_task_has_landed_if_a_later_commit_of_its_batch_has_the_checked_tree():
    assert find_verified_merge_commit("a", TASK, [merge("a", "tree-a"), merge("b", "tree-b", "other")]) == (
        "merge-a",
        PASSED,
    )


@pytest.mark.parametrize(
    "commits",
    [
        [merge("a", "tree-a")],
        [merge("b", "tree-b", "other"), merge("a", "tree-c")],
        [merge("a", "tree-b", "earlier work")],
        [merge("a", "tree-b", committer=CommitterKind.PERSON)],
    ],
    ids=["its tree has failed", "the checked tree lies before it", "another submission", "merged by hand"],
)
def test_being_on_the_target_is_not_enough(commits):
    assert find_verified_merge_commit("a", TASK, commits) is None


def test_commits_of_others_and_unchecked_ones_are_foreign_whatever_they_call_themselves():
    own = merge("a", "tree-b")
    by_hand = merge("b", "x", committer=CommitterKind.PERSON)
    unchecked = merge("c", "tree-c")
    assert find_commits_bypassing_merge_queue([by_hand, own, unchecked], {"tree-b"}) == [by_hand, unchecked]


def test_only_a_trailer_names_a_task():
    assert HistoryCommit("id", "tree", (), "Task: a\n\nNo trailer", CommitterKind.MERGER).task is None


def test_only_lost_merges_are_restored():
    assert [choose_drift_remedy(drift, []) for drift in BranchDrift] == [BranchDriftRemedy.RECORD] * 3
    assert (choose_drift_remedy(BranchDrift.REWOUND, ["a"]), choose_drift_remedy(BranchDrift.DIVERGED, ["a"])) == (
        BranchDriftRemedy.FAST_FORWARD,
        BranchDriftRemedy.MERGE,
    )
