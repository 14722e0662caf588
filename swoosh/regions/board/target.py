"""Records the commit at which the target branch belongs.

The log decides what the target is. A merger records each move of the branch, so that any merger notices when the branch
loses merged work. A reset is recorded first, and the branch follows afterwards.
"""

from collections.abc import Mapping
from typing import Annotated, Any

from msgspec import UNSET, Meta
from msgspec.structs import replace

from swoosh import limits
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.inputs import Count, Inputs, Text
from swoosh.regions.board import removal, usage
from swoosh.regions.board.fields import Commits, RequiredBranch, check_commit_hashes, check_task_ids
from swoosh.regions.board.tasks import (
    append_names_keeping_latest,
    change_task_state,
    collect_task_authors,
    reopen,
    replace_tasks,
)
from swoosh.state import BoardTask, MergeQueue


@inputs
class TargetMove(Inputs, frozen=True):
    """Names the target branch's new commit, and the recorded commit that it replaces."""

    branch: RequiredBranch
    """The name of the target branch: ``Tasks.Rules.Target``, or ``swoosh/merged`` if that is empty."""
    commit: str
    """The full git hash of the target branch's new tip."""
    previous: str = ""
    """The recorded commit. Copy it from ``Tasks.Queue.Commit``, or leave it empty if that is missing."""
    foreign: Commits = ()
    """The full git hashes of commits on the branch that no merger has made. ``TARGET_MOVED`` adds them to
    ``Tasks.Queue.Foreign``, and ``TARGET_REBUILT`` replaces that list."""
    resets: Count = 0
    """The number of resets that you know of: ``Tasks.Queue.Resets``, or 0 if that is missing. It is needed because a
    reset may leave the recorded commit unchanged."""

    def __post_init__(self) -> None:
        check_commit_hashes("commit", self.commit)
        check_commit_hashes("foreign", *self.foreign)


@guard
def target_unchanged(c: Context[TargetMove | TargetReset]) -> Verdict:
    """Reads the recorded commit of the target branch; refuses a move that starts from another commit, or that was
    decided before a reset."""
    queue = c.regions.tasks.queue or MergeQueue()
    if isinstance(c.inputs, TargetMove) and c.inputs.resets != queue.resets:
        return refused(f"the number of resets of the target is {queue.resets} by now; read the board, and decide again")
    if c.inputs.previous != queue.commit:
        recorded = queue.commit or "none"
        return refused(f"the target's recorded commit is {recorded} by now; read the board, and decide again")
    return passed(f"the target goes to {c.inputs.commit}")


@effect
def record_target(c: Context[TargetMove]) -> Mapping[str, Any]:
    """Record the target branch's new commit, and the commits on it that no merger has made."""
    board, sent = c.regions.tasks, c.inputs
    queue = board.queue or MergeQueue()
    foreign = append_names_keeping_latest(queue.foreign, sent.foreign, limits.TARGET_COMMITS_KEPT)
    moved = replace(queue, branch=sent.branch, commit=sent.commit, foreign=foreign, target_failure="", resetting=False)
    return {"tasks": replace(board, queue=moved)}


@inputs
class TargetReset(Inputs, frozen=True):
    """Names the commit to which the target branch is reset, and the work that the branch loses."""

    branch: RequiredBranch
    """The name of the target branch: ``Tasks.Rules.Target``, or ``swoosh/merged`` if that is empty."""
    commit: str
    """The full git hash of the commit to which you want the branch reset."""
    discarded: str
    """The full git hash of the branch's tip before the reset."""
    reason: Text
    """Why you reset the branch, as free text. It is recorded in each task that is reopened or dropped."""
    previous: str = ""
    """The recorded commit. Copy it from ``Tasks.Queue.Commit``, or leave it empty if that is missing."""
    tasks: Annotated[tuple[str, ...], Meta(max_length=limits.MEMBERS_MAX)] = ()
    """The ids of the tasks whose merges the branch loses, from ``Tasks.Entries``. A task is ignored unless it is
    ``MERGED``, or ``ACCEPTED`` with a commit. The ids count towards a proposal's 1,000 fields and list items."""
    drop: bool = False
    """Whether you want those tasks dropped. Otherwise they are reopened."""
    foreign: Commits = ()
    """The commits from ``Tasks.Queue.Foreign``, which no merger has made, that the branch loses."""

    def __post_init__(self) -> None:
        check_commit_hashes("commit", self.commit)
        check_commit_hashes("discarded", self.discarded)
        check_commit_hashes("foreign", *self.foreign)
        check_task_ids("tasks", *self.tasks)


@effect
def reset_target(c: Context[TargetReset]) -> Mapping[str, Any]:
    """Record the target's commit and the discarded tip. Open or drop the named tasks that are merged or accepted.
    Tasks that were removed after the retention period are always dropped."""
    board, sent = c.regions.tasks, c.inputs
    queue = board.queue or MergeQueue()
    reset = replace(
        queue,
        branch=sent.branch,
        commit=sent.commit,
        foreign=tuple(each for each in queue.foreign if each not in sent.foreign),
        discarded=append_names_keeping_latest(queue.discarded, [sent.discarded], limits.TARGET_COMMITS_KEPT),
        target_failure="",
        resetting=True,
        resets=queue.resets + 1,
    )
    lost = [
        (name, reopen_or_drop_lost_task(c, task, sent.reason, drop=sent.drop))
        for name in sent.tasks
        if (task := board.entries.get(name)) and _may_work_be_on_target_branch(task)
    ]
    return {"tasks": removal.keep_removed_tasks_empty(c, replace_tasks(replace(board, queue=reset), lost))}


def _may_work_be_on_target_branch(task: BoardTask) -> bool:
    """Return whether the target branch may contain the task's work.

    That includes an accepted task, because a merger moves the branch before it reports the merge. A reset must reopen
    such a task too, so that the merger's late report is refused.
    """
    return task.state == "MERGED" or task.is_held_after_acceptance or (task.state == "ACCEPTED" and bool(task.commit))


def reopen_or_drop_lost_task(c: Context[object], task: BoardTask, reason: str, *, drop: bool) -> BoardTask:
    """Return a copy of ``task`` after the target branch has lost the task's work.

    The task is dropped if ``drop`` is true, and is otherwise reopened with its failures reset.
    """
    task = replace(task, merged="", checks=UNSET, check_failure=UNSET, conflicts=UNSET)
    if drop:
        return replace(change_task_state(task, "DROPPED", c.now_ms), note=reason)
    opened = replace(reopen(task, reason, c.now_ms), failures=0, authors=collect_task_authors(task))
    return usage.mark_stuck_if_budget_spent(opened, c.regions.tasks.rules, c.now_ms)
