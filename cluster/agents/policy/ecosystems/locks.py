"""Decides which lock files must be updated after a change, and with which tool."""

from collections.abc import Collection, Iterable
from dataclasses import dataclass
from posixpath import basename, dirname, join

from cluster.agents.policy.ecosystems.files import DEPENDENCY_SECTIONS_BY_FILE, TEST_DATA_PATTERNS, TEST_FILE_PATTERNS
from cluster.agents.policy.ecosystems.model import Ecosystem, ProjectFiles
from cluster.agents.policy.ecosystems.table import ECOSYSTEMS
from cluster.agents.policy.paths import matches_path_patterns


@dataclass(frozen=True, slots=True)
class LockFile:
    """Holds the path of a lock file and the command that updates it. The command runs in the file's folder."""

    path: str
    ecosystem: Ecosystem
    command: str

    @property
    def folder(self) -> str:
        """This is the lock file's folder within the repository."""
        return dirname(self.path)


def identify_lock_file(path: str, paths: Collection[str]) -> LockFile | None:
    """Identify the lock file at ``path`` in a repository whose files are ``paths``.

    Return None if SWOOSH knows no package manager that can update the file.
    """
    folder = dirname(path)
    name = basename(path)
    for each in ECOSYSTEMS:
        is_used = any(marker == name or join(folder, marker) in paths for marker in each.markers)
        if name in each.locks and each.update_lock and is_used:
            return LockFile(path, each, each.update_lock)
    return None


def does_edit_change_dependencies(path: str, before: str, after: str) -> bool:
    """Return whether changing the manifest at ``path`` from the text ``before`` to ``after`` may affect a lock file."""
    sections = DEPENDENCY_SECTIONS_BY_FILE.get(basename(path))
    if sections is None:
        return before != after
    old, new = (ProjectFiles([path], {path: text}) for text in (before, after))
    return any(old.read_config_value(path, keys) != new.read_config_value(path, keys) for keys in sections)


def find_nearest_lock_files(manifests: Iterable[str], paths: Collection[str], commands: str) -> list[LockFile]:
    """Find the nearest lock file of each of the ``manifests``.

    If a folder has several lock files, prefer those whose package manager appears in ``commands``.
    """
    found: list[LockFile] = []
    for manifest in manifests:
        names = dict.fromkeys(
            name for each in ECOSYSTEMS if matches_path_patterns(each.manifests, manifest) for name in each.locks
        )
        folder = manifest
        while folder:
            folder = dirname(folder)
            present = (join(folder, name) for name in names if join(folder, name) in paths)
            locks = [lock for path in present if (lock := identify_lock_file(path, paths))]
            # A fixture may be wrong on purpose.
            if locks and not matches_path_patterns((*TEST_FILE_PATTERNS, *TEST_DATA_PATTERNS), folder):
                found += [each for each in locks if each.ecosystem.is_mentioned_in_script(commands)] or locks
                break
    return list(dict.fromkeys(found))
