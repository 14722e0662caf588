"""Explains why work cannot go into a pull request, so that the next attempt can fix it."""

from cluster.agents.git.branches import format_task_branch_name
from cluster.agents.merge_queue.failure_reasons import explain_file_conflict
from cluster.agents.merging.interfaces import MergeRepository
from cluster.agents.merging.log import ConflictReport, QueueSnapshot
from cluster.agents.policy.merging.target import TargetBranchState, find_latest_attempt_base_commit
from cluster.agents.policy.tasks.unmerged_dependencies import (
    is_attempt_start_commit,
    list_dependency_commit_ranges,
    list_unmerged_dependencies,
)
from cluster.agents.pull_requests.policy.delivery import HumanCommitObstacle, TaskMergeConflict
from cluster.agents.pull_requests.trials import find_delivered_change
from cluster.common.text import SHORT_COMMIT_DIGITS, format_path_list
from swoosh.state import BoardTask, ConflictCause, ConflictSource


async def find_base_commits_dropped_conflict(
    repository: MergeRepository, task: BoardTask, target: TargetBranchState
) -> ConflictReport | None:
    """Return a conflict report if the submission builds on commits that the base branch lacks, and otherwise None."""
    base = find_latest_attempt_base_commit(task)
    if not (base and await repository.fetch_commit_if_missing(base)):
        return None
    lacking = await repository.read_commits(
        await repository.find_merge_bases_not_in_tips(task.commit, [base], [target.tip])
    )
    if all(map(is_attempt_start_commit, lacking)):
        return None
    reason = (
        f"it builds on commits that {target.branch} in {repository.branch_location} lacks, "
        f"up to {base[:SHORT_COMMIT_DIGITS]}; "
        "the next attempt leaves them out"
    )
    return ConflictReport(ConflictSource(ConflictCause.DROPPED_BASE, base), reason)


async def build_conflict_report(
    repository: MergeRepository,
    snapshot: QueueSnapshot,
    target: TargetBranchState,
    name: str,
    obstacle: TaskMergeConflict | HumanCommitObstacle,
) -> ConflictReport:
    """Report whether the work conflicts with commits that people have pushed, with a dependency, or with the base
    branch.
    """
    if isinstance(obstacle, HumanCommitObstacle) or not obstacle.files:
        reason = (
            "people have pushed commits to its pull request, "
            f"such as {obstacle.commit[:SHORT_COMMIT_DIGITS]} on {format_task_branch_name(name)},"
            " and the work lacks them; the next attempt begins with both, and must keep what both want"
        )
        return ConflictReport(ConflictSource(ConflictCause.PUSHED_COMMITS, obstacle.commit), reason)
    tasks = snapshot.board.tasks
    for work in reversed(list_dependency_commit_ranges(list_unmerged_dependencies(name, tasks), tasks)):
        change = await find_delivered_change(repository, work, target.tip)
        if change.before and {*obstacle.files} & {*await repository.list_changed_files(change.before, change.after)}:
            reason = (
                f"the work conflicts in {format_path_list(obstacle.files)} with the newest work on {work.task}, "
                "which it "
                "depends on; the next attempt begins with these conflicts marked, and must keep what both sides want"
            )
            return ConflictReport(ConflictSource(ConflictCause.FILES, work.head), reason, obstacle.files)
    return await explain_file_conflict(repository, obstacle.commit, obstacle.files, target)
