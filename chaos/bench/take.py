"""``make bench NAME=take``: how the cost of `swoosh take` grows with the number of tasks, which share one changelog.

Times are CPU seconds, with git. The start of Python and the reading of the board are left out, since their fixed cost
would flatter the ratio.
"""

import os
from pathlib import Path

import msgspec

from chaos.workload.merges import take_merged_work, write_numbered_merges
from cluster.agents.take.taker import TakeOptions
from cluster.chaos.programs import ExpectationFailed
from cluster.chaos.result import RunVerdict
from cluster.git.command import Git
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import TaskRules

FACTOR = 10
RATIO_MAX = 12


class Row(msgspec.Struct, frozen=True):
    """If the user's branch ``has_moved``, each change has to be merged with their new commit."""

    tasks: int
    has_moved: bool
    take_seconds: float
    cherry_pick_seconds: float


class Result(msgspec.Struct, frozen=True):
    """``ratios`` compare the larger number of tasks with the smaller, first on a branch that has not moved."""

    rows: list[Row]
    ratios: list[float]
    ending: RunVerdict


async def run_benchmark(tasks: int, directory: Path) -> Result:
    """Take so many tasks, and ten times as many.

    Raises:
        ExpectationFailed: the result is not that of `git cherry-pick`.
    """
    rows = [
        await _measure_take(count, moved, directory) for moved in (False, True) for count in (tasks, FACTOR * tasks)
    ]
    ratios = [round(many.take_seconds / few.take_seconds, 1) for few, many in (rows[:2], rows[2:])]
    return Result(rows, ratios, RunVerdict.HELD if max(ratios) <= RATIO_MAX else RunVerdict.VIOLATED)


async def _measure_take(count: int, has_moved: bool, directory: Path) -> Row:
    git = Git(directory / f"{count}-{'moved' if has_moved else 'same'}")
    git.folder.mkdir(parents=True)
    await git("init", "--quiet", "--initial-branch=main")
    settings = {"user.name": "Pat", "user.email": "pat@example.org", "commit.gpgSign": "false", "gc.auto": "0"}
    for setting in settings.items():
        await git("config", *setting)
    tasks = write_numbered_merges(git.folder, count)
    if has_moved:
        (git.folder / "mine").write_text("mine\n")
        await git("add", "mine")
        await git("commit", "--message", "Mine")
    began = _cpu_seconds()
    taken = await take_merged_work(git.folder, BoardSnapshot(TaskRules("main"), tasks), TakeOptions(), print)
    seconds = _cpu_seconds() - began
    await git("switch", "--detach", taken.start)
    began = _cpu_seconds()
    await git("cherry-pick", "--mainline=1", *(each.merged for each in tasks.values()))
    row = Row(count, has_moved, round(seconds, 2), round(_cpu_seconds() - began, 2))
    if len(taken.commits) != count or await git("diff", "--name-only", "HEAD", "main"):
        raise ExpectationFailed(f"{len(taken.commits)} of {count} tasks were taken, or the files differ from git's")
    return row


def _cpu_seconds() -> float:
    return sum(os.times()[:4])
