"""Ends a claim without a submission. What becomes of the task depends on the outcome of the attempt.

    outcome       the task is then                                  counts as a failure
    failed        OPEN, or STUCK after its last try                 yes
    blocked       OPEN, and waits for merges or for named tasks     no
    question      STUCK until a person answers                      no
    unavailable   OPEN                                              no
    interrupted   OPEN                                              only if its lease is lost again and again

The outcomes that do not count as a failure are limited too; see retries.py. While the project is on hold, an agent can
neither renew its claim nor submit, so an attempt that ends then uses up nothing.
"""

from collections.abc import Mapping
from typing import Annotated, Any

from msgspec import UNSET, Meta, UnsetType
from msgspec.structs import replace

from swoosh import limits
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.guards import is_revoked, signed_by_operator
from swoosh.hlc import format_timestamp
from swoosh.inputs import Count, HasTask, Inputs, Text, check_member
from swoosh.regions.board import attempts, dependencies, retries, usage
from swoosh.regions.board.fields import NEEDED_TASKS_MAX, Amount, check_task_ids
from swoosh.regions.board.tasks import (
    collect_task_authors,
    count_failed_attempt,
    get_proposal_task,
    refuse_unknown_task,
    reopen,
    replace_tasks,
)
from swoosh.state import Attempt, AttemptCause, Wait, derive_control_flags

FREE_LOST_LEASES_MAX = 2
"""Limits how many attempts in a row may lose their lease before a further loss counts as a failed attempt.

The limit exists because the task itself may be what crashes the agents.
"""
_RETURN_OUTCOMES = ("failed", "blocked", "question", "unavailable", "interrupted")
_BOARD_WIDE_CAUSES = (
    AttemptCause.LOGIN,
    AttemptCause.LIMIT,
    AttemptCause.OUTAGE,
    AttemptCause.BUDGET,
    AttemptCause.PAUSE,
)
"""Lists the causes for ending an attempt that affect every task alike.

They use up no free retries, because otherwise all tasks on the board would become stuck.
"""


@inputs
class AttemptEnd(Inputs, frozen=True):
    """Says why a task is given back.

    Unless the claim's owner or an operator signs, the attempt is recorded as interrupted by a lost lease.
    """

    task: str
    """The id of a ``CLAIMED`` task: a key of ``Tasks.Entries``."""
    reason: Text
    """Why the attempt ended, as free text. For the outcome ``question``, this is the question."""
    failed: bool = False
    """Whether the attempt has failed. It may be true only if ``outcome`` is empty or ``failed``."""
    outcome: str = ""
    """How the attempt ended: ``failed``, ``blocked``, ``question``, ``unavailable`` or ``interrupted``. Empty means
    ``failed`` if the field ``failed`` is true, and otherwise ``interrupted``."""
    cause: str = ""
    """Why the agent was unavailable or interrupted: ``login``, ``limit``, ``outage``, ``machine``, ``unknown``,
    ``stopped``, ``sleep``, ``lease``, ``budget`` or ``pause``. Empty means none."""
    needs: Annotated[tuple[str, ...], Meta(max_length=NEEDED_TASKS_MAX)] = ()
    """For ``blocked``, the ids from ``Tasks.Entries`` to add to the task's dependencies. An id that is unknown or would
    create a cycle is skipped."""
    until_merges: Count = 0
    """For ``blocked``, the total number of finished tasks on the board at which to try again, such as
    ``attempt.merges`` plus 1. 0 waits for none."""
    until_ms: Amount = 0
    """For ``unavailable``, when the agent expects to work again, in milliseconds since 1970. 0 means unknown."""
    attempt: attempts.AttemptReport | None = None
    """Your report about the attempt that ends here, or null for none. Only the claim's owner may send one."""

    def __post_init__(self) -> None:
        if self.outcome and self.outcome not in _RETURN_OUTCOMES:
            raise ValueError(f"outcome: expected one of {', '.join(_RETURN_OUTCOMES)}, got {self.outcome[:40]!r}")
        if self.failed and self.outcome not in ("", "failed"):
            raise ValueError(f"failed: leave it out if the outcome is {self.outcome}")
        if self.cause:
            check_member("cause", self.cause, AttemptCause)
        check_task_ids("needs", *self.needs)


@guard
def task_returnable(c: Context[HasTask]) -> Verdict:
    """Reads the claim and the time; refuses unless its owner or an operator signs, or the claim has expired."""
    name, task = c.inputs.task, c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return refuse_unknown_task(name)
    if task.state != "CLAIMED":
        return refused(f"task {name} is {task.state}; only a claimed task can be given back")
    if task.owner == c.principal:
        return passed(f"{task.agent} gives it back")
    if signed_by_operator(c):
        return passed("an operator takes it back")
    if is_revoked(c, task.owner):
        return passed(f"{task.agent} was revoked")
    if task.expires_ms <= c.now_ms:
        return passed(f"the claim of {task.agent} ended at {format_timestamp(task.expires_ms)}")
    return refused(f"{task.agent} has claimed task {name} until {format_timestamp(task.expires_ms)}")


