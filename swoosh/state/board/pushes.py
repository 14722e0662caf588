"""These values say why a submission has not reached the shared remote."""

from __future__ import annotations

from enum import StrEnum

from swoosh.state.base import StateValue


class PushCause(StrEnum):
    """Says why a submission was not pushed."""

    WITHHELD = "withheld"
    """It seems to contain a secret, or changes a protected CI file."""
    REFUSED = "refused"
    """The remote does not let its machine push there, whatever the work is."""


class Unpushed(StateValue, frozen=True):
    """Describes a submission that exists only on its ``machine``, in a project whose machines share a remote.

    ``cause`` is a value of ``PushCause``, and ``reason`` has the findings or the remote's error message. An operator
    may have ``allowed`` the push. The submission has been unpushed since ``since_ms``.
    """

    machine: str
    cause: str
    reason: str
    since_ms: int = 0
    allowed: bool = False
