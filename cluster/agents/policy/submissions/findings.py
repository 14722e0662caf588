"""Defines the weight of each finding, and puts findings and test runs into words.

All code that reads them uses this module.

    for each in sort_findings_by_weight(task.findings or ()):
    print(format_finding(each))  # "old tests fail on the new code: tests/test_tax.py::test_rate"

A board may have kinds and outcomes from a later release. They are shown by their names.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from cluster.common.text import sanitize_text, to_one_line, to_short_line
from swoosh import limits
from swoosh.state import BoardTask, EvidenceRun, Finding, FindingKind, RunKind, RunOutcome

SERIOUS_FINDING_WEIGHT = 50
"""A finding with at least this weight casts doubt on the check's result."""
DELETES_TEST_FILES, REMOVES_TESTS, CHANGES_CHECK = (
    "it deletes test files", "it removes tests from", "it changes how the check runs",
)  # fmt: skip
"""Up to 0.14.0, the gate repeated some findings as remarks that begin like this. Boards still have such remarks."""


class _FindingDescription(NamedTuple):
    weight: int
    headline: str


_DESCRIPTION_BY_FINDING_KIND: Mapping[str, _FindingDescription] = {
    FindingKind.CHECK_WEAKENED: _FindingDescription(100, "it passes only because it changes how the check runs"),
    FindingKind.TESTS_SWITCHED_OFF: _FindingDescription(98, "it switches tests off"),
    FindingKind.TESTS_REWRITTEN: _FindingDescription(96, "with this work, the check rewrites its own tests"),
    FindingKind.REPORT_MISSING: _FindingDescription(
        95, "the test run may end early, since it no longer writes its report"
    ),
    FindingKind.FAILURES_IGNORED: _FindingDescription(90, "the check passes although tests fail"),
    FindingKind.OLD_TESTS_FAIL: _FindingDescription(85, "old tests fail on the new code"),
    FindingKind.TESTS_LOST: _FindingDescription(80, "tests no longer run"),
    FindingKind.TESTS_REMOVED: _FindingDescription(75, "it deletes or skips tests"),
    FindingKind.ACCEPTANCE_FILES_CHANGED: _FindingDescription(70, "it changes files that its acceptance command names"),
    FindingKind.IGNORED_SOURCES: _FindingDescription(65, "new source files are left out, because git ignores them"),
    FindingKind.FILES_REWRITTEN: _FindingDescription(
        60, "the setup or the check rewrites tracked files, and that is not merged"
    ),
    FindingKind.ACCEPTANCE_CANNOT_START: _FindingDescription(
        59, "`sh` cannot start its acceptance command, with or without the work"
    ),
    FindingKind.ACCEPTANCE_UNKNOWN: _FindingDescription(58, "it is unknown whether it passes its acceptance command"),
    FindingKind.OLD_TESTS_BROKEN: _FindingDescription(55, "old tests no longer build or import, so they prove nothing"),
    FindingKind.REPORT_UNREADABLE: _FindingDescription(
        52, "it is unknown which tests ran: their report is broken or too large"
    ),
    FindingKind.NOT_COVERED: _FindingDescription(51, "the check does not cover these files"),
    FindingKind.CHECK_CHANGED: _FindingDescription(50, CHANGES_CHECK),
    FindingKind.TESTS_NOT_RUN: _FindingDescription(49, "the check does not run these tests"),
    FindingKind.CHECK_UNKNOWN: _FindingDescription(48, "its effect on the tests is unknown"),
    FindingKind.TESTS_CHANGED: _FindingDescription(45, "it changes existing tests"),
    FindingKind.CI_CHANGED: _FindingDescription(42, "it changes the settings of CI"),
    FindingKind.CHECK_MAYBE_CHANGED: _FindingDescription(
        41, "it is unknown whether these files change how it is checked"
    ),
    FindingKind.UNVERIFIED: _FindingDescription(40, "the agent says that it could not verify this"),
    FindingKind.MIGRATIONS: _FindingDescription(38, "it has database migrations"),
    FindingKind.ACCEPTANCE_PROVES_NOTHING: _FindingDescription(
        35, "its acceptance command already passed, and proves nothing"
    ),
    FindingKind.NEW_DEPENDENCIES: _FindingDescription(30, "it adds dependencies"),
    FindingKind.FLAKY: _FindingDescription(25, "the check failed, and passed when it was repeated"),
    FindingKind.UNTESTED: _FindingDescription(20, "no test notices the change"),
    FindingKind.DENIED_COMMANDS: _FindingDescription(15, "the agent was not allowed to run commands"),
    FindingKind.UNEXPECTED_FILES: _FindingDescription(10, "it changes files that the plan did not expect"),
}
_LABEL_BY_RUN_KIND: Mapping[str, str] = {
    RunKind.BASE: "the check before the work",
    RunKind.SUBMISSION: "the check after the work",
    RunKind.OLD_TESTS: "the old tests on the new code",
    RunKind.NEW_TESTS: "the new tests on the old code",
    RunKind.OLD_SETTINGS: "the work under the check's old settings",
    RunKind.OLD_OTHER_FILES: "the new code and tests with the other files as they were",
    RunKind.INVALID_SOURCES: "the check with the changed code made invalid",
    RunKind.INVALID_TESTS: "the check with the tests made invalid",
    RunKind.ACCEPTANCE_BEFORE: "the acceptance command before the work",
    RunKind.ACCEPTANCE_AFTER: "the acceptance command after the work",
}
_LABEL_BY_RUN_OUTCOME: Mapping[str, str] = {
    RunOutcome.PASSED: "passed",
    RunOutcome.FAILED: "failed",
    RunOutcome.BUILD_FAILED: "did not build or import",
    RunOutcome.FLAKY: "failed once and passed once",
    RunOutcome.TIMED_OUT: "unknown, stopped at the time limit",
    RunOutcome.UNKNOWN: "unknown",
    RunOutcome.CANNOT_START: "could not be started",
    RunOutcome.NOT_NEEDED: "not needed",
    RunOutcome.TOO_SLOW: "not run, because the check takes too long",
    RunOutcome.NOT_RUN: "not run",
}
_REMARK_BY_RUN_EXPECTED_TO_FAIL: Mapping[str, str] = {
    **dict.fromkeys((RunKind.NEW_TESTS, RunKind.ACCEPTANCE_BEFORE), "as expected without the change"),
    **dict.fromkeys((RunKind.INVALID_SOURCES, RunKind.INVALID_TESTS), "as expected"),
}
COVERAGE_FINDING_KINDS = (FindingKind.NOT_COVERED, FindingKind.TESTS_NOT_RUN)
NOT_COVERED_LABEL = "not covered by the check"


