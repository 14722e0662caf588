"""Removes a council's finished tasks from the nodes after the retention period.

The region ``execution`` moves these tasks into the region ``results`` when their plan ends. Nothing refers to them
afterwards, so only their count remains after the removal, unlike with the tasks of a board.
"""

from collections.abc import Mapping
from typing import Annotated, Any

from msgspec import Meta
from msgspec.structs import replace

from swoosh import limits, retention
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.hlc import format_timestamp
from swoosh.inputs import Inputs, check_distinct


@inputs
class OldResults(Inputs, frozen=True):
    """Lists a council's finished tasks to remove."""

    tasks: Annotated[tuple[str, ...], Meta(min_length=1, max_length=limits.REMOVED_TASKS_MAX)]
    """Distinct keys of ``Results.Entries``: tasks whose ``SinceMs`` is at least the retention period ago."""
    archived: bool = False
    """Whether the archive has the tasks as they are now. It must be true if the retention policy has ``Archive``."""

    def __post_init__(self) -> None:
        check_distinct("tasks", self.tasks)


@guard
def results_expired(c: Context[OldResults]) -> Verdict:
    """Reads the current policy, the finished tasks and the time; refuses a task whose plan has not been over for the
    whole period, and tasks that are not archived although the policy wants that."""
    policy = retention.get_retention_policy(c.registry.cluster, c.regions)
    if not policy.period_ms:
        return refused(f"{c.project} keeps everything; an admin can set a period with `swoosh retention`")
    if policy.archive and not c.inputs.archived:
        return refused(f"the finished tasks of {c.project} must be archived before they are removed")
    for name in c.inputs.tasks:
        finished = c.regions.results.entries.get(name)
        if finished is None:
            return refused(f"the council has no finished task {name[: limits.NAME_CHARS_MAX]}")
        if finished.since_ms + policy.period_ms > c.now_ms:
            return refused(f"task {name} stays until {format_timestamp(finished.since_ms + policy.period_ms)}")
    return passed(f"{len(c.inputs.tasks)} tasks have been finished for {policy.period_ms} ms")


@effect
def remove_results(c: Context[OldResults]) -> Mapping[str, Any]:
    """Remove the named finished tasks of the council with their results, and add them to the count of removed tasks."""
    results = c.regions.results
    entries = results.entries
    for name in c.inputs.tasks:
        entries = entries.without_key(name)
    return {"results": replace(results, entries=entries, removed=results.removed + len(c.inputs.tasks))}
