"""Holds the rule for ingestion that no statechart after version 2 names. Never edit it."""

from swoosh import facts
from swoosh.catalog import Context, Verdict, passed, refused, retired
from swoosh.guards import said


@retired("guard", until=2)
def policy_clear(c: Context) -> Verdict:
    """Reads the finding fact about the fetched content; refuses while one of severity quarantine is in force."""
    candidate = c.regions.ingestion.candidate
    fact = c.fresh("finding", candidate)
    if fact is None:
        return passed(f"no finding stands against {candidate}")
    finding = said(fact, facts.Finding)
    seen = f"{finding.rule[:80]} found {finding.severity[:40]} in {candidate} at {finding.location[:80] or 'no place'}"
    if finding.severity == "quarantine":
        return refused(f"{seen}; propose INGESTION_REJECTED, then fetch other content", facts=(fact.digest,))
    return passed(f"{seen}, which policy lets through", facts=(fact.digest,))
