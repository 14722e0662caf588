"""The merge queue: which check runs next, what lands, and which task is blamed.

The accepted submissions are merged into the target one on top of the other, without moving it. That gives a row of
candidates, each with a git tree. All that the policy knows are the recorded checks of trees, so a merger that starts
anew goes on with a bisection where it stands.

- A batch is the first few candidates. Only its last tree is checked; if that passes, all of them land.
- If a tree has failed, the first half of the candidates up to it is checked next.
- The first candidate is blamed when its tree has failed, then the target has passed, and then it has failed again. So
  neither a flaky test nor an outage of something that the check needs costs a task a try.
- While the target fails by itself, each submission is tried alone, since it may mend the target, and none is blamed.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass

from cluster.agents.policy.merging.check_results import Results
from swoosh import limits
from swoosh.state import Check, CheckPurpose

BATCH_MAX = limits.MERGE_BATCH_MAX
_ASSUMED_GOOD = 10
"""Counted as good submissions besides the real ones, so that one early failure does not shrink batches to nothing."""
_SHARE = 0.7
"""ln 2. A batch of this share of the submissions between two bad ones passes about every second time, and a check
tells most when both results are equally likely."""


@dataclass(frozen=True, slots=True)
class Candidate:
    """A submission, merged into the target and the candidates before it. ``checks`` are those of its task."""

    task: str
    tree: str
    checks: tuple[Check, ...] = ()


@dataclass(frozen=True, slots=True)
class CheckBatch:
    """Check the first ``size`` candidates together."""

    size: int


@dataclass(frozen=True, slots=True)
class CheckTarget:
    """Check the target by itself."""


@dataclass(frozen=True, slots=True)
class Land:
    """Move the target to the first ``size`` candidates, which have passed ``check``."""

    size: int
    check: Check


@dataclass(frozen=True, slots=True)
class Blame:
    """Send the first candidate back. ``check`` is its last failure."""

    check: Check


@dataclass(frozen=True, slots=True)
class TargetBroken:
    """The target fails by itself, and no submission mends it."""


Decision = CheckBatch | CheckTarget | Land | Blame | TargetBroken


def batch_size(results: Results) -> int:
    """How many submissions to check together. It grows with each one that passes, and shrinks with each bad one."""
    batches = [each for each in results.checks if each.purpose == CheckPurpose.BATCH]
    failed_alone = Counter(each.tree for each in batches if each.tasks == 1 and not each.passed)
    bad = sum(results.has_failed(tree) for tree in failed_alone)
    good = sum(each.tasks for each in batches if each.passed) + _ASSUMED_GOOD
    return max(1, min(BATCH_MAX, round(_SHARE * good / bad))) if bad else BATCH_MAX


def row_length(results: Results, next_checks: Sequence[Check]) -> int:
    """How many candidates ``decide`` needs, if the next submission has been in ``next_checks``.

    One that was checked before may be part of a tree that has passed, or of one that is being bisected.
    """
    if results.is_target_broken:
        return 1
    return BATCH_MAX if next_checks else batch_size(results)


def decide(candidates: Sequence[Candidate], results: Results, *, retest: bool) -> Decision:
    """The next step of the queue. With ``retest``, it is time to see whether a broken target still fails.

    There must be a candidate, unless the target is broken.
    """
    if landing := _landing(candidates, results):
        return landing
    if results.is_target_broken:
        if retest:
            return CheckTarget()
        return CheckBatch(1) if candidates else TargetBroken()
    failing = next((size for size, each in enumerate(candidates, 1) if results.failures(each.tree)), None)
    if failing is None:
        return CheckBatch(min(batch_size(results), len(candidates)))
    if failing > 1:
        return CheckBatch(failing // 2)
    return _judge(candidates[0], results)


def _landing(candidates: Sequence[Candidate], results: Results) -> Land | None:
    """The most candidates that have passed one check together, on any machine."""
    for size in range(len(candidates), 0, -1):
        last = candidates[size - 1]
        for check in last.checks:
            is_valid = check.passed and (check.tree, check.rules) == (last.tree, results.rules)
            if is_valid and all(check in each.checks for each in candidates[:size]):
                return Land(size, check)
    return None


def _judge(first: Candidate, results: Results) -> Decision:
    """What to do about the first candidate, whose tree has failed."""
    failures = results.failures(first.tree)
    passes = [each for each in results.of(results.target) if each.passed and each.number > failures[0].number]
    if not passes or not results.has_passed(results.target):
        return CheckTarget()
    is_own = failures[-1] in first.checks  # else an earlier submission had the same files; the machine may be mended
    return Blame(failures[-1]) if is_own and failures[-1].number > passes[0].number else CheckBatch(1)
