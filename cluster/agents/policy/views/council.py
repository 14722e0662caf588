"""Builds the web page's view of a project that a council runs.

The view shows the project's stage, its time window, its members and what it waits for.
"""

import msgspec

from cluster.agents.policy.views.cards import Badge, ColourTone
from cluster.agents.policy.views.source import BoardViewInputs
from cluster.common.text import to_one_line, to_short_line
from swoosh.board_council import BoardCouncil, CouncilSeat, SeatAttendance
from swoosh.hlc import duration_text
from swoosh.state import TaskState
from swoosh.status.council_waits import CouncilWaitReasonFinder
from swoosh.status.obstacles import remove_misleading_remedies
from swoosh.status.wait_reasons import ResponsibleParty, WaitReason

PHASES = ("PLAN", "WORK", "REVIEW", "REVERB")
_BADGE_BY_ATTENDANCE = {
    SeatAttendance.ABSENT: Badge("Absent", ColourTone.DANGER),
    SeatAttendance.UNAVAILABLE: Badge("Unavailable", ColourTone.WARNING),
    SeatAttendance.AVAILABLE: Badge("Present", ColourTone.SUCCESS),
}


class ProjectStageView(msgspec.Struct, frozen=True):
    """Describes one stage of a council's project for the web page, such as ingestion or the phase WORK.

    The stages ingestion, election and environment may be under way at the same time.
    """

    name: str
    is_done: bool
    is_current: bool


class CouncilSeatRow(msgspec.Struct, frozen=True):
    """Describes one role of a council for the web page, with the agent that holds or claims the role."""

    role: str
    agent: str | None
    status: Badge
    owns_brief: bool


class CouncilView(msgspec.Struct, frozen=True, kw_only=True):
    """Describes the progress of a project that a council runs, for the web page.

    Attributes:
        headline: It names the current cycle and its phase, or says that the first cycle has not begun.
        window: It says in words which time windows are open.
        planned: It counts the tasks of the locked plan, if there is such a plan.
        deadline_ms: After this time, the phase may end although tasks are left.
    """

    cycle: int
    headline: str
    preparation: list[ProjectStageView]
    phases: list[ProjectStageView]
    window: str
    planned: int | None
    deadline_ms: int | None
    seats: list[CouncilSeatRow]
    waiting_for: list[WaitReason]


def build_council_view(source: BoardViewInputs) -> CouncilView | None:
    """Build the web page's view of the board's council. Return None if the board has no council."""
    council = source.board.council
    rules = source.board.rules
    if council is None:
        return None
    has_environment = council.is_environment_ready and council.has_passed_trial_run(rules)
    ready = {"Ingestion": council.is_ingested, "Council": council.is_elected, "Environment": has_environment}
    may_begin = {"Ingestion": True, "Council": council.has_election_begun, "Environment": council.is_ingested}
    position = PHASES.index(council.phase) if council.phase in PHASES else -1
    return CouncilView(
        cycle=council.cycle,
        headline=describe_council_phase(council),
        preparation=[
            ProjectStageView(name, is_done, may_begin[name] and not is_done) for name, is_done in ready.items()
        ],
        phases=[ProjectStageView(name, number < position, number == position) for number, name in enumerate(PHASES)],
        window=describe_council_time_windows(council),
        planned=len(council.plan.tasks) if council.plan else None,
        deadline_ms=council.deadline_ms if council.plan else None,
        seats=[_build_seat_row(seat, council, source) for seat in council.seats],
        waiting_for=list_council_wait_reasons(source),
    )


def describe_council_phase(council: BoardCouncil) -> str:
    """Describe the council's current cycle and phase, such as ``Cycle 2: WORK``."""
    return f"Cycle {council.cycle}: {council.phase}" if council.phase in PHASES else "Before the first cycle"


def describe_council_time_windows(council: BoardCouncil) -> str:
    """Say which of the council's time windows are open now, and when the next closed window opens."""
    if council.window_source == "always_open":
        return "Windows are always open"
    name = "Tide" if council.window_source == "tidal" else "Beat"
    open_now = ", ".join(each for each, opening in council.openings.items() if opening.is_open)
    closed = [(opening.opens_in_ms, each) for each, opening in council.openings.items() if opening.opens_in_ms]
    later = f"; {min(closed)[1]} opens in {duration_text(-(-min(closed)[0] // 1000) * 1000)}" if closed else ""
    return f"{name}: open for {open_now}{later}" if open_now else f"{name}: no window is open{later}"


def list_council_wait_reasons(source: BoardViewInputs) -> list[WaitReason]:
    """List everything that the council's project currently waits for.

    ``source`` must hold the whole board, and not an excerpt.
    """
    board = source.board
    council = source.board.council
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
    unfinished = {name: board.tasks[name] for name in board.unfinished}
    finder = CouncilWaitReasonFinder(source.project, source.conditions, unfinished)
    return remove_misleading_remedies(finder.list_wait_reasons(), source.snapshot.queue, source.now_ms)


def summarize_council(council: BoardCouncil) -> str:
    """Describe the council's current cycle and its members in one line for a terminal."""
    seats = (f"{seat.role} ({seat.agent or 'open'})" for seat in council.seats)
    return to_one_line(f"{describe_council_phase(council)}. Council: {', '.join(seats) or 'no roles yet'}.")


def _build_seat_row(seat: CouncilSeat, council: BoardCouncil, source: BoardViewInputs) -> CouncilSeatRow:
    claims = source.get_tasks_in_state(TaskState.CLAIMED).values()
    if seat.attendance is SeatAttendance.OPEN:
        status = Badge("Open", ColourTone.WARNING) if seat.is_required else Badge("Optional")
    elif not seat.is_certified:
        status = Badge("Candidate", ColourTone.ACTIVE)
    elif seat.attendance is not SeatAttendance.ABSENT and any(task.owner == seat.principal for task in claims):
        status = Badge("Working", ColourTone.ACTIVE)
    else:
        status = _BADGE_BY_ATTENDANCE[seat.attendance]
    return CouncilSeatRow(
        to_short_line(seat.role), to_short_line(seat.agent) or None, status, seat.role == council.brief_owner
    )
