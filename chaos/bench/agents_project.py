"""A scratch repository with a real `swoosh up` and real `swoosh agent` processes, for ``make bench NAME=agents``.

Merges are counted in git, and runs of the check and of agents by the commands themselves. So the figures do not depend
on what SWOOSH says about itself, and watching costs the node nothing.
"""

import asyncio
import os
import shlex
import time
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import ExitStack, asynccontextmanager
from pathlib import Path
from typing import Any

from chaos.bench import load
from chaos.live.tools import git
from cluster.agents.agent_keys import register_agent
from cluster.agents.git.branches import format_task_branch_name
from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH
from cluster.agents.policy.plans.sync_steps import build_sync_steps
from cluster.chaos.programs import BackgroundProgram, ExpectationFailed, find_free_port
from cluster.git.command import AGENT_EMAIL_SUFFIX
from cluster.local_cluster.home import find_repository_home
from cluster.runtime.children import build_python_command, build_swoosh_command
from swoosh.client import Accepted, Board, Outcome

BATCHED = build_swoosh_command()
SERIAL = build_python_command("chaos.bench.agents_serial")
CHANGELOG = "CHANGELOG"
LOOK_SECONDS = 0.1
PATIENCE_SECONDS = 300.0
"""For how long the tasks may make no progress."""
_PERSON = ("-c", "user.name=Ada", "-c", "user.email=ada@example.org", "-c", "commit.gpgsign=false")


def task(name: str, *after: str) -> dict[str, Any]:
    """A task as ``Board.add`` takes it."""
    return {"id": name, "title": f"Write {name}", "text": "It needs a test, too.", "after": after}


class RunCounter:
    """Counts how often ``command`` is run in a shell."""

    def __init__(self, file: Path) -> None:
        file.touch()
        self._file = file
        self.command = f"echo >> {shlex.quote(str(file))}"

    @property
    def count(self) -> int:
        """Return the runs so far."""
        return self._file.stat().st_size


