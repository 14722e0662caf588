"""These values record the test runs of a submission, and the findings that follow from them."""

from __future__ import annotations

from enum import StrEnum

from swoosh.state.base import StateValue


class FindingKind(StrEnum):
    """Names the kinds of findings about a submission. docs/reference/evidence.md explains each."""

    CHECK_WEAKENED = "check_weakened"
    REPORT_MISSING = "report_missing"
    FAILURES_IGNORED = "failures_ignored"
    OLD_TESTS_FAIL = "old_tests_fail"
    TESTS_LOST = "tests_lost"
    TESTS_REMOVED = "tests_removed"
    ACCEPTANCE_FILES_CHANGED = "acceptance_files_changed"
    IGNORED_SOURCES = "ignored_sources"
    FILES_REWRITTEN = "files_rewritten"
    ACCEPTANCE_CANNOT_START = "acceptance_cannot_start"
    ACCEPTANCE_UNKNOWN = "acceptance_unknown"
    OLD_TESTS_BROKEN = "old_tests_broken"
    REPORT_UNREADABLE = "report_unreadable"
    CHECK_CHANGED = "check_changed"
    CHECK_UNKNOWN = "check_unknown"
    TESTS_CHANGED = "tests_changed"
    CI_CHANGED = "ci_changed"
    UNVERIFIED = "unverified"
    ACCEPTANCE_PROVES_NOTHING = "acceptance_proves_nothing"
    NEW_DEPENDENCIES = "new_dependencies"
    FLAKY = "flaky"
    UNTESTED = "untested"
    DENIED_COMMANDS = "denied_commands"
    UNEXPECTED_FILES = "unexpected_files"


class Finding(StateValue, frozen=True):
    """Describes a finding that a submission's reviewer should know about. ``kind`` holds a value of ``FindingKind``.

    ``subjects`` lists the first few tests, files or commands that the finding concerns, and ``more`` is the number of
    further subjects.
    """

    kind: str
    subjects: tuple[str, ...] = ()
    more: int = 0


class RunKind(StrEnum):
    """Says which command ran on which files. "Old" means the base of the attempt, and "new" means its submission."""

    BASE = "base"
    SUBMISSION = "submission"
    OLD_TESTS = "old_tests"
    """The tests from before the attempt ran on the submitted code."""
    NEW_TESTS = "new_tests"
    """The submitted tests ran on the code from before the attempt."""
    OLD_SETTINGS = "old_settings"
    """The submitted code and tests ran with the check's settings from before the attempt."""
    ACCEPTANCE_BEFORE = "acceptance_before"
    ACCEPTANCE_AFTER = "acceptance_after"


class RunOutcome(StrEnum):
    """Gives the result of one test run on a submission."""

    PASSED = "passed"
    FAILED = "failed"
    BUILD_FAILED = "build_failed"
    """The setup failed, or the tests could not be built or imported."""
    FLAKY = "flaky"
    """The test run failed, and then passed when it was repeated."""
    TIMED_OUT = "timed_out"
    UNKNOWN = "unknown"
    """The test run could not be started, or was killed."""
    CANNOT_START = "cannot_start"
    """The shell cannot start the acceptance command, with the same error before and after the work."""
    NOT_NEEDED = "not_needed"
    """The tests were not run, because their result follows from the submission's diff."""
    TOO_SLOW = "too_slow"
    NOT_RUN = "not_run"


class EvidenceRun(StateValue, frozen=True):
    """Records one result of testing a submission.

    ``kind`` and ``outcome`` hold values of ``RunKind`` and ``RunOutcome``.

    ``tests_passed`` is None if the test runner reported no individual tests. ``starts`` says how often the command ran
    for this submission, and ``duration_ms`` how long that took. Both are 0 if the result was already known.
    """

    kind: str
    outcome: str
    tests_passed: int | None = None
    starts: int = 0
    duration_ms: int = 0
