"""Holds the rules for facts of the kind ``issue``, by which nodes put a forge's webhooks into order.

Any node may receive the next event. So a fact replaces only the one from which it was built, and a step that an event
calls for cites the fact as evidence. The step is stale once another event has been recorded.

These facts have a limit of their own, so that a busy forge cannot crowd out the facts that guards need.
"""

from collections.abc import Iterable

from swoosh import limits
from swoosh.addresses import Address, AddressGrammar
from swoosh.facts import ISSUE_KIND, NewestFacts, StoredFact, SubmittedFact
from swoosh.hashing import HASH_PREFIX

_CITATION_PREFIX = "ucxl://swoosh:forge@cluster:issue/"


def explain_issue_fact_refusal(fact: SubmittedFact, held: StoredFact | None) -> str | None:
    """Return why ``fact`` may not replace ``held``, or None if it may. No clock is asked."""
    expected = 0 if held is None else held.seq + 1
    return None if fact.seq == expected else f"another event was recorded first, so seq must be {expected}"


def count_issue_facts(board: NewestFacts) -> int:
    """Return how many of the facts are about issues."""
    return board.entries.count(_is_issue_fact)


def list_displaced_facts(board: NewestFacts, fact: SubmittedFact) -> list[StoredFact]:
    """Return the facts that make room for a new one about an issue: those in its leaf that would expire first."""
    if fact.kind != ISSUE_KIND or board.get(fact.kind, fact.subject):
        return []
    excess = count_issue_facts(board) + 1 - limits.ISSUE_FACTS_MAX
    neighbours = filter(_is_issue_fact, board.iter_facts_in_same_leaf(fact.kind, fact.subject))
    return sorted(neighbours, key=lambda each: each.expires_at)[: max(0, excess)]


def cite_issue_fact(fact: StoredFact, grammar: AddressGrammar) -> str:
    """Return the address by which a proposal's evidence names this version of a fact."""
    latest = "#" if grammar is AddressGrammar.RUST else "*^"
    path = f"{fact.subject}/{fact.digest.removeprefix(HASH_PREFIX)}"
    return str(Address("swoosh", "forge", "cluster", "issue", latest, path))


def cites_outdated_fact(evidence: Iterable[str], board: NewestFacts) -> bool:
    """Return whether ``evidence`` names a fact about an issue that is no longer the newest."""
    for address in evidence:
        if address.startswith(_CITATION_PREFIX):
            *_, subject, digits = address.split("/")
            newest = board.get(ISSUE_KIND, subject)
            if newest is None or newest.digest != HASH_PREFIX + digits:
                return True
    return False


def _is_issue_fact(fact: StoredFact) -> bool:
    return fact.kind == ISSUE_KIND
