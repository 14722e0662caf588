"""Formats what a migration under faults has shown."""

from collections.abc import Iterator

from cluster.chaos.migration.story import PLANTED_DIFFERENCES, MigrationOutcome

VIOLATIONS_SHOWN_MAX = 10


def format_migration_summary(outcome: MigrationOutcome) -> Iterator[str]:
    """Yield the lines of the summary for a terminal."""
    violations = outcome.violations
    yield (
        f"Verdict:  violated, {len(violations):,} times."
        if violations
        else "Verdict:  held. No guarantee was violated."
    )
    for each in violations[:VIOLATIONS_SHOWN_MAX]:
        yield f"  {each.kind}: {each.text}"
    if len(violations) > VIOLATIONS_SHOWN_MAX:
        yield "  `--output json` lists them all."
    yield f"Checked:  {outcome.writes_at_whoosh:,} writes at WHOOSH, {outcome.duplicates:,} duplicates in SWOOSH"
    yield f"Compared: {outcome.compared:,} requests, {outcome.skipped:,} skipped after a fault"
    yield f"Planted:  {len(PLANTED_DIFFERENCES)} differences, {outcome.found_differences} found"
    yield f"Calls:    {outcome.calls:,}, of which {outcome.failed_calls / max(1, outcome.calls):.1%} failed"
    yield f"Elections without a fault: {outcome.elections_without_fault}"
