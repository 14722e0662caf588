"""Makes entries for ``BoardTask.handled``, where the log records which events of a forge have been handled."""

from __future__ import annotations

from swoosh.state import BoardTask, HandledEvents


def undated(task: BoardTask, event: str) -> dict[str, int]:
    """An event for which the forge gives no time. It gets that of the newest handled one."""
    handled = task.handled or HandledEvents()
    return {event: max([handled.before_ms, *handled.latest.values()])}
