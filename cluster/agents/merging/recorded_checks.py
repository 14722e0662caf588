"""Runs a check for a merger, and records its start and its result in the log."""

from collections.abc import Sequence

from cluster.agents.checks.result import CheckResult, CheckStatus
from cluster.agents.merging.acceptance import AcceptanceCommands
from cluster.agents.merging.backoff import RetryBackoff
from cluster.agents.merging.interfaces import MergeRepository, TrialMerge
from cluster.agents.merging.log import MergerLog, QueueSnapshot
from cluster.agents.merging.notes import MergerReporter
from cluster.agents.policy.merging.problems import build_rewritten_files_warning
from cluster.agents.policy.rules import is_last_try
from cluster.common.text import format_name_list
from cluster.runtime.clock import Clock
from swoosh.client.tasks import FinishedCheck
from swoosh.state import CheckOutcome, CheckPurpose
from swoosh.status.problem_codes import ProblemCode

RETEST_SECONDS = 600.0
"""Sets how soon a failed check that blocks the merge queue is run again, since the cause of the failure may be
outside the repository.
"""
_OUTCOMES_BY_CHECK_STATUS = {
    CheckStatus.PASSED: CheckOutcome.PASSED,
    CheckStatus.SETUP_FAILED: CheckOutcome.SETUP_FAILED,
    CheckStatus.SETUP_INCONCLUSIVE: CheckOutcome.SETUP_FAILED,
    CheckStatus.SETUP_UNEXPLAINED: CheckOutcome.SETUP_FAILED,
}
_TASKS_NAMED_MAX = 5


class CheckRecorder:
    """Runs one merger's checks, and records them in the log. Each check may take at most ``seconds``."""

    def __init__(
        self, repository: MergeRepository, log: MergerLog, notes: MergerReporter, clock: Clock, seconds: float
    ) -> None:
        self._repository = repository
        self._log = log
        self._notes = notes
        self._clock = clock
        self._seconds = seconds
        self._backoff = RetryBackoff(clock)
        self.acceptance = AcceptanceCommands(repository, clock, seconds)

    async def run_and_record_check(
        self,
        snapshot: QueueSnapshot,
        purpose: CheckPurpose,
        merged: TrialMerge,
        tasks: Sequence[str] = (),
        *,
        onto: str | None = None,
        retest: bool = False,
    ) -> CheckResult:
        """Run the project's check on the trial merge ``merged``, and record it in the log.

        The merge contains the submissions of ``tasks``, on top of the commit ``onto``.

        When the check starts, also record the current reasons for delays. Otherwise an outdated reason could suggest,
        during a long check, that a person must act. A ``retest`` of files that are known to fail leaves the reasons
        unchanged.

        Raises:
            RepositoryError: No workspace can be created, or the setup has failed and ``tasks`` are not known to be the
                cause. No result is recorded then, so no task is blamed.
        """

        async def announce() -> None:
            if not retest:
                await self._log.record_warnings_and_delays()
            await self._log.record_check_start(purpose, tasks, self._seconds)

        rules = snapshot.rules
        result = CheckResult()
        began = self._clock.monotonic()
        if rules.check or rules.setup:
            self._backoff.raise_while_paused(key := (merged.tree, rules.check_hash, purpose))
            may_blame_task = purpose is CheckPurpose.BATCH and len(tasks) == 1
            is_final = is_last_try(snapshot.waiting[tasks[0]], rules) if may_blame_task else not (tasks or retest)
            result = await self._repository.check(merged.commit, rules, self._seconds, announce, is_final=is_final)
            if tasks and await self._may_be_outage(result, onto, merged):
                advice = (
                    "It is unknown whether the work is the cause, so SWOOSH keeps trying. If it is, send it back with "
                    "`swoosh task retry`."
                )
                raise self._backoff.begin_pause(key, f"{result.text}\n{advice}")
        counted = tasks if purpose is CheckPurpose.BATCH else ()
        check = FinishedCheck(
            purpose=purpose,
            tree=merged.tree,
            outcome=_OUTCOMES_BY_CHECK_STATUS.get(result.status, CheckOutcome.FAILED),
            command=rules.check,
            setup=rules.setup or "",
            submissions={name: snapshot.waiting[name].commit for name in counted},
            duration_ms=round((self._clock.monotonic() - began) * 1000),
            # with an output, a run of the setup alone would count as a check
            output=result.output if rules.check or not result.passed else "",
            failure=result.text,
            machine=snapshot.machine,
        )
        await self._log.record_check_result(check)
        if result.rewritten:
            self._notes.warnings.raise_warning_once(
                build_rewritten_files_warning(result.rewritten, has_check=bool(rules.check)), about=result.rewritten
            )
            # Record the warning before anybody can see the merge.
            await self._notes.warnings.record_warning_changes(snapshot.queue)
        elif result.passed:
            self._notes.warnings.clear(ProblemCode.FILES_REWRITTEN)
        if result.passed and snapshot.get_recorded_check_results(merged.tree).list_failures_since_last_pass(
            merged.tree
        ):
            blameless = f", so {format_name_list(tasks, _TASKS_NAMED_MAX)} is not to blame" if len(tasks) == 1 else ""
            self._notes.notify(f"the check is flaky: it failed and then passed on the same files{blameless}")
        return result

    async def _may_be_outage(self, result: CheckResult, onto: str | None, merged: TrialMerge) -> bool:
        """Return whether the setup has failed in a way that runs with and without the work cannot explain."""
        if result.status is CheckStatus.SETUP_UNEXPLAINED:
            return onto is None or await self._repository.do_dependencies_differ(onto, merged.commit)
        return result.status is CheckStatus.SETUP_INCONCLUSIVE
