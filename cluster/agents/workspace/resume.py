"""Chooses the earlier work on a task, and puts it into a new workspace as uncommitted changes.

HEAD stays at the base commit. So the commits of an attempt never have a snapshot as an ancestor, and hooks and the
submission gate see the earlier work again as part of the new change.

Resuming never brings back work that the user has discarded from the target branch, or dropped from their own branch. If
an attempt began on such work, only the attempt's own changes are resumed. A task whose merge was discarded or reverted
begins afresh.
"""

import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from cluster.agents.git.branches import SharedBranches, format_rework_branch_name, format_task_branch_name
from cluster.agents.git.dependencies import find_dependencies_commit
from cluster.agents.git.merge import OURS, THEIRS, UnmergedFiles, merge_into_checkout
from cluster.agents.interfaces import PullRequestHistory, ResumedWork
from cluster.agents.policy.submissions.gate_rules import OTHER_VERSION_SUFFIX
from cluster.agents.workspace.private import NO_HOOKS_OPTIONS
from cluster.agents.workspace.pull_request_branch import (
    find_last_dependency_commit,
    find_unpushed_user_commits,
    has_human_commits,
    merge_with_pushed_commits,
)
from cluster.agents.workspace.snapshot import GITLINK_MODE, SNAPSHOT_TRAILER, read_ignored_files_from_trailers
from cluster.git.command import AGENT_EMAIL_SUFFIX, MERGER_NAME, Git
from swoosh.text import replace_unprintable

_FIND_MERGER_COMMIT_ARGUMENTS = (
    "rev-list",
    "--merges",
    "--basic-regexp",
    f"--committer=<{MERGER_NAME}{AGENT_EMAIL_SUFFIX}>",
    "--max-count=1",
)
_CONFLICT_END_PATTERN = "^>{3,} [0-9a-f]{40}"
"""Matches the closing conflict marker that git writes when the merged commit was named by its full hash.

The marker's length may vary, since a git attribute can set it.
"""


@dataclass(frozen=True, slots=True)
class EarlierWork:
    """Describes the earlier work from which a task is resumed.

    ``commit`` holds that work. ``others`` lists the branches with further work that ``commit`` does not contain.
    ``lost`` lists the commits on which the earlier work began, and which the target branch no longer has. ``pushed`` is
    the head of the pull request's branch if people have pushed to it. If ``since`` is set, it is a commit with the
    task's dependencies, and the work is only the difference from ``since`` to ``commit``.
    """

    commit: str
    others: tuple[str, ...]
    lost: tuple[str, ...] = ()
    pushed: str | None = None
    since: str | None = None


async def choose_work_to_resume(
    branches: SharedBranches,
    task: str,
    tips: Mapping[str, str],
    base: str,
    discarded: Sequence[str] = (),
    bases: Sequence[str] = (),
) -> EarlierWork | None:
    """Choose the earlier work from which to resume ``task``. Return None if there is none.

    ``tips`` maps branches to commits. Choose the newest of these commits that neither ``base`` nor a ``discarded`` tip
    contains. Normally that is the tip of the task's own branch, or of a kept branch that continues it.

    If the task has no branch of its own, prefer snapshots, since other commits may be a stash or an experiment. In that
    case, also ignore work that is older than a merge of the task. ``bases`` are commits on which the work may have
    begun.
    """
    git = branches.git
    targets = (base, *discarded)
    tips = await branches.find_unmerged_tips(tips, targets)
    newest = tips.get(format_task_branch_name(task))
    if newest is None:
        tips = {
            name: commit
            for name, commit in tips.items()
            if not await _was_task_merged_after(git, task, commit, targets)
        }
        if not tips:
            return None
        newest_first = ("rev-list", "--no-walk=sorted", *tips.values())
        newest = (await git(*newest_first, f"--grep=^{SNAPSHOT_TRAILER}:") or await git(*newest_first)).split()[0]
    for commit in tips.values():
        if commit != newest and await branches.has_ancestor(commit, newest):
            newest = commit
    others = await branches.find_unmerged_tips(
        {name: commit for name, commit in tips.items() if commit != newest}, [newest]
    )
    known = (await git("rev-list", "--no-walk", "--ignore-missing", *bases, "--")).split() if bases else []
    # The user may have tried the work.
    former = [each for each in known if not await branches.has_ancestor(each, newest)]
    return EarlierWork(
        newest, tuple(others), await _find_bases_dropped_from_target(branches, newest, base, [*discarded, *former])
    )


