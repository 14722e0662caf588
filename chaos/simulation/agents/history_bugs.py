"""Plants bugs in how the target branch follows the user's branch. The docstring of each function describes its bug.

Both the simulation and the property test with real git must find each bug. ``patch`` is called like ``wrap_attribute``;
a test passes one that it can undo.
"""

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from chaos.simulation.patching import wrap_attribute
from cluster.agents.following import comparison
from cluster.agents.following.policy import decision
from cluster.agents.following.policy.taken_work import TakenWorkMatches
from cluster.agents.following.policy.work import BranchHistories
from cluster.agents.merge_queue import batches

Patch = Callable[[Any, str, Callable[[Any], Any]], None]


def overlook_a_rewrite(patch: Patch = wrap_attribute) -> None:
    """A rewritten branch is merged like any other."""
    patch(BranchHistories, "oldest_removed_commits", lambda _: [])


def merge_with_ancestors(patch: Patch = wrap_attribute) -> None:
    """A submission brings the commits below it."""

    async def own_change(*_: object) -> None:
        return None

    patch(batches, "find_change_to_rebase", lambda _: own_change)


def lose_carried_work(patch: Patch = wrap_attribute) -> None:
    """A rebuild leaves out the last task."""
    _patch_decision(
        patch, lambda step: replace(step, work=step.work[:-1]) if isinstance(step, decision.RebuildTarget) else step
    )


def overlook_copies(patch: Patch = wrap_attribute) -> None:
    """Work that the user has squashed or cherry-picked is not recognized as taken."""

    async def search(*_: object) -> TakenWorkMatches:
        return TakenWorkMatches({}, set())

    patch(comparison.BranchComparer, "_run_taken_work_search", lambda _: search)


def stay_after_a_squash(patch: Patch = wrap_attribute) -> None:
    """A branch with copies of work is not followed."""
    _patch_decision(
        patch,
        lambda step: decision.LeaveTargetUnchanged() if isinstance(step, decision.MergeBranchWithCopiedWork) else step,
    )


def _patch_decision(patch: Patch, change: Callable[[decision.FollowingDecision], decision.FollowingDecision]) -> None:
    patch(decision, "decide_following_step", lambda original: lambda *more, **how: change(original(*more, **how)))