class Project:
    """A new repository in ``folder``. The end of a ``with`` block stops all programs that were started in it."""

    def __init__(self, folder: Path, swoosh: Sequence[str] = BATCHED) -> None:
        self.folder = folder
        self.top = folder / "repository"
        self._swoosh = swoosh
        self.top.mkdir(parents=True)
        (self.top / CHANGELOG).write_text("Changes\n")
        git(self.top, "init", "--quiet", "--initial-branch=main")
        git(self.top, "add", "--all")
        git(self.top, *_PERSON, "commit", "--quiet", "--no-verify", "--message=Begin")
        self.checks = RunCounter(folder / "checks")
        self.runs = RunCounter(folder / "runs")
        self._programs: list[BackgroundProgram] = []
        self._running = ExitStack()

    def __enter__(self) -> Project:
        return self

    def __exit__(self, *_: object) -> None:
        self._running.close()

    # --- programs -----------------------------------------------------------------------------------------------------

    def up(self, check: str = "", approvals: int = 0, *options: str) -> BackgroundProgram:
        """Start `swoosh up`, and wait until it takes tasks."""
        port = () if self._programs else ("--port", find_free_port())
        up = self._start_swoosh("up", *port, "--approvals", approvals, "--check", check, *options)
        up.wait_for_log_pattern("Ctrl-C")
        return up

    def agents(self, count: int, script: str, *options: str) -> BackgroundProgram:
        """Start one `swoosh agent` with ``count`` agents, whose command is a shell script. They are sh-1, sh-2, ..."""
        return self._start_swoosh("agent", "--count", count, *options, "--", "sh", "-c", script)

    def install_agent(self, script: str) -> None:
        """Let `swoosh up --agent claude` run a shell script, whose last line of output is its reply."""
        result = '{"type": "result", "subtype": "success", "is_error": false, "result": "%s"}'
        agent = f"reply=$({{ {script}; }} < /dev/null | tail -n 1); printf '{result}\\n' \"$reply\""
        (self.folder / "bin").mkdir()
        for name, command in (("claude", agent), ("systemd-inhibit", "exec cat")):  # the machine may sleep as usual
            (self.folder / "bin" / name).write_text(f"#!/bin/sh\n{command}\n")
            (self.folder / "bin" / name).chmod(0o755)

    def _start_swoosh(self, *words: object) -> BackgroundProgram:
        log = self.folder / f"{len(self._programs) + 1}-{words[0]}.log"
        variables = {"XDG_CACHE_HOME": str(self.folder / "cache"), "GIT_CONFIG_GLOBAL": os.devnull}
        variables["PATH"] = f"{self.folder / 'bin'}:{os.environ['PATH']}"
        program = BackgroundProgram(log, *self._swoosh, *words, cwd=self.top, variables=variables)
        program.start()
        self._programs.append(program)
        self._running.callback(program.stop)
        return program

    def cpu_seconds(self) -> float:
        """The processor time of the programs that run now, with all that they have started, such as node and git."""
        return load.cpu([each.pid for each in self._programs if each.exit_code is None]).servers

    def trouble(self, what: str) -> ExpectationFailed:
        """An error that ends with the last output of each program."""
        return ExpectationFailed(
            "\n".join([what, *(f"--- {each.log}\n{each.read_log()[-2000:]}" for each in self._programs)])
        )

    # --- tasks --------------------------------------------------------------------------------------------------------

    @asynccontextmanager
    async def board(self, agent: str | None = None) -> AsyncIterator[Board]:
        """Return the board, with the key of the user or of a new agent."""
        home = await find_repository_home(self.top)
        member = home.read_membership()
        key = home.load_signing_key()
        if agent:
            async with member.open_client(key) as admin:
                key, _ = await register_agent(home, agent, admin, member.project)
        async with member.open_client(key) as client:
            yield Board(client, member.project)

    async def add(self, tasks: Sequence[dict[str, Any]]) -> None:
        """Put tasks on the board."""
        async with self.board() as board:
            for step in build_sync_steps(tasks):
                self._require_accepted(await board.add(step.tasks))

    async def submit(self, files: Mapping[str, str], agent: str = "author") -> None:
        """Add tasks and hand in their work, without running an agent. Each task adds one file: {task: file}."""
        await self.add([task(name) for name in files])
        commits = (
            f"commit refs/heads/{format_task_branch_name(name)}\nmark :{mark}\n"
            f"committer {agent} <{agent}{AGENT_EMAIL_SUFFIX}> now\n"
            f"data <<END\nWrite {name}\nEND\nfrom refs/heads/main\n"
            f"M 644 inline {file}\ndata <<END\n{name}\nEND\n\nget-mark :{mark}\n"
            for mark, (name, file) in enumerate(files.items(), 1)
        )
        made = git(self.top, "fast-import", "--quiet", "--date-format=now", send="".join(commits).encode())
        async with self.board(agent) as board:
            for name, commit in zip(files, made.decode().split(), strict=True):
                self._require_accepted(await board.claim(name, agent=agent, seconds=PATIENCE_SECONDS))
                self._require_accepted(await board.done(name, commit=commit, branch=format_task_branch_name(name)))

    def _require_accepted(self, outcome: Outcome) -> None:
        if not isinstance(outcome, Accepted):
            raise self.trouble(f"the board has not taken a step: {outcome}")

    # --- the target ---------------------------------------------------------------------------------------------------

    def merged(self) -> int:
        """Return how many tasks are on the target. Each has one merge commit."""
        return int(
            git(
                self.top,
                "rev-list",
                "--count",
                "--first-parent",
                "--ignore-missing",
                DEFAULT_TARGET_BRANCH,
                "^main",
                "--",
            )
        )

    async def until_merged(self, count: int) -> int:
        """Wait until at least so many tasks are on the target, and return how many are."""
        patience = _Patience()
        while (merged := self.merged()) < count:
            if patience.is_over(merged):
                raise self.trouble(f"nothing was merged for {PATIENCE_SECONDS:g} s, after {merged} tasks")
            await asyncio.sleep(LOOK_SECONDS)
        return merged

    async def until_none_is(self, *states: str) -> None:
        """Wait until no task is in one of these states. Each look costs the node a read of the board."""
        patience = _Patience()
        async with self.board() as board:
            while left := len((await board.read()).in_state(*states)):
                if patience.is_over(left):
                    raise self.trouble(f"{left} tasks have stayed {' or '.join(states)} for {PATIENCE_SECONDS:g} s")
                await asyncio.sleep(5 * LOOK_SECONDS)


class _Patience:
    """Notices that a count has stayed the same for too long."""

    def __init__(self) -> None:
        self._count = 0
        self._since = time.monotonic()

    def is_over(self, count: int) -> bool:
        if count != self._count:
            self._count = count
            self._since = time.monotonic()
        return time.monotonic() > self._since + PATIENCE_SECONDS
