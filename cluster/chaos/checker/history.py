"""Defines the history of a chaos run as callers saw it: every proposal with its response, and every read.

A proposal that got no response, or the response "unknown", may or may not have been applied, and both cases are
correct. Such a proposal must never be counted as a failure or as a success.
"""

from collections import Counter
from collections.abc import Iterable
from enum import StrEnum

import msgspec


class ProposalResponseKind(StrEnum):
    """Classifies the response to one attempt to send a proposal."""

    ACCEPTED = "accepted"
    REFUSED = "refused"
    NOT_ADMITTED = "not admitted"
    UNKNOWN = "unknown"


class Attempt(msgspec.Struct, frozen=True, tag=True, omit_defaults=True):
    """Records one attempt to send a proposal to a node, and the response.

    Times are in seconds on one monotonic clock. The state hashes come from the response.
    """

    project: str
    key: str
    transition: str
    inputs_hash: str
    node: str
    start: float
    end: float
    verdict: ProposalResponseKind
    code: str = ""
    state_pre_hash: str = ""
    state_post_hash: str = ""
    seq: int = 0
    head: str = ""
    """Holds, if the proposal was refused, the hash of the project state against which it was evaluated."""
    session: str = ""
    """Names the caller's session, whose later reads must not return a state older than this attempt's result.

    The name is empty if the attempt belongs to no session.
    """
    saw: int | None = None
    """Holds the epoch of the transition's region that the caller had last seen.

    It is None unless the caller based the proposal on that region alone, instead of on the project's whole state
    (HEAD).
    """


class Read(msgspec.Struct, frozen=True, tag=True, omit_defaults=True):
    """Records one read of a project's state hash.

    The read is linearizable, unless ``staleness`` gives the age in seconds that its result may have.
    """

    project: str
    node: str
    start: float
    end: float
    state_hash: str
    staleness: float = 0.0
    session: str = ""


HistoryEvent = Attempt | Read
ProposalIdentity = tuple[str, str, str]
"""Identifies a proposal by its idempotency key, its transition and the hash of its inputs.

Two attempts with equal values send the same proposal.
"""


def count_outcomes(history: Iterable[HistoryEvent]) -> Counter[str]:
    """Count the reads, the attempts by verdict, and the refusals by code."""
    counts: Counter[str] = Counter()
    for event in history:
        if isinstance(event, Read):
            counts["reads"] += 1
        else:
            counts[event.verdict] += 1
            if event.verdict is ProposalResponseKind.REFUSED:
                counts[event.code] += 1
    return counts
