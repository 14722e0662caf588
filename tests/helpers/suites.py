"""Sorts the tests into suites by their marks. CONTRIBUTING.md says which mark a test gets.

The fast suite sees only the programs that every machine has, so that it cannot come to depend on another.
"""

import os
import re
import shutil
import sys
from functools import cache
from pathlib import Path

import pytest

from chaos.live.tools import explain_missing_program
from chaos.scratch_user import TEST_TOOLS

SYSTEM = Path(__file__).parents[1] / "system"
FAST, SLOW = "not system", "system and not extended"
"""The values of `-m` with which `make test` and `make test-system` run."""
MARKS_OF_LATER_SUITES = ("system", "slow", "needs", "needs_root", "extended")
SLOW_TIMEOUT_SECONDS = 300
"""The limit only ends a test that hangs. On a busy machine, a sound test with real processes can take minutes."""
EXTENDED_TIMEOUT_SECONDS = 600
"""Some extended tests need over a minute of CPU time, and share the cores with others."""
BASIC_PROGRAMS = """
    git git-receive-pack git-upload-pack make sh bash awk cmp diff find grep gzip sed tar xargs
    [ basename cat chmod cp cut date dd dirname du echo env expr false head id install ln ls mkdir mkfifo mktemp mv nice
    nohup od printenv printf pwd readlink realpath rm rmdir seq sha256sum sleep sort stat tail tee test timeout touch tr
    true truncate uname uniq wc yes locale setsid sync
"""
"""What the README names, and the shells and file tools of any Linux."""


def pytest_addoption(parser):
    parser.addoption("--fail-on-skip", action="store_true", help="fail a skipped test, unless it has the mark may_skip")


def pytest_configure(config):
    if config.option.markexpr == FAST:
        os.environ["PATH"] = str(link_basic_programs(Path.home() / ".basic-programs"))
    else:
        installed = (TEST_TOOLS / name / "bin" for name in ("go", "traefik", "caddy", "haproxy3"))
        folders = (TEST_TOOLS / "mocha/node_modules/.bin", os.environ["PATH"], *installed)
        os.environ["PATH"] = os.pathsep.join(map(str, folders))


def link_basic_programs(folder):
    if not folder.exists():  # the workers share their parent's
        folder.mkdir()
        (folder / "python3").symlink_to(Path(sys.executable).resolve())
        for name in BASIC_PROGRAMS.split():
            if program := shutil.which(name):
                (folder / name).symlink_to(Path(program).absolute())
    return folder


@cache
def may_have_slow_tests(file):
    return SYSTEM in file.parents or re.search(rb"mark\.(system|slow|needs)|\bneeds\(\"", file.read_bytes())


def has_only_slow_tests(file):
    return re.search(rb"^pytestmark = .*(mark\.(system|slow|extended)\b|\bneeds\()", file.read_bytes(), re.MULTILINE)


def pytest_ignore_collect(collection_path, config):
    """Each worker imports every file that it collects. So a suite leaves out the files that have no test for it."""
    suite = config.option.markexpr
    is_test_file = collection_path.match("test_*.py")
    if suite == FAST and (collection_path == SYSTEM or (is_test_file and has_only_slow_tests(collection_path))):
        return True
    if suite == SLOW and is_test_file and not may_have_slow_tests(collection_path):
        return True
    return None


@pytest.hookimpl(tryfirst=True)  # before pytest itself deselects by marker
def pytest_collection_modifyitems(items):
    for item in items:
        marks = {mark.name for mark in item.iter_markers()}
        if marks.isdisjoint(MARKS_OF_LATER_SUITES) and not item.nodeid.startswith("tests/system/"):
            continue
        item.add_marker(pytest.mark.system)
        if "timeout" not in marks:
            seconds = EXTENDED_TIMEOUT_SECONDS if "extended" in marks else SLOW_TIMEOUT_SECONDS
            item.add_marker(pytest.mark.timeout(seconds))
        if "extended" not in marks and not may_have_slow_tests(item.path):
            raise pytest.UsageError(f"no suite would run {item.nodeid}; write its mark in its own file")
        if "needs_root" in marks and os.geteuid():
            item.add_marker(pytest.mark.skip("only root can act as another user"))
        for reason in filter(
            None, (explain_missing_program(program) for mark in item.iter_markers("needs") for program in mark.args)
        ):
            item.add_marker(pytest.mark.skip(reason))


def fail_if_skipped(report, node):
    is_expected = hasattr(report, "wasxfail") or node.get_closest_marker("may_skip")
    if report.skipped and node.config.option.fail_on_skip and not is_expected:
        advice = "Name the program with `needs`, and install it in .ci/install-packages or `make test-tools`."
        report.outcome, report.longrepr = "failed", f"{report.longrepr[2]}\nCI skips no test. {advice}"
    return report


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(item):
    return fail_if_skipped((yield), item)


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector):
    return fail_if_skipped((yield), collector)
