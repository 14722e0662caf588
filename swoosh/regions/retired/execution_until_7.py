"""Holds the rules for a council's plan that no statechart after version 7 names. Never edit them."""

from collections.abc import Mapping
from typing import Any

from msgspec.structs import replace

from swoosh import limits, windows
from swoosh.catalog import Context, retired
from swoosh.merkle import MerkleMap
from swoosh.state import CouncilResultsRegion, Execution, Plan, Task


@retired("effect", until=7)
def lock_plan_v2(c: Context) -> Mapping[str, Any]:
    """Record the plan, with the hashes of the content, members and environment that it is based on, and open all
    its tasks. If a finished task of an earlier plan has the same id as a new task, rename the finished task to
    ID@CYCLE.
    """
    sent, beat = c.inputs, windows.beat_index(c.registry)
    plan = Plan(
        plan_hash=sent.plan_hash,
        content_hash=sent.content_hash,
        member_set_hash=sent.member_set_hash,
        environment_hash=sent.environment_hash,
        window_id=c.window_id,
        deadline_beat=_compute_deadline(beat, sent.plan_beats),
        deadline_ms=_compute_deadline(c.now_ms, sent.plan_ms),
        claim_beats=sent.claim_beats,
        claim_ms=sent.claim_ms,
    )
    tasks = MerkleMap({name: Task(title) for name, title in sent.tasks.items()})
    results = _rename_clashing_finished_tasks(c.regions.results, tasks)
    return {"execution": replace(_set_active_window(c), plan=plan, tasks=tasks), "results": results}


def _rename_clashing_finished_tasks(results: CouncilResultsRegion, tasks: MerkleMap[Task]) -> CouncilResultsRegion:
    """Return a copy of ``results`` in which each finished task that has the same id as one of ``tasks`` is renamed
    to ``ID@CYCLE``.
    """
    entries = results.entries
    for name in tasks:
        if (finished := entries.get(name)) is not None:
            renamed = name
            while renamed in entries or renamed in tasks:
                renamed += f"@{finished.cycle}"
            entries = entries.without_key(name).set(renamed, finished)
    return replace(results, entries=entries)


def _set_active_window(c: Context) -> Execution:
    """Return a copy of the region ``execution`` whose active time window is the one named in the proposal.

    The guard window_open has already checked that window.
    """
    return replace(c.regions.execution, active_window_id=c.window_id, beat_index=windows.beat_index(c.registry))


def _compute_deadline(start: int, span: int) -> int:
    """Return ``start`` plus ``span``. If ``span`` is 0, return 0, which means no limit."""
    return min(start + span, limits.INTEGER_MAX) if span else 0
