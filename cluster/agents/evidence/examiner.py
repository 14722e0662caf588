"""Decides which runs a submission gets, and in which order. The ``Checker`` makes each run.

Work is blamed for a failed check as in the merge queue: it has failed, then its base has passed, and then it has failed
again while no other check ran. So neither a flaky test, nor an outage, nor a port that two checks share costs a try.
"""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, replace

from cluster.agents.evidence.interfaces import Checker
from cluster.agents.evidence.policy.conclusions import NOT_RUN, SLOW_SECONDS, EvidenceMode, Results
from cluster.agents.evidence.policy.diff import Combination, Diff
from cluster.agents.evidence.policy.reports import missing_from
from cluster.agents.evidence.policy.results import RunResult
from cluster.agents.interfaces import RepositoryError
from cluster.agents.policy import text
from cluster.agents.policy.ecosystems.settings import Inseparable
from swoosh.state import RunKind, RunOutcome, TaskRules

_TREES_KEPT = 64
_Key = tuple[str, str]
"""A tree, and the hash of the commands that ran on it."""


@dataclass(frozen=True, slots=True)
class Work:
    """What is examined: the ``commit`` that an attempt has made on ``base``. They are equal if it changed nothing."""

    base: str
    commit: str
    diff: Diff
    rules: TaskRules
    acceptance: str | None = None


@dataclass(frozen=True, slots=True)
class Failed:
    """The work fails through its own fault. The ``reason`` has the output."""

    reason: str


