"""How much each finding weighs, and how findings and runs are put into words. Every reader of them uses this module.

    for each in by_weight(task.findings or ()):
        print(sentence(each))       # "old tests fail on the new code: tests/test_tax.py::test_rate"

A board may have kinds and outcomes from a later release. They are shown by their names.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from cluster.agents.policy.text import clean, one_line, short_line
from swoosh import limits
from swoosh.state import BoardTask, EvidenceRun, Finding, FindingKind, RunKind, RunOutcome

READ_FIRST = 50
"""From this weight on, a finding casts doubt on the check's result."""
DELETES_TEST_FILES, REMOVES_TESTS, CHANGES_CHECK = (
    "it deletes test files", "it removes tests from", "it changes how the check runs",
)  # fmt: skip
"""How those remarks of the gate begin that are findings too. Programs that know no findings still read them."""


class _Meaning(NamedTuple):
    weight: int
    headline: str


_MEANINGS: Mapping[str, _Meaning] = {
    FindingKind.CHECK_WEAKENED: _Meaning(100, "it passes only because it changes how the check runs"),
    FindingKind.REPORT_MISSING: _Meaning(95, "the test run may end early, since it no longer writes its report"),
    FindingKind.FAILURES_IGNORED: _Meaning(90, "the check passes although tests fail"),
    FindingKind.OLD_TESTS_FAIL: _Meaning(85, "old tests fail on the new code"),
    FindingKind.TESTS_LOST: _Meaning(80, "tests no longer run"),
    FindingKind.TESTS_REMOVED: _Meaning(75, "it deletes or skips tests"),
    FindingKind.ACCEPTANCE_FILES_CHANGED: _Meaning(70, "it changes files that its acceptance command names"),
    FindingKind.IGNORED_SOURCES: _Meaning(65, "new source files are left out, because git ignores them"),
    FindingKind.FILES_REWRITTEN: _Meaning(60, "the setup or the check rewrites tracked files, and that is not merged"),
    FindingKind.ACCEPTANCE_UNKNOWN: _Meaning(58, "it is unknown whether it passes its acceptance command"),
    FindingKind.OLD_TESTS_BROKEN: _Meaning(55, "old tests no longer build or import, so they prove nothing"),
    FindingKind.REPORT_UNREADABLE: _Meaning(52, "it is unknown which tests ran: their report is broken or too large"),
    FindingKind.CHECK_CHANGED: _Meaning(50, CHANGES_CHECK),
    FindingKind.CHECK_UNKNOWN: _Meaning(48, "its effect on the tests is unknown"),
    FindingKind.TESTS_CHANGED: _Meaning(45, "it changes existing tests"),
    FindingKind.CI_CHANGED: _Meaning(42, "it changes the settings of CI"),
    FindingKind.UNVERIFIED: _Meaning(40, "the agent says that it could not verify this"),
    FindingKind.ACCEPTANCE_PROVES_NOTHING: _Meaning(35, "its acceptance command already passed, and proves nothing"),
    FindingKind.NEW_DEPENDENCIES: _Meaning(30, "it adds dependencies"),
    FindingKind.FLAKY: _Meaning(25, "the check failed, and passed when it was repeated"),
    FindingKind.UNTESTED: _Meaning(20, "no test notices the change"),
    FindingKind.DENIED_COMMANDS: _Meaning(15, "the agent was not allowed to run commands"),
    FindingKind.UNEXPECTED_FILES: _Meaning(10, "it changes files that the plan did not expect"),
}
_RUNS: Mapping[str, str] = {
    RunKind.BASE: "the check before the work",
    RunKind.SUBMISSION: "the check after the work",
    RunKind.OLD_TESTS: "the old tests on the new code",
    RunKind.NEW_TESTS: "the new tests on the old code",
    RunKind.OLD_SETTINGS: "the work under the check's old settings",
    RunKind.ACCEPTANCE_BEFORE: "the acceptance command before the work",
    RunKind.ACCEPTANCE_AFTER: "the acceptance command after the work",
}
_OUTCOMES: Mapping[str, str] = {
    RunOutcome.PASSED: "passed",
    RunOutcome.FAILED: "failed",
    RunOutcome.BUILD_FAILED: "did not build or import",
    RunOutcome.FLAKY: "failed once and passed once",
    RunOutcome.TIMED_OUT: "unknown, stopped at the time limit",
    RunOutcome.UNKNOWN: "unknown",
    RunOutcome.NOT_NEEDED: "not needed",
    RunOutcome.TOO_SLOW: "not run, because the check takes too long",
    RunOutcome.NOT_RUN: "not run",
}


