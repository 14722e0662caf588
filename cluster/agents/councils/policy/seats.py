"""Decides which seat of a council on the board an agent claims.

A member keeps its seat until a replacement is there, so the others work on while it is absent.
"""

from __future__ import annotations

from dataclasses import dataclass

from swoosh.board_council import Attendance, BoardCouncil, Seat

PRESENT_SECONDS, RENEW_SECONDS = 180, 60
"""For how long a member's report that it is present holds, and after what time it is repeated."""
PATIENCE_SECONDS = 60.0
"""How long a replacement waits for an absent member. After an outage of the cluster, all members look absent."""


@dataclass(frozen=True, slots=True)
class Seated:
    """The agent has this role, or has claimed it and awaits the election."""

    role: str


@dataclass(frozen=True, slots=True)
class ClaimSeat:
    """The agent proposes this step, once the decision has stood for ``patience_seconds``."""

    transition: str
    inputs: dict[str, str]
    patience_seconds: float = 0.0


@dataclass(frozen=True, slots=True)
class Standby:
    """The agent can claim no seat now, for this reason."""

    reason: str


def choose_seat(
    council: BoardCouncil, principal: str, agent: str, role: str | None = None
) -> Seated | ClaimSeat | Standby:
    """Decide what an agent does that wants ``role``, or any role. Open roles come first, and of those the required."""
    if own := next((seat for seat in council.seats if seat.principal == principal), None):
        return Seated(own.role)
    if council.is_held:
        return Standby("the project is on hold")
    if not council.has_election_begun:
        return Standby("the election of the council has not begun")
    wanted = [seat for seat in council.seats if role in (None, seat.role)]
    if not wanted:
        return Standby(
            f"the council has no role {role}; its roles are {', '.join(seat.role for seat in council.seats)}"
        )
    for seat in sorted(wanted, key=lambda seat: seat.attendance is not Attendance.OPEN):
        if (seat.role, principal) not in council.removed and (claim := _claim(council, seat, agent)):
            return claim
    if role is None:
        return Standby("no role of the council is open to it; it takes the seat of a member that leaves")
    if (role, principal) in council.removed:
        return Standby(f"an operator or the electors took the role {role} from it")
    return Standby(f"the role {role} is not open; it takes the seat if that member leaves")


def _claim(council: BoardCouncil, seat: Seat, agent: str) -> ClaimSeat | None:
    inputs, is_open = {"role": seat.role, "agent": agent}, seat.attendance is Attendance.OPEN
    if not council.is_elected:
        return ClaimSeat("COUNCIL_ROLE_CLAIMED", inputs) if is_open else None
    if council.is_formed and (is_open or seat.attendance is Attendance.ABSENT):
        return ClaimSeat("COUNCIL_SEAT_CLAIMED", inputs, 0.0 if is_open else PATIENCE_SECONDS)
    return None
