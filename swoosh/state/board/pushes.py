"""These values say why a submission has not reached the shared remote."""

from __future__ import annotations

from enum import StrEnum

from swoosh.state.base import Item


class PushCause(StrEnum):
    """Why a submission was not pushed."""

    WITHHELD = "withheld"
    """It seems to contain a secret, or changes a protected CI file."""
    REFUSED = "refused"
    """The remote does not let its machine push there, whatever the work is."""


class Unpushed(Item, frozen=True):
    """A submission that only its ``machine`` has, in a project whose machines share a remote.

    ``cause`` is a value of ``PushCause``, and ``reason`` has the findings or the remote's words. An operator may have
    ``allowed`` the push. It has been like this since ``since_ms``.
    """

    machine: str
    cause: str
    reason: str
    since_ms: int = 0
    allowed: bool = False
