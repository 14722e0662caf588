"""Checks the invariants that must hold after every accepted transition (Brief §12), whatever the guards decided.

They catch bugs in guards. A transition that would break an invariant is refused with INTERNAL, and nothing is repaired.
An invariant about a single region is checked only when that region changes.
"""

from collections.abc import Iterator, Mapping
from typing import Any

from swoosh import limits
from swoosh.chart import Transition
from swoosh.errors import InvariantBroken
from swoosh.hashing import digest
from swoosh.hlc import HLC
from swoosh.state import SERVED_REGION_NAMES, Member, ProjectRegions, Regions, Tasks

_PHASES_REQUIRING_PLAN = ("WORK", "REVIEW", "REVERB")
_COLLECTION_SIZE_LIMITS = {
    "ingestion": (
        ("source_set", "sources", limits.SOURCES_MAX),
        ("previous", "versions", limits.VERSIONS_KEPT),
    ),
    "council": (
        ("planned_roles", "roles", limits.ROLES_MAX),
        ("claims", "claims", limits.ROLES_MAX),
        ("electorate", "electors", limits.ELECTORS_MAX),
        ("tool_pins", "tool pins", limits.TOOLS_MAX),
    ),
    "environment": (("assets", "assets", limits.ASSETS_MAX),),
    "execution": (
        ("tasks", "tasks", limits.TASKS_MAX),
        ("submissions", "submissions", limits.SUBMISSIONS_KEPT),
        ("history", "history", limits.HISTORY_KEPT),
    ),
    "policy": (("findings", "findings", limits.FINDINGS_MAX),),
}
"""Maps each region to its bounded collections, each with its attribute, the word for its entries, and its maximum
size.
"""


def check_only_allowed_regions_changed(transition: Transition, changed: Mapping[str, Any]) -> None:
    """Check that the effect of ``transition`` has changed only regions that it may change.

    It may change its own region, and the regions that the chart lists under ``also``. A transition that erases a
    project may change any region.

    Raises:
        InvariantBroken: ``changed`` includes other regions, which the message names.
    """
    outside = set(changed) - {transition.region, *transition.also}
    if outside and not transition.erases:
        raise InvariantBroken(f"{transition.name}: effect {transition.effect} changed {sorted(outside)}")


def check(transition: Transition, before: Regions, after: Regions) -> None:
    """Check every invariant against the states before and after an accepted transition.

    Raises:
        InvariantBroken: an invariant does not hold. The message names the first such invariant, and the values.
    """
    for fault in _find_invariant_violations(transition, before, after):
        raise InvariantBroken(f"{transition.name}: {fault}")


def _find_invariant_violations(transition: Transition, before: Regions, after: Regions) -> Iterator[str]:
    yield from _find_hlc_order_violations(before, after)
    yield from _find_epoch_increment_violations(transition, before, after)
    if isinstance(before, ProjectRegions) and isinstance(after, ProjectRegions):
        yield from _find_execution_start_violations(before, after)
        if after.council is not before.council:
            yield from _find_council_certificate_violations(after)
        yield from _find_flag_phase_mismatches(after)
        yield from _find_oversized_collections(before, after)
        yield from _find_task_limit_violations(before.tasks, after.tasks)


def _find_hlc_order_violations(before: Regions, after: Regions) -> Iterator[str]:
    old, new = before.hlc_last, after.hlc_last
    earlier, later = HLC.parse(old.hlc), HLC.parse(new.hlc)
    if (later, new.signer, new.idem_key) <= (earlier, old.signer, old.idem_key):
        yield f"time went from {earlier} to {later}"


def _find_epoch_increment_violations(transition: Transition, before: Regions, after: Regions) -> Iterator[str]:
    names, expected = SERVED_REGION_NAMES[type(after)], dict(before.epoch)
    for region in (transition.region, *transition.also):
        expected[names[region]] = expected.get(names[region], 0) + 1
    if after.epoch != expected:
        yield f"epochs are {after.epoch}, expected was {expected}"


def _find_execution_start_violations(before: ProjectRegions, after: ProjectRegions) -> Iterator[str]:
    begun = before.lifecycle.phase != "EXECUTION" and after.lifecycle.phase == "EXECUTION"
    locked = before.execution.phase == "PLAN" and after.execution.phase == "WORK"
    if begun or locked:
        phases = (after.ingestion.phase, after.council.phase, after.environment.phase)
        if phases != ("READY", "READY", "READY"):
            yield f"execution entered while ingestion, council, environment are {phases}"
        hashes = {after.ingestion.content_hash, after.council.basis, after.environment.basis}
        if len(hashes) != 1 or "" in hashes:
            yield f"execution entered on different content: {sorted(hashes)}"
    if after.execution.phase in _PHASES_REQUIRING_PLAN and after.execution.plan is None:
        yield f"execution in {after.execution.phase} without a plan"
    if after.execution.phase != "IDLE" and after.lifecycle.phase not in ("EXECUTION", "TERMINATED"):
        yield f"execution in {after.execution.phase} while the lifecycle is in {after.lifecycle.phase}"


def _find_council_certificate_violations(after: ProjectRegions) -> Iterator[str]:
    council = after.council
    if council.phase not in ("TOOLING_SYNC", "READY"):
        return
    if council.certificate is None or council.certificate.member_set_hash != council.member_set_hash:
        yield "the certificate does not match the elected set"
    if council.member_set_hash != digest("members", [_member_to_dict(m) for m in council.members]):
        yield "member_set_hash is not the hash of the members"


def _member_to_dict(member: Member) -> dict[str, str]:
    return {"role": member.role, "agent": member.agent, "principal": member.principal}


def _find_flag_phase_mismatches(after: ProjectRegions) -> Iterator[str]:
    if after.policy.quarantined != (after.policy.phase == "QUARANTINED"):
        yield f"Policy.Quarantined is {after.policy.quarantined} in phase {after.policy.phase}"
    if after.boot.licensed != (after.boot.phase == "LICENSED"):
        yield f"Boot.Licensed is {after.boot.licensed} in phase {after.boot.phase}"


def _find_oversized_collections(before: ProjectRegions, after: ProjectRegions) -> Iterator[str]:
    for region, bounds in _COLLECTION_SIZE_LIMITS.items():
        region_state = getattr(after, region)
        if region_state is not getattr(before, region):
            for attribute, what, maximum in bounds:
                size = len(getattr(region_state, attribute))
                if size > maximum:
                    yield f"{size} {what}, at most {maximum} are kept"


def _find_task_limit_violations(before: Tasks, after: Tasks) -> Iterator[str]:
    """Yield a violation if a transition has added tasks to the board beyond the limit on unfinished tasks.

    Finished tasks do not count toward the limit. Reopening a finished task is no violation, even on a full board.
    """
    has_grown = len(after.entries) > max(len(before.entries), limits.TASKS_MAX)
    if has_grown and after.count_against_limit > limits.TASKS_MAX:
        yield f"{after.count_against_limit} unfinished tasks, at most {limits.TASKS_MAX} can be added"
