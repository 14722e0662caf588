"""Asks test runners for a report of single tests, and collects it.

The check may be any command, such as `make test`, so it is never changed. The runners that it starts are reached
through environment variables, or their ordinary output is read.
"""

from __future__ import annotations

import json
import os
import shlex
import stat
from collections.abc import Callable, Collection, Mapping
from importlib.resources import files
from pathlib import Path

from cluster.agents.evidence.policy import reports
from cluster.agents.evidence.policy.reports import NoReport, Report
from cluster.agents.policy.ecosystems.files import ecosystems_in
from cluster.agents.policy.ecosystems.model import Runner

BYTES_MAX = 16 << 20
"""Of all reports of one run together. That is enough for about 100,000 tests of pytest."""
_NODE_HOOK = "node_reports.cjs"
_Reader = Callable[[str], Report | NoReport]
_FILE_READERS: Mapping[str, _Reader] = {".xml": reports.read_junit, ".json": reports.read_jest}
_OUTPUT_READERS: Mapping[Runner, _Reader] = {
    Runner.NODE: reports.read_node,
    Runner.CARGO: reports.read_cargo,
    Runner.GO: reports.read_go,
    Runner.CTEST: reports.read_ctest,
}


def runners_for(paths: Collection[str], command: str) -> set[Runner]:
    """The runners that a command may start in a repository with these files."""
    named = {each for each in Runner if each in command.replace("/", " ").split()}
    return named | {runner for each in ecosystems_in(paths) for runner in each.language.runners}


class Reporting:
    """The reports of one run in the workspace ``top``. They are written to the empty ``folder``."""

    def __init__(self, runners: Collection[Runner], top: Path, folder: Path) -> None:
        self._runners, self._top, self._folder = runners, top, folder

    def request(self, environment: Mapping[str, str]) -> dict[str, str]:
        """The environment with which the runners write their reports. Options that it already has are kept."""
        variables = dict(environment)

        def add(name: str, option: str, separator: str = " ") -> None:
            variables[name] = separator.join(filter(None, (variables.get(name), option)))

        if Runner.PYTEST in self._runners:
            add("PYTEST_ADDOPTS", shlex.quote(f"--junitxml={self._folder}/pytest.xml"))
            for section in ("testenv", "env_run_base", "tool.tox.env_run_base"):
                add("TOX_OVERRIDE", f"{section}.pass_env+=PYTEST_ADDOPTS", ";")
        if {Runner.JEST, Runner.VITEST, Runner.MOCHA}.intersection(self._runners):
            hook = self._folder / _NODE_HOOK
            hook.write_bytes(files("cluster.agents.evidence").joinpath(_NODE_HOOK).read_bytes())
            add("NODE_OPTIONS", f"--require {json.dumps(str(hook), ensure_ascii=False)}")
        if Runner.GO in self._runners:
            add("GOFLAGS", "-v")
        return variables

    def collect(self, output: str, *, is_whole: bool) -> Report | NoReport:
        """All single tests of the run, which has printed ``output``. Only the end of that may be left."""
        printed = [read(output) for runner, read in _OUTPUT_READERS.items() if runner in self._runners]
        if not is_whole and any(isinstance(each, Report) for each in printed):
            return NoReport.UNREADABLE
        try:
            return reports.joined([*printed, *self._written()])
        except OSError:
            return NoReport.UNREADABLE

    def relative(self, text: str) -> str:
        """The text with paths from the top of the workspace, which has another name in each run."""
        return text.replace(f"{self._top}/", "")

    def _written(self) -> list[Report | NoReport]:
        """The check can put anything there, such as a pipe, or a link to a file that its sandbox hides."""
        paths = sorted(path for path in self._folder.iterdir() if path.suffix in _FILE_READERS)
        about = [os.lstat(path) for path in paths]
        are_files = not self._folder.is_symlink() and all(stat.S_ISREG(each.st_mode) for each in about)
        if not are_files or sum(each.st_size for each in about) > BYTES_MAX:
            return [NoReport.UNREADABLE]
        return [_FILE_READERS[path.suffix](self.relative(path.read_text("utf-8", "replace"))) for path in paths]
