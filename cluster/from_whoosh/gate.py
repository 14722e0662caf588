"""Decides when a part of WHOOSH's API may be switched to SWOOSH.

A switch needs a period without differences between the two systems, enough compared events, and both systems running. A
difference or a gap in the comparison restarts that period. A new rollout plan restarts it too, so that the plan's
limits are set before the results are known. The leader keeps a premature switch out of the log.
"""

from collections.abc import Iterator

import msgspec

from cluster.from_whoosh.parts import WHOOSH_PARTS, WhooshPartName
from cluster.from_whoosh.record import ApiPartComparisonSummary, ComparisonSummary
from cluster.proposals.chart_support import LeaderObjection
from swoosh.entry import Item, ProposalItem, SignedBatchItem
from swoosh.hlc import duration_text
from swoosh.machine import Machine
from swoosh.proposal import CLUSTER, decode_proposal
from swoosh.regions.registry import RolloutPlan
from swoosh.state import RolloutRegion

SWITCH_GUARD_NAME = "part_agrees"


def get_active_rollout_plan(held: RolloutRegion) -> RolloutPlan | None:
    """Return the active rollout plan, or None if there is none."""
    return msgspec.convert(held.plan, RolloutPlan) if held.plan else None


def list_obstacles_to_switching_part(held: RolloutRegion, seen: ApiPartComparisonSummary, now_ms: int) -> Iterator[str]:
    """Yield the reasons why a part of WHOOSH's API cannot be switched to SWOOSH now.

    ``seen`` holds the results of comparing the two systems for that part. Yield nothing if the part can be switched.
    """
    plan = get_active_rollout_plan(held)
    if plan is None or not held.planned_ms:
        yield "no plan is signed; `swoosh rollout resume rollout.yaml` does that"
        return
    if held.sign:
        yield f"the rollout is halted: {held.sign}"
    wanted_ms = plan.clean_seconds * 1000
    clean_ms = now_ms - max(seen.clean_since_ms, held.planned_ms) if seen.clean_since_ms else 0
    if seen.incomplete:
        yield "the comparison has a gap"
    elif clean_ms < wanted_ms:
        clean_ms = max(0, clean_ms)
        to_go = duration_text(wanted_ms - clean_ms)
        yield f"no difference for {duration_text(clean_ms)}, of {duration_text(wanted_ms)} ({to_go} to go)"
    if seen.compared < plan.events:
        yield f"{seen.compared} events compared, of {plan.events}"
    if not seen.last_event_ms:
        yield "no event from WHOOSH's callers yet"
    elif now_ms - seen.last_event_ms > 2 * plan.period_seconds * 1000:
        yield f"no event from WHOOSH's callers for {duration_text(2 * plan.period_seconds * 1000)}"


def find_objection_to_premature_switch(
    item: Item, machine: Machine, summary: ComparisonSummary, now_ms: int
) -> LeaderObjection | None:
    """Return an objection if the log ``item`` would switch a part of WHOOSH's API to SWOOSH too early.

    Return None if the item may enter the log.
    """
    for part in _find_parts_switched_to_swoosh(item):
        reasons = list(list_obstacles_to_switching_part(machine.registry.cluster.rollout, summary[part], now_ms))
        if reasons:
            return LeaderObjection(SWITCH_GUARD_NAME, f"{part} cannot be switched yet: {'; '.join(reasons)}")
    return None


def _find_parts_switched_to_swoosh(item: Item) -> Iterator[WhooshPartName]:
    """Yield the parts of WHOOSH's API that the proposals in the log ``item`` would switch to SWOOSH."""
    match item:
        case ProposalItem(sent=sent) if CLUSTER.encode() in sent and b"route." in sent:
            inputs = decode_proposal(sent).inputs or {}
            asked = (inputs.get("name"), inputs.get("value"))
            yield from (part for part in WHOOSH_PARTS if asked == (f"route.{part}", "swoosh"))
        case SignedBatchItem(proposals=proposals):
            for member in proposals:
                yield from _find_parts_switched_to_swoosh(member)
        case _:
            pass
