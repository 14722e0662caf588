"""Looks after the clone of a runner or service, which nobody stops, pulls or cleans.

Transcripts, the output of checks and the log have limits of their own. Work on tasks that are not merged always stays.
"""

import os
from collections.abc import Callable
from contextlib import suppress

from cluster.agents.git.branches import SharedBranches
from cluster.agents.local.cleaning.items import CleanupItem, Removability
from cluster.agents.local.cleaning.refs import WorkRefInventory
from cluster.agents.local.cleaning.repository import list_cache_items, list_workspace_items
from cluster.agents.workspace.records import WorkspaceRecordStore
from cluster.git.command import Git, GitError
from cluster.git.errors import RepositoryError
from cluster.local_cluster.files import get_caches_cleared_path
from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.clock import Clock
from cluster.runtime.paths import exists
from swoosh.client import Board, ClientError, Unavailable
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import TaskState

CLEAN_INTERVAL_SECONDS = 6 * 3600.0
PULL_INTERVAL_SECONDS = 300.0
KEPT_MS = 30 * 86_400_000
"""Sets how long caches grow before they begin anew, and how long the attempts at a merged task are kept."""


async def clean_periodically(home: RepositoryHome, board: Board, clock: Clock, say: Callable[[str], None]) -> None:
    """Remove what is no longer needed, a few times a day, until this is cancelled."""
    while True:
        await clock.sleep(CLEAN_INTERVAL_SECONDS)
        try:
            await remove_outdated_items(home, await board.read(), clock)
        except (ClientError, RepositoryError, OSError) as error:
            say(f"Not everything was cleaned up: {error}")


async def remove_outdated_items(home: RepositoryHome, board: BoardSnapshot, clock: Clock) -> None:
    """Remove the refs of tasks that were merged long ago, old caches while nothing runs, and abandoned workspaces."""
    now_ms = clock.wall_us() // 1000
    marker = get_caches_cleared_path(home)
    merged = {name for name in board.in_state(TaskState.MERGED) if board.tasks[name].since_ms < now_ms - KEPT_MS}
    for item in await (await WorkRefInventory.read(home, ())).group_into_cleanup_items(merged):
        await _remove_unless_kept(item)  # a squash at the forge leaves them looking unmerged
    if not exists(marker):
        marker.touch()
    if not any(WorkspaceRecordStore(home)):
        if marker.stat().st_mtime * 1000 < now_ms - KEPT_MS:
            for item in list_cache_items(home, is_in_use=False):
                await _remove_unless_kept(item)
            marker.touch()
        await Git(home.git_folder)("-c", "gc.autoDetach=false", "gc", "--auto", "--quiet")
    for item in list_workspace_items(home, clock):
        await _remove_unless_kept(item)


async def keep_checkout_current(home: RepositoryHome, board: Board, clock: Clock) -> None:
    """Fast-forward a runner's checkout of the base branch, from which agents get their settings and allowed tools.

    Git refuses if that would overwrite somebody's changes.
    """
    git = Git(home.top)
    while True:
        with suppress(GitError, OSError, Unavailable):
            base = (await board.excerpt()).board.rules.base
            tip = await SharedBranches(home.git_folder, home.remote).read_recent_branch_tip(base, PULL_INTERVAL_SECONDS)
            if tip and await git("branch", "--show-current") == base:
                await git("update-ref", f"refs/remotes/{home.remote}/{base}", tip)
                await git("-c", f"core.hooksPath={os.devnull}", "merge", "--quiet", "--ff-only", tip)
        await clock.sleep(PULL_INTERVAL_SECONDS)


async def _remove_unless_kept(item: CleanupItem) -> None:
    if item.parts and item.use is not Removability.KEPT:
        await item.remove(list(item.parts))
