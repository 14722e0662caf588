"""Decides which lock files must be updated after a change, and with which tool."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from posixpath import basename, dirname, join

from cluster.agents.policy.ecosystems.files import DEPENDENCY_SECTIONS, TEST_DATA, TEST_FILES
from cluster.agents.policy.ecosystems.model import Ecosystem, ProjectFiles
from cluster.agents.policy.ecosystems.table import ECOSYSTEMS
from cluster.agents.policy.paths import matches

_NO_NETWORK = re.compile(
    r"ENOTFOUND|EAI_AGAIN|ECONNREFUSED|ECONNRESET|ETIMEDOUT|dns error|connection refused|could(?: not|n't) resolve host"
    r"|failure in name resolution|network is unreachable|all attempts to connect|no such host|service unavailable",
    re.IGNORECASE,
)


@dataclass(frozen=True, slots=True)
class LockFile:
    """A lock file, and the command that updates it. That runs in the file's folder."""

    path: str
    ecosystem: Ecosystem
    command: str

    @property
    def folder(self) -> str:
        """Its folder in the repository."""
        return dirname(self.path)


def lock_file(path: str, paths: Collection[str]) -> LockFile | None:
    """The lock file at ``path`` in a repository with these files; None if SWOOSH knows no tool that updates it."""
    folder, name = dirname(path), basename(path)
    for each in ECOSYSTEMS:
        is_used = any(marker == name or join(folder, marker) in paths for marker in each.markers)
        if name in each.locks and each.update_lock and is_used:
            return LockFile(path, each, each.update_lock)
    return None


def changes_dependencies(path: str, before: str, after: str) -> bool:
    """Whether this change of a manifest may matter to a lock file."""
    sections = DEPENDENCY_SECTIONS.get(basename(path))
    if sections is None:
        return before != after
    old, new = (ProjectFiles([path], {path: text}) for text in (before, after))
    return any(old.section(path, keys) != new.section(path, keys) for keys in sections)


def locks_of(manifests: Iterable[str], paths: Collection[str], commands: str) -> list[LockFile]:
    """The nearest lock file of each manifest. Of two in one folder, that whose tool the ``commands`` use is chosen."""
    found: list[LockFile] = []
    for manifest in manifests:
        names = dict.fromkeys(name for each in ECOSYSTEMS if matches(each.manifests, manifest) for name in each.locks)
        folder = manifest
        while folder:
            folder = dirname(folder)
            present = (join(folder, name) for name in names if join(folder, name) in paths)
            locks = [lock for path in present if (lock := lock_file(path, paths))]
            if locks and not matches((*TEST_FILES, *TEST_DATA), folder):  # a fixture may be wrong on purpose
                found += [each for each in locks if each.ecosystem.is_used_by(commands)] or locks
                break
    return list(dict.fromkeys(found))


def lacks_network(output: str) -> bool:
    """Whether a package manager says that it could not reach its registry."""
    return _NO_NETWORK.search(output) is not None
