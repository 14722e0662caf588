"""Builds the page's view of the merge queue, with the running batch, the waiting tasks and the latest checks."""

import msgspec

from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH
from cluster.agents.policy.status import queue_status
from cluster.agents.policy.views import wording
from cluster.agents.policy.views.cards import Badge, ColourTone, TaskLink, build_task_link
from cluster.agents.policy.views.highlight import replace_hidden_characters
from cluster.agents.policy.views.source import BoardViewInputs
from cluster.common.text import to_one_line
from swoosh.state import Check, CheckOutcome, TaskState

SHOWN_QUEUE_TASKS_MAX = 20


class FinishedCheckRow(msgspec.Struct, frozen=True, kw_only=True):
    """Describes a finished check for the page.

    Attributes:
        subject: It says in words what the check was run on.
        result: It says in words how the check ended, and after what time.
        output: The machine that ran the check stores its output under this hash.
    """

    number: int
    status: Badge
    passed: bool
    subject: str
    result: str
    ended_ms: int
    duration_ms: int
    output: str | None


class RunningBatchView(msgspec.Struct, frozen=True):
    """Describes the merge queue's running check for the web page.

    ``tasks`` holds the first few of the ``total`` tasks in its batch.
    """

    subject: str
    since_ms: int
    tasks: list[TaskLink]
    total: int


class WaitingTaskRow(msgspec.Struct, frozen=True):
    """Describes, for the web page, an accepted task that waits in the merge queue and is not part of the running
    check.
    """

    task: TaskLink
    since_ms: int
    why: str


class MergeQueueView(msgspec.Struct, frozen=True, kw_only=True):
    """Describes the merge queue for the page.

    Attributes:
        check: It is the check command, or None if work is merged unchecked.
        at_forge: Work is delivered as pull requests, which a forge merges.
        length: It counts the accepted tasks that are not merged yet, including those of the running check.
        waiting: It holds the first of the ``waiting_total`` tasks, with the longest wait first.
        checks: The newest check comes first.
        target_failure: It is the end of the output, if the target fails the check by itself.
    """

    target: str
    commit: str | None
    check: str | None
    at_forge: bool
    length: int
    running: RunningBatchView | None
    waiting: list[WaitingTaskRow]
    waiting_total: int
    checks: list[FinishedCheckRow]
    target_failure: str | None


def build_queue_view(source: BoardViewInputs) -> MergeQueueView:
    """Build the view of a project's merge queue."""
    rules = source.board.rules
    queue = source.snapshot.queue
    running = source.running_check
    target = rules.target or DEFAULT_TARGET_BRANCH
    accepted = {name: task for name, task in source.get_tasks_in_state(TaskState.ACCEPTED).items() if task.commit}
    batch = None
    checked = set(running.tasks if running else ())
    if running:
        links = [
            build_task_link(name, source)
            for name in running.tasks[:SHOWN_QUEUE_TASKS_MAX]
            if name in source.board.tasks
        ]
        subject = queue_status.describe_check_subject(running.purpose, (), len(running.tasks))
        batch = RunningBatchView(subject, running.since_ms, links, len(running.tasks))
    waiting = sorted((name for name in accepted if name not in checked), key=lambda name: accepted[name].since_ms)
    return MergeQueueView(
        target=to_one_line(target),
        commit=(queue.branch == target and queue.commit) or None,
        check=to_one_line(rules.check) or None,
        at_forge=bool(rules.delivery),
        length=len(accepted),
        running=batch,
        waiting=[_build_waiting_task_row(name, source) for name in waiting[:SHOWN_QUEUE_TASKS_MAX]],
        waiting_total=len(waiting),
        checks=[build_check_row(check) for check in reversed(queue.checks[-queue_status.CHECKS_SHOWN :])],
        target_failure=replace_hidden_characters(queue.target_failure) or None,
    )


def _build_waiting_task_row(name: str, source: BoardViewInputs) -> WaitingTaskRow:
    task = source.board.tasks[name]
    why = wording.explain_wait_for_page(source.get_task_status(name), source) or wording.to_sentence_case(
        queue_status.explain_queue_wait(name, source.board, source.snapshot.queue, source.now_ms)
    )
    return WaitingTaskRow(build_task_link(name, source), task.since_ms, why)


def build_check_row(check: Check) -> FinishedCheckRow:
    """Build the row that describes a finished check."""
    return FinishedCheckRow(
        number=check.number,
        status=_build_check_badge(check),
        passed=check.passed,
        subject=queue_status.describe_check_subject(check.purpose, (), check.tasks),
        result=queue_status.describe_check_result(check),
        ended_ms=check.ended_ms,
        duration_ms=check.duration_ms,
        output=check.output or None,
    )


def _build_check_badge(check: Check) -> Badge:
    if not check.passed:
        return Badge("Setup failed" if check.outcome == CheckOutcome.SETUP_FAILED else "Failed", ColourTone.DANGER)
    if not check.output:
        return Badge("Unchecked")
    return Badge("Flaky", ColourTone.WARNING) if check.flaky else Badge("Passed", ColourTone.SUCCESS)
