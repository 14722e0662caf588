"""Holds the rules for recovery that no statechart after version 2 names. Never edit them."""

from swoosh import quorum
from swoosh.catalog import Context, Verdict, passed, refused, retired
from swoosh.guards import is_revoked


@retired("guard", until=2)
def council_below_quorum(c: Context) -> Verdict:
    """Reads the members and their presence; refuses while a majority is present, or if there are no members."""
    seated, present, cited = _presence(c)
    if seated == 0:
        return refused("the project has no council yet, so it cannot lose its quorum")
    if present >= quorum.majority(seated):
        return refused(f"{_count(c)}, which is a majority; recovery begins when it is lost", facts=cited)
    return passed(f"{_count(c)}; {quorum.majority(seated)} are needed to decide anything", facts=cited)


@retired("guard", until=2)
def council_quorate(c: Context) -> Verdict:
    """Reads the members and their presence; refuses until a majority of the members is present."""
    seated, present, cited = _presence(c)
    if seated == 0:
        return refused("the project has no council; elect one first")
    if present < quorum.majority(seated):
        return refused(f"{_count(c)}; wait for {quorum.majority(seated)}", facts=cited)
    return passed(_count(c), facts=cited)


def _presence(c: Context) -> tuple[int, int, tuple[str, ...]]:
    """The number of members, how many of them have a fresh agent fact, and the digests of those facts."""
    members = c.regions.council.members
    found = [c.fresh("agent", member.principal) for member in members if not is_revoked(c, member.principal)]
    cited = tuple(fact.digest for fact in found if fact is not None)
    return len(members), len(cited), cited


def _count(c: Context) -> str:
    seated, present, _ = _presence(c)
    return f"{present} of {seated} seated members are present"
