"""What has happened to the target branch since the log recorded it, and what a merger must do about that.

A merger moves the branch first, and records its commit afterwards. So a branch that is ahead of the log is normal, and
one that lacks the recorded commit was moved by somebody else.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from enum import Enum, auto
from typing import NamedTuple

from cluster.agents.policy.commits.model import Commit, Committer
from cluster.agents.policy.text import SHORT, listed, short_line
from swoosh.state import AttemptRole, BoardTask, Check, TaskRules

TARGET = "swoosh/merged"
"""The target of a project whose rules name none."""
_COMMITS_NAMED = 3


def start_branches(rules: TaskRules) -> list[str]:
    """The branches on which work begins; the first that exists counts. Where a forge merges, only its base does."""
    return [name for name in ((rules.base,) if rules.delivery else (rules.target, rules.base)) if name]


def began_on(task: BoardTask) -> str | None:
    """The commit on which the task's latest attempt began, if the log has that."""
    bases = [each.base for each in task.attempts or () if each.role == AttemptRole.WORK]
    return "".join(bases[-1:]) or None


def position_of(task: BoardTask) -> str:
    """The commit that has a merged task's work for good: the user's copy of it, or else its merge."""
    return next((each.commit for each in task.taken or () if each.merge == task.merged), task.merged)


def lacks_merge(rules: TaskRules, task: str, merge: str) -> str:
    """The question for a person when the forge's base branch lacks a task that SWOOSH has merged by itself."""
    return (
        f"{rules.base} lacks {merge[:SHORT]}, the merge of task {task}, which this task comes after. Bring that work "
        f"into {rules.base}, and then answer anything to let this task begin."
    )


class Target(NamedTuple):
    """The target as it was last read, with the rules for merging into it.

    ``tip`` is the newest commit of ``branch``, and ``base_tip`` that of the user's branch ``rules.base``. Each is empty
    if its branch does not exist.
    """

    branch: str
    tip: str
    base_tip: str
    rules: TaskRules


class Drift(Enum):
    """How a branch differs from its recorded commit."""

    AHEAD = auto()
    """It contains that commit, and further ones."""
    REWOUND = auto()
    """It is at an ancestor of that commit."""
    DIVERGED = auto()
    """Neither contains the other."""


class Remedy(Enum):
    """What to do about a branch that is not at its recorded commit."""

    RECORD = auto()
    """It has lost no merged work, so the log follows it."""
    FAST_FORWARD = auto()
    MERGE = auto()
    """Merge the recorded commit into it, so that both its new commits and the merged work stay."""


def remedy(drift: Drift, lost_tasks: Collection[str]) -> Remedy:
    """What to do about a branch that lacks the merges of ``lost_tasks``."""
    if drift is Drift.AHEAD or not lost_tasks:
        return Remedy.RECORD
    return Remedy.FAST_FORWARD if drift is Drift.REWOUND else Remedy.MERGE


def merged_tasks(commits: Sequence[Commit]) -> list[str]:
    """The tasks that these commits merge, each once."""
    return list(dict.fromkeys(each.task for each in commits if each.task))


def named_commits(commits: Sequence[Commit]) -> str:
    """The newest of these commits with their subjects, for a message."""
    return listed([f"{each.id[:SHORT]} ({short_line(each.subject)})" for each in reversed(commits)], _COMMITS_NAMED)


def foreign_commits(new: Sequence[Commit], checked_trees: Collection[str]) -> list[Commit]:
    """Those of the target's ``new`` commits, oldest first, that no merger has put there after a check."""
    last_checked = max((index for index, each in enumerate(new) if each.tree in checked_trees), default=-1)
    return [each for index, each in enumerate(new) if index > last_checked or each.committer is not Committer.MERGER]


class CheckedMerge(NamedTuple):
    """The commit that has merged a submission into the target, and the check that it has passed there."""

    commit: str
    check: Check


def find_checked_merge(name: str, task: BoardTask, latest: Sequence[Commit]) -> CheckedMerge | None:
    """Where a merger has put a task on the target, whose ``latest`` commits are given oldest first.

    It counts only if that commit or a later one has a tree that passed a check which included the submission. Being on
    the target is not enough, since anybody can put a commit there.
    """
    passed = {each.tree: each for each in task.checks or () if each.passed}
    for index, commit in reversed(list(enumerate(latest))):
        if is_merge_of(commit, name, task):
            checks = (passed[later.tree] for later in latest[index:] if later.tree in passed)
            if check := next(checks, None):
                return CheckedMerge(commit.id, check)
    return None


def is_merge_of(commit: Commit, name: str, task: BoardTask) -> bool:
    """Whether this is a merger's commit for the task's present submission."""
    return commit.task == name and commit.submission == task.commit
