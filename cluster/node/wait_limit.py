"""Limits how many callers may wait for the same thing on this node.

Each waiting caller costs a connection, a timer and a place in a list, and callers may wait for something that never
happens. When the limit is reached, further callers are refused at once; they can try another node or try again later.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager


class TooManyWaiting(Exception):
    """The limit is reached. Nothing was started."""


class WaitLimit:
    """Lets a limited number of callers wait. ``what`` names them in the refusal: "512 reads wait on this node
    already"."""

    def __init__(self, most: int, what: str) -> None:
        self._most, self._what, self._taken = most, what, 0

    @contextmanager
    def taken(self) -> Iterator[None]:
        """Count the caller as waiting while the block runs.

        Raises:
            TooManyWaiting: the limit is reached.
        """
        if self._taken >= self._most:
            raise TooManyWaiting(f"{self._most} {self._what} wait on this node already")
        self._taken += 1
        try:
            yield
        finally:
            self._taken -= 1
