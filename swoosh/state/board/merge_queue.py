"""These values record the target branch, its checks, and the warnings of mergers."""

from __future__ import annotations

from enum import StrEnum

import msgspec

from swoosh.state.base import StateValue
from swoosh.state.board.following import Following


class CheckPurpose(StrEnum):
    """Says which combination of target and submissions a check was run on."""

    BATCH = "batch"
    """The check ran on the target branch with one or more submissions merged into it."""
    TARGET = "target"
    """The check ran on the target branch alone, to learn whether a submission is the cause of a failure."""
    COMMITS = "commits"
    """The check ran on the target branch with commits that are not submissions: the user's newest commits, or
    merged work that is being restored.
    """
    DIAGNOSIS = "diagnosis"
    """The check ran on a failing submission together with an older commit of the target branch, to find the merged
    task that makes the submission fail.
    """


class CheckOutcome(StrEnum):
    """Says how a merger's check ended. In a project without a check command, the outcome is always PASSED."""

    PASSED = "passed"
    FAILED = "failed"
    SETUP_FAILED = "setup_failed"


class Check(StateValue, frozen=True):
    """Records one run of the setup command and the check on a git tree. A project's checks are numbered from 1.

    ``purpose`` and ``outcome`` hold values of ``CheckPurpose`` and ``CheckOutcome``. ``rules`` is the
    ``TaskRules.check_hash`` of the commands, whose text is in the log entry. ``tasks`` counts the submissions that were
    checked together. ``output`` is the hash of the output, which stays on the machine that ran the check. A check that
    passed without ``output`` has run no check command.

    ``machine`` identifies where the check ran, since a merger trusts only the failures on its own machine. ``flaky``
    means that it passed on a tree on which the same machine's previous check had failed.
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
        """Return whether both the setup command and the check succeeded."""
        return self.outcome == CheckOutcome.PASSED


class RunningCheck(StateValue, frozen=True):
    """Describes the check that a merger has started most recently. The record is removed when any check ends.

    If the merger has died, the check counts as over at ``until_ms``.
    """

    purpose: str
    tasks: tuple[str, ...]
    since_ms: int
    until_ms: int


class MergeWarning(StateValue, frozen=True):
    """Holds a merger's warning for people, about the project or about one ``task``.

    ``code`` is the reason code. ``text`` says what happened, ``advice`` says what to do, and ``detail`` has the output
    of a check. ``commit`` distinguishes separate occurrences of the same warning, and ``since_ms`` is when this
    occurrence was first recorded.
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
        """Return the warning's code and task. A board has at most one warning with each such key."""
        return self.code, self.task


class MergeQueue(StateValue, frozen=True):
    """Records the state of the target branch and its checks. The queue itself consists of the accepted tasks.

    ``commit`` is where the target ``branch`` should point, and both are empty until a merger has recorded them.
    ``checks`` are the latest checks, newest last, and ``flaky`` counts all flaky checks. ``target_failure`` is the end
    of the output if the target branch alone failed its last check. ``foreign`` are the latest commits on the branch
    that no merger has made. ``discarded`` are the latest tips that a person has given up by resetting the branch.
    ``resets`` counts the resets, and ``resetting`` is true until a merger has confirmed that it has moved the branch
    after the last reset.

    Statechart 6 adds the mergers' ``warnings``, newest last, and ``following``. A rebuild of the target branch counts
    as a reset.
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
