"""``make bench NAME=workspaces``: the time from a claim to the start of the agent's command, beside `git worktree add`.

Real `swoosh agent` processes take tasks from a real node, with and without the sandbox. The three measurements take
turns, so that a busy machine slows them alike. A repository that is named is cloned, and only read.

A second part compares a prepared workspace of an npm project with one in which `npm ci` runs, from a full cache.
"""

import asyncio
import json
import random
import shutil
import statistics
import subprocess
import time
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager
from pathlib import Path

import msgspec

from chaos.live.tools import git
from cluster.agents.interfaces import SandboxMode
from cluster.agents.policy.ecosystems.javascript import NPM
from cluster.chaos.programs import SWOOSH_COMMAND, BackgroundProgram, ExpectationFailed, find_free_port
from cluster.chaos.result import RunVerdict
from cluster.local_cluster.home import find_repository_home
from swoosh.client import Board
from swoosh.hlc import HLC

FOLDERS = 200
FILES_IN_EACH = 25
RATIO_MAX = 1.5
MODES = (SandboxMode.OFF, SandboxMode.STRICT)
PREPARED_RATIO_MAX = 1 / 3
PACKAGES = {"express": "4.21.2", "jest": "29.7.0"}
_WORKTREE = "git worktree add"


class Prepared(msgspec.Struct, frozen=True):
    """Medians for an npm project, in the sandbox. ``ratio`` compares the two times of each round."""

    packages: int
    files: int
    seconds_with_npm_ci: float
    seconds_prepared: float
    ratio: float


class Result(msgspec.Struct, frozen=True):
    """Medians over the rounds. ``ratios`` compares each sandbox mode with `git worktree add` in the same round."""

    files: int
    rounds: int
    seconds: dict[str, float]
    ratios: dict[str, float]
    npm: Prepared | None
    """None if npm is not installed."""
    ending: RunVerdict


async def run_benchmark(repository: Path | None, rounds: int, directory: Path) -> Result:
    """Measure on a clone of ``repository``, or on a generated one.

    Raises:
        Unfit: the repository cannot be cloned.
        ExpectationFailed: SWOOSH did not start, or an agent did not do its task.
    """
    top = directory / "repository"
    if repository:
        git(directory, "clone", "--quiet", repository.resolve(), top)
    else:
        _generate_repository(top)
    took = await _measure_rounds(top, rounds)
    ratios = {
        mode.value: round(statistics.median(a / b for a, b in zip(took[mode], took[_WORKTREE], strict=True)), 2)
        for mode in MODES
    }
    npm = await measure_prepared(directory / "npm" / "repository", rounds) if shutil.which("npm") else None
    holds = max(ratios.values()) <= RATIO_MAX and (npm is None or npm.ratio <= PREPARED_RATIO_MAX)
    return Result(
        files=git(top, "ls-files", "-z").count(b"\0"),
        rounds=rounds,
        seconds={str(name): round(statistics.median(each), 3) for name, each in took.items()},
        ratios=ratios,
        npm=npm,
        ending=RunVerdict.HELD if holds else RunVerdict.VIOLATED,
    )


async def _measure_rounds(top: Path, rounds: int) -> dict[str, list[float]]:
    """Return the seconds of each round, by what was measured."""
    took: dict[str, list[float]] = {name: [] for name in (_WORKTREE, *MODES)}
    async with _open_board(top) as board:
        for number in range(rounds):
            took[_WORKTREE].append(_worktree_seconds(top))
            for mode in MODES:
                took[mode].append(await _agent_seconds(top, mode, board, f"{mode}-{number}"))
    return took


async def measure_prepared(top: Path, rounds: int) -> Prepared:
    """Measure on a new npm project. A first round, which downloads the packages, does not count."""
    assert NPM.setup is not None
    packages = _generate_npm_project(top)
    took: dict[str, list[float]] = {"npm ci": [], NPM.setup.command: []}
    async with _open_board(top) as board:
        for number in range(1 + rounds):
            for kind, setup in enumerate(took):
                await board.change_rules(setup=setup)
                took[setup].append(await _agent_seconds(top, SandboxMode.STRICT, board, f"task-{kind}-{number}"))
    plain, prepared = (each[1:] for each in took.values())
    return Prepared(
        packages,
        files=sum(each.is_file() for each in top.parent.glob("*/swoosh/*/_prepared/*/files/**/*")),
        seconds_with_npm_ci=round(statistics.median(plain), 3),
        seconds_prepared=round(statistics.median(prepared), 3),
        ratio=round(statistics.median(a / b for a, b in zip(prepared, plain, strict=True)), 2),
    )


