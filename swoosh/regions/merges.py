"""Merges: the checks that mergers have run, and the commit at which the target belongs. Statechart 5 adds these rules.

The log decides what the target is. A merger records each check before it acts on the result, and each move of the
branch afterwards. So another merger can go on where one has stopped, and notices when the branch loses merged work.

This is the same region as tasks.py.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Annotated, Any

from msgspec import UNSET, Meta, Struct
from msgspec.structs import replace

from swoosh import limits
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.hashing import is_commit
from swoosh.inputs import Count, Inputs, OptionalText, Text, check_distinct, check_hashes, check_member
from swoosh.regions import attempts, tasks
from swoosh.state import BoardTask, Check, CheckOutcome, CheckPurpose, MergeQueue, PullState, RunningCheck, Tasks

MACHINE_CHARS_MAX = 32

Duration = Annotated[int, Meta(ge=0, le=limits.DURATION_MS_MAX)]
TargetBranch = Annotated[str, Meta(min_length=1, max_length=tasks.BRANCH_CHARS_MAX)]

# --- what is sent -----------------------------------------------------------------------------------------------------


@inputs
class CheckStart(Inputs, frozen=True):
    """What is being checked, and after what time the check is stopped."""

    purpose: str
    timeout_ms: Duration
    tasks: Annotated[tuple[str, ...], Meta(max_length=limits.MERGE_BATCH_MAX)] = ()

    def __post_init__(self) -> None:
        check_member("purpose", self.purpose, CheckPurpose)
        tasks.check_ids("tasks", *self.tasks)


class CheckedSubmission(Struct, frozen=True, forbid_unknown_fields=True):
    """A task, and the commit of it that a check has included."""

    task: str
    commit: str

    def __post_init__(self) -> None:
        tasks.check_ids("task", self.task)
        tasks.check_commit("commit", self.commit)


@inputs
class CheckReport(Inputs, frozen=True):
    """How the commands ``setup`` and ``command`` have ended on a tree; see ``Check``.

    ``submissions`` are those that were merged into the target for it. ``failure`` is the end of the output, if
    they failed.
    """

    purpose: str
    tree: str
    outcome: str
    command: OptionalText = ""
    setup: OptionalText = ""
    submissions: Annotated[tuple[CheckedSubmission, ...], Meta(max_length=limits.MERGE_BATCH_MAX)] = ()
    duration_ms: Duration = 0
    output: str = ""
    failure: OptionalText = ""
    machine: Annotated[str, Meta(max_length=MACHINE_CHARS_MAX)] = ""

    def __post_init__(self) -> None:
        check_member("purpose", self.purpose, CheckPurpose)
        check_member("outcome", self.outcome, CheckOutcome)
        check_distinct("submissions", tuple(each.task for each in self.submissions))
        if not is_commit(self.tree):
            raise ValueError(f"tree: expected the 40 or 64 lower-case hex digits of a git tree, got {self.tree[:80]!r}")
        if self.output:
            check_hashes("output", self.output)


@inputs
class CheckedMerge(tasks.TaskMerge, frozen=True):
    """The commit that was accepted, the one of the target branch that contains it, and the check that it has passed.

    ``pull_request`` is the number of the task's request, if the forge has merged that.
    """

    check: Count = 0
    pull_request: Count = 0


@inputs
class TargetMove(Inputs, frozen=True):
    """The target's new commit, and the recorded one that it replaces. No merger made the ``foreign`` commits.

    ``resets`` is the number of resets that the sender knows of, since a reset may leave the recorded commit as it is.
    """

    branch: TargetBranch
    commit: str
    previous: str = ""
    foreign: Annotated[tuple[str, ...], Meta(max_length=limits.TARGET_COMMITS_KEPT)] = ()
    resets: Count = 0

    def __post_init__(self) -> None:
        tasks.check_commit("commit", self.commit)
        for commit in self.foreign:
            tasks.check_commit("foreign", commit)


@inputs
class TargetReset(Inputs, frozen=True):
    """The commit to which the target goes back, the recorded one that it replaces, and the tip that is ``discarded``.

    The merged ``tasks`` that the target loses are opened again, or with ``drop`` dropped. ``foreign`` are the
    recorded foreign commits that it loses.
    """

    branch: TargetBranch
    commit: str
    discarded: str
    reason: Text
    previous: str = ""
    tasks: Annotated[tuple[str, ...], Meta(max_length=limits.MEMBERS_MAX)] = ()
    drop: bool = False
    foreign: Annotated[tuple[str, ...], Meta(max_length=limits.TARGET_COMMITS_KEPT)] = ()

    def __post_init__(self) -> None:
        tasks.check_commit("commit", self.commit)
        tasks.check_commit("discarded", self.discarded)
        for commit in self.foreign:
            tasks.check_commit("foreign", commit)
        tasks.check_ids("tasks", *self.tasks)


# --- checks -----------------------------------------------------------------------------------------------------------


@effect
def start_check(c: Context) -> Mapping[str, Any]:
    """Record what is being checked."""
    sent = c.inputs
    running = RunningCheck(sent.purpose, sent.tasks, c.now_ms, c.now_ms + sent.timeout_ms)
    return _changed(c, replace(_queue(c), running=running))


@guard
def check_current(c: Context) -> Verdict:
    """Reads the board's rules; refuses a result unless it comes from the project's current setup command and check."""
    rules, sent = c.regions.tasks.rules, c.inputs
    if (sent.command, sent.setup) != (rules.check, rules.setup or ""):
        return refused("the project has another check or setup command by now; read the rules, and check again")
    return passed(f"the check has the outcome {sent.outcome} on the tree {sent.tree}")


@effect
def record_check(c: Context) -> Mapping[str, Any]:
    """Add the check to the latest ones, and to those of each task whose accepted commit it included."""
    return {"tasks": with_check(c.regions.tasks, c.inputs, c.now_ms)}


def with_check(board: Tasks, sent: CheckReport, now_ms: int) -> Tasks:
    """The board after a check has ended."""
    queue, rules, has_passed = board.queue or MergeQueue(), board.rules.check_hash, sent.outcome == CheckOutcome.PASSED
    run = sent.tree, rules, sent.machine
    before = [each for each in queue.checks if (each.tree, each.rules, each.machine) == run]
    check = Check(
        number=queue.checks[-1].number + 1 if queue.checks else 1,
        purpose=sent.purpose,
        tree=sent.tree,
        rules=rules,
        outcome=sent.outcome,
        tasks=len(sent.submissions),
        ended_ms=now_ms,
        duration_ms=sent.duration_ms,
        output=sent.output,
        machine=sent.machine,
        flaky=has_passed and bool(before) and not before[-1].passed,
    )
    failure = "" if has_passed else sent.failure
    target_failure = failure if sent.purpose == CheckPurpose.TARGET else queue.target_failure
    queue = replace(
        queue,
        checks=(*queue.checks, check)[-limits.CHECKS_KEPT :],
        running=None,
        flaky=queue.flaky + check.flaky,
        target_failure=target_failure,
    )
    own_failure = failure if check.tasks == 1 else ""  # that of a batch may be any task's
    checked = [
        (each.task, replace(task, checks=_checks_with(task, check), check_failure=own_failure or task.check_failure))
        for each in sent.submissions
        if (task := board.entries.get(each.task)) and (task.state, task.commit) == ("ACCEPTED", each.commit)
    ]
    return replace(board, queue=queue, entries=board.entries.update(checked))


def _checks_with(task: BoardTask, check: Check) -> tuple[Check, ...]:
    return (*(task.checks or ()), check)[-limits.TASK_CHECKS_KEPT :]


# --- merges -----------------------------------------------------------------------------------------------------------


@guard
def check_passed(c: Context) -> Verdict:
    """Reads the task's checks; refuses a merge that names a check which the submission has not passed."""
    sent, task = c.inputs, c.regions.tasks.entries.get(c.inputs.task)
    if not sent.check:
        return passed("no check is named")
    if task is None or not _passed(task, sent.check):
        return refused(f"task {sent.task} has not passed check {sent.check}; record a check with CHECK_FINISHED first")
    return passed(f"it has passed check {sent.check}")


