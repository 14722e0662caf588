"""Decides which test runs a submission gets before its review, and in which order.

The ``PreReviewTester`` makes each run.

As in the merge queue, a submission is blamed for a failed check only after three runs: the submission fails, its base
commit passes, and the submission fails again while no other check runs. So a flaky test, an outage or a port that two
checks share never counts as a failed attempt. Nor does an outdated copy of the packages: the last two runs reinstall
them. The same rule holds for a failed setup, unless the work changes dependencies: the base's may come from a cache.
"""

import asyncio
from dataclasses import dataclass, replace
from enum import Enum, auto

from cluster.agents.evidence.interfaces import PreReviewTester
from cluster.agents.evidence.invalid_files import InvalidFileExperiments
from cluster.agents.evidence.policy.conclusions import (
    NOT_RUN_RESULT,
    SLOW_CHECK_SECONDS,
    EvidenceMode,
    RunResults,
    is_change_noticed,
)
from cluster.agents.evidence.policy.diff import ClassifiedDiff, FileCombination
from cluster.agents.evidence.policy.file_roles import FileRole
from cluster.agents.evidence.policy.reports import find_missing_tests
from cluster.agents.evidence.policy.results import RunResult
from cluster.agents.interfaces import SetupFailureUnexplained
from cluster.agents.policy.rules import join_check_commands
from cluster.common import text
from cluster.git.errors import RepositoryError
from swoosh.state import RunKind, RunOutcome, TaskRules

_CACHED_TREES_MAX = 64
_FAILS_CHECK = "the work fails the check, which passes without it"
_FAILS_SETUP = "the work fails the setup, which passes without it"
_CheckResultCacheKey = tuple[str, str]
"""Identifies a cached check result by the id of a git tree and the hash of the commands that ran on that tree."""


@dataclass(frozen=True, slots=True)
class ExaminedWork:
    """Describes the work that is tested before its review: the ``commit`` that an attempt has made on ``base``.

    The two commits are equal if the attempt changed nothing.
    """

    base: str
    commit: str
    diff: ClassifiedDiff
    rules: TaskRules
    acceptance: str | None = None
    is_last_try: bool = False


@dataclass(frozen=True, slots=True)
class FailureCausedByWork:
    """Reports that the submitted work itself makes the check or the acceptance command fail.

    ``reason`` includes the command's output.
    """

    reason: str


class SetupDiagnosis(Enum):
    """Says why a submission is not blamed for a setup that has failed with it."""

    FAILS_WITHOUT_WORK = auto()
    PASSES_NOW = auto()
    UNKNOWN = auto()


