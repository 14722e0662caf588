"""Defines what remains of a finished task after the retention period: ids and hashes, but no text by people or agents.

A removed task keeps its place in ``Tasks.entries``. So its id stays taken, its number is not used again, and every rule
and every released client sees a finished task. regions/board/removal.py has the transition.
"""

from __future__ import annotations

import re

from msgspec import UNSET

from swoosh.hashing import compute_hex_digest
from swoosh.hlc import format_timestamp
from swoosh.principal import WHOOSH_CALLER_PREFIX
from swoosh.state import BoardTask, Goal, PlanOrigin

REMOVED_TASK_TITLE = "(removed)"
"""A removed task has this title, for programs that show the title without checking ``removed``."""
_REVERT_SOURCE_PATTERN = re.compile(r"revert:[a-z0-9-]+:[0-9a-f]{40,64}")
_SOURCE_HASH_DIGITS = 16
_OUTCOME_BY_STATE = {"MERGED": "merged", "DROPPED": "dropped"}


def build_removed_task(task: BoardTask) -> BoardTask:
    """Reduce a finished task to the fields that remain after its removal.

    A task that a caller of WHOOSH's routes has completed becomes accepted.

    Its commits stay, since the user may not have taken its work yet, and a rebuilt target must keep that work. Its
    origin and source stay so that a plan item or an issue can find it. Its authors stay because they decide whether
    tasks that those agents have added count as a stranger's.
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
        goal=Goal() if task.goal else UNSET,
        part_of=task.part_of,
        outside=task.outside,
        added_by=task.added_by,
        authors=(may_be_strangers and _collect_agents_with_keys(task)) or UNSET,
    )


def _hash_source(source: str) -> str:
    """Replace a source address with a short hash. Keep the source of a revert, which has only an id and a commit."""
    if not source or _REVERT_SOURCE_PATTERN.fullmatch(source):
        return source
    return compute_hex_digest("source", source.encode())[:_SOURCE_HASH_DIGITS]


def _collect_agents_with_keys(task: BoardTask) -> dict[str, int]:
    """Collect the agents with keys that have worked on the task or reviewed it. Only an agent with a key can add
    tasks.
    """
    agents = {task.owner, *(task.authors or ()), *(each.owner for each in task.attempts or ())}
    return {each: 0 for each in sorted(agents) if each and not each.startswith(WHOOSH_CALLER_PREFIX)}


def has_source(task: BoardTask, address: str) -> bool:
    """Return whether the task comes from this address, whether or not it has been removed."""
    return task.source == (_hash_source(address) if task.removed else address)


def outcome(task: BoardTask) -> str:
    """Return how a finished task ended: ``merged``, ``dropped`` or ``completed``."""
    return _OUTCOME_BY_STATE.get(task.state, "completed")


def describe_removed_task(name: str, task: BoardTask) -> str:
    """Build the message for someone who asks for a removed task."""
    how = f"merged as {task.merged[:12]}" if task.state == "MERGED" else outcome(task)
    return f"task {name} was {how} on {format_timestamp(task.since_ms)[:10]}, and removed after the retention period"


def describe_refused_change(name: str, task: BoardTask) -> str:
    """Build the message for someone who tries to change a removed task."""
    return f"{describe_removed_task(name, task)}; for more work, add a task with another id"
