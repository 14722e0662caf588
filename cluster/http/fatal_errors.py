"""Stops the whole node if a request runs into a fatal error."""

from cluster.runtime import exits
from cluster.runtime.exits import ExitCode
from swoosh.errors import CorruptDataError


def exit_if_error_is_fatal(error: Exception, path: str) -> None:
    """End the process if ``error`` shows that the node's stored data is damaged or that no memory is left.

    Otherwise, return.

    A node must not vote based on damaged data. A leader without memory can only refuse requests, so another node must
    become the leader. ``path`` is the request's path with secrets redacted.
    """
    if isinstance(error, CorruptDataError):
        exits.exit_fatally(ExitCode.DAMAGED, str(error), path=path)
    if isinstance(error, MemoryError):
        exits.exit_on_unhandled_error("out of memory while answering a request", error, path=path)
