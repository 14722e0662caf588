"""Exponential backoff between attempts."""

from __future__ import annotations


class Backoff:
    """Pauses that double with each failure, from ``first`` to ``longest`` seconds, until something succeeds."""

    def __init__(self, first: float, longest: float) -> None:
        self._first, self._longest, self._next = first, longest, first

    def failed(self) -> float:
        """The pause after this failure."""
        pause, self._next = self._next, min(2 * self._next, self._longest)
        return pause

    def succeeded(self) -> None:
        """Begin with the first pause again."""
        self._next = self._first
