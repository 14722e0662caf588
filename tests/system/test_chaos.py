"""Plans from an empty directory to their verdict: real nodes, callers, faults, and the page.

`SEED=7 make test-extended` makes other choices; without it they are the same at every run.
"""

import asyncio
import json
import os
import subprocess
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from shutil import which

import pytest
from msgspec.structs import replace

from chaos.live import swoosh
from chaos.live.disk import Disk
from chaos.live.plans import load
from chaos.live.run import judge_kept_run, run_fault_plan
from cluster.chaos import report
from cluster.chaos.programs import UnsupportedOnMachine
from cluster.chaos.result import RunVerdict
from cluster.runtime.children import build_python_command
from swoosh.outcome import Code
from tests.helpers.needs import needs_linux

SEED = int(os.environ.get("SEED", "640715"))
HASH_SEEDS = ("0", "1", "1234567", "4294967295")


@pytest.mark.extended
@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    ("name", "proxies"),
    [
        ("dead-servers", True),
        ("kill-all", True),
        ("pause-leader", True),
        ("rolling-restart", False),
        ("slow-disk", True),
        ("ten-thousand", False),
        ("worst-places", True),
    ],
)
async def test_a_plan_is_survived(tmp_path: Path, name: str, proxies: bool) -> None:
    plan = replace(load(name), recovered_within=60.0, available_within=60.0)
    result = await run_fault_plan(plan, tmp_path, seed=SEED, proxies=proxies)
    print(json.dumps(result.build_summary(), indent=1))
    assert result.ending is RunVerdict.HELD, (result.wrong, result.thin)
    assert len(result.faults) == sum(step.times for step in plan.steps) and not result.skipped
    assert {"leader", "follower"} <= {role for sample in result.samples for role in sample.roles.values()}
    assert report.render_html_report(judge_kept_run(tmp_path)) == report.render_html_report(result)
    assert "held" in report.render_html_report(result)
    assert sum(result.told.values()) >= plan.proposals and Code.INTERNAL not in result.told
    if name == "ten-thousand":
        await _replays_to_the_same_bytes(tmp_path / "cluster" / "node-1")


async def _replays_to_the_same_bytes(home: Path) -> None:
    """The whole log, reduced again by processes that hash strings in other ways."""
    for seed in HASH_SEEDS:
        done = await asyncio.to_thread(swoosh, "verify", home, "--replay", timeout=120, PYTHONHASHSEED=seed)
        assert done.returncode == 0 and "replay" in done.stdout + done.stderr, f"{seed}: {done.stdout}{done.stderr}"


@pytest.mark.parametrize(("words", "code"), [((), 0), (("kill-everybody",), 2)])
def test_without_a_plan_all_are_listed(words: tuple[str, ...], code: int) -> None:
    command = build_python_command("chaos", "plans", *words)
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == code and "kill-leader" in done.stdout + done.stderr


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Disk]:
    home = tmp_path / "home"
    home.mkdir()
    (home / "synced").touch()
    try:
        made = Disk(home, size_mb=64)
    except UnsupportedOnMachine as reason:
        pytest.skip(str(reason))
    with closing(made):
        yield made


@pytest.mark.extended
def test_a_disk_is_filled_while_its_node_writes(disk: Disk, monkeypatch: pytest.MonkeyPatch) -> None:
    measured = os.statvfs(disk.home)
    (disk.home / "written-since").write_bytes(bytes(1 << 20))
    with monkeypatch.context() as patch:
        patch.setattr(os, "statvfs", lambda _: measured)
        disk.fill()
    with pytest.raises(OSError, match="No space left"):
        (disk.home / "one-more").write_bytes(bytes(64 << 10))


@pytest.mark.extended
@needs_linux
def test_power_comes_back_while_others_hold_the_disk(disk: Disk) -> None:
    home = disk.home
    with subprocess.Popen(["unshare", "--mount", "cat"], stdin=subprocess.PIPE) as other:
        while not os.path.samefile(f"/proc/{other.pid}/exe", which("cat") or ""):
            time.sleep(0.01)
        (home / "not-synced").touch()
        disk.cut_power()
        disk.restore_power()
        assert {each.name for each in home.iterdir()} == {"synced", "lost+found"}
        other.communicate()
