"""Builds the warnings that are shown when the target branch cannot follow the user's branch.

Each warning names the commands that solve the problem.
"""

from collections.abc import Sequence

from cluster.agents.following.policy.work import TargetChange, UnclearWorkReason
from cluster.agents.policy.merging.target import TargetBranchState
from cluster.common.text import SHORT_COMMIT_DIGITS, format_name_list, format_path_list
from swoosh.state import RebuildChoice
from swoosh.status.problem_codes import ProblemCode
from swoosh.status.problems import Problem

REBUILD_COMMAND = "swoosh target rebuild"
_LISTED_WORK_NAMES_MAX = 8
_ADVICE_BY_REBUILD_CHOICE = {
    RebuildChoice.KEEP: "To keep it, so that you can take it again",
    RebuildChoice.TAKEN: "If your branch has all that you want of it",
    RebuildChoice.REDO: "To have agents do it again",
    RebuildChoice.DROP: "To drop it",
}


def format_work_name(work: TargetChange) -> str:
    """Return the name by which the user refers to ``work``: its task's id, or else its short commit id.

    `swoosh target rebuild` accepts either.
    """
    return work.task or work.id[:SHORT_COMMIT_DIGITS]


def format_work_names(work: Sequence[TargetChange]) -> str:
    """Format the task ids or short commit ids of the first few changes in ``work`` as a list for a message."""
    return format_name_list(list(dict.fromkeys(map(format_work_name, work))), _LISTED_WORK_NAMES_MAX)


def build_unclear_work_warning(
    target: TargetBranchState, work: Sequence[TargetChange], *, is_outdated: bool = False
) -> Problem:
    """Return the warning that asks the user what should happen to work that they may not want.

    ``is_outdated`` means that the target still has commits that the user has removed.
    """
    groups = {doubt: [each for each in work if each.doubt is doubt] for doubt in UnclearWorkReason}
    reasons = "; ".join(f"{format_work_names(group)} ({doubt.reason})" for doubt, group in groups.items() if group)
    text = f"{target.branch} does not follow {target.rules.base} until you decide about {reasons}"
    if is_outdated:
        text += f". Until then, merging {target.branch} would bring back what you have removed"
    can_keep = any(group and doubt.can_be_kept for doubt, group in groups.items())
    is_offered = {RebuildChoice.KEEP: can_keep, RebuildChoice.REDO: any(each.task for each in work)}
    choices = [each for each in RebuildChoice if is_offered.get(each, True)]
    advice = ". ".join(f"{_ADVICE_BY_REBUILD_CHOICE[each]}: `{REBUILD_COMMAND} --{each}`" for each in choices)
    if len(work) > 1:
        advice += ". Add the ids of tasks or commits to answer only for those"
    return Problem(ProblemCode.WORK_IN_DOUBT, text, advice, commit=target.base_tip)


def build_conflicting_commits_warning(target: TargetBranchState, files: Sequence[str]) -> Problem:
    """Return the warning that the user's new commits conflict with the target."""
    if not files:
        return build_failing_commits_warning(target, "they have no common history")
    left_out = build_failing_commits_warning(target, f"they conflict in {format_path_list(files)}")
    advice = (
        f"{left_out.advice}. If you have already taken and edited the conflicting work: `{REBUILD_COMMAND} --taken`. "
        f"To have agents do it again on your commits: `{REBUILD_COMMAND} --redo`"
    )
    return Problem(left_out.code, left_out.text, advice, left_out.detail, commit=left_out.commit)


def build_failing_commits_warning(target: TargetBranchState, output: str) -> Problem:
    """Return the warning that the user's new commits fail the check when merged into the target."""
    base = target.rules.base
    text = f"agents go on without the newest commits of {base}"
    advice = f"To bring them in, merge {target.branch} into {base}, and fix the conflicts or failures there"
    return Problem(ProblemCode.COMMITS_LEFT_OUT, text, advice, output, commit=target.base_tip)


def build_failing_rebuild_warning(target: TargetBranchState, work: Sequence[TargetChange], output: str) -> Problem:
    """Build the warning that the target branch cannot be rebuilt, because the user's branch fails the check with
    ``work`` applied.
    """
    reason = "fails the check"
    advice = f"Commit a fix to {target.rules.base}"
    if work:
        reason += f" together with the work on {format_work_names(work)}"
        advice += f", or have agents do a task again: `{REBUILD_COMMAND} --redo TASK`"
    return _build_outdated_target_warning(target, f"because {target.rules.base} {reason}", advice, output)


def build_rebuild_request_warning(target: TargetBranchState) -> Problem:
    """Build the warning that asks the user to request a rebuild of the target branch.

    The target branch has history that was removed from the base branch, and other people use it too.
    """
    advice = f"To rebuild it on {target.rules.base}, with the work that you have not taken: `{REBUILD_COMMAND}`"
    return _build_outdated_target_warning(target, "because other people may use it", advice)


def _build_outdated_target_warning(target: TargetBranchState, reason: str, advice: str, output: str = "") -> Problem:
    text = (
        f"{target.branch} is not rebuilt on {target.rules.base}, {reason}. Agents go on with the old history, and "
        f"merging {target.branch} would bring back what you have removed"
    )
    return Problem(ProblemCode.BASE_REWRITTEN, text, advice, output, commit=target.base_tip)


def build_old_history_warning(target: TargetBranchState, refs: Sequence[str]) -> Problem:
    """Return the warning that SWOOSH's ``refs`` still hold commits that the user has removed."""
    text = f"the history that you removed from {target.rules.base} is still held by {format_name_list(refs, 5)}"
    advice = "If it must be gone for good, as with a secret: `swoosh target prune`"
    return Problem(ProblemCode.OLD_HISTORY, text, advice, commit=target.base_tip)
