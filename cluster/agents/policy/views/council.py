"""Shows the life of a project whose council works on the board: its stage, window, members and waits."""

from __future__ import annotations

import msgspec

from cluster.agents.policy.text import to_one_line, to_short_line
from cluster.agents.policy.views.cards import Badge, ColourTone
from cluster.agents.policy.views.source import BoardViewSource
from swoosh.board_council import Attendance, BoardCouncil, Seat
from swoosh.council_waits import CouncilWaits
from swoosh.hlc import duration_text
from swoosh.state import TaskState
from swoosh.wait_reasons import ResponsibleParty, WaitReason

PHASES = ("PLAN", "WORK", "REVIEW", "REVERB")
_ATTENDANCE = {
    Attendance.ABSENT: Badge("Absent", ColourTone.DANGER),
    Attendance.UNAVAILABLE: Badge("Unavailable", ColourTone.WARNING),
    Attendance.AVAILABLE: Badge("Present", ColourTone.SUCCESS),
}


class Stage(msgspec.Struct, frozen=True):
    """One stage of the project's life. Ingestion, election and environment may be under way at the same time."""

    name: str
    is_done: bool
    is_current: bool


class SeatRow(msgspec.Struct, frozen=True):
    """One role, and the agent that has it or claims it."""

    role: str
    agent: str | None
    status: Badge
    owns_brief: bool


class CouncilView(msgspec.Struct, frozen=True, kw_only=True):
    """The life of a project.

    Attributes:
        headline: the cycle and its phase, or what comes before them.
        window: which window it is and what that allows, in words.
        planned: how many tasks the locked plan has, if there is one.
        deadline_ms: when the phase may end although tasks are left.
    """

    cycle: int
    headline: str
    preparation: list[Stage]
    phases: list[Stage]
    window: str
    planned: int | None
    deadline_ms: int | None
    seats: list[SeatRow]
    waiting_for: list[WaitReason]


def build_council_view(source: BoardViewSource) -> CouncilView | None:
    """Return the view of the council that works on the board, or None if there is none."""
    council, rules = source.board.council, source.board.rules
    if council is None:
        return None
    has_environment = council.is_environment_ready and council.has_passed_trial(rules)
    ready = {"Ingestion": council.is_ingested, "Council": council.is_elected, "Environment": has_environment}
    may_begin = {"Ingestion": True, "Council": council.has_election_begun, "Environment": council.is_ingested}
    position = PHASES.index(council.phase) if council.phase in PHASES else -1
    return CouncilView(
        cycle=council.cycle,
        headline=describe_phase(council),
        preparation=[Stage(name, is_done, may_begin[name] and not is_done) for name, is_done in ready.items()],
        phases=[Stage(name, number < position, number == position) for number, name in enumerate(PHASES)],
        window=describe_window(council),
        planned=len(council.plan.tasks) if council.plan else None,
        deadline_ms=council.deadline_ms if council.plan else None,
        seats=[_build_seat_row(seat, council, source) for seat in council.seats],
        waiting_for=list_waits(source),
    )


def describe_phase(council: BoardCouncil) -> str:
    """Return the cycle and its phase, such as ``Cycle 2: WORK``."""
    return f"Cycle {council.cycle}: {council.phase}" if council.phase in PHASES else "Before the first cycle"


def describe_window(council: BoardCouncil) -> str:
    """Say which time classes are open, and when the next of the others opens."""
    if council.window_source == "always_open":
        return "Windows are always open"
    name = "Tide" if council.window_source == "tidal" else "Beat"
    open_now = ", ".join(each for each, opening in council.openings.items() if opening.is_open)
    closed = [(opening.opens_in_ms, each) for each, opening in council.openings.items() if opening.opens_in_ms]
    later = f"; {min(closed)[1]} opens in {duration_text(-(-min(closed)[0] // 1000) * 1000)}" if closed else ""
    return f"{name}: open for {open_now}{later}" if open_now else f"{name}: no window is open{later}"


def list_waits(source: BoardViewSource) -> list[WaitReason]:
    """Return what the project waits for. The source must have the whole board."""
    board, council = source.board, source.board.council
    if council is None:
        return []
    if council.is_quarantined:
        return [
            WaitReason("the release of its quarantine", ResponsibleParty.POLICY_SIGNER, "POLICY_QUARANTINE_RELEASED")
        ]
    if council.is_held:
        return [WaitReason("the end of its hold, which `swoosh projects` explains", ResponsibleParty.OPERATOR)]
    if council.is_recovering:
        return [
            WaitReason("a majority of its council to be present again", ResponsibleParty.MEMBERS, "CONTROL_RECOVERED")
        ]
    return CouncilWaits(source.project, council, board.rules, board.tasks, board.unfinished).list_all()


def summarize_council(council: BoardCouncil) -> str:
    """Describe the cycle and the members in one line for a terminal."""
    seats = (f"{seat.role} ({seat.agent or 'open'})" for seat in council.seats)
    return to_one_line(f"{describe_phase(council)}. Council: {', '.join(seats) or 'no roles yet'}.")


def _build_seat_row(seat: Seat, council: BoardCouncil, source: BoardViewSource) -> SeatRow:
    claims = source.get_tasks_in_state(TaskState.CLAIMED).values()
    if seat.attendance is Attendance.OPEN:
        status = Badge("Open", ColourTone.WARNING) if seat.is_required else Badge("Optional")
    elif not seat.is_certified:
        status = Badge("Candidate", ColourTone.ACTIVE)
    elif seat.attendance is not Attendance.ABSENT and any(task.owner == seat.principal for task in claims):
        status = Badge("Working", ColourTone.ACTIVE)
    else:
        status = _ATTENDANCE[seat.attendance]
    return SeatRow(
        to_short_line(seat.role), to_short_line(seat.agent) or None, status, seat.role == council.brief_owner
    )
