"""Reverts a task in the user's repository. The commands and the page both use this module."""

from __future__ import annotations

from collections.abc import Callable

from cluster.agents.actions.base import SECRET_REMOVED
from cluster.agents.home import Home
from cluster.agents.interfaces import SandboxMode
from cluster.agents.merging.repository import GitMergeRepository
from cluster.agents.policy.text import scanner
from cluster.agents.revert.reverter import Reverter, RevertResult
from cluster.agents.workspace.factory import Workspaces
from cluster.agents.workspace.sandbox import choose
from cluster.runtime.clock import Clock
from swoosh.client import Board

_NO_SANDBOX = (
    "There is no sandbox, so the repository's commit hooks, if it has any, run with your rights on files that agents "
    "wrote. `swoosh doctor` says why there is none."
)


async def revert_task(
    home: Home, board: Board, clock: Clock, task: str, reason: str, notify: Callable[[str], None]
) -> RevertResult:
    """Revert a task in the name of the board's key. As in every action, secrets in the reason are replaced first."""
    if (redacted := scanner().redact_text(reason)) != reason:
        notify(SECRET_REMOVED)
    workspaces = Workspaces(home, clock, await choose(None, SandboxMode.PROTECT, lambda _: notify(_NO_SANDBOX)))
    reverter = Reverter(board, board.client.principal, GitMergeRepository(home, clock), workspaces)
    return await reverter.revert(task, redacted, notify)
