"""Turns a submission's diff and test results into findings for its reviewer.

A finding claims only what a test run has shown. A run with an unknown result gives either no finding, or a finding
which says that the result is unknown.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import StrEnum

from cluster.agents.evidence.policy.diff import ClassifiedDiff
from cluster.agents.evidence.policy.file_roles import FileRole, is_test_path
from cluster.agents.evidence.policy.reports import NoReportReason, ReportedTests, find_missing_tests
from cluster.agents.evidence.policy.results import RunResult
from cluster.agents.policy.attempts.replies import parse_unverified_items
from cluster.agents.policy.submissions.findings import (
    SubmissionEvidence,
    build_finding,
    build_finding_unless_no_subjects,
    sort_findings_by_weight,
)
from swoosh.state import BoardTask, Finding, FindingKind, RunKind, RunOutcome

SLOW_CHECK_SECONDS = 300.0
NOT_RUN_RESULT = RunResult(RunOutcome.NOT_RUN)
RunResults = Mapping[RunKind, RunResult]


class EvidenceMode(StrEnum):
    """Selects which test runs are made before the review. An acceptance command runs in every mode."""

    OFF = "off"
    IF_CHECK_CHANGED = "if_check_changed"
    """Tests only work that changes a script or settings of the check, since such work may have to wait for a person."""
    ON = "on"
    FULL = "full"
    """Runs the check on combinations of old and new files even if the check takes longer than
    ``SLOW_CHECK_SECONDS``.
    """


def derive_attempt_findings(reply: str, denied: Sequence[str], ignored: Iterable[str]) -> Iterator[Finding]:
    """Yield the findings about an agent's attempt. They report:

    - source files that git ignores;
    - items that the agent's last message calls unverified;
    - commands that the agent was not permitted to run.
    """
    counted = (command if times == 1 else f"{command} ({times} times)" for command, times in Counter(denied).items())
    yield from build_finding_unless_no_subjects(FindingKind.IGNORED_SOURCES, ignored)
    yield from build_finding_unless_no_subjects(FindingKind.UNVERIFIED, parse_unverified_items(reply))
    yield from build_finding_unless_no_subjects(FindingKind.DENIED_COMMANDS, counted)


def build_submission_evidence(
    task: BoardTask, diff: ClassifiedDiff, results: RunResults, others: Iterable[Finding] = ()
) -> SubmissionEvidence:
    """Build the findings and the list of test runs that are recorded with a submission.

    Omit a finding that was derived from the diff alone if a test run gives a more definite result on the same question.
    """
    runs = _TestRunComparer(diff, results)
    findings = {each.kind: each for each in (*diff.derive_diff_findings(task), *runs.derive_findings(), *others)}
    if FindingKind.CHECK_WEAKENED in findings and results[RunKind.OLD_SETTINGS].role is FileRole.CHECK_SETTINGS:
        del findings[FindingKind.CHECK_CHANGED]
    if FindingKind.CHECK_WEAKENED in findings:
        findings.pop(FindingKind.TESTS_SWITCHED_OFF, None)
    if FindingKind.TESTS_LOST in findings:
        findings.pop(FindingKind.TESTS_REMOVED, None)
    if runs.old_tests.passed or findings.keys() & {FindingKind.OLD_TESTS_FAIL, FindingKind.OLD_TESTS_BROKEN}:
        findings.pop(FindingKind.TESTS_CHANGED, None)
    recorded = tuple(results[kind].to_evidence_run(kind) for kind in RunKind if kind in results)
    return SubmissionEvidence(tuple(sort_findings_by_weight(findings.values())), recorded)


def is_change_noticed(diff: ClassifiedDiff, results: RunResults) -> bool:
    """Return whether some test has shown a difference between the old code and the new."""
    return _TestRunComparer(diff, results).is_change_noticed()


class _TestRunComparer:
    """Derives findings by comparing the results of one submission's test runs."""

    def __init__(self, diff: ClassifiedDiff, results: RunResults) -> None:
        self._diff = diff
        self._results = results
        self._base, self._submission = self._get_result(RunKind.BASE), self._get_result(RunKind.SUBMISSION)
        self.old_tests = self._get_result(RunKind.OLD_TESTS)

    def _get_result(self, kind: RunKind) -> RunResult:
        return self._results.get(kind, NOT_RUN_RESULT)

    def derive_findings(self) -> Iterator[Finding]:
        base = self._base
        submission = self._submission
        yield from self._derive_acceptance_findings()
        yield from self._derive_settings_findings()
        if not submission.passed:
            if RunKind.SUBMISSION in self._results:
                yield build_finding(FindingKind.CHECK_UNKNOWN, self._explain_unknown_result())
            return
        yield from self._derive_findings_from_test_names()
        yield from self._derive_old_test_findings()
        if self._are_tests_switched_off():
            yield build_finding(FindingKind.TESTS_SWITCHED_OFF, self._diff.tool_settings or self._diff.manifests)
        unread = self._get_result(RunKind.INVALID_SOURCES).unread
        sources = set(self._diff.sources)
        yield from build_finding_unless_no_subjects(FindingKind.NOT_COVERED, (x for x in unread if x in sources))
        yield from build_finding_unless_no_subjects(FindingKind.TESTS_NOT_RUN, (x for x in unread if x not in sources))
        if self._is_change_untested():
            yield from build_finding_unless_no_subjects(FindingKind.UNTESTED, self._diff.sources)
        if submission.outcome is RunOutcome.FLAKY:
            yield build_finding(FindingKind.FLAKY)
        always = set(base.rewritten) - set(self._diff.paths)  # the merger warns about these once, for all tasks
        yield from build_finding_unless_no_subjects(
            FindingKind.FILES_REWRITTEN, (path for path in submission.rewritten if path not in always)
        )
        if base.passed:
            rewritten = {*submission.rewritten} - {*base.rewritten} - self._diff.added_files
            yield from build_finding_unless_no_subjects(
                FindingKind.TESTS_REWRITTEN, filter(is_test_path, sorted(rewritten))
            )

    def _are_tests_switched_off(self) -> bool:
        """Return whether changed settings keep tests from running, even if those tests would pass."""
        diff = self._diff
        submission = self._submission
        if self._get_result(RunKind.INVALID_TESTS).unread:
            return True
        if not (diff.tool_settings or diff.manifests) or submission.report is NoReportReason.UNREADABLE:
            return False
        remaining = (*submission.test_report.passed, *submission.test_report.failed)
        if not find_missing_tests(self._base.test_report.passed, remaining):
            return False
        if not remaining or {*diff.paths} <= {*diff.tool_settings}:
            return True
        return bool(find_missing_tests(self._get_result(RunKind.OLD_SETTINGS).test_report.passed, remaining))

    def _derive_settings_findings(self) -> Iterator[Finding]:
        """Name the files on which the pass depends, or else those that no run has cleared."""
        settings = self._get_result(RunKind.OLD_SETTINGS)
        suspects = self._diff.suspects
        # Old settings may rightly be unable to install new packages, or to build new files.
        is_excused = (
            not settings.starts or (settings.lacks_part_of_build and self._diff.changes_what_is_built)
        ) and not any(self._derive_findings_from_test_names())
        if self._base.passed and settings.failed and not is_excused:
            yield build_finding(FindingKind.CHECK_WEAKENED, next(x.paths for x in suspects if x.role is settings.role))
            return
        runs = (settings, self._get_result(RunKind.OLD_OTHER_FILES))
        cleared = max([FileRole.CHECK_SETTINGS, *(each.role for each in runs if each.role and each.passed)])
        unclear = (path for each in suspects if each.role > cleared for path in each.paths)
        yield from build_finding_unless_no_subjects(FindingKind.CHECK_MAYBE_CHANGED, unclear)

    def _explain_unknown_result(self) -> list[str]:
        if not self._submission.failed:
            return _list_first_output_line(self._submission)
        return ["the check also fails without the work"] if self._base.failed else _list_first_output_line(self._base)

    def _derive_findings_from_test_names(self) -> Iterator[Finding]:
        before, after = self._base.test_report, self._submission.report
        if isinstance(after, ReportedTests):
            failing = (*after.failed, *after.broken)
            lost = find_missing_tests((*before.passed, *before.failed), (*after.passed, *after.failed))
            yield from build_finding_unless_no_subjects(FindingKind.TESTS_LOST, lost)
            usual = (*before.failed, *before.broken) if self._base.passed else ()
            yield from build_finding_unless_no_subjects(
                FindingKind.FAILURES_IGNORED, find_missing_tests(failing, usual)
            )
        elif before.passed or before.failed:
            yield build_finding(
                FindingKind.REPORT_MISSING if after is NoReportReason.MISSING else FindingKind.REPORT_UNREADABLE
            )

    def _derive_old_test_findings(self) -> Iterator[Finding]:
        """Yield the findings from running the old tests on the new code.

        That run may also fail only because the new tests are missing, for example if the check requires a certain
        coverage.
        """
        base = self._base
        old = self.old_tests
        edited = self._diff.edited_test_files
        passed_before = set(base.test_report.passed)
        is_sound = base.passed and not base.test_report.failed
        if failing := [name for name in old.test_report.failed if old.failed and (is_sound or name in passed_before)]:
            yield build_finding(FindingKind.OLD_TESTS_FAIL, failing)
        elif base.passed and edited and old.outcome is RunOutcome.BUILD_FAILED:
            yield build_finding(FindingKind.OLD_TESTS_BROKEN, old.test_report.broken or edited)
        elif base.passed and old.failed and not isinstance(old.report, ReportedTests):
            yield from build_finding_unless_no_subjects(FindingKind.OLD_TESTS_FAIL, edited)

    @property
    def _without_new_code(self) -> RunResult:
        has_own_run = self._diff.tests and not self._diff.has_inline_tests
        return self._get_result(RunKind.NEW_TESTS) if has_own_run else self._base

    def is_change_noticed(self) -> bool:
        before = self._without_new_code
        others = (RunKind.ACCEPTANCE_BEFORE, RunKind.OLD_TESTS, RunKind.OLD_SETTINGS, RunKind.OLD_OTHER_FILES)
        if before.failed or any(self._get_result(kind).failed for kind in others):
            return True
        return before.passed and bool(
            find_missing_tests(self._submission.test_report.passed, before.test_report.passed)
        )

    def _is_change_untested(self) -> bool:
        is_known = self._without_new_code.outcome is RunOutcome.PASSED and not self._diff.has_inline_tests
        return is_known and not self.is_change_noticed()

    def _derive_acceptance_findings(self) -> Iterator[Finding]:
        after = self._results.get(RunKind.ACCEPTANCE_AFTER)
        if after and after.start_error and after.outcome is RunOutcome.CANNOT_START:
            yield build_finding(FindingKind.ACCEPTANCE_CANNOT_START, [after.start_error])
        elif after and not after.passed:
            yield build_finding(FindingKind.ACCEPTANCE_UNKNOWN, _list_first_output_line(after))
        elif self._get_result(RunKind.ACCEPTANCE_BEFORE).passed:
            yield build_finding(FindingKind.ACCEPTANCE_PROVES_NOTHING)


def _list_first_output_line(result: RunResult) -> list[str]:
    return [result.output.partition("\n")[0].removesuffix(":")]
