"""Runs a check for a merger, and records its start and its result in the log."""

from __future__ import annotations

from collections.abc import Sequence

from cluster.agents.checks.result import CheckResult, CheckStatus
from cluster.agents.merging.interfaces import MergeRepository, TrialMerge
from cluster.agents.merging.log import QueueLog, Snapshot
from cluster.agents.merging.notes import Notes
from cluster.agents.policy.merging.problems import Problem, files_rewritten
from cluster.agents.policy.text import listed
from cluster.runtime.clock import Clock
from swoosh.client.tasks import FinishedCheck
from swoosh.state import CheckOutcome, CheckPurpose

AGAIN_SECONDS = 600.0
"""How soon a failed check that holds up the queue is run again. The cause may lie outside the repository."""
_OUTCOMES = {CheckStatus.PASSED: CheckOutcome.PASSED, CheckStatus.SETUP_FAILED: CheckOutcome.SETUP_FAILED}
_TASKS_NAMED = 5


class RecordedChecks:
    """The checks of one merger. Each may take ``seconds``."""

    def __init__(self, repository: MergeRepository, log: QueueLog, notes: Notes, clock: Clock, seconds: float) -> None:
        self._repository, self._log, self._notes, self._clock, self._seconds = repository, log, notes, clock, seconds

    async def run(
        self,
        snapshot: Snapshot,
        purpose: CheckPurpose,
        merged: TrialMerge,
        tasks: Sequence[str] = (),
        *,
        retest: bool = False,
    ) -> CheckResult:
        """Check a commit into which these tasks were merged.

        At its start, the board gets the present reasons why tasks wait: with an outdated one, it would seem during a
        long check that only a person can help. A ``retest`` of files that are known to fail leaves them as they are.
        Nothing is recorded if no workspace can be made, since that is tried again every few seconds.
        """

        async def announce() -> None:
            if not retest:
                await self._log.explain()
            await self._log.start_check(purpose, tasks, self._seconds)

        rules, result, began = snapshot.rules, CheckResult(), self._clock.monotonic()
        if rules.check or rules.setup:
            result = await self._repository.check(merged.commit, rules, self._seconds, announce)
        counted = tasks if purpose is CheckPurpose.BATCH else ()
        check = FinishedCheck(
            purpose=purpose,
            tree=merged.tree,
            outcome=_OUTCOMES.get(result.status, CheckOutcome.FAILED),
            command=rules.check,
            setup=rules.setup or "",
            submissions={name: snapshot.waiting[name].commit for name in counted},
            duration_ms=round((self._clock.monotonic() - began) * 1000),
            output=result.output if rules.check or not result.passed else "",  # else it would count as checked
            failure=result.text,
            machine=snapshot.machine,
        )
        await self._log.finish_check(check)
        if result.rewritten:
            self._notes.warnings.warn(files_rewritten(result.rewritten), about=result.rewritten)
            await self._notes.warnings.record(snapshot.queue)  # nobody must see the merge without it
        elif result.passed:
            self._notes.warnings.clear(Problem.FILES_REWRITTEN)
        if result.passed and snapshot.results(merged.tree).failures(merged.tree):
            blameless = f", so {listed(tasks, _TASKS_NAMED)} is not to blame" if len(tasks) == 1 else ""
            self._notes.say(f"the check is flaky: it failed and then passed on the same files{blameless}")
        return result
