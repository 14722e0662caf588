"""Lists what SWOOSH stores for one repository. Nothing here removes the cluster's data or a key.

The board says which tasks are finished. While the cluster is stopped, git's history is used instead, so only merged
tasks count as finished.
"""

import os
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from tempfile import mkdtemp

from cluster.agents.checks import caches, output
from cluster.agents.git.branches import SharedBranches
from cluster.agents.git.push_guard import guard_pushes
from cluster.agents.interfaces import SandboxMode
from cluster.agents.local.cleaning.items import CleanupItem, Removability, build_cleanup_item_from_paths, remove_paths
from cluster.agents.local.cleaning.machine import find_workspace_and_cache_folders
from cluster.agents.local.cleaning.refs import WorkRefInventory
from cluster.agents.names import list_agent_names_in_use, try_lock_agent_name
from cluster.agents.workspace import prepared, tool_caches
from cluster.agents.workspace.factory import WorkspaceFactory
from cluster.agents.workspace.records import WorkspaceRecordStore
from cluster.agents.workspace.repository import GitRepository
from cluster.agents.workspace.teardown import Teardowns
from cluster.git.command import GitError
from cluster.local_cluster.connecting import are_own_nodes_stopped, open_repository_client
from cluster.local_cluster.files import get_up_log_path
from cluster.local_cluster.home import RepositoryHome
from cluster.network.ports import is_closed_local_port
from cluster.runtime.clock import Clock
from cluster.runtime.file_locks import is_file_locked_exclusively, try_lock_file
from cluster.runtime.paths import exists
from swoosh.client import Board, ClientError, Policy
from swoosh.client.tasks import BoardSnapshot

BOARD_READ_TIMEOUT_SECONDS = 5.0


@dataclass(frozen=True, slots=True)
class _TaskCompletion:
    """Holds the ids of the tasks that are certainly finished, and whether any task is known to be unfinished."""

    finished: set[str]
    has_unfinished: bool


async def list_repository_cleanup_items(
    home: RepositoryHome, clock: Clock, say: Callable[[str], None]
) -> list[CleanupItem]:
    """List all cleanup items of a repository.

    Raises:
        GitError, OSError: the repository cannot be read.
    """
    board = await _try_read_board(home)
    work = await WorkRefInventory.read(home, await _read_remote_tips(home, board))
    if board is not None:
        finished = {name for name, task in board.tasks.items() if task.is_finished}
        progress = _TaskCompletion(finished, len(finished) < len(board.tasks))
    elif home.is_swoosh_up_running:
        say("The cluster does not answer, so everything that belongs to a task is kept; try again in a moment.")
        progress = _TaskCompletion(set(), has_unfinished=True)
    else:
        if exists(home.cluster_file):
            say("No cluster answers, so the files of dropped tasks are kept. Repeat this while `swoosh up` runs.")
        under_way = work.find_unfinished_tasks()
        progress = _TaskCompletion(work.merges.keys() - under_way, bool(under_way))
    # Saving a workspace needs the refs of its task.
    finished = progress.finished - {record.task for record in WorkspaceRecordStore(home)}
    found = [
        *list_workspace_items(home, clock),
        *_list_log_items(home, finished),
        *_list_check_output_items(home, progress),
        *list_cache_items(home, is_in_use=_is_repository_in_use(home)),
    ]
    found += await work.group_into_cleanup_items(finished)
    listed = {home.folder / "logs", output.get_check_output_folder(home), get_up_log_path(home)}
    return [
        *found,
        build_cleanup_item_from_paths(
            "the cluster's data, keys and settings", Removability.KEPT, {*home.folder.glob("*")} - listed
        ),
    ]


async def _try_read_board(home: RepositoryHome) -> BoardSnapshot | None:
    """Read the board. Return None if the repository has no cluster, or the cluster does not respond."""
    with suppress(ClientError, OSError, ValueError):
        member = home.read_membership()
        if not are_own_nodes_stopped(home) and not all(map(is_closed_local_port, member.endpoints)):
            async with open_repository_client(
                home, home.load_signing_key(), Policy(budget=BOARD_READ_TIMEOUT_SECONDS)
            ) as client:
                return await Board(client, member.project).read()
    return None


async def _read_remote_tips(home: RepositoryHome, board: BoardSnapshot | None) -> list[str]:
    if home.remote and board is not None and board.rules.target:
        with suppress(GitError):  # less then counts as merged
            return list(
                (await SharedBranches(home.git_folder, home.remote).read_branch_tips(board.rules.target)).values()
            )
    return []


def list_workspace_items(home: RepositoryHome, clock: Clock) -> Iterator[CleanupItem]:
    """List the workspaces, abandoned or in use, and the failed teardowns."""
    records = WorkspaceRecordStore(home)
    agents = home.folder / "agents"
    folders: dict[bool, list[Path]] = {True: [], False: []}
    for record in records:
        lock = (
            try_lock_agent_name(agents, record.agent)
            if record.agent
            else try_lock_file(records.get_lock_file_path(record.folder))
        )
        folders[_release_if_acquired(lock)] += [record.folder, record.scratch, record.private]
    yield build_cleanup_item_from_paths(
        "abandoned workspaces, once their work is saved",
        Removability.UNNEEDED,
        folders[True],
        partial(_recover_workspaces, home, clock),
    )
    yield build_cleanup_item_from_paths("workspaces in use", Removability.KEPT, folders[False])
    teardowns = Teardowns(home, clock)
    yield build_cleanup_item_from_paths(
        "failed teardowns, after a last try",
        Removability.UNNEEDED,
        map(teardowns.get_record_path, teardowns.read_failures()),
        partial(_give_up_teardowns, teardowns),
    )


