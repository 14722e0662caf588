"""The history of a run as callers saw it: every proposal with its answer, and every read.

An attempt that was never answered, or answered with "unknown", may have been applied or not; both are right. It must
never be counted as a failure, and never as a success either.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from enum import StrEnum

import msgspec


class Verdict(StrEnum):
    """The answer to one attempt."""

    ACCEPTED = "accepted"
    REFUSED = "refused"
    NOT_ADMITTED = "not admitted"
    UNKNOWN = "unknown"


class Attempt(msgspec.Struct, frozen=True, tag=True, omit_defaults=True):
    """One proposal sent once. Times are seconds of one monotonic clock. Hashes are those the answer carried."""

    project: str
    key: str
    transition: str
    inputs_hash: str
    node: str
    start: float
    end: float
    verdict: Verdict
    code: str = ""
    state_pre_hash: str = ""
    state_post_hash: str = ""
    seq: int = 0
    head: str = ""
    """The state a refusal was judged on."""
    session: str = ""
    """The session whose later reads may not be older than this; empty for none."""
    saw: int | None = None
    """The epoch of the transition's region that the caller had seen, if it named that region and not HEAD."""


class Read(msgspec.Struct, frozen=True, tag=True, omit_defaults=True):
    """A read of a project's state hash: linearizable, or at most ``staleness`` seconds old."""

    project: str
    node: str
    start: float
    end: float
    state_hash: str
    staleness: float = 0.0
    session: str = ""


Event = Attempt | Read
Intent = tuple[str, str, str]
"""Key, transition and hash of the inputs: what makes two attempts the same operation."""


def tally(history: Iterable[Event]) -> Counter[str]:
    """The number of attempts by verdict, and of refusals by code."""
    found: Counter[str] = Counter()
    for event in history:
        if isinstance(event, Read):
            found["reads"] += 1
        else:
            found[event.verdict] += 1
            if event.verdict is Verdict.REFUSED:
                found[event.code] += 1
    return found
