"""These values record the target branch, its checks, and the warnings of mergers."""

from __future__ import annotations

from enum import StrEnum

import msgspec

from swoosh.state.base import Item
from swoosh.state.board.following import Following


class CheckPurpose(StrEnum):
    """What a check was run on."""

    BATCH = "batch"
    """The target with one or more submissions merged into it."""
    TARGET = "target"
    """The target by itself, to learn whether a failure is a submission's fault."""
    COMMITS = "commits"
    """The target with commits that are no submissions: the user's newest ones, or merged work that is restored."""
    DIAGNOSIS = "diagnosis"
    """A failing submission on an older target, to find the task together with which it fails."""


class CheckOutcome(StrEnum):
    """How a check ended. A project without a check passes it."""

    PASSED = "passed"
    FAILED = "failed"
    SETUP_FAILED = "setup_failed"


class Check(Item, frozen=True):
    """One run of the setup command and the check on a git tree. A project's checks are numbered from 1.

    ``purpose`` and ``outcome`` hold values of ``CheckPurpose`` and ``CheckOutcome``. ``rules`` is the
    ``TaskRules.check_hash`` of the commands; the log entry has their text. ``tasks`` counts the submissions that were
    checked together. ``output`` is the hash of what was printed, which stays on the machine that ran the check.
    A check that passed without ``output`` has run no check command.
    ``machine`` tells apart the places where checks run, since a merger believes only the failures of its own.
    ``flaky`` says that it passed on a tree on which the same machine's check before had failed.
    """

    number: int
    purpose: str
    tree: str
    rules: str
    outcome: str
    tasks: int = 0
    ended_ms: int = 0
    duration_ms: int = 0
    output: str = ""
    machine: str = ""
    flaky: bool = False

    @property
    def passed(self) -> bool:
        """Whether setup and check succeeded."""
        return self.outcome == CheckOutcome.PASSED


class RunningCheck(Item, frozen=True):
    """The check that was started last, until one ends. If its merger has died, it is over at ``until_ms``."""

    purpose: str
    tasks: tuple[str, ...]
    since_ms: int
    until_ms: int


class MergeWarning(Item, frozen=True):
    """Something that a merger wants people to know, about the project or about one ``task``.

    ``code`` is its reason code. ``text`` says what has happened, ``advice`` what to do, and ``detail`` has the output
    of a check. ``commit`` tells one occurrence from the next, and ``since_ms`` is when this one was first recorded.
    """

    code: str
    text: str
    advice: str = ""
    detail: str = ""
    task: str = ""
    commit: str = ""
    since_ms: int = 0

    @property
    def key(self) -> tuple[str, str]:
        """Its code and task. A board has at most one warning with each key."""
        return self.code, self.task


class MergeQueue(Item, frozen=True):
    """What the log knows of the target and its checks. The queue itself consists of the accepted tasks.

    ``commit`` is where the target ``branch`` belongs; both are empty until a merger has recorded them. ``checks`` are
    the latest ones, newest last, and ``flaky`` counts all flaky ones. ``target_failure`` is the end of the output if
    the target has failed its last check by itself. ``foreign`` are the latest commits that others have put on it.

    ``discarded`` are the latest tips that a person has given up by resetting the target. ``resets`` counts the resets,
    and ``resetting`` is true until a merger has confirmed that the branch has followed the last one.

    Statechart 6 adds the mergers' ``warnings``, newest last, and ``following``. A rebuild counts as a reset.
    """

    branch: str = ""
    commit: str = ""
    checks: tuple[Check, ...] = ()
    running: RunningCheck | None = None
    flaky: int = 0
    target_failure: str = ""
    foreign: tuple[str, ...] = ()
    discarded: tuple[str, ...] = ()
    resetting: bool = False
    resets: int = 0
    warnings: tuple[MergeWarning, ...] | msgspec.UnsetType = msgspec.UNSET
    following: Following | msgspec.UnsetType = msgspec.UNSET
