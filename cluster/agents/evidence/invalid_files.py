"""Finds out whether the check reads certain files, by running it with those files made invalid.

Only a pass proves something. A failure may come from a linter or a compiler, although no test uses the files.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from cluster.agents.evidence.interfaces import InvalidFiles, PreReviewTester
from cluster.agents.evidence.policy.conclusions import NOT_RUN_RESULT
from cluster.agents.evidence.policy.diff import ClassifiedDiff
from cluster.agents.evidence.policy.reports import ReportedTests, find_missing_tests
from cluster.agents.evidence.policy.results import RunResult
from cluster.git.errors import RepositoryError
from swoosh.state import RunOutcome, TaskRules

PACKAGES_MAX = 10
"""For any further package of one submission, it stays unknown whether the check covers it."""
SPARE_SECONDS, SLOWDOWN_MAX = 60.0, 3
"""A run may take this much longer than usual. A check may wait forever for a server that no longer starts."""


@dataclass(frozen=True, slots=True)
class InvalidFileExperiments:
    """Makes the runs with invalid files for the submission ``commit``, whose check has passed as ``submitted``."""

    checker: PreReviewTester
    rules: TaskRules
    diff: ClassifiedDiff
    commit: str
    submitted: RunResult

    async def find_uncovered_sources(self) -> RunResult:
        """Try the changed source files of each package. The result's ``unread`` also has the tests that do not run."""
        packages = list(self.diff.sources_by_package.items())
        tests = self.diff.layout.tests
        runs = list[RunResult]()
        for folder, sources in packages[:PACKAGES_MAX]:
            runs.append(await self._run_check(self.commit, sources, self.submitted))
            have_tests_run = len(tests) == 1 and self.submitted.test_report.passed
            if runs[-1].unread and folder in tests and not have_tests_run:
                runs.append(await self._run_check(self.commit, tests[folder], self.submitted))
        if len(packages) > PACKAGES_MAX:
            runs.append(NOT_RUN_RESULT)
        return RunResult(
            min(runs, key=lambda each: (each.failed, each.passed)).outcome,  # unknown, or else passed, or else failed
            starts=sum(each.starts for each in runs),
            total_seconds=sum(each.total_seconds for each in runs),
            unread=tuple(path for each in runs for path in each.unread),
        )

    async def find_switched_off_tests(self, base: str, on_base: RunResult) -> RunResult:
        """Try all old tests. The result's ``unread`` has them if the check reads some on ``base``, and now none."""
        excluded = {*self.diff.added_files, *self.diff.settings}
        if not (tests := [path for paths in self.diff.layout.tests.values() for path in paths if path not in excluded]):
            return RunResult(RunOutcome.NOT_NEEDED)
        if not (now := await self._run_check(self.commit, tests, self.submitted)).unread:
            return now
        before = await self._run_check(base, tests, on_base)
        return replace(now, unread=now.unread if before.failed else ()).add_starts_and_time_of(before)

    async def _run_check(self, commit: str, paths: Sequence[str], usual: RunResult) -> RunResult:
        invalid = InvalidFiles(paths, SLOWDOWN_MAX * usual.seconds + SPARE_SECONDS)
        with_report = isinstance(usual.report, ReportedTests)
        try:
            result = await self.checker.run_command_on_commit(
                commit, self.rules, self.rules.check, alone=False, with_report=with_report, invalid=invalid
            )
        except RepositoryError, OSError:
            return RunResult(RunOutcome.UNKNOWN)
        # Tests may skip themselves if an import fails, and a generator may replace the invalid file.
        if not result.passed or find_missing_tests(usual.test_report.passed, result.test_report.passed):
            return result
        return replace(result, unread=tuple(path for path in paths if path in result.rewritten))
