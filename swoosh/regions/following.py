"""How the target follows the user's branch when that is squashed or rewritten. Statechart 6 adds these rules.

Git forgets what a branch used to have, so the log remembers it: the user's commit that the target follows, and the
commits with which they took work. A rebuilt target is recorded first and moved afterwards, as after a reset.

This is the same region as tasks.py.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Annotated, Any

from msgspec import UNSET, Meta
from msgspec.structs import replace

from swoosh import limits
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.inputs import Count, Inputs, check_member
from swoosh.regions import attempts, merges, task_removal, tasks
from swoosh.state import BoardTask, Following, RebuildAnswer, RebuildChoice, TakenWork

Commits = Annotated[tuple[str, ...], Meta(max_length=limits.TARGET_COMMITS_KEPT)]
_LEFT_OUT = "its work was left out when the target was rebuilt on your branch"

# --- what is sent -----------------------------------------------------------------------------------------------------


@inputs
class FollowedCommit(Inputs, frozen=True):
    """The newest ``commit`` of the user's ``branch``. ``version`` is that of ``Following``, as the sender read it."""

    branch: merges.TargetBranch
    commit: str
    version: Count = 0

    def __post_init__(self) -> None:
        tasks.check_commit("commit", self.commit)


class WorkLocation(Inputs, frozen=True):
    """The ``commit`` that has the same work on a ``task`` as its ``merge``."""

    task: str
    merge: str
    commit: str

    def __post_init__(self) -> None:
        tasks.check_ids("task", self.task)
        tasks.check_commit("merge", self.merge)
        tasks.check_commit("commit", self.commit)


@inputs
class WorkLocations(Inputs, frozen=True):
    """Merged work that the user has ``taken`` onto their branch, or that was ``carried`` over to a rebuilt target."""

    taken: Annotated[tuple[WorkLocation, ...], Meta(max_length=limits.LOCATIONS_MAX)] = ()
    carried: Annotated[tuple[WorkLocation, ...], Meta(max_length=limits.LOCATIONS_MAX)] = ()
    version: Count = 0


class NewAnswer(Inputs, frozen=True):
    """See ``RebuildAnswer``."""

    commit: str
    choice: str
    task: str = ""

    def __post_init__(self) -> None:
        tasks.check_commit("commit", self.commit)
        check_member("choice", self.choice, RebuildChoice)
        if self.task:
            tasks.check_ids("task", self.task)


@inputs
class RebuildRequest(Inputs, frozen=True):
    """What a person wants for work that SWOOSH cannot decide about. Earlier answers for other commits stay."""

    answers: Annotated[tuple[NewAnswer, ...], Meta(max_length=limits.LOCATIONS_MAX)] = ()
    version: Count = 0


@inputs
class TargetRebuild(merges.TargetMove, frozen=True, kw_only=True):
    """The target's new ``commit``, which is built on the user's commit ``base``; see ``Following`` for the rest.

    ``foreign`` replaces the recorded foreign commits.
    """

    base: str
    replaced: Commits = ()
    removed: Commits = ()
    version: Count = 0

    def __post_init__(self) -> None:
        super().__post_init__()
        for name, commits in ("base", (self.base,)), ("replaced", self.replaced), ("removed", self.removed):
            for commit in commits:
                tasks.check_commit(name, commit)


# --- rules ------------------------------------------------------------------------------------------------------------


@guard
def following_unchanged(c: Context) -> Verdict:
    """Reads what is recorded about the user's branch; refuses a step that was decided before that changed."""
    if (version := _following(c).version) != c.inputs.version:
        return refused(f"the record of the user's branch has version {version} by now; read it, and decide again")
    return passed(f"the record of the user's branch has version {version}")


@effect
def follow_base(c: Context) -> Mapping[str, Any]:
    """Record the commit of the user's branch that the target follows."""
    return _changed(c, replace(_following(c), branch=c.inputs.branch, commit=c.inputs.commit))


@effect
def locate_work(c: Context) -> Mapping[str, Any]:
    """Record which commits of the user have the work of these merges, and which new merges take the place of others."""
    board = c.regions.tasks
    changed: dict[str, BoardTask] = {}
    for each in c.inputs.taken:
        if task := changed.get(each.task) or board.entries.get(each.task):
            taken = (*_other_than(task, each.merge), TakenWork(each.merge, each.commit, board.rules.base))
            changed[each.task] = replace(task, taken=taken)
    for each in c.inputs.carried:
        task = changed.get(each.task) or board.entries.get(each.task)
        if task and (task.state, task.merged) == ("MERGED", each.merge):
            changed[each.task] = replace(task, merged=each.commit, carried_from=task.first_merge)
    return _changed(c, _following(c), changed.items())


@effect
def request_rebuild(c: Context) -> Mapping[str, Any]:
    """Record that a person wants the target rebuilt, with their answers."""
    following = _following(c)
    new = (RebuildAnswer(each.commit, each.choice, each.task) for each in c.inputs.answers)
    answers = {each.commit: each for each in (*following.answers, *new)}
    return _changed(c, replace(following, requested=True, answers=tuple(answers.values())[-limits.TASKS_MAX :]))


@effect
def rebuild_target(c: Context) -> Mapping[str, Any]:
    """Record the target's commit, and what it replaces. Open or drop the merged tasks for which a person said so."""
    sent, board, queue, old = c.inputs, c.regions.tasks, merges._queue(c), _following(c)
    following = Following(
        branch=board.rules.base,
        commit=sent.base,
        version=old.version + 1,
        replaced=attempts.latest(old.replaced, sent.replaced, limits.TARGET_COMMITS_KEPT),
        removed=attempts.latest(old.removed, sent.removed, limits.TARGET_COMMITS_KEPT),
    )
    changed: dict[str, BoardTask] = {}
    for answer in old.answers:
        task = changed.get(answer.task) or board.entries.get(answer.task)
        if task and answer.choice != RebuildChoice.TAKEN:
            changed[answer.task] = _answered(c, task, answer)
    moved = replace(queue, branch=sent.branch, commit=sent.commit, foreign=sent.foreign, target_failure="")
    rebuilt = replace(moved, resetting=True, resets=queue.resets + 1, following=following)
    return task_removal.still_removed(c, merges._changed(c, rebuilt, changed.items()))


def _answered(c: Context, task: BoardTask, answer: RebuildAnswer) -> BoardTask:
    task = replace(task, taken=_other_than(task, answer.commit) or UNSET)
    if answer.choice == RebuildChoice.KEEP or (task.state, task.merged) != ("MERGED", answer.commit):
        return task
    drop = answer.choice == RebuildChoice.DROP
    as_reset = merges.TargetReset(c.inputs.branch, c.inputs.commit, answer.commit, _LEFT_OUT, drop=drop)
    return merges._taken_back(c._replace(inputs=as_reset), task)


def _other_than(task: BoardTask, merge: str) -> tuple[TakenWork, ...]:
    return tuple(each for each in task.taken or () if each.merge != merge)


def _following(c: Context) -> Following:
    return merges._queue(c).following or Following()


def _changed(c: Context, following: Following, entries: Iterable[tuple[str, BoardTask]] = ()) -> Mapping[str, Any]:
    queue = replace(merges._queue(c), following=replace(following, version=following.version + 1))
    return merges._changed(c, queue, entries)
