"""Builds and recognizes the setup commands that SWOOSH chooses, and says what their results depend on.

The board stores only the text of a setup command, so SWOOSH recognizes its own commands by their exact spelling. The
result of any other setup command may depend on anything, so such a command runs every time instead of being cached.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum, auto

from cluster.agents.policy.ecosystems.locks import reports_network_error
from cluster.agents.policy.ecosystems.model import Ecosystem, PackageSetup, ProjectFiles
from cluster.agents.policy.ecosystems.table import ECOSYSTEMS
from cluster.agents.policy.paths import matches_path_patterns
from cluster.agents.policy.runs import CommandEndCause, CommandExit

_ARGUMENTS_PATTERN = r"(?: [\w./=\[\]',-]+)*(?: && |\Z)"
_KILLED_EXIT_CODES = (128 + 9, 128 + 15)
"""A shell or a sandbox reports SIGKILL and SIGTERM with these exit codes."""


def build_setup_command(setup: PackageSetup, files: ProjectFiles) -> str:
    """Build the setup command with its arguments for one project."""
    return " ".join([setup.command, *map(shlex.quote, setup.arguments(files))])


@dataclass(frozen=True, slots=True)
class KnownSetup:
    """Holds a setup command that SWOOSH has chosen, and the ecosystem of each of its parts."""

    command: str
    parts: tuple[tuple[Ecosystem, PackageSetup], ...]

    @property
    def setups(self) -> list[PackageSetup]:
        """These are the package setups of which the setup command consists, in the order in which they run."""
        return [setup for _, setup in self.parts]

    @property
    def install_folders(self) -> list[str]:
        """These are the folders into which the setup command installs packages."""
        return [each.folder for each in self.setups if each.folder]

    @property
    def is_result_reusable(self) -> bool:
        """Return whether a copy of the folders that the setup command has filled can replace running the command
        again.
        """
        return len(self.install_folders) == len(self.parts)

    @property
    def required_programs(self) -> list[str]:
        """These are the package managers and interpreters on which the result of the setup command depends."""
        return [name for each, setup in self.parts for name in (each.program, *setup.interpreters)]

    def select_input_files(self, paths: Iterable[str]) -> list[str]:
        """Return those of the paths that the setup command reads."""
        patterns = [name for each, setup in self.parts for name in (*each.manifests, *each.locks, *setup.inputs)]
        return sorted(path for path in paths if matches_path_patterns(patterns, path))

    def select_name_only_inputs(self, paths: Iterable[str]) -> list[str]:
        """Return the files among ``paths`` of which the setup command reads only the name and a version number."""
        patterns = [pattern for each in self.setups for pattern in each.outlines]
        return sorted(path for path in paths if matches_path_patterns(patterns, path))

    def list_generated_patterns(self, tracked: Iterable[str]) -> list[str]:
        """List the path patterns of the files that the setup command's tools generate.

        Leave out patterns that match any of the ``tracked`` files.
        """
        names = {name for path in tracked for name in path.split("/")}
        patterns = dict.fromkeys(pattern for each, _ in self.parts for pattern in each.language.generated)
        return [each for each in patterns if not any(matches_path_patterns((each,), name) for name in names)]


def recognize_setup_command(command: str) -> KnownSetup | None:
    """Split a setup command into the known package setups of which it consists.

    Return None if ``command`` is not spelled like a command that SWOOSH builds itself.
    """
    parts, rest = list[tuple[Ecosystem, PackageSetup]](), command
    while rest:
        for each in ECOSYSTEMS:
            if each.setup and (found := re.match(re.escape(each.setup.command) + _ARGUMENTS_PATTERN, rest)):
                parts.append((each, each.setup))
                rest = rest[found.end() :]
                break
        else:
            return None
    return KnownSetup(command, tuple(parts)) if parts else None


class SetupInterruption(Enum):
    """Names a reason for a package manager's failure that is independent of the project's files."""

    KILLED = auto()
    TIMEOUT = auto()
    NO_NETWORK = auto()


ADVICE_BY_INTERRUPTION = {
    SetupInterruption.KILLED: "Something has killed it, perhaps for lack of memory.",
    SetupInterruption.TIMEOUT: "It may wait for a registry, a lock or a password; try it in your checkout.",
    SetupInterruption.NO_NETWORK: "It could not reach its registry; check the network and your proxy settings.",
}


def detect_setup_interruption(ended: CommandExit, output: str) -> SetupInterruption | None:
    """Return the external cause of a package manager's failure: a kill, a timeout or a network error.

    Return None if the command succeeded, or if the project's files may be the cause.
    """
    if ended.stop is CommandEndCause.SIGNAL or (
        ended.stop is CommandEndCause.EXITED and ended.code in _KILLED_EXIT_CODES
    ):
        return SetupInterruption.KILLED
    if ended.stop is not CommandEndCause.EXITED:
        return SetupInterruption.TIMEOUT
    return SetupInterruption.NO_NETWORK if not ended.succeeded and reports_network_error(output) else None
