"""What the options of `swoosh up` mean for a board."""

import pytest

from cluster.agents.policy.rules import (
    BoardRuleOptions,
    apply_rule_options,
    compute_reviewer_count,
    find_sufficiently_approved_tasks,
    is_inside_repository,
)
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import BoardTask, TaskRules, Verdict

STORED = TaskRules("trunk", "next", "make test", 2, 5, setup="npm ci", protected=("deploy",))


def test_rules_that_are_not_named_stay_and_empty_ones_are_removed():
    def applied(options, stored=STORED):
        return apply_rule_options(options, stored, base="main", target="swoosh/merged")

    assert applied(BoardRuleOptions()) == STORED
    assert applied(BoardRuleOptions(), TaskRules()) == TaskRules("main", "swoosh/merged")
    assert applied(BoardRuleOptions(check="", approvals=0, setup="", protected=("",))) == TaskRules(
        "trunk", "next", "", 0, 5
    )
    assert applied(BoardRuleOptions(protected=("a", "b", "a"))).protected == ("a", "b")
    cached = applied(BoardRuleOptions(caches=("./build/", "build", "web/node_modules")))
    assert cached.caches == ("build", "web/node_modules")
    assert (applied(BoardRuleOptions(), cached), applied(BoardRuleOptions(caches=("",)), cached)) == (cached, STORED)


@pytest.mark.parametrize("path", ["/var/cache", "../cache", ".", "./", "a/.GIT/b"])
def test_a_cache_lies_inside_the_repository(path):
    assert not is_inside_repository(path) and is_inside_repository("./.cache/")


@pytest.mark.parametrize(("workers", "approvals", "reviewers"), [(3, 1, 1), (3, 2, 2), (9, 1, 3), (9, 0, 0)])
def test_there_are_enough_reviewers_for_the_approvals_and_the_workers(workers, approvals, reviewers):
    assert compute_reviewer_count(workers, approvals) == reviewers


def test_fewer_approvals_accept_no_held_submission_and_count_no_revoked_key():
    approved = {"bob": Verdict("approve")}
    tasks = {
        "approved": BoardTask("", state="DONE", verdicts=approved),
        "held": BoardTask("", state="DONE", verdicts=approved, holds=("it changes deploy",)),
        "new": BoardTask("", state="DONE"),
        "open": BoardTask(""),
    }
    board = BoardSnapshot(TaskRules(), tasks)
    assert find_sufficiently_approved_tasks(board, 0) == ["approved", "new"]
    assert find_sufficiently_approved_tasks(board, 1) == ["approved"]
    assert find_sufficiently_approved_tasks(board, 1, revoked=["bob"]) == []