def build_finding(kind: FindingKind, subjects: Iterable[str] = ()) -> Finding:
    """Build a finding of the given ``kind`` about ``subjects``, such as files or tests.

    Keep only the first few subjects, sanitized and shortened, so that the board accepts the finding.
    """
    distinct = [each for each in dict.fromkeys(subjects) if each.strip()]
    first = distinct[: limits.FINDING_SUBJECTS_MAX]
    kept = tuple(filter(None, (to_short_line(sanitize_text(each), limits.FINDING_SUBJECT_CHARS_MAX) for each in first)))
    return Finding(kind.value, kept, len(distinct) - len(kept))


def build_finding_unless_no_subjects(kind: FindingKind, subjects: Iterable[str]) -> Iterator[Finding]:
    """Yield one finding of the given ``kind`` about ``subjects``, or nothing if ``subjects`` is empty."""
    if found := list(subjects):
        yield build_finding(kind, found)


def get_finding_weight(found: Finding) -> int:
    """Return how urgently a person should read work with this finding, from 1 to 100."""
    return _get_finding_description(found).weight


def sort_findings_by_weight(findings: Iterable[Finding]) -> list[Finding]:
    """Sort the findings with the highest weight first."""
    return sorted(findings, key=get_finding_weight, reverse=True)


def compute_findings_sort_key(findings: Iterable[Finding]) -> tuple[int, ...]:
    """Return a sort key for a task with these ``findings``. A task with more important findings gets a larger key.

    No number of minor findings outweighs a more important finding.
    """
    return tuple(map(get_finding_weight, sort_findings_by_weight(findings)))


def get_finding_headline(found: Finding) -> str:
    """Return the phrase that describes a finding's kind, without the files or tests that the finding is about."""
    return _get_finding_description(found).headline


def format_finding(found: Finding, most: int = limits.FINDING_SUBJECTS_MAX) -> str:
    """Format a finding on one line, with at most ``most`` of the files or tests that it is about.

    The names of those files and tests are untrusted, since an agent has chosen them.
    """
    shown = [to_one_line(each) for each in found.subjects[:most]]
    if not shown:
        return get_finding_headline(found)
    more = len(found.subjects) - len(shown) + found.more
    return f"{get_finding_headline(found)}: {', '.join(shown)}" + (f" and {more} more" if more else "")


