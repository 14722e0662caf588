"""How much CPU do the everyday commands take, compared with the last release?

Each version runs `swoosh up` in a repository of its own, where a script does 3 of 50 tasks. The commands of both then
run in turn. The time includes every process that a command starts, but not the nodes of `swoosh up`.
"""

import asyncio
import compileall
import os
import resource
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path
from statistics import median

import msgspec

from chaos.live import find_free_port
from chaos.live.tools import LAST_RELEASE, git, unpack_version
from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH
from cluster.chaos.programs import ExpectationFailed
from cluster.chaos.result import RunVerdict
from cluster.runtime.children import PACKAGE_ROOT

TASKS = 50
MERGED_TASKS = 3
MERGE_SECONDS = 120
RATIO_MAX = 1.2


class Row(msgspec.Struct, frozen=True):
    """The median CPU seconds of a command in this version and in the release."""

    command: str
    seconds: float
    release_seconds: float
    ratio: float
    ratio_max: float


class Result(msgspec.Struct, frozen=True):
    """All commands, and whether each is within its limit."""

    rows: list[Row]
    ending: RunVerdict


class Installation:
    """The code in ``source``, with a home folder and a repository that has a plan."""

    def __init__(self, source: Path, home: Path) -> None:
        self._top = home / "repository"
        self._top.mkdir(parents=True)
        self._variables = {"PATH": os.environ["PATH"], "HOME": str(home), "PYTHONPATH": str(source)}
        (self._top / "PLAN.md").write_text("".join(f"- [ ] Write part {number}\n" for number in range(TASKS)))
        git(self._top, "init", "--quiet", "--initial-branch=main")
        git(self._top, "config", "user.name", "Benchmark")
        git(self._top, "config", "user.email", "benchmark@example.invalid")
        git(self._top, "add", ".")
        git(self._top, "commit", "--quiet", "--message=Add a plan")

    async def merge_some_tasks(self) -> None:
        """Have a script do some tasks, and wait for their merges, so that the report has work to compare."""
        for number in range(MERGED_TASKS):
            self.run("agent", "--once", "--sandbox", "off", "--", "sh", "-c", f"echo done > part-{number}")
        async with asyncio.timeout(MERGE_SECONDS):
            while git(self._top, "ls-tree", DEFAULT_TARGET_BRANCH).count(b"part-") < MERGED_TASKS:
                await asyncio.sleep(0.5)

    def run(self, *words: str) -> float:
        """Run a command, and return its CPU seconds. Raise ExpectationFailed if it fails."""
        before = resource.getrusage(resource.RUSAGE_CHILDREN)
        done = subprocess.run(
            [sys.executable, "-m", "cluster", *words],
            cwd=self._top,
            env=self._variables,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            check=False,
        )
        if done.returncode:
            raise ExpectationFailed(f"swoosh {words[0]} failed: {done.stderr[-1_000:]}")
        after = resource.getrusage(resource.RUSAGE_CHILDREN)
        return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


async def run_benchmark(rounds: int, directory: Path) -> Result:
    """Run each command so many times in both versions."""
    for package in ("cluster", "swoosh"):
        compileall.compile_dir(PACKAGE_ROOT / package, quiet=1)
    ours = Installation(PACKAGE_ROOT, directory / "ours")
    released = Installation(unpack_version(LAST_RELEASE, directory / "source"), directory / "released")

    def compare(title: str, command: str) -> Row:
        pairs = [(ours.run(command), released.run(command)) for _ in range(rounds)]
        now, before = (median(each) for each in zip(*pairs, strict=True))
        return Row(title, round(now, 3), round(before, 3), round(now / before, 2), RATIO_MAX)

    with ExitStack() as running:
        for each in (ours, released):
            each.run("up", "--detach", "--tasks", "PLAN.md", "--approvals", "0", "--port", str(find_free_port()))
            running.callback(each.run, "stop")
            await each.merge_some_tasks()
        rows = [compare(command, command) for command in ("status", "tasks", "report")]
    rows.append(compare("tasks after a stop", "tasks"))
    return Result(rows, RunVerdict.HELD if all(row.ratio <= row.ratio_max for row in rows) else RunVerdict.VIOLATED)
