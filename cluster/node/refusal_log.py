"""``RefusalLog``: records refused proposals for operators (`GET /rejections`), on this node only.

They are outside every hash. While the disk is stalled they are held in memory, and the oldest ones are dropped.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence

from cluster.runtime.clock import Clock
from swoosh.entry import Item, signers_of
from swoosh.outcome import Answer, Refused

HELD = 1_000


class RefusalLog:
    """The refusals that one node has recorded.

    Args:
        store: stores a refusal, the time in microseconds, and the signer.
        may_write: tells whether that is possible now.
    """

    def __init__(self, store: Callable[[Refused, int, str], None], clock: Clock, may_write: Callable[[], bool]) -> None:
        self._store, self._clock, self._may_write = store, clock, may_write
        self._held: deque[tuple[Refused, int, str]] = deque(maxlen=HELD)

    def add(self, refused: Refused, signer: str) -> None:
        """Record a refusal and who signed the proposal."""
        self._held.append((refused, self._clock.wall_us(), signer))
        self.write()

    def add_all(self, items: Sequence[Item], answers: Sequence[Answer]) -> None:
        """Record the refusals among the answers to these items."""
        if not any(isinstance(answer, Refused) for answer in answers):
            return
        signers = (signer for item in items for signer in signers_of(item))
        for signer, answer in zip(signers, answers, strict=True):
            if isinstance(answer, Refused):
                self.add(answer, signer)

    def write(self) -> None:
        """Write what is held, if that is possible now."""
        while self._held and self._may_write():
            self._store(*self._held.popleft())
