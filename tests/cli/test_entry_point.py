"""The installed command, beside somebody else's module `cluster`."""

import subprocess
import sys
from pathlib import Path

import pytest


def run_with_path(folder):
    command = [Path(sys.executable).with_name("swoosh"), "--version"]
    return subprocess.run(command, env={"PYTHONPATH": str(folder)}, capture_output=True, text=True, check=False)


@pytest.mark.parametrize("name", ["cluster.py", "cluster/__init__.py"])
def test_a_module_that_hides_ours_is_named_and_not_run(name, tmp_path):
    (tmp_path / name).parent.mkdir(exist_ok=True)
    (tmp_path / name).write_text("print('theirs')")
    done = run_with_path(tmp_path)
    assert (done.returncode, done.stdout) == (1, "")
    assert str(tmp_path / name) in done.stderr and "Traceback" not in done.stderr


@pytest.mark.slow
def test_a_plain_folder_of_that_name_hides_nothing(tmp_path):
    (tmp_path / "cluster").mkdir()
    assert run_with_path(tmp_path).returncode == 0
