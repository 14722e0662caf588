"""Which suite runs a test, what it sees there, and what a skip means in CI."""

import os
import re
import subprocess
import sys

import pytest

from tests.helpers.suites import FAST, SLOW

pytestmark = pytest.mark.slow

TESTS = """
import pytest, subprocess
from tests.helpers.needs import needs

def test_basic(): subprocess.run("git --version | grep git", shell=True, check=True)
def test_undeclared(): subprocess.run("optional", check=True)
@needs("optional")
def test_declared(): subprocess.run("optional", check=True)
@pytest.mark.slow
def test_slow(): pass
@pytest.mark.extended
def test_extended(): pass
@needs("absent")
def test_absent(): pass
@needs("absent")
@pytest.mark.may_skip("nobody has it")
def test_expected(): pass
"""


def run_pytest(folder, *options):
    variables = {"HOME": str(folder), "PATH": f"{folder}:{os.environ['PATH']}", "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [sys.executable, "-m", "pytest", "-v", *options]
    return subprocess.run(command, cwd=folder, env=variables, capture_output=True, text=True, check=False)


def run_suite(folder, *options):
    (folder / "test_sample.py").write_text(TESTS)
    (folder / "optional").write_text("#!/bin/sh\n")
    (folder / "optional").chmod(0o755)
    done = run_pytest(folder, "-p", "tests.helpers.suites", "-m", *options)
    return dict(re.findall(r"^test_sample.py::test_(\w+) ([A-Z]+)", done.stdout, re.MULTILINE))


def test_the_fast_suite_does_not_see_an_optional_program(tmp_path):
    assert run_suite(tmp_path, FAST) == {"basic": "PASSED", "undeclared": "FAILED"}


@pytest.mark.parametrize(("options", "absent"), [((), "SKIPPED"), (("--fail-on-skip",), "ERROR")])
def test_the_slow_suite_runs_the_rest_and_ci_accepts_only_an_expected_skip(tmp_path, options, absent):
    expected = {"declared": "PASSED", "slow": "PASSED", "absent": absent, "expected": "SKIPPED"}
    assert run_suite(tmp_path, SLOW, *options) == expected


def test_workers_that_split_the_files_run_each_test_once(tmp_path):
    for number in range(9):
        (tmp_path / f"test_{number}.py").write_text(f"def test_it(): assert {number}")
    plugins = ("-p", "xdist", "-p", "tests.helpers.split_files")
    done = run_pytest(tmp_path, *plugins, "-n", "3", "--dist", "each")
    assert done.returncode == 1 and "1 failed, 8 passed" in done.stdout
    assert re.findall(r"(\d+)%", done.stdout)[-1] == "100"
