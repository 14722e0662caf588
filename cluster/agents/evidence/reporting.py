"""Asks test runners for a report of individual tests, and collects it.

The check may be any command, such as `make test`, so it is never changed. Instead, environment variables configure the
runners that it starts, or their ordinary output is parsed.
"""

import json
import os
import shlex
import stat
from collections.abc import Callable, Collection, Mapping
from importlib.resources import files
from pathlib import Path

from cluster.agents.evidence.policy import reports
from cluster.agents.evidence.policy.reports import NoReportReason, ReportedTests
from cluster.agents.policy.ecosystems.files import detect_ecosystems
from cluster.agents.policy.ecosystems.model import KnownTestRunner
from cluster.runtime.paths import is_symlink

REPORT_BYTES_MAX = 16 << 20
"""Limits the total size of all test reports of one run. It is enough for about 100,000 tests of pytest."""
_NODE_HOOK = "node_reports.cjs"
_ReportParser = Callable[[str], ReportedTests | NoReportReason]
_FILE_READERS: Mapping[str, _ReportParser] = {".xml": reports.parse_junit_report, ".json": reports.parse_jest_report}
_OUTPUT_READERS: Mapping[KnownTestRunner, _ReportParser] = {
    KnownTestRunner.UNITTEST: reports.parse_unittest_output,
    KnownTestRunner.NODE: reports.parse_node_test_output,
    KnownTestRunner.CARGO: reports.parse_cargo_test_output,
    KnownTestRunner.GO: reports.parse_go_test_output,
    KnownTestRunner.CTEST: reports.parse_ctest_output,
}
_BUILD_REPORT_GLOBS = {
    KnownTestRunner.MAVEN: "**/target/*-reports/TEST-*.xml",
    KnownTestRunner.GRADLE: "**/build/test-results/*/TEST-*.xml",
}
"""These tools always write their reports into the workspace."""


def detect_test_runners(paths: Collection[str], command: str) -> set[KnownTestRunner]:
    """Return the test runners that a command may start in a repository with these files."""
    named = {each for each in KnownTestRunner if each in command.replace("/", " ").split()}
    return named | {runner for each in detect_ecosystems(paths) for runner in each.language.runners}


class ReportCollector:
    """Requests and collects the test reports of one run in the workspace ``top``.

    The runners write their reports to ``folder``, which must be empty.
    """

    def __init__(self, runners: Collection[KnownTestRunner], top: Path, folder: Path) -> None:
        self._runners = runners
        self._top = top
        self._folder = folder

    def prepare_environment(self, environment: Mapping[str, str]) -> dict[str, str]:
        """Return the environment extended so that the runners write reports. Existing options are kept."""
        variables = dict(environment)

        def add(name: str, option: str, separator: str = " ") -> None:
            variables[name] = separator.join(filter(None, (variables.get(name), option)))

        if KnownTestRunner.PYTEST in self._runners:
            add("PYTEST_ADDOPTS", shlex.quote(f"--junitxml={self._folder}/pytest.xml"))
            for section in ("testenv", "env_run_base", "tool.tox.env_run_base"):
                add("TOX_OVERRIDE", f"{section}.pass_env+=PYTEST_ADDOPTS", ";")
        if {KnownTestRunner.JEST, KnownTestRunner.VITEST, KnownTestRunner.MOCHA}.intersection(self._runners):
            hook = self._folder / _NODE_HOOK
            hook.write_bytes(files("cluster.agents.evidence").joinpath(_NODE_HOOK).read_bytes())
            add("NODE_OPTIONS", f"--require {json.dumps(str(hook), ensure_ascii=False)}")
        if KnownTestRunner.GO in self._runners:
            add("GOFLAGS", "-v")
        return variables

    def collect_test_report(self, output: str, *, is_whole: bool) -> ReportedTests | NoReportReason:
        """Return the results of all individual tests, from the report files and from the run's ``output``.

        ``is_whole`` is False if ``output`` is only the end of what was printed.
        """
        printed = [read(output) for runner, read in _OUTPUT_READERS.items() if runner in self._runners]
        if not is_whole and any(isinstance(each, ReportedTests) for each in printed):
            return NoReportReason.UNREADABLE
        try:
            return reports.merge_reports([*printed, *self._read_report_files()])
        except OSError:
            return NoReportReason.UNREADABLE

    def make_paths_relative(self, text: str) -> str:
        """Remove the workspace's path from the paths in a text, since it differs in each run."""
        return text.replace(f"{self._top}/", "")

    def _read_report_files(self) -> list[ReportedTests | NoReportReason]:
        """Read the report files that the test runners have written.

        Accept only regular files, because the check could replace a report with a pipe, or with a link to a file that
        the check's sandbox hides.
        """
        paths = sorted(path for path in self._folder.iterdir() if path.suffix in _FILE_READERS)
        for runner, glob in _BUILD_REPORT_GLOBS.items():
            if runner in self._runners:
                paths += sorted(x for x in self._top.glob(glob) if x.parent.resolve().is_relative_to(self._top))
        statuses = [os.lstat(path) for path in paths]
        are_files = not is_symlink(self._folder) and all(stat.S_ISREG(each.st_mode) for each in statuses)
        if not are_files or sum(each.st_size for each in statuses) > REPORT_BYTES_MAX:
            return [NoReportReason.UNREADABLE]
        return [
            _FILE_READERS[path.suffix](self.make_paths_relative(path.read_text("utf-8", "replace"))) for path in paths
        ]
