"""Describes a reset of the target branch before the user confirms it: what is discarded, and what happens to the
tasks.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from cluster.agents.policy.commits.model import HistoryCommit
from cluster.agents.policy.tasks.revert import get_reverted_task_id, list_transitive_dependents
from cluster.common.text import (
    SHORT_COMMIT_DIGITS,
    format_count_with_noun,
    format_name_list,
    to_one_line,
    to_short_line,
)
from swoosh.state import BoardTask, TaskState

_LINES_SHOWN = 20
_TASKS_NAMED = 10


def format_backup_branch_name(commit: str) -> str:
    """Return the name of the branch that preserves ``commit``, a tip of the target branch that a reset discards."""
    return f"swoosh/discarded/{commit[:12]}"


@dataclass(frozen=True, slots=True)
class TargetResetPlan:
    """Describes what `swoosh target reset` is about to do.

    Attributes:
        commit: The target ``branch`` moves from its current ``tip`` to this commit.
        recorded: It is the target's commit in the log, which the reset step must name. It is empty if the log has none.
        discarded: These tips are given up. If the branch is at one of them, that tip is last.
        missing: The repository lacks these discarded tips, so they cannot be backed up.
        reopened, dropped: The target branch loses the work of these tasks.
        commits: These are the other commits that the target branch loses, oldest first.
        foreign: These lost commits did not come through the merge queue, according to the log.
        reverts: These unfinished tasks were to revert one of the lost tasks, and are dropped.
    """

    branch: str
    commit: HistoryCommit
    tip: str
    recorded: str
    discarded: tuple[str, ...]
    missing: tuple[str, ...]
    reopened: tuple[str, ...]
    dropped: tuple[str, ...]
    commits: tuple[HistoryCommit, ...]
    foreign: tuple[str, ...]
    reverts: tuple[str, ...]

    @property
    def backup_tips_by_branch(self) -> dict[str, str]:
        """This maps the name of each backup branch to the discarded tip that it preserves.

        Tips that the repository lacks are left out.
        """
        return {format_backup_branch_name(commit): commit for commit in self.discarded if commit not in self.missing}

    def to_json(self) -> dict[str, Any]:
        """Return the reset as a dictionary for the command's JSON output."""
        tasks = {"reopened": self.reopened, "dropped": (*self.dropped, *self.reverts)}
        commits = [{"commit": each.id, "subject": each.subject} for each in self.commits]
        return {
            "target": self.branch,
            "commit": self.commit.id,
            **tasks,
            "commits": commits,
            "kept": self.backup_tips_by_branch,
        }


def select_tasks_to_drop(lost: list[str], tasks: Mapping[str, BoardTask], *, drop: bool) -> set[str]:
    """Select the ``lost`` tasks that are dropped instead of reopened.

    A task is lost if a reset of the target branch discards its work.

    With ``drop``, all lost tasks are dropped. Otherwise drop only the reverts of other lost tasks, and the tasks that
    were removed after the retention period, which no agent could do again.
    """
    names = set(lost)
    return (
        names if drop else {name for name in lost if tasks[name].removed or get_reverted_task_id(tasks[name]) in names}
    )


def find_unfinished_reverts(lost: list[str], tasks: Mapping[str, BoardTask]) -> list[str]:
    """Return the unfinished tasks that would revert one of the ``lost`` tasks.

    A task is lost if a reset discards its work.

    Such a revert must be dropped. Otherwise it would undo the task's work once that has been done again.
    """
    names = set(lost)
    return [
        name
        for name, task in tasks.items()
        if get_reverted_task_id(task) in names and not (task.is_finished or name in names)
    ]


def describe_reset(reset: TargetResetPlan, tasks: Mapping[str, BoardTask]) -> Iterator[str]:
    """Yield the lines that tell the user what the reset will do."""
    verb = "stays at" if reset.tip == reset.commit.id else "goes back to"
    yield (
        f"{to_one_line(reset.branch)} {verb} {reset.commit.id[:SHORT_COMMIT_DIGITS]} "
        f"({to_short_line(reset.commit.subject)})."
    )
    for names, fate in ((reset.reopened, "reopened and done again by agents"), (reset.dropped, "dropped")):
        if names:
            yield f"It loses {format_count_with_noun(len(names), 'merged task')}, to be {fate}:"
            yield from _indent_and_truncate([f"{name}: {to_short_line(tasks[name].title)}" for name in names])
    if reset.commits:
        yield f"It loses {format_count_with_noun(len(reset.commits), 'commit')} of no task:"
        yield from _indent_and_truncate(
            [f"{each.id[:SHORT_COMMIT_DIGITS]} {to_short_line(each.subject)}" for each in reversed(reset.commits)]
        )
    yield from (
        f"This repository lacks {commit[:SHORT_COMMIT_DIGITS]}, so that commit cannot be kept."
        for commit in reset.missing
    )
    yield from _describe_consequences(reset, tasks)


def _describe_consequences(reset: TargetResetPlan, tasks: Mapping[str, BoardTask]) -> Iterator[str]:
    if reset.reverts:
        yield f"These reverts are no longer needed, and are dropped: {format_name_list(reset.reverts, _TASKS_NAMED)}."
    lost = {*reset.reopened, *reset.dropped, *reset.reverts}
    others = {name: task for name, task in tasks.items() if name not in lost}
    for names, then in (
        (reset.reopened, "reopened ones, and wait for them again"),
        (reset.dropped, "dropped ones, and go on without their work"),
    ):
        after = [
            name
            for name in list_transitive_dependents(set(names), tasks)
            if name in others and not tasks[name].is_finished
        ]
        if after:
            yield f"These tasks come after {then}: {format_name_list(after, _TASKS_NAMED)}."
    begun = (TaskState.CLAIMED, TaskState.DONE, TaskState.ACCEPTED)
    if under_way := [name for name, task in others.items() if task.state in begun and not task.is_finished]:
        yield (
            "These tasks are under way, and are redone if they build on the discarded work: "
            f"{format_name_list(under_way, _TASKS_NAMED)}."
        )
    last = tasks.get(reset.commit.task or "")
    if last and last.merged == reset.commit.id and any(each.tree != reset.commit.tree for each in last.checks or ()):
        yield (
            f"{reset.commit.id[:SHORT_COMMIT_DIGITS]} lies inside a batch, "
            "so its files were not checked without the later tasks."
        )


def _indent_and_truncate(lines: list[str]) -> Iterator[str]:
    yield from (f"  {line}" for line in lines[:_LINES_SHOWN])
    if len(lines) > _LINES_SHOWN:
        yield f"  and {len(lines) - _LINES_SHOWN:,} more"
