"""Adds the tasks of a plan to a board whose statechart may know neither priorities, labels nor files."""

from __future__ import annotations

from cluster.agents.policy.plans.model import PlanError
from cluster.agents.policy.plans.sync import Change, Sync
from cluster.agents.policy.refusals import is_chart_too_old
from swoosh.client import Accepted, Board, Refused, Unknown
from swoosh.outcome import Code

_MEMBERS = ("id", "title", "text", "after")
_DEPENDENCIES_MAX = 64
"""What a task may have under statechart 4."""


async def add_tasks(board: Board, sync: Sync) -> Refused | Unknown | None:
    """Take the steps of a sync that only adds tasks. Returns the outcome of the first that is not accepted.

    Raises:
        PlanError: a task has an acceptance command, or more dependencies than the cluster's statechart allows.
    """
    is_older = False
    for _, tasks in sync.steps:
        outcome = await board.add(tasks)
        if isinstance(outcome, Refused) and outcome.code == Code.INPUTS_INVALID:  # they are valid for the newest one
            _check_items(sync)
        if is_chart_too_old(outcome):
            is_older = True
            outcome = await board.add({name: task[name] for name in _MEMBERS if name in task} for task in tasks)
        if not isinstance(outcome, Accepted):
            return outcome
    if is_older:
        sync.remarks.append(
            "Priorities, labels and files were left out: this cluster's statechart is too old for them."
        )
    return None


def _check_items(sync: Sync) -> None:
    for item in sync.items:
        if item.acceptance and item.id in sync.changes[Change.ADDED]:
            cause = f"{item.id} has an acceptance command, and this cluster's statechart is too old for that"
            raise PlanError(item.file, item.line, f"{cause}; remove it, or run `swoosh upgrade activate`")
    for item in sync.items:
        if len(item.after) > _DEPENDENCIES_MAX and item.id in sync.changes[Change.ADDED]:
            cause = f"{item.id} has {len(item.after)} dependencies, and this cluster's statechart allows"
            raise PlanError(item.file, item.line, f"{cause} {_DEPENDENCIES_MAX}; run `swoosh upgrade activate`")
