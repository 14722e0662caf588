"""These values record the target branch, its checks, and the warnings of mergers."""

from enum import StrEnum

import msgspec

from swoosh.state.base import StateValue
from swoosh.state.board.following import Following
from swoosh.state.board.runners import Runners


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
    """Records one run of the setup command and the check on a git tree, as CHECK_FINISHED has reported it."""

    number: int
    """The check's number in the project, from 1. Send that of a passed check as ``check`` in TASK_MERGED."""
    purpose: str
    """``batch`` (the target branch with submissions), ``target`` (that branch alone), ``commits`` (with commits that
    are not submissions) or ``diagnosis`` (a failing submission on an older commit of the target)."""
    tree: str
    """The full hash of the git tree that was checked, not of a commit."""
    rules: str
    """The first 16 hex digits of ``H("check", [setup, command])`` (docs/reference/hashes.md). The text of the commands
    is in the log entry."""
    outcome: str
    """``passed``, ``failed`` or ``setup_failed``."""
    tasks: int = 0
    """The number of submissions that were checked together."""
    ended_ms: int = 0
    """When the result was recorded, in ms since 1970."""
    duration_ms: int = 0
    """How long the run took, in milliseconds."""
    output: str = ""
    """The hash of the output (``sha256-`` and 64 hex digits), which stays on the machine that ran the check. If it is
    empty although the check passed, no check command was run."""
    machine: str = ""
    """An id of the machine that ran the check, or empty. A merger trusts only the failures on its own machine."""
    flaky: bool = False
    """True if it passed, and the previous check with the same tree, commands and machine had failed."""

    @property
    def passed(self) -> bool:
        """Return whether both the setup command and the check succeeded."""
        return self.outcome == CheckOutcome.PASSED


class RunningCheck(StateValue, frozen=True):
    """Describes the check that a merger has started most recently. The record is removed when any check ends."""

    purpose: str
    """``batch``, ``target``, ``commits`` or ``diagnosis``, as for a finished check."""
    tasks: tuple[str, ...]
    """The ids of the tasks whose submissions are being checked."""
    since_ms: int
    """The time of CHECK_STARTED, in ms since 1970."""
    until_ms: int
    """When the check times out, in ms since 1970. If the merger has died, the check counts as over from then on."""


class MergeWarning(StateValue, frozen=True):
    """Holds a merger's warning for people. A board has at most one for each pair of code and task."""

    code: str
    """The reason code, such as ``target_broken``; any word may occur. MERGE_WARNING_CLEARED names it as ``code``."""
    text: str
    """What has happened."""
    advice: str = ""
    """What a person should do, or empty."""
    detail: str = ""
    """The output of a check or another command, or empty."""
    task: str = ""
    """The id of the task that the warning is about. Empty if it is about the project."""
    commit: str = ""
    """A full commit hash that distinguishes separate occurrences of the same warning, or empty."""
    since_ms: int = 0
    """When this occurrence was first recorded, in ms since 1970."""

    @property
    def key(self) -> tuple[str, str]:
        """Return the warning's code and task. A board has at most one warning with each such key."""
        return self.code, self.task


class MergeQueue(StateValue, frozen=True):
    """Records the state of the target branch and its checks. The queue itself consists of the accepted tasks."""

    branch: str = ""
    """The name of the target branch. Empty until a merger has recorded it."""
    commit: str = ""
    """The full hash of the commit at which the branch should point, or empty until a merger has recorded it. Send it as
    ``previous`` in TARGET_MOVED, TARGET_RESET and TARGET_REBUILT."""
    checks: tuple[Check, ...] = ()
    """The latest 48 checks, newest last."""
    running: RunningCheck | None = None
    """The check of the latest CHECK_STARTED. Null once any check ends, or the commands change."""
    flaky: int = 0
    """The number of all flaky checks so far."""
    target_failure: str = ""
    """The end of the output if the target branch alone failed its last check, and otherwise empty. It is cleared when
    the branch moves or the commands change."""
    foreign: tuple[str, ...] = ()
    """The full hashes of the latest 16 commits on the branch that no merger has made."""
    discarded: tuple[str, ...] = ()
    """The full hashes of the latest 16 tips that a person has given up with TARGET_RESET."""
    resetting: bool = False
    """True after a reset or rebuild, until a merger confirms with TARGET_MOVED that it has moved the branch."""
    resets: int = 0
    """The number of resets and rebuilds. Send it as ``resets`` in TARGET_MOVED and TARGET_REBUILT."""
    warnings: tuple[MergeWarning, ...] | msgspec.UnsetType = msgspec.UNSET
    """Up to 24 warnings from MERGE_WARNING_RAISED, newest last. Missing if there are none. Since statechart 6."""
    following: Following | msgspec.UnsetType = msgspec.UNSET
    """How the target follows the user's branch, since statechart 6. While it is missing, its version is 0."""
    runners: Runners | msgspec.UnsetType = msgspec.UNSET
    """The machines that serve the project. Missing until RUNNERS_ENABLED. Since statechart 10."""
