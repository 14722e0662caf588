"""Control: an operator's pause, and recovery while the council lacks a quorum (Brief §4).

Each is a separate hold. A hold closes gates over other regions and changes none of their phases, so there is no earlier
phase to restore. Only the region that sets a hold can lift it, and other holds stay in force.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from msgspec.structs import replace

from swoosh import quorum
from swoosh.catalog import Context, Verdict, effect, guard, passed, refused
from swoosh.guards import is_revoked


@guard
def council_below_quorum(c: Context) -> Verdict:
    """Reads the members and their presence; refuses while a majority is present, or if there are no members."""
    seated, present, cited = _presence(c)
    if seated == 0:
        return refused("the project has no council yet, so it cannot lose its quorum")
    if present >= quorum.majority(seated):
        return refused(f"{_count(c)}, which is a majority; recovery begins when it is lost", facts=cited)
    return passed(f"{_count(c)}; {quorum.majority(seated)} are needed to decide anything", facts=cited)


@guard
def council_quorate(c: Context) -> Verdict:
    """Reads the members and their presence; refuses until a majority of the members is present."""
    seated, present, cited = _presence(c)
    if seated == 0:
        return refused("the project has no council; elect one first")
    if present < quorum.majority(seated):
        return refused(f"{_count(c)}; wait for {quorum.majority(seated)}", facts=cited)
    return passed(_count(c), facts=cited)


@guard
def elected_council_below_quorum(c: Context) -> Verdict:
    """Reads how the council came about; refuses if the cluster formed it without an election, and otherwise decides as
    `council_below_quorum` does."""
    if c.regions.council.formation is not None:
        return refused("the cluster formed this council from whoever was there; its work waits until somebody is")
    return council_below_quorum(c)


@guard
def quorate_or_formed(c: Context) -> Verdict:
    """Reads how the council came about; refuses an elected council as `council_quorate` does, and never one that the
    cluster formed without an election."""
    if c.regions.council.formation is not None:
        return passed("the cluster formed this council, which needs no majority to go on")
    return council_quorate(c)


@effect
def enter_recovery(c: Context) -> Mapping[str, Any]:
    """Record how many members are present, and the time."""
    return {"recovery": replace(c.regions.recovery, reason=_count(c), since_hlc=c.hlc)}


@effect
def leave_recovery(c: Context) -> Mapping[str, Any]:
    """Record the end of recovery, and the time."""
    return {"recovery": replace(c.regions.recovery, reason="", since_hlc=c.hlc)}


@effect
def record_pause(c: Context) -> Mapping[str, Any]:
    """Record who set or lifted the hold, why, and when."""
    return {"pause": replace(c.regions.pause, reason=c.inputs.reason, by=c.signer, since_hlc=c.hlc)}


def _presence(c: Context) -> tuple[int, int, tuple[str, ...]]:
    """The number of members, how many of them have a fresh agent fact, and the digests of those facts."""
    members = c.regions.council.members
    found = [c.fresh("agent", member.principal) for member in members if not is_revoked(c, member.principal)]
    cited = tuple(fact.digest for fact in found if fact is not None)
    return len(members), len(cited), cited


def _count(c: Context) -> str:
    seated, present, _ = _presence(c)
    return f"{present} of {seated} seated members are present"