class SubmissionExaminer:
    """Runs the tests on submissions before their review.

    All workers of one process share one instance, and so share its cache of results.
    """

    def __init__(self, checker: PreReviewTester, mode: EvidenceMode) -> None:
        self._checker = checker
        self._mode = mode
        self._cache: dict[_CheckResultCacheKey, RunResult] = {}
        self._running: dict[_CheckResultCacheKey, asyncio.Event] = {}
        self._without_report: set[str] = set()
        """The base commits whose check fails if its test runner is asked for a report."""

    async def find_conflicts(self, work: ExaminedWork) -> tuple[str, ...]:
        """Return the files in which the work conflicts with the target branch.

        If that cannot be determined now, return an empty tuple, and leave the detection of conflicts to the merge
        queue.
        """
        if self._mode in (EvidenceMode.OFF, EvidenceMode.IF_CHECK_CHANGED) or work.commit == work.base:
            return ()
        try:
            return await self._checker.find_target_conflicts(work.base, work.commit, work.rules)
        except RepositoryError, OSError:
            return ()

    def will_run_check(self, work: ExaminedWork) -> bool:
        """Return whether ``run_pre_review_tests`` will run the check on this work, which may take minutes."""
        if self._mode is EvidenceMode.IF_CHECK_CHANGED:
            may_weaken = any(each.role is not FileRole.SETTINGS_OR_DATA for each in work.diff.suspects)
            return may_weaken or (bool(work.rules.check) and work.diff.may_change_which_tests_run)
        return self._mode is not EvidenceMode.OFF and bool(work.rules.check) and work.commit != work.base

    async def classify_changed_files(self, work: ExaminedWork) -> ExaminedWork:
        """Return the work with a diff that knows the scripts of the check, what the code names, and its packages."""
        if not work.rules.check or work.commit == work.base:
            return work
        try:
            references = await self._checker.read_file_references(
                work.base, work.commit, work.diff.paths, join_check_commands(work.rules)
            )
            layout = await self._checker.read_source_layout(work.base, work.commit, work.diff.changes)
        except RepositoryError, OSError:
            return work
        return replace(work, diff=ClassifiedDiff(work.diff.changes, work.rules, references, layout))

    async def run_pre_review_tests(self, work: ExaminedWork) -> RunResults | FailureCausedByWork:
        """Test the work before its review.

        Run the project's check and the task's acceptance command. Also run the check on combinations of old and new
        files. Return the results, or a ``FailureCausedByWork`` if the work is to blame for a failure.
        """
        results = dict[RunKind, RunResult]()
        base = submitted = NOT_RUN_RESULT
        if self.will_run_check(work):
            base, submitted = results[RunKind.BASE], results[RunKind.SUBMISSION] = await self._check_base_and_work(work)
            if submitted.failed and base.passed:
                return _build_examination_failure(_FAILS_CHECK if submitted.starts else _FAILS_SETUP, submitted)
        if command := work.acceptance:
            before, after = await self._run_acceptance_before_and_after(work, command)
            if after.failed:
                return _build_examination_failure("the work fails the task's acceptance command", after)
            results |= {RunKind.ACCEPTANCE_BEFORE: before, RunKind.ACCEPTANCE_AFTER: after}
        if submitted.passed:
            results |= await self._run_old_new_file_combinations(work, base, submitted)
            results |= await self._run_with_invalid_files(work, results)
        return results

    async def diagnose_failed_setup(
        self, base: str, commit: str, rules: TaskRules
    ) -> FailureCausedByWork | SetupDiagnosis:
        """Find out why the setup has just failed on ``commit``: run it on ``base``, and then on ``commit`` again."""
        work = ExaminedWork(base, commit, ClassifiedDiff((), rules), rules)
        if not (await self._run_check_or_command(work, base, "true", reinstall=True)).starts:
            return SetupDiagnosis.FAILS_WITHOUT_WORK
        if (again := await self._run_check_or_command(work, commit, "true", alone=True)).starts:
            return SetupDiagnosis.PASSES_NOW
        return _build_examination_failure(_FAILS_SETUP, again) if again.failed else SetupDiagnosis.UNKNOWN

    async def _check_base_and_work(self, work: ExaminedWork) -> tuple[RunResult, RunResult]:
        """Run the check, and return the results for the base and for the submission."""
        base = await self._get_or_run_base_check(work)
        submitted = await self._run_check_or_command(work, work.commit)
        may_be_outdated = not base.passed and not base.starts  # it may have failed in an outage that is over
        if (may_be_outdated and (submitted.passed or submitted.failed)) or (submitted.failed and base.passed):
            base = (await self._run_check_on_base(work, reinstall=True)).add_starts_and_time_of(base)
        if submitted.failed:
            submitted = (
                await self._run_check_or_command(work, work.commit, alone=base.passed)
            ).combine_with_first_failure(submitted)
        if submitted.passed and work.base not in self._without_report:
            # After a merge, these are often the files of the next base.
            await self._cache_result(work, work.commit, submitted)
        return base, submitted

    def _is_check_too_slow(self, base: RunResult, submitted: RunResult) -> bool:
        # The base counts, or work could avoid further runs by slowing the check down.
        seconds = base.seconds if base.passed else submitted.seconds
        return seconds > SLOW_CHECK_SECONDS and self._mode is not EvidenceMode.FULL

    async def _run_with_invalid_files(self, work: ExaminedWork, known: RunResults) -> dict[RunKind, RunResult]:
        """Find out what the check reads, as far as the ``known`` results leave that open."""
        diff = work.diff
        base = known[RunKind.BASE]
        submitted = known[RunKind.SUBMISSION]
        experiments = InvalidFileExperiments(self._checker, work.rules, diff, work.commit, submitted)
        results = dict[RunKind, RunResult]()
        packages = diff.sources_by_package
        # A test that notices a change in one package says nothing about the others.
        if len(packages) > 1 or (packages and not is_change_noticed(diff, known)):
            is_slow = self._is_check_too_slow(base, submitted)
            results[RunKind.INVALID_SOURCES] = (
                RunResult(RunOutcome.TOO_SLOW) if is_slow else await experiments.find_uncovered_sources()
            )
        if diff.may_change_which_tests_run and base.passed and not base.test_report.passed:
            results[RunKind.INVALID_TESTS] = await experiments.find_switched_off_tests(work.base, base)
        return results

    async def _run_old_new_file_combinations(
        self, work: ExaminedWork, base: RunResult, submitted: RunResult
    ) -> dict[RunKind, RunResult]:
        diff = work.diff
        results = dict[RunKind, RunResult]()
        is_slow = self._is_check_too_slow(base, submitted)
        for kind, files in (
            (RunKind.OLD_TESTS, diff.old_tests_with_new_code),
            (RunKind.NEW_TESTS, diff.new_tests_with_old_code),
        ):
            if diff.has_inline_tests:
                results[kind] = NOT_RUN_RESULT
            elif files is None:
                results[kind] = RunResult(RunOutcome.NOT_NEEDED)
            elif is_slow:
                results[kind] = RunResult(RunOutcome.TOO_SLOW)
            elif kind is RunKind.OLD_TESTS:
                results[kind] = await self._run_check_and_retry_alone(work, files)
            else:
                results[kind] = await self._run_new_tests_on_old_code(work, files, base)
        return results | await self._run_without_suspect_files(work, results[RunKind.NEW_TESTS], is_slow=is_slow)

    async def _run_without_suspect_files(
        self, work: ExaminedWork, on_old_code: RunResult, *, is_slow: bool
    ) -> dict[RunKind, RunResult]:
        """Put back the changed files role by role, until the check no longer passes.

        Only a failure of the kind ``OLD_SETTINGS`` can hold the work, so no other is repeated or made for a slow check.
        ``on_old_code`` is the result of the new tests on the old code, which may be the same files.
        """
        results = dict[RunKind, RunResult]()
        for each in work.diff.suspects:
            if (files := each.without) is None:
                results.setdefault(RunKind.OLD_SETTINGS, NOT_RUN_RESULT)
                continue
            may_require_approval = each.role is not FileRole.SETTINGS_OR_DATA
            if on_old_code.starts and not files.texts and {*files.restored} == {*work.diff.code}:
                result = on_old_code.copy_without_starts_and_time()
            elif is_slow and not may_require_approval:
                result = RunResult(RunOutcome.TOO_SLOW)
            else:
                result = await self._run_check_or_command(work, files)
            if result.failed and may_require_approval and each.role is not FileRole.CHECK_SETTINGS and work.diff.tests:
                old_tests = await self._run_with_old_tests(work, files)
                # If only the new tests fail, the files may be what they test.
                may_require_approval = not old_tests.passed
                result = result.add_starts_and_time_of(old_tests)
            if result.failed and may_require_approval:
                result = (await self._run_check_or_command(work, files, alone=True)).combine_with_first_failure(result)
            kind = RunKind.OLD_SETTINGS if may_require_approval else RunKind.OLD_OTHER_FILES
            results[kind] = replace(result, role=each.role).add_starts_and_time_of(results.get(kind, NOT_RUN_RESULT))
            if not result.passed:
                break
        return results

    async def _run_with_old_tests(self, work: ExaminedWork, files: FileCombination) -> RunResult:
        restored = (*files.restored, *work.diff.tests)
        if {*restored} >= {*work.diff.paths}:
            return await self._get_or_run_base_check(work)
        return await self._run_check_or_command(work, replace(files, restored=restored))

    async def _run_new_tests_on_old_code(
        self, work: ExaminedWork, files: FileCombination, base: RunResult
    ) -> RunResult:
        """Run the submission's new tests on the old code, where they are expected to fail.

        Repeat a failed run only if all the tests that its report names as failed had passed on the base commit.
        """
        first = await self._run_check_or_command(work, files)
        if not (first.failed and first.test_report.failed) or find_missing_tests(
            first.test_report.failed, base.test_report.passed
        ):
            return first
        return (await self._run_check_or_command(work, files)).combine_with_first_failure(first)

    async def _run_acceptance_before_and_after(self, work: ExaminedWork, command: str) -> tuple[RunResult, RunResult]:
        """Return the acceptance command's results on the base and on the submission."""
        before, after = NOT_RUN_RESULT, await self._run_acceptance_command(work, work.commit, command, alone=True)
        if work.commit == work.base:
            before = after.copy_without_starts_and_time()
        elif after.passed or after.start_error:
            before = await self._run_acceptance_command(work, work.base, command, alone=False)
        if after.start_error and after.start_error == before.start_error:
            return replace(before, outcome=RunOutcome.CANNOT_START), replace(after, outcome=RunOutcome.CANNOT_START)
        return before, after

    async def _run_acceptance_command(self, work: ExaminedWork, commit: str, command: str, *, alone: bool) -> RunResult:
        """Run the acceptance command, and repeat it if it fails. If the setup fails, the result is unknown."""
        result = await self._run_check_or_command(work, commit, command)
        if result.failed:
            result = (await self._run_check_or_command(work, commit, command, alone=alone)).combine_with_first_failure(
                result
            )
        return result if result.starts else replace(result, outcome=RunOutcome.UNKNOWN)

    # --- bases --------------------------------------------------------------------------------------------------------

    async def _get_or_run_base_check(self, work: ExaminedWork) -> RunResult:
        """Return the result of the check on the work's base commit, from the cache if possible.

        If several workers need the same result at the same time, one worker runs the check and the others wait.
        """
        key = await self._build_cache_key(work, work.base)
        while key in self._running:
            await self._running[key].wait()
        if key in self._cache:
            return self._cache[key].copy_without_starts_and_time()
        self._running[key] = asyncio.Event()
        try:
            return await self._run_check_on_base(work)
        finally:
            self._running.pop(key).set()

    async def _run_check_on_base(self, work: ExaminedWork, *, reinstall: bool = False) -> RunResult:
        result = await self._run_check_and_retry_alone(work, work.base, reinstall=reinstall)
        if result.failed and result.starts and work.base not in self._without_report:
            plain = await self._run_check_or_command(work, work.base, work.rules.check, reinstall=True)
            result = plain.add_starts_and_time_of(result) if plain.passed else result.add_starts_and_time_of(plain)
            if plain.passed:
                self._without_report.add(work.base)
        await self._cache_result(work, work.base, result)
        return result

    async def _cache_result(self, work: ExaminedWork, commit: str, result: RunResult) -> None:
        if result.outcome is not RunOutcome.UNKNOWN:
            self._cache[await self._build_cache_key(work, commit)] = result
        if len(self._cache) > _CACHED_TREES_MAX:
            del self._cache[next(iter(self._cache))]

    async def _build_cache_key(self, work: ExaminedWork, commit: str) -> _CheckResultCacheKey:
        return await self._checker.read_tree_id(commit), work.rules.check_hash

    # --- single runs --------------------------------------------------------------------------------------------------

    async def _run_check_and_retry_alone(
        self, work: ExaminedWork, files: str | FileCombination, *, reinstall: bool = False
    ) -> RunResult:
        """Run the check. If it fails, repeat it while no other check runs."""
        first = await self._run_check_or_command(work, files, reinstall=reinstall)
        return (
            (await self._run_check_or_command(work, files, alone=True)).combine_with_first_failure(first)
            if first.failed
            else first
        )

    async def _run_check_or_command(
        self,
        work: ExaminedWork,
        files: str | FileCombination,
        command: str | None = None,
        *,
        alone: bool = False,
        reinstall: bool = False,
    ) -> RunResult:
        """Run ``command`` unchanged, or else run the check and ask it for a report of individual tests.

        ``files`` is a commit, or a combination of old and new files. A run ``alone`` confirms a failure, so it always
        reinstalls the packages.
        """
        checker = self._checker
        rules = work.rules
        with_report = command is None and work.base not in self._without_report
        try:
            commit = (
                files if isinstance(files, str) else await checker.write_combined_commit(work.base, work.commit, files)
            )
            return await checker.run_command_on_commit(
                commit,
                rules,
                command or rules.check,
                alone=alone,
                with_report=with_report,
                reinstall=reinstall or alone,
                is_final=work.is_last_try and files == work.commit,
            )
        except SetupFailureUnexplained as error:
            if files == work.commit and not await checker.do_dependencies_differ(work.base, work.commit):
                return RunResult(RunOutcome.BUILD_FAILED, output=text.sanitize_text(error.failure))
            return RunResult(RunOutcome.UNKNOWN, output=text.sanitize_text_beginning(str(error)))
        except (RepositoryError, OSError) as error:
            return RunResult(RunOutcome.UNKNOWN, output=text.sanitize_text_beginning(str(error)))


def _build_examination_failure(what: str, result: RunResult) -> FailureCausedByWork:
    names = text.format_path_list((*result.test_report.failed, *result.test_report.broken), 3)
    return FailureCausedByWork(text.sanitize_text(f"{what}{f' ({names})' if names else ''}. {result.output}"))
