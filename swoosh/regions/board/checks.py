"""Records the checks that mergers run.

A merger records each check before it acts on the result, so that another merger can go on where it has stopped.
"""

from collections.abc import Mapping
from typing import Annotated, Any

from msgspec import Meta
from msgspec.structs import replace

from swoosh import limits
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.hashing import is_commit
from swoosh.inputs import Inputs, OptionalText, check_distinct, check_hashes, check_member
from swoosh.regions.board.fields import check_commit_hashes, check_task_ids
from swoosh.regions.board.tasks import replace_tasks
from swoosh.state import Check, CheckOutcome, CheckPurpose, MergeQueue, RunningCheck, Tasks

MACHINE_CHARS_MAX = 32

DurationMs = Annotated[int, Meta(ge=0, le=limits.DURATION_MS_MAX)]


@inputs
class CheckStart(Inputs, frozen=True):
    """Describes a check that a merger has started."""

    purpose: str
    """What you check: ``batch`` (the target branch with submissions), ``target`` (that branch alone), ``commits`` (with
    commits that are not submissions) or ``diagnosis`` (a failing submission on an older commit of that branch)."""
    timeout_ms: DurationMs
    """Your time limit for the check, in milliseconds from now. After that it counts as over."""
    tasks: Annotated[tuple[str, ...], Meta(max_length=limits.MERGE_BATCH_MAX)] = ()
    """The ids of the tasks whose submissions you check, from ``Tasks.Entries``. Empty if there are none."""

    def __post_init__(self) -> None:
        check_member("purpose", self.purpose, CheckPurpose)
        check_task_ids("tasks", *self.tasks)


@effect
def start_check(c: Context[CheckStart]) -> Mapping[str, Any]:
    """Record the check that a merger has started, with its tasks and its deadline."""
    board, sent = c.regions.tasks, c.inputs
    running = RunningCheck(sent.purpose, sent.tasks, c.now_ms, c.now_ms + sent.timeout_ms)
    return {"tasks": replace(board, queue=replace(board.queue or MergeQueue(), running=running))}


class CheckedSubmission(Inputs, frozen=True):
    """Names a task, and the task's submitted commit that a merger's check has included."""

    task: str
    """The id of the task: a key of ``Tasks.Entries``."""
    commit: str
    """The accepted commit. Copy it from ``Tasks.Entries[task].Commit``, or the task does not record the check."""

    def __post_init__(self) -> None:
        check_task_ids("task", self.task)
        check_commit_hashes("commit", self.commit)


@inputs
class CheckReport(Inputs, frozen=True):
    """Reports the result of running the setup command and the check on a git tree."""

    purpose: str
    """What you checked: ``batch`` (the target branch with submissions), ``target`` (that branch alone), ``commits``
    (with commits that are not submissions) or ``diagnosis`` (a failing submission on an older commit of that
    branch)."""
    tree: str
    """The checked git tree, from ``git rev-parse COMMIT^{tree}``: 40 or 64 lower-case hex digits."""
    outcome: str
    """How the check ended: ``passed``, ``failed`` or ``setup_failed``."""
    command: OptionalText = ""
    """The check command that you ran. It must equal ``Tasks.Rules.Check``."""
    setup: OptionalText = ""
    """The setup command that you ran. It must equal ``Tasks.Rules.Setup``, or be empty if that is missing."""
    submissions: Annotated[tuple[CheckedSubmission, ...], Meta(max_length=limits.MERGE_BATCH_MAX)] = ()
    """The submissions that you merged into the target branch to make the tree, at most one for each task."""
    duration_ms: DurationMs = 0
    """How long the check took, in milliseconds."""
    output: str = ""
    """The plain SHA-256 of the commands' output, as ``sha256-`` and 64 lower-case hex digits. If it is empty, a passed
    check counts as having run no check command."""
    failure: OptionalText = ""
    """The end of the output, as text. It is ignored if the check has passed."""
    machine: Annotated[str, Meta(max_length=MACHINE_CHARS_MAX)] = ""
    """A stable id of your choice for the machine that ran the check. A pass after a failure of the same tree on the
    same machine is marked as flaky."""

    def __post_init__(self) -> None:
        check_member("purpose", self.purpose, CheckPurpose)
        check_member("outcome", self.outcome, CheckOutcome)
        check_distinct("submissions", tuple(each.task for each in self.submissions))
        if not is_commit(self.tree):
            raise ValueError(f"tree: expected the 40 or 64 lower-case hex digits of a git tree, got {self.tree[:80]!r}")
        if self.output:
            check_hashes("output", self.output)


@guard
def check_current(c: Context[CheckReport]) -> Verdict:
    """Reads the board's rules; refuses a result unless it comes from the project's current setup command and check."""
    rules, sent = c.regions.tasks.rules, c.inputs
    if (sent.command, sent.setup) != (rules.check, rules.setup or ""):
        return refused("the project has another check or setup command by now; read the rules, and check again")
    return passed(f"the check has the outcome {sent.outcome} on the tree {sent.tree}")


@effect
def record_check(c: Context[CheckReport]) -> Mapping[str, Any]:
    """Add the finished check to the merge queue's latest checks, and to the checks of each task whose accepted
    commit it has included.
    """
    return {"tasks": add_finished_check(c.regions.tasks, c.inputs, c.now_ms)}


def add_finished_check(board: Tasks, sent: CheckReport, now_ms: int) -> Tasks:
    """Return a copy of ``board`` with the finished check ``sent`` recorded in the merge queue and in the checked tasks.

    A passed check is marked as flaky if the same check failed the time before. It is the same check if the tree, the
    commands and the machine are the same.
    """
    queue, rules, has_passed = board.queue or MergeQueue(), board.rules.check_hash, sent.outcome == CheckOutcome.PASSED
    alike = [each for each in queue.checks if (each.tree, each.rules, each.machine) == (sent.tree, rules, sent.machine)]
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
        flaky=has_passed and bool(alike) and not alike[-1].passed,
    )
    failure = "" if has_passed else sent.failure
    queue = replace(
        queue,
        checks=(*queue.checks, check)[-limits.CHECKS_KEPT :],
        running=None,
        flaky=queue.flaky + check.flaky,
        target_failure=failure if sent.purpose == CheckPurpose.TARGET else queue.target_failure,
    )
    own_failure = failure if check.tasks == 1 else ""  # the failure of a batch may be that of any of its tasks
    checked = []
    for each in sent.submissions:
        task = board.entries.get(each.task)
        if task and (task.state, task.commit) == ("ACCEPTED", each.commit):
            checks = (*(task.checks or ()), check)[-limits.TASK_CHECKS_KEPT :]
            checked.append((each.task, replace(task, checks=checks, check_failure=own_failure or task.check_failure)))
    return replace_tasks(replace(board, queue=queue), checked)
