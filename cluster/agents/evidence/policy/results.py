"""Defines the result of running a command on one set of files, and extracts the output that explains a failure."""

import re
from dataclasses import dataclass, replace

from cluster.agents.evidence.policy.file_roles import FileRole
from cluster.agents.evidence.policy.reports import NoReportReason, ReportedTests
from cluster.agents.policy.runs import CommandEndCause, CommandExit
from cluster.agents.policy.submissions.acceptance import find_shell_start_error
from cluster.common import text
from swoosh.state import EvidenceRun, RunKind, RunOutcome

_BUILD_FAILURE_PATTERN = re.compile(
    r"^(?:E {3})?(?:ImportError|ModuleNotFoundError|SyntaxError)\b|Cannot find (?:module|package) |\berror TS\d+:"
    r"|^error: could not compile |\[(?:build|setup) failed\]$|^CMake Error|:\d{1,9}: (?:fatal )?error: "
    r"|undefined reference to |No rule to make target |COMPILATION ERROR",
    re.MULTILINE,
)
_MISSING_PART_PATTERN = re.compile(
    r"ModuleNotFoundError|Cannot find (?:module|package|source file)|undefined reference to |No rule to make target "
    r"|No such file or directory|package \S+ does not exist|cannot find symbol"
)
_FAILURE_LINE_PATTERN = re.compile(
    r" *+(?:not ok |--- FAIL|FAIL\b|✖ |● |\d+ failing$|failures:$|=++ (?:FAILURES|ERRORS) |error\b)"
)
_PROGRESS_LINE_PATTERN = re.compile(r" *+(?:=== (?:RUN|PAUSE|CONT|NAME)|--- PASS)")
_LINES_BEFORE = 4
_LINES = 25
_CHARS = 1_400
_SIGKILL_EXIT_CODE = 128 + 9
"""Is the exit code of a shell whose command got SIGKILL, for example because the machine ran out of memory."""


@dataclass(frozen=True, slots=True)
class RunResult:
    """The result of running a command, possibly after a repetition.

    Attributes:
        output: how a failed command ended, with the part of its output that shows why, and with secrets removed. It is
            empty after a pass.
        rewritten: the tracked files that the setup or the command has changed.
        seconds: how long the last run of the command itself took.
        starts: how many times the command was started for this result.
        total_seconds: the total time spent on this result, including the creation of workspaces.
        start_error: the message with which the shell has refused to start the command, if it has.
        role: the last role of the changed files that were put back for this run, if any were.
        unread: the files that were made invalid without any effect on the check.
    """

    outcome: RunOutcome
    report: ReportedTests | NoReportReason = NoReportReason.MISSING
    output: str = ""
    rewritten: tuple[str, ...] = ()
    seconds: float = 0.0
    starts: int = 0
    total_seconds: float = 0.0
    start_error: str | None = None
    role: FileRole | None = None
    unread: tuple[str, ...] = ()

    @property
    def passed(self) -> bool:
        """Return whether the command has passed, even if it passed only when it was repeated."""
        return self.outcome in (RunOutcome.PASSED, RunOutcome.FLAKY)

    @property
    def failed(self) -> bool:
        """Return whether the command has failed. A run with an unknown result has neither passed nor failed."""
        return self.outcome in (RunOutcome.FAILED, RunOutcome.BUILD_FAILED)

    @property
    def lacks_part_of_build(self) -> bool:
        """Return whether the build has failed for lack of a file or package, as opposed to an error in the code."""
        return self.outcome is RunOutcome.BUILD_FAILED and bool(_MISSING_PART_PATTERN.search(self.output))

    @property
    def test_report(self) -> ReportedTests:
        """Return the results of the individual tests, or an empty report if those results are unknown."""
        return self.report if isinstance(self.report, ReportedTests) else ReportedTests()

    def add_starts_and_time_of(self, earlier: RunResult) -> RunResult:
        """Return a copy of this result that also counts the command starts and the total time of the ``earlier``
        run.
        """
        starts = earlier.starts + self.starts
        seconds = earlier.total_seconds + self.total_seconds
        return replace(self, starts=starts, total_seconds=seconds)

    def combine_with_first_failure(self, failure: RunResult) -> RunResult:
        """Combine this result of a repeated run with the ``failure`` of the first run.

        If the repeated run has passed, the combined outcome is ``FLAKY``.
        """
        return replace(self.add_starts_and_time_of(failure), outcome=RunOutcome.FLAKY if self.passed else self.outcome)

    def copy_without_starts_and_time(self) -> RunResult:
        """Return a copy of this result for another submission to reuse.

        Its count of command starts and its total time are zero.
        """
        return replace(self, starts=0, total_seconds=0.0)

    def to_evidence_run(self, kind: RunKind) -> EvidenceRun:
        """Convert this result to the form that is stored on the board."""
        is_counted = isinstance(self.report, ReportedTests) and (self.passed or self.outcome is RunOutcome.FAILED)
        passed = len(self.test_report.passed) if is_counted else None
        return EvidenceRun(kind.value, self.outcome.value, passed, self.starts, round(self.total_seconds * 1000))


def make_run_result(command: str, ended: CommandExit, report: ReportedTests | NoReportReason, output: str) -> RunResult:
    """Return the result of a command from its exit status, its test report and its ``output``."""
    message = "" if ended.succeeded else f"`{text.to_short_line(command)}` {ended}:\n{_excerpt_failure_output(output)}"
    outcome = _classify_outcome(ended, report, output)
    start_error = find_shell_start_error(command, ended, output)
    return RunResult(outcome, report, message, seconds=ended.seconds, start_error=start_error)


def _classify_outcome(ended: CommandExit, report: ReportedTests | NoReportReason, output: str) -> RunOutcome:
    if ended.succeeded:
        return RunOutcome.PASSED
    if ended.stop is CommandEndCause.TIMEOUT:
        return RunOutcome.TIMED_OUT
    if ended.code + (128 if ended.stop is CommandEndCause.SIGNAL else 0) == _SIGKILL_EXIT_CODE:
        return RunOutcome.UNKNOWN
    tests = report if isinstance(report, ReportedTests) else ReportedTests()
    is_broken = not tests.failed and (tests.broken or _BUILD_FAILURE_PATTERN.search(output))
    return RunOutcome.BUILD_FAILED if is_broken else RunOutcome.FAILED


def _excerpt_failure_output(output: str) -> str:
    """Return an excerpt of a failed command's output: the lines around the first failure, and the last lines.

    Both are needed, because some test runners print only their totals at the end.
    """
    lines = [line[:_CHARS] for line in output.split("\n") if line.strip() and not _PROGRESS_LINE_PATTERN.match(line)]
    earlier = lines[:-_LINES]
    end = text.sanitize_last_lines("\n".join(lines[-_LINES:]), _LINES, _CHARS)
    first = next((number for number, line in enumerate(earlier) if _FAILURE_LINE_PATTERN.match(line)), None)
    if first is None:
        return end or "(it printed nothing)"
    failure = text.sanitize_text_beginning("\n".join(earlier[max(first - _LINES_BEFORE, 0) : first + _LINES]), _CHARS)
    return f"{failure}\n…\n{end}"
