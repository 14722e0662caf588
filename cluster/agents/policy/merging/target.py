"""Determines how the target branch has changed since the log recorded its commit, and what a merger must do about the
change.

A merger moves the branch first, and records the new commit afterwards. So a branch that is ahead of the log is normal,
while a branch that lacks the recorded commit was moved by somebody else.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from enum import Enum, auto
from typing import NamedTuple

from cluster.agents.policy.commits.model import CommitterKind, HistoryCommit
from cluster.agents.policy.text import SHORT_COMMIT_DIGITS, format_name_list, to_short_line
from swoosh.state import AttemptRole, BoardTask, Check, TaskRules

DEFAULT_TARGET_BRANCH = "swoosh/merged"
"""A project merges finished tasks into this target branch unless its rules name another branch."""
_LISTED_COMMITS_MAX = 3


def list_start_branches(rules: TaskRules) -> list[str]:
    """List the branches from which an attempt may start, in order of preference. The first branch that exists is used.

    If the project delivers its work as pull requests, only the base branch is listed.
    """
    return [name for name in ((rules.base,) if rules.delivery else (rules.target, rules.base)) if name]


def find_latest_attempt_base(task: BoardTask) -> str | None:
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

    ``tip`` is the newest commit of ``branch``, and ``base_tip`` that of the user's branch ``rules.base``. Each is empty
    if its branch does not exist.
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


class DriftRemedy(Enum):
    """Says how a merger handles a target branch that is not at the commit that the log records for it."""

    RECORD = auto()
    """The branch has lost no merged work, so its current commit is recorded in the log."""
    FAST_FORWARD = auto()
    MERGE = auto()
    """The recorded commit is merged into the branch, which keeps both its new commits and the merged work."""


def choose_drift_remedy(drift: BranchDrift, lost_tasks: Collection[str]) -> DriftRemedy:
    """Choose how to handle a target branch that has moved away from its recorded commit.

    ``lost_tasks`` are the tasks whose merge commits the branch no longer contains.
    """
    if drift is BranchDrift.AHEAD or not lost_tasks:
        return DriftRemedy.RECORD
    return DriftRemedy.FAST_FORWARD if drift is BranchDrift.REWOUND else DriftRemedy.MERGE


def list_tasks_merged_by(commits: Sequence[HistoryCommit]) -> list[str]:
    """List the tasks that these commits merge, without duplicates."""
    return list(dict.fromkeys(each.task for each in commits if each.task))


def format_newest_commits(commits: Sequence[HistoryCommit]) -> str:
    """Format the ids and subjects of the newest few ``commits`` as a list for a message to the user."""
    return format_name_list(
        [f"{each.id[:SHORT_COMMIT_DIGITS]} ({to_short_line(each.subject)})" for each in reversed(commits)],
        _LISTED_COMMITS_MAX,
    )


def find_foreign_commits(new: Sequence[HistoryCommit], checked_trees: Collection[str]) -> list[HistoryCommit]:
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


def find_checked_merge(name: str, task: BoardTask, latest: Sequence[HistoryCommit]) -> CheckedTargetMerge | None:
    """Find the commit with which a merger has merged the task ``name`` into the target branch after a passed check, or
    return None.

    ``latest`` holds the target branch's newest commits, oldest first. The merge commit or a later commit must have a
    tree that passed a check which included the submission. Being on the target branch is not enough, since anybody can
    put a commit there.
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
    return commit.task == name and commit.submission == task.commit
