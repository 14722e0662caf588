"""The simulation of empty disks and bootstraps holds, and its planted bugs are found."""

import pytest

from chaos.simulation.bootstraps.run import RECOVERED, SIDE_BY_SIDE
from tests.simulation.command import simulate

pytestmark = [pytest.mark.system, pytest.mark.timeout(600)]


def test_two_histories_run_side_by_side_and_never_mix():
    done = simulate("--bootstraps", "again", "3")
    assert done.returncode == 0 and SIDE_BY_SIDE in done.stdout and RECOVERED in done.stdout, done.stdout + done.stderr


@pytest.mark.extended
def test_the_planted_bugs_are_found():
    done = simulate("--bootstraps", "mutants", "--seeds", "30")
    assert done.returncode == 0, done.stdout + done.stderr
