"""`.ci/steps.py` reports every failure, and repeats only what has failed if it is asked to."""

import os
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from tests.helpers.needs import needs_linux

STEPS = Path(__file__).parents[1] / ".ci" / "steps.py"
A, B, C = (f"echo {name}$FAILED >> ran; test ! -e {name}.fails" for name in "abc")


def run(folder, *words, **variables):
    """The finished process, and the steps that ran. A 1 follows those that were to repeat only their failed tests."""
    (folder / "ran").write_text("")
    command = [sys.executable, STEPS, *words]
    done = subprocess.run(command, cwd=folder, env=os.environ | variables, capture_output=True, text=True, check=False)
    return done, (folder / "ran").read_text().split()


def table(done):
    return [line.split() for line in done.stdout.partition("STEP\n")[2].partition("\n\n")[0].splitlines()]


@pytest.mark.slow
def test_all_failures_are_reported_and_only_they_are_repeated(tmp_path):
    (tmp_path / "a.fails").touch()
    (tmp_path / "b.fails").touch()
    done, ran = run(tmp_path, A, B, C)
    assert (done.returncode, ran) == (1, ["a", "b", "c"])
    assert [row[0] for row in table(done)] == ["FAILED", "FAILED", "passed", "FAILED"]

    for repaired, expected in (("a", (1, ["a1", "b1"])), ("b", (0, ["b1"])), ("c", (0, []))):
        (tmp_path / f"{repaired}.fails").unlink(missing_ok=True)
        done, ran = run(tmp_path, "--failed", A, B, C)
        assert (done.returncode, ran) == expected


@pytest.mark.slow
def test_without_the_option_everything_runs_whatever_happened_before(tmp_path):
    (tmp_path / "a.fails").touch()
    assert run(tmp_path, "--failed", A, B)[1] == ["a", "b"]
    assert run(tmp_path, A, B, FAILED="1")[1] == ["a", "b"]


def test_a_killed_run_continues_with_whole_steps(tmp_path):
    steps = A, f"test ! -e kill || kill $PPID; {B}", C
    run(tmp_path, *steps)
    (tmp_path / "kill").touch()
    assert run(tmp_path, *steps)[0].returncode
    (tmp_path / "kill").unlink()
    assert run(tmp_path, "--failed", *steps)[1] == ["b", "c"]


@pytest.mark.slow
@needs_linux
def test_the_cpu_time_of_a_detached_process_is_counted(tmp_path):
    (tmp_path / "busy.py").write_text("import time\nwhile time.process_time() < 0.6: pass\n")
    python = shlex.quote(sys.executable)
    detached = f"(setsid {python} busy.py & echo $! > pid); while kill -0 $(cat pid); do sleep 0.1; done"
    (_, _, cpu, *_), _ = table(run(tmp_path, detached)[0])
    assert cpu != "0:00"