class Examiner:
    """Examines the submissions of one process's workers. They share the results for their bases."""

    def __init__(self, checker: Checker, mode: EvidenceMode) -> None:
        self._checker, self._mode = checker, mode
        self._known: dict[_Key, RunResult] = {}
        self._running: dict[_Key, asyncio.Event] = {}
        self._without_report: set[str] = set()
        """The bases whose check fails if its runner is asked for a report."""

    async def conflicts(self, work: Work) -> tuple[str, ...]:
        """The files in which the work no longer merges. If that cannot be found out now, the merge queue does it."""
        if self._mode is EvidenceMode.OFF or work.commit == work.base:
            return ()
        try:
            return await self._checker.conflicts(work.base, work.commit, work.rules)
        except (RepositoryError, OSError):
            return ()

    def runs_the_check(self, work: Work) -> bool:
        """Whether ``examine`` does, which may take minutes."""
        return self._mode is not EvidenceMode.OFF and bool(work.rules.check) and work.commit != work.base

    async def examine(self, work: Work) -> Results | Failed:
        """Run the check, the acceptance command, and the check on combinations of old and new files."""
        results = dict[RunKind, RunResult]()
        base = own = NOT_RUN
        if self.runs_the_check(work):
            base, own = results[RunKind.BASE], results[RunKind.SUBMISSION] = await self._check(work)
            if own.failed and base.passed:
                return _failed("the work fails the check, which passes without it", own)
        if command := work.acceptance:
            after = results[RunKind.ACCEPTANCE_AFTER] = await self._accept(work, work.commit, command, alone=True)
            if after.failed:
                return _failed("the work fails the task's acceptance command", after)
            before = after.reused() if work.commit == work.base else NOT_RUN
            if after.passed and before is NOT_RUN:
                before = await self._accept(work, work.base, command, alone=False)
            results[RunKind.ACCEPTANCE_BEFORE] = before
        if own.passed:
            results |= await self._combinations(work, base, own)
        return results

    async def _check(self, work: Work) -> tuple[RunResult, RunResult]:
        """The results of the base and of the submission."""
        base, own = await self._known_base(work), await self._run(work, work.commit)
        may_be_outdated = not base.passed and not base.starts  # it may have failed in an outage that is over
        if (may_be_outdated and (own.passed or own.failed)) or (own.failed and base.passed):
            base = (await self._run_base(work)).after(base)
        if own.failed:
            own = (await self._run(work, work.commit, alone=base.passed)).repeating(own)
        if own.passed and work.base not in self._without_report:
            await self._remember(work, work.commit, own)  # after a merge, these are often the files of the next base
        return base, own

    async def _combinations(self, work: Work, base: RunResult, own: RunResult) -> dict[RunKind, RunResult]:
        diff, results = work.diff, dict[RunKind, RunResult]()
        seconds = base.seconds if base.passed else own.seconds  # work must not escape by making the check slow
        for kind, files in ((RunKind.OLD_TESTS, diff.old_tests), (RunKind.NEW_TESTS, diff.new_tests)):
            if diff.has_inline_tests:
                results[kind] = NOT_RUN
            elif files is None:
                results[kind] = RunResult(RunOutcome.NOT_NEEDED)
            elif seconds > SLOW_SECONDS and self._mode is not EvidenceMode.FULL:
                results[kind] = RunResult(RunOutcome.TOO_SLOW)
            elif kind is RunKind.OLD_TESTS:
                results[kind] = await self._confirmed(work, files)
            else:
                results[kind] = await self._new_tests(work, files, base)
        if diff.settings:
            try:
                results[RunKind.OLD_SETTINGS] = await self._confirmed(work, diff.old_settings())
            except Inseparable:
                results[RunKind.OLD_SETTINGS] = NOT_RUN
        return results

    async def _new_tests(self, work: Work, files: Combination, base: RunResult) -> RunResult:
        """They are expected to fail on the old code. That is repeated only if the report blames old tests alone."""
        first = await self._run(work, files)
        if not (first.failed and first.tests.failed) or missing_from(first.tests.failed, base.tests.passed):
            return first
        return (await self._run(work, files)).repeating(first)

    async def _accept(self, work: Work, commit: str, command: str, *, alone: bool) -> RunResult:
        """Run the acceptance command, and repeat it if it fails. If the setup fails, its result is unknown."""
        result = await self._run(work, commit, command)
        if result.failed:
            result = (await self._run(work, commit, command, alone=alone)).repeating(result)
        return result if result.starts else replace(result, outcome=RunOutcome.UNKNOWN)

    # --- bases --------------------------------------------------------------------------------------------------------

    async def _known_base(self, work: Work) -> RunResult:
        """The base's result. Of the workers that need it at the same time, one runs the check and the others wait."""
        key = await self._key(work, work.base)
        while key in self._running:
            await self._running[key].wait()
        if key in self._known:
            return self._known[key].reused()
        self._running[key] = asyncio.Event()
        try:
            return await self._run_base(work)
        finally:
            self._running.pop(key).set()

    async def _run_base(self, work: Work) -> RunResult:
        result = await self._confirmed(work, work.base)
        if result.failed and result.starts and work.base not in self._without_report:
            plain = await self._run(work, work.base, work.rules.check)
            result = plain.after(result) if plain.passed else result.after(plain)
            if plain.passed:
                self._without_report.add(work.base)
        await self._remember(work, work.base, result)
        return result

    async def _remember(self, work: Work, commit: str, result: RunResult) -> None:
        if result.outcome is not RunOutcome.UNKNOWN:
            self._known[await self._key(work, commit)] = result
        if len(self._known) > _TREES_KEPT:
            del self._known[next(iter(self._known))]

    async def _key(self, work: Work, commit: str) -> _Key:
        return await self._checker.tree(commit), work.rules.check_hash

    # --- single runs --------------------------------------------------------------------------------------------------

    async def _confirmed(self, work: Work, files: str | Combination) -> RunResult:
        """Run the check. If it fails, repeat it while no other check runs."""
        first = await self._run(work, files)
        return (await self._run(work, files, alone=True)).repeating(first) if first.failed else first

    async def _run(
        self, work: Work, files: str | Combination, command: str | None = None, *, alone: bool = False
    ) -> RunResult:
        """Run a command as it is, or else the check with a report of single tests. ``files`` may be a commit."""
        checker, rules = self._checker, work.rules
        with_report = command is None and work.base not in self._without_report
        try:
            commit = files if isinstance(files, str) else await checker.combine(work.base, work.commit, files)
            return await checker.run(commit, rules, command or rules.check, alone=alone, with_report=with_report)
        except (RepositoryError, OSError) as error:
            return RunResult(RunOutcome.UNKNOWN, output=text.head(str(error)))


def _failed(what: str, result: RunResult) -> Failed:
    names = text.named_files((*result.tests.failed, *result.tests.broken), 3)
    return Failed(text.clean(f"{what}{f' ({names})' if names else ''}. {result.output}"))
