"""Decides which of several helper processes posts a comment at the forge.

All helpers wake up at the same step, and each finds the comment missing. A forge has no conditional write, so the
cluster's log decides: a helper first records a claim among the task's handled events, and only the first such step is
accepted. If the comment is still missing a while later, the helper that claimed it has probably died, and another
helper may claim it.
"""

from itertools import count

from cluster.agents.policy.handled_events import build_undated_event_entry, format_comment_claim_id
from cluster.runtime.clock import Clock
from swoosh.client import Accepted, Board
from swoosh.state import BoardTask, SteeringAction

COMMENT_CLAIM_SECONDS = 45.0
"""Sets how long a helper waits for another helper that has claimed a comment to post it.

The time is longer than a request to the forge may take.
"""
_CLAIM_BACKOFF_FACTOR = 4
"""Multiplies the time that a helper waits for another helper's claim on a comment.

The factor applies once for each of the helper's own earlier claims on that comment. Otherwise helpers would take turns
forever at a comment that the forge lets nobody post.
"""


class CommentClaims:
    """Claims the right to post comments at a forge, for one of several helper processes.

    ``by`` is the name under which the forge appears in the steps that record the claims.
    """

    def __init__(self, board: Board, by: str, clock: Clock) -> None:
        self._board = board
        self._by = by
        self._clock = clock
        self._own: set[tuple[str, str]] = set()
        self._seen_at: dict[tuple[str, str], float] = {}
        """When another helper's claim was first seen while its comment was missing, by task and event."""

    async def try_claim_comment(self, name: str, task: BoardTask, comment: str) -> bool:
        """Try to claim the right to post a task's missing ``comment``, which is identified by its marker.

        Return whether this helper may post the comment now.
        """
        handled = task.handled.latest if task.handled else {}
        number = next(each for each in count(1) if format_comment_claim_id(comment, each) not in handled)
        if number > 1:
            now = self._clock.monotonic()
            last = (name, format_comment_claim_id(comment, number - 1))
            if last in self._own:
                return True
            own = sum((name, format_comment_claim_id(comment, each)) in self._own for each in range(1, number))
            if now < self._seen_at.setdefault(last, now) + COMMENT_CLAIM_SECONDS * _CLAIM_BACKOFF_FACTOR**own:
                return False
            del self._seen_at[last]
        events = build_undated_event_entry(task, format_comment_claim_id(comment, number))
        outcome = await self._board.steer(name, SteeringAction.NOTHING.value, "", by=self._by, events=events)
        if isinstance(outcome, Accepted):
            self._own.add((name, format_comment_claim_id(comment, number)))
        return isinstance(outcome, Accepted)
