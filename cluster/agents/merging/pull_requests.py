"""Delivers accepted submissions as pull requests, where a forge decides what is merged.

Each task has one request, from the task's branch to the base branch. It is opened once the submission merges cleanly
and passes the check. The task is merged when the forge says so, and open again when somebody closes the request or the
submission conflicts with newer commits.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

from cluster.agents.forges.pull_requests import TITLE_CHARS_MAX, Forge, Request
from cluster.agents.git.branches import Branches, task_branch
from cluster.agents.git.command import GitError
from cluster.agents.interfaces import RepositoryError
from cluster.agents.merging.interfaces import MergeRepository
from cluster.agents.merging.log import Snapshot
from cluster.agents.merging.merger import Merger
from cluster.agents.merging.target import Progress
from cluster.agents.policy.rules import CHECK_SECONDS
from cluster.agents.policy.target import Target
from cluster.agents.policy.text import one_line
from cluster.runtime.clock import Clock
from swoosh.client import Board


class Requester(Merger):
    """A merger that asks a forge instead of merging by itself. Each submission is checked alone."""

    def __init__(
        self,
        board: Board,
        repository: MergeRepository,
        branches: Branches,
        forge: Forge,
        clock: Clock,
        say: Callable[[str], None],
        *,
        check_seconds: float = CHECK_SECONDS,
    ) -> None:
        super().__init__(board, repository, clock, say, check_seconds=check_seconds)
        self._branches, self._forge = branches, forge
        self._requests: dict[tuple[str, str], Request | None] = {}
        """The request of each task and submission, so that the forge is asked once however many passes follow."""

    async def catch_up(self) -> None:
        """Open the pull requests that are due, and report those that were merged or closed."""
        self._requests = {}
        await super().catch_up()

    async def _deliver(self, snapshot: Snapshot, target: Target) -> Progress:
        for name in snapshot.waiting:
            try:
                if await self._request(snapshot, target, name) is Progress.CHANGED:
                    return Progress.CHANGED
            except (RepositoryError, OSError) as error:
                self._notes.note(name, f"{name} cannot be merged yet: {error}")
        return Progress.NOTHING

    async def _request(self, snapshot: Snapshot, target: Target, name: str) -> Progress:
        """Take the next step with one task. Once its request is open, the forge runs the checks."""
        task, base, branch = snapshot.waiting[name], target.rules.base, task_branch(name)
        if not base:
            raise GitError("the board's rules name no base branch; a pull request needs one")
        found = await self._find(name, task.commit, base)
        if found and found.state == "merged":
            await self._repository.forget([name], found.head)
            await self._log.merged(name, task, found.merged)
            return Progress.CHANGED
        if found and found.state == "closed":
            await self._log.failed(name, task, f"its pull request was closed and not merged: {found.page}")
            return Progress.CHANGED
        step = await (
            self._batches.fits(snapshot, target, name) if found else self._batches.advance(snapshot, target, [name])
        )
        if isinstance(step, Progress):
            return step
        tip = await self._branches.tip(branch)
        if not (tip and await self._branches.contains(tip, task.commit)):
            await self._branches.keep(name, task.commit)
        if not found:
            title, _, text = (await self._messages.summary(name, task)).partition("\n\n")
            title = title.removeprefix("Merge ")[:TITLE_CHARS_MAX]
            found = await self._forge.open(branch, base, title, f"{_quoted(task.note)}\n\n{text}".lstrip("\n"))
            self._requests[name, task.commit] = found
        self._notes.note(name, f"{name} waits to be merged at {found.page}")
        return Progress.NOTHING

    async def _find(self, name: str, commit: str, base: str) -> Request | None:
        """The task's pull request, unless it has ended and was about earlier work."""
        if (name, commit) not in self._requests:
            found = await self._forge.find(task_branch(name), base)
            is_outdated = found and found.state != "open" and not await self._covers(found, commit)
            self._requests[name, commit] = None if is_outdated else found
        return self._requests[name, commit]

    async def _covers(self, found: Request, commit: str) -> bool:
        """Whether a request contains this submission. People may have added commits to it."""
        if found.head != commit:
            with suppress(GitError):
                await self._branches.fetch(found.head)
        return await self._branches.contains(found.head, commit)


def _quoted(note: str) -> str:
    """An agent's note as an indented code block, so that no line of it passes for a trailer or a forge's command."""
    return "\n".join(f"    {one_line(each)}" for each in note.splitlines())
