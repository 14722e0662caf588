"""The reason codes of mergers, for ``MergeWarning.code`` and ``BoardTask.delay_cause``.

A board may also have the codes of a later release, and delays without a code from an earlier one.
"""

from __future__ import annotations

from enum import StrEnum

from swoosh.state import MergeWarning


class Problem(StrEnum):
    """What a merger has found. Those that are in none of the sets below only delay tasks, and are never warnings."""

    COMMITS_LEFT_OUT = "commits"
    """The user's newest commits conflict with the target, or fail the check."""
    BASE_MISSING = "base_missing"
    BASE_REWRITTEN = "base_rewritten"
    """The target has commits that the user has amended or dropped."""
    TARGET_CHECKED_OUT = "target_checked_out"
    TARGET_DIVERGED = "target_diverged"
    """The target lacks its recorded commit, and cannot be restored."""
    TARGET_AHEAD = "target_ahead"
    """A forge merges by now, and its base branch lacks work that is on the target."""
    TARGET_BEHIND = "target_behind"
    """The remote does not let the target follow the forge's base branch."""
    TARGET_BROKEN = "target_broken"
    """The target fails the check by itself."""
    WORK_LOST = "work_lost"
    """The target was deleted while it had work that the base branch lacks."""
    WORK_RESTORED = "work_restored"
    KEYS_UNCERTIFIED = "keys_uncertified"
    REPOSITORY_ERROR = "repository_error"
    CLUSTER_ERROR = "cluster_error"
    PROJECT_HELD = "project_held"
    """The project takes no steps, for example because it is paused."""
    OTHER_MERGER = "other_merger"
    """Another merger has reserved the repository."""
    SUBMISSION_ERROR = "submission_error"
    """One submission cannot be fetched, merged, checked or delivered."""
    CANNOT_DELIVER = "cannot_deliver"
    """The project wants pull requests, and the merger is not set up to open them."""
    FORGE_UNAVAILABLE = "forge_unavailable"
    FORGE_RIGHTS = "forge_rights"
    """The token may not read or answer all feedback."""
    PULL_REQUEST_ERROR = "pull_request_error"
    """One pull request cannot be followed."""
    REWORK_UNMERGED = "rework_unmerged"
    """A pull request was merged while its task was being reworked."""


NEEDS = frozenset(
    {
        *(Problem.COMMITS_LEFT_OUT, Problem.BASE_MISSING),
        *(Problem.TARGET_CHECKED_OUT, Problem.TARGET_DIVERGED, Problem.TARGET_AHEAD),
    }
)
"""Only a person can end these. A merger then clears the warning."""
OUTAGES = frozenset({Problem.REPOSITORY_ERROR, Problem.FORGE_UNAVAILABLE, Problem.PULL_REQUEST_ERROR})
"""A merger tries again, and clears the warning when it succeeds. They need a person only if they last."""
NOTICES = frozenset({Problem.BASE_REWRITTEN, Problem.TARGET_BEHIND})
"""These hold up nothing. A merger clears the warning when its cause is gone."""
EVENTS = frozenset(
    {Problem.WORK_LOST, Problem.WORK_RESTORED, Problem.REWORK_UNMERGED, Problem.FORGE_RIGHTS, Problem.KEYS_UNCERTIFIED}
)
"""These happened at ``since_ms``, and are not cleared."""


def full_text(warning: MergeWarning) -> str:
    """All of a warning, for a terminal or as the reason of a delay."""
    text = f"{warning.text}: {warning.detail}" if warning.detail else warning.text
    separator = "\n" if warning.detail else ". "
    return f"{text}{separator}{warning.advice}" if warning.advice else text


def submission_error(task: str, why: str) -> MergeWarning:
    """The delay of a task whose submission cannot be fetched, merged, checked or delivered."""
    return MergeWarning(Problem.SUBMISSION_ERROR, f"{task} cannot be merged yet: {why}", task=task)