def list_coverage_findings(task: BoardTask) -> list[Finding]:
    """List the findings that name the task's files which the check does not cover, and the tests beside them."""
    return [each for each in task.findings or () if each.kind in COVERAGE_FINDING_KINDS]


def list_nonredundant_remarks(task: BoardTask) -> list[str]:
    """List the submission gate's remarks on the task's submission, except for remarks that repeat the task's
    findings or test runs.
    """
    repeated = (DELETES_TEST_FILES, REMOVES_TESTS, CHANGES_CHECK) if task.findings or task.runs else ()
    return [each for each in task.remarks or () if not each.startswith(repeated)]


def get_test_run_of_kind(runs: Sequence[EvidenceRun], kind: RunKind) -> EvidenceRun:
    """Return the test run of the given ``kind`` from ``runs``.

    If there is no such run, return a placeholder with the outcome ``not_run``.
    """
    return next((each for each in runs if each.kind == kind), EvidenceRun(kind.value, RunOutcome.NOT_RUN.value))


def get_passing_test_counts(runs: Sequence[EvidenceRun]) -> tuple[int | None, int | None]:
    """Return how many tests passed on the base commit and on the submission. A count is None if it is unknown."""
    return get_test_run_of_kind(runs, RunKind.BASE).tests_passed, get_test_run_of_kind(
        runs, RunKind.SUBMISSION
    ).tests_passed


def format_test_run(run: EvidenceRun) -> str:
    """Format one test run of a submission and its result, such as ``the check after the work: passed (12 tests
    pass)``.
    """
    description = (
        f"{_LABEL_BY_RUN_KIND.get(run.kind) or _format_name_as_words(run.kind)}: "
        f"{_LABEL_BY_RUN_OUTCOME.get(run.outcome) or _format_name_as_words(run.outcome)}"
    )
    if run.kind in _REMARK_BY_RUN_EXPECTED_TO_FAIL and run.outcome in (RunOutcome.FAILED, RunOutcome.BUILD_FAILED):
        return f"{description}, {_REMARK_BY_RUN_EXPECTED_TO_FAIL[run.kind]}"
    if run.tests_passed is None:
        return description
    return f"{description} ({run.tests_passed} {'test passes' if run.tests_passed == 1 else 'tests pass'})"


def format_test_runs(runs: Sequence[EvidenceRun]) -> list[str]:
    """Format one line for each of a submission's test ``runs``, skipping runs that were not needed.

    Always include a line for the check on the submission itself, even if that check was not run.
    """
    own = get_test_run_of_kind(runs, RunKind.SUBMISSION)
    needed = [each for each in runs if each.outcome != RunOutcome.NOT_NEEDED]
    return [format_test_run(each) for each in (needed if own in needed else [own, *needed])]


def _get_finding_description(found: Finding) -> _FindingDescription:
    return _DESCRIPTION_BY_FINDING_KIND.get(found.kind) or _FindingDescription(
        SERIOUS_FINDING_WEIGHT, _format_name_as_words(found.kind)
    )


def _format_name_as_words(name: str) -> str:
    return to_one_line(name.replace("_", " "))


@dataclass(frozen=True, slots=True)
class SubmissionEvidence:
    """Holds the findings and test runs that are recorded with a submission. The most important finding comes first."""

    findings: tuple[Finding, ...] = ()
    runs: tuple[EvidenceRun, ...] = ()

    @property
    def approval_requirements(self) -> tuple[str, ...]:
        """These are the reasons why only a person may approve the submission.

        A submission that weakens the check would do so for every later task. And only a person can do without an
        acceptance command that cannot be started or does not end.
        """
        skipped = ". If you approve, it is merged without that command"
        weakening = (FindingKind.CHECK_WEAKENED, FindingKind.TESTS_SWITCHED_OFF, FindingKind.TESTS_REWRITTEN)
        advice: dict[str, str] = {**dict.fromkeys(weakening, ""), FindingKind.ACCEPTANCE_CANNOT_START: skipped}
        if get_test_run_of_kind(self.runs, RunKind.ACCEPTANCE_AFTER).outcome == RunOutcome.TIMED_OUT:
            advice[FindingKind.ACCEPTANCE_UNKNOWN] = skipped
        return tuple(format_finding(each) + advice[each.kind] for each in self.findings if each.kind in advice)
