"""Defines an item that waits in the leader's proposal queue. Its caller gets outcomes exactly once."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from cluster.runtime.clock import TimerHandle
from swoosh.entry import Item
from swoosh.outcome import Answer, Code, build_not_admitted_response, build_unknown_outcome_response


@dataclass(slots=True, eq=False)
class QueuedItem:
    """Holds an item in the leader's proposal queue, and the callback for its outcomes.

    ``in_flight`` means that the item may still be applied, by its own log entry or by the entry of an earlier proposal
    with the same idempotency key.
    """

    item: Item
    caller: str
    size: int
    """Is the number of outcomes that the item needs, which is one per proposal or fact."""
    weight: int
    deadline: float
    dry_run: bool
    since: float
    ahead: int
    """Estimates how many items were ahead of this item when it was queued."""
    on_outcomes: Callable[[Sequence[Answer]], None]
    timer: TimerHandle | None = None
    in_flight: bool = False
    is_finished: bool = False
    is_prompt: bool = False

    def send_outcomes(self, outcomes: Sequence[Answer]) -> None:
        """Pass the outcomes to the callback, unless it was called already."""
        if self.is_finished:
            return
        self.is_finished = True
        if self.timer is not None:
            self.timer.cancel()
        self.on_outcomes(outcomes)

    def send_same_outcome(self, outcome: Answer) -> None:
        """Send the same outcome for every proposal or fact in the item."""
        self.send_outcomes((outcome,) * self.size)

    def send_timeout(self) -> None:
        """Finish an item whose deadline has passed: "unknown" if it is in flight, and otherwise "not admitted"."""
        if self.in_flight:
            self.send_same_outcome(
                build_unknown_outcome_response("the deadline passed while an entry with this key was on its way")
            )
        else:
            self.send_same_outcome(
                build_not_admitted_response(Code.OVERLOADED, "the deadline passed before the item could be appended")
            )


RankedItem = tuple[int, int, QueuedItem]
"""Holds an item's rank (ranks.py), the number of its arrival, and the item."""
