"""Defines the reason codes of mergers, for ``MergeWarning.code`` and ``BoardTask.delay_cause``.

A board may also have the codes of a later release, and delays without a code from an earlier one.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum

from cluster.agents.policy.notices import NOTICE_GRACE_PERIOD_MS, NoticeHeading, UserNotice
from cluster.agents.policy.text import format_path_list, to_one_line
from swoosh.state import MergeWarning


class MergerProblem(StrEnum):
    """Names a problem that a merger has found."""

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
    CONTENT_UNAVAILABLE = "content_unavailable"
    """A council's driver cannot read the repository."""
    BRIEF_UNUSABLE = "brief_unusable"
    """The brief with which a council was requested gives no task."""


HEADINGS_BY_PROBLEM: dict[str, NoticeHeading] = {
    MergerProblem.COMMITS_LEFT_OUT: NoticeHeading("Your commits", "Your newest commits are left out", "commit"),
    MergerProblem.BASE_MISSING: NoticeHeading("Your branch", "Your branch is missing", "commit"),
    MergerProblem.BASE_REWRITTEN: NoticeHeading("Your branch", "The target still has your old history", "commit"),
    MergerProblem.WORK_IN_DOUBT: NoticeHeading("Your branch", "Decide about merged work", "commit"),
    MergerProblem.TARGET_CHECKED_OUT: NoticeHeading("Target", "The target is checked out", "merge"),
    MergerProblem.TARGET_DIVERGED: NoticeHeading("Target", "The target has lost merged work", "merge"),
    MergerProblem.TARGET_AHEAD: NoticeHeading("Target", "The forge lacks work that is on the target", "merge"),
    MergerProblem.REPOSITORY_ERROR: NoticeHeading(
        "Repository", "The merger cannot use the repository", after_ms=NOTICE_GRACE_PERIOD_MS
    ),
    MergerProblem.CONTENT_UNAVAILABLE: NoticeHeading(
        "Repository", "The council cannot use the repository", after_ms=NOTICE_GRACE_PERIOD_MS
    ),
    MergerProblem.BRIEF_UNUSABLE: NoticeHeading("Brief", "The brief gives no task"),
    MergerProblem.FORGE_UNAVAILABLE: NoticeHeading(
        "Forge", "Pull requests are not followed", after_ms=NOTICE_GRACE_PERIOD_MS
    ),
    MergerProblem.PULL_REQUEST_BLOCKED: NoticeHeading("Pull request", "More pull requests are blocked", "merge"),
    MergerProblem.BASE_CHECK_FAILS: NoticeHeading("Forge", "A check fails on the base branch", "merge"),
    MergerProblem.NOT_REBUILT: NoticeHeading("Forge", "A pull request is not rebuilt", after_ms=NOTICE_GRACE_PERIOD_MS),
    MergerProblem.REBUILD_REFUSED: NoticeHeading("Push waits", "A pull request is not rebuilt", "lock"),
    MergerProblem.PULL_REQUEST_ERROR: NoticeHeading(
        "Forge", "A pull request is not followed", after_ms=NOTICE_GRACE_PERIOD_MS
    ),
}
"""These warnings appear under "Needs you" until a merger clears them. The report lists all others as warnings."""
PROBLEMS_HIDING_MERGE_PROMPT = frozenset({MergerProblem.REBUILD_REFUSED})
"""A pull request with one of these problems is not listed among those to review and merge."""
ONE_TIME_PROBLEMS = frozenset(
    {
        MergerProblem.OLD_HISTORY,
        MergerProblem.WORK_LOST,
        MergerProblem.WORK_RESTORED,
        MergerProblem.REWORK_UNMERGED,
        MergerProblem.CHANGE_MISSING,
        MergerProblem.FORGE_RIGHTS,
        MergerProblem.RULES_UNREAD,
        MergerProblem.KEYS_UNCERTIFIED,
    }
)
"""These problems are single events that happened at ``since_ms``, and they are not cleared."""


def convert_warning_to_notice(warning: MergeWarning) -> UserNotice:
    """Convert a merger's warning to the notice that the views show."""
    text, about = ". ".join(filter(None, (warning.text, warning.advice))), warning.commit or str(warning.since_ms)
    return UserNotice(
        warning.code, text, about, warning.task or None, warning.detail or None, since_ms=warning.since_ms
    )


def format_full_warning(warning: MergeWarning) -> str:
    """Format a warning with its detail and advice, for a terminal or as the reason of a delay."""
    text = f"{warning.text}: {warning.detail}" if warning.detail else warning.text
    separator = "\n" if warning.detail else ". "
    return f"{text}{separator}{warning.advice}" if warning.advice else text


def build_rewritten_files_warning(paths: Sequence[str]) -> MergeWarning:
    """Build the warning that the last check passed on files which it had changed itself."""
    text = f"The setup or the check rewrites {format_path_list(paths)}, so it has passed on files that are not merged"
    return MergeWarning(
        MergerProblem.FILES_REWRITTEN, text, advice="Run it in your checkout, and commit or ignore the files."
    )


def build_submission_warning(task: str, why: str) -> MergeWarning:
    """Build the warning that delays a task whose submission cannot be fetched, merged, checked or delivered."""
    return MergeWarning(MergerProblem.SUBMISSION_ERROR, f"{task} cannot be merged yet: {why}", task=task)


def build_push_refused_warning(task: str, branch: str, words: str, *, is_rebuild: bool) -> MergeWarning:
    """Build the warning that the remote refuses the account or the ``branch`` of a task's pull request.

    ``words`` is the remote's message.
    """
    if not is_rebuild:  # a delay is shown as one short line
        return build_submission_warning(task, f"correct the token or the rule. The remote says: {to_one_line(words)}")
    advice = f"Correct the token, or let the rule allow force pushes to {branch}. SWOOSH tries again each minute."
    text = f"the pull request of {task} is outdated, because the remote refuses the push"
    return MergeWarning(MergerProblem.REBUILD_REFUSED, text, advice, words, task)
