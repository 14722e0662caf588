"""The simulation of wrong clocks and low disks holds, and its planted bugs are found."""

import subprocess
import sys

import pytest

pytestmark = [pytest.mark.system, pytest.mark.extended, pytest.mark.timeout(600)]


@pytest.mark.parametrize("words", ["again 171", "again 9", "mutants trust-the-clock-at-boot --seeds 0"])
def test_the_simulation_passes(words):
    command = [sys.executable, "-m", "chaos.simulation", "--operations", *words.split()]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
