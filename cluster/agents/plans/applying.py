"""Sends the steps of a plan sync to the board. `swoosh up` and `swoosh task add` share this module."""

from collections.abc import Iterable, Sequence

from cluster.agents.policy.plans.model import Plan
from cluster.agents.policy.plans.sync import PlanSyncDecision, SyncChangeKind, decide_add_only_sync
from cluster.agents.policy.plans.sync_steps import PlanSyncStep, SyncStepKind
from cluster.common.refusals import explain_unaccepted_step
from swoosh.client import Accepted, Board, Refused, Unknown


async def apply_sync_steps(board: Board, steps: Iterable[PlanSyncStep]) -> Refused | Unknown | None:
    """Send the steps in order. Stop at the first step that is not accepted, and return its outcome."""
    for kind, tasks in steps:
        outcome = await (board.add if kind is SyncStepKind.ADD else board.revise)(tasks)
        if not isinstance(outcome, Accepted):
            return outcome
    return None


async def add_missing_plan_items(board: Board, plans: Sequence[Plan]) -> PlanSyncDecision:
    """Add the plans' open items that the board lacks. Return the sync decision that was applied.

    The new tasks do not follow later changes of the plan files. Raise ``ValueError`` if the plans are not valid, or if
    the cluster does not accept a step.
    """
    known = (await board.read()).tasks
    sync = decide_add_only_sync(plans, known)
    if failure := await apply_sync_steps(board, sync.steps):
        added = len((await board.read()).tasks.keys() & sync.changes[SyncChangeKind.ADDED])
        rest = f". {added:,} tasks were added; the same command adds the others" if added else ""
        raise ValueError(explain_unaccepted_step(failure) + rest)
    return sync
