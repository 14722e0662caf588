"""What SWOOSH says about checks and the merge queue, in `swoosh queue`, `swoosh log` and the details of a task."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING

import msgspec

from cluster.agents.policy.merging.target import TARGET
from cluster.agents.policy.status.task_status import Checking, Delayed, Delivered, TaskStatus, status_of
from cluster.agents.policy.text import SHORT, counted, listed, one_line, short_line
from swoosh.client.check_status import CheckStatus, check_status
from swoosh.hlc import duration_text
from swoosh.state import BoardTask, Check, CheckOutcome, CheckPurpose, MergeQueue, RunningCheck, TaskState

if TYPE_CHECKING:
    from swoosh.client.tasks import Seen

CHECKS_SHOWN, WAITING_SHOWN = 8, 30
IDLE_MS = 60_000
"""If tasks wait for so long without a reason and without a check, no merger seems to run."""
_TASKS_NAMED = 5
_OUTCOMES: dict[str, str] = {CheckOutcome.SETUP_FAILED: "setup failed"}

# --- checks -----------------------------------------------------------------------------------------------------------


def running_check(queue: MergeQueue, now_ms: int) -> RunningCheck | None:
    """The check that is running. One that has outlasted its time limit has lost its merger, and is over."""
    return queue.running if queue.running and now_ms < queue.running.until_ms else None


def checked_text(purpose: str, tasks: Sequence[str], count: int = 0) -> str:
    """What a check was run on. If the ``tasks`` are not known, their ``count`` is told."""
    named = listed(tasks, _TASKS_NAMED) or counted(count, "task")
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
            return one_line(purpose)


def outcome_text(outcome: str, output: str, duration_ms: int) -> str:
    """How a check ended, and after what time. One that passed without any ``output`` has run no check command."""
    if outcome == CheckOutcome.PASSED and not output:
        return "nothing was checked, since there is no check command"
    return f"{_OUTCOMES.get(outcome, one_line(outcome))} after {elapsed(duration_ms)}"


def result_text(check: Check) -> str:
    """How a recorded check ended."""
    flaky = " (flaky: it had failed on the same files)" if check.flaky else ""
    return outcome_text(check.outcome, check.output, check.duration_ms) + flaky


def check_lines(task: BoardTask, output_of: Callable[[Check], str | None]) -> Iterator[str]:
    """The checks of a task's last submission. ``output_of`` tells where the output of one is, if it has any."""
    checks = [each for each in task.checks or () if each.output or not each.passed]
    for check in checks:
        yield f"Check {check.number}, {company(check.tasks)}: {result_text(check)}"
        if where := output_of(check):
            yield f"  output: {where}"
    if task.state == TaskState.MERGED and check_status(task) is CheckStatus.UNCHECKED and not checks:
        why = "the project had no check command" if task.checks else "no check is recorded for its merge"
        yield f"Counts as unchecked: {why}"
    if task.fails_with:
        yield f"It and {listed(task.fails_with)} have failed the check together, although each passed alone"


def company(count: int) -> str:
    """With how many others a task is checked in a batch of this size."""
    return "alone" if count <= 1 else f"together with {counted(count - 1, 'other task')}"


def elapsed(ms: int) -> str:
    """A duration of at least a second."""
    return duration_text(max(1_000, ms))


# --- the queue --------------------------------------------------------------------------------------------------------


class Running(msgspec.Struct, frozen=True):
    """The check that is running."""

    purpose: str
    tasks: tuple[str, ...]
    age_ms: int


class Waiting(msgspec.Struct, frozen=True):
    """An accepted task that is not merged yet."""

    task: str
    age_ms: int
    why: str


class Finished(msgspec.Struct, frozen=True):
    """A recorded check; ``swoosh.state.Check`` explains the members. ``result`` is its outcome in words."""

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


class QueueStatus(msgspec.Struct, frozen=True):
    """What `swoosh queue` shows. ``waiting`` begins with the longest wait, and ``checks`` with the newest check."""

    target: str
    commit: str | None
    check: str | None
    running: Running | None
    waiting: list[Waiting]
    checks: list[Finished]
    flaky: int
    target_failure: str | None
    foreign: tuple[str, ...]
    discarded: tuple[str, ...]
    resetting: bool


