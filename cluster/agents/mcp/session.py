"""An agent's place at the board while its own session lasts: its name, its key, and the tasks that it has.

When the session ends, its tasks are open for others at once. That is no failure of theirs, and what was done is kept.

The folders for its tasks are below ``.swoosh`` in the folder where the agent works, since many agents may change files
only there. Git does not see that folder.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, suppress
from pathlib import Path
from types import TracebackType
from typing import Self

from cluster.agents import names
from cluster.agents.git.branches import Branches
from cluster.agents.git.command import GitError
from cluster.agents.home import Home, home_of
from cluster.agents.runner.pool import RENEW_SECONDS, refused_by
from cluster.agents.runner.start import clean, stay_present
from cluster.agents.runner.worker import keep_left_behind, save, save_others, start_of
from cluster.agents.workspace.workspace import Begun, Worktree
from cluster.runtime.clock import Clock
from cluster.runtime.together import end_all
from swoosh.client import Accepted, Board, ClientError, Outcome, Policy, Unavailable
from swoosh.state import BoardTask, TaskRules

FOLDER = ".swoosh"
LEASE_SECONDS = 180.0
POLICY = Policy(budget=10.0)


class Seat:
    """What an agent has at the board and on this machine, where its folders may have a shorter name."""

    def __init__(self, home: Home, board: Board, name: str, principal: str, folder: str = "") -> None:
        self.home, self.board, self.name, self.principal = home, board, name, principal
        self._folder = home.top / FOLDER / (folder or name)
        self.branches = Branches(home.git_folder, home.remote)
        self.held: list[str] = []
        """The tasks that it has, oldest first."""
        self.lost: list[str] = []
        """Tasks that were opened again while this machine was away, and that others may have."""
        self.trees: dict[str, Worktree] = {}
        """Its folders, by task. They stay until the end, because the agent's shell may be in one."""
        self._handed_in: dict[str, str] = {}
        """{task: commit}. Once that is merged, the task has no branch any more."""

    async def claim(self, task: str) -> Outcome:
        """Take a task."""
        outcome = await self.board.claim(task, agent=self.name, seconds=LEASE_SECONDS)
        if isinstance(outcome, Accepted):
            self.held = [*(each for each in self.held if each != task), task]
            self.lost = [each for each in self.lost if each != task]
        return outcome

    async def begin(self, name: str, task: BoardTask, rules: TaskRules) -> Begun:
        """Make the folder for a task, with what was done on it before."""
        await self._clear(name)
        await save_others(self.branches, name)
        place = self._folder / f"{name}.{task.claims}"
        place.parent.mkdir(parents=True, exist_ok=True)
        (self.home.top / FOLDER / ".gitignore").write_text("*\n")
        tree = Worktree(self.branches, place, self.name)
        if tree.exists:  # the agent was killed, and has the same claim again
            try:
                await save(self.branches, place)
            except GitError as error:
                raise GitError(f"{place} has earlier work that cannot be saved: {error}") from None
            await tree.remove()
        is_new = not place.exists()
        try:
            begun = await tree.begin(name, await start_of(self.branches, rules))
        except BaseException:
            if is_new:
                with suppress(GitError):  # else the next try finds half a folder
                    await tree.remove()
            raise
        self.trees[name] = tree
        return begun

    async def done(self, task: str, *, commit: str = "", evidence: str = "", note: str) -> Outcome:
        """Hand in a task."""
        outcome = await self.board.renew(task, seconds=LEASE_SECONDS)
        if not isinstance(outcome, Accepted):
            return outcome
        branch = await self.branches.keep(task, commit) if commit else ""
        outcome = await self.board.done(task, commit=commit, branch=branch, evidence=evidence, note=note)
        if commit and isinstance(outcome, Accepted):
            self._handed_in[task] = commit
        return self._gone(task, outcome)

    async def give_back(self, task: str, reason: str, *, failed: bool = False) -> Outcome:
        """Keep what was done, and open the task for others, unless they have it already."""
        if commit := await self._unsaved(task):
            is_mine = isinstance(await self.board.renew(task, seconds=LEASE_SECONDS), Accepted)
            await (self.branches.keep if is_mine else self.branches.keep_beside)(task, commit)
        return self._gone(task, await self.board.give_back(task, reason, failed=failed))

    async def keep_lost(self, task: str) -> str:
        """Keep the work on a task that others may have by now. Returns the branch."""
        commit = await self._unsaved(task)
        return await self.branches.keep_beside(task, commit) if commit else f"swoosh/tasks/{task}"

    def _gone(self, task: str, outcome: Outcome) -> Outcome:
        if isinstance(outcome, Accepted):
            self.held.remove(task)
        return outcome

    async def _unsaved(self, task: str) -> str:
        """A commit of what is in the folder of a task; empty if all of it is handed in or on the task's branch."""
        tree = self.trees.get(task)
        if tree is None or not tree.exists:
            return ""
        commit = await tree.snapshot()
        await keep_left_behind(self.branches, task, tree)
        if not commit:
            return ""
        saved = (self._handed_in.get(task), await self.branches.tip(f"swoosh/tasks/{task}"))
        return "" if any([await self.branches.contains(each, commit) for each in saved if each]) else commit

    async def _clear(self, task: str) -> None:
        """Remove the folder of a task that the agent no longer has."""
        if task in self.trees:
            await self.keep_lost(task)
            tree = self.trees.pop(task)
            if tree.exists:
                await tree.remove()

    # --- presence -----------------------------------------------------------------------------------------------------

    async def stay(self, clock: Clock) -> None:
        """Renew the claims for ever. One that ended while the machine slept is made again, unless another has it."""
        while True:
            await clock.sleep(RENEW_SECONDS)
            for task in list(self.held):
                with suppress(Unavailable):
                    if await self._is_lost(task) and task in self.held:
                        self.held.remove(task)
                        self.lost.append(task)

    async def _is_lost(self, task: str) -> bool:
        """Renew a claim. Returns whether another has the task; while the cluster is away, nobody knows."""
        ended = refused_by("task_held", await self.board.renew(task, seconds=LEASE_SECONDS))
        return ended and task in self.held and refused_by("task_ready", await self.claim(task))

    async def leave(self) -> None:
        """Give everything back, and then remove the folders."""
        given = (self.give_back(task, "the agent's session ended") for task in list(self.held))
        await asyncio.gather(*given, return_exceptions=True)  # a claim that stays ends by itself
        for task in list(self.trees):
            with suppress(GitError):
                await self._clear(task)


