"""Derives the ``BoardCouncil`` of a project from its state, the registry and the time."""

from collections.abc import Iterable

from swoosh import limits, retry_hints, windows
from swoosh.board_council import BoardCouncil, CouncilSeat, Opening, SeatAttendance
from swoosh.catalog import SharedRegistry
from swoosh.settings import WINDOW_CLASSES
from swoosh.state import BoardTask, Claim, Council, Member, ProjectRegions, derive_control_flags

_CHART_WITHOUT_EARLY_ENDS = "7"
"""Earlier statecharts have no cycles on the board."""


def build_board_council(regions: ProjectRegions, registry: SharedRegistry, now_ms: int) -> BoardCouncil | None:
    """Return a description of the project's council at the time ``now_ms``, or None if the project has no council
    that works on the task board.
    """
    council, ingestion, environment = regions.council, regions.ingestion, regions.environment
    if not council.board:
        return None
    plan, roles = regions.execution.plan, council.planned_roles or regions.meta.planned_roles
    pins = (ingestion.content_hash, council.member_set_hash, environment.environment_hash)
    is_open = regions.lifecycle.phase in ("PROJECT_LIFECYCLE", "EXECUTION")
    approvers = (by for _, task in regions.tasks.entries.iter_matching(_has_approvals) for by in task.verdicts)
    return BoardCouncil(
        now_ms=now_ms,
        phase=regions.execution.phase,
        cycle=regions.cycle,
        brief_owner=council.board.brief_owner if council.board.brief_owner in roles else next(iter(roles), ""),
        seats=_list_council_seats(regions, roles, registry, now_ms),
        plan=(plan and plan.board) or None,
        pending=regions.results.ended[-1].pending if regions.results.ended and plan is None else (),
        deadline_ms=plan.deadline_ms if plan else 0,
        is_held=not is_open or regions.policy.quarantined or derive_control_flags(regions)["Paused"],
        is_quarantined=regions.policy.quarantined,
        is_recovering=regions.recovery.phase == "RECOVERY",
        has_election_begun=council.phase != "PLAN_ROLES",
        is_elected=bool(council.members),
        is_formed=council.formation is not None,
        may_share_repository=regions.meta.formation is not None,
        has_pins=plan is None or pins == (plan.content_hash, plan.member_set_hash, plan.environment_hash),
        has_new_members=plan is not None and council.member_set_hash not in ("", plan.member_set_hash),
        is_ingested=ingestion.phase == "READY",
        are_tools_ready=(council.phase, council.basis) == ("READY", ingestion.content_hash),
        is_environment_ready=(environment.phase, environment.basis) == ("READY", ingestion.content_hash),
        sources=ingestion.source_set,
        rolled_back_sources=ingestion.rolled_back_sources or (),
        content_hash=ingestion.content_hash,
        member_set_hash=council.member_set_hash,
        environment_hash=environment.environment_hash,
        tool_pins=council.tool_pins,
        trial=environment.trial or None,
        window_source=registry.setting("window_source"),
        openings={name: _find_window_opening(name, regions, registry, now_ms) for name in WINDOW_CLASSES},
        next_window=_find_next_window(regions.execution.active_window_id, registry, now_ms),
        revoked=_list_revoked_principals(approvers, registry),
        removed=tuple((each.role, each.principal) for each in (council.formation and council.removed) or ()),
        may_end_phases_early=registry.cluster.chart.version != _CHART_WITHOUT_EARLY_ENDS,
    )


def list_certified_members(council: Council) -> tuple[Member, ...]:
    """Return the council's certified members.

    While an election is replacing one member, return the other members who still claim their roles.
    """
    continuing = council.continuing or ()
    return council.members or tuple(
        each for each in continuing if council.claims.get(each.role) == Claim(each.agent, each.principal)
    )


def _has_approvals(task: BoardTask) -> bool:
    return task.state == "DONE" and bool(task.verdicts)


def _list_revoked_principals(principals: Iterable[str], registry: SharedRegistry) -> tuple[str, ...]:
    known = registry.cluster.identities.entries
    return tuple(sorted(each for each in set(principals) if each in known and known[each].revoked))


def _list_council_seats(
    regions: ProjectRegions, required: tuple[str, ...], registry: SharedRegistry, now_ms: int
) -> tuple[CouncilSeat, ...]:
    council, seats = regions.council, []
    certified = {each.role: Claim(each.agent, each.principal) for each in list_certified_members(council)}
    for role in (*required, *(council.formation.optional_roles if council.formation else ())):
        holder = certified.get(role) or council.claims.get(role)
        if holder is None or (role not in certified and _list_revoked_principals([holder.principal], registry)):
            seats.append(CouncilSeat(role, role in required))
            continue
        pool = (regions.tasks.pools or {}).get(holder.principal)
        pool = pool if pool and pool.until_ms > now_ms else None
        report = registry.get_newest_fact("agent", holder.principal)
        is_present = report.expires_at > now_ms if report else pool is not None
        if not is_present or _list_revoked_principals([holder.principal], registry):
            attendance = SeatAttendance.ABSENT
        else:
            attendance = SeatAttendance.AVAILABLE if pool and pool.available else SeatAttendance.UNAVAILABLE
        labels, size = (pool.labels, pool.size) if pool else ((), 1)
        seats.append(
            CouncilSeat(
                role, role in required, attendance, holder.agent, holder.principal, role in certified, labels, size
            )
        )
    return tuple(seats)


def _find_window_opening(window_class: str, regions: ProjectRegions, registry: SharedRegistry, now_ms: int) -> Opening:
    """Return the id of the time window for ``window_class``, such as ``plan`` or ``work``, and the time until that
    window opens.

    If the cluster lets callers choose their own windows, each cycle of the council gets one window.
    """
    active, current = regions.execution.active_window_id, windows.find_current_window(registry, now_ms)
    window_id = active if window_class == "reverb" else current.id if current else f"cycle-{regions.cycle}"
    return Opening(window_id, retry_hints.compute_ms_until_window_opens(window_class, active, registry, now_ms))


def _find_next_window(active: str, registry: SharedRegistry, now_ms: int) -> Opening:
    current = windows.find_current_window(registry, now_ms)
    window_id = current.id if current else f"after-{active}"[: limits.WINDOW_ID_CHARS_MAX]
    is_new = windows.check_window_is_new(window_id, active, registry, now_ms).ok
    return Opening(window_id, 0 if is_new else retry_hints.compute_ms_until_next_window(registry, now_ms))
