"""The result of running a command on one set of files, and what an agent is told about a failure."""

from __future__ import annotations

import re
from dataclasses import dataclass, replace

from cluster.agents.evidence.policy.reports import NoReport, Report
from cluster.agents.policy import text
from cluster.agents.policy.runs import Exit, Stop
from swoosh.state import EvidenceRun, RunKind, RunOutcome

_BUILD_FAILURE = re.compile(
    r"^(?:E {3})?(?:ImportError|ModuleNotFoundError|SyntaxError)\b|Cannot find (?:module|package) |\berror TS\d+:"
    r"|^error: could not compile |\[(?:build|setup) failed\]$|^CMake Error|:\d{1,9}: (?:fatal )?error: "
    r"|undefined reference to |No rule to make target |COMPILATION ERROR",
    re.MULTILINE,
)
_FAILURE = re.compile(r" *+(?:not ok |--- FAIL|FAIL\b|✖ |● |\d+ failing$|failures:$|=++ (?:FAILURES|ERRORS) |error\b)")
_PROGRESS = re.compile(r" *+(?:=== (?:RUN|PAUSE|CONT|NAME)|--- PASS)")
_LINES_BEFORE, _LINES, _CHARS = 4, 25, 1_400
_KILLED = 128 + 9
"""The exit code of a shell whose command got SIGKILL, as when the machine has no memory left."""


@dataclass(frozen=True, slots=True)
class RunResult:
    """What came of a command, perhaps after it was repeated.

    Attributes:
        output: how it ended, with the part of its output that tells why. It is cleaned, and empty after a pass.
        rewritten: the tracked files that the setup or the command has changed.
        seconds: how long the command itself took the last time.
        starts, total_seconds: what this result has cost, workspaces included.
    """

    outcome: RunOutcome
    report: Report | NoReport = NoReport.MISSING
    output: str = ""
    rewritten: tuple[str, ...] = ()
    seconds: float = 0.0
    starts: int = 0
    total_seconds: float = 0.0

    @property
    def passed(self) -> bool:
        """Whether it has passed, if only when it was repeated."""
        return self.outcome in (RunOutcome.PASSED, RunOutcome.FLAKY)

    @property
    def failed(self) -> bool:
        """Whether it has failed. A result that is unknown has neither passed nor failed."""
        return self.outcome in (RunOutcome.FAILED, RunOutcome.BUILD_FAILED)

    @property
    def tests(self) -> Report:
        """The single tests, as far as they are known."""
        return self.report if isinstance(self.report, Report) else Report()

    def after(self, earlier: RunResult) -> RunResult:
        """This result, with the cost of an earlier run added."""
        starts, seconds = earlier.starts + self.starts, earlier.total_seconds + self.total_seconds
        return replace(self, starts=starts, total_seconds=seconds)

    def repeating(self, failure: RunResult) -> RunResult:
        """What counts if this run has repeated a failed one."""
        return replace(self.after(failure), outcome=RunOutcome.FLAKY if self.passed else self.outcome)

    def reused(self) -> RunResult:
        """This result for a further submission, which it costs nothing."""
        return replace(self, starts=0, total_seconds=0.0)

    def recorded(self, kind: RunKind) -> EvidenceRun:
        """The form for the board."""
        is_counted = isinstance(self.report, Report) and (self.passed or self.outcome is RunOutcome.FAILED)
        passed = len(self.tests.passed) if is_counted else None
        return EvidenceRun(kind.value, self.outcome.value, passed, self.starts, round(self.total_seconds * 1000))


def result_of(command: str, ended: Exit, report: Report | NoReport, output: str) -> RunResult:
    """The result of a command that has ended so, and has printed ``output``."""
    said = "" if ended.succeeded else f"`{text.short_line(command)}` {ended}:\n{_excerpt(output)}"
    return RunResult(_outcome(ended, report, output), report, said, seconds=ended.seconds)


def _outcome(ended: Exit, report: Report | NoReport, output: str) -> RunOutcome:
    if ended.succeeded:
        return RunOutcome.PASSED
    if ended.stop is Stop.TIMEOUT:
        return RunOutcome.TIMED_OUT
    if ended.code + (128 if ended.stop is Stop.SIGNAL else 0) == _KILLED:
        return RunOutcome.UNKNOWN
    tests = report if isinstance(report, Report) else Report()
    is_broken = not tests.failed and (tests.broken or _BUILD_FAILURE.search(output))
    return RunOutcome.BUILD_FAILED if is_broken else RunOutcome.FAILED


def _excerpt(output: str) -> str:
    """The first failure and the end. Some runners end with nothing but their totals."""
    lines = [line[:_CHARS] for line in output.split("\n") if line.strip() and not _PROGRESS.match(line)]
    earlier, end = lines[:-_LINES], text.tail("\n".join(lines[-_LINES:]), _LINES, _CHARS)
    first = next((number for number, line in enumerate(earlier) if _FAILURE.match(line)), None)
    if first is None:
        return end or "(it printed nothing)"
    failure = text.head("\n".join(earlier[max(first - _LINES_BEFORE, 0) : first + _LINES]), _CHARS)
    return f"{failure}\n…\n{end}"
