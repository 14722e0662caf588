"""Implements `swoosh target prune`, which deletes SWOOSH's refs to history that the user has rewritten.

The refs of unfinished tasks stay, because their work has not been rebased yet.
"""

from dataclasses import dataclass

from cluster.agents.following.comparison import BranchComparer
from cluster.agents.following.rebuild_request import read_target_branch_state
from cluster.agents.git.branches import RECORDED_TARGET_REF, SharedBranches
from cluster.agents.git.old_history import (
    BRANCH_REF_PREFIX,
    list_refs_containing,
    list_refs_with_reflog,
    list_remote_branches_containing,
    list_task_refs,
    parse_task_id_from_ref,
)
from cluster.agents.merging.interfaces import MergeRepository
from cluster.local_cluster.home import RepositoryHome
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import MergeQueue, TaskState


@dataclass(frozen=True, slots=True)
class OldHistory:
    """Lists the refs, remote branches and reflogs that still hold commits which the user has removed.

    ``refs`` and ``remote_branches`` map each name to its commit. ``unfinished`` lists the unfinished tasks whose refs
    may hold such commits too, but must not be deleted.
    """

    refs: dict[str, str]
    remote_branches: dict[str, str]
    reflogs: list[str]
    unfinished: list[str]

    @property
    def deletable_ref_names(self) -> list[str]:
        """Return the names of the refs, remote branches and reflogs that can be deleted, for a message to the user."""
        remote = (f"{each} on the remote" for each in self.remote_branches)
        return [*self.refs, *remote, *(f"the reflog of {each}" for each in self.reflogs)]


async def find_old_history(
    home: RepositoryHome, repository: MergeRepository, board: BoardSnapshot, queue: MergeQueue
) -> OldHistory:
    """Find the refs and reflogs that hold commits which were left behind when the target was rebuilt.

    Raises:
        ValueError: the target itself still has those commits.
        RepositoryError: git failed.
    """
    target = await read_target_branch_state(repository, board.rules)
    branches = SharedBranches(home.git_folder, home.remote)
    if queue.resetting or (await BranchComparer(repository, board, queue, target).compare_branches()).is_outdated:
        raise ValueError(
            f"{target.branch} is not rebuilt on {target.rules.base} yet. Run `swoosh up`, do what `swoosh report` then "
            "asks for, and try again"
        )
    if not (queue.following and queue.following.replaced):
        return OldHistory({}, {}, [], [])
    submissions = {task.commit: name for name, task in board.tasks.items() if task.commit and task.is_finished}
    old = {*queue.following.removed, *queue.following.replaced, *submissions}
    old = await repository.find_commits_missing_from_tip(
        target.base_tip, await repository.find_commits_missing_from_tip(target.tip, old)
    )
    removed = [each for each in queue.following.removed if each in old]
    # The content that the user has purged may have come with a task, whose snapshots contain none of the user's
    # commits.
    tasks = {name for commit, name in submissions.items() if commit in old}
    refs = await list_refs_containing(branches, removed) | await list_task_refs(branches, tasks)
    remote = await list_remote_branches_containing(branches, removed)
    holding = {parse_task_id_from_ref(each) for each in (*refs, *remote)}
    unfinished = [
        name
        for name, task in board.tasks.items()
        if not task.is_finished and (name in holding or task.state == TaskState.CLAIMED)
    ]
    return OldHistory(
        refs={name: commit for name, commit in refs.items() if parse_task_id_from_ref(name) not in unfinished},
        remote_branches={
            name: commit for name, commit in remote.items() if parse_task_id_from_ref(name) not in unfinished
        },
        reflogs=[
            each
            for each in await list_refs_with_reflog(branches, RECORDED_TARGET_REF, f"{BRANCH_REF_PREFIX}swoosh")
            if old and each not in refs
        ],
        unfinished=unfinished,
    )


async def delete_old_history(home: RepositoryHome, old: OldHistory) -> None:
    """Delete the refs unless they have moved, and empty the reflogs.

    Raises:
        RepositoryError, ValueError: some refs could not be deleted.
    """
    local = SharedBranches(home.git_folder)
    remote = SharedBranches(home.git_folder, home.remote)
    private = {name: commit for name, commit in old.refs.items() if not name.startswith(BRANCH_REF_PREFIX)}
    await local.git("update-ref", "--stdin", send="".join(f"delete {name} {tip}\n" for name, tip in private.items()))
    if old.reflogs:
        await local.git("reflog", "expire", "--expire=all", *old.reflogs)
    branches = [
        (local, name.removeprefix(BRANCH_REF_PREFIX), tip) for name, tip in old.refs.items() if name not in private
    ]
    branches += [(remote, name, tip) for name, tip in old.remote_branches.items()]
    if remaining := [name for owner, name, tip in branches if not await owner.move_branch_if_unchanged(name, "", tip)]:
        raise ValueError(
            f"the branch {remaining[0]} stays, because it is checked out or has just moved; leave it, and try again"
        )