async def _give_up_teardowns(teardowns: Teardowns, records: list[str]) -> None:
    await teardowns.retry_failed()
    left = [name for name in teardowns.read_failures() if str(teardowns.get_record_path(name)) in records]
    await remove_paths(records)
    if left:
        raise OSError(f"the teardown is not tried again; remove yourself what is left of {', '.join(left)}")


def _release_if_acquired(lock: int | None) -> bool:
    """Release a ``lock`` that was taken only to test whether it is free.

    Return whether the lock had been acquired, which means that it was free.
    """
    if lock is not None:
        os.close(lock)
    return lock is not None


async def _recover_workspaces(home: RepositoryHome, clock: Clock, _: list[str]) -> None:
    """Save and delete abandoned workspaces, as the next start of an agent would.

    Each workspace is saved inside the sandbox that it was created with. Its work stays on this machine.
    """
    with guard_pushes(None):
        left = await GitRepository(WorkspaceFactory(home, clock, SandboxMode.OFF)).recover_abandoned_workspaces([])
    if left:
        raise OSError("; ".join(left))


def _list_log_items(home: RepositoryHome, finished: set[str]) -> Iterator[CleanupItem]:
    def is_finished(log: Path) -> bool:
        task = log.name.partition(".")[0]
        is_setup_of_review = log.name.endswith(".setup.log") and task.removeprefix("review-") in finished
        return task in finished or is_setup_of_review

    logs = {path for pattern in ("*.log", "*.jsonl") for path in (home.folder / "logs").glob(pattern)}
    old = set(filter(is_finished, logs))
    yield build_cleanup_item_from_paths("transcripts of finished tasks", Removability.UNNEEDED, old)
    yield build_cleanup_item_from_paths("other transcripts", Removability.KEPT, logs - old)
    if exists(get_up_log_path(home)) and get_up_log_path(home).stat().st_size:
        yield build_cleanup_item_from_paths(
            "the log of `swoosh up`",
            Removability.KEPT if home.is_swoosh_up_running else Removability.UNNEEDED,
            [get_up_log_path(home)],
            _truncate_files,
        )


async def _truncate_files(paths: list[str]) -> None:
    """Truncate log files. Unlike deleting a file, truncating does no harm to a program that has just opened that
    file.
    """
    for path in paths:
        os.truncate(path, 0)


def _list_check_output_items(home: RepositoryHome, progress: _TaskCompletion) -> Iterator[CleanupItem]:
    passes, failures = output.list_passed_and_failed_output_files(home)
    yield build_cleanup_item_from_paths("output of checks that passed", Removability.UNNEEDED, passes)
    yield build_cleanup_item_from_paths(
        "output of checks that failed",
        Removability.KEPT if progress.has_unfinished else Removability.UNNEEDED,
        failures,
    )


def _is_repository_in_use(home: RepositoryHome) -> bool:
    """Return whether agents or checks may be running."""
    return (
        home.is_swoosh_up_running
        or bool(list_agent_names_in_use(home.folder / "agents"))
        or is_file_locked_exclusively(home.merge_lock_path)
    )


def remove_empty_workspace_folders(home: RepositoryHome) -> None:
    """Remove this repository's workspace folders that are empty. Never look inside a workspace."""
    for top in () if _is_repository_in_use(home) else find_workspace_and_cache_folders(home.folder):
        for folder in (*top.glob("agents/*"), *top.glob("*"), top):
            with suppress(OSError):
                folder.rmdir()


def list_cache_items(home: RepositoryHome, *, is_in_use: bool) -> Iterator[CleanupItem]:
    """List the repository's caches as cleanup items.

    Keep the downloads of package managers while agents or checks may be running, because installed environments refer
    to those downloads, and Codex has no network to fetch them again.
    """
    kinds = (
        ("caches of the check", caches.CACHE_STORAGE_FOLDER, Removability.UNNEEDED),
        ("prepared workspaces", prepared.SETUP_CACHE_FOLDER_NAME, Removability.UNNEEDED),
        (
            "downloads and caches of package managers",
            tool_caches.TOOL_CACHES_FOLDER_NAME,
            Removability.KEPT if is_in_use else Removability.UNNEEDED,
        ),
    )
    for what, name, use in kinds:
        found = [path for folder in find_workspace_and_cache_folders(home.folder) for path in folder.glob(f"{name}*")]
        yield build_cleanup_item_from_paths(what, use, found, _remove_caches)


async def _remove_caches(paths: list[str]) -> None:
    """Delete the cache folders.

    Rename each folder first, so that a check which starts meanwhile never sees a half-deleted cache.
    """
    for path in map(Path, paths):
        aside = mkdtemp(prefix=f"{path.name.partition('-')[0]}-removing-", dir=path.parent)
        with suppress(FileNotFoundError):
            path.rename(Path(aside, path.name))
        await remove_paths([aside])
