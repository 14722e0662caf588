"""Decides which seat an agent claims in a council that works on the task board.

An absent member keeps its seat until a replacement claims it, so the other members can keep working.
"""

from dataclasses import dataclass

from swoosh.board_council import BoardCouncil, CouncilSeat, SeatAttendance

PRESENT_SECONDS, RENEW_SECONDS = 180, 60
"""For how long a member's report that it is present holds, and after what time it is repeated."""
ABSENT_MEMBER_WAIT_SECONDS = 60.0
"""Sets how long a replacement waits before it claims an absent member's seat.

The wait is needed because all members look absent after an outage of the cluster.
"""


@dataclass(frozen=True, slots=True)
class SeatHeldOrClaimed:
    """Says that the agent holds the council seat for ``role``, or has claimed that seat and awaits the election."""

    role: str


@dataclass(frozen=True, slots=True)
class ClaimSeat:
    """Tells the agent to claim a council seat by proposing ``transition``.

    The agent first waits until this decision has stayed the same for ``patience_seconds``.
    """

    transition: str
    inputs: dict[str, str]
    patience_seconds: float = 0.0


@dataclass(frozen=True, slots=True)
class NoSeatAvailable:
    """Says that the agent cannot claim a council seat now, and gives the ``reason``."""

    reason: str


def decide_seat_action(
    council: BoardCouncil, principal: str, agent: str, role: str | None = None
) -> SeatHeldOrClaimed | ClaimSeat | NoSeatAvailable:
    """Decide whether an agent has a council seat, claims a seat, or stands by.

    The agent wants ``role``, or any role if that is None.

    Vacant seats are preferred to those of absent members, and required roles to optional roles.
    """
    if own := next((seat for seat in council.seats if seat.principal == principal), None):
        return SeatHeldOrClaimed(own.role)
    if council.is_held:
        return NoSeatAvailable("the project is on hold")
    if not council.has_election_begun:
        return NoSeatAvailable("the election of the council has not begun")
    wanted = [seat for seat in council.seats if role in (None, seat.role)]
    if not wanted:
        return NoSeatAvailable(
            f"the council has no role {role}; its roles are {', '.join(seat.role for seat in council.seats)}"
        )
    for seat in sorted(wanted, key=lambda seat: seat.attendance is not SeatAttendance.OPEN):
        if (seat.role, principal) not in council.removed and (claim := _build_seat_claim(council, seat, agent)):
            return claim
    if role is None:
        return NoSeatAvailable("no role of the council is open to it; it takes the seat of a member that leaves")
    if (role, principal) in council.removed:
        return NoSeatAvailable(f"an operator or the electors took the role {role} from it")
    return NoSeatAvailable(f"the role {role} is not open; it takes the seat if that member leaves")


def _build_seat_claim(council: BoardCouncil, seat: CouncilSeat, agent: str) -> ClaimSeat | None:
    inputs = {"role": seat.role, "agent": agent}
    is_open = seat.attendance is SeatAttendance.OPEN
    if not council.is_elected:
        return ClaimSeat("COUNCIL_ROLE_CLAIMED", inputs) if is_open else None
    if council.is_formed and (is_open or seat.attendance is SeatAttendance.ABSENT):
        return ClaimSeat("COUNCIL_SEAT_CLAIMED", inputs, 0.0 if is_open else ABSENT_MEMBER_WAIT_SECONDS)
    return None
