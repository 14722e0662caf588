"""Implements a pytest plugin (`-p chaos.simulation.plant_mutant`) that plants the mutant which CHAOS_PLANTED names.

The plugin ends pytest with ``FOUND_STATUS`` only if an assertion in a test has failed, and nothing has crashed.
"""

import os
import sys
from typing import TYPE_CHECKING

from chaos.simulation import patching
from chaos.simulation.variants import ALL_MUTANTS, plant_by_name

if TYPE_CHECKING:
    import pytest

VARIABLE = "CHAOS_PLANTED"
FOUND_STATUS = 42
"""Neither Python nor pytest ends with this status."""


def pytest_configure() -> None:
    plant_by_name(os.environ[VARIABLE])


def pytest_runtest_makereport(call: pytest.CallInfo[None]) -> None:
    if call.excinfo is None or call.excinfo.typename == "Skipped":
        return
    if call.when != "call" or not _is_failed_check(call.excinfo):
        patching.note_crash(call.excinfo.value)


def pytest_sessionfinish(session: pytest.Session, exitstatus: int) -> None:
    if patching.crashes:
        print(patching.crashes[0], file=sys.stderr)
        session.exitstatus = 1
    elif exitstatus == 1:
        session.exitstatus = FOUND_STATUS


def pytest_collectreport(report: pytest.CollectReport) -> None:
    if report.failed:
        patching.crashes.append(f"{report.nodeid} cannot be imported")


def _is_failed_check(raised: pytest.ExceptionInfo[BaseException]) -> bool:
    if raised.typename == "Failed":  # from pytest.raises or pytest.fail, which also ends a test that hangs
        return not str(raised.value).startswith("Timeout")
    return raised.errisinstance(ALL_MUTANTS[os.environ[VARIABLE]].raises)
