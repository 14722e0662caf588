"""Every benchmark of the Makefile runs to its end at a tiny size. Its figures and its verdict mean nothing then."""

import re
import subprocess
import sys

import pytest

from tests.helpers.common.source_tree import ROOT
from tests.helpers.needs import needs

TINY_SIZES = {
    "": ("--rounds 1 --seconds 0.2 --pairs 2", "scaling.PROJECTS=100 warm_servers.WARM_UP_SECONDS=0.1"),
    "core": ("", "core.ROUNDS=1"),
    "steady": (
        "--minutes 0.2",
        "steady.PEAK_SECONDS=2 steady.ROUNDS=1 steady.ROUND_SECONDS=2 steady.CALLERS=32 steady.EXCESS_CALLERS=200",
    ),
    "retention": ("--pairs 1 --seconds 2 --minutes 1", "retention.SAMPLE_INTERVAL_SECONDS=5"),
    "restore": ("--megabytes 1", ""),
    "memory": ("--projects 20", ""),
    "floods": (
        "--rounds 1 --flood haproxy",
        "floods.OTHERS=8 floods.FLOODING=64 floods.QUIET_SECONDS=2 floods.FLOOD_SECONDS=3 floods.AFTER_SECONDS=2",
    ),
    "slow-parts": ("--condition sync=50,rtt=20,cpu=50,failover --seconds 5", ""),
    "growth": ("--transitions 300 --generated 4", ""),
    "browser": ("--rounds 1", ""),
    "pages": ("--pages 5 --rounds 1 --seconds 1", ""),
    "agents": ("--row throughput --agents 2", "agents.PACE=module.Pace(0.1,0,0)"),
    "scheduling": ("", "scheduling.TASKS={2:6} scheduling.GRAPHS=1"),
    "workspaces": ("--rounds 1", "workspaces.FOLDERS=2"),
    "commands": ("--rounds 1", "commands.TASKS=5"),
    "take": ("--tasks 2", ""),
    "idle": ("--seconds 5 --briefs 20 --pulls 2 --refs 10", ""),
    "blocking": ("--share 0.1 --seconds 1", ""),
    "large": ("--share 0.01 --minutes 0.1", ""),
    "audit": ("--merges 10", ""),
    "waiting": ("--seconds 1 --workers 6 --tasks 2", ""),
}
"""For each NAME of `make bench`, its options, and values for the constants in chaos/bench that have no option."""

# `main` would give a broken run the same exit code as a missed limit.
RUN_BENCHMARK = """
import asyncio, importlib, pathlib, sys, uvloop
from chaos import __main__ as command, output

constants, *words = sys.argv[1:]
for assignment in constants.split():
    path, value = assignment.split("=")
    file, name = path.split(".")
    module = importlib.import_module(f"chaos.bench.{file}")
    assert hasattr(module, name), path
    setattr(module, name, eval(value))
output.OUT = pathlib.Path("out").absolute()
if words[0] == "chaos":
    options = command._build_parser().parse_args(words[1:])
    loop = uvloop if options.scenario in command.UVLOOP_SCENARIOS else asyncio
    loop.run(command._run_and_report(options, pathlib.Path.cwd()))
else:
    importlib.import_module(words[0]).main()
"""


def test_every_benchmark_has_a_tiny_size():
    [names] = re.findall(r"^bench:.* NAME= says: (.+) \(", (ROOT / "Makefile").read_text(), re.MULTILINE)
    assert {"", *re.split(", | or ", names)} == TINY_SIZES.keys()


@needs("haproxy", "chromium", "bwrap", "npm")
@pytest.mark.extended
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("name", TINY_SIZES)
def test_a_benchmark_prints_its_figures(name, tmp_path):
    options, constants = TINY_SIZES[name]
    make = ["make", "--dry-run", "--no-print-directory", "bench", f"NAME={name}", f"OPTIONS={options}"]
    words = subprocess.check_output(make, cwd=ROOT, text=True).rpartition("python -m ")[2].split()
    command = [sys.executable, "-c", RUN_BENCHMARK, constants, *words]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert re.search(r"\d", done.stdout)
