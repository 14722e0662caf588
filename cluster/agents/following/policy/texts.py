"""What a merger tells the user when the target cannot follow their branch. Each answer comes with its command."""

from __future__ import annotations

from collections.abc import Sequence

from cluster.agents.following.policy.work import Doubt, Work
from cluster.agents.policy.merging.problems import Problem
from cluster.agents.policy.merging.target import Target
from cluster.agents.policy.text import SHORT, listed, named_files
from swoosh.state import MergeWarning, RebuildChoice

REBUILD = "swoosh target rebuild"
_NAMED = 8
_ANSWERS = {
    RebuildChoice.KEEP: "To have it offered again",
    RebuildChoice.TAKEN: "If your branch has all that you want of it",
    RebuildChoice.REDO: "To have agents do it again",
    RebuildChoice.DROP: "To give it up",
}


def name_of(work: Work) -> str:
    """The task, or else the commit. `swoosh target rebuild` takes either."""
    return work.task or work.id[:SHORT]


def names_of(work: Sequence[Work]) -> str:
    """The first names, for a message."""
    return listed(list(dict.fromkeys(map(name_of, work))), _NAMED)


def in_doubt(target: Target, work: Sequence[Work], *, is_outdated: bool = False) -> MergeWarning:
    """The question about work that has a doubt. A target that ``is_outdated`` has what the user has removed."""
    groups = {doubt: [each for each in work if each.doubt is doubt] for doubt in Doubt}
    reasons = "; ".join(f"{names_of(group)} ({doubt.reason})" for doubt, group in groups.items() if group)
    text = f"{target.branch} does not follow {target.rules.base} until you decide about {reasons}"
    if is_outdated:
        text += f". Until then, merging {target.branch} would bring back what you have removed"
    can_keep = any(group and doubt.can_be_kept for doubt, group in groups.items())
    choices = [each for each in RebuildChoice if can_keep or each is not RebuildChoice.KEEP]
    advice = ". ".join(f"{_ANSWERS[each]}: `{REBUILD} --{each}`" for each in choices)
    if len(work) > 1:
        advice += ". Add the ids of tasks to answer only for those"
    return MergeWarning(Problem.WORK_IN_DOUBT, text, advice, commit=target.base_tip)


def commits_conflict(target: Target, files: Sequence[str]) -> MergeWarning:
    """The user's new commits conflict with the target."""
    if not files:
        return commits_fail(target, "they have no common history")
    left_out = commits_fail(target, f"they conflict in {named_files(files)}")
    advice = (
        f"{left_out.advice}. If you have already taken and edited the conflicting work: `{REBUILD} --taken`. "
        f"To have agents do it again on your commits: `{REBUILD} --redo`"
    )
    return MergeWarning(left_out.code, left_out.text, advice, left_out.detail, commit=left_out.commit)


def commits_fail(target: Target, output: str) -> MergeWarning:
    """The user's new commits fail the check on the target."""
    base = target.rules.base
    text = f"agents go on without the newest commits of {base}"
    advice = f"To bring them in, merge {target.branch} into {base}, and fix the conflicts or failures there"
    return MergeWarning(Problem.COMMITS_LEFT_OUT, text, advice, output, commit=target.base_tip)


def rebuild_fails(target: Target, work: Sequence[Work], output: str) -> MergeWarning:
    """The user's branch, with this work applied, fails the check."""
    why, advice = "fails the check", f"Commit a fix to {target.rules.base}"
    if work:
        why += f" together with the work on {names_of(work)}"
        advice += f", or have agents do a task again: `{REBUILD} --redo TASK`"
    return _outdated(target, f"because {target.rules.base} {why}", advice, output)


def awaits_request(target: Target) -> MergeWarning:
    """A shared target has history that was removed from the base branch."""
    advice = f"To rebuild it on {target.rules.base}, with the work that you have not taken: `{REBUILD}`"
    return _outdated(target, "because other people may use it", advice)


def needs_upgrade(target: Target) -> MergeWarning:
    """The cluster cannot record a rebuild."""
    advice = (
        f"Upgrade the cluster, or discard the work that you have not taken: `swoosh target reset {target.base_tip}`"
    )
    return _outdated(target, "because that needs statechart 6", advice)


def _outdated(target: Target, why: str, advice: str, output: str = "") -> MergeWarning:
    text = (
        f"{target.branch} is not rebuilt on {target.rules.base}, {why}. Agents go on with the old history, and "
        f"merging {target.branch} would bring back what you have removed"
    )
    return MergeWarning(Problem.BASE_REWRITTEN, text, advice, output, commit=target.base_tip)


def old_history(target: Target, refs: Sequence[str]) -> MergeWarning:
    """SWOOSH's ``refs`` still hold commits that the user has removed."""
    text = f"the history that you removed from {target.rules.base} is still held by {listed(refs, 5)}"
    advice = "If it must be gone for good, as with a secret: `swoosh target prune`"
    return MergeWarning(Problem.OLD_HISTORY, text, advice, commit=target.base_tip)
