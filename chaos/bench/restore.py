"""How much memory does a node need for the restore of a large backup?

One node gets projects of tasks with random text, until its backup is large enough. Three empty nodes then receive that
backup through one of them, by `swoosh restore` and `swoosh bootstrap`.
"""

import random
import re
import time
from contextlib import closing
from pathlib import Path

import msgspec

from chaos.live.generator import name_of
from chaos.live.growth import MIB, PATIENCE, wait_until_booted
from chaos.live.plain_platform import PlainPlatform
from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.programs import BackgroundProgram, ExpectationFailed, run_swoosh_checked
from cluster.chaos.result import RunVerdict
from cluster.runtime.children import build_swoosh_command
from swoosh.client import Accepted, Client

MEMORY_MIB_MAX = 1024
STEPS_PER_PROJECT = 10
TASKS_PER_STEP = 15
TEXT_CHARS = 4_000
COMMAND_SECONDS = 3_600.0


class Result(msgspec.Struct, frozen=True):
    """Holds each node's highest resident memory until it was ready, and how long the two commands took."""

    backup_mb: int
    tasks: int
    peak_mib: dict[str, int]
    restore_s: int
    bootstrap_s: int
    ending: RunVerdict


async def run_benchmark(megabytes: int, directory: Path) -> Result:
    """Restore a backup of at least so many megabytes."""
    backup = directory / "backup.tar.gz"
    tasks = await _make_backup(directory / "source", backup, megabytes * 10**6)
    with closing(PlainPlatform.create(directory)) as nodes:
        restore_s = _time_command("restore", str(nodes.path), str(backup), "--yes")
        nodes.apply()
        bootstrap_s = _time_command("bootstrap", str(nodes.path))
        peaks = {name: _read_peak_bytes(program.pid) // MIB for name, program in nodes.programs.items()}
    ending = RunVerdict.HELD if max(peaks.values()) < MEMORY_MIB_MAX else RunVerdict.VIOLATED
    return Result(backup.stat().st_size // 10**6, tasks, peaks, restore_s, bootstrap_s, ending)


async def _make_backup(directory: Path, backup: Path, size: int) -> int:
    """Return the number of tasks that a backup of ``size`` bytes has taken."""
    with closing(LiveCluster.create_on_free_ports(directory, nodes=1)) as cluster:
        cluster.start(environment={"SWOOSH_PROJECTS_PER_SIGNER": "0"})
        await cluster.wait_until_ready()
        projects = 0
        wanted = 1 + size // (20 * STEPS_PER_PROJECT * TASKS_PER_STEP * TEXT_CHARS)
        while projects < wanted:
            async with Client(cluster.endpoints, key=cluster.load_key("operator"), policy=PATIENCE) as client:
                for number in range(projects, wanted):
                    await _add_project(cluster, client, name_of(number))
            backup.unlink(missing_ok=True)
            options = (*cluster.build_client_options("admin"), "--timeout", COMMAND_SECONDS)
            run_swoosh_checked("snapshot", "save", backup, *options, timeout=COMMAND_SECONDS)
            projects, reached = wanted, backup.stat().st_size
            print(f"{projects} projects make a backup of {reached // 10**6} MB", flush=True)
            wanted = projects if reached >= size else 1 + int(1.1 * projects * size / reached)
    return projects * STEPS_PER_PROJECT * TASKS_PER_STEP


async def _add_project(cluster: LiveCluster, client: Client, name: str) -> None:
    await client.propose("PROJECT_CREATED", inputs={"brief": "Much work."}, project=name)
    await wait_until_booted(cluster, name)
    chance = random.Random(name)
    for step in range(STEPS_PER_PROJECT):
        texts = (chance.randbytes(TEXT_CHARS).hex(" ", 4)[:TEXT_CHARS] for _ in range(TASKS_PER_STEP))
        tasks = [{"id": f"task-{step}-{number}", "title": "Task", "text": text} for number, text in enumerate(texts)]
        outcome = await client.propose("TASKS_ADDED", inputs={"tasks": tasks}, project=name, on_stale="resubmit")
        if not isinstance(outcome, Accepted):
            raise ExpectationFailed(f"a step was not accepted: {outcome}")


def _time_command(*words: str) -> int:
    """Run a command with its output shown, and return its seconds."""
    began = time.monotonic()
    with closing(BackgroundProgram(None, *build_swoosh_command(*words))) as command:
        command.start()
        if command.wait(COMMAND_SECONDS):
            raise ExpectationFailed(f"swoosh {words[0]} has failed")
    return round(time.monotonic() - began)


def _read_peak_bytes(pid: int) -> int:
    [kib] = re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text(encoding="utf-8"))
    return int(kib) << 10
