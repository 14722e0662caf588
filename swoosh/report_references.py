"""Finds the references to reports in a project's state, which decide how long a report outlives its record.

A new field that holds a ``ReportReference`` must be read here, or retention would remove its report.
"""

from collections.abc import Iterable, Iterator

from swoosh.state import BoardTask, FinishedTask, ProjectRegions, Regions, ReportReference, Task, TaskLocation

_AnyTask = Task | BoardTask | FinishedTask


def collect_references(regions: Regions) -> set[ReportReference]:
    """Collect all references to reports in a project's state."""
    if not isinstance(regions, ProjectRegions):
        return set()
    tasks = (task for location in TaskLocation for _, task in location.get_tasks(regions).iter_matching(_has_report))
    return _collect_references_in(regions, tasks)


def list_dropped_reports(before: ProjectRegions, after: ProjectRegions, upto: int) -> list[int]:
    """List the sequence numbers up to ``upto`` of the reports to which ``before`` refers, and ``after`` does not.

    Only the changed tasks are read, unless one of them has lost such a reference. Another task may still have it.
    """
    old_tasks: list[_AnyTask | None] = []
    new_tasks: list[_AnyTask | None] = []
    for location in TaskLocation:
        earlier = location.get_tasks(before)
        for name, task in location.get_tasks(after).iter_changes_since(earlier):
            old_tasks.append(earlier.get(name))
            new_tasks.append(task)
    lost = {each for each in _collect_references_in(before, filter(None, old_tasks)) if each.seq <= upto}
    if lost:
        lost -= _collect_references_in(after, filter(None, new_tasks))
    if lost:
        lost -= collect_references(after)
    return sorted(each.seq for each in lost)


def _collect_references_in(regions: ProjectRegions, tasks: Iterable[_AnyTask]) -> set[ReportReference]:
    """Collect the references of these ``tasks``, and all those that are in no task."""
    execution = regions.execution
    holders = (regions.council.request, *execution.submissions, *(execution.member_submissions or ()))
    others = {each.report for each in holders if each and each.report}
    return others | {each for task in tasks for each in _iter_task_references(task)}


def _iter_task_references(task: _AnyTask) -> Iterator[ReportReference]:
    inner = task.task if isinstance(task, FinishedTask) else task
    references = (inner.result_report, inner.reason_report, *(each.report for each in inner.verdicts.values()))
    return (each for each in references if each)


def _has_report(task: _AnyTask) -> bool:
    return any(_iter_task_references(task))
