"""Accounts for every row that the source of a migration has listed: it was copied, was there already, or was left."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from cluster.from_whoosh.inventory import LeftRow, MigrationSystemData, RowKind
from cluster.from_whoosh.move import StepResults


def describe_rows(system: str, source: MigrationSystemData, results: StepResults, *, dry_run: bool) -> Iterator[str]:
    """Yield a line with the counts of each list of the source ``system``, and one for each reason to leave rows."""
    for kind in (RowKind.PROJECTS, RowKind.TASKS, RowKind.AGENTS):
        if kind not in source.listed:
            yield f"{kind}: {system} has no route /api/v1/{kind}, so none were copied; check its URL"
            continue
        outcomes = {step.label: result for step, result in results.items() if step.kind is kind}
        failed = [LeftRow(kind, name, result) for name, result in outcomes.items() if not dry_run and result != "done"]
        left = [row for row in source.left if row.kind is kind] + failed
        listed, copied = source.listed[kind], len(outcomes) - len(failed)
        yield (
            f"{kind}: {system} lists {listed:,}; {copied:,} {'to copy' if dry_run else 'copied'}, "
            f"{listed - copied - len(left):,} already there, {len(left):,} left"
        )
        for reason, names in group_names_by_reason(left).items():
            yield f"  left {', '.join(names)}: {reason}"


def group_names_by_reason(rows: Iterable[LeftRow]) -> dict[str, list[str]]:
    """Return the names of the rows that were left for each reason."""
    names: dict[str, list[str]] = {}
    for row in rows:
        names.setdefault(row.reason, []).append(row.name)
    return names
