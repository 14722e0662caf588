"""Lets the target branch follow the user's branch when the user's branch is squashed or rewritten.

Git forgets which commits a branch used to have, so the log remembers them: the user's commit that the target branch
follows, and the commits with which the user has taken merged work. A rebuilt target branch is recorded first and moved
afterwards, as after a reset.
"""

from collections.abc import Mapping
from typing import Annotated, Any

from msgspec import UNSET, Meta
from msgspec.structs import replace

from swoosh import limits
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.inputs import Count, Inputs, check_member
from swoosh.regions.board import removal, target
from swoosh.regions.board.fields import Commits, RequiredBranch, check_commit_hashes, check_task_ids
from swoosh.regions.board.tasks import append_names_keeping_latest, replace_tasks
from swoosh.state import BoardTask, Following, MergeQueue, RebuildAnswer, RebuildChoice, TakenWork, Tasks

_LEFT_OUT_OF_REBUILD_REASON = "its work was left out when the target was rebuilt on your branch"


@guard
def following_unchanged(c: Context[FollowedCommit | WorkLocations | RebuildRequest | TargetRebuild]) -> Verdict:
    """Reads what is recorded about the user's branch; refuses a step that was decided before that changed."""
    if (version := _get_following_record(c.regions.tasks).version) != c.inputs.version:
        return refused(f"the record of the user's branch has version {version} by now; read it, and decide again")
    return passed(f"the record of the user's branch has version {version}")


def _get_following_record(board: Tasks) -> Following:
    return (board.queue or MergeQueue()).following or Following()


def _store_following_record(board: Tasks, following: Following) -> Tasks:
    """Return a copy of ``board`` that stores ``following`` with its version number increased.

    ``following`` records how the target branch follows the user's branch.
    """
    counted = replace(following, version=_get_following_record(board).version + 1)
    return replace(board, queue=replace(board.queue or MergeQueue(), following=counted))


def _list_taken_work_except_merge(task: BoardTask, merge: str) -> tuple[TakenWork, ...]:
    """Return the records of the task's work that the user has taken into their own branch.

    Leave out the record for the merge commit ``merge``.
    """
    return tuple(each for each in task.taken or () if each.merge != merge)


# --- what the user's branch has ---------------------------------------------------------------------------------------


@inputs
class FollowedCommit(Inputs, frozen=True):
    """Names the newest commit of the user's branch."""

    branch: RequiredBranch
    """The name of the user's branch, from ``Tasks.Rules.Base``."""
    commit: str
    """The full git hash of that branch's newest commit."""
    version: Count = 0
    """The version that you have read. Copy ``Tasks.Queue.Following.Version``, or send 0 if that is missing."""

    def __post_init__(self) -> None:
        check_commit_hashes("commit", self.commit)


@effect
def follow_base(c: Context[FollowedCommit]) -> Mapping[str, Any]:
    """Record the commit of the user's branch that the target follows."""
    board, sent = c.regions.tasks, c.inputs
    return {
        "tasks": _store_following_record(
            board, replace(_get_following_record(board), branch=sent.branch, commit=sent.commit)
        )
    }


class WorkLocation(Inputs, frozen=True):
    """Names another commit that contains a task's merged work."""

    task: str
    """The id of the task: a key of ``Tasks.Entries``. An unknown id is ignored."""
    merge: str
    """The full git hash of the task's merge commit, as in ``Tasks.Entries[task].Merged``."""
    commit: str
    """The full git hash of the commit in which you have found the same change as in ``merge``."""

    def __post_init__(self) -> None:
        check_task_ids("task", self.task)
        check_commit_hashes("merge", self.merge)
        check_commit_hashes("commit", self.commit)


@inputs
class WorkLocations(Inputs, frozen=True):
    """Lists merged work that a merger has found in other commits."""

    taken: Annotated[tuple[WorkLocation, ...], Meta(max_length=limits.LOCATIONS_MAX)] = ()
    """The merged work that you have found in commits of the user's branch, such as a squash."""
    carried: Annotated[tuple[WorkLocation, ...], Meta(max_length=limits.LOCATIONS_MAX)] = ()
    """The merged work that has a new merge commit on the rebuilt target branch. An item is ignored unless its ``merge``
    is the task's current ``Merged``."""
    version: Count = 0
    """The version that you have read. Copy ``Tasks.Queue.Following.Version``, or send 0 if that is missing."""


@effect
def locate_work(c: Context[WorkLocations]) -> Mapping[str, Any]:
    """Record which of the user's commits contain the work of merged tasks, and which merge commits of a rebuilt
    target branch replace earlier merge commits.
    """
    board = c.regions.tasks
    changed: dict[str, BoardTask] = {}
    for each in c.inputs.taken:
        if task := changed.get(each.task) or board.entries.get(each.task):
            taken = (
                *_list_taken_work_except_merge(task, each.merge),
                TakenWork(each.merge, each.commit, board.rules.base),
            )
            changed[each.task] = replace(task, taken=taken)
    for each in c.inputs.carried:
        task = changed.get(each.task) or board.entries.get(each.task)
        if task and (task.state, task.merged) == ("MERGED", each.merge):
            changed[each.task] = replace(task, merged=each.commit, carried_from=task.first_merge)
    return {"tasks": _store_following_record(replace_tasks(board, changed.items()), _get_following_record(board))}


