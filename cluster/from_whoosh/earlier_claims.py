"""Keeps the cluster from giving an agent a task that another agent has taken at WHOOSH.

An import copies a task as it is at that moment. WHOOSH may hand the task out afterwards: before the switch, or later
under the task's old id. The copy then stays open until the next import.
"""

from cluster.from_whoosh import legacy
from cluster.from_whoosh.legacy import DocumentReader, WhooshReadError
from cluster.from_whoosh.names import TaskIdTranslator
from cluster.node.node import Node
from cluster.runtime.clock import run_with_timeout
from swoosh.errors import Malformed

READ_TIMEOUT_SECONDS = 1.5
"""The claim must still reach WHOOSH afterwards, before it counts as stale (freshness.py)."""


async def find_claim_at_whoosh(
    node: Node, read: DocumentReader, ids: TaskIdTranslator, path: str, agent: str
) -> str | None:
    """Return why ``agent`` may not have the task to whose claim ``path`` leads, or None if WHOOSH has no objection.

    If WHOOSH does not respond, the cluster goes on without it. An import then names a task that was done twice.
    """

    async def read_task() -> legacy.WhooshListedTask | None:
        translated = await ids.translate_task_path(path)
        row = translated and await read(translated.partition("?")[0].removesuffix("/claim"))
        return legacy.parse_task_row(row) if row else None

    try:
        task = await run_with_timeout(node.clock, READ_TIMEOUT_SECONDS, read_task())
    except WhooshReadError, Malformed, TimeoutError:
        return None
    if task is None:
        return None
    state = task._replace(status=node.config.whoosh.status_meanings.get(task.status, task.status)).state
    if state == "DONE":
        return f"this task is already completed at WHOOSH, as {task.id}"
    if state == "CLAIMED" and task.agent != agent:
        return f"another agent has claimed this task at WHOOSH, as {task.id}"
    return None
