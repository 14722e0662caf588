"""Runs a setup command that SWOOSH has chosen, or copies its result from an earlier workspace with the same inputs.

Nobody can list all that a package manager reads. So a copy only saves time: a run that lets work merge, or that blames
it, always reinstalls the packages.
"""

import os
import shutil
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from cluster.agents.policy.ecosystems.failures import was_killed
from cluster.agents.policy.ecosystems.files import LOCK_FILE_NAMES
from cluster.agents.policy.ecosystems.model import ProjectFiles
from cluster.agents.policy.ecosystems.setups import RecognizedSetupCommand
from cluster.agents.policy.ecosystems.source_files import is_source_file
from cluster.agents.policy.paths import find_named_paths
from cluster.agents.policy.runs import CommandEndCause, CommandExit
from cluster.agents.process import CommandOutputFile
from cluster.agents.workspace.folders import delete_folders, read_file_start
from cluster.agents.workspace.includes import add_git_exclude_patterns
from cluster.agents.workspace.prepared import SetupCacheEntry
from cluster.agents.workspace.records import WorkspaceRecord
from cluster.agents.workspace.snapshot import write_working_files_as_tree
from cluster.git.command import Git, build_inherited_environment
from cluster.runtime.clock import Clock
from cluster.runtime.user import get_user_home_folder
from swoosh.hashing import compute_hex_digest

SETUP_CACHE_HIT_NOTE = (
    "SWOOSH has copied what this command made in an earlier workspace, since none of its inputs has changed."
)
_CACHE_FORMAT_VERSION = 2
"""Is the version of the setup cache's format.

Increase it when the setup results that earlier versions of SWOOSH have cached must no longer be used.
"""
_VERSION_MANAGER_FILES = (".tool-versions", ".config/mise/config.toml")


def build_setup_environment(
    setup: RecognizedSetupCommand, workspace: Path, environment: Mapping[str, str]
) -> dict[str, str]:
    """Return a copy of ``environment`` in which commands use the packages that ``setup`` installs in the workspace,
    instead of those of the user's active virtual environment.
    """
    unset = {name for each in setup.package_setups for name in each.unset}
    folders = [str(workspace / each.programs) for each in setup.package_setups if each.programs]
    path = os.pathsep.join([*folders, environment.get("PATH", os.defpath)])
    defaults = {name: value for each, _ in setup.parts for name, value in each.variables.items()}
    return defaults | {name: value for name, value in environment.items() if name not in unset} | {"PATH": path}


