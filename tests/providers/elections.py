"""Brings a council to the phase in which electors may vote."""

from chaos.workload.solo import Solo
from chaos.workload.steer import drive


def elected(solo: Solo, *, seats: int = 1) -> Solo:
    """Bring the current project to where electors may vote: every role is claimed."""
    drive(solo, lambda r: r.council.phase == "ELECT" and len(r.council.claims) == seats, seats=seats)
    return solo