@effect
def return_task(c: Context[AttemptEnd]) -> Mapping[str, Any]:
    """Record the attempt, and open the task again. It waits for a person instead if its agent has asked a question, or
    if its tries, its budget or its free retries are used up."""
    task, sent, rules = get_proposal_task(c), c.inputs, c.regions.tasks.rules
    outcome, cause = _decide_attempt_outcome_and_cause(c)
    attempt = attempts.build_attempt_record(c, outcome, cause=cause, reason=sent.reason)
    leases_lost = _count_leases_lost_in_a_row(attempts.append_attempt(task, attempt))
    is_failure = outcome == "failed" or leases_lost > FREE_LOST_LEASES_MAX

    returned = replace(
        reopen(task, sent.reason, c.now_ms), authors=_compute_authors_after_attempt(c), reason_report=c.report
    )
    if is_failure:
        returned = count_failed_attempt(returned, rules)
    if outcome in ("blocked", "question", "unavailable"):
        returned = replace(returned, wait=Wait(outcome, sent.reason, sent.until_merges, sent.until_ms))
    if outcome == "blocked":
        returned = replace(returned, after=_add_needed_dependencies(c))
    if outcome == "question":
        returned = replace(returned, state="STUCK", reasons=task.reasons, reason_report=task.reason_report)
    # If the heartbeats have already spent the budget, the task's `wait` gives the figure that they have reported.
    returned = usage.mark_stuck_if_budget_spent(returned, rules, c.now_ms)
    board = attempts.record_ended_attempt(c, returned, attempt, sent.attempt)

    is_reported = sent.outcome and c.principal == task.owner  # a plain return may be repeated at will
    is_counted = cause == AttemptCause.LEASE or (is_reported and cause not in _BOARD_WIDE_CAUSES)
    if is_counted and not is_failure and not _is_project_on_hold(c):
        board = replace_tasks(board, [(sent.task, retries.count_free_retry(board.entries[sent.task], sent.reason))])
    return {"tasks": board}


def _decide_attempt_outcome_and_cause(c: Context[AttemptEnd]) -> tuple[str, str]:
    """Return the outcome and the cause of the attempt that ends now.

    The values in the inputs count only if the claim's owner or an operator signs. For any other signer, the attempt
    counts as interrupted by a lost lease.
    """
    sent, is_owner = c.inputs, c.principal == get_proposal_task(c).owner
    if not is_owner and not signed_by_operator(c):
        return "interrupted", "lease"
    outcome = sent.outcome or ("failed" if sent.failed else "interrupted")
    if outcome in ("failed", "interrupted") and _is_project_on_hold(c):
        return "interrupted", "pause"
    return outcome, sent.cause or ("stopped" if outcome == "interrupted" and not is_owner else "")


def _is_project_on_hold(c: Context[object]) -> bool:
    return c.regions.policy.quarantined or derive_control_flags(c.regions)["Paused"]


def _count_leases_lost_in_a_row(records: tuple[Attempt, ...]) -> int:
    """Count how many of the latest attempts in a row have lost their lease."""
    lost = [(each.outcome, each.cause) == ("interrupted", "lease") for each in records if each.role == "work"]
    return next((count for count, is_lost in enumerate(reversed(lost)) if not is_lost), len(lost))


def _compute_authors_after_attempt(c: Context[AttemptEnd]) -> dict[str, int] | UnsetType:
    """Return the task's authors after the attempt that ends now.

    The claim's owner is removed from the authors if it has changed nothing, in this attempt or in an earlier one.

    An owner that gives the task back without any report is assumed to have changed nothing. Older programs have no
    other way to say so, while the agents that SWOOSH starts always report.
    """
    task, sent = get_proposal_task(c), c.inputs
    if sent.attempt is not None:
        wrote_nothing = not sent.attempt.wrote
    else:
        has_reported = sent.outcome or sent.failed or task.so_far
        wrote_nothing = c.principal == task.owner and c.principal in (task.authors or ()) and not has_reported
    authors = dict(collect_task_authors(task) or {})
    if wrote_nothing and authors[task.owner] == task.claims:
        del authors[task.owner]
    return authors or UNSET


def _add_needed_dependencies(c: Context[AttemptEnd]) -> tuple[str, ...]:
    """Return the task's dependencies, extended by the tasks that the blocked attempt ``needs``.

    A needed task is skipped if it is unknown or would create a dependency cycle.
    """
    tasks, after = c.regions.tasks.entries, get_proposal_task(c).after
    for name in c.inputs.needs:
        if name in tasks and name not in after and not dependencies.is_or_depends_on_task(tasks, name, c.inputs.task):
            after = (*after, name)
    return after[: limits.DEPENDENCIES_MAX]
