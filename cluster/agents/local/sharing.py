"""Begins to share a project's branches through a remote, so that agents on other machines can work on them."""

from collections.abc import Callable
from contextlib import nullcontext

from cluster.agents.git.branches import SharedBranches
from cluster.agents.git.push_guard import guard_pushes
from cluster.agents.git.remote import RefUpdate
from cluster.agents.policy.submissions.pushes import PushScanOptions
from cluster.git.command import GitError, does_git_command_succeed, run_git_in_folder
from cluster.local_cluster.home import RepositoryHome
from swoosh.client import Board

_SWOOSH_BRANCH_PREFIX = "refs/heads/swoosh/"


async def start_sharing_branches_on_remote(
    home: RepositoryHome, board: Board, say: Callable[[str], None], remote: str
) -> RepositoryHome:
    """Make ``remote`` the remote where machines share their branches, and push the existing work.

    Change nothing if one is shared already, or if the repository lacks this remote.

    Raises:
        GitError: the work cannot be pushed. The setting then stays unchanged.
    """
    if home.remote or not await does_git_command_succeed(home.top, "remote", "get-url", remote):
        return home
    listed = await run_git_in_folder(home.top, "for-each-ref", "--format=%(refname) %(objectname)", "refs/heads")
    tips = dict(line.split() for line in listed.splitlines())
    if updates := [RefUpdate(ref, commit) for ref, commit in tips.items() if ref.startswith(_SWOOSH_BRANCH_PREFIX)]:
        is_new = await board.client.state(board.project, projection=["Meta"]) is None
        # Accepted work is scanned too, since it may have had only an agent's approval.
        scan = PushScanOptions([commit for ref, commit in tips.items() if not ref.startswith(_SWOOSH_BRANCH_PREFIX)])
        try:
            with nullcontext() if is_new else guard_pushes(board):
                await SharedBranches(home.git_folder, remote).shared.push(updates, scan, "--atomic")
        except GitError as error:
            raise GitError(
                f"the branches swoosh/* cannot be pushed to {remote}, where machines share them. {error}"
            ) from None
    await run_git_in_folder(home.top, "config", "swoosh.remote", remote)
    say(f"The branches swoosh/* are on {remote} from now on. Agents see only those of your commits that you push.")
    return home._replace(remote=remote)