# --- rebuilding the target --------------------------------------------------------------------------------------------


class RebuildAnswerInput(Inputs, frozen=True):
    """Gives a person's choice about what happens to one commit of the target branch when that branch is rebuilt."""

    commit: str
    """The full git hash of the task's merge commit (``Tasks.Entries[task].Merged``), or of a commit that no merger has
    made."""
    choice: str
    """``keep`` (the work stays on the target branch), ``taken`` (the user's branch has all that they want of it),
    ``redo`` (leave it out and reopen the task) or ``drop`` (leave it out and drop the task)."""
    task: str = ""
    """The id of the merged task: a key of ``Tasks.Entries``. Empty for a commit that no merger has made."""

    def __post_init__(self) -> None:
        check_commit_hashes("commit", self.commit)
        check_member("choice", self.choice, RebuildChoice)
        if self.task:
            check_task_ids("task", self.task)


@inputs
class RebuildRequest(Inputs, frozen=True):
    """Asks for a rebuild of the target branch."""

    answers: Annotated[tuple[RebuildAnswerInput, ...], Meta(max_length=limits.LOCATIONS_MAX)] = ()
    """A person's choices for commits that SWOOSH cannot decide about by itself. Earlier answers for other commits
    stay."""
    version: Count = 0
    """The version that you have read. Copy ``Tasks.Queue.Following.Version``, or send 0 if that is missing."""


@effect
def request_rebuild(c: Context[RebuildRequest]) -> Mapping[str, Any]:
    """Record that a person wants the target rebuilt, with their answers."""
    following = _get_following_record(c.regions.tasks)
    new = (RebuildAnswer(each.commit, each.choice, each.task) for each in c.inputs.answers)
    answers = {each.commit: each for each in (*following.answers, *new)}
    requested = replace(following, requested=True, answers=tuple(answers.values())[-limits.TASKS_MAX :])
    return {"tasks": _store_following_record(c.regions.tasks, requested)}


@inputs
class TargetRebuild(target.TargetMove, frozen=True, kw_only=True):
    """Names the new commit of the target branch, which was rebuilt on the user's branch."""

    base: str
    """The full git hash of the commit of the user's branch on which you have built ``commit``."""
    replaced: Commits = ()
    """The full git hashes of the target branch's tips that this rebuild replaces. They are added to
    ``Tasks.Queue.Following.Replaced``."""
    removed: Commits = ()
    """The full git hashes of the oldest commits below those tips that the user has removed from their branch. They are
    added to ``Tasks.Queue.Following.Removed``."""
    version: Count = 0
    """The version that you have read. Copy ``Tasks.Queue.Following.Version``, or send 0 if that is missing."""

    def __post_init__(self) -> None:
        super().__post_init__()
        check_commit_hashes("base", self.base)
        check_commit_hashes("replaced", *self.replaced)
        check_commit_hashes("removed", *self.removed)


@effect
def rebuild_target(c: Context[TargetRebuild]) -> Mapping[str, Any]:
    """Record the new commit of the rebuilt target branch, and the commits that it replaces.

    Reopen or drop each merged task whose work a person has chosen to leave out.
    """
    board, sent = c.regions.tasks, c.inputs
    queue, before = board.queue or MergeQueue(), _get_following_record(board)
    changed: dict[str, BoardTask] = {}
    for answer in before.answers:
        task = changed.get(answer.task) or board.entries.get(answer.task)
        if not task or answer.choice == RebuildChoice.TAKEN:
            continue
        task = replace(task, taken=_list_taken_work_except_merge(task, answer.commit) or UNSET)
        if answer.choice != RebuildChoice.KEEP and (task.state, task.merged) == ("MERGED", answer.commit):
            task = target.reopen_or_drop_lost_task(
                c, task, _LEFT_OUT_OF_REBUILD_REASON, drop=answer.choice == RebuildChoice.DROP
            )
        changed[answer.task] = task
    following = Following(
        branch=board.rules.base,
        commit=sent.base,
        replaced=append_names_keeping_latest(before.replaced, sent.replaced, limits.TARGET_COMMITS_KEPT),
        removed=append_names_keeping_latest(before.removed, sent.removed, limits.TARGET_COMMITS_KEPT),
    )
    rebuilt = replace(
        queue,
        branch=sent.branch,
        commit=sent.commit,
        foreign=sent.foreign,
        target_failure="",
        resetting=True,
        resets=queue.resets + 1,
    )
    board = _store_following_record(replace_tasks(replace(board, queue=rebuilt), changed.items()), following)
    return {"tasks": removal.keep_removed_tasks_empty(c, board)}
