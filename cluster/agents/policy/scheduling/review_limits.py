"""What follows from reviews that end without a verdict. They cost the task no try, so they have bounds of their own."""

from __future__ import annotations

from dataclasses import dataclass
from math import inf

from swoosh.state import AttemptOutcome, AttemptRole, BoardTask, TaskRules

AGAIN_SECONDS = 60.0
"""When the reviewers of a pool look again at a submission on which one of them came to no verdict."""
WITHOUT_VERDICT_MAX = 10
"""After so many reviews without a verdict, whatever the causes, a submission needs a person. It must be less than
``limits.ATTEMPTS_KEPT``."""


def is_undecided(task: BoardTask, rules: TaskRules) -> bool:
    """Whether the task's submission needs a person, because reviewers have come to no verdict. They still may."""
    reviews = (each for each in task.attempts or () if (each.role, each.number) == (AttemptRole.REVIEW, task.claims))
    ended = [each.outcome for each in reviews if each.outcome != AttemptOutcome.SUBMITTED]
    return (
        AttemptOutcome.QUESTION in ended
        or ended.count(AttemptOutcome.FAILED) >= rules.tries
        or len(ended) >= WITHOUT_VERDICT_MAX
    )


@dataclass(frozen=True, slots=True)
class Retry:
    """What a pool remembers of one submission on which its reviewers have come to no verdict.

    Attributes:
        due: when they may look again, by the monotonic clock.
        in_words: the command has answered in words, so its exit code alone cannot approve this submission later.
    """

    failures: int = 0
    due: float = -inf
    in_words: bool = False

    def after(self, outcome: str, rules: TaskRules, now: float, *, in_words: bool) -> Retry:
        """After one more review. A question, or as many failures as a task has tries, ends the pool's reviews."""
        if outcome not in (AttemptOutcome.FAILED, AttemptOutcome.QUESTION):
            return Retry(self.failures, self.due, in_words)
        gives_up = outcome == AttemptOutcome.QUESTION or self.failures + 1 >= rules.tries
        return Retry(self.failures + 1, inf if gives_up else now + AGAIN_SECONDS, in_words)
