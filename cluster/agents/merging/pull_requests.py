"""Delivers accepted submissions as pull requests, where a forge decides what is merged.

Each task has one request, from the task's branch to the base branch. It is opened once the submission merges cleanly
and passes the check. The task is merged when the forge says so, and open again when somebody closes the request or the
submission conflicts with newer commits.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

from msgspec import UNSET
from msgspec.structs import replace

from cluster.agents.forges.pull_requests import TITLE_CHARS_MAX, Forge, Request
from cluster.agents.git.branches import task_branch
from cluster.agents.git.command import GitError
from cluster.agents.home import Home
from cluster.agents.interfaces import SandboxMode
from cluster.agents.merging.merger import Merger, Target
from cluster.agents.policy.rules import CHECK_SECONDS
from cluster.agents.policy.text import one_line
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
        sandbox: SandboxMode = SandboxMode.OFF,
    ) -> None:
        super().__init__(board, home, clock, say, check_seconds=check_seconds, sandbox=sandbox)
        self._forge = forge
        self._fits: set[tuple[str, str]] = set()
        """Submissions that merge cleanly, each with the tip of the target at which that was tried."""

    async def _merge(self, name: str, task: BoardTask, target: Target) -> bool:
        if not target.rules.base:
            raise GitError("the board's rules name no base branch; a pull request needs one")
        branch = task_branch(name)
        found = await self._forge.find(branch, target.rules.base)
        if found and found.state != "open" and not await self._covers(found, task.commit):
            found = None  # it was about earlier work
        if found and found.state == "merged":
            await self._branches.forget(name, found.head)
            self._took(name, await self._board.merged(name, task.commit, found.merged))
        elif found and found.state == "closed":
            await self._reopen(name, task, f"its pull request was closed and not merged: {found.page}")
        elif await self._still_fits(name, task, _without_check(target) if found else target):
            tip = await self._branches.tip(branch)
            if not (tip and await self._branches.contains(tip, task.commit)):
                await self._branches.keep(name, task.commit)
            if not found:
                title, _, text = (await self._message(name, task)).partition("\n\n")
                title = title.removeprefix("Merge ")[:TITLE_CHARS_MAX]
                found = await self._forge.open(
                    branch, target.rules.base, title, f"{_quoted(task.note)}\n\n{text}".lstrip("\n")
                )
            self._note(name, f"{name} waits to be merged at {found.page}")
        return False

    async def _still_fits(self, name: str, task: BoardTask, target: Target) -> bool:
        pair = (task.commit, target.tip)
        if pair not in self._fits and await self._checked_merge(name, task, target):
            self._fits.add(pair)
        return pair in self._fits

    async def _covers(self, found: Request, commit: str) -> bool:
        """Whether a request contains this submission. People may have added commits to it."""
        if found.head != commit:
            with suppress(GitError):
                await self._branches.fetch(found.head)
        return await self._branches.contains(found.head, commit)


def _without_check(target: Target) -> Target:
    """Once a request is open, the forge runs the checks, and only conflicts are looked for here."""
    return target._replace(rules=replace(target.rules, check="", setup=UNSET))


def _quoted(note: str) -> str:
    """An agent's note as an indented code block, so that no line of it passes for a trailer or a forge's command."""
    return "\n".join(f"    {one_line(each)}" for each in note.splitlines())
