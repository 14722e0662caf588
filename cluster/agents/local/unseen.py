"""Warns when agents do not see what the user sees: they work in another folder, or a file was never committed."""

import os
import shlex
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path

from cluster.agents.plans.reading import derive_plan_name, list_plan_files
from cluster.agents.policy.applications.databases import COPIED_DATABASE_CAUTION
from cluster.agents.policy.startup.mentioned_files import find_mentioned_paths
from cluster.agents.workspace.includes import (
    WORKTREE_INCLUDE_FILE,
    list_worktreeinclude_files_under,
    select_git_ignored_paths,
)
from cluster.common.text import format_path_list
from cluster.git.command import Git, GitError
from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.clock import Clock
from swoosh.client import Board, ClientError
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import BoardTask, TaskState
from swoosh.status.problem_codes import ProblemCode
from swoosh.status.problems import Problem

POLL_INTERVAL_SECONDS = 20.0


def resolve_start_folder(home: RepositoryHome, named: Path) -> Path:
    """Return the folder that the user has named or is in, relative to the top of the checkout."""
    folder = named.resolve()
    top = home.top.resolve()
    is_inside = folder.is_relative_to(top) and not folder.is_relative_to(home.git_folder.resolve())
    return folder.relative_to(top) if is_inside else Path()


def format_subfolder_warning(folder: Path) -> str:
    """Return the warning for a user who starts in one project of a monorepo."""
    example = shlex.quote(f"cd {shlex.quote(str(folder))} && COMMAND")
    return (
        f"You have started in {folder}, but agents, setup and check run at the top of the repository. Name files in "
        f"tasks from there. To test only this folder: --check {example}"
    )


class UncommittedFileFinder:
    """Finds the files that tasks mention but that are not committed, so that only the user's checkout has them.

    Each such file is reported until it is committed.
    """

    def __init__(self, home: RepositoryHome, start: Path, say: Callable[[str], None]) -> None:
        self._home = home
        self._start = start.as_posix()
        self._say = say
        self._read: set[int] = set()
        self._unseen: set[str] = set()

    def list_uncommitted_file_notices(self) -> list[Problem]:
        """Return the report's warning about uncommitted files that tasks mention, if there are any."""
        return [Problem(ProblemCode.UNCOMMITTED, _format_uncommitted_warning(self._unseen))] if self._unseen else []

    async def watch_board(self, board: Board, clock: Clock) -> None:
        """Periodically check newly added tasks for mentions of uncommitted files, until this is cancelled."""
        while True:
            await clock.sleep(POLL_INTERVAL_SECONDS)
            with suppress(ClientError):
                await self.warn_of_uncommitted_files(await board.read())

    async def warn_of_uncommitted_files(self, board: BoardSnapshot) -> None:
        """Read the new or changed tasks, and warn about mentioned files that their agents will not see."""
        tasks = (board.tasks[name] for state in (TaskState.OPEN, TaskState.CLAIMED) for name in board.in_state(state))
        new = [task for task in tasks if not task.outside and _hash_task_content(task) not in self._read]
        plans = {name: self._list_plan_files(name) for name in {task.origin.file for task in new if task.origin}}
        named = self._unseen | find_mentioned_paths(new, self._start, plans)
        present = {path for path in named if os.path.lexists(self._home.top / path)}
        with suppress(GitError):  # the next look tries again
            unseen = await self._find_missing_in_workspace(present, board.rules.base) if present else set()
            if found := unseen - self._unseen:
                self._say(f"Warning: {_format_uncommitted_warning(found)}")
            self._unseen = unseen
            self._read.update(map(_hash_task_content, new))

    def _list_plan_files(self, name: str) -> list[str]:
        with suppress(OSError):
            return [derive_plan_name(file, self._home.top) for file in list_plan_files(self._home.top / name)]
        return [name]

    async def _find_missing_in_workspace(self, paths: set[str], branch: str) -> set[str]:
        """Return those of ``paths`` that an agent's workspace on ``branch`` would lack.

        Skip ignored folders, because a build creates them in the workspace too.
        """
        if self._home.top == self._home.git_folder:
            return set()
        git = Git(self._home.top)
        listing = ("--literal-pathspecs", "ls-tree", "-tz", "--name-only", f"refs/heads/{branch}", "--")
        lacking = sorted(paths - set(await git.read_nul_terminated_entries(*listing, *sorted(paths))))
        if lacking:
            lacking = sorted(set(lacking) - set(await list_worktreeinclude_files_under(git, lacking)))
        if not lacking:
            return set()
        # Git lists no file of a submodule here, nor one behind a link.
        known = await git.read_nul_terminated_entries(
            "ls-files", "-zco", "--", *(f":(literal){path}" for path in lacking)
        )
        files = set(lacking) & set(known)
        folders = {path for path in lacking if any(each.startswith(f"{path}/") for each in known)}
        return files | (folders - set(await select_git_ignored_paths(git, folders)))


def _hash_task_content(task: BoardTask) -> int:
    return hash((task.number, task.title, task.text))


def _format_uncommitted_warning(paths: Iterable[str]) -> str:
    return (
        f"tasks refer to files that are not committed, so agents do not see them: {format_path_list(sorted(paths))}. "
        "Commit "
        f"them, or if git ignores them, name them in {WORKTREE_INCLUDE_FILE}. {COPIED_DATABASE_CAUTION}"
    )
