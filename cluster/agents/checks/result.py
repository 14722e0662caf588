"""Defines the result of a check, and the callback for its start."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from enum import Enum, auto

OnStart = Callable[[], Awaitable[None]] | None


class CheckStatus(Enum):
    """How a check has ended."""

    PASSED = auto()
    FAILED = auto()
    PROGRAM_MISSING = auto()
    SETUP_FAILED = auto()


@dataclass(frozen=True, slots=True)
class CheckResult:
    """The result of setup and check on one commit.

    ``text`` says how a failed command ended, with its last lines. ``output`` is the hash of all that was printed,
    ``sha256-…``, under which that is kept; it is empty if nothing ran. ``rewritten`` are the tracked files that
    commands which passed have changed.
    """

    status: CheckStatus = CheckStatus.PASSED
    text: str = ""
    output: str = ""
    rewritten: tuple[str, ...] = ()

    @property
    def passed(self) -> bool:
        """Whether setup and check succeeded. One that the project does not have counts as a success."""
        return self.status is CheckStatus.PASSED
