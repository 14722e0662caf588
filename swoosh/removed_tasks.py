"""What stays of a finished task after the retention period: ids and hashes, and no text of people or agents.

A removed task keeps its place in ``Tasks.entries``. So its id stays taken, its number is not used again, and every rule
and every released client sees a finished task. regions/board/removal.py has the step.
"""

from __future__ import annotations

import re

from msgspec import UNSET

from swoosh.hashing import digest_hex
from swoosh.hlc import time_text
from swoosh.principal import WHOOSH_CALLER
from swoosh.state import BoardTask, Goal, PlanOrigin

TITLE = "(removed)"
"""For programs that show a task's title without looking at ``removed``."""
_REVERT = re.compile(r"revert:[a-z0-9-]+:[0-9a-f]{40,64}")
_SOURCE_DIGITS = 16
_OUTCOMES = {"MERGED": "merged", "DROPPED": "dropped"}


def remains(task: BoardTask) -> BoardTask:
    """A finished task as it is after its removal. One that a caller of WHOOSH's routes has completed is accepted.

    Its commits stay, since the user may not have taken its work yet, and a rebuilt target must carry that over. Its
    origin and source let a plan item or an issue find it. Who worked on it decides whether tasks that those agents
    have added count as a stranger's.
    """
    origin, may_be_strangers = task.origin, task.outside or task.added_by or task.part_of
    return BoardTask(
        title=TITLE,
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
        source=task.source if task.removed else _kept_source(task.source),
        origin=PlanOrigin(origin.file, origin.digest) if origin else UNSET,
        goal=Goal() if task.goal else UNSET,
        part_of=task.part_of,
        outside=task.outside,
        added_by=task.added_by,
        authors=(may_be_strangers and _agents_with_keys(task)) or UNSET,
    )


def _kept_source(source: str) -> str:
    """An address becomes a hash. The source of a revert has only an id and a commit."""
    if not source or _REVERT.fullmatch(source):
        return source
    return digest_hex("source", source.encode())[:_SOURCE_DIGITS]


def _agents_with_keys(task: BoardTask) -> dict[str, int]:
    """Those that have worked on the task or reviewed it. Only an agent with a key can add tasks."""
    agents = {task.owner, *(task.authors or ()), *(each.owner for each in task.attempts or ())}
    return {each: 0 for each in sorted(agents) if each and not each.startswith(WHOOSH_CALLER)}


def has_source(task: BoardTask, address: str) -> bool:
    """Whether a task, removed or not, comes from this address."""
    return task.source == (_kept_source(address) if task.removed else address)


def outcome(task: BoardTask) -> str:
    """How a finished task has ended: ``merged``, ``dropped`` or ``completed``."""
    return _OUTCOMES.get(task.state, "completed")


def removal_text(name: str, task: BoardTask) -> str:
    """What to tell somebody who asks for a removed task."""
    how = f"merged as {task.merged[:12]}" if task.state == "MERGED" else outcome(task)
    return f"task {name} was {how} on {time_text(task.since_ms)[:10]}, and removed after the retention period"


def refusal_text(name: str, task: BoardTask) -> str:
    """What to tell somebody who wants to change a removed task."""
    return f"{removal_text(name, task)}; for more work, add a task with another id"