@asynccontextmanager
async def _open_board(top: Path) -> AsyncIterator[Board]:
    with ExitStack() as running:
        up = _start_swoosh(top, "up", "--check", "", "--port", find_free_port())
        running.callback(up.stop)
        up.wait_for_log_pattern("Ctrl-C")
        home = await find_repository_home(top)
        member = home.read_membership()
        async with member.open_client(home.load_signing_key()) as client:
            yield Board(client, member.project)


def _worktree_seconds(top: Path) -> float:
    folder = top.with_name("worktree")
    began = time.monotonic()
    git(top, "worktree", "add", "--quiet", "--detach", folder)
    seconds = time.monotonic() - began
    git(top, "worktree", "remove", "--force", folder)
    return seconds


async def _agent_seconds(top: Path, mode: SandboxMode, board: Board, task: str) -> float:
    """Add a task, and return the seconds from its claim until the agent's command has read the clock."""
    await board.add([{"id": task, "title": "Start"}])
    events = board.client.watch(board.project)
    claim = asyncio.ensure_future(anext(each async for each in events if each.transition == "TASK_CLAIMED"))
    agent = _start_swoosh(top, "agent", "--once", "--sandbox", mode, "--", "sh", "-c", "date +%s.%N >started")
    try:
        if await asyncio.to_thread(agent.wait, 600):
            raise ExpectationFailed(f"the agent did not do its task:\n{agent.read_log()[-2000:]}")
        commit = (await board.read()).tasks[task].commit
        started = float(git(top, "show", f"{commit}:started"))
        return started - HLC.parse((await claim).data["hlc"]).ms / 1000
    finally:
        claim.cancel()
        await asyncio.wait([claim])
        agent.close()


def _start_swoosh(top: Path, *words: object) -> BackgroundProgram:
    cache = {"XDG_CACHE_HOME": str(top.with_name("cache"))}
    program = BackgroundProgram(top.with_name(f"{words[0]}.log"), *SWOOSH_COMMAND, *words, cwd=top, variables=cache)
    program.start()
    return program


def _generate_repository(top: Path) -> None:
    """A packed repository whose files are text of 0.2 to 16 KB, as source files are."""
    chance = random.Random(0)
    words = [chance.randbytes(4).hex() for _ in range(2_000)]
    for number in range(FOLDERS * FILES_IN_EACH):
        file = top / f"part-{number % 20}" / f"folder-{number % FOLDERS}" / f"file-{number}.txt"
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text("\n".join(chance.choices(words, k=chance.randrange(20, 1_800))))
    _commit_all(top)


def _generate_npm_project(top: Path) -> int:
    """Return how many packages it needs."""
    top.mkdir(parents=True)
    (top / "package.json").write_text(json.dumps({"name": "bench", "dependencies": PACKAGES}))
    (top / ".gitignore").write_text("node_modules\n")
    words = ("npm", "install", "--package-lock-only", "--no-audit")
    if (ended := subprocess.run(words, cwd=top, capture_output=True, text=True, check=False)).returncode:
        raise ExpectationFailed(f"npm could not make a lock file:\n{ended.stderr[-2000:]}")
    _commit_all(top)
    return len(json.loads((top / "package-lock.json").read_text())["packages"]) - 1


def _commit_all(top: Path) -> None:
    git(top, "init", "--quiet", "--initial-branch=main")
    git(top, "add", "--all")
    author = ("-c", "user.name=bench", "-c", "user.email=bench@example.org", "-c", "commit.gpgsign=false")
    git(top, *author, "commit", "--quiet", "--no-verify", "--message=Begin")
    git(top, "repack", "-adq", "--window=0")
