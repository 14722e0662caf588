"""Submissions that are not on the shared remote yet. Statechart 6 adds these rules.

A worker submits finished work even if it cannot push it, so that no agent has to do it again. The commit stays on its
machine, which pushes it as soon as it may, and then says so.

This is the same region as tasks.py.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from msgspec import UNSET
from msgspec.structs import replace

from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.inputs import Inputs, Text, check_member
from swoosh.regions import retries, tasks
from swoosh.state import PushCause, Unpushed


class NewUnpushed(Inputs, frozen=True):
    """See ``Unpushed``."""

    machine: Text
    cause: str
    reason: Text

    def __post_init__(self) -> None:
        check_member("cause", self.cause, PushCause)


@inputs
class UnpushedCommit(Inputs, frozen=True):
    """The submission that waits for its push."""

    task: str
    commit: str

    def __post_init__(self) -> None:
        tasks.check_commit("commit", self.commit)


@inputs
class PushedCommit(UnpushedCommit, frozen=True):
    """The submission, and the branch of the shared remote that has it now."""

    branch: tasks.Branch


@inputs
class FailedPush(UnpushedCommit, frozen=True):
    """Why the remote has refused the submission. ``failed`` says that the work itself is the cause."""

    reason: Text
    failed: bool = False


@guard
def push_awaited(c: Context) -> Verdict:
    """Reads the task; refuses unless the named commit is its submission, and waits for its push."""
    name, task = c.inputs.task, c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return tasks._no_task(name)
    if task.awaited_push is None:
        return refused(f"task {name} is {task.state} and waits for no push; `swoosh task show {name}` says more")
    if task.commit != c.inputs.commit:
        return refused(f"the submission of task {name} is {task.commit}, not {c.inputs.commit}")
    return passed(f"{task.commit} waits for its push")


@guard
def push_permitted(c: Context) -> Verdict:
    """Reads the task; refuses while its submission is withheld, and no operator has allowed or approved it."""
    task = c.regions.tasks.entries.get(c.inputs.task)
    if task is not None and task.is_withheld:
        return refused(f"the work on task {c.inputs.task} is withheld; an operator must allow its push first")
    return passed("the submission is not withheld")


@effect
def allow_push(c: Context) -> Mapping[str, Any]:
    """Record that the submission may be pushed. It still needs its approval."""
    return _with(c, unpushed=replace(_unpushed(c), allowed=True, since_ms=c.now_ms))


@effect
def record_push(c: Context) -> Mapping[str, Any]:
    """Record the branch. The submission can be reviewed and merged from now on."""
    return _with(c, unpushed=UNSET, branch=c.inputs.branch)


@effect
def record_failed_push(c: Context) -> Mapping[str, Any]:
    """Record the reason. If the work is the cause, open the task again, at the cost of a try."""
    sent, old = c.inputs, _unpushed(c)
    if sent.failed:
        return retries.reopen_task_v3(c._replace(inputs=retries.SetbackWithCause(sent.task, sent.reason, failed=True)))
    since_ms = old.since_ms if old.cause == PushCause.REFUSED else c.now_ms
    return _with(c, unpushed=replace(old, cause=PushCause.REFUSED.value, reason=sent.reason, since_ms=since_ms))


def _unpushed(c: Context) -> Unpushed:
    unpushed = tasks._task(c).awaited_push
    assert unpushed is not None, "push_awaited has seen it"
    return unpushed


def _with(c: Context, **changes: Any) -> Mapping[str, Any]:
    return tasks._put(c, [(c.inputs.task, replace(tasks._task(c), **changes))])
