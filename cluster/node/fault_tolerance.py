"""Computes how many members may fail, whichever they are, when some links between members are broken."""

from collections.abc import Collection
from itertools import combinations

MemberLink = tuple[str, str]
"""Names the two ends of a link, in the order of their ids."""


def compute_fault_tolerance(available: Collection[str], majority: int, broken: Collection[MemberLink]) -> int:
    """Return how many of the ``available`` members may fail, so that one of the rest still reaches a ``majority``."""

    def can_elect(members: Collection[str]) -> bool:
        return any(
            sum((min(leader, each), max(leader, each)) not in broken for each in members) >= majority
            for leader in members
        )

    for failures in range(len(available) - majority, 0, -1):
        if not broken or all(map(can_elect, combinations(available, len(available) - failures))):
            return failures
    return 0


def describe_broken_link(link: MemberLink) -> str:
    """Say that the link is broken, and name both its ends."""
    return f"the link between {link[0]} and {link[1]} is broken"
