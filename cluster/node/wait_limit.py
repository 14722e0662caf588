"""Limits how many callers may wait for the same thing on this node.

Each waiting caller costs a connection, a timer and a place in a list, and callers may wait for something that never
happens. When the limit is reached, further callers are refused at once; they can try another node or try again later.
"""


class TooManyWaitingCallers(Exception):
    """Signals that the limit of waiting callers is reached. Nothing was started for the refused caller."""


class WaitingCallerLimit:
    """Limits how many callers may wait at once.

    ``label`` names the callers in the refusal, as in "512 reads wait on this node already".
    """

    def __init__(self, limit: int, label: str) -> None:
        self._limit = limit
        self._label = label
        self._waiting = 0

    def __enter__(self) -> None:
        """Count the caller as waiting while the ``with`` block runs.

        Raise ``TooManyWaitingCallers`` if the limit of waiting callers is already reached.
        """
        if self._waiting >= self._limit:
            raise TooManyWaitingCallers(f"{self._limit} {self._label} wait on this node already")
        self._waiting += 1

    def __exit__(self, *_: object) -> None:
        self._waiting -= 1
