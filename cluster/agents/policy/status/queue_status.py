"""Describes checks and the merge queue for `swoosh queue`, `swoosh log` and the details of a task."""

from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING

import msgspec

from cluster.agents.policy.merging.forgotten_merges import list_foreign_commits
from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH
from cluster.agents.policy.status.task_status import (
    AwaitingForgeMerge,
    BeingChecked,
    MergeDelayed,
    TaskStatus,
    derive_task_status,
)
from cluster.common.text import (
    SHORT_COMMIT_DIGITS,
    format_count_with_noun,
    format_name_list,
    to_one_line,
    to_short_reason,
)
from swoosh.client.check_status import MergedCheckStatus, get_merged_check_status
from swoosh.hlc import duration_text
from swoosh.state import BoardTask, Check, CheckOutcome, CheckPurpose, MergeQueue, RunningCheck, TaskState

if TYPE_CHECKING:
    from swoosh.client.tasks import BoardSnapshot

CHECKS_SHOWN = 8
WAITING_SHOWN = 30
MERGER_IDLE_THRESHOLD_MS = 60_000
"""Accepted tasks may wait this many milliseconds with no running check and no recorded reason.

After that, the user is told that no merger seems to run.
"""
_LISTED_TASKS_MAX = 5
_LABEL_BY_CHECK_OUTCOME: dict[str, str] = {CheckOutcome.SETUP_FAILED: "setup failed"}

# --- checks -----------------------------------------------------------------------------------------------------------


def get_running_check(queue: MergeQueue, now_ms: int) -> RunningCheck | None:
    """Return the merge queue's running check, or None.

    A check that has exceeded its time limit counts as over, because its merger must have gone away.
    """
    return queue.running if queue.running and now_ms < queue.running.until_ms else None


def describe_check_subject(purpose: str, tasks: Sequence[str], count: int = 0) -> str:
    """Describe what a merge queue's check was run on, such as a batch of tasks or the target branch alone.

    If the names of the ``tasks`` are not known, their ``count`` is used.
    """
    named = format_name_list(tasks, _LISTED_TASKS_MAX) or format_count_with_noun(count, "task")
    match purpose:
        case CheckPurpose.BATCH:
            return named
        case CheckPurpose.TARGET:
            return "the target by itself"
        case CheckPurpose.COMMITS:
            return "the target with commits that belong to no task"
        case CheckPurpose.DIAGNOSIS:
            return f"{named if tasks else 'a failing task'} on an older target"
        case _:
            return to_one_line(purpose)


def describe_check_outcome(outcome: str, output: str, duration_ms: int) -> str:
    """Describe how a merge queue's check ended, and how long it took.

    A check that passed without any ``output`` is described as not run, since the project had no check command.
    """
    if outcome == CheckOutcome.PASSED and not output:
        return "nothing was checked, since there is no check command"
    return f"{_LABEL_BY_CHECK_OUTCOME.get(outcome, to_one_line(outcome))} after {format_elapsed_time(duration_ms)}"


def describe_check_result(check: Check) -> str:
    """Describe how a recorded check ended, and whether it was flaky."""
    flaky = " (flaky: it had failed on the same files)" if check.flaky else ""
    return describe_check_outcome(check.outcome, check.output, check.duration_ms) + flaky


def format_task_check_history(task: BoardTask, output_of: Callable[[Check], str | None]) -> Iterator[str]:
    """Yield lines about the merge queue's checks of a task's last submission.

    ``output_of`` returns the location of a check's output, or None if the check has no output.
    """
    checks = [each for each in task.checks or () if each.output or not each.passed]
    for check in checks:
        yield f"Check {check.number}, {describe_batch_size(check.tasks)}: {describe_check_result(check)}"
        if where := output_of(check):
            yield f"  output: {where}"
    if task.state == TaskState.MERGED and get_merged_check_status(task) is MergedCheckStatus.UNCHECKED and not checks:
        why = "the project had no check command" if task.checks else "no check is recorded for its merge"
        yield f"Counts as unchecked: {why}"
    if task.fails_with:
        yield f"It and {format_name_list(task.fails_with)} have failed the check together, although each passed alone"


def describe_batch_size(count: int) -> str:
    """Describe with how many other tasks a task was checked: "alone", or "together with 2 other tasks".

    ``count`` is the size of the whole batch.
    """
    return "alone" if count <= 1 else f"together with {format_count_with_noun(count - 1, 'other task')}"


def format_elapsed_time(ms: int) -> str:
    """Format a duration, rounded up to one second if it is shorter."""
    return duration_text(max(1_000, ms))


# --- the queue --------------------------------------------------------------------------------------------------------


class RunningCheckStatus(msgspec.Struct, frozen=True):
    """Describes the running check for `swoosh queue`."""

    purpose: str
    tasks: tuple[str, ...]
    age_ms: int


class WaitingTaskStatus(msgspec.Struct, frozen=True):
    """Describes an accepted task that is not merged yet, for `swoosh queue`."""

    task: str
    age_ms: int
    why: str


class FinishedCheckStatus(msgspec.Struct, frozen=True):
    """Describes a recorded check; ``swoosh.state.Check`` explains the fields. ``result`` is its outcome in words."""

    number: int
    purpose: str
    tasks: int
    outcome: str
    flaky: bool
    duration_ms: int
    age_ms: int
    tree: str
    output: str
    result: str


