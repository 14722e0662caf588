"""Asks git which merged work the user's branch lacks.

It also shows how that branch would change if the user took all of this work.
"""

from collections import defaultdict

from cluster.agents.changes.comparison import NoWorkToShow, ShownWorkKind, WorkComparison, fetch_changed_blobs
from cluster.agents.changes.entries import read_changes_with_counts
from cluster.agents.changes.isolated import open_isolated_repository
from cluster.agents.changes.reapply import reapply_change
from cluster.agents.changes.visible import escape_invisible_characters
from cluster.agents.git.branches import SharedBranches
from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH
from cluster.agents.policy.status.result import ChangeSize, WorkMissingFromUserBranch
from cluster.agents.take.manual_merge import build_manual_merge_advice
from cluster.common.text import format_path_list
from cluster.local_cluster.home import RepositoryHome
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import MergeQueue, TaskRules, TaskState

TAKE_COMMAND = "swoosh take"


async def read_work_missing_from_user_branch(
    home: RepositoryHome, board: BoardSnapshot, queue: MergeQueue, *, has_joined: bool = True
) -> WorkMissingFromUserBranch:
    """Return the merged tasks that the user's branch lacks, their total size, and the command that takes them.

    `swoosh take` works only in a clone that ``has_joined`` the project.
    Raise ``RepositoryError`` if git fails, or if the remote is unavailable.
    """
    from cluster.agents.take.untaken import compare_with_target

    rules = board.rules
    try:
        change = await compare_with_merged_work(home, rules)
    except NoWorkToShow:
        return WorkMissingFromUserBranch((), ChangeSize(0, 0, 0), TAKE_COMMAND)
    if rules.delivery:
        tasks = await _list_unpulled_tasks(home, board, change)
        is_outdated = False
    else:
        untaken, is_outdated = await compare_with_target(home, board, queue)
        tasks = [each.task for each in untaken]
    with open_isolated_repository(home, change.commit) as git:
        counts = [each or (0, 0) for _, each in await read_changes_with_counts(git, change.old, change.head)]
    size = ChangeSize(len(counts), sum(added for added, _ in counts), sum(removed for _, removed in counts))
    command = (
        (await build_manual_merge_advice(home, rules)).command
        if rules.delivery or home.top == home.git_folder or not has_joined
        else TAKE_COMMAND
    )
    return WorkMissingFromUserBranch(tuple(dict.fromkeys(tasks)), size, command, is_outdated)


async def _list_unpulled_tasks(home: RepositoryHome, board: BoardSnapshot, change: WorkComparison) -> list[str]:
    """Return the tasks that a forge has merged, and that the user's branch lacks."""
    # A pull request may also have merged the work of its dependencies.
    by_merge = defaultdict[str, list[str]](list)
    for name, task in board.tasks.items():
        if task.state == TaskState.MERGED:
            by_merge[task.merged].append(name)
    commits = await SharedBranches(home.git_folder).git(
        "rev-list", "--reverse", f"{change.base}..{change.commit}", "--"
    )
    return [name for commit in commits.split() for name in by_merge[commit]]


async def read_user_branch_tip(home: RepositoryHome, rules: TaskRules) -> str | None:
    """Return the newest commit of the user's branch in this repository."""
    local = SharedBranches(home.git_folder)
    return await local.read_branch_tip(rules.base) or await local.git.resolve_revision("HEAD")


async def compare_with_merged_work(home: RepositoryHome, rules: TaskRules) -> WorkComparison:
    """Compare the user's branch now with the same branch after taking all merged work.

    Work that the user has already taken, in whatever way, does not show in the comparison. Raise ``RepositoryError`` if
    there is no merged work, or if it cannot be read.
    """
    branches = SharedBranches(home.git_folder, home.remote)
    target = rules.base if rules.delivery else rules.target or DEFAULT_TARGET_BRANCH
    tip = await branches.read_branch_tip(target)
    user_tip = await read_user_branch_tip(home, rules)
    if not tip or not user_tip:
        raise NoWorkToShow("no work has been merged yet")
    fork = await branches.find_merge_base(user_tip, tip)
    await fetch_changed_blobs(home, fork, tip, user_tip)
    with open_isolated_repository(home, tip) as git:
        tree, conflicts = await reapply_change(git, fork, tip, user_tip)
    if not conflicts:
        return WorkComparison(ShownWorkKind.MERGED, tip, user_tip, user_tip, tree)
    files = format_path_list([escape_invisible_characters(each) for each in conflicts])
    notice = f"Your branch has other changes in {files}. So this shows all of {target} since it left your branch."
    return WorkComparison(ShownWorkKind.MERGED, tip, fork, fork, tip, notices=(notice,))
