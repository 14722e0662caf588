"""The setup commands that SWOOSH chooses, and what their results depend on.

The board stores only the text of a setup command, so SWOOSH recognizes its own choice by the spelling. Any other
command may depend on anything, and runs each time.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum, auto

from cluster.agents.policy.ecosystems.locks import lacks_network
from cluster.agents.policy.ecosystems.model import Ecosystem, ProjectFiles, Setup
from cluster.agents.policy.ecosystems.table import ECOSYSTEMS
from cluster.agents.policy.paths import matches
from cluster.agents.policy.runs import Exit, Stop

_ARGUMENTS = r"(?: [\w./=\[\]',-]+)*(?: && |\Z)"
_KILLED = (128 + 9, 128 + 15)
"""The exit codes with which a shell or a sandbox reports SIGKILL and SIGTERM."""


def setup_command(setup: Setup, files: ProjectFiles) -> str:
    """The command for one project."""
    return " ".join([setup.command, *map(shlex.quote, setup.arguments(files))])


@dataclass(frozen=True, slots=True)
class KnownSetup:
    """A setup command that SWOOSH has chosen, and the ecosystems of its parts."""

    command: str
    parts: tuple[tuple[Ecosystem, Setup], ...]

    @property
    def setups(self) -> list[Setup]:
        """Its parts."""
        return [setup for _, setup in self.parts]

    @property
    def folders(self) -> list[str]:
        """Where it installs."""
        return [each.folder for each in self.setups if each.folder]

    @property
    def can_be_kept(self) -> bool:
        """Whether a copy of its result is as good as running it."""
        return len(self.folders) == len(self.parts)

    @property
    def programs(self) -> list[str]:
        """The programs on which its result depends."""
        return [name for each, setup in self.parts for name in (each.program, *setup.interpreters)]

    def inputs(self, paths: Iterable[str]) -> list[str]:
        """The files that it reads."""
        patterns = [name for each, setup in self.parts for name in (*each.manifests, *each.locks, *setup.inputs)]
        return sorted(path for path in paths if matches(patterns, path))

    def outlines(self, paths: Iterable[str]) -> list[str]:
        """The files of which only the names and a version number matter to it."""
        patterns = [pattern for each in self.setups for pattern in each.outlines]
        return sorted(path for path in paths if matches(patterns, path))

    def generated(self, tracked: Iterable[str]) -> list[str]:
        """Patterns of what its tools write, without those of which the project has committed a file."""
        names = {name for path in tracked for name in path.split("/")}
        patterns = dict.fromkeys(pattern for each, _ in self.parts for pattern in each.language.generated)
        return [each for each in patterns if not any(matches((each,), name) for name in names)]


def known_setup(command: str) -> KnownSetup | None:
    """The parts of a setup command; None if SWOOSH has not chosen it."""
    parts, rest = list[tuple[Ecosystem, Setup]](), command
    while rest:
        for each in ECOSYSTEMS:
            if each.setup and (found := re.match(re.escape(each.setup.command) + _ARGUMENTS, rest)):
                parts.append((each, each.setup))
                rest = rest[found.end() :]
                break
        else:
            return None
    return KnownSetup(command, tuple(parts)) if parts else None


class Interruption(Enum):
    """A reason for which a package manager fails, whatever the files are."""

    KILLED = auto()
    TIMEOUT = auto()
    NO_NETWORK = auto()


ADVICE = {
    Interruption.KILLED: "Something has killed it, perhaps for lack of memory.",
    Interruption.TIMEOUT: "It may wait for a registry, a lock or a password; try it in your checkout.",
    Interruption.NO_NETWORK: "It could not reach its registry; check the network and your proxy settings.",
}


def interruption(ended: Exit, output: str) -> Interruption | None:
    """Why a package manager has failed, if the project's files are not the reason."""
    if ended.stop is Stop.SIGNAL or (ended.stop is Stop.EXITED and ended.code in _KILLED):
        return Interruption.KILLED
    if ended.stop is not Stop.EXITED:
        return Interruption.TIMEOUT
    return Interruption.NO_NETWORK if not ended.succeeded and lacks_network(output) else None
