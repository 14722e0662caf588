"""The merge queue as the page shows it: the running batch, the tasks that wait, and the latest checks."""

from __future__ import annotations

import msgspec

from cluster.agents.policy.merging.target import TARGET
from cluster.agents.policy.status import queue_status
from cluster.agents.policy.text import one_line
from cluster.agents.policy.views import wording
from cluster.agents.policy.views.cards import Badge, TaskLink, Tone, link
from cluster.agents.policy.views.highlight import visible
from cluster.agents.policy.views.source import Source
from swoosh.state import Check, CheckOutcome, TaskState

TASKS_SHOWN = 20


class CheckRow(msgspec.Struct, frozen=True, kw_only=True):
    """A finished check.

    Attributes:
        subject: what it was run on, in words.
        result: how it ended and after what time, in words.
        output: the hash under which the machine that ran it keeps what it printed.
    """

    number: int
    status: Badge
    passed: bool
    subject: str
    result: str
    ended_ms: int
    duration_ms: int
    output: str | None


class Batch(msgspec.Struct, frozen=True):
    """The running check, and the first of its ``total`` tasks."""

    subject: str
    since_ms: int
    tasks: list[TaskLink]
    total: int


class Waiting(msgspec.Struct, frozen=True):
    """An accepted task that is not part of the running check."""

    task: TaskLink
    since_ms: int
    why: str


class QueueView(msgspec.Struct, frozen=True, kw_only=True):
    """The merge queue.

    Attributes:
        check: the check command; None if work is merged unchecked.
        at_forge: work is delivered as pull requests, which a forge merges.
        length: how many accepted tasks are not merged yet, those of the running check included.
        waiting: the first of ``waiting_total``, the longest wait first.
        checks: the newest first.
        target_failure: the end of the output, if the target fails the check by itself.
    """

    target: str
    commit: str | None
    check: str | None
    at_forge: bool
    length: int
    running: Batch | None
    waiting: list[Waiting]
    waiting_total: int
    checks: list[CheckRow]
    target_failure: str | None


def queue_view(source: Source) -> QueueView:
    """The merge queue of a project."""
    rules, queue, running = source.board.rules, source.snapshot.queue, source.running_check
    target = rules.target or TARGET
    accepted = {name: task for name, task in source.in_state(TaskState.ACCEPTED).items() if task.commit}
    batch, checked = None, set(running.tasks if running else ())
    if running:
        links = [link(name, source) for name in running.tasks[:TASKS_SHOWN] if name in source.board.tasks]
        subject = queue_status.checked_text(running.purpose, (), len(running.tasks))
        batch = Batch(subject, running.since_ms, links, len(running.tasks))
    waiting = sorted((name for name in accepted if name not in checked), key=lambda name: accepted[name].since_ms)
    return QueueView(
        target=one_line(target),
        commit=(queue.branch == target and queue.commit) or None,
        check=one_line(rules.check) or None,
        at_forge=bool(rules.delivery),
        length=len(accepted),
        running=batch,
        waiting=[_waiting(name, source) for name in waiting[:TASKS_SHOWN]],
        waiting_total=len(waiting),
        checks=[check_row(check) for check in reversed(queue.checks[-queue_status.CHECKS_SHOWN :])],
        target_failure=visible(queue.target_failure) or None,
    )


def _waiting(name: str, source: Source) -> Waiting:
    task = source.board.tasks[name]
    why = wording.why_waiting(source.status(name), source) or wording.in_sentence_case(
        queue_status.why_waiting(name, source.board, source.snapshot.queue, source.now_ms)
    )
    return Waiting(link(name, source), task.since_ms, why)


def check_row(check: Check) -> CheckRow:
    """A finished check in words."""
    return CheckRow(
        number=check.number,
        status=_status(check),
        passed=check.passed,
        subject=queue_status.checked_text(check.purpose, (), check.tasks),
        result=queue_status.result_text(check),
        ended_ms=check.ended_ms,
        duration_ms=check.duration_ms,
        output=check.output or None,
    )


def _status(check: Check) -> Badge:
    if not check.passed:
        return Badge("Setup failed" if check.outcome == CheckOutcome.SETUP_FAILED else "Failed", Tone.DANGER)
    if not check.output:
        return Badge("Unchecked")
    return Badge("Flaky", Tone.WARNING) if check.flaky else Badge("Passed", Tone.SUCCESS)
