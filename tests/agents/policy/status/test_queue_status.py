"""What is said about checks and the merge queue."""

import pytest
from msgspec.structs import replace

from cluster.agents.policy.status import task_wording
from cluster.agents.policy.status.queue_status import (
    MERGER_IDLE_THRESHOLD_MS,
    build_queue_status,
    format_task_check_history,
)
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import BoardTask, Check, MergeQueue, RunningCheck, TaskRules, Wait

RULES = TaskRules(check="make test", setup="make")
PASSED = Check(7, "batch", "a" * 40, RULES.check_hash, "passed", tasks=3, duration_ms=4_000, output="hash")


@pytest.mark.parametrize(
    ("checks", "line"),
    [
        ([PASSED], "Check 7, together with 2 other tasks: passed after 4 s"),
        ([replace(PASSED, tasks=1, flaky=True)], "Check 7, alone: passed after 4 s (flaky: it had"),
        ([], "Counts as unchecked: no check is recorded"),
        ([replace(PASSED, rules=TaskRules(setup="older").check_hash, output="")], "Counts as unchecked: the project"),
    ],
)
def test_a_merged_task_looks_checked_only_if_a_check_command_has_passed(checks, line):
    task = BoardTask("Write it", state="MERGED", checks=tuple(checks))
    (told,) = format_task_check_history(task, lambda _: None)
    assert told.startswith(line)
    assert ("unchecked" in task_wording.format_task_summary("a", BoardSnapshot(RULES, {"a": task}))) == (
        "unchecked" in line
    )


def test_a_check_whose_merger_has_died_is_over_at_its_time_limit():
    waiting = {name: BoardTask("", state="ACCEPTED", commit="1" * 40, since_ms=10 - n) for n, name in enumerate("abc")}
    board = BoardSnapshot(RULES, {**waiting, "page": BoardTask("", state="ACCEPTED", evidence="a page")})
    queue = MergeQueue(
        "swoosh/merged", "2" * 40, running=RunningCheck("batch", ("c", "b"), 100, 2 * MERGER_IDLE_THRESHOLD_MS)
    )
    during, after = (build_queue_status(board, queue, now_ms) for now_ms in (5_100, 2 * MERGER_IDLE_THRESHOLD_MS))
    assert during.running.age_ms == 5_000
    assert [(each.task, each.why) for each in during.waiting] == [
        ("c", "being checked together with 1 other task"),
        ("b", "being checked together with 1 other task"),
        ("a", "waits for the running check"),
    ]
    assert after.running is None and all("no merger seems to run" in each.why for each in after.waiting)


def test_a_task_says_after_which_other_one_it_is_redone():
    conflicted = BoardTask("", wait=Wait("conflict", "in list"), conflicts=("list",))
    board = BoardSnapshot(RULES, {"a": replace(conflicted, state="CLAIMED"), "b": replace(conflicted, number=1)})
    assert task_wording.explain_task_wait("b", board) == "redone after a, which conflicts in the same files"


def test_a_reason_to_wait_goes_before_a_check_that_a_stopped_merger_has_begun():
    board = BoardSnapshot(
        RULES, {"a": BoardTask("", state="ACCEPTED", commit="1" * 40, delay="the target is checked out")}
    )
    queue = MergeQueue(running=RunningCheck("batch", ("a",), 0, MERGER_IDLE_THRESHOLD_MS))
    assert [each.why for each in build_queue_status(board, queue, 1).waiting] == ["the target is checked out"]
