"""Defines what remains of a finished task after the retention period: ids and hashes, but no text by people or agents.

A removed task keeps its place in ``Tasks.entries``. So its id stays taken, its number is not used again, and every rule
and every released client sees a finished task. regions/board/removal.py has the transition.
"""

import re

from msgspec import UNSET

from swoosh.hashing import compute_hex_digest
from swoosh.hlc import format_timestamp
from swoosh.principal import WHOOSH_CALLER_PREFIX
from swoosh.state import BoardTask, Goal, IssueVersion, PlanOrigin

REMOVED_TASK_TITLE = "(removed)"
"""Holds the title of every task that was removed after the retention period, for programs that show a title without
checking ``removed``.
"""
_REVERT_SOURCE_PATTERN = re.compile(r"revert:[a-z0-9-]+:[0-9a-f]{40,64}")
_SOURCE_HASH_DIGITS = 16
_OUTCOME_BY_STATE = {"MERGED": "merged", "DROPPED": "dropped"}


def strip_task_after_retention(task: BoardTask) -> BoardTask:
    """Return a copy of the finished ``task`` with only the fields that remain after the retention period.

    A task that a caller of WHOOSH's routes has completed becomes ACCEPTED.

    The task's commits stay, because the user may not have taken its work yet, and a rebuilt target branch must keep
    that work. Its origin, its source and its issue's key stay, so that a plan item or an issue can find the task. Its
    authors stay if a stranger may have written the task, because any tasks that those agents have added are then
    treated as a stranger's too.
    """
    origin, may_be_strangers = task.origin, task.outside or task.added_by or task.part_of
    return BoardTask(
        title=REMOVED_TASK_TITLE,
        removed=True,
        number=task.number,
        state="ACCEPTED" if task.state == "DONE" else task.state,
        since_ms=task.since_ms,
        after=task.after,
        commit=task.commit,
        base=task.base,
        merged=task.merged,
        carried_from=task.carried_from,
        taken=task.taken,
        source=task.source if task.removed else _hash_source(task.source),
        origin=PlanOrigin(origin.file, origin.digest) if origin else UNSET,
        ingested=IssueVersion(task.ingested.key, task.ingested.repository) if task.ingested else UNSET,
        goal=Goal() if task.goal else UNSET,
        part_of=task.part_of,
        outside=task.outside,
        added_by=task.added_by,
        authors=(may_be_strangers and _collect_agents_with_keys(task)) or UNSET,
    )


def _hash_source(source: str) -> str:
    """Return a short hash that replaces a removed task's ``source`` address.

    Return the source of a revert task unchanged, because it contains only a task id and a commit.
    """
    if not source or _REVERT_SOURCE_PATTERN.fullmatch(source):
        return source
    return compute_hex_digest("source", source.encode())[:_SOURCE_HASH_DIGITS]


def _collect_agents_with_keys(task: BoardTask) -> dict[str, int]:
    """Collect the agents that have worked on ``task`` or reviewed it, and that have a key of their own.

    The result has the same form as the task's field ``authors``. WHOOSH's callers have no key, and are left out because
    only an agent with a key can add tasks.
    """
    agents = {task.owner, *(task.authors or ()), *(each.owner for each in task.attempts or ())}
    return {each: 0 for each in sorted(agents) if each and not each.startswith(WHOOSH_CALLER_PREFIX)}


def is_task_from_source(task: BoardTask, address: str) -> bool:
    """Return whether ``task`` comes from the source ``address``.

    This also works for a removed task, which keeps only a hash of its source.
    """
    return task.source == (_hash_source(address) if task.removed else address)


def list_source_spellings(address: str) -> tuple[str, str]:
    """Return the ``source`` of a task from ``address``, before and after the task's removal."""
    return address, _hash_source(address)


def outcome(task: BoardTask) -> str:
    """Return how a finished task ended: ``merged``, ``dropped`` or ``completed``."""
    return _OUTCOME_BY_STATE.get(task.state, "completed")


def describe_removed_task(name: str, task: BoardTask) -> str:
    """Build the message for someone who asks for a removed task."""
    how = f"merged as {task.merged[:12]}" if task.state == "MERGED" else outcome(task)
    return f"task {name} was {how} on {format_timestamp(task.since_ms)[:10]}, and removed after the retention period"


def describe_removed_task_refusal(name: str, task: BoardTask) -> str:
    """Build the message for someone who tries to change a removed task."""
    return f"{describe_removed_task(name, task)}; for more work, add a task with another id"
