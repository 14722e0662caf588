"""Finds the unmerged work on which a task builds, in projects where a forge merges.

An attempt begins on one start commit that contains the base branch and that work. This commit is never delivered: a
task's own change consists of the commits after it.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import NamedTuple

from cluster.agents.policy.commits.model import HistoryCommit
from cluster.agents.policy.text import format_name_list
from swoosh.state import BoardTask, Dependency, PullState, TaskState

DEPENDENCIES_TRAILER_KEY = "Swoosh-Dependencies"
_DEPENDENCIES_TRAILER_PATTERN = re.compile(rf"^{DEPENDENCIES_TRAILER_KEY}: ", re.MULTILINE)
LISTED_DEPENDENCIES_MAX = 10


class DeliveredWork(NamedTuple):
    """Identifies the commits in a task's pull request.

    ``base`` is None if the log lacks it; the pull request then begins on the base branch.
    """

    task: str
    base: str | None
    head: str


def list_unmerged_dependencies(name: str, tasks: Mapping[str, BoardTask]) -> tuple[Dependency, ...]:
    """List the unfinished tasks on which this one depends, directly or indirectly.

    Each comes after its own dependencies.

    No task waits for a dependency that it reaches only through a task that was dropped or needed no change. That
    dependency's work still counts while it can be built on.
    """
    awaited, found = set(_walk_dependencies(name, tasks, lambda task: not task.is_finished)), []
    for other in _walk_dependencies(name, tasks, lambda task: task.state != TaskState.MERGED):
        record = tasks[other].open_pull_request
        if other in awaited or (record and record.stackable and not tasks[other].is_finished):
            found.append(Dependency(other, record.commit if record else None))
    return tuple(found)


def _walk_dependencies(name: str, tasks: Mapping[str, BoardTask], counts: Callable[[BoardTask], bool]) -> Iterator[str]:
    """Yield the dependencies that satisfy ``counts`` and are reachable through such tasks.

    Each comes after its own dependencies.
    """
    seen, path = {name}, [(name, iter(tasks[name].after))]
    while path:
        current, remaining = path[-1]
        if first := next((each for each in remaining if each not in seen and counts(tasks[each])), None):
            seen.add(first)
            path.append((first, iter(tasks[first].after)))
            continue
        path.pop()
        if current != name:
            yield current


def get_recorded_dependencies(task: BoardTask) -> tuple[Dependency, ...]:
    """Return the dependencies with which the task's pull request was last built."""
    return task.pull_request.content.dependencies if task.pull_request and task.pull_request.content else ()


def has_closed_pull_request(task: BoardTask) -> bool:
    """Return whether the task's latest pull request was closed without a merge."""
    return bool(task.pull_request and task.pull_request.state == PullState.CLOSED)


def may_share_merge_commit(task: BoardTask) -> bool:
    """Return whether the commit that merged a task may contain other changes too, because pull requests were merged
    out of order, or because its own was never merged. A merge by the queue is recognized by its check.
    """
    record = task.pull_request
    if not record or record.commit != task.commit or task.checks:
        return False
    return record.state != PullState.MERGED or any(each.commit for each in get_recorded_dependencies(task))


def get_delivered_work(name: str, task: BoardTask) -> DeliveredWork:
    """Return the commits that SWOOSH last put into the task's pull request. The task must have one."""
    record = task.pull_request
    assert record, "it has been delivered"
    return DeliveredWork(name, record.content.base if record.content else None, record.last_pushed_commit)


def list_delivered_dependency_work(
    dependencies: Sequence[Dependency], tasks: Mapping[str, BoardTask]
) -> tuple[DeliveredWork, ...]:
    """List the work of those dependencies that are in an open pull request."""
    return tuple(get_delivered_work(each.task, tasks[each.task]) for each in dependencies if each.commit)


def format_start_commit_message(work: Sequence[DeliveredWork]) -> str:
    """Format the message of the start commit on which an attempt begins."""
    names = [each.task for each in work]
    return (
        f"Unmerged work on {format_name_list(names, LISTED_DEPENDENCIES_MAX)}\n\n{DEPENDENCIES_TRAILER_KEY}: "
        f"{' '.join(names)}\n"
    )


def is_start_commit(commit: HistoryCommit) -> bool:
    """Return whether this is the start commit of an attempt.

    An agent can write one too, but its content is then not delivered.
    """
    return _DEPENDENCIES_TRAILER_PATTERN.search(commit.message) is not None
