"""Defines the structs that hold the results of comparing SWOOSH with WHOOSH.

The leader writes the results. The other members keep a copy, so that a new leader can continue the comparison.
"""

from collections.abc import Iterable, Sequence

import msgspec
from msgspec.structs import replace

from cluster.from_whoosh.fields import FieldDifference
from cluster.from_whoosh.parts import WHOOSH_PARTS, WhooshPartName

EXAMPLES_KEPT_MAX = 200
UNMAPPED_CAUSES_MAX = 100
GAP_VISIBLE_MS = 10_000
"""Is the time after a gap during which the comparison with WHOOSH is still reported as incomplete, so that a client
that polls only occasionally notices the gap.
"""


class ApiPartComparisonSummary(msgspec.Struct, frozen=True):
    """Summarizes the comparison of one part. Times are in milliseconds since 1970, and 0 means never.

    Attributes:
        compared: Counts the compared events.
        differences: Counts the differences.
        clean_since_ms: There has been no difference and no gap since this time.
        last_event_ms: The newest event arrived at this time.
        differed_ms: The newest difference was found at this time.
        incomplete: The comparison has a gap now, because copies are missing or WHOOSH could not be read.
    """

    compared: int = 0
    differences: int = 0
    clean_since_ms: int = 0
    last_event_ms: int = 0
    differed_ms: int = 0
    incomplete: bool = False


ComparisonSummary = dict[WhooshPartName, ApiPartComparisonSummary]


def build_empty_summary() -> ComparisonSummary:
    """Return the summary of a comparison that has not begun yet."""
    return dict.fromkeys(WHOOSH_PARTS, ApiPartComparisonSummary())


class UntranslatableRequestCount(msgspec.Struct, frozen=True):
    """Counts the mirrored WHOOSH requests that could not be translated into a transition for one reason.

    It also names the newest such request.
    """

    count: int
    request: str
    at_ms: int


class WhooshComparisonResults(msgspec.Struct, frozen=True):
    """Holds all results that a comparison report shows. Times are in milliseconds since 1970.

    Attributes:
        counts: Counts the differences by field and then by kind.
        examples: Holds the newest differences.
        unmapped: Maps each cause to the requests that cannot be compared.
        gap: Says why the comparison was last incomplete, and `gap_ms` says when.
        skipped: Counts the requests and mismatches that could not be judged, because a fault has lost a copy.
        first_event_ms: The first event arrived at this time.
    """

    summary: ComparisonSummary = msgspec.field(default_factory=build_empty_summary)
    counts: dict[str, dict[str, int]] = {}
    examples: tuple[FieldDifference, ...] = ()
    unmapped: dict[str, UntranslatableRequestCount] = {}
    gap: str = ""
    gap_ms: int = 0
    skipped: int = 0
    first_event_ms: int = 0

    def with_first_event_time(self, at_ms: int) -> WhooshComparisonResults:
        """Return these results with the time of the first event, if they have none yet."""
        return self if self.first_event_ms else replace(self, first_event_ms=at_ms)

    def with_skipped_counted(self, count: int = 1) -> WhooshComparisonResults:
        """Return a copy of these results that counts what a fault has kept from being judged."""
        return replace(self, skipped=self.skipped + count)

    def with_event_arrival_time(self, part: WhooshPartName, at_ms: int) -> WhooshComparisonResults:
        """Return a copy of these results with the time ``at_ms`` at which an event for ``part`` of WHOOSH's API
        arrived.
        """
        return self._replace_part_fields(part, last_event_ms=max(at_ms, self.summary[part].last_event_ms))

    def with_compared_events_counted(self, parts: Iterable[WhooshPartName]) -> WhooshComparisonResults:
        """Return a copy of these results in which more events count as compared.

        ``parts`` has one item for each event, which names the event's part of WHOOSH's API.
        """
        record = self
        for part in parts:
            record = record._replace_part_fields(part, compared=record.summary[part].compared + 1)
        return record

    def with_differences_added(self, found: Iterable[FieldDifference]) -> WhooshComparisonResults:
        """Return a copy of these results with the differences ``found`` between SWOOSH and WHOOSH added.

        They are counted, and kept as examples.
        """
        record = self
        for each in found:
            kinds = record.counts.get(each.field, {})
            part = record.summary[each.part]
            record = replace(
                record._replace_part_fields(
                    each.part,
                    differences=part.differences + 1,
                    differed_ms=max(each.at_ms, part.differed_ms),
                    clean_since_ms=max(each.at_ms, part.clean_since_ms),
                ),
                counts={**record.counts, each.field: {**kinds, each.kind: kinds.get(each.kind, 0) + 1}},
                examples=(*record.examples, each)[-EXAMPLES_KEPT_MAX:],
            )
        return record

    def with_untranslatable_request_added(self, request: str, at_ms: int, cause: str) -> WhooshComparisonResults:
        """Return a copy of these results that counts one more ``request`` which could not be translated into a
        transition. ``cause`` gives the reason.
        """
        if cause not in self.unmapped and len(self.unmapped) >= UNMAPPED_CAUSES_MAX:
            cause = "other causes"
        count = self.unmapped[cause].count + 1 if cause in self.unmapped else 1
        return replace(self, unmapped={**self.unmapped, cause: UntranslatableRequestCount(count, request, at_ms)})

    def with_comparison_gap_recorded(self, now_ms: int, why: str) -> WhooshComparisonResults:
        """Return a copy of these results with a gap in the comparison at ``now_ms``, for the reason ``why``.

        A gap means that some events were not compared. So the time without differences starts over for every part of
        WHOOSH's API.
        """
        parts = {name: replace(part, incomplete=True, clean_since_ms=0) for name, part in self.summary.items()}
        return replace(self, summary=parts, gap=why, gap_ms=now_ms)

    def with_completed_round_recorded(self, now_ms: int, awaited: Sequence[str] = ()) -> WhooshComparisonResults:
        """Return a copy of these results with a round of the comparison recorded as complete at ``now_ms``.

        A round is complete if it could read all of WHOOSH's data. After a gap, this restarts the time without
        differences. While a mismatch waits for the copies of the silent members ``awaited``, the comparison is
        incomplete, but that time goes on.
        """
        is_shown = now_ms - self.gap_ms < GAP_VISIBLE_MS
        parts = {
            name: replace(
                part,
                incomplete=bool(awaited) or (part.incomplete and is_shown),
                clean_since_ms=part.clean_since_ms or now_ms,
            )
            for name, part in self.summary.items()
        }
        waiting = f"a mismatch waits for the copies on {', '.join(awaited)}; start or remove that node"
        return replace(self, summary=parts, gap=waiting if awaited else self.gap)

    @property
    def compared_event_count(self) -> int:
        """Return the number of compared events in all parts."""
        return sum(part.compared for part in self.summary.values())

    def _replace_part_fields(self, name: WhooshPartName, **changes: int) -> WhooshComparisonResults:
        return replace(self, summary={**self.summary, name: replace(self.summary[name], **changes)})
