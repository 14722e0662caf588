"""The unmerged work on which a task builds, where a forge merges.

An attempt begins on one commit that has the base branch and that work. The commit is never delivered: a task's own
change is what comes after it.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import NamedTuple

from cluster.agents.policy.commits.model import Commit
from cluster.agents.policy.text import listed
from swoosh.state import BoardTask, Dependency, PullState, TaskState

START_TRAILER = "Swoosh-Dependencies"
_START = re.compile(rf"^{START_TRAILER}: ", re.MULTILINE)
TASKS_NAMED = 10


class Delivered(NamedTuple):
    """The work in a task's pull request. ``base`` is None if the log lacks it: the request then begins on the base
    branch."""

    task: str
    base: str | None
    head: str


def unmerged_dependencies(name: str, tasks: Mapping[str, BoardTask]) -> tuple[Dependency, ...]:
    """The unfinished tasks that this one comes after, directly or not. Each follows those that it depends on.

    Nothing waits for a task behind one that was dropped or needed no change. Its work counts while it can be built on.
    """
    awaited, found = set(_before(name, tasks, lambda task: not task.is_finished)), []
    for other in _before(name, tasks, lambda task: task.state != TaskState.MERGED):
        record = tasks[other].open_pull_request
        if other in awaited or (record and record.stackable and not tasks[other].is_finished):
            found.append(Dependency(other, record.commit if record else None))
    return tuple(found)


def _before(name: str, tasks: Mapping[str, BoardTask], counts: Callable[[BoardTask], bool]) -> Iterator[str]:
    """The tasks that count, and that this one reaches through such tasks. Each follows those that it comes after."""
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


def recorded_dependencies(task: BoardTask) -> tuple[Dependency, ...]:
    """Those with which the task's pull request was last built."""
    return task.pull_request.content.dependencies if task.pull_request and task.pull_request.content else ()


def has_closed_request(task: BoardTask) -> bool:
    """Whether the task's latest pull request was closed without a merge."""
    return bool(task.pull_request and task.pull_request.state == PullState.CLOSED)


def shares_its_merge(task: BoardTask) -> bool:
    """Whether the commit in which a task is merged may have other changes too, because requests were merged out of
    order, or because its own was never merged. A merge by the queue has a check."""
    record = task.pull_request
    if not record or record.commit != task.commit or task.checks:
        return False
    return record.state != PullState.MERGED or any(each.commit for each in recorded_dependencies(task))


def delivered_work(name: str, task: BoardTask) -> Delivered:
    """What SWOOSH has last put into the pull request of a task that has one."""
    record = task.pull_request
    assert record, "it has been delivered"
    return Delivered(name, record.content.base if record.content else None, record.pushed)


def included_work(dependencies: Sequence[Dependency], tasks: Mapping[str, BoardTask]) -> tuple[Delivered, ...]:
    """The work of those dependencies that are in an open pull request."""
    return tuple(delivered_work(each.task, tasks[each.task]) for each in dependencies if each.commit)


def start_message(work: Sequence[Delivered]) -> str:
    """The message of the commit on which an attempt begins."""
    names = [each.task for each in work]
    return f"Unmerged work on {listed(names, TASKS_NAMED)}\n\n{START_TRAILER}: {' '.join(names)}\n"


def is_start(commit: Commit) -> bool:
    """Whether this is such a commit. An agent can write one too, but what is in it is then not delivered."""
    return _START.search(commit.message) is not None