def finding(kind: FindingKind, subjects: Iterable[str] = ()) -> Finding:
    """A finding as the board accepts it: with the first of its subjects, cleaned and shortened."""
    distinct = [each for each in dict.fromkeys(subjects) if each.strip()]
    first = distinct[: limits.FINDING_SUBJECTS_MAX]
    kept = tuple(filter(None, (short_line(clean(each), limits.FINDING_SUBJECT_CHARS_MAX) for each in first)))
    return Finding(kind.value, kept, len(distinct) - len(kept))


def about(kind: FindingKind, subjects: Iterable[str]) -> Iterator[Finding]:
    """The finding, if there are any subjects."""
    if found := list(subjects):
        yield finding(kind, found)


def weight(found: Finding) -> int:
    """How urgently a person should read work with this finding, from 1 to 100."""
    return _meaning(found).weight


def by_weight(findings: Iterable[Finding]) -> list[Finding]:
    """The heaviest first."""
    return sorted(findings, key=weight, reverse=True)


def rank(findings: Iterable[Finding]) -> tuple[int, ...]:
    """A key by which to sort tasks, the largest first. No number of light findings outweighs a heavier one."""
    return tuple(map(weight, by_weight(findings)))


def headline(found: Finding) -> str:
    """What was found, without its subjects."""
    return _meaning(found).headline


def sentence(found: Finding, most: int = limits.FINDING_SUBJECTS_MAX) -> str:
    """What was found, on one line, with at most ``most`` of its subjects. Those are text that an agent has chosen."""
    shown = [one_line(each) for each in found.subjects[:most]]
    if not shown:
        return headline(found)
    more = len(found.subjects) - len(shown) + found.more
    return f"{headline(found)}: {', '.join(shown)}" + (f" and {more} more" if more else "")


def other_remarks(task: BoardTask) -> list[str]:
    """The remarks on a submission, without those that its findings and runs say better."""
    repeated = (DELETES_TEST_FILES, REMOVES_TESTS, CHANGES_CHECK) if task.findings or task.runs else ()
    return [each for each in task.remarks or () if not each.startswith(repeated)]


def run_of(runs: Sequence[EvidenceRun], kind: RunKind) -> EvidenceRun:
    """The run of this kind. One that is not recorded has the outcome ``not_run``."""
    return next((each for each in runs if each.kind == kind), EvidenceRun(kind.value, RunOutcome.NOT_RUN.value))


def passing_before_and_after(runs: Sequence[EvidenceRun]) -> tuple[int | None, int | None]:
    """How many tests passed on the base and on the submission. None is unknown."""
    return run_of(runs, RunKind.BASE).tests_passed, run_of(runs, RunKind.SUBMISSION).tests_passed


def run_sentence(run: EvidenceRun) -> str:
    """One run and its result, such as ``the check after the work: passed (12 tests pass)``."""
    said = f"{_RUNS.get(run.kind) or _as_words(run.kind)}: {_OUTCOMES.get(run.outcome) or _as_words(run.outcome)}"
    if run.tests_passed is None:
        return said
    return f"{said} ({run.tests_passed} {'test passes' if run.tests_passed == 1 else 'tests pass'})"


def run_sentences(runs: Sequence[EvidenceRun]) -> list[str]:
    """A line for each run that was needed. The check of the submission always has one, also if it was not run."""
    own = run_of(runs, RunKind.SUBMISSION)
    needed = [each for each in runs if each.outcome != RunOutcome.NOT_NEEDED]
    return [run_sentence(each) for each in (needed if own in needed else [own, *needed])]


def _meaning(found: Finding) -> _Meaning:
    return _MEANINGS.get(found.kind) or _Meaning(READ_FIRST, _as_words(found.kind))


def _as_words(name: str) -> str:
    return one_line(name.replace("_", " "))


@dataclass(frozen=True, slots=True)
class Evidence:
    """What is recorded with a submission. The heaviest finding is the first."""

    findings: tuple[Finding, ...] = ()
    runs: tuple[EvidenceRun, ...] = ()

    @property
    def holds(self) -> tuple[str, ...]:
        """Why only a person may approve the work: once merged, it would weaken the check for every later task."""
        return tuple(sentence(each) for each in self.findings if each.kind == FindingKind.CHECK_WEAKENED)
