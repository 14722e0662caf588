"""These values say why a submission has not reached the shared remote."""

from __future__ import annotations

from enum import StrEnum

from swoosh.state.base import StateValue


class PushCause(StrEnum):
    """Says why a submission was not pushed."""

    WITHHELD = "withheld"
    """The push was withheld because the submission seems to contain a secret, or changes a protected CI file."""
    REFUSED = "refused"
    """The shared remote refuses pushes from the worker's machine, whatever the submission contains."""


class Unpushed(StateValue, frozen=True):
    """Describes a submission that exists only on the worker's ``machine``, because it has not been pushed to the
    project's shared remote.

    ``cause`` is a value of ``PushCause``, and ``reason`` has the scan's findings or the remote's error message.
    ``allowed`` is true if an operator has allowed the push. The submission has been waiting since ``since_ms``.
    """

    machine: str
    cause: str
    reason: str
    since_ms: int = 0
    allowed: bool = False
