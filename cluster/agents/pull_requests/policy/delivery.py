"""Decides what a task's pull request must contain, and how its branch is updated. The drivers supply the facts.

The branch starts from the base branch, has one commit for each unmerged dependency, and ends with the task's own
commits.

If people have pushed no commits to the branch, the task has one commit, which each submission replaces. If they have, a
submission is added on top if that gives the right files. Otherwise the people's commits are copied, as `git rebase`
does. SWOOSH never writes a merge commit on the branch, so every merge style of the forge brings the same work.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from typing import NamedTuple

from cluster.agents.forges.policy.items import ForgePull
from cluster.agents.policy.commits.change_trailer import SubmissionReference
from cluster.agents.policy.commits.model import CommitSigningSettings
from cluster.agents.policy.tasks.unmerged_dependencies import (
    LISTED_DEPENDENCIES_MAX,
    get_pull_request_dependencies,
    list_unmerged_dependencies,
)
from cluster.agents.pull_requests.policy.branch import BranchCommit, PullBranch, PullCommitOrigin
from cluster.common.text import format_name_list, format_path_list, to_short_line
from swoosh.state import BoardTask, Dependency


def is_delivery_due(name: str, tasks: Mapping[str, BoardTask]) -> bool:
    """Return whether the pull request of the task ``name`` must be opened or rebuilt.

    It must if the accepted submission has no pull request yet, or if the task's dependencies have changed since it was
    built.
    """
    task = tasks[name]
    if not task.is_delivered:
        return True
    can_record = task.pull_request and task.pull_request.content  # else an earlier release or statechart is involved
    return bool(can_record) and get_pull_request_dependencies(task) != list_unmerged_dependencies(name, tasks)


# --- the branch -------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Plan:
    """Lists the ways in which a pull request's branch can receive a submission.

    The first way that gives the checked files is used.

    Attributes:
        keep: It is the commit with which the branch already has the submission, on the right dependencies.
        may_append: It says whether one more commit on top of the branch may be enough.
        earlier: The submission includes the changes of these commits. A rewritten branch copies those that still apply.
        later: People have added these commits after the submission. A rewritten branch must have a copy of each.
        abandons: It says whether a rewritten branch leaves out work that must be saved elsewhere.
    """

    keep: str | None = None
    may_append: bool = False
    earlier: tuple[BranchCommit, ...] = ()
    later: tuple[BranchCommit, ...] = ()
    abandons: bool = False


@dataclass(frozen=True, slots=True)
class HumanCommitObstacle:
    """Says that updating a pull request with a submission would lose ``commit``, which a person has pushed to its
    branch.

    An agent must combine that commit with the submission.
    """

    commit: str


def plan_branch_update(
    task: BoardTask,
    branch: PullBranch,
    dependencies: Sequence[Dependency],
    in_submission: Collection[str],
    *,
    has_request: bool,
) -> Plan | HumanCommitObstacle:
    """Plan how the pull request's ``branch`` receives the task's accepted submission.

    ``in_submission`` holds the commits of the branch that the submission contains. Return a ``HumanCommitObstacle`` if
    a person's commit would be lost.
    """
    latest = find_submission_commit(task, branch)
    included = branch.collect_commit_and_ancestors(latest.id) if latest else in_submission
    before, after = (
        [each for each in branch.own_commits if (each.id in included) is wanted] for wanted in (True, False)
    )
    added = tuple(each for each in after if each.has_human_work)
    if added and not latest and has_request:
        return HumanCommitObstacle(added[0].id)
    wanted = [SubmissionReference.from_commit(each.task, each.commit) for each in dependencies if each.commit]
    is_current = [each.name for each in branch.dependency_commits] == wanted
    has_peoples = any(each.has_human_work for each in before)
    may_stay = is_current and (
        has_request or all(each.kind is not PullCommitOrigin.AGENTS for each in branch.own_commits)
    )
    copied = (each for each in before if len(each.parents) == 1 and not (each == latest and each.name))
    replaced = task.pull_request.pushed if task.pull_request else None
    unknown = [each for each in after if each.kind is PullCommitOrigin.AGENTS and branch.tip != replaced]
    return Plan(
        keep=latest.id
        if latest and may_stay and (latest.kind is not PullCommitOrigin.AGENTS or task.is_delivered)
        else None,
        may_append=may_stay and has_peoples and not added and not latest,
        earlier=tuple(copied) if has_peoples else (),
        later=added if latest else (),
        abandons=bool(unknown or (added and not latest)),
    )


def find_submission_commit(task: BoardTask, branch: PullBranch) -> BranchCommit | None:
    """Return the newest commit of the branch that is the task's submission or was written for it, or None."""
    record = task.pull_request
    name = SubmissionReference.from_commit(branch.task, task.commit)
    known = {task.commit, *([record.pushed] if record and record.commit == task.commit else [])}
    return next((each for each in reversed(branch.own_commits) if each.id in known or each.name == name), None)


