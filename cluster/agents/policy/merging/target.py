"""Detects that the target branch has moved away from its recorded commit, and decides how a merger responds.

A merger moves the branch first, and records the new commit afterwards. So it is normal for the branch to be ahead of
the log. If the branch lacks the recorded commit, somebody else has moved it.
"""

from collections.abc import Collection, Sequence
from enum import Enum, auto
from typing import NamedTuple

from cluster.agents.policy.commits.model import CommitterKind, HistoryCommit
from cluster.common.text import SHORT_COMMIT_DIGITS, format_name_list, to_short_line
from swoosh.state import AttemptRole, BoardTask, Check, TaskRules

DEFAULT_TARGET_BRANCH = "swoosh/merged"
"""A project merges finished tasks into this target branch unless its rules name another branch."""
_LISTED_COMMITS_MAX = 3


def list_attempt_start_branches(rules: TaskRules) -> list[str]:
    """List the branches from which an attempt may start, in order of preference. The first branch that exists is used.

    If the project delivers its work as pull requests, only the base branch is listed.
    """
    return [name for name in ((rules.base,) if rules.delivery else (rules.target, rules.base)) if name]


def find_latest_attempt_base_commit(task: BoardTask) -> str | None:
    """Return the commit on which the task's latest attempt began, or None if the log does not have it."""
    bases = [each.base for each in task.attempts or () if each.role == AttemptRole.WORK]
    return "".join(bases[-1:]) or None


def find_final_work_commit(task: BoardTask) -> str:
    """Return the commit that permanently holds a merged task's work.

    That is the copy on the user's branch if the user has taken the work, and otherwise the task's merge commit.
    """
    return next((each.commit for each in task.taken or () if each.merge == task.merged), task.merged)


def format_missing_merge_question(rules: TaskRules, task: str, merge: str) -> str:
    """Format the question that asks a person to bring a dependency's work into the forge's base branch.

    ``task`` is the dependency, which SWOOSH has merged itself as the commit ``merge``.
    """
    return (
        f"{rules.base} lacks {merge[:SHORT_COMMIT_DIGITS]}, the merge of task {task}, which this task comes after. "
        "Bring that work "
        f"into {rules.base}, and then answer anything to let this task begin."
    )


class TargetBranchState(NamedTuple):
    """Holds the target branch as it was last read, with the rules for merging into it.

    ``tip`` is the newest commit of ``branch``. ``base_tip`` is the newest commit of the user's branch, ``rules.base``.
    Each is empty if its branch does not exist.
    """

    branch: str
    tip: str
    base_tip: str
    rules: TaskRules


class BranchDrift(Enum):
    """Says how a branch differs from its recorded commit."""

    AHEAD = auto()
    """The branch contains the recorded commit and further ones."""
    REWOUND = auto()
    """The branch is at an ancestor of the recorded commit."""
    DIVERGED = auto()
    """Neither the branch nor the recorded commit contains the other."""


class BranchDriftRemedy(Enum):
    """Says how a merger handles a target branch that is not at the commit that the log records for it."""

    RECORD = auto()
    """The branch has lost no merged work, so its current commit is recorded in the log."""
    FAST_FORWARD = auto()
    MERGE = auto()
    """The recorded commit is merged into the branch, which keeps both its new commits and the merged work."""


def choose_drift_remedy(drift: BranchDrift, lost_tasks: Collection[str]) -> BranchDriftRemedy:
    """Choose how to handle a target branch that has moved away from its recorded commit.

    ``lost_tasks`` are the tasks whose merge commits the branch no longer contains.
    """
    if drift is BranchDrift.AHEAD or not lost_tasks:
        return BranchDriftRemedy.RECORD
    return BranchDriftRemedy.FAST_FORWARD if drift is BranchDrift.REWOUND else BranchDriftRemedy.MERGE


def list_tasks_merged_by_commits(commits: Sequence[HistoryCommit]) -> list[str]:
    """List the tasks that these commits merge, without duplicates."""
    return list(dict.fromkeys(each.task for each in commits if each.task))


def format_newest_commits(commits: Sequence[HistoryCommit]) -> str:
    """Format the ids and subjects of the newest few ``commits`` as a list for a message to the user."""
    return format_name_list(
        [f"{each.id[:SHORT_COMMIT_DIGITS]} ({to_short_line(each.subject)})" for each in reversed(commits)],
        _LISTED_COMMITS_MAX,
    )


def find_commits_bypassing_merge_queue(
    new: Sequence[HistoryCommit], checked_trees: Collection[str]
) -> list[HistoryCommit]:
    """Return the commits in ``new`` that reached the target branch without a merger's check, oldest first."""
    last_checked = max((index for index, each in enumerate(new) if each.tree in checked_trees), default=-1)
    return [
        each for index, each in enumerate(new) if index > last_checked or each.committer is not CommitterKind.MERGER
    ]


class CheckedTargetMerge(NamedTuple):
    """Holds the commit that merged a submission into the target branch, and the passed check that covers this
    commit.
    """

    commit: str
    check: Check


def find_verified_merge_commit(
    name: str, task: BoardTask, latest: Sequence[HistoryCommit]
) -> CheckedTargetMerge | None:
    """Find the commit that merged the task ``name`` into the target branch after a passed check.

    Return None if there is none.

    ``latest`` holds the target branch's newest commits, oldest first. The tree of the merge commit, or of a later
    commit, must have passed a check that included the submission. Being on the target branch is not enough, since
    anybody can put a commit there.
    """
    passed = {each.tree: each for each in task.checks or () if each.passed}
    for index, commit in reversed(list(enumerate(latest))):
        if is_merge_of_submission(commit, name, task):
            checks = (passed[later.tree] for later in latest[index:] if later.tree in passed)
            if check := next(checks, None):
                return CheckedTargetMerge(commit.id, check)
    return None


def is_merge_of_submission(commit: HistoryCommit, name: str, task: BoardTask) -> bool:
    """Return whether ``commit`` is the merge commit that a merger has made for the current submission of the task
    ``name``.
    """
    return commit.task == name and task.commit in (commit.submitted_commit, *commit.parents[1:])