@effect
def record_merge_v2(c: Context) -> Mapping[str, Any]:
    """Record the commit of the target branch that contains the work, and keep only the check that is named."""
    task = c.regions.tasks.entries[c.inputs.task]
    ended: dict[str, Any] = {
        "checks": _passed(task, c.inputs.check) or UNSET,
        "check_failure": UNSET,
        "conflicts": UNSET,
    }
    if task.open_pull_request and c.inputs.pull_request == task.open_pull_request.number:
        ended["pull_request"] = replace(task.open_pull_request, state=PullState.MERGED.value)
    return attempts.amended(c, tasks.record_merge(c), **ended)


def _passed(task: BoardTask, number: int) -> tuple[Check, ...]:
    return tuple(each for each in task.checks or () if each.number == number and each.passed)


# --- the target -------------------------------------------------------------------------------------------------------


@guard
def target_unchanged(c: Context) -> Verdict:
    """Reads the recorded commit of the target branch; refuses a move that starts from another commit, or that was
    decided before a reset."""
    recorded, resets = _queue(c).commit, _queue(c).resets
    if isinstance(c.inputs, TargetMove) and c.inputs.resets != resets:
        return refused(f"the number of resets of the target is {resets} by now; read the board, and decide again")
    if c.inputs.previous != recorded:
        return refused(f"the target's recorded commit is {recorded or 'none'} by now; read the board, and decide again")
    return passed(f"the target goes to {c.inputs.commit}")


