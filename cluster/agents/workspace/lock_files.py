"""Updates dependency lock files by running their package managers in the sandbox of a workspace.

An agent without network access can edit a manifest, but cannot update its lock file. So SWOOSH updates the lock files
for every agent whose work changes dependencies. If the agent has already updated them, the package manager changes
nothing.
"""

import re
import shlex
import shutil
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol

from cluster.agents.interfaces import SetupFailed
from cluster.agents.policy.ecosystems.files import LOCK_FILE_NAMES, MANIFEST_FILE_PATTERNS
from cluster.agents.policy.ecosystems.locks import LockFile, does_edit_change_dependencies, find_nearest_lock_files
from cluster.agents.policy.paths import matches_path_patterns
from cluster.agents.workspace.private import NO_HOOKS_OPTIONS
from cluster.git.command import Git

_LOCK_FILE_BYTES_MAX = 64 << 20
_CONFLICT_MARKER_PATTERN = re.compile(rb"^<{7} ", re.MULTILINE)


class SandboxedWorkspace(Protocol):
    """Defines the methods of ``GitWorkspace`` that a lock file update needs. ``GitWorkspace`` documents these
    methods.
    """

    @property
    def base(self) -> str: ...

    def read(self, name: str, bytes_max: int) -> bytes | None: ...

    async def git(self, *words: str) -> str: ...

    async def run_preparation_command(self, what: str, words: Sequence[str]) -> None: ...


@dataclass(frozen=True, slots=True)
class DependencyChanges:
    """Describes how an agent's work changes dependencies.

    It holds the manifests whose dependencies have changed, the lock files of those manifests, and all changed files.
    """

    manifests: list[str]
    locks: list[LockFile]
    changed: list[str]


async def find_dependency_changes(git: Git, before: str, after: str, commands: str = "") -> DependencyChanges:
    """Find the dependency changes between the git trees ``before`` and ``after``.

    ``commands`` is the text of the project's commands. If a manifest has two possible lock files, the commands show
    which of them is in use.
    """

    async def text(tree: str, path: str) -> str:
        blob = await git.resolve_revision(f"{tree}:{path}")
        return await git("cat-file", "-p", blob) if blob else ""

    changed = await git.read_nul_terminated_entries("diff-tree", "-r", "-z", "--name-only", before, after)
    manifests = [
        path
        for path in changed
        if matches_path_patterns(MANIFEST_FILE_PATTERNS, path)
        and does_edit_change_dependencies(path, await text(before, path), await text(after, path))
    ]
    paths = (
        set(await git.read_nul_terminated_entries("ls-tree", "-r", "-z", "--name-only", after))
        if manifests
        else set[str]()
    )
    return DependencyChanges(manifests, find_nearest_lock_files(manifests, paths, commands), changed)


async def do_dependencies_differ(git: Git, before: str, after: str) -> bool:
    """Return whether the git tree ``after`` may need other packages from a registry than ``before``."""
    changes = await find_dependency_changes(git, before, after)
    return bool(changes.manifests) or any(matches_path_patterns(LOCK_FILE_NAMES, path) for path in changes.changed)


async def update_lock_files(workspace: SandboxedWorkspace, changes: DependencyChanges, commands: str) -> list[str]:
    """Update the lock files to match the manifests that an agent has changed.

    Return the paths of the lock files that were changed.

    Ignore a package manager's failure if the agent has written the lock file itself, or if the project's ``commands``
    do not use that package manager. The project's check then decides whether the work is sound.

    Raises:
        SetupFailed: A package manager has failed.
    """
    updated = []
    for lock in changes.locks:
        if shutil.which(lock.ecosystem.program) is None:
            continue
        old = workspace.read(lock.path, _LOCK_FILE_BYTES_MAX) or b""
        if has_conflict := bool(_CONFLICT_MARKER_PATTERN.search(old)):
            await workspace.git(*NO_HOOKS_OPTIONS, "--literal-pathspecs", "checkout", workspace.base, "--", lock.path)
        try:
            await regenerate_lock_file(workspace, lock)
        except SetupFailed:
            if lock.ecosystem.is_mentioned_in_script(commands) and (has_conflict or lock.path not in changes.changed):
                raise
        if workspace.read(lock.path, _LOCK_FILE_BYTES_MAX) != old:
            updated.append(lock.path)
    return updated


async def regenerate_lock_file(workspace: SandboxedWorkspace, lock: LockFile) -> None:
    """Update a lock file to match the manifests in the workspace, without staging it.

    The versions in the lock file are kept as far as possible. So after a merge conflict, the caller must first give the
    file the content of one side of the merge.

    Raises:
        SetupFailed: The package manager is missing, has failed, or took too long.
    """
    script = f"cd {shlex.quote(f'./{lock.folder}')} || exit; {lock.command}"
    await workspace.run_preparation_command(
        f"the update of {lock.path} with {lock.ecosystem.name}", ("sh", "-c", script)
    )
