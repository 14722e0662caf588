"""Spaces out the retries of commands whose result is unknown, since a merger looks for work every few seconds."""

from collections.abc import Hashable
from typing import NamedTuple

from cluster.git.errors import RepositoryError
from cluster.runtime.backoff import ExponentialBackoff
from cluster.runtime.clock import Clock

_FIRST_SECONDS = 4.0
_SECONDS_MAX = 600.0


class _Pause(NamedTuple):
    reason: str
    backoff: ExponentialBackoff
    until: float


class RetryBackoff:
    """Doubles the pause before each retry. A key identifies a command and the files on which it runs."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._pauses = dict[Hashable, _Pause]()

    def raise_while_paused(self, key: Hashable) -> None:
        """Raise a ``RepositoryError`` with the last reason, unless a retry is due."""
        if (pause := self._pauses.get(key)) and self._clock.monotonic() < pause.until:
            raise RepositoryError(pause.reason)

    def begin_pause(self, key: Hashable, reason: str) -> RepositoryError:
        """Begin the next pause, and return the error that delays the work."""
        now = self._clock.monotonic()
        previous = self._pauses.get(key)
        backoff = previous.backoff if previous else ExponentialBackoff(_FIRST_SECONDS, _SECONDS_MAX)
        self._pauses = {other: each for other, each in self._pauses.items() if now < each.until + _SECONDS_MAX}
        self._pauses[key] = _Pause(reason, backoff, now + backoff.advance_and_get_pause_seconds())
        return RepositoryError(reason)