@effect
def record_target(c: Context) -> Mapping[str, Any]:
    """Record the target's commit, and the commits that others have put there."""
    sent, queue = c.inputs, _queue(c)
    foreign = attempts.latest(queue.foreign, sent.foreign, limits.TARGET_COMMITS_KEPT)
    moved = replace(queue, branch=sent.branch, commit=sent.commit, foreign=foreign, target_failure="", resetting=False)
    return _changed(c, moved)


@effect
def reset_target(c: Context) -> Mapping[str, Any]:
    """Record the target's commit and the discarded tip. Open or drop the named tasks that are merged or accepted."""
    sent, queue, board = c.inputs, _queue(c), c.regions.tasks.entries
    discarded = attempts.latest(queue.discarded, [sent.discarded], limits.TARGET_COMMITS_KEPT)
    foreign = tuple(each for each in queue.foreign if each not in sent.foreign)
    moved = replace(queue, branch=sent.branch, commit=sent.commit, foreign=foreign, target_failure="")
    reset = replace(moved, discarded=discarded, resetting=True, resets=queue.resets + 1)
    lost = [(name, board[name]) for name in sent.tasks if name in board and _may_be_on_target(board[name])]
    return _changed(c, reset, [(name, _taken_back(c, task)) for name, task in lost])


def _may_be_on_target(task: BoardTask) -> bool:
    """A merger moves the branch before it reports the merge. Its report must not be accepted after the reset."""
    return task.state == "MERGED" or (task.state == "ACCEPTED" and bool(task.commit))


def _taken_back(c: Context, task: BoardTask) -> BoardTask:
    task = replace(task, since_ms=c.now_ms, merged="", delay="", checks=UNSET, check_failure=UNSET, conflicts=UNSET)
    if c.inputs.drop:
        return replace(task, state="DROPPED", note=c.inputs.reason)
    task = replace(task, **tasks._opened(task, c.inputs.reason), failures=0, authors=attempts.with_owner(task) or UNSET)
    return attempts.within_budget(c.regions.tasks.rules, task, c.now_ms)


# --- shared -----------------------------------------------------------------------------------------------------------


def _queue(c: Context) -> MergeQueue:
    return c.regions.tasks.queue or MergeQueue()


def _changed(c: Context, queue: MergeQueue, entries: Iterable[tuple[str, BoardTask]] = ()) -> Mapping[str, Any]:
    board = c.regions.tasks
    return {"tasks": replace(board, queue=queue, entries=board.entries.update(entries))}
