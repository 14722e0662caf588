"""``make demo``: the page, with five agents at work on a small project, until Ctrl-C.

Cluster, git, sandbox, reviews and checks are real. Only the coding agent is a script, so that nobody needs a model. One
task has a question, two change a protected folder and wait for your review, and one gets stuck.
"""

from __future__ import annotations

import asyncio
import os
import shlex
import sys
import tomllib
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any

from chaos.demo import scripted_agent
from chaos.live.tools import git
from cluster.agents.home import Home, find_home
from cluster.chaos.programs import SWOOSH_COMMAND, BackgroundProgram, ExpectationFailed, find_free_ports
from cluster.chaos.result import RunVerdict
from swoosh.client import Accepted, Board, Rejected, Unavailable
from swoosh.client.tasks import FullBoardSnapshot
from swoosh.state import Budget

PATIENCE_SECONDS = 240.0
LOOK_SECONDS = 0.1
DOLLAR = 1_000_000
OPTIONS = ("--agent", "claude", "--count", "5", "--check", "make test", "--protect", "migrations", "--tries", "2")


class Demo:
    """A running `swoosh up`, and the board of its project."""

    def __init__(self, home: Home, up: BackgroundProgram, board: Board) -> None:
        self.home, self.up, self.board = home, up, board

    async def until(self, what: str, holds: Callable[[FullBoardSnapshot], object]) -> None:
        """Wait for a state of the board.

        Raises:
            ExpectationFailed: it did not come in time.
        """
        for _ in range(int(PATIENCE_SECONDS / LOOK_SECONDS)):
            with suppress(Unavailable, Rejected):
                if holds(await self.board.snapshot()):
                    return
            await _pause(self.up)
        raise ExpectationFailed(f"the demo has waited in vain for {what}")


@asynccontextmanager
async def running(folder: Path, log: Path | None = None, nodes: int = 1) -> AsyncIterator[Demo]:
    """Make the repository, start `swoosh up` and add the tasks. Without a ``log``, it writes to this terminal."""
    project = tomllib.loads(scripted_agent.PROJECT.read_text())
    top = _repository(folder / "links", project["files"])
    own = {"XDG_CACHE_HOME": str(folder / "cache"), "PATH": f"{_programs(folder / 'bin')}:{os.environ['PATH']}"}
    cluster = ("--nodes", nodes, "--port", find_free_ports(nodes)[0])
    up = BackgroundProgram(log, *SWOOSH_COMMAND, "up", *cluster, *OPTIONS, cwd=top, variables=own)
    up.start()
    try:
        home = await find_home(top)
        while not home.cluster_file.exists():
            await _pause(up)
        async with home.membership().open_client(home.key()) as client:
            demo = Demo(home, up, Board(client, home.membership().project))
            await demo.until("the rules", lambda now: now.board.rules.protected)
            await _add(demo.board, project["tasks"])
            yield demo
    finally:
        up.stop()


def _repository(top: Path, files: dict[str, str]) -> Path:
    for name, content in files.items():
        (top / name).parent.mkdir(parents=True, exist_ok=True)
        (top / name).write_text(content)
    git(top, "init", "--quiet", "--initial-branch=main")
    git(top, "config", "user.name", "Demo")
    git(top, "config", "user.email", "demo@example.org")
    git(top, "add", ".")
    git(top, "commit", "--quiet", "--no-gpg-sign", "--message", "Store links")
    return top


def _programs(folder: Path) -> Path:
    """A folder for PATH, with the scripted agent as `claude`. The demo does not keep the machine awake."""
    folder.mkdir()
    agent = shlex.join((sys.executable, "-I", scripted_agent.__file__))
    for name, command in (("claude", agent), ("systemd-inhibit", "cat")):
        (folder / name).write_text(f"#!/bin/sh\nexec {command}\n")
        (folder / name).chmod(0o755)
    return folder


async def _add(board: Board, tasks: list[dict[str, Any]]) -> None:
    members = ("id", "title", "text", "after")
    for outcome in (
        await board.set_budgets(task=Budget(cost_micros=3 * DOLLAR), day=Budget(cost_micros=10 * DOLLAR)),
        await board.add({name: task[name] for name in members if name in task} for task in tasks),
    ):
        if not isinstance(outcome, Accepted):
            raise ExpectationFailed(f"the demo could not set up its project: {outcome}")


async def _pause(up: BackgroundProgram) -> None:
    if up.exit_code is not None:
        raise ExpectationFailed(f"swoosh up has ended with exit code {up.exit_code}")
    await asyncio.sleep(LOOK_SECONDS)


async def conduct(folder: Path) -> RunVerdict:
    """Run the demo until Ctrl-C."""
    async with running(folder) as demo:
        print(f"The agents are scripts, and their costs are made up. The repository is {demo.home.top}", flush=True)
        while True:
            await _pause(demo.up)
