"""Refuses a heartbeat that would renew no lease. Only a refusal makes the lease's holder announce itself again.

The leader decides this on the state that precedes the heartbeat in the log, including entries in flight. The state
machine does not, because it must replay the heartbeats that earlier releases have let into the log.
"""

from collections.abc import Sequence

from swoosh.facts import HEARTBEAT_KIND, LeaseId
from swoosh.heartbeats import is_renewable
from swoosh.machine import Machine, StateOverlay
from swoosh.outcome import Code, ItemOutcome, Refused
from swoosh.state import ProjectRegions

NO_LEASE_REASON = "this key has no lease to renew; propose RUNNER_REPORTED or AGENTS_PRESENT with `heartbeats`"


def _find_missing_lease_refusal(view: Machine | StateOverlay, lease_id: LeaseId, until_ms: int) -> Refused | None:
    """Return a refusal unless a heartbeat can keep this lease until ``until_ms``."""
    outline = view.read_outline(lease_id.project)
    regions = outline.regions if outline else None
    if isinstance(regions, ProjectRegions) and is_renewable(lease_id, regions, until_ms):
        return None
    return Refused(Code.FACT_REFUSED, (NO_LEASE_REASON,))


def refuse_heartbeat_without_lease(trial: StateOverlay, outcomes: Sequence[ItemOutcome]) -> tuple[ItemOutcome, ...]:
    """Return the ``outcomes`` of the one item in ``trial``, or a refusal if that item renews no lease."""
    for fact in trial.known:
        if fact.kind == HEARTBEAT_KIND and (
            refusal := _find_missing_lease_refusal(trial, LeaseId.parse(fact.subject), fact.expires_at)
        ):
            return (refusal,)
    return tuple(outcomes)
