"""Takes the steps of a sync. `swoosh up` and `swoosh task add` share it."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from cluster.agents.compatibility.plans import add_tasks
from cluster.agents.policy.plans.model import Plan
from cluster.agents.policy.plans.sync import Change, Sync, only_add
from cluster.agents.policy.plans.sync_steps import Step, StepKind
from cluster.agents.policy.refusals import why_not
from swoosh.client import Accepted, Board, Refused, Unknown


async def take(board: Board, steps: Iterable[Step]) -> Refused | Unknown | None:
    """Take the steps in their order. Returns the outcome of the first that is not accepted, which ends it."""
    for kind, tasks in steps:
        outcome = await (board.add if kind is StepKind.ADD else board.revise)(tasks)
        if not isinstance(outcome, Accepted):
            return outcome
    return None


async def add_items(board: Board, plans: Sequence[Plan]) -> Sync:
    """Add the open items that the board lacks, as tasks that follow no file. Returns what was done.

    Raises:
        ValueError: the plans are not valid, or the cluster has not taken a step.
    """
    known = (await board.read()).tasks
    sync = only_add(plans, known)
    if failure := await add_tasks(board, sync):
        added = len((await board.read()).tasks.keys() & sync.changes[Change.ADDED])
        rest = f". {added:,} tasks were added; the same command adds the others" if added else ""
        raise ValueError(why_not(failure) + rest)
    return sync
