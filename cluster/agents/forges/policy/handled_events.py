"""Makes entries for ``BoardTask.handled``, where the log records which events of a forge have been handled."""

from __future__ import annotations

from swoosh.state import BoardTask, HandledEvents


def make_undated_event(task: BoardTask, event: str) -> dict[str, int]:
    """Return an entry for ``BoardTask.handled`` for an ``event`` that has no timestamp at the forge.

    The entry gets the time of the task's newest handled event.
    """
    handled = task.handled or HandledEvents()
    return {event: max([handled.before_ms, *handled.latest.values()])}
