"""SWOOSH's programs survive SIGUSR1 and SIGUSR2, but the agents and checks that they start get the defaults."""

import signal
import subprocess
import sys

PARENT = """
import cluster.runtime.signals
import signal, subprocess

for number in (signal.SIGUSR1, signal.SIGUSR2):
    signal.raise_signal(number)
    print(subprocess.run(["sh", "-c", f"kill -{int(number)} $$"]).returncode)
"""


def test_children_do_not_inherit_that_user_signals_have_no_effect():
    done = subprocess.run([sys.executable, "-c", PARENT], capture_output=True, text=True, check=True)
    assert done.stdout.split() == [str(-signal.SIGUSR1), str(-signal.SIGUSR2)]
