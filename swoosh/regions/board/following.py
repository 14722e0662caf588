"""Lets the target follow the user's branch when that is squashed or rewritten.

Git forgets what a branch used to have, so the log remembers it: the user's commit that the target follows, and the
commits with which they took work. A rebuilt target is recorded first and moved afterwards, as after a reset.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any

from msgspec import UNSET, Meta
from msgspec.structs import replace

from swoosh import limits
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.inputs import Count, Inputs, check_member
from swoosh.regions.board import removal, target
from swoosh.regions.board.fields import Commits, RequiredBranch, check_commits, check_ids
from swoosh.regions.board.tasks import keep_latest, replace_tasks
from swoosh.state import BoardTask, Following, MergeQueue, RebuildAnswer, RebuildChoice, TakenWork, Tasks

_LEFT_OUT = "its work was left out when the target was rebuilt on your branch"


@guard
def following_unchanged(c: Context) -> Verdict:
    """Reads what is recorded about the user's branch; refuses a step that was decided before that changed."""
    if (version := _get_following(c.regions.tasks).version) != c.inputs.version:
        return refused(f"the record of the user's branch has version {version} by now; read it, and decide again")
    return passed(f"the record of the user's branch has version {version}")


def _get_following(board: Tasks) -> Following:
    return (board.queue or MergeQueue()).following or Following()


def _store_following(board: Tasks, following: Following) -> Tasks:
    """Return the board with this record of the user's branch, under the next version number."""
    counted = replace(following, version=_get_following(board).version + 1)
    return replace(board, queue=replace(board.queue or MergeQueue(), following=counted))


def _list_other_copies(task: BoardTask, merge: str) -> tuple[TakenWork, ...]:
    """Return the user's copies of the task's work, except for the copy of this merge."""
    return tuple(each for each in task.taken or () if each.merge != merge)


# --- what the user's branch has ---------------------------------------------------------------------------------------


@inputs
class FollowedCommit(Inputs, frozen=True):
    """Names the newest ``commit`` of the user's ``branch``. ``version`` is that of the record which the sender read."""

    branch: RequiredBranch
    commit: str
    version: Count = 0

    def __post_init__(self) -> None:
        check_commits("commit", self.commit)


@effect
def follow_base(c: Context) -> Mapping[str, Any]:
    """Record the commit of the user's branch that the target follows."""
    board, sent = c.regions.tasks, c.inputs
    return {"tasks": _store_following(board, replace(_get_following(board), branch=sent.branch, commit=sent.commit))}


class WorkLocation(Inputs, frozen=True):
    """Names the ``commit`` that has the same work on a ``task`` as its ``merge``."""

    task: str
    merge: str
    commit: str

    def __post_init__(self) -> None:
        check_ids("task", self.task)
        check_commits("merge", self.merge)
        check_commits("commit", self.commit)


@inputs
class WorkLocations(Inputs, frozen=True):
    """Lists merged work that the user has ``taken`` onto their branch, or that was ``carried`` to a rebuilt target."""

    taken: Annotated[tuple[WorkLocation, ...], Meta(max_length=limits.LOCATIONS_MAX)] = ()
    carried: Annotated[tuple[WorkLocation, ...], Meta(max_length=limits.LOCATIONS_MAX)] = ()
    version: Count = 0


@effect
def locate_work(c: Context) -> Mapping[str, Any]:
    """Record which commits of the user have the work of these merges, and which new merges take the place of others."""
    board = c.regions.tasks
    changed: dict[str, BoardTask] = {}
    for each in c.inputs.taken:
        if task := changed.get(each.task) or board.entries.get(each.task):
            taken = (*_list_other_copies(task, each.merge), TakenWork(each.merge, each.commit, board.rules.base))
            changed[each.task] = replace(task, taken=taken)
    for each in c.inputs.carried:
        task = changed.get(each.task) or board.entries.get(each.task)
        if task and (task.state, task.merged) == ("MERGED", each.merge):
            changed[each.task] = replace(task, merged=each.commit, carried_from=task.first_merge)
    return {"tasks": _store_following(replace_tasks(board, changed.items()), _get_following(board))}


# --- rebuilding the target --------------------------------------------------------------------------------------------


class NewAnswer(Inputs, frozen=True):
    """Says what a person wants for one commit of the target. ``RebuildAnswer`` explains the fields."""

    commit: str
    choice: str
    task: str = ""

    def __post_init__(self) -> None:
        check_commits("commit", self.commit)
        check_member("choice", self.choice, RebuildChoice)
        if self.task:
            check_ids("task", self.task)


@inputs
class RebuildRequest(Inputs, frozen=True):
    """Says what a person wants for work that SWOOSH cannot decide about. Earlier answers for other commits stay."""

    answers: Annotated[tuple[NewAnswer, ...], Meta(max_length=limits.LOCATIONS_MAX)] = ()
    version: Count = 0


@effect
def request_rebuild(c: Context) -> Mapping[str, Any]:
    """Record that a person wants the target rebuilt, with their answers."""
    following = _get_following(c.regions.tasks)
    new = (RebuildAnswer(each.commit, each.choice, each.task) for each in c.inputs.answers)
    answers = {each.commit: each for each in (*following.answers, *new)}
    requested = replace(following, requested=True, answers=tuple(answers.values())[-limits.TASKS_MAX :])
    return {"tasks": _store_following(c.regions.tasks, requested)}


@inputs
class TargetRebuild(target.TargetMove, frozen=True, kw_only=True):
    """Names the target's new ``commit``, which is built on the user's commit ``base``.

    ``foreign`` replaces the recorded foreign commits. ``Following`` explains the other fields.
    """

    base: str
    replaced: Commits = ()
    removed: Commits = ()
    version: Count = 0

    def __post_init__(self) -> None:
        super().__post_init__()
        check_commits("base", self.base)
        check_commits("replaced", *self.replaced)
        check_commits("removed", *self.removed)


@effect
def rebuild_target(c: Context) -> Mapping[str, Any]:
    """Record the target's commit, and what it replaces. Open or drop the merged tasks for which a person said so."""
    board, sent = c.regions.tasks, c.inputs
    queue, before = board.queue or MergeQueue(), _get_following(board)
    changed: dict[str, BoardTask] = {}
    for answer in before.answers:
        task = changed.get(answer.task) or board.entries.get(answer.task)
        if not task or answer.choice == RebuildChoice.TAKEN:
            continue
        task = replace(task, taken=_list_other_copies(task, answer.commit) or UNSET)
        if answer.choice != RebuildChoice.KEEP and (task.state, task.merged) == ("MERGED", answer.commit):
            task = target.take_off_target(c, task, _LEFT_OUT, drop=answer.choice == RebuildChoice.DROP)
        changed[answer.task] = task
    following = Following(
        branch=board.rules.base,
        commit=sent.base,
        replaced=keep_latest(before.replaced, sent.replaced, limits.TARGET_COMMITS_KEPT),
        removed=keep_latest(before.removed, sent.removed, limits.TARGET_COMMITS_KEPT),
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
    board = _store_following(replace_tasks(replace(board, queue=rebuilt), changed.items()), following)
    return {"tasks": removal.keep_removed_tasks_empty(c, board)}
