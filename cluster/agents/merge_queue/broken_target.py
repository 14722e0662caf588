"""Schedules further checks while the target fails the check by itself, since the cause may be temporary."""

import math

from cluster.agents.merging.recorded_checks import RETEST_SECONDS
from cluster.agents.policy.merging.check_results import RecordedCheckResults
from cluster.runtime.clock import Clock

REPAIR_RETRY_SECONDS = 3_600.0
"""Sets how soon the submissions that have not fixed a failing target branch are all tried again."""


class BrokenTargetRetrySchedule:
    """Schedules retries while the target branch fails the check by itself.

    It tracks when to check the branch again, and which submissions have failed to fix it. This state belongs to one
    merger, so a new merger tries every submission once more.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._retest_at = self._next_round_at = -math.inf
        self._round_began = 0
        """The number of the last check before the current round of tries."""
        self._tried: set[tuple[str, str]] = set()
        """The rules' hash and the tree of each failed try. The log may drop these when other mergers record checks."""

    @property
    def is_retest_due(self) -> bool:
        """Return whether it is time to run the check on the target branch by itself again."""
        return self._clock.monotonic() >= self._retest_at

    def reset_tried_submissions_if_due(self, results: RecordedCheckResults) -> None:
        """Forget which submissions have failed to fix the target branch, so that all are tried again.

        Do so only if the retry interval is over, or the target branch has passed its check.
        """
        if self._clock.monotonic() >= self._next_round_at or results.has_tree_passed(results.target):
            self._next_round_at = math.inf
            self._tried = set()
            self._round_began = max((each.number for each in results.checks), default=0)

    def should_skip_submission(self, tree: str, results: RecordedCheckResults) -> bool:
        """Return whether a submission has already failed to fix the broken target branch in the current round of tries.

        ``tree`` is the result of merging that submission.
        """
        if results.fails_to_repair_target(tree, self._round_began):
            self._tried.add((results.rules, tree))
        return results.is_target_broken and (results.rules, tree) in self._tried

    def mark_target_checked(self) -> None:
        """Note that the target itself was just checked, and schedule its next check."""
        self._retest_at = self._clock.monotonic() + RETEST_SECONDS

    def mark_all_submissions_tried(self) -> None:
        """Note that no waiting submission fixes the target, and schedule the next round of tries."""
        self._next_round_at = min(self._next_round_at, self._clock.monotonic() + REPAIR_RETRY_SECONDS)
