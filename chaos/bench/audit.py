"""``make bench NAME=audit``: how long `swoosh audit` takes for a long history."""

import json
import os
import subprocess
import time
from pathlib import Path

import msgspec

from chaos.workload import receipts
from chaos.workload.merges import write_merges
from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH
from cluster.chaos.programs import SWOOSH_COMMAND, ExpectationFailed
from cluster.chaos.result import RunVerdict

FILES = 100
SECONDS_FOR_EACH_MERGE_MAX = 60 / 10_000


class Result(msgspec.Struct, frozen=True):
    """``seconds`` is the time of the whole command, with its start. ``cpu_seconds`` includes git."""

    merges: int
    seconds: float
    cpu_seconds: float
    ending: RunVerdict


async def run_benchmark(merges: int, directory: Path) -> Result:
    """Write a history with so many merges, and audit it.

    Raises:
        ExpectationFailed: the audit did not verify all of them.
    """
    return _write_and_audit(merges, directory)


def _write_and_audit(merges: int, directory: Path) -> Result:
    subprocess.run(["git", "init", "--quiet", "--bare", directory], check=True)
    write_merges(directory, _build_files(0), {f"task-{each}": _build_files(each) for each in range(1, merges + 1)})
    words = [
        "audit",
        DEFAULT_TARGET_BRANCH,
        "--trust",
        receipts.KEYS["admin"].principal,
        "--approvals",
        "1",
        "--output",
        "json",
    ]
    began = time.monotonic()
    used = _cpu_seconds()
    done = subprocess.run([*SWOOSH_COMMAND, *words], cwd=directory, capture_output=True, text=True, check=False)
    seconds = time.monotonic() - began
    if done.returncode or sum(bool(each["checked_at"]) for each in json.loads(done.stdout)["merges"]) != merges:
        raise ExpectationFailed(f"the audit did not verify all merges: {(done.stderr or done.stdout)[-1_000:]}")
    is_fast = seconds < max(merges, 1_000) * SECONDS_FOR_EACH_MERGE_MAX
    return Result(
        merges, round(seconds, 2), round(_cpu_seconds() - used, 2), RunVerdict.HELD if is_fast else RunVerdict.VIOLATED
    )


def _cpu_seconds() -> float:
    times = os.times()
    return times.children_user + times.children_system


def _build_files(number: int) -> dict[str, str]:
    return {f"file-{number % FILES}": f"{number}\n"}