@asynccontextmanager
async def seated(where: Path, word: str, clock: Clock, *, exactly: bool = False) -> AsyncIterator[Seat]:
    """Join the project of the repository that contains ``where``, and leave at the end.

    The agent's name is ``word``, or else ``word-1`` or the next one that is free. After a crash, the tasks that it had
    are its own again.

    Raises:
        GitError: there is no repository.
        OSError: the repository belongs to no cluster, or the name is taken.
        PermissionError: the cluster does not register the agent.
        ClientError: the cluster does not answer.
    """
    home = await home_of(where)
    joined, folder = home.membership(), home.folder / "agents"
    async with AsyncExitStack() as stack:
        name = names.exactly(folder, word) if exactly else names.numbered(folder, word, 1)[0]
        stack.callback(os.close, name.lock)
        async with joined.client(home.key(), POLICY) as person:
            key, shown = await home.agent_key(name.text, person, joined.project)
        client = await stack.enter_async_context(joined.client(key, POLICY))
        seat = Seat(home, Board(client, joined.project), shown, key.principal, name.text)
        await clean(home, home.top / FOLDER, seat.branches, [name], lambda _: None)
        seen = await seat.board.read()
        seat.held = [each for each in seen.in_state("CLAIMED") if seen.tasks[each].owner == key.principal]
        staying = [asyncio.ensure_future(stay_present(client, shown)), asyncio.ensure_future(seat.stay(clock))]
        try:
            yield seat
        finally:
            await end_all(staying)
            with suppress(ClientError, GitError):  # then the claims end by themselves
                await seat.leave()


class Presence:
    """Takes a seat when it is first needed, and keeps it until the end of the block."""

    def __init__(self, take: Callable[[], AbstractAsyncContextManager[Seat]]) -> None:
        self._take, self._over = take, asyncio.Event()
        self._kept: asyncio.Future[None] | None = None
        self._seat: asyncio.Future[Seat]

    async def seat(self) -> Seat:
        """The agent's seat. If it could not be taken, this tries again.

        Raises:
            Exception: as ``seated``.
        """
        if self._kept is None or self._kept.done():
            self._seat = asyncio.get_running_loop().create_future()
            self._kept = asyncio.ensure_future(self._keep(self._seat))
        return await asyncio.shield(self._seat)

    async def _keep(self, taken: asyncio.Future[Seat]) -> None:
        try:
            async with self._take() as seat:
                taken.set_result(seat)
                await self._over.wait()
        except Exception as error:
            if taken.done():
                raise
            taken.set_exception(error)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._over.set()
        while self._kept is not None and not self._kept.done():
            with suppress(asyncio.CancelledError):  # a second signal does not keep tasks from going back
                await asyncio.wait([self._kept])
