"""``make bench-audit``: how long `swoosh audit` takes for a long history.

`git fast-import` writes the history. It is asked for each commit and tree, because the next receipt signs them.
"""

from __future__ import annotations

import json
import os
import subprocess
import time
from pathlib import Path
from typing import IO

import msgspec

from chaos.workload import receipts
from cluster.agents.policy.target import TARGET
from cluster.agents.receipts.audit import MERGER_EMAIL
from cluster.chaos.programs import SWOOSH, Trouble
from cluster.chaos.result import Ending

BATCH, FILES = 8, 100
SECONDS_FOR_EACH_MERGE_MAX = 60 / 10_000


class Result(msgspec.Struct, frozen=True):
    """``seconds`` is the time of the whole command, with its start. ``cpu_seconds`` includes git."""

    merges: int
    seconds: float
    cpu_seconds: float
    ending: Ending


async def conduct(merges: int, directory: Path) -> Result:
    """Write a history with so many merges, and audit it.

    Raises:
        Trouble: the audit did not verify all of them.
    """
    return _measure(merges, directory)


def _measure(merges: int, directory: Path) -> Result:
    subprocess.run(["git", "init", "--quiet", "--bare", directory], check=True)
    command = ["git", "fast-import", "--quiet"]
    with subprocess.Popen(command, cwd=directory, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as git:
        assert git.stdin and git.stdout
        _write_history(_Importer(git.stdin, git.stdout), merges)
    words = ["audit", TARGET, "--trust", receipts.KEYS["admin"].principal, "--approvals", "1", "--output", "json"]
    began, used = time.monotonic(), _cpu_seconds()
    done = subprocess.run([*SWOOSH, *words], cwd=directory, capture_output=True, text=True, check=False)
    seconds = time.monotonic() - began
    if done.returncode or sum(bool(each["checked_at"]) for each in json.loads(done.stdout)["merges"]) != merges:
        raise Trouble(f"the audit did not verify all merges: {(done.stderr or done.stdout)[-1_000:]}")
    is_fast = seconds < max(merges, 1_000) * SECONDS_FOR_EACH_MERGE_MAX
    return Result(
        merges, round(seconds, 2), round(_cpu_seconds() - used, 2), Ending.HELD if is_fast else Ending.VIOLATED
    )


def _cpu_seconds() -> float:
    times = os.times()
    return times.children_user + times.children_system


class _Importer:
    """A running `git fast-import`."""

    def __init__(self, commands: IO[str], answers: IO[str]) -> None:
        self._commands, self._answers, self._mark = commands, answers, 0
        self._marks: dict[str, int] = {}

    def commit(self, branch: str, message: str, parents: list[str], change: str) -> tuple[str, str]:
        """Write a commit. Returns its id and its tree."""
        self._mark += 1
        links = "".join(
            f"{word} :{self._marks[each]}\n" for word, each in zip(("from", "merge"), parents, strict=False)
        )
        self._commands.write(
            f"commit refs/heads/{branch}\nmark :{self._mark}\ncommitter swoosh <{MERGER_EMAIL}> {self._mark} +0000\n"
            f'data {len(message)}\n{message}{links}{change}\nget-mark :{self._mark}\nls :{self._mark} ""\n'
        )
        self._commands.flush()
        commit, tree = self._answers.readline().strip(), self._answers.readline().split()[2]
        self._marks[commit] = self._mark
        return commit, tree


def _write_history(importer: _Importer, merges: int) -> None:
    tip, _ = importer.commit(TARGET, "Begin\n", [], _file(0))
    for first in range(1, merges + 1, BATCH):
        batch, last = [], tip
        for number in range(first, min(first + BATCH, merges + 1)):
            last, tree = importer.commit("submission", "Write it\n", [last], _file(number))
            batch.append((f"task-{number}", last, tree))
        for position, (task, submission, tree) in enumerate(batch, 1):
            receipt = receipts.receipt(task, submission, batch[-1][2], position=position, size=len(batch))
            message = receipts.message(receipt, tree, [tip, submission])
            tip, _ = importer.commit(TARGET, message, [tip, submission], f'M 040000 {tree} ""\n')


def _file(number: int) -> str:
    return f"M 100644 inline file-{number % FILES}\ndata <<END\n{number}\nEND\n"
