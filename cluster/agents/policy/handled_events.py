"""Makes entries for ``BoardTask.handled``, where the log records which events of a forge have been handled."""

from swoosh.state import BoardTask, HandledEvents


def build_undated_event_entry(task: BoardTask, event: str) -> dict[str, int]:
    """Build an entry for ``BoardTask.handled``, which records that a forge event was handled.

    The ``event`` has no timestamp at the forge, so it gets the time of the task's newest handled event.
    """
    handled = task.handled or HandledEvents()
    return {event: max([handled.before_ms, *handled.latest.values()])}


def format_comment_claim_id(marker: str, number: int) -> str:
    """Return the id of the event that records the ``number``-th claim to post the comment with ``marker``."""
    return f"post-{marker.replace(' ', '-')}-{number}"