def queue_status(board: Seen, queue: MergeQueue, now_ms: int) -> QueueStatus:
    """The state of the merge queue at this time."""
    rules, target = board.rules, board.rules.target or TARGET
    running = running_check(queue, now_ms)
    accepted = [(name, board.tasks[name]) for name in board.active if board.tasks[name].state == TaskState.ACCEPTED]
    accepted.sort(key=lambda item: item[1].since_ms)
    return QueueStatus(
        target=target,
        commit=(queue.branch == target and queue.commit) or None,
        check=rules.check or None,
        running=Running(running.purpose, running.tasks, max(0, now_ms - running.since_ms)) if running else None,
        waiting=[
            Waiting(name, max(0, now_ms - task.since_ms), why_waiting(name, board, queue, now_ms))
            for name, task in accepted
        ],
        checks=[_finished(check, now_ms) for check in reversed(queue.checks)],
        flaky=queue.flaky,
        target_failure=queue.target_failure or None,
        foreign=queue.foreign,
        discarded=queue.discarded,
        resetting=queue.resetting,
    )


def why_not_merged(status: TaskStatus) -> str | None:
    """What happens to an accepted task, or what holds it up. None if it simply has not had its turn yet."""
    match status:
        case Delayed(reason):
            return short_line(reason)
        case Delivered(url, closed=closed) if closed:
            return f"is a draft at {one_line(url)}, and waits for {listed(closed, _TASKS_NAMED)} (closed, not merged)"
        case Delivered(url, after=after) if after:
            return f"is a draft at {one_line(url)}, and waits for the merge of {listed(after, _TASKS_NAMED)}"
        case Delivered(url, is_draft=True):
            return f"is a draft at {one_line(url)}, and waits to be rebuilt"
        case Delivered(url):
            return f"waits to be merged at {one_line(url)}"
        case Checking(check) if check.purpose == CheckPurpose.BATCH:
            return f"being checked {company(len(check.tasks))}"
        case Checking():
            return "has failed the check; being checked on an older target to find the cause"
        case _:
            return None


def why_waiting(name: str, board: Seen, queue: MergeQueue, now_ms: int) -> str:
    """Why an accepted task is not merged yet, also if it only waits for its turn."""
    task, running = board.tasks[name], running_check(queue, now_ms)
    if why := why_not_merged(status_of(name, board, running)):
        return why
    failed = [each for each in (task.checks or ())[-1:] if not each.passed]
    note = f"; check {failed[0].number} included it, and failed" if failed else ""
    if running:
        return f"waits for the running check{note}"
    last_ms = max([task.since_ms, *(each.ended_ms for each in queue.checks[-1:])])
    if board.rules.delivery and now_ms - last_ms > IDLE_MS:
        return "nobody with the forge's token seems to open pull requests; `swoosh up --forge` does"
    if queue.commit and now_ms - last_ms > IDLE_MS:
        return "no merger seems to run; `swoosh up` or `swoosh helper` starts one"
    return f"waits for its turn{note}"


def _finished(check: Check, now_ms: int) -> Finished:
    age_ms, result = max(0, now_ms - check.ended_ms), result_text(check)
    return Finished(
        check.number, check.purpose, check.tasks, check.outcome, check.flaky, check.duration_ms, age_ms, check.tree,
        check.output, result,
    )  # fmt: skip


def target_lines(status: QueueStatus) -> Iterator[str]:
    """Where the target is, what is wrong with it, and what is being checked."""
    at = f" at {status.commit[:SHORT]}" if status.commit else "; its commit is not recorded"
    yield f"Target:  {one_line(status.target)}{at}" + (", after a reset" if status.resetting else "")
    yield f"Check:   {one_line(status.check)}" if status.check else "Check:   none; work is merged unchecked"
    if running := status.running:
        yield f"Running: a check of {checked_text(running.purpose, running.tasks)}, for {elapsed(running.age_ms)}"
    if status.flaky:
        yield f"Flaky:   {counted(status.flaky, 'check')} passed on files on which the check before had failed"
    if status.foreign:
        commits = listed([commit[:SHORT] for commit in reversed(status.foreign)], _TASKS_NAMED)
        yield f"Foreign: {commits} did not come through the merge queue; neither checked nor approved"
    if status.target_failure:
        yield "The target fails the check by itself, so only work that fixes it is merged:"
        yield from (f"    {one_line(line)}" for line in status.target_failure.splitlines())
