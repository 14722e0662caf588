"""Puts a project on hold while an operator has paused it, or while its council lacks a quorum (Brief §4).

The pause and the lost quorum are separate holds. A hold blocks the transitions of other regions without changing their
phases, so there is no earlier phase to restore afterwards. Only the region that sets a hold can lift it, and other
holds stay in force.
"""

from collections.abc import Mapping
from typing import Any

from msgspec.structs import replace

from swoosh import quorum
from swoosh.catalog import Context, Verdict, effect, guard, passed, refused
from swoosh.guards import is_revoked
from swoosh.inputs import Reason


@guard
def elected_council_below_quorum(c: Context[object]) -> Verdict:
    """Reads the council and which members are present; refuses while a majority is present, if there are no members,
    or if the cluster formed the council without an election."""
    if c.regions.council.formation is not None:
        return refused("the cluster formed this council from whoever was there; its work waits until somebody is")
    seated, present = len(c.regions.council.members), _list_presence_fact_digests(c)
    if seated == 0:
        return refused("the project has no council yet, so it cannot lose its quorum")
    if len(present) >= quorum.majority(seated):
        return refused(
            f"{_describe_member_presence(c)}, which is a majority; recovery begins when it is lost", facts=present
        )
    return passed(
        f"{_describe_member_presence(c)}; {quorum.majority(seated)} are needed to decide anything", facts=present
    )


@guard
def quorate_or_formed(c: Context[object]) -> Verdict:
    """Reads the council and which members are present; refuses until a majority is present, unless the cluster formed
    the council without an election."""
    if c.regions.council.formation is not None:
        return passed("the cluster formed this council, which needs no majority to go on")
    seated, present = len(c.regions.council.members), _list_presence_fact_digests(c)
    if seated == 0:
        return refused("the project has no council; elect one first")
    if len(present) < quorum.majority(seated):
        return refused(f"{_describe_member_presence(c)}; wait for {quorum.majority(seated)}", facts=present)
    return passed(_describe_member_presence(c), facts=present)


@effect
def enter_recovery(c: Context[object]) -> Mapping[str, Any]:
    """Record how many members are present, and the time."""
    return {"recovery": replace(c.regions.recovery, reason=_describe_member_presence(c), since_hlc=c.hlc)}


@effect
def leave_recovery(c: Context[object]) -> Mapping[str, Any]:
    """Record the end of recovery, and the time."""
    return {"recovery": replace(c.regions.recovery, reason="", since_hlc=c.hlc)}


@effect
def record_pause(c: Context[Reason]) -> Mapping[str, Any]:
    """Record who has paused or resumed the project, why, and when."""
    return {"pause": replace(c.regions.pause, reason=c.inputs.reason, by=c.signer, since_hlc=c.hlc)}


def _list_presence_fact_digests(c: Context[object]) -> tuple[str, ...]:
    """Return the digests of the facts that show which council members are present.

    Each present member has an unexpired ``agent`` fact. Revoked members are left out.
    """
    found = [
        c.fresh("agent", each.principal) for each in c.regions.council.members if not is_revoked(c, each.principal)
    ]
    return tuple(fact.digest for fact in found if fact is not None)


def _describe_member_presence(c: Context[object]) -> str:
    return f"{len(_list_presence_fact_digests(c))} of {len(c.regions.council.members)} seated members are present"