# --- obstacles --------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class DependencyConflict:
    """Says that the work of the dependency ``task`` conflicts in ``files`` with the base branch, or with the
    dependencies that are applied before it.
    """

    task: str
    files: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class TaskMergeConflict:
    """The task's change, or a person's ``commit`` on top of it, conflicts with the base branch or a dependency."""

    commit: str
    files: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class TaskFailure:
    """Says that a task cannot get a pull request because of its own work.

    For example, the work fails the check, while the base branch with the task's dependencies passes.
    """

    reason: str


DeliveryObstacle = DependencyConflict | TaskMergeConflict | TaskFailure | HumanCommitObstacle


def explain_dependency_wait(name: str, obstacle: DeliveryObstacle, dependencies: Sequence[Dependency]) -> str | None:
    """Say which dependency the task ``name`` must wait for before it can get its pull request.

    Return None if ``obstacle`` is not caused by a dependency. The task then goes back to an agent, who can resolve it.
    """
    if isinstance(obstacle, DependencyConflict):
        return (
            f"{name} waits for its dependency {obstacle.task}, whose work conflicts with the base branch or with "
            f"another dependency in {format_path_list(obstacle.files)}. It goes on when they are reworked or merged"
        )
    if missing := [each.task for each in dependencies if each.commit is None]:
        return (
            f"{name} needs the work on {format_name_list(missing, LISTED_DEPENDENCIES_MAX)}, "
            "which is in no open pull request. Its own work "
            "is kept, and it goes on by itself when that request is reopened, or that task is retried or dropped"
        )
    return None


# --- signing ----------------------------------------------------------------------------------------------------------


class SignedCommitRequirement(Enum):
    """Says whether the forge accepts only signed commits into the base branch."""

    REQUIRED = auto()
    NOT_REQUIRED = auto()
    UNKNOWN = auto()
    """It is unknown whether signed commits are required, because the forge's token may not read the base branch's
    rules.
    """


class CommitSigningMode(Enum):
    """Says whether SWOOSH signs the commits of a pull request."""

    NO = auto()
    IF_POSSIBLE = auto()
    YES = auto()


def choose_signing_mode(rule: SignedCommitRequirement, settings: CommitSigningSettings) -> CommitSigningMode:
    """Decide whether SWOOSH signs the commits of a pull request.

    Signing may need a person to touch a hardware key or type a passphrase, and nobody may be there. So git's setting
    ``commit.gpgSign`` alone does not turn signing on.
    """
    if settings.asked is not None:
        return CommitSigningMode.YES if settings.asked else CommitSigningMode.NO
    if rule is SignedCommitRequirement.UNKNOWN and settings.signs_own_commits:
        return CommitSigningMode.IF_POSSIBLE
    return CommitSigningMode.YES if rule is SignedCommitRequirement.REQUIRED else CommitSigningMode.NO


# --- after the merge --------------------------------------------------------------------------------------------------


class MergeCompleteness(Enum):
    """Says how much of a task's change the base branch has after the forge has merged its pull request.

    The change may be whole, altered or missing.
    """

    WHOLE = auto()
    ALTERED = auto()
    MISSING = auto()


class ReappliedChangeResult(NamedTuple):
    """Holds the result of applying a task's change again to the base branch after the forge has merged its pull
    request.

    ``files`` are all files of the change. ``lacking`` are the files that applying the change would still modify, and
    ``conflicts`` are the files that the base branch has changed in a different way.
    """

    files: frozenset[str]
    lacking: frozenset[str] = frozenset()
    conflicts: frozenset[str] = frozenset()


def classify_merge_completeness(
    remainder: ReappliedChangeResult, *, has_merge: bool, has_additions: bool
) -> MergeCompleteness:
    """Classify whether the forge has merged a task's change whole, altered or not at all.

    ``remainder`` is the result of applying the change again. ``has_merge`` means that the base branch contains the
    forge's merge commit, and ``has_additions`` means that people added commits to the pull request before the merge.
    """
    if not (remainder.lacking or remainder.conflicts):
        return MergeCompleteness.ALTERED if has_additions else MergeCompleteness.WHOLE
    if not has_merge or (not remainder.conflicts and len(remainder.lacking) >= len(remainder.files)):
        return MergeCompleteness.MISSING
    return MergeCompleteness.ALTERED


def explain_missing_change(pull: ForgePull, base: str, *, has_merge: bool) -> str:
    """Explain why a task waits for a person when its change is ``MISSING`` from the base branch."""
    if has_merge:
        what = f"was merged, but {base} has none of its change: somebody has taken that out before the merge"
    elif pull.base != base:
        what = f"was merged into {to_short_line(pull.base)}, and {base} lacks its change"
    else:
        what = f"was merged, but {base} has lost that merge since"
    return f"its pull request {what}: {pull.url}. Retry the task for a new request, or drop it"
