"""Says why work does not fit into a pull request, so that the next attempt can mend it."""

from __future__ import annotations

from cluster.agents.git.branches import task_branch
from cluster.agents.merge_queue.failure_reasons import explain_file_conflict
from cluster.agents.merging.interfaces import MergeRepository
from cluster.agents.merging.log import ConflictReport, QueueSnapshot
from cluster.agents.policy.merging.target import Target, began_on
from cluster.agents.policy.tasks.unmerged_dependencies import included_work, is_start, unmerged_dependencies
from cluster.agents.policy.text import SHORT, named_files
from cluster.agents.pull_requests.policy.delivery import OwnConflict, PeoplesWork
from cluster.agents.pull_requests.trials import delivered_change
from swoosh.state import BoardTask, ConflictCause, ConflictSource


async def dropped_base(repository: MergeRepository, task: BoardTask, target: Target) -> ConflictReport | None:
    """The conflict of a submission that would bring commits with it which the base branch lacks."""
    base = began_on(task)
    if not (base and await repository.fetch_if_missing(base)):
        return None
    lacking = await repository.read_commits(
        await repository.find_merge_bases_outside(task.commit, [base], [target.tip])
    )
    if all(map(is_start, lacking)):
        return None
    reason = (
        f"it builds on commits that {target.branch} in {repository.location} lacks, up to {base[:SHORT]}; "
        "the next attempt leaves them out"
    )
    return ConflictReport(ConflictSource(ConflictCause.DROPPED_BASE, base), reason)


async def conflict_report(
    repository: MergeRepository, snapshot: QueueSnapshot, target: Target, name: str, obstacle: OwnConflict | PeoplesWork
) -> ConflictReport:
    """What the work conflicts with: commits of people, a dependency, or the base branch."""
    if isinstance(obstacle, PeoplesWork) or not obstacle.files:
        reason = (
            f"people have pushed commits to its pull request, such as {obstacle.commit[:SHORT]} on {task_branch(name)},"
            " and the work lacks them; the next attempt begins with both, and must keep what both want"
        )
        return ConflictReport(ConflictSource(ConflictCause.PUSHED_COMMITS, obstacle.commit), reason)
    tasks = snapshot.board.tasks
    for work in reversed(included_work(unmerged_dependencies(name, tasks), tasks)):
        change = await delivered_change(repository, work, target.tip)
        if change.before and {*obstacle.files} & {*await repository.changed_files(change.before, change.after)}:
            reason = (
                f"the work conflicts in {named_files(obstacle.files)} with the newest work on {work.task}, which it "
                "depends on; the next attempt begins with these conflicts marked, and must keep what both sides want"
            )
            return ConflictReport(ConflictSource(ConflictCause.FILES, work.head), reason, obstacle.files)
    return await explain_file_conflict(repository, obstacle.commit, obstacle.files, target)