@dataclass(frozen=True, slots=True)
class SetupRun:
    """Runs a known setup command once in a workspace, or restores the command's result from the cache.

    ``run`` executes the setup command, and ``git`` runs git in the workspace. The cache is below the folder ``root``.
    """

    setup: RecognizedSetupCommand
    record: WorkspaceRecord
    git: Git
    root: Path
    clock: Clock
    output: CommandOutputFile
    run: Callable[[], Awaitable[CommandExit]]

    async def install_packages(self, seconds: float, *, is_untouched: bool, reinstall: bool) -> CommandExit:
        """Install the workspace's packages, from the cache or by running the setup command, and return how the command
        ended.

        Use the cache only if ``is_untouched`` says that no other command has changed the workspace. Wait up to
        ``seconds`` for another run of the same setup. With ``reinstall``, always run the command, and drop a cached
        result that turns out to differ.

        Raises:
            GitError, OSError: The workspace cannot be read or written.
        """
        folder = self.record.folder
        add_git_exclude_patterns(
            folder,
            self.setup.list_generated_file_patterns(await self.git.read_nul_terminated_entries("ls-files", "-z")),
        )
        # The folders may have been included, or come from a cache.
        is_installed = any(os.path.lexists(folder / name) for name in self.setup.install_folders)
        if is_installed or not (is_untouched and self.setup.is_result_reusable):
            return await self._run_and_retry_if_killed(may_delete=not is_installed)
        paths = await self.git.read_nul_terminated_entries("ls-files", "-z", "--cached", "--others")
        inputs = self._read_input_files(paths)
        anchor = self.root if folder.is_relative_to(self.root) else folder.parent.parent
        prepared = SetupCacheEntry(
            self.root, await self._compute_cache_key(anchor, paths, inputs), folder, anchor, self.clock
        )
        if reinstall and prepared.has_result:
            if (ended := await self._run_and_retry_if_killed(may_delete=True)).succeeded:
                await prepared.discard_if_outdated(self.setup.install_folders)
            return ended
        if not reinstall and await prepared.restore_into_workspace():
            return self._report_cache_hit()
        async with prepared.acquire_lock(seconds) as has_turn:
            if has_turn and not prepared.is_uncacheable:
                if not reinstall and await prepared.restore_into_workspace():
                    return self._report_cache_hit()
                before = await prepared.stat_workspace_files()
                if (ended := await self._run_and_retry_if_killed(may_delete=True)).succeeded:
                    await prepared.store_result(before, inputs, self.setup.install_folders)
                return ended
        return await self._run_and_retry_if_killed(may_delete=True)

    def _read_input_files(self, paths: Sequence[str]) -> dict[str, bytes]:
        """Read the setup's usual inputs, and the files that these name, as with `-r deps/base.txt`.

        A manifest also names its entry points and its README, which change often and decide nothing.
        """
        candidates = {path for path in paths if not (is_source_file(path) or path.endswith((".md", ".rst")))}
        inputs = dict[str, bytes]()
        waiting = self.setup.select_input_files(paths)
        while waiting:
            if (name := waiting.pop()) not in inputs:
                content = inputs[name] = read_file_start(self.record.folder / name)
                if not name.endswith(LOCK_FILE_NAMES) and b"\0" not in content:
                    waiting += find_named_paths(content.decode(errors="replace"), [os.path.dirname(name)], candidates)
        return dict(sorted(inputs.items()))

    async def _run_and_retry_if_killed(self, *, may_delete: bool) -> CommandExit:
        """Run the setup command. If it was killed, delete its partial output, and run it once more."""
        ended = await self.run()
        if not was_killed(ended):
            return ended
        if may_delete and self.setup.install_folders:
            await delete_folders(*(self.record.folder / name for name in self.setup.install_folders))
        self._append_to_output(f"The command {ended}, so SWOOSH runs it once more.")
        return await self.run()

    def _report_cache_hit(self) -> CommandExit:
        self._append_to_output(SETUP_CACHE_HIT_NOTE)
        return CommandExit(CommandEndCause.EXITED, 0, 0.0)

    def _append_to_output(self, line: str) -> None:
        with self.output.path.open("a") as file:
            file.write(f"{line}\n")

    async def _compute_cache_key(self, anchor: Path, paths: Sequence[str], inputs: Mapping[str, bytes]) -> str:
        """Return a digest of everything on which the setup's result depends."""
        setups = self.setup.package_setups
        record = self.record
        files = ProjectFiles(paths, {name: content.decode(errors="replace") for name, content in inputs.items()})
        builds = any(each.builds(files) for each in setups)
        prefixes = tuple(prefix for each in setups for prefix in each.variables)
        settings = (*_VERSION_MANAGER_FILES, *(name for each in setups for name in each.user_settings))
        parts = (
            (_CACHE_FORMAT_VERSION, self.setup.command, record.sandbox, str(anchor)),
            {name: compute_hex_digest("prepared", content) for name, content in inputs.items()},
            {
                name: _read_version_number_lines(record.folder / name)
                for name in self.setup.select_files_read_for_name_and_version(paths)
            },
            await write_working_files_as_tree(self.git, record.scratch, record.base) if builds else None,
            [_fingerprint_program(name) for name in self.setup.required_programs],
            sorted(
                (name, value)
                for name, value in build_inherited_environment().items()
                if name.upper().startswith(prefixes)
            ),
            [read_file_start(get_user_home_folder() / name) for name in settings]
            + [read_file_start(record.folder / _VERSION_MANAGER_FILES[0])],
        )
        return compute_hex_digest("prepared", ascii(parts).encode())[:32]


def _read_version_number_lines(path: Path) -> list[bytes]:
    """Return the lines of a file that may set a version number."""
    lines = read_file_start(path).splitlines()
    return [line for line in lines if b"version" in line.lower().partition(b"=")[0] or line[:1].isdigit()]


def _fingerprint_program(name: str) -> tuple[str, int, int] | None:
    """Return a program's real path, size and modification time, which change with an upgrade.

    Return None if it is not installed.
    """
    if (found := shutil.which(name)) is None:
        return None
    about = os.stat(found)
    return os.path.realpath(found), about.st_size, about.st_mtime_ns
