"""Starts the agents of one process in a repository that `swoosh up` has taken in, and stops them."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Sequence
from contextlib import AsyncExitStack, suppress
from pathlib import Path

from cluster.agents import names
from cluster.agents.git.branches import Branches
from cluster.agents.git.command import GitError
from cluster.agents.home import Home, home_of
from cluster.agents.names import Name
from cluster.agents.runner.pool import Agent, Crew, Orders
from cluster.agents.runner.reviewer import FOLDER, Reviewer
from cluster.agents.runner.worker import Worker, save
from cluster.agents.workspace.workspace import Worktree
from cluster.runtime.clock import SystemClock
from cluster.runtime.randomness import SystemEntropy
from cluster.runtime.together import end_all
from swoosh.client import Board, Client, ClientError, Policy, Unavailable

START_SECONDS = 5.0
PRESENT_MS = 180_000


async def serve(
    where: Path,
    orders: Orders,
    *,
    size: int,
    name: str,
    review: bool,
    say: Callable[[str], None],
    verbose: bool,
) -> bool:
    """Run agents until they are done, or until this is cancelled. Returns whether all went well.

    Raises:
        GitError: ``where`` is in no repository, or its remote does not answer.
        FileNotFoundError, ValueError: the repository belongs to no cluster, or its file is damaged.
        PermissionError: the cluster does not let this user add agents.
        ClientError: no node answered, or the project is gone.
    """
    home = await home_of(where)
    member = home.membership()
    branches = Branches(home.git_folder, home.remote)
    await branches.main()  # agents at work would wait for a remote that does not exist
    clock, folder, kind = SystemClock(), home.folder / "agents", Reviewer if review else Worker
    async with AsyncExitStack() as stack:
        person = await stack.enter_async_context(member.client(home.key(), Policy(budget=START_SECONDS)))
        try:
            await Board(person, member.project).read()  # nothing is begun if there is no cluster or no project
        except Unavailable:
            nodes = ", ".join(member.endpoints)
            raise Unavailable(
                f"the cluster of {home.top} does not answer at {nodes}; start it with `swoosh up`"
            ) from None
        if name and size == 1:
            found = [names.exactly(folder, name)]
        else:
            word = name or names.word_of(orders.command[0]) + ("-review" if review else "")
            found = names.numbered(folder, word, size)
        for one in found:
            stack.callback(os.close, one.lock)
        await clean(home, home.worktrees / "agents", branches, found, say)
        crew = Crew(orders, size, home, branches, clock, SystemEntropy())
        agents: list[Agent] = []
        beside = [asyncio.ensure_future(_hear(crew, person, member.project))]
        working: list[asyncio.Future[bool]] = []
        try:
            for one in found:
                key, shown = await home.agent_key(one.text, person, member.project)
                client = await stack.enter_async_context(member.client(key))
                beside.append(asyncio.ensure_future(stay_present(client, shown)))
                agents.append(kind(one._replace(shown=shown), client, member.project, crew, say, verbose=verbose))
            working = [asyncio.ensure_future(agent.run()) for agent in agents]
            await asyncio.wait(working, return_when=asyncio.FIRST_EXCEPTION)
            return all([each.result() for each in working if each.done()])
        finally:
            await end_all(working)  # each is told once, and may then take its time to save its work
            await end_all(beside)


async def _hear(crew: Crew, client: Client, project: str) -> None:
    """Pass on the news from the board. Without them, agents look now and then."""
    with suppress(ClientError):
        await crew.listen(client, project)


async def stay_present(client: Client, name: str) -> None:
    """Tell the cluster that an agent is here. It can work without that, too."""
    with suppress(ClientError):
        await client.announce(name, valid_ms=PRESENT_MS)


async def clean(home: Home, folder: Path, branches: Branches, mine: Sequence[Name], say: Callable[[str], None]) -> None:
    """Save what agents that were killed have left below ``folder``, and delete it."""
    own = {name.text for name in mine}
    for place in sorted(folder.glob("*/*/")):
        agent = place.parent.name
        lock = None if agent in own else names.hold_name(home.folder / "agents", agent)
        if agent not in own and lock is None:
            continue  # it is at work
        try:
            worktree = Worktree(branches, place, agent)
            if place.name.startswith(FOLDER) and not place.suffix[1:].isdigit():  # a task may have such a name
                await worktree.discard()
            else:
                await save(branches, place)
                await worktree.remove()
        except GitError as error:
            say(f"{place} is left: {error}")
        if lock is not None:
            os.close(lock)
