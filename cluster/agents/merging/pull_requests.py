"""Delivers accepted work as pull requests, where a forge decides what is merged.

Each task has one request, from the branch of the task to the branch of the people. It is opened once the work merges
cleanly and passes the check. The task is merged when the forge says so, and open again when somebody closes the request
or the work no longer fits.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

from cluster.agents.forges.pull_requests import TITLE_CHARS_MAX, Forge, Request
from cluster.agents.git.command import GitError
from cluster.agents.home import Home
from cluster.agents.merging.merger import CHECK_SECONDS, Line, Merger
from cluster.runtime.clock import Clock
from swoosh.client import Board
from swoosh.state import BoardTask


class Requester(Merger):
    """A merger that asks a forge instead of merging by itself."""

    def __init__(
        self,
        board: Board,
        home: Home,
        clock: Clock,
        say: Callable[[str], None],
        forge: Forge,
        *,
        check_seconds: float = CHECK_SECONDS,
    ) -> None:
        super().__init__(board, home, clock, say, check_seconds=check_seconds)
        self._forge = forge
        self._fits: set[tuple[str, str]] = set()
        """Commits, and the target into which each could be merged."""

    async def _merge(self, name: str, task: BoardTask, line: Line) -> bool:
        if not line.base:
            raise GitError("the board's rules name no base branch; a pull request needs one")
        branch = f"swoosh/tasks/{name}"
        found = await self._forge.find(branch, line.base)
        if found and found.state != "open" and not await self._covers(found, task.commit):
            found = None  # it was about earlier work
        if found and found.state == "merged":
            await self._branches.forget(name, found.head)
            self._took(name, await self._board.merged(name, task.commit, found.merged))
        elif found and found.state == "closed":
            await self._reopen(name, task, f"its pull request was closed and not merged: {found.page}")
        elif await self._still_fits(name, task, line._replace(check="" if found else line.check)):
            tip = await self._branches.tip(branch)
            if not (tip and await self._branches.contains(tip, task.commit)):
                await self._branches.keep(name, task.commit)
            if not found:
                title, _, text = (await self._message(name, task)).partition("\n\n")
                title = title.removeprefix("Merge ")[:TITLE_CHARS_MAX]
                found = await self._forge.open(branch, line.base, title, f"{task.note}\n\n{text}".strip())
            self._note(name, f"{name} waits to be merged at {found.page}")
        return False

    async def _still_fits(self, name: str, task: BoardTask, line: Line) -> bool:
        attempt = (task.commit, line.tip)
        if attempt not in self._fits and await self._try(name, task, line):
            self._fits.add(attempt)
        return attempt in self._fits

    async def _covers(self, found: Request, commit: str) -> bool:
        """Whether a request was about this work. People may have added to it."""
        if found.head != commit:
            with suppress(GitError):
                await self._branches.fetch(found.head)
        return await self._branches.contains(found.head, commit)
