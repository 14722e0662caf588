"""Checks a run of councils. Each check yields the violations that it finds."""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from http import HTTPStatus

from chaos.whoosh_traffic.api import Refusal
from chaos.whoosh_traffic.checks import Document, Failover, Violation
from chaos.whoosh_traffic.council_callers import CYCLES, ROLE_CLAIM, TASK_CLAIM, Owner, Work
from chaos.whoosh_traffic.tide import Tide

RESULTS = ("EXECUTION_TASK_COMPLETED", "EXECUTION_TASK_COMPLETED_LATE")
_ONCE_IN_A_CYCLE = ("EXECUTION_PLAN_LOCKED", "EXECUTION_REVIEW_OPENED", "EXECUTION_APPROVED", "EXECUTION_SUBMITTED")
CLOCK_TOLERANCE_SECONDS = 0.1


def check_refusals(seen: Iterable[Refusal], failovers: Sequence[Failover]) -> Iterator[Violation]:
    """Check that only claims were refused. Any request may be left undecided during a failover."""
    for each in seen:
        is_claim = each.action in (ROLE_CLAIM, TASK_CLAIM)
        is_too_late = each.response.status == HTTPStatus.CONFLICT or each.response.body.get("code") == "WRONG_PHASE"
        if not ((is_claim and is_too_late) or any(failover.explains(each) for failover in failovers)):
            yield Violation(f"refused: {each.kind}", str(each.response.body.get("error")))


def is_for_closed_window(refusal: Refusal) -> bool:
    """Return whether a request was refused because its window was closed."""
    return refusal.response.body.get("failing_guard") == "window_open"


def check_waits(seen: Iterable[Refusal], tide: Tide, wall_offset: float) -> Iterator[Violation]:
    """Check that the refusal of a claim in a closed window says when that opens, rounded up to whole seconds.

    ``wall_offset`` turns a monotonic time into one since 1970.
    """
    for each in filter(is_for_closed_window, seen):
        wait = each.response.retry_after
        first = each.sent + wall_offset + wait - 1 - CLOCK_TOLERANCE_SECONDS
        last = each.answered + wall_offset + wait + CLOCK_TOLERANCE_SECONDS
        if not tide.begins_between(first * 1000, last * 1000):
            yield Violation("Retry-After does not say when the window opens", f"{wait:g} s: {each.response.body}")


def check_tasks(owners: Iterable[Owner], sent: Sequence[Work], listed: Sequence[Document]) -> Iterator[Violation]:
    """Check that the list has each task of each cycle once, and shows each result that an agent has sent."""
    planned = Counter(
        (owner.repository, title)
        for owner in owners
        for cycle in range(1, CYCLES + 1)
        for title in owner.list_task_titles(cycle).values()
    )
    found = Counter((task["repository"], task["title"]) for task in listed)
    for task in planned - found:
        yield Violation("a task is not listed", str(task))
    for task in found - planned:
        yield Violation("a task is listed too often", str(task))
    shown = {
        Work(task["repository"], task["title"], task["claimed_by"], task["result"], task["evidence"])
        for task in listed
        if task["status"] == "completed"
    }
    for work in sent:
        if work not in shown:
            yield Violation("a result cannot be read", str(work))
    if len(sent) != planned.total():
        yield Violation("tasks were done twice or not at all", f"{len(sent)} results for {planned.total()} tasks")


def check_single_reads(listed: Iterable[Document], read: Iterable[Document]) -> Iterator[Violation]:
    """Check that reading a listed task by its id returns that task."""
    for in_list, alone in zip(listed, read, strict=True):
        if any(alone.get(field) != value for field, value in in_list.items()):
            yield Violation("a task reads differently by its id", f"{alone} instead of {in_list}")


def check_log(owner: Owner, records: Iterable[Document]) -> Iterator[Violation]:
    """Check that a council's log has two whole cycles, one result for each task, and no verdict."""
    logged = Counter(record["transition_name"] for record in records)
    counts = {step: (logged[step], CYCLES) for step in _ONCE_IN_A_CYCLE}
    counts["results"] = (sum(logged[step] for step in RESULTS), CYCLES * len(owner.list_task_titles(1)))
    counts["verdicts"] = (logged["EXECUTION_APPROVAL_RECORDED"], 0)
    for what, (found, wanted) in counts.items():
        if found != wanted:
            yield Violation(f"a log has {found} instead of {wanted} {what}", owner.council)
