"""When a part may be switched to SWOOSH: after a time without a difference, with enough compared, and both sides alive.

A difference or a gap in the comparison begins that time anew. So does a new plan, so that its limits are set before the
results are known. The leader keeps a switch that comes too early out of the log.
"""

from __future__ import annotations

from collections.abc import Iterator

import msgspec

from cluster.from_whoosh.parts import PARTS, PartName
from cluster.from_whoosh.record import Part, Summary
from cluster.proposals.chart_support import Objection
from swoosh.entry import BatchItem, Item, ProposalItem
from swoosh.hlc import duration_text
from swoosh.machine import Machine
from swoosh.proposal import CLUSTER, decode
from swoosh.regions.registry import RolloutPlan
from swoosh.state import Rollout

GUARD = "part_agrees"


def plan_of(held: Rollout) -> RolloutPlan | None:
    """The plan in force."""
    return msgspec.convert(held.plan, RolloutPlan) if held.plan else None


def obstacles(held: Rollout, seen: Part, now_ms: int) -> Iterator[str]:
    """Why a part cannot be switched now, by its comparison; nothing if it can."""
    plan = plan_of(held)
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
        yield f"no difference for {duration_text(max(0, clean_ms))}, of {duration_text(wanted_ms)}"
    if seen.compared < plan.events:
        yield f"{seen.compared} events compared, of {plan.events}"
    if not seen.last_event_ms:
        yield "no event from WHOOSH's callers yet"
    elif now_ms - seen.last_event_ms > 2 * plan.period_seconds * 1000:
        yield f"no event from WHOOSH's callers for {duration_text(2 * plan.period_seconds * 1000)}"


def objection(item: Item, machine: Machine, summary: Summary, now_ms: int) -> Objection | None:
    """Why this item must not enter the log now: it switches a part too early. None if it may."""
    for part in _switched(item):
        reasons = list(obstacles(machine.registry.cluster.rollout, summary[part], now_ms))
        if reasons:
            return Objection(GUARD, f"{part} cannot be switched yet: {'; '.join(reasons)}")
    return None


def _switched(item: Item) -> Iterator[PartName]:
    """The parts that an item would route to SWOOSH."""
    match item:
        case ProposalItem(sent=sent) if CLUSTER.encode() in sent and b"route." in sent:
            inputs = decode(sent).inputs or {}
            asked = (inputs.get("name"), inputs.get("value"))
            yield from (part for part in PARTS if asked == (f"route.{part}", "swoosh"))
        case BatchItem(proposals=proposals):
            for member in proposals:
                yield from _switched(member)
        case _:
            pass
