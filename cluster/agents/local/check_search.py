"""Searches the files of a commit for the project's test command."""

import shutil
from dataclasses import dataclass, replace

from cluster.agents.policy.ecosystems.detection import (
    DetectedCheckCommand,
    detect_check_commands,
    is_content_needed_for_detection,
)
from cluster.agents.policy.ecosystems.model import ProjectFiles
from cluster.agents.policy.startup.suggested_checks import (
    SUGGESTIONS_MAX,
    SuggestedCheck,
    find_suggested_checks,
    may_name_test_commands,
)
from cluster.git.command import Git
from cluster.local_cluster.home import RepositoryHome


@dataclass(frozen=True, slots=True)
class CheckCandidates:
    """Holds possible test commands, the likeliest first. Only the ``detected`` ones may run without a question."""

    detected: list[DetectedCheckCommand]
    suggested: list[SuggestedCheck]

    @property
    def likeliest_test_command(self) -> DetectedCheckCommand | SuggestedCheck | None:
        """Return the first command that shows that the project has tests. A mere linter does not."""
        if self.detected:
            return self.detected[0]
        return next((each for each in self.suggested if each.indicates_tests), None)

    def without_setups(self) -> CheckCandidates:
        """Return the same commands for a project whose setup command is already chosen."""
        return CheckCandidates(
            [replace(each, setup=None, missing=(), ignored_locks=()) for each in self.detected],
            [replace(each, setup=None) for each in self.suggested],
        )


async def find_check_candidates(home: RepositoryHome, commit: str) -> CheckCandidates:
    """Return the usual test commands for the files of ``commit``, and others that these files name."""
    repository = Git(home.git_folder)
    entries = [line.partition("\t") for line in await repository.read_nul_terminated_entries("ls-tree", "-rtz", commit)]
    blobs = {
        path: about.split()[2]
        for about, _, path in entries
        if " blob " in about and (is_content_needed_for_detection(path) or may_name_test_commands(path))
    }
    read = await repository.read_blobs(blobs.values()) if blobs else []
    contents = {path: data.decode(errors="replace") for path, data in zip(blobs, read, strict=True)}
    files = ProjectFiles({path for _, _, path in entries}, contents)
    detected = detect_check_commands(files, _is_installed)
    commands = {each.command for each in detected}
    suggested = [each for each in find_suggested_checks(files, _is_installed) if each.command not in commands]
    return CheckCandidates(detected, suggested[:SUGGESTIONS_MAX])


def _is_installed(program: str) -> bool:
    return shutil.which(program) is not None
