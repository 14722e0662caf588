"""What SWOOSH keeps for one repository. Nothing here removes the cluster's data or a key.

The board says which tasks are finished. While the cluster is stopped, git's history has to tell, and it knows only the
merged ones.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from tempfile import mkdtemp

from cluster.agents.checks import caches, output
from cluster.agents.connecting import is_stopped, open_client
from cluster.agents.git.branches import Branches
from cluster.agents.git.command import GitError
from cluster.agents.home import Home
from cluster.agents.interfaces import SandboxMode
from cluster.agents.local.cleaning.items import Item, Use, files, remove_paths
from cluster.agents.local.cleaning.machine import folders_of
from cluster.agents.local.cleaning.refs import SavedWork
from cluster.agents.local.files import log_file
from cluster.agents.names import is_locked, names_in_use, try_lock, try_lock_name
from cluster.agents.workspace import prepared, tool_caches
from cluster.agents.workspace.factory import Workspaces
from cluster.agents.workspace.old_worktrees import old_worktrees
from cluster.agents.workspace.records import Records
from cluster.agents.workspace.repository import GitRepository
from cluster.network.ports import is_unserved
from cluster.runtime.clock import Clock
from swoosh.client import Board, ClientError, Policy
from swoosh.client.tasks import Seen

BOARD_SECONDS = 5.0


@dataclass(frozen=True, slots=True)
class _Progress:
    """The tasks that are certainly finished, and whether any others are known."""

    finished: set[str]
    has_unfinished: bool


async def items_of(home: Home, clock: Clock, say: Callable[[str], None]) -> list[Item]:
    """All items of a repository.

    Raises:
        GitError, OSError: the repository cannot be read.
    """
    board = await _board(home)
    work = await SavedWork.read(home, await _remote_tips(home, board))
    if board is not None:
        finished = {name for name, task in board.tasks.items() if task.is_finished}
        progress = _Progress(finished, len(finished) < len(board.tasks))
    elif home.is_up:
        say("The cluster does not answer, so everything that belongs to a task is kept; try again in a moment.")
        progress = _Progress(set(), has_unfinished=True)
    else:
        if home.cluster_file.exists():
            say("No cluster answers, so only merged tasks count as finished. While it runs, dropped ones count too.")
        under_way = work.tasks_under_way()
        progress = _Progress(work.merges.keys() - under_way, bool(under_way))
    finished = progress.finished - {record.task for record in Records(home)}  # saving a workspace needs their refs
    found = [*_workspaces(home, clock), *_logs(home, finished), *_checks(home, progress), *_caches(home)]
    found += await work.items(finished)
    listed = {home.folder / "logs", output.output_folder(home), log_file(home)}
    return [*found, files("the cluster's data, keys and settings", Use.KEPT, {*home.folder.glob("*")} - listed)]


async def _board(home: Home) -> Seen | None:
    """The board, if the repository has a cluster and that answers."""
    with suppress(ClientError, OSError, ValueError):
        member = home.membership()
        if not is_stopped(home) and not all(map(is_unserved, member.endpoints)):
            async with open_client(home, home.key(), Policy(budget=BOARD_SECONDS)) as client:
                return await Board(client, member.project).read()
    return None


async def _remote_tips(home: Home, board: Seen | None) -> list[str]:
    if home.remote and board is not None and board.rules.target:
        with suppress(GitError):  # less then counts as merged
            return list((await Branches(home.git_folder, home.remote).tips(board.rules.target)).values())
    return []


def _workspaces(home: Home, clock: Clock) -> Iterator[Item]:
    records, agents = Records(home), home.folder / "agents"
    folders: dict[bool, list[Path]] = {True: [], False: []}
    for record in records:
        lock = try_lock_name(agents, record.agent) if record.agent else try_lock(records.lock_file(record.folder))
        folders[_was_free(lock)] += [record.folder, record.scratch]
    for old in old_worktrees(home):
        folders[_was_free(try_lock_name(agents, old.agent))].append(old.folder)
    yield files(
        "abandoned workspaces, once their work is saved", Use.UNNEEDED, folders[True], partial(_recover, home, clock)
    )
    yield files("workspaces in use", Use.KEPT, folders[False])


def _was_free(lock: int | None) -> bool:
    """Release a lock that was only tried."""
    if lock is not None:
        os.close(lock)
    return lock is not None


async def _recover(home: Home, clock: Clock, _: list[str]) -> None:
    """Do what the next start of an agent would do. Each workspace is saved in the sandbox that it was made with."""
    if left := await GitRepository(Workspaces(home, clock, SandboxMode.OFF)).recover([]):
        raise OSError("; ".join(left))


def _logs(home: Home, finished: set[str]) -> Iterator[Item]:
    def is_finished(log: Path) -> bool:
        task = log.name.partition(".")[0]
        is_setup_of_review = log.name.endswith(".setup.log") and task.removeprefix("review-") in finished
        return task in finished or is_setup_of_review

    logs = {path for pattern in ("*.log", "*.jsonl") for path in (home.folder / "logs").glob(pattern)}
    old = set(filter(is_finished, logs))
    yield files("transcripts of finished tasks", Use.UNNEEDED, old)
    yield files("other transcripts", Use.KEPT, logs - old)
    if log_file(home).exists() and log_file(home).stat().st_size:
        yield files("the log of `swoosh up`", Use.KEPT if home.is_up else Use.UNNEEDED, [log_file(home)], _empty)


async def _empty(paths: list[str]) -> None:
    """Unlike deleting a log, this does no harm to a program that has just opened it."""
    for path in paths:
        os.truncate(path, 0)


def _checks(home: Home, progress: _Progress) -> Iterator[Item]:
    passes, failures = output.list_output_files(home)
    yield files("output of checks that passed", Use.UNNEEDED, passes)
    yield files("output of checks that failed", Use.KEPT if progress.has_unfinished else Use.UNNEEDED, failures)


def _is_used(home: Home) -> bool:
    """Whether agents or checks may run."""
    return home.is_up or bool(names_in_use(home.folder / "agents")) or is_locked(home.merge_lock)


def remove_empty_folders(home: Home) -> None:
    """Remove the folders for this repository's workspaces that hold none. No workspace is looked into."""
    for top in () if _is_used(home) else folders_of(home.folder):
        for folder in (*top.glob("agents/*"), *top.glob("*"), top):
            with suppress(OSError):
                folder.rmdir()


def _caches(home: Home) -> Iterator[Item]:
    """Downloads stay while agents or checks may run: environments refer to them, and Codex cannot fetch them again."""
    kinds = (
        ("caches of the check", caches.FOLDER, Use.UNNEEDED),
        ("prepared workspaces", prepared.FOLDER, Use.UNNEEDED),
        ("downloads and caches of package managers", tool_caches.FOLDER, Use.KEPT if _is_used(home) else Use.UNNEEDED),
    )
    for what, name, use in kinds:
        found = [path for folder in folders_of(home.folder) for path in folder.glob(f"{name}*")]
        yield files(what, use, found, _remove_caches)


async def _remove_caches(paths: list[str]) -> None:
    """Each is moved away first, so that a check which starts meanwhile never gets half of one."""
    for path in map(Path, paths):
        aside = mkdtemp(prefix=f"{path.name.partition('-')[0]}-removing-", dir=path.parent)
        with suppress(FileNotFoundError):
            path.rename(Path(aside, path.name))
        await remove_paths([aside])