async def choose_pull_request_work_to_resume(
    branches: SharedBranches,
    task: str,
    tips: Mapping[str, str],
    base: str,
    discarded: Sequence[str],
    history: PullRequestHistory,
    base_branch: str,
) -> EarlierWork | None:
    """Choose the earlier work to resume for a task that is delivered as a pull request, as ``choose_work_to_resume``
    does for other tasks.

    Include the commits that people have pushed to the pull request. Leave out the user's local commits on
    ``base_branch`` that are not pushed.
    """
    own = format_task_branch_name(task)
    work = dict(tips)
    pushed = None
    both = None
    head = tips.get(own)
    rework = tips.get(format_rework_branch_name(task))
    if history.delivered:
        pushed = head if head and await has_human_commits(branches, head, base) else None
        if rework and (
            both := await merge_with_pushed_commits(branches, rework, pushed, history.delivered) if pushed else rework
        ):
            work[own] = both
        elif head is None and await branches.fetch_commit_if_missing(history.delivered):
            # The branch was deleted with its request.
            work[own] = history.delivered
    earlier = await choose_work_to_resume(branches, task, work, base, discarded)
    if earlier is None:
        return None
    below = await _find_first_non_snapshot_ancestor(branches.git, earlier.commit)
    began = (
        await _find_first_non_snapshot_ancestor(branches.git, rework) if rework and earlier.commit == both else below
    )
    since = await find_dependencies_commit(branches, began, base)
    if since is None and earlier.commit in (head, history.delivered):
        since = await find_last_dependency_commit(branches, task, earlier.commit, base)
    if since:
        return replace(earlier, lost=(since,), pushed=pushed, since=since)
    bases = [each for each in history.bases if await branches.has_commit(each)]
    lost = await branches.find_merge_bases_not_in_tips(below, bases, [base])
    lost += await find_unpushed_user_commits(branches, below, base_branch, [base, *filter(None, [pushed])])
    return replace(earlier, lost=tuple(dict.fromkeys([*earlier.lost, *lost])), pushed=pushed)


async def _was_task_merged_after(git: Git, task: str, commit: str, targets: Sequence[str]) -> bool:
    """Return whether ``task`` was merged into one of ``targets`` after ``commit`` was made.

    If so, the commit is a leftover of a merge that was undone, and is not resumed.
    """
    seconds = await git("rev-list", "--no-walk", "--no-commit-header", "--format=%ct", commit)
    trailer = "--grep=^Task: " + task.replace(".", r"\.") + "$"
    return bool(
        await git(*_FIND_MERGER_COMMIT_ARGUMENTS, trailer, f"--max-age={seconds or 0}", *targets, f"^{commit}", "--")
    )


async def _find_bases_dropped_from_target(
    branches: SharedBranches, work: str, base: str, discarded: Sequence[str]
) -> tuple[str, ...]:
    """Return the commits on which ``work`` began, and which were on the target branch but are not in ``base``.

    Besides the ``discarded`` tips, consider the merger's merge commits in the work's history, since this machine may
    lack a discarded tip.
    """
    git = branches.git
    work = await _find_first_non_snapshot_ancestor(git, work)
    merged = (await git(*_FIND_MERGER_COMMIT_ARGUMENTS, "--grep=^Task: ", work, f"^{base}", "--")).split()
    return tuple(await branches.find_merge_bases_not_in_tips(work, [*discarded, *merged], [base]))


async def _find_first_non_snapshot_ancestor(git: Git, work: str) -> str:
    """Return the nearest first-parent ancestor of the snapshot commit ``work`` that is not a snapshot.

    Return ``work`` itself if it is not a snapshot.
    """
    while snapshot := await git("rev-list", "--no-walk", "--min-parents=1", f"--grep=^{SNAPSHOT_TRAILER}:", work):
        work = f"{snapshot}^"
    return work