class MergeQueueStatus(msgspec.Struct, frozen=True):
    """Holds the data that `swoosh queue` shows.

    ``waiting`` begins with the longest wait, and ``checks`` with the newest check.
    """

    target: str
    commit: str | None
    check: str | None
    running: RunningCheckStatus | None
    waiting: list[WaitingTaskStatus]
    checks: list[FinishedCheckStatus]
    flaky: int
    target_failure: str | None
    foreign: tuple[str, ...]
    discarded: tuple[str, ...]
    resetting: bool


def build_queue_status(board: BoardSnapshot, queue: MergeQueue, now_ms: int) -> MergeQueueStatus:
    """Build the status of the merge queue at the time ``now_ms``."""
    rules = board.rules
    target = board.rules.target or DEFAULT_TARGET_BRANCH
    running = get_running_check(queue, now_ms)
    accepted = [(name, board.tasks[name]) for name in board.active if board.tasks[name].state == TaskState.ACCEPTED]
    accepted.sort(key=lambda item: item[1].since_ms)
    return MergeQueueStatus(
        target=target,
        commit=(queue.branch == target and queue.commit) or None,
        check=rules.check or None,
        running=RunningCheckStatus(running.purpose, running.tasks, max(0, now_ms - running.since_ms))
        if running
        else None,
        waiting=[
            WaitingTaskStatus(name, max(0, now_ms - task.since_ms), explain_queue_wait(name, board, queue, now_ms))
            for name, task in accepted
        ],
        checks=[_build_finished_check_status(check, now_ms) for check in reversed(queue.checks)],
        flaky=queue.flaky,
        target_failure=queue.target_failure or None,
        foreign=list_foreign_commits(queue, board),
        discarded=queue.discarded,
        resetting=queue.resetting,
    )


def explain_why_not_merged(status: TaskStatus) -> str | None:
    """Say why an accepted task with this ``status`` is not merged yet.

    Return None if the task only waits for its turn in the merge queue.
    """
    match status:
        case MergeDelayed(reason):
            return to_short_reason(reason)
        case AwaitingForgeMerge(url, closed=closed) if closed:
            return (
                f"is a draft at {to_one_line(url)}, "
                f"and waits for {format_name_list(closed, _LISTED_TASKS_MAX)} (closed, not merged)"
            )
        case AwaitingForgeMerge(url, after=after) if after:
            return (
                f"is a draft at {to_one_line(url)}, "
                f"and waits for the merge of {format_name_list(after, _LISTED_TASKS_MAX)}"
            )
        case AwaitingForgeMerge(url, is_draft=True):
            return f"is a draft at {to_one_line(url)}, and waits to be rebuilt"
        case AwaitingForgeMerge(url):
            return f"waits to be merged at {to_one_line(url)}"
        case BeingChecked(check) if check.purpose == CheckPurpose.BATCH:
            return f"being checked {describe_batch_size(len(check.tasks))}"
        case BeingChecked():
            return "has failed the check; being checked on an older target to find the cause"
        case _:
            return None


def explain_queue_wait(name: str, board: BoardSnapshot, queue: MergeQueue, now_ms: int) -> str:
    """Say why the accepted task ``name`` is not merged yet.

    Always give a reason, even if the task only waits for its turn in the merge queue.
    """
    task = board.tasks[name]
    running = get_running_check(queue, now_ms)
    if why := explain_why_not_merged(derive_task_status(name, board, running)):
        return why
    failed = [each for each in (task.checks or ())[-1:] if not each.passed]
    note = f"; check {failed[0].number} included it, and failed" if failed else ""
    if running:
        return f"waits for the running check{note}"
    last_ms = max([task.since_ms, *(each.ended_ms for each in queue.checks[-1:])])
    if board.rules.delivery and now_ms - last_ms > MERGER_IDLE_THRESHOLD_MS:
        return "nobody with the forge's token seems to open pull requests; `swoosh up --forge` does"
    if queue.commit and now_ms - last_ms > MERGER_IDLE_THRESHOLD_MS:
        return "no merger seems to run; `swoosh up` or `swoosh helper` starts one"
    return f"waits for its turn{note}"


def _build_finished_check_status(check: Check, now_ms: int) -> FinishedCheckStatus:
    age_ms = max(0, now_ms - check.ended_ms)
    result = describe_check_result(check)
    return FinishedCheckStatus(
        check.number, check.purpose, check.tasks, check.outcome, check.flaky, check.duration_ms, age_ms, check.tree,
        check.output, result,
    )  # fmt: skip


def format_target_status(status: MergeQueueStatus) -> Iterator[str]:
    """Yield the lines of `swoosh queue` that show the target branch's commit and problems, and the running check."""
    at = f" at {status.commit[:SHORT_COMMIT_DIGITS]}" if status.commit else "; its commit is not recorded"
    yield f"Target:  {to_one_line(status.target)}{at}" + (", after a reset" if status.resetting else "")
    yield f"Check:   {to_one_line(status.check)}" if status.check else "Check:   none; work is merged unchecked"
    if running := status.running:
        yield (
            f"Running: a check of {describe_check_subject(running.purpose, running.tasks)}, "
            f"for {format_elapsed_time(running.age_ms)}"
        )
    if status.flaky:
        yield (
            f"Flaky:   {format_count_with_noun(status.flaky, 'check')} passed on files on "
            "which the check before had failed"
        )
    if status.foreign:
        commits = format_name_list(
            [commit[:SHORT_COMMIT_DIGITS] for commit in reversed(status.foreign)], _LISTED_TASKS_MAX
        )
        yield f"Warning: {commits} did not come through the merge queue; neither checked nor approved"
    if status.target_failure:
        yield "The target fails the check by itself, so only work that fixes it is merged:"
        yield from (f"    {to_one_line(line)}" for line in status.target_failure.splitlines())
