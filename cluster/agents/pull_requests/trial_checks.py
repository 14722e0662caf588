"""Runs the project's check, and then the task's acceptance command, on the work for one pull request.

The rules are those of the merge queue, for a batch with a single task.
"""

from cluster.agents.merge_queue.broken_target import BrokenTargetRetrySchedule
from cluster.agents.merge_queue.policy import decision
from cluster.agents.merging.log import QueueSnapshot
from cluster.agents.merging.notes import MergerReporter
from cluster.agents.merging.progress import MergerPassOutcome
from cluster.agents.merging.recorded_checks import CheckRecorder
from cluster.agents.policy.tasks.unmerged_dependencies import LISTED_DEPENDENCIES_MAX
from cluster.agents.pull_requests.policy.delivery import TaskFailure
from cluster.agents.pull_requests.trials import PullBranchTrial
from cluster.common.text import format_name_list
from cluster.runtime.clock import Clock
from swoosh.state import Check, CheckOutcome, CheckPurpose
from swoosh.status.problem_codes import ProblemCode
from swoosh.status.problems import Problem


class PullSubmissionChecker:
    """Runs the project's check on submissions before one merger opens their pull requests.

    It keeps no state except for when to check a failing base branch again.
    """

    def __init__(self, checks: CheckRecorder, notes: MergerReporter, clock: Clock) -> None:
        self._checks = checks
        self._notes = notes
        self._clock = clock
        self._broken: dict[tuple[str, ...], BrokenTargetRetrySchedule] = {}
        """For the base branch with each set of dependencies."""

    async def run_next_check_step(
        self, snapshot: QueueSnapshot, trial: PullBranchTrial
    ) -> Check | TaskFailure | MergerPassOutcome:
        """Take the next step in checking ``trial``, the planned content of a pull request.

        Return the check that the trial has passed, or a ``TaskFailure`` if the task is to blame for a failure.
        Otherwise run the next check that is due, and return the outcome of the pass.
        """
        name = trial.branch.task
        tree = trial.result.tree
        others = tuple(each.work.task for each in trial.included)
        task = snapshot.waiting[name]
        results = snapshot.get_recorded_check_results(trial.start.tree)
        self._broken = {key: each for key, each in self._broken.items() if snapshot.waiting.keys() >= {*key}}
        broken = self._broken.setdefault(others, BrokenTargetRetrySchedule(self._clock))
        broken.reset_tried_submissions_if_due(results)
        row = (
            []
            if broken.should_skip_submission(tree, results)
            else [decision.MergeCandidate(name, tree, task.checks or ())]
        )
        base = snapshot.rules.base + (
            f" with the work on {format_name_list(others, LISTED_DEPENDENCIES_MAX)}" if others else ""
        )
        match decision.decide_queue_step(row, results, retest=broken.is_retest_due):
            case decision.MergeBatch(_, check):
                if not await self._checks.acceptance.run_if_due(snapshot, name, trial.result):
                    failure = self._checks.acceptance.find_failure(snapshot, name, trial.result)
                    return TaskFailure(failure.explain(base)) if failure else check
            case decision.CheckBatch():
                await self._checks.run_and_record_check(
                    snapshot, CheckPurpose.BATCH, trial.result, [name], onto=trial.start.commit
                )
            case decision.CheckTargetAlone():
                await self._checks.run_and_record_check(
                    snapshot, CheckPurpose.TARGET, trial.start, retest=results.is_target_broken
                )
                broken.mark_target_checked()
            case decision.BlameFirstCandidate(check):
                fails = "breaks the setup" if check.outcome == CheckOutcome.SETUP_FAILED else "fails the check"
                return TaskFailure(f"merged into {base}, it {fails}: {task.check_failure or ''}")
            case decision.WaitForTargetFix():
                broken.mark_all_submissions_tried()
                why = f"only work that fixes {base} is merged now, because it fails by itself"
                detail = snapshot.queue.target_failure
                only = name if others else None
                self._notes.add_delay(Problem(ProblemCode.TARGET_BROKEN, why, detail=detail, task=only))
                return MergerPassOutcome.BLOCKED
        return MergerPassOutcome.CHANGED