async def _build_commit_to_merge(git: Git, earlier: EarlierWork) -> str:
    """Return a commit that has the files of the ``earlier`` work, and as its history only the commits on which those
    files are based.

    A snapshot commit cannot be merged directly. Its parents include the work that its attempt resumed, whose history
    may have discarded commits. If those commits have come back to the target branch, git would conclude that the
    snapshot has undone them.
    """
    work = earlier.commit
    below = earlier.since or await _find_first_non_snapshot_ancestor(git, work)
    return work if below == work else await git("commit-tree", f"{work}^{{tree}}", "-p", below, "-m", "Earlier work")


async def _merge_earlier_changes(git: Git, work: str, lost: Sequence[str]) -> UnmergedFiles:
    """Merge the changes of the earlier ``work`` into the checkout, without the changes of the ``lost`` commits in its
    history. Return the files with conflicts.

    To leave those changes out, HEAD is moved during the merge to a commit that has the same files, and has the lost
    commits as parents.
    """
    options = ("--squash", "--ff", "--allow-unrelated-histories")
    if not lost:
        return await merge_into_checkout(git, work, *options)
    base = await git("rev-parse", "HEAD")
    move_head = (*NO_HOOKS_OPTIONS, "update-ref", "--no-deref", "-m", "swoosh", "HEAD")
    parents = [word for parent in (base, *lost) for word in ("-p", parent)]
    await git(*move_head, await git("commit-tree", f"{base}^{{tree}}", *parents, "-m", "Resume earlier work"))
    unmerged = await merge_into_checkout(git, work, *options)
    await git(*move_head, base)
    (git.folder / ".git" / "ORIG_HEAD").unlink(missing_ok=True)
    return unmerged


async def resume_earlier_work(git: Git, earlier: EarlierWork) -> ResumedWork:
    """Merge earlier work into the files and the index of a fresh checkout."""
    work = await _build_commit_to_merge(git, earlier)
    unmerged = await _merge_earlier_changes(git, work, earlier.lost)
    for name in ("SQUASH_MSG", "MERGE_MSG"):  # git would propose the messages of the snapshots for the next commit
        (git.folder / ".git" / name).unlink(missing_ok=True)
    marked = await git.read_nul_terminated_entries(
        "diff", "-z", "--name-only", "--no-textconv", "--text", f"-G{_CONFLICT_END_PATTERN}", "HEAD", "--"
    )
    for name, stages in list(unmerged.items()):
        original, _, side = name.rpartition("~")
        if side in ("HEAD", work) and os.path.lexists(git.folder / name):
            await _rename_with_conflict_suffix(git, name, original)
            unmerged[original] = unmerged.pop(name)
        elif (
            name not in marked
            and {OURS, THEIRS} <= set(stages)
            and all(each.mode != GITLINK_MODE for each in stages.values())
        ):
            await _write_both_conflict_versions(git, name)
    beside = await git.read_nul_terminated_entries(
        "ls-files", "-z", "--cached", "--others", "--exclude-standard", f"*{OTHER_VERSION_SUFFIX}"
    )
    conflicts = sorted({*marked, *unmerged, *beside})
    ignored = tuple(map(replace_unprintable, await read_ignored_files_from_trailers(git, earlier.commit)))
    return ResumedWork(
        earlier.commit, tuple(map(replace_unprintable, conflicts)), earlier.others, earlier.pushed, ignored
    )


async def _rename_with_conflict_suffix(git: Git, name: str, original: str) -> None:
    """Rename the file ``name`` to ``original`` plus ``OTHER_VERSION_SUFFIX``, which the submission gate recognizes as
    an unresolved conflict.

    Git moves a file to a name such as ``FILE~HEAD`` if the other side of a merge has a folder or a link at its path.
    The gate would not notice that name.
    """
    (git.folder / name).replace(git.folder / f"{original}{OTHER_VERSION_SUFFIX}")
    await git("update-index", "--force-remove", "--", name)


async def _write_both_conflict_versions(git: Git, name: str) -> None:
    """Move the target's version of a conflicting file aside, and put the earlier work's version in its place."""
    (git.folder / name).replace(git.folder / f"{name}{OTHER_VERSION_SUFFIX}")
    await git("checkout-index", "--force", "--stage=3", "--", name)
