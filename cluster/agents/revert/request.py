"""Reverts a merged task in the user's repository.

The command `swoosh task revert` and the web page both use this module.
"""

from collections.abc import Callable

from cluster.agents.actions.base import SECRET_REDACTED_NOTICE
from cluster.agents.git.push_guard import guard_pushes
from cluster.agents.merging.repository import GitMergeRepository
from cluster.agents.revert.reverter import RevertResult, TaskReverter
from cluster.agents.workspace.factory import WorkspaceFactory
from cluster.agents.workspace.settings import read_sandbox_mode
from cluster.common.text import get_secret_scanner
from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.clock import Clock
from cluster.shhh.process_scanner import PROCESS_SCANNER
from swoosh.client import Board


async def revert_task(
    home: RepositoryHome,
    board: Board,
    clock: Clock,
    task: str,
    reason: str,
    notify: Callable[[str], None],
    seen: str | None = None,
) -> RevertResult:
    """Revert the merged ``task``, signing the steps with the key of the ``board``'s client.

    Redact secrets in ``reason`` first, as every action of a person does. ``seen`` is the task's mark, if any.
    """
    await PROCESS_SCANNER.adopt_cluster_policy(board.client)
    if (redacted := get_secret_scanner().redact_text(reason)) != reason:
        notify(SECRET_REDACTED_NOTICE)
    workspaces = WorkspaceFactory(home, clock, read_sandbox_mode(home))
    reverter = TaskReverter(board, board.client.principal, GitMergeRepository(home, clock), workspaces)
    with guard_pushes(board):
        return await reverter.revert_merged_task(task, redacted, notify, seen)
