"""Records what nodes need to recognise a late copy of a request on WHOOSH's routes: times, and rejected results.

Statecharts before version 12 record none of it, so their log entries keep their results.
"""

from msgspec import UNSET, UnsetType

from swoosh import canonical, limits
from swoosh.catalog import Context
from swoosh.chart import LATE_REQUESTS_SINCE_VERSION
from swoosh.hashing import compute_hex_digest
from swoosh.principal import WHOOSH_CALLER_PREFIX
from swoosh.state import BoardTask, Task


def get_step_time(c: Context[object]) -> int | UnsetType:
    """Return the time to record for this step, in milliseconds, or UNSET if the statechart records none."""
    return c.now_ms if c.chart_version >= LATE_REQUESTS_SINCE_VERSION else UNSET


def append_rejected_result(c: Context[object], task: Task | BoardTask) -> tuple[str, ...] | UnsetType:
    """Return the task's rejected results with its present one, if that is from a caller of WHOOSH's routes."""
    is_from_caller = task.state == "DONE" and task.owner.startswith(WHOOSH_CALLER_PREFIX)
    if c.chart_version < LATE_REQUESTS_SINCE_VERSION or not is_from_caller:
        return task.rejected_results
    return (*(task.rejected_results or ()), hash_present_result(task))[-limits.REJECTIONS_KEPT :]


def is_rejected_result(task: Task | BoardTask, reference: str, text: str) -> bool:
    """Return whether a result with this commit or evidence, and with this text, was rejected."""
    return bool(task.rejected_results and _hash_result(reference, text) in task.rejected_results)


def may_replace_result(task: Task | BoardTask, principal: str, reference: str, text: str) -> bool:
    """Return whether an agent's new result may replace its unreviewed one, which only repeats a rejected result."""
    if not task.rejected_results or task.verdicts or (task.state, task.owner) != ("DONE", principal):
        return False
    return hash_present_result(task) in task.rejected_results and not is_rejected_result(task, reference, text)


def hash_present_result(task: Task | BoardTask) -> str:
    """Return the hash by which ``rejected_results`` would list the task's result."""
    if isinstance(task, BoardTask):
        return _hash_result(task.commit or task.evidence, task.note)
    return _hash_result(task.evidence, task.result or "")


def _hash_result(reference: str, text: str) -> str:
    return compute_hex_digest("result", canonical.encode([reference, text]))[:16]
