"""Turns what is known about a submission into its findings.

A finding claims only what a run has shown. A result that is unknown gives no finding, or one that says so.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import StrEnum

from cluster.agents.evidence.policy.diff import Diff
from cluster.agents.evidence.policy.reports import NoReport, Report, missing_from
from cluster.agents.evidence.policy.results import RunResult
from cluster.agents.policy.attempts.replies import unverified_in
from cluster.agents.policy.submissions.findings import Evidence, about, by_weight, finding
from swoosh.state import BoardTask, Finding, FindingKind, RunKind, RunOutcome

SLOW_SECONDS = 300.0
NOT_RUN = RunResult(RunOutcome.NOT_RUN)
Results = Mapping[RunKind, RunResult]


class EvidenceMode(StrEnum):
    """Which runs are made before the review. An acceptance command runs in every mode."""

    OFF = "off"
    ON = "on"
    FULL = "full"
    """Old and new files are combined even if the check takes longer than ``SLOW_SECONDS``."""


def of_attempt(reply: str, denied: Sequence[str], ignored: Iterable[str]) -> Iterator[Finding]:
    """The findings in the agent's last message, in the commands that it was denied, and in its ignored sources."""
    counted = (command if times == 1 else f"{command} ({times} times)" for command, times in Counter(denied).items())
    yield from about(FindingKind.IGNORED_SOURCES, ignored)
    yield from about(FindingKind.UNVERIFIED, unverified_in(reply))
    yield from about(FindingKind.DENIED_COMMANDS, counted)


def conclude(task: BoardTask, diff: Diff, results: Results, others: Iterable[Finding] = ()) -> Evidence:
    """All findings and runs. What the diff only suggests is left out if a run has settled it."""
    runs = _Runs(diff, results)
    found = {each.kind: each for each in (*diff.findings(task), *runs.findings(), *others)}
    if FindingKind.CHECK_WEAKENED in found:
        del found[FindingKind.CHECK_CHANGED]
    if FindingKind.TESTS_LOST in found:
        found.pop(FindingKind.TESTS_REMOVED, None)
    if runs.old_tests.passed or found.keys() & {FindingKind.OLD_TESTS_FAIL, FindingKind.OLD_TESTS_BROKEN}:
        found.pop(FindingKind.TESTS_CHANGED, None)
    recorded = tuple(results[kind].recorded(kind) for kind in RunKind if kind in results)
    return Evidence(tuple(by_weight(found.values())), recorded)


class _Runs:
    """Compares the results of one submission's runs."""

    def __init__(self, diff: Diff, results: Results) -> None:
        self._diff, self._results = diff, results
        self._base, self._own = self._of(RunKind.BASE), self._of(RunKind.SUBMISSION)
        self.old_tests = self._of(RunKind.OLD_TESTS)

    def _of(self, kind: RunKind) -> RunResult:
        return self._results.get(kind, NOT_RUN)

    def findings(self) -> Iterator[Finding]:
        base, own = self._base, self._own
        yield from self._acceptance()
        if not own.passed:
            if RunKind.SUBMISSION in self._results:
                yield finding(FindingKind.CHECK_UNKNOWN, self._why_unknown())
            return
        yield from (by_names := list(self._names()))
        yield from self._old_tests()
        old_settings = self._of(RunKind.OLD_SETTINGS)
        if base.passed and (old_settings.outcome is RunOutcome.FAILED or (old_settings.failed and by_names)):
            yield finding(FindingKind.CHECK_WEAKENED, self._diff.settings)
        if self._is_untested():
            yield from about(FindingKind.UNTESTED, self._diff.sources)
        if own.outcome is RunOutcome.FLAKY:
            yield finding(FindingKind.FLAKY)
        always = set(base.rewritten) - set(self._diff.paths)  # the merger warns of those once, for all tasks
        yield from about(FindingKind.FILES_REWRITTEN, (path for path in own.rewritten if path not in always))

    def _why_unknown(self) -> list[str]:
        if not self._own.failed:
            return _first_line(self._own)
        return ["the check also fails without the work"] if self._base.failed else _first_line(self._base)

    def _names(self) -> Iterator[Finding]:
        before, after = self._base.tests, self._own.report
        if isinstance(after, Report):
            failing = (*after.failed, *after.broken)
            lost = missing_from((*before.passed, *before.failed), (*after.passed, *after.failed))
            yield from about(FindingKind.TESTS_LOST, lost)
            usual = (*before.failed, *before.broken) if self._base.passed else ()
            yield from about(FindingKind.FAILURES_IGNORED, missing_from(failing, usual))
        elif before.passed or before.failed:
            yield finding(FindingKind.REPORT_MISSING if after is NoReport.MISSING else FindingKind.REPORT_UNREADABLE)

    def _old_tests(self) -> Iterator[Finding]:
        """The check may also fail there because new tests are missing, as with a threshold for coverage."""
        base, old, edited = self._base, self.old_tests, self._diff.edited_tests
        passed_before = set(base.tests.passed)
        is_sound = base.passed and not base.tests.failed
        if failing := [name for name in old.tests.failed if old.failed and (is_sound or name in passed_before)]:
            yield finding(FindingKind.OLD_TESTS_FAIL, failing)
        elif base.passed and edited and old.outcome is RunOutcome.BUILD_FAILED:
            yield finding(FindingKind.OLD_TESTS_BROKEN, old.tests.broken or edited)
        elif base.passed and old.failed and not isinstance(old.report, Report):
            yield from about(FindingKind.OLD_TESTS_FAIL, edited)

    def _is_untested(self) -> bool:
        without_work = self._of(RunKind.NEW_TESTS) if self._diff.tests else self._base
        is_accepted = self._of(RunKind.ACCEPTANCE_BEFORE).failed
        has_own_tests = self._diff.has_inline_tests or missing_from(self._own.tests.passed, without_work.tests.passed)
        is_noticed = is_accepted or has_own_tests or self.old_tests.failed or self._of(RunKind.OLD_SETTINGS).failed
        return without_work.outcome is RunOutcome.PASSED and not is_noticed

    def _acceptance(self) -> Iterator[Finding]:
        after = self._results.get(RunKind.ACCEPTANCE_AFTER)
        if after and not after.passed:
            yield finding(FindingKind.ACCEPTANCE_UNKNOWN, _first_line(after))
        elif self._of(RunKind.ACCEPTANCE_BEFORE).passed:
            yield finding(FindingKind.ACCEPTANCE_PROVES_NOTHING)


def _first_line(result: RunResult) -> list[str]:
    return [result.output.partition("\n")[0].removesuffix(":")]
