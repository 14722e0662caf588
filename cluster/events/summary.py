"""Says in one sentence what callers have suffered in a period, and which nodes have restarted."""

import math
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence

from cluster.common.durations import format_duration
from cluster.common.text import format_count_with_noun
from cluster.events.event import Event, EventKind
from cluster.events.history import HISTORY_DAMAGED_CODE
from cluster.events.outages import Availability, Period
from cluster.events.problems import NodeProblemCode


def summarize_period(availability: Availability, events: Sequence[Event], since_ms: int, until_ms: int) -> str:
    """Summarize the merged ``events`` of a period, as in `3 outages, 3 min 5 s in all; node-2 restarted 8 times`."""
    if availability.known_since_ms > until_ms:
        return "; ".join(["Whether there were outages is unknown", *_describe_restarts(events, since_ms, until_ms)])
    lasting = next(
        (each for each in availability.unknown if each.at_ms <= until_ms and math.isinf(each.until_ms)), None
    )
    unknown = _clip((each for each in availability.unknown if each is not lasting), since_ms, until_ms)
    parts = []
    if lasting:
        length = format_duration(until_ms - max(lasting.at_ms, since_ms))
        parts.append(f"For the last {length}, it is unknown whether the cluster accepted work")
    if not lasting or _clip(availability.outages, since_ms, until_ms):
        is_covered = not unknown and availability.known_since_ms <= since_ms
        parts.append(_describe_outages(availability.outages, since_ms, until_ms, is_covered))
    parts += _describe_restarts(events, since_ms, until_ms)
    if unknown:
        earlier = " before that" if lasting else ""
        periods = f" in {len(unknown):,} periods" if len(unknown) > 1 else ""
        length = format_duration(sum(unknown))
        parts.append(f"for {length}{periods}{earlier}, it is unknown whether the cluster accepted work")
    if availability.known_since_ms > since_ms:
        parts.append("the time before the first recorded election is unknown")
    return "; ".join(parts)


def _clip(periods: Iterable[Period], since_ms: int, until_ms: int) -> list[float]:
    """Return the length of each period within these bounds, if it overlaps them."""
    lengths = (min(each.until_ms, until_ms) - max(each.at_ms, since_ms) for each in periods)
    return [length for length in lengths if length > 0]


def _describe_outages(outages: Sequence[Period], since_ms: int, until_ms: int, is_covered: bool) -> str:
    lengths = _clip(outages, since_ms, until_ms)
    if not lengths:
        return "No outage" if is_covered else "No known outage"
    is_exact = not _clip((each for each in outages if not each.is_exact), since_ms, until_ms)
    total = f"{'' if is_exact else 'at most '}{format_duration(sum(lengths))}"
    is_cut = any(each.at_ms < edge < each.until_ms < math.inf for each in outages for edge in (since_ms, until_ms))
    if is_cut:
        return f"{format_count_with_noun(len(lengths), 'outage')}, with {total} in this period"
    return f"1 outage of {total}" if len(lengths) == 1 else f"{len(lengths):,} outages, {total} in all"


def _describe_restarts(events: Sequence[Event], since_ms: int, until_ms: int) -> Iterator[str]:
    stops = (each for each in events if each.kind is EventKind.STOP and since_ms <= each.end_ms <= until_ms)
    restarts = Counter(each.node or "" for each in stops)
    lost_histories = {each.node for each in events if each.code in (HISTORY_DAMAGED_CODE, NodeProblemCode.REJOINING)}
    for node, count in sorted(restarts.items(), key=lambda item: (-item[1], item[0])):
        times = "once" if count == 1 else format_count_with_noun(count, "time")
        yield f"{node} restarted at least {times}" if node in lost_histories else f"{node} restarted {times}"
