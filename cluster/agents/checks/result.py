"""Defines the result of a check, and the callback for its start."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from enum import Enum, auto

CheckStartCallback = Callable[[], Awaitable[None]] | None


class CheckStatus(Enum):
    """Says how a run of the project's setup command and check has ended."""

    PASSED = auto()
    FAILED = auto()
    PROGRAM_MISSING = auto()
    SETUP_FAILED = auto()
    SETUP_INCONCLUSIVE = auto()
    """The setup was killed, has timed out, or could not reach its registry."""
    SETUP_UNEXPLAINED = auto()
    """A package manager has exited with an error that names no known cause."""


@dataclass(frozen=True, slots=True)
class CheckResult:
    """Holds the result of running the setup command and the check on one commit.

    ``text`` says how a failed command ended, and includes its last lines. ``output`` is the hash (``sha256-…``) under
    which the complete output is stored, or is empty if no command ran. ``rewritten`` lists the tracked files that the
    commands have changed, if they passed. ``has_command_finished`` is False if the check itself was not started, timed
    out or was killed.
    """

    status: CheckStatus = CheckStatus.PASSED
    text: str = ""
    output: str = ""
    rewritten: tuple[str, ...] = ()
    has_command_finished: bool = True

    @property
    def passed(self) -> bool:
        """Return whether the setup command and the check succeeded.

        A command that the project has not configured counts as a success.
        """
        return self.status is CheckStatus.PASSED
