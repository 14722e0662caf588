"""Says where agents do not see what the user sees: they work in another folder, or a file was never committed."""

from __future__ import annotations

import os
import shlex
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path

from cluster.agents.git.command import Git, GitError
from cluster.agents.home import Home
from cluster.agents.policy.notices import Notice, NoticeKind
from cluster.agents.policy.startup.mentioned_files import mentioned_paths
from cluster.agents.policy.text import named_files
from cluster.agents.workspace.includes import INCLUDE_FILE, ignored_among, included_among
from cluster.runtime.clock import Clock
from swoosh.client import Board, ClientError
from swoosh.client.tasks import Seen
from swoosh.state import BoardTask, TaskState

LOOK_SECONDS = 20.0


def start_folder(home: Home, named: Path) -> Path:
    """The folder that the user has named or is in, relative to the top of the checkout."""
    folder, top = named.resolve(), home.top.resolve()
    is_inside = folder.is_relative_to(top) and not folder.is_relative_to(home.git_folder.resolve())
    return folder.relative_to(top) if is_inside else Path()


def subfolder_warning(folder: Path) -> str:
    """What a user must know who starts in one project of a monorepo."""
    example = shlex.quote(f"cd {shlex.quote(str(folder))} && COMMAND")
    return (
        f"You have started in {folder}, but agents, setup and check run at the top of the repository. Name files in "
        f"tasks from there. To test only this folder: --check {example}"
    )


class UnseenFiles:
    """Finds the files that tasks name and that only the user's checkout has. Each is reported until it is committed."""

    def __init__(self, home: Home, start: Path, say: Callable[[str], None]) -> None:
        self._home, self._start, self._say = home, start.as_posix(), say
        self._read: set[int] = set()
        self._unseen: set[str] = set()

    def notices(self) -> list[Notice]:
        """The warning for the report, if there are such files."""
        return [Notice(NoticeKind.UNCOMMITTED, _text(self._unseen))] if self._unseen else []

    async def follow(self, board: Board, clock: Clock) -> None:
        """Look at the tasks that are added later, until this is cancelled."""
        while True:
            await clock.sleep(LOOK_SECONDS)
            with suppress(ClientError):
                await self.look(await board.read())

    async def look(self, board: Seen) -> None:
        """Read the tasks that are new or changed, and say which files their agents will miss."""
        tasks = (board.tasks[name] for state in (TaskState.OPEN, TaskState.CLAIMED) for name in board.in_state(state))
        new = [task for task in tasks if not task.outside and _version(task) not in self._read]
        named = self._unseen | mentioned_paths(new, self._start)
        present = {path for path in named if os.path.lexists(self._home.top / path)}
        with suppress(GitError):  # the next look tries again
            unseen = await self._lacking(present, board.rules.base) if present else set()
            if found := unseen - self._unseen:
                self._say(f"Warning: {_text(found)}")
            self._unseen = unseen
            self._read.update(map(_version, new))

    async def _lacking(self, paths: set[str], branch: str) -> set[str]:
        """Those that a workspace lacks. An ignored folder is left out: it is made by a build, as in the workspace."""
        if self._home.top == self._home.git_folder:
            return set()
        git = Git(self._home.top)
        listing = ("--literal-pathspecs", "ls-tree", "-tz", "--name-only", f"refs/heads/{branch}", "--")
        lacking = sorted(paths - set(await git.read_entries(*listing, *sorted(paths))))
        if lacking:
            lacking = sorted(set(lacking) - set(await included_among(git, lacking)))
        if not lacking:
            return set()
        # Git lists no file of a submodule here, nor one behind a link.
        known = await git.read_entries("ls-files", "-zco", "--", *(f":(literal){path}" for path in lacking))
        files = set(lacking) & set(known)
        folders = {path for path in lacking if any(each.startswith(f"{path}/") for each in known)}
        return files | (folders - set(await ignored_among(git, folders)))


def _version(task: BoardTask) -> int:
    return hash((task.number, task.title, task.text))


def _text(paths: Iterable[str]) -> str:
    return (
        f"tasks refer to files that are not committed, so agents do not see them: {named_files(sorted(paths))}. Commit "
        f"them, or if git ignores them, name them in {INCLUDE_FILE}."
    )
