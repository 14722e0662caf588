"""Finds the unmerged work on which a task builds, in projects that deliver their work as pull requests.

An attempt begins on a start commit that combines the base branch with that unmerged work. The start commit is never
delivered: a task's own change consists of the commits after it.
"""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import NamedTuple

from cluster.agents.policy.commits.model import HistoryCommit
from cluster.common.text import format_name_list
from swoosh.state import BoardTask, Dependency, PullState, TaskState

DEPENDENCIES_TRAILER_KEY = "Swoosh-Dependencies"
_DEPENDENCIES_TRAILER_PATTERN = re.compile(rf"^{DEPENDENCIES_TRAILER_KEY}: ", re.MULTILINE)
LISTED_DEPENDENCIES_MAX = 10


class PullRequestCommitRange(NamedTuple):
    """Identifies the commits from ``base`` to ``head`` in a task's pull request.

    ``base`` is None if the log does not record it. The pull request then begins on the base branch.
    """

    task: str
    base: str | None
    head: str


def list_unmerged_dependencies(name: str, tasks: Mapping[str, BoardTask]) -> tuple[Dependency, ...]:
    """List the unfinished direct and indirect dependencies of the task ``name``. Each comes after its own dependencies.

    An indirect dependency may be reachable only through a task that was dropped or needed no change. The task does not
    wait for such a dependency. It is still listed while its pull request is open and can be built on.
    """
    awaited = set(_walk_dependencies(name, tasks, lambda task: not task.is_finished))
    found = []
    for other in _walk_dependencies(name, tasks, lambda task: task.state != TaskState.MERGED):
        record = tasks[other].open_pull_request
        if other in awaited or (record and record.stackable and not tasks[other].is_finished):
            found.append(Dependency(other, record.commit if record else None))
    return tuple(found)


def _walk_dependencies(name: str, tasks: Mapping[str, BoardTask], counts: Callable[[BoardTask], bool]) -> Iterator[str]:
    """Yield the direct and indirect dependencies of the task ``name``, each after its own dependencies.

    Skip a dependency for which the predicate ``counts`` is false, and do not follow its dependencies.
    """
    seen = {name}
    path = [(name, iter(tasks[name].after))]
    while path:
        current, remaining = path[-1]
        if first := next((each for each in remaining if each not in seen and counts(tasks[each])), None):
            seen.add(first)
            path.append((first, iter(tasks[first].after)))
            continue
        path.pop()
        if current != name:
            yield current


def get_pull_request_dependencies(task: BoardTask) -> tuple[Dependency, ...]:
    """Return the dependencies with which the task's pull request was last built."""
    return task.pull_request.content.dependencies if task.pull_request and task.pull_request.content else ()


def has_closed_pull_request(task: BoardTask) -> bool:
    """Return whether the task's latest pull request was closed without a merge."""
    return bool(task.pull_request and task.pull_request.state == PullState.CLOSED)


def may_merge_commit_include_other_tasks(task: BoardTask) -> bool:
    """Return whether the commit that merged ``task`` at the forge may also contain the changes of other tasks.

    That happens if pull requests were merged out of order, or if the task's own pull request was never merged. A task
    with recorded checks was merged by the merge queue instead, and gives False.
    """
    record = task.pull_request
    if not record or record.commit != task.commit or task.checks:
        return False
    return record.state != PullState.MERGED or any(each.commit for each in get_pull_request_dependencies(task))


def get_pull_request_commit_range(name: str, task: BoardTask) -> PullRequestCommitRange:
    """Return the range of commits that SWOOSH last pushed to the task's pull request.

    The task must have a pull request.
    """
    record = task.pull_request
    assert record, "it has been delivered"
    return PullRequestCommitRange(name, record.content.base if record.content else None, record.pushed)


def list_dependency_commit_ranges(
    dependencies: Sequence[Dependency], tasks: Mapping[str, BoardTask]
) -> tuple[PullRequestCommitRange, ...]:
    """List the commit ranges of those ``dependencies`` that have an open pull request."""
    return tuple(get_pull_request_commit_range(each.task, tasks[each.task]) for each in dependencies if each.commit)


def format_start_commit_message(work: Sequence[PullRequestCommitRange]) -> str:
    """Format the message of the commit on which an attempt starts.

    That commit combines the base branch with ``work``, the unmerged work of the task's dependencies.
    """
    names = [each.task for each in work]
    return (
        f"Unmerged work on {format_name_list(names, LISTED_DEPENDENCIES_MAX)}\n\n{DEPENDENCIES_TRAILER_KEY}: "
        f"{' '.join(names)}\n"
    )


def is_attempt_start_commit(commit: HistoryCommit) -> bool:
    """Return whether ``commit`` is an attempt's start commit, which holds the unmerged work of the task's dependencies.

    A start commit is recognized by its trailer. An agent can forge the trailer, but the content of that commit is then
    not delivered.
    """
    return _DEPENDENCIES_TRAILER_PATTERN.search(commit.message) is not None
