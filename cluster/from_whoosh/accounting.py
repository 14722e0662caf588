"""Accounts for every row that the source of a migration has listed: it was copied, was there already, or was left.

It also names the data that the copied rows lose.
"""

from collections.abc import AsyncIterator, Collection, Iterable, Iterator
from typing import NamedTuple

from cluster.from_whoosh import legacy
from cluster.from_whoosh.inventory import LeftRow, MigrationSystemData, RowKind
from cluster.from_whoosh.move import StepResults

NAMES_SHOWN_MAX = 10


class Omission(NamedTuple):
    """Describes data of WHOOSH's tasks or councils that an import does not copy, and says what to do about it."""

    problem: str
    advice: str


def find_task_omissions(whoosh: MigrationSystemData) -> Iterator[Omission]:
    """Yield what was not found in WHOOSH's tasks, which may hold it in fields with unknown names."""
    tasks = [task for project in whoosh.projects.values() for task in project.tasks]
    if names := [each.id for each in tasks if each.state == "DONE" and not (each.result or each.evidence)]:
        yield Omission(
            f"No result was found in the completed tasks {format_names(names)}",
            "if they have any, save every page of WHOOSH's GET /api/v1/tasks",
        )
    if names := [each.id for each in tasks if each.repository and not (each.address or each.issue_number.isdecimal())]:
        yield Omission(
            f"No issue was found in the tasks {format_names(names)}, so a webhook would add them again",
            "if they come from issues, remove the label bzzz-task there after the import",
        )


async def find_council_omissions(read: legacy.DocumentReader, whoosh: MigrationSystemData) -> AsyncIterator[Omission]:
    """Yield the members and artifacts that an import does not copy. ``whoosh`` must include the councils."""
    without_members = []
    with_artifacts = []
    for project in whoosh.projects.values():
        if project.is_for_repository:
            continue
        name = legacy.get_council_id(project.council)
        if not project.regions.council.claims and not project.is_forming:
            without_members.append(name)
        if any(each.get("kind") != "task" for each in await legacy.read_council_artifacts(read, project.council)):
            with_artifacts.append(name)
    if without_members:
        yield Omission(
            f"No members were found in the councils {format_names(without_members)}",
            "if they have any, let them finish at WHOOSH, or claim their roles again",
        )
    if with_artifacts:
        yield Omission(
            f"The artifacts of the councils {format_names(with_artifacts)} are not imported",
            "save WHOOSH's GET /api/v1/councils/{id}/artifacts for every council, also for a project's earlier ones",
        )


def describe_rows(system: str, source: MigrationSystemData, results: StepResults, *, dry_run: bool) -> Iterator[str]:
    """Yield a line with the counts of each list of the source ``system``, and one for each reason to leave rows."""
    for kind in (RowKind.PROJECTS, RowKind.TASKS, RowKind.AGENTS):
        if kind not in source.listed:
            yield f"{kind}: {system} has no route /api/v1/{kind}, so none were copied; check its URL"
            continue
        outcomes = {step.label: result for step, result in results.items() if step.kind is kind}
        failed = [LeftRow(kind, name, result) for name, result in outcomes.items() if not dry_run and result != "done"]
        left = [row for row in source.left if row.kind is kind] + failed
        listed = source.listed[kind]
        copied = len(outcomes) - len(failed)
        yield (
            f"{kind}: {system} lists {listed:,}; {copied:,} {'to copy' if dry_run else 'copied'}, "
            f"{listed - copied - len(left):,} already there, {len(left):,} left"
        )
        if kind is RowKind.TASKS and (updated := _count_updated_tasks(results, dry_run=dry_run)):
            yield f"  of those already there, {updated:,} {'would get' if dry_run else 'got'} a claim or its end"
        for reason, names in group_names_by_reason(left).items():
            yield f"  left {', '.join(names)}: {reason}"


def _count_updated_tasks(results: StepResults, *, dry_run: bool) -> int:
    added = {step.what for step in results if step.kind}
    done = (step for step, result in results.items() if dry_run or result == "done")
    return len({step.what for step in done if step.follows} - added)


def group_names_by_reason(rows: Iterable[LeftRow]) -> dict[str, list[str]]:
    """Return the names of the rows that were left for each reason."""
    names: dict[str, list[str]] = {}
    for row in rows:
        names.setdefault(row.reason, []).append(row.name)
    return names


def format_names(names: Collection[str]) -> str:
    """List the first of the names, and count the rest."""
    more = len(names) - NAMES_SHOWN_MAX
    return ", ".join(name[:120] for name in sorted(names)[:NAMES_SHOWN_MAX]) + (
        f" and {more:,} more" if more > 0 else ""
    )
