"""Tracks submissions that are not on the shared remote yet.

A worker submits finished work even if it cannot push the commit, so that no agent has to do the work again. The commit
stays on the worker's machine, which pushes it as soon as it is able and allowed to, and then reports the push.
"""

from collections.abc import Mapping
from typing import Any

from msgspec import UNSET
from msgspec.structs import replace

from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.inputs import Inputs, Text, check_member
from swoosh.regions.board import removal, retries
from swoosh.regions.board.fields import Branch, check_commit_hashes
from swoosh.regions.board.tasks import get_proposal_task, refuse_unknown_task, store_proposal_task
from swoosh.state import PushCause


class UnpushedSubmissionInput(Inputs, frozen=True):
    """Names the machine that has a submitted commit, and says why the shared remote lacks that commit."""

    machine: Text
    """Your name for the machine that has the commit."""
    cause: str
    """``withheld`` (the work seems to contain a secret or changes a CI file, so an operator must allow the
    push) or ``refused`` (the remote refuses pushes from this machine)."""
    reason: Text
    """The scan's findings or the remote's error message, as free text."""

    def __post_init__(self) -> None:
        check_member("cause", self.cause, PushCause)


@inputs
class UnpushedCommit(Inputs, frozen=True):
    """Names a task's submitted commit that has not been pushed to the shared remote yet."""

    task: str
    """The id of a ``DONE`` or ``ACCEPTED`` task that has ``Unpushed``: a key of ``Tasks.Entries``."""
    commit: str
    """The submitted commit. Copy it from ``Tasks.Entries[task].Commit``."""

    def __post_init__(self) -> None:
        check_commit_hashes("commit", self.commit)


@inputs
class PushedCommit(UnpushedCommit, frozen=True):
    """Names the submission, and the branch of the shared remote that has it now."""

    branch: Branch
    """The name of the shared remote's branch to which you have pushed the commit."""


@inputs
class FailedPush(UnpushedCommit, frozen=True):
    """Says why the remote has refused the submission."""

    reason: Text
    """The remote's error message, as free text."""
    failed: bool = False
    """Whether the work itself is the cause, which counts a failed attempt and reopens the task. Otherwise the
    submission keeps waiting for its push."""


@guard
def push_awaited(c: Context[UnpushedCommit]) -> Verdict:
    """Reads the task; refuses unless the named commit is its submission, and waits for its push."""
    name, task = c.inputs.task, c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return refuse_unknown_task(name)
    if task.awaited_push is None:
        return refused(f"task {name} is {task.state} and waits for no push; `swoosh task show {name}` says more")
    if task.commit != c.inputs.commit:
        return refused(f"the submission of task {name} is {task.commit}, not {c.inputs.commit}")
    return passed(f"{task.commit} waits for its push")


@guard
def push_permitted(c: Context[PushedCommit | FailedPush]) -> Verdict:
    """Reads the task; refuses while its submission is withheld, and no operator has allowed or approved it."""
    task = c.regions.tasks.entries.get(c.inputs.task)
    if task is not None and task.is_withheld:
        return refused(f"the work on task {c.inputs.task} is withheld; an operator must allow its push first")
    return passed("the submission is not withheld")


@effect
def allow_push(c: Context[UnpushedCommit]) -> Mapping[str, Any]:
    """Record that the withheld submission may be pushed to the shared remote.

    The submission still needs to be approved.
    """
    task = get_proposal_task(c)
    assert task.unpushed, "push_awaited has seen it"
    allowed = replace(task.unpushed, allowed=True, allowed_by=c.principal, since_ms=c.now_ms)
    return {"tasks": store_proposal_task(c, replace(task, unpushed=allowed))}


@effect
def record_push(c: Context[PushedCommit]) -> Mapping[str, Any]:
    """Record the branch of the shared remote to which the submission was pushed.

    The submission can be reviewed and merged from now on.
    """
    return {"tasks": store_proposal_task(c, replace(get_proposal_task(c), unpushed=UNSET, branch=c.inputs.branch))}


@effect
def record_failed_push(c: Context[FailedPush]) -> Mapping[str, Any]:
    """Record why the remote has refused the push. If the work is the cause, count a failure and open the task again."""
    task, sent = get_proposal_task(c), c.inputs
    if sent.failed:
        return {"tasks": removal.keep_removed_tasks_empty(c, store_proposal_task(c, retries.reopen_after_failure(c)))}
    assert task.unpushed, "push_awaited has seen it"
    since_ms = task.unpushed.since_ms if task.unpushed.cause == PushCause.REFUSED else c.now_ms
    unpushed = replace(task.unpushed, cause=PushCause.REFUSED.value, reason=sent.reason, since_ms=since_ms)
    return {"tasks": store_proposal_task(c, replace(task, unpushed=unpushed))}
