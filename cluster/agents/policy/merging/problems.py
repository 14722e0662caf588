"""The reason codes of mergers, for ``MergeWarning.code`` and ``BoardTask.delay_cause``.

A board may also have the codes of a later release, and delays without a code from an earlier one.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum

from cluster.agents.policy.notices import GRACE_MS, Heading, Notice
from cluster.agents.policy.text import named_files, one_line
from swoosh.state import MergeWarning


class Problem(StrEnum):
    """What a merger has found."""

    COMMITS_LEFT_OUT = "commits"
    """The user's newest commits conflict with the target, or fail the check."""
    BASE_MISSING = "base_missing"
    BASE_REWRITTEN = "base_rewritten"
    """The target has commits that the user has amended or dropped, and cannot be rebuilt yet."""
    WORK_IN_DOUBT = "work_in_doubt"
    """It is unclear whether the user wants some merged work."""
    OLD_HISTORY = "old_history"
    """Refs of SWOOSH still hold commits that the user has removed."""
    TARGET_CHECKED_OUT = "target_checked_out"
    TARGET_DIVERGED = "target_diverged"
    """The target lacks its recorded commit, and cannot be restored."""
    TARGET_AHEAD = "target_ahead"
    """A forge merges by now, and its base branch lacks work that is on the target."""
    TARGET_BEHIND = "target_behind"
    """The remote does not let the target follow the forge's base branch."""
    TARGET_BROKEN = "target_broken"
    """The target fails the check by itself."""
    FILES_REWRITTEN = "files_rewritten"
    """The setup or the check changes tracked files, so it passes on other files than those that are merged."""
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
    PULL_REQUEST_BLOCKED = "pull_request_blocked"
    """A check at the forge was stopped or waits for approval, or the forge's merge queue has removed the request."""
    BASE_CHECK_FAILS = "base_check_fails"
    """A check that fails for pull requests fails on the base branch too."""
    RULES_UNREAD = "rules_unread"
    """The token may not read all rules of the base branch."""
    NOT_REBUILT = "not_rebuilt"
    """A pull request is outdated, and an error keeps it from being rebuilt."""
    REBUILD_REFUSED = "rebuild_refused"
    """A pull request is outdated, and the remote refuses the account or the branch, as by a ban on force pushes."""
    DEPENDENCY_UNMERGED = "dependency_unmerged"
    """Work does not fit, and the cause is another task that is not merged yet."""
    CHANGE_MISSING = "change_missing"
    """The forge has merged a pull request, and the base branch lacks its change. Statechart 6 records that itself."""
    REWORK_UNMERGED = "rework_unmerged"
    """A pull request was merged while its task was being reworked."""


HEADINGS: dict[str, Heading] = {
    Problem.COMMITS_LEFT_OUT: Heading("Your commits", "Your newest commits are left out", "commit"),
    Problem.BASE_MISSING: Heading("Your branch", "Your branch is missing", "commit"),
    Problem.BASE_REWRITTEN: Heading("Your branch", "The target still has your old history", "commit"),
    Problem.WORK_IN_DOUBT: Heading("Your branch", "Decide about merged work", "commit"),
    Problem.TARGET_CHECKED_OUT: Heading("Target", "The target is checked out", "merge"),
    Problem.TARGET_DIVERGED: Heading("Target", "The target has lost merged work", "merge"),
    Problem.TARGET_AHEAD: Heading("Target", "The forge lacks work that is on the target", "merge"),
    Problem.REPOSITORY_ERROR: Heading("Repository", "The merger cannot use the repository", after_ms=GRACE_MS),
    Problem.FORGE_UNAVAILABLE: Heading("Forge", "Pull requests are not followed", after_ms=GRACE_MS),
    Problem.PULL_REQUEST_BLOCKED: Heading("Pull request", "More pull requests are blocked", "merge"),
    Problem.BASE_CHECK_FAILS: Heading("Forge", "A check fails on the base branch", "merge"),
    Problem.NOT_REBUILT: Heading("Forge", "A pull request is not rebuilt", after_ms=GRACE_MS),
    Problem.REBUILD_REFUSED: Heading("Push waits", "A pull request is not rebuilt", "lock"),
    Problem.PULL_REQUEST_ERROR: Heading("Forge", "A pull request is not followed", after_ms=GRACE_MS),
}
"""The warnings that are needs until a merger clears them. The report lists all others as warnings."""
INSTEAD_OF_MERGE = frozenset({Problem.REBUILD_REFUSED})
"""A pull request with one of these needs is not listed among those to review and merge."""
EVENTS = frozenset(
    {
        Problem.OLD_HISTORY,
        Problem.WORK_LOST,
        Problem.WORK_RESTORED,
        Problem.REWORK_UNMERGED,
        Problem.CHANGE_MISSING,
        Problem.FORGE_RIGHTS,
        Problem.RULES_UNREAD,
        Problem.KEYS_UNCERTIFIED,
    }
)
"""These happened at ``since_ms``, and are not cleared."""


def as_notice(warning: MergeWarning) -> Notice:
    """A warning as the views take it."""
    text, about = ". ".join(filter(None, (warning.text, warning.advice))), warning.commit or str(warning.since_ms)
    return Notice(warning.code, text, about, warning.task or None, warning.detail or None, since_ms=warning.since_ms)


def full_text(warning: MergeWarning) -> str:
    """All of a warning, for a terminal or as the reason of a delay."""
    text = f"{warning.text}: {warning.detail}" if warning.detail else warning.text
    separator = "\n" if warning.detail else ". "
    return f"{text}{separator}{warning.advice}" if warning.advice else text


def files_rewritten(paths: Sequence[str]) -> MergeWarning:
    """The warning that the last check has passed on files which it had changed."""
    text = f"The setup or the check rewrites {named_files(paths)}, so it has passed on files that are not merged"
    return MergeWarning(
        Problem.FILES_REWRITTEN, text, advice="Run it in your checkout, and commit or ignore the files."
    )


def submission_error(task: str, why: str) -> MergeWarning:
    """The delay of a task whose submission cannot be fetched, merged, checked or delivered."""
    return MergeWarning(Problem.SUBMISSION_ERROR, f"{task} cannot be merged yet: {why}", task=task)


def push_refused(task: str, branch: str, words: str, *, is_rebuild: bool) -> MergeWarning:
    """The remote refuses the account or the ``branch`` of a task's pull request, in these ``words``."""
    if not is_rebuild:  # a delay is shown as one short line
        return submission_error(task, f"correct the token or the rule. The remote says: {one_line(words)}")
    advice = f"Correct the token, or let the rule allow force pushes to {branch}. SWOOSH tries again each minute."
    text = f"the pull request of {task} is outdated, because the remote refuses the push"
    return MergeWarning(Problem.REBUILD_REFUSED, text, advice, words, task)
