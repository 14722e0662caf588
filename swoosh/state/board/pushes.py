"""These values say why a submission has not reached the shared remote."""

from enum import StrEnum

import msgspec

from swoosh.state.base import StateValue


class PushCause(StrEnum):
    """Says why a submission was not pushed."""

    WITHHELD = "withheld"
    """The push was withheld because the submission seems to contain a secret, or changes a CI file."""
    REFUSED = "refused"
    """The shared remote refuses pushes from the worker's machine, whatever the submission contains."""


class Unpushed(StateValue, frozen=True):
    """Describes a submission that has not been pushed to the project's shared remote."""

    machine: str
    """The name of the worker's machine, which alone has the commit."""
    cause: str
    """``withheld`` (it seems to contain a secret, or changes a CI file) or ``refused`` (by the remote)."""
    reason: str
    """The scan's findings, or the remote's error message."""
    since_ms: int = 0
    """When the wait began, in ms since 1970. It begins anew when the push is allowed, or the cause changes."""
    allowed: bool = False
    """True if an operator has allowed the push with TASK_PUSH_ALLOWED. That does not approve the work."""
    allowed_by: str | msgspec.UnsetType = msgspec.UNSET
    """That operator's principal, since statechart 10. The permission counts only while they are an operator."""
