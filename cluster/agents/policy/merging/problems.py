"""Builds and formats the problems that several of a merger's drivers report."""

from collections.abc import Sequence

from cluster.common.text import format_path_list, to_one_line
from swoosh.status.problem_codes import ProblemCode
from swoosh.status.problems import Problem


def format_full_warning(warning: Problem) -> str:
    """Format a warning with its detail and advice, for a terminal or as the reason of a delay."""
    lines = [f"{warning.text}: {warning.detail}", warning.advice] if warning.detail else [warning.text_with_advice]
    return "\n".join(filter(None, (*lines, warning.command)))


def build_rewritten_files_warning(paths: Sequence[str], *, has_check: bool) -> Problem:
    """Build the warning that the setup command or the check has modified the tracked files ``paths``.

    The content that passed the check then differs from the content that is merged.
    """
    names = format_path_list(paths)
    text = (
        f"The setup or the check rewrites {names}, so the check has passed on files that are not merged"
        if has_check
        else f"The setup rewrites {names}, and that change is not merged"
    )
    advice = "Run it in your checkout, and read `git diff`. Commit the result only if it is right."
    return Problem(ProblemCode.FILES_REWRITTEN, text, advice=advice)


def build_submission_error_warning(task: str, why: str) -> Problem:
    """Build the warning that delays a task whose submission cannot be fetched, merged, checked or delivered."""
    return Problem(ProblemCode.SUBMISSION_ERROR, f"{task} cannot be merged yet: {why}", task=task)


def build_push_refused_warning(task: str, branch: str, words: str, *, is_rebuild: bool) -> Problem:
    """Build the warning that the remote has refused the push to ``branch``, the branch of a task's pull request.

    ``words`` is the remote's error message. ``is_rebuild`` says that the push was to update an outdated pull request.
    """
    if not is_rebuild:  # a delay is shown as one short line
        return build_submission_error_warning(
            task, f"correct the token or the rule. The remote says: {to_one_line(words)}"
        )
    advice = f"Correct the token, or let the rule allow force pushes to {branch}. SWOOSH tries again each minute."
    text = f"the pull request of {task} is outdated, because the remote refuses the push"
    return Problem(ProblemCode.REBUILD_REFUSED, text, advice, words, task)
