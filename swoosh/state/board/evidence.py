"""These values record the test runs of a submission, and the findings that follow from them."""

from enum import StrEnum

from swoosh.state.base import StateValue


class FindingKind(StrEnum):
    """Names the kinds of findings about a submission. docs/reference/findings.md explains each."""

    CHECK_WEAKENED = "check_weakened"
    """The work fails under the check's old settings, while its base passes. Only a person may approve it."""
    TESTS_SWITCHED_OFF = "tests_switched_off"
    """The check ran tests before these settings were changed, and no longer does. Only a person may approve it."""
    TESTS_REWRITTEN = "tests_rewritten"
    """The check leaves them alone on the base. Only a person may approve the work."""
    REPORT_MISSING = "report_missing"
    FAILURES_IGNORED = "failures_ignored"
    """The check exits with 0, although the test runner reports new failures."""
    OLD_TESTS_FAIL = "old_tests_fail"
    TESTS_LOST = "tests_lost"
    """They are deleted, renamed, skipped or marked as expected failures. A test that only moves does not count."""
    TESTS_REMOVED = "tests_removed"
    """This is read from the diff. If a test run shows which tests are gone, ``tests_lost`` replaces it."""
    ACCEPTANCE_FILES_CHANGED = "acceptance_files_changed"
    IGNORED_SOURCES = "ignored_sources"
    """They are deleted with the workspace. Only their names are kept, since they may hold secrets."""
    FILES_REWRITTEN = "files_rewritten"
    """The check has then run on other files than those of the commit, for example after a code generator."""
    ACCEPTANCE_CANNOT_START = "acceptance_cannot_start"
    """Only a person may approve the work, which is then merged without that command."""
    ACCEPTANCE_UNKNOWN = "acceptance_unknown"
    """The command timed out, was killed, or its setup failed."""
    OLD_TESTS_BROKEN = "old_tests_broken"
    """This is usual after a rename."""
    REPORT_UNREADABLE = "report_unreadable"
    NOT_COVERED = "not_covered"
    """The check still passes when these changed source files are made invalid."""
    TESTS_NOT_RUN = "tests_not_run"
    """They are in the package of files that are not covered, and the check still passes when they are made invalid."""
    CHECK_CHANGED = "check_changed"
    CHECK_MAYBE_CHANGED = "check_maybe_changed"
    """They may be settings or data. With their old versions, the check has failed or could not be run."""
    CHECK_UNKNOWN = "check_unknown"
    """The check timed out, could not be started, or fails on the base too. The merge queue decides."""
    TESTS_CHANGED = "tests_changed"
    CI_CHANGED = "ci_changed"
    UNVERIFIED = "unverified"
    """The agent's summary has lines that begin with ``UNVERIFIED:``."""
    MIGRATIONS = "migrations"
    """It adds, changes or deletes them. They are recognized by folders such as ``migrations`` or ``db/migrate``."""
    ACCEPTANCE_PROVES_NOTHING = "acceptance_proves_nothing"
    NEW_DEPENDENCIES = "new_dependencies"
    """A manifest names new packages. New versions do not count."""
    FLAKY = "flaky"
    UNTESTED = "untested"
    """Source files are changed in more than comments, and the work's tests also pass without that change."""
    DENIED_COMMANDS = "denied_commands"
    UNEXPECTED_FILES = "unexpected_files"
    """The task lists ``files``. Tests, documentation, manifests and settings do not count."""


class Finding(StateValue, frozen=True):
    """Describes a finding that a submission's reviewer should know about."""

    kind: str
    """A kind from docs/reference/findings.md, such as ``tests_lost``. Other words may occur."""
    subjects: tuple[str, ...] = ()
    """The first few tests, files or commands that the finding concerns."""
    more: int = 0
    """The number of further subjects, which are not listed."""


class RunKind(StrEnum):
    """Says which command ran on which files. "Old" means the base of the attempt, and "new" means its submission."""

    BASE = "base"
    """The check ran on the files from before the attempt."""
    SUBMISSION = "submission"
    """The check ran on the submitted files."""
    OLD_TESTS = "old_tests"
    """The tests from before the attempt ran on the submitted code."""
    NEW_TESTS = "new_tests"
    """The submitted tests ran on the code from before the attempt."""
    OLD_SETTINGS = "old_settings"
    """The submitted code and tests ran with the check's settings from before the attempt."""
    OLD_OTHER_FILES = "old_other_files"
    """The submitted code and tests ran with the old versions of files that may be either settings or data."""
    INVALID_SOURCES = "invalid_sources"
    """The check ran with the changed source files made invalid, once for each package. A failure proves nothing."""
    INVALID_TESTS = "invalid_tests"
    """The check ran with all tests made invalid, because its settings are changed and it reports no single tests."""
    ACCEPTANCE_BEFORE = "acceptance_before"
    """The task's acceptance command ran on the files from before the attempt."""
    ACCEPTANCE_AFTER = "acceptance_after"
    """The task's acceptance command ran on the submitted files."""


class RunOutcome(StrEnum):
    """Gives the result of one test run on a submission."""

    PASSED = "passed"
    """The command exited with 0."""
    FAILED = "failed"
    """The command exited with another code."""
    BUILD_FAILED = "build_failed"
    """The setup failed, or the tests could not be built or imported."""
    FLAKY = "flaky"
    """The test run failed, and then passed when it was repeated."""
    TIMED_OUT = "timed_out"
    """The test run was stopped at the time limit. That does not count as a failure."""
    UNKNOWN = "unknown"
    """The test run could not be started, or was killed."""
    CANNOT_START = "cannot_start"
    """The shell cannot start the acceptance command, with the same error before and after the work."""
    NOT_NEEDED = "not_needed"
    """The tests were not run, because their result follows from the submission's diff."""
    TOO_SLOW = "too_slow"
    """The run was left out because the check takes too long. ``--evidence full`` makes it anyway."""
    NOT_RUN = "not_run"
    """The run was not made for another reason."""


class EvidenceRun(StateValue, frozen=True):
    """Records one result of testing a submission. docs/reference/findings.md#test-runs explains the words."""

    kind: str
    """``base``, ``submission``, ``old_tests``, ``new_tests``, ``old_settings``, ``old_other_files``,
    ``invalid_sources``, ``invalid_tests``, ``acceptance_before`` or ``acceptance_after``. Other words may occur."""
    outcome: str
    """``passed``, ``failed``, ``build_failed``, ``flaky``, ``timed_out``, ``unknown``, ``cannot_start``,
    ``not_needed``, ``too_slow`` or ``not_run``. Other words may occur."""
    tests_passed: int | None = None
    """How many tests passed. Null if the test runner reported no individual tests."""
    starts: int = 0
    """How often the command ran for this submission. 0 if the result was already known."""
    duration_ms: int = 0
    """How long those runs took, in milliseconds. 0 if the result was already known."""
