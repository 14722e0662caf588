"""Builds and recognizes the setup commands that SWOOSH chooses, and says what their results depend on.

The board stores only the text of a setup command, so SWOOSH recognizes its own commands by their exact spelling. The
result of any other setup command may depend on anything, so such a command runs every time instead of being cached.
"""

import re
import shlex
from collections.abc import Iterable
from dataclasses import dataclass, replace

from cluster.agents.policy.ecosystems.model import Ecosystem, PackageInstallRecipe, ProjectFiles
from cluster.agents.policy.ecosystems.table import ECOSYSTEMS
from cluster.agents.policy.paths import matches_path_patterns

_ARGUMENTS_PATTERN = r"(?: [\w./=\[\]',-]+)*(?: && |\Z)"
PLAIN_FOLDER_PATTERN = r"\w[\w./-]*"
"""Matches the path of a folder that needs no quotes in a shell."""
IN_FOLDER_PATTERN = re.compile(rf"\(cd ({PLAIN_FOLDER_PATTERN}) && ([^()]+)\)(?: && |\Z)")
"""Matches the result of ``run_in_folder``: the folder and the command."""


def build_setup_command(setup: PackageInstallRecipe, files: ProjectFiles) -> str:
    """Build the setup command with its arguments for one project."""
    return " ".join([setup.command, *map(shlex.quote, setup.arguments(files))])


def run_in_folder(folder: str, command: str) -> str:
    """Return the shell command that runs ``command`` in ``folder``, which must match ``PLAIN_FOLDER_PATTERN``."""
    return f"(cd {folder} && {command})"


@dataclass(frozen=True, slots=True)
class RecognizedSetupCommand:
    """Holds a setup command that SWOOSH has chosen, and the ecosystem of each of its parts."""

    command: str
    parts: tuple[tuple[Ecosystem, PackageInstallRecipe], ...]

    @property
    def package_setups(self) -> list[PackageInstallRecipe]:
        """These are the parts of the setup command, in the order in which they run."""
        return [setup for _, setup in self.parts]

    @property
    def install_folders(self) -> list[str]:
        """These are the folders into which the setup command installs packages."""
        return [each.folder for each in self.package_setups if each.folder]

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

    def select_files_read_for_name_and_version(self, paths: Iterable[str]) -> list[str]:
        """Return those ``paths`` whose full content does not matter to the setup command.

        It reads only their names and a version number.
        """
        patterns = [pattern for each in self.package_setups for pattern in each.outlines]
        return sorted(path for path in paths if matches_path_patterns(patterns, path))

    def list_generated_file_patterns(self, tracked: Iterable[str]) -> list[str]:
        """List the path patterns of the files that the setup command's tools generate.

        Leave out patterns that match any of the ``tracked`` files.
        """
        names = {name for path in tracked for name in path.split("/")}
        patterns = dict.fromkeys(pattern for each, _ in self.parts for pattern in each.language.generated)
        return [each for each in patterns if not any(matches_path_patterns((each,), name) for name in names)]


def recognize_setup_command(command: str) -> RecognizedSetupCommand | None:
    """Split a setup command into the known package setups of which it consists.

    Return None if ``command`` is not spelled like a command that SWOOSH builds itself.
    """
    parts = list[tuple[Ecosystem, PackageInstallRecipe]]()
    rest = command
    while rest:
        if (found := IN_FOLDER_PATTERN.match(rest)) and (inner := recognize_setup_command(found[2])):
            # A recipe's paths are relative to the top level, so what it installs elsewhere is not kept.
            parts += [(each, replace(setup, folder=None, programs=None)) for each, setup in inner.parts]
            rest = rest[found.end() :]
            continue
        for each in ECOSYSTEMS:
            if each.setup and (found := re.match(re.escape(each.setup.command) + _ARGUMENTS_PATTERN, rest)):
                parts.append((each, each.setup))
                rest = rest[found.end() :]
                break
        else:
            return None
    return RecognizedSetupCommand(command, tuple(parts)) if parts else None
