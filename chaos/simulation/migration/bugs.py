"""Plants bugs in what keeps a migration from harming WHOOSH, and from reporting differences that do not exist."""

from chaos.simulation.mutants import Mutant
from chaos.simulation.patching import substitute
from cluster.chaos.migration import checker
from cluster.from_whoosh import move, to_whoosh
from cluster.from_whoosh.batches import CopyLedger
from cluster.from_whoosh.freshness import FreshnessCheck
from swoosh.client.standalone import StandaloneTracker


async def _answer_standalone(*_: object) -> bool:
    return True


MUTANTS = {
    "pass-on-what-has-waited": Mutant(
        "a node that wakes up passes on its old requests",
        lambda: substitute(FreshnessCheck, "raise_if_stale", lambda _check, _request: None),
        kind=checker.SENT_LATE,
    ),
    "repeat-in-front-of-whoosh": Mutant(
        "the shim repeats a write that WHOOSH may have applied",
        lambda: substitute(StandaloneTracker, "is_standalone", _answer_standalone),
        kind=checker.SENT_TWICE,
    ),
    "send-duplicates-on": Mutant(
        "a duplicate is sent on to WHOOSH",
        lambda: substitute(to_whoosh, "is_duplicate_or_late", lambda _request, _response: False),
        kind=checker.DUPLICATE_SENT,
    ),
    "hand-back-no-release": Mutant(
        "a claim that has ended stays in the other system",
        lambda: substitute(move, "_has_claim_ended", lambda _task, _there, _to: False),
        kind=checker.SYSTEMS_DIFFER,
    ),
    "judge-without-all-copies": Mutant(
        "the comparison does not wait for a silent node's copies",
        lambda: substitute(CopyLedger, "list_members_behind", lambda _ledger, _time_ms: []),
        kind=checker.FALSE_DIFFERENCE,
    ),
    "forget-lost-copies": Mutant(
        "a copy that a dead node has lost counts as a difference",
        lambda: substitute(CopyLedger, "may_have_lost_copies", lambda *_: False),
        kind=checker.FALSE_DIFFERENCE,
    ),
    "skip-every-mismatch": Mutant(
        "a copy may always have been lost",
        lambda: substitute(CopyLedger, "may_have_lost_copies", lambda *_: True),
        kind=checker.MISSED_DIFFERENCE,
    ),
}
