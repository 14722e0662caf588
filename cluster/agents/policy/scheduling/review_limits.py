"""Limits the number of reviews that end without a verdict.

Such reviews do not count as failed attempts of the task, so they need separate limits.
"""

from dataclasses import dataclass
from math import inf

from swoosh.state import AttemptOutcome, TaskRules

REVIEW_RETRY_SECONDS = 60.0
"""After a review has ended without a verdict, the reviewers of the same pool wait this many seconds before they
review that submission again.
"""


@dataclass(frozen=True, slots=True)
class ReviewRetryState:
    """Tracks a pool's retries for one submission on which its reviewers have reached no verdict.

    Attributes:
        due: The reviewers may review the submission again at this time of the monotonic clock.
    """

    failures: int = 0
    due: float = -inf

    def with_review_outcome(self, outcome: str, rules: TaskRules, now: float) -> ReviewRetryState:
        """Return the retry state after one more review of the submission has ended with ``outcome``.

        The pool stops reviewing the submission if a reviewer asks a question, or after ``rules.tries`` failed reviews.
        """
        if outcome not in (AttemptOutcome.FAILED, AttemptOutcome.QUESTION):
            return self
        gives_up = outcome == AttemptOutcome.QUESTION or self.failures + 1 >= rules.tries
        return ReviewRetryState(self.failures + 1, inf if gives_up else now + REVIEW_RETRY_SECONDS)
