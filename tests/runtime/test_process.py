"""Helper processes end with their parent, and background work gives way."""

import itertools
import os
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from cluster.runtime.children import build_python_command
from cluster.runtime.process import throttle_cpu_usage

HELPER = """
import time
from cluster.runtime.system import exit_when_parent_dies
exit_when_parent_dies()
print("works", flush=True)
time.sleep(90)
"""
NODE = f"import subprocess, sys; subprocess.run([sys.executable, '-c', {HELPER!r}])"


def test_a_helper_process_ends_when_its_node_is_killed() -> None:
    node = subprocess.Popen([sys.executable, "-c", NODE], stdout=subprocess.PIPE)
    assert node.stdout is not None and node.stdout.readline() == b"works\n"
    node.kill()
    node.communicate(timeout=60)  # until all holders of the other end have closed it; the helper holds it while it runs


def test_the_snapshot_check_does_not_begin_if_its_node_was_killed_during_its_start(tmp_path):
    command = build_python_command("cluster.integrity.background", tmp_path, "--parent", str(os.getpid() + 1))
    ended = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (ended.returncode, ended.stderr) == (1, "the node that asked for this check has ended\n")


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has this priority")
def test_a_program_run_when_idle_gives_way_from_its_first_line(tmp_path: Path) -> None:
    (tmp_path / "asks.py").write_text(
        "import os, signal, sys\n"
        "print(os.sched_getscheduler(0) == os.SCHED_IDLE, signal.getitimer(signal.ITIMER_PROF)[1] > 0, sys.argv[1:])\n"
        "sys.exit(3)\n"
    )
    command = build_python_command("cluster.runtime.idle", "asks", "--its-own", "argument")
    environment = {**os.environ, "PYTHONPATH": str(tmp_path)}
    found = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert (found.returncode, found.stdout) == (3, "True True ['--its-own', 'argument']\n"), found.stderr


def test_a_rest_is_not_begun_amid_another(monkeypatch: pytest.MonkeyPatch) -> None:
    """The inner one would end after the outer one has read the clock, which would then rest for a negative time."""
    rests: list[float] = []
    readings = itertools.count()

    def monotonic(_: object) -> float:
        now = next(readings)
        if now == 1:
            rest(signal.SIGPROF, None)
        return now / 100

    monkeypatch.setattr("cluster.runtime.process.sleep_blocking", rests.append)
    monkeypatch.setattr("cluster.runtime.process._WORK_SLICE_SECONDS", 3600)
    monkeypatch.setattr("cluster.runtime.process.SystemClock", type("Clock", (), {"monotonic": monotonic}))
    with throttle_cpu_usage():
        rest: Any = signal.getsignal(signal.SIGPROF)
        rest(signal.SIGPROF, None)
        rest(signal.SIGPROF, None)
    assert rests == pytest.approx([0.04, 0.04])


def test_a_program_that_has_run_for_long_counts_its_waits_as_rest(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each turn of work takes 60 ms, of which it waits 40 for a processor."""
    rests: list[float] = []
    readings = iter([0.0, 0.06, 100.0, 100.06, 100.1])
    monkeypatch.setattr("cluster.runtime.process.sleep_blocking", rests.append)
    monkeypatch.setattr(signal, "setitimer", lambda *_: None)
    monkeypatch.setattr("cluster.runtime.process.SystemClock", type("Clock", (), {"monotonic": readings.__next__}))
    with throttle_cpu_usage():
        rest: Any = signal.getsignal(signal.SIGPROF)
        rest(signal.SIGPROF, None)
        rest(signal.SIGPROF, None)
    assert rests == pytest.approx([0.24, 0.04])


def test_a_program_rests_while_it_works(monkeypatch: pytest.MonkeyPatch) -> None:
    rests: list[float] = []
    monkeypatch.setattr("cluster.runtime.process.sleep_blocking", rests.append)
    with throttle_cpu_usage():
        while not rests:  # the timer counts processor time, which this loop uses
            pass
    assert signal.getitimer(signal.ITIMER_PROF) == (0.0, 0.0), "the program may end without a signal on its way"
