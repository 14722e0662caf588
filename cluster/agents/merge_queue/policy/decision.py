"""Decides which check the merge queue runs next, which submissions it merges, and which task it blames.

The accepted submissions are merged one on top of the other, starting at the target but without moving it. That gives a
chain of candidates, each with a git tree. The policy knows only the recorded checks of trees, so a restarted merger
continues a bisection where it was.

- A batch is the first few candidates. Only its last tree is checked. If that passes, all of them are merged.
- If a tree has failed, the first half of the candidates up to it is checked next.
- The first candidate is blamed when its tree has failed, then the target has passed, and then the tree has failed
  again. So neither a flaky test nor an outage of something that the check needs counts as a failed attempt.
- While the target fails by itself, each submission is tried alone, since it may fix the target, and none is blamed.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass

from cluster.agents.policy.merging.check_results import RecordedCheckResults
from swoosh import limits
from swoosh.state import Check, CheckPurpose

BATCH_MAX = limits.MERGE_BATCH_MAX
_ASSUMED_PASSED_SUBMISSIONS = 10
"""Sets how many imaginary passed submissions are counted when the batch size is chosen.

They keep one early failure from shrinking batches to a single submission.
"""
_BATCH_FRACTION = 0.7
"""Sets the batch size, as a fraction of the average number of good submissions between two bad ones.

The value is about ln 2, so a batch passes about every second time. A check gives the most information when both results
are equally likely.
"""


@dataclass(frozen=True, slots=True)
class MergeCandidate:
    """Holds a submission that is merged on top of the target branch and the candidates before it.

    ``checks`` are the recorded checks of the submission's task.
    """

    task: str
    tree: str
    checks: tuple[Check, ...] = ()


@dataclass(frozen=True, slots=True)
class CheckBatch:
    """Tells the merge queue to check the first ``size`` candidates together."""

    size: int


@dataclass(frozen=True, slots=True)
class CheckTargetAlone:
    """Tells the merge queue to check the target branch by itself, without any submission."""


@dataclass(frozen=True, slots=True)
class MergeBatch:
    """Tells the merge queue to merge the first ``size`` candidates into the target branch. They have passed
    ``check``.
    """

    size: int
    check: Check


@dataclass(frozen=True, slots=True)
class BlameFirstCandidate:
    """Tells the merge queue to send the first candidate back as failed.

    ``check`` is that candidate's last failed check.
    """

    check: Check


@dataclass(frozen=True, slots=True)
class WaitForTargetFix:
    """Tells the merge queue to wait, because the target branch fails the check by itself and no submission fixes it."""


QueueDecision = CheckBatch | CheckTargetAlone | MergeBatch | BlameFirstCandidate | WaitForTargetFix


def choose_batch_size(results: RecordedCheckResults) -> int:
    """Return how many submissions to check together. The number grows with passes, and shrinks with failures."""
    batches = [each for each in results.checks if each.purpose == CheckPurpose.BATCH]
    failed_alone = Counter(each.tree for each in batches if each.tasks == 1 and not each.passed)
    bad = sum(results.has_tree_failed_repeatedly(tree) for tree in failed_alone)
    good = sum(each.tasks for each in batches if each.passed) + _ASSUMED_PASSED_SUBMISSIONS
    return max(1, min(BATCH_MAX, round(_BATCH_FRACTION * good / bad))) if bad else BATCH_MAX


def count_candidates_needed(results: RecordedCheckResults, next_checks: Sequence[Check]) -> int:
    """Return how many merge candidates must be prepared for ``decide_queue_step``.

    ``next_checks`` are the recorded checks of the next submission. A submission that was checked before needs a full
    batch, because its earlier batch may have passed or may be under bisection.
    """
    if results.is_target_broken:
        return 1
    return BATCH_MAX if next_checks else choose_batch_size(results)


def decide_queue_step(
    candidates: Sequence[MergeCandidate], results: RecordedCheckResults, *, retest: bool
) -> QueueDecision:
    """Decide the next step of the queue. ``retest`` means that it is time to check a broken target again.

    There must be at least one candidate, unless the target is broken.
    """
    if passed_batch := _find_passed_batch(candidates, results):
        return passed_batch
    if results.is_target_broken:
        if retest:
            return CheckTargetAlone()
        return CheckBatch(1) if candidates else WaitForTargetFix()
    failing = next(
        (size for size, each in enumerate(candidates, 1) if results.list_failures_since_last_pass(each.tree)), None
    )
    if failing is None:
        return CheckBatch(min(choose_batch_size(results), len(candidates)))
    if failing > 1:
        return CheckBatch(failing // 2)
    return _decide_after_failure(candidates[0], results)


def _find_passed_batch(candidates: Sequence[MergeCandidate], results: RecordedCheckResults) -> MergeBatch | None:
    """Find the longest run of leading candidates that have passed one check together, on any machine."""
    for size in range(len(candidates), 0, -1):
        last = candidates[size - 1]
        for check in last.checks:
            is_valid = check.passed and (check.tree, check.rules) == (last.tree, results.rules)
            if is_valid and all(check in each.checks for each in candidates[:size]):
                return MergeBatch(size, check)
    return None


def _decide_after_failure(first: MergeCandidate, results: RecordedCheckResults) -> QueueDecision:
    """Decide whether to blame the first candidate, whose tree has failed, or to run another check first."""
    failures = results.list_failures_since_last_pass(first.tree)
    passes = [
        each for each in results.list_checks_of_tree(results.target) if each.passed and each.number > failures[0].number
    ]
    if not passes or not results.has_tree_passed(results.target):
        return CheckTargetAlone()
    # Otherwise the failure was that of an earlier submission with the same files, and its cause may be gone.
    is_own = failures[-1] in first.checks
    return BlameFirstCandidate(failures[-1]) if is_own and failures[-1].number > passes[0].number else CheckBatch(1)
