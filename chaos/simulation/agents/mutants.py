"""Bugs planted in the statechart's rules, the policies and the drivers: at least two for each guarantee."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Any

from chaos.simulation.agents.truth import Guarantee
from chaos.simulation.mutants import Mutant, wrap
from cluster.agents.policy import outcomes, replies, scheduling, submission
from cluster.agents.policy.availability import Availability
from cluster.agents.runner.attempt import Attempt, ClaimLost
from cluster.agents.runner.worker import Worker
from swoosh import catalog
from swoosh.regions import attempts
from swoosh.state import AttemptOutcome


def _always(owner: Any, name: str, result: object) -> Callable[[], None]:
    """Plants a function that always returns this."""
    return partial(wrap, owner, name, lambda _: lambda *_, **__: result)


def _without_guard(name: str) -> Callable[[], None]:
    return partial(catalog.GUARDS.__setitem__, name, lambda _: catalog.passed("it was not looked at"))


def _ignore_a_lost_claim() -> None:
    def make(original: Any) -> Any:
        async def heartbeat(self: Attempt, note: str = "") -> None:
            with suppress(ClaimLost):
                await original(self, note)

        return heartbeat

    wrap(Attempt, "heartbeat", make)


def _delete_what_is_not_saved() -> None:
    wrap(Attempt, "is_published", lambda _: True)


def _save_only_finished_work() -> None:
    async def discard(self: Worker, attempt: Attempt, *_: object, **__: object) -> None:
        if attempt.workspace is not None:
            await attempt.workspace.remove()

    wrap(Worker, "_step_aside", lambda _: discard)


def _approve_a_quotation() -> None:
    def make(original: Any) -> Any:
        return lambda reply: replies.Approval() if "APPROVED" in reply else original(reply)

    wrap(outcomes, "verdict_in", make)


def _forget_the_holds() -> None:
    wrap(Attempt, "submit", lambda original: lambda self, work, *more: original(self, replace(work, holds=()), *more))


def _charge_for_a_limit() -> None:
    wrap(outcomes, "unavailability", lambda _: lambda why: outcomes.failure(why.message))


def _charge_for_each_lost_lease() -> None:
    wrap(attempts, "LOST_LEASES_FREE", lambda _: 0)


def _fail_for_free() -> None:
    def make(original: Any) -> Any:
        return lambda reason: original(reason)._replace(outcome=AttemptOutcome.INTERRUPTED)

    wrap(outcomes, "failure", make)


def _never_wake_blocked_tasks() -> None:
    def make(original: Any) -> Any:
        return lambda board: [
            name for name in original(board) if scheduling._wakes_at(board.tasks[name]) <= scheduling.merges(board)
        ]

    wrap(scheduling, "claimable", make)


def _of(guarantee: Guarantee, *bugs: tuple[str, int, str, Callable[[], None]]) -> dict[str, Mutant]:
    """Bugs that break this guarantee, each with its name, a seed that shows it, what it is, and what plants it."""
    return {name: Mutant(what, plant, kind=guarantee, seed=seed) for name, seed, what, plant in bugs}


MUTANTS = {
    **_of(
        Guarantee.ONE_OWNER,
        ("claim-a-claimed-task", 0, "a task that has an owner can be claimed", _without_guard("task_ready")),
        ("ignore-a-lost-claim", 35, "an agent works on after its heartbeat was refused", _ignore_a_lost_claim),
    ),
    **_of(
        Guarantee.NOTHING_LOST,
        ("delete-what-is-not-saved", 0, "a workspace is deleted although saving failed", _delete_what_is_not_saved),
        ("save-only-finished-work", 18, "an agent that lost its task deletes its work", _save_only_finished_work),
    ),
    **_of(
        Guarantee.USERS_THINGS,
        ("let-links-out", 26, "the gate passes a link out of the repository", _always(submission, "_leaves", False)),
        ("replace-ignored-files", 26, "the gate lets a link replace data/", _always(submission, "_replacing", ())),
    ),
    **_of(
        Guarantee.INDEPENDENT_APPROVAL,
        ("let-earlier-authors-judge", 35, "an earlier author may approve", _without_guard("judged_by_no_author")),
        ("approve-a-quotation", 12, "a reply that quotes APPROVED approves", _approve_a_quotation),
        ("forget-the-holds", 9, "a submission with a secret needs no person", _forget_the_holds),
    ),
    **_of(
        Guarantee.FAIR_TRIES,
        ("charge-for-a-limit", 8, "a usage limit is a failure", _charge_for_a_limit),
        ("charge-for-each-lost-lease", 0, "every lost lease is a failure", _charge_for_each_lost_lease),
        ("charge-for-waiting", 0, "giving up is always a failure", _always(scheduling, "others_can_help", False)),
    ),
    **_of(
        Guarantee.PROGRESS,
        ("fail-for-free", 5, "a failure costs no try", _fail_for_free),
        ("never-wake-blocked-tasks", 27, "a blocked task waits for merges that never come", _never_wake_blocked_tasks),
        ("never-blame-a-task", 3, "a task that fails at once never stops", _always(Availability, "blames", False)),
    ),
}
