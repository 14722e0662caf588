"""Records refused proposals for operators (`GET /rejections`), on this node only.

No hash covers these records. While the disk is stalled they are buffered in memory, and the oldest are dropped.
"""

from collections import deque
from collections.abc import Callable, Sequence

from cluster.runtime.clock import Clock
from cluster.storage.between_syncs import JobRunner
from swoosh.entry import Item, list_item_signers
from swoosh.outcome import Answer, Refused

BUFFERED_REFUSALS_MAX = 1_000


class RefusalLog:
    """Stores the refusals that this node has sent to callers, and buffers them in memory while the disk is stalled.

    ``store`` writes a refusal with its time in microseconds and its signer.
    """

    def __init__(self, store: Callable[[Refused, int, str], None], clock: Clock, between_syncs: JobRunner) -> None:
        self._store = store
        self._clock = clock
        self._between_syncs = between_syncs
        self._buffer: deque[tuple[Refused, int, str]] = deque(maxlen=BUFFERED_REFUSALS_MAX)

    def record_refusal(self, refused: Refused, signer: str) -> None:
        """Record the refusal of a proposal that ``signer`` has signed."""
        self._buffer.append((refused, self._clock.wall_us(), signer))
        if len(self._buffer) == 1:  # otherwise the job is waiting already
            self._between_syncs(self._write_buffered_refusals)

    def record_refusals(self, items: Sequence[Item], answers: Sequence[Answer]) -> None:
        """Record each refusal among ``answers``, which are the outcomes of ``items``."""
        if not any(isinstance(answer, Refused) for answer in answers):
            return
        signers = (signer for item in items for signer in list_item_signers(item))
        for signer, answer in zip(signers, answers, strict=True):
            if isinstance(answer, Refused):
                self.record_refusal(answer, signer)

    def _write_buffered_refusals(self) -> None:
        while self._buffer:
            self._store(*self._buffer.popleft())
