"""Runs a setup command that SWOOSH has chosen, or copies its result from an earlier workspace with the same inputs."""

from __future__ import annotations

import os
import shutil
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from cluster.agents.git.command import Git, inherited_environment
from cluster.agents.policy.ecosystems.model import ProjectFiles
from cluster.agents.policy.ecosystems.setups import Interruption, KnownSetup, interruption
from cluster.agents.policy.runs import Exit, Stop
from cluster.agents.process import OutputFile
from cluster.agents.workspace.folders import delete
from cluster.agents.workspace.includes import exclude_patterns
from cluster.agents.workspace.prepared import Prepared
from cluster.agents.workspace.records import Record
from cluster.agents.workspace.snapshot import files_as_tree
from cluster.runtime.clock import Clock
from swoosh.hashing import digest_hex

COPIED = "SWOOSH has copied what this command made in an earlier workspace, since none of its inputs has changed."
_FORMAT = 2
"""Increase it if a result that an earlier version has kept must not be used."""
_VERSION_MANAGERS = (".tool-versions", ".config/mise/config.toml")
_FILE_BYTES_MAX = 256 << 20


def variables_for(setup: KnownSetup, workspace: Path, environment: Mapping[str, str]) -> dict[str, str]:
    """The environment in which commands use what the setup installs, and not the user's active environment."""
    unset = {name for each in setup.setups for name in each.unset}
    folders = [str(workspace / each.programs) for each in setup.setups if each.programs]
    path = os.pathsep.join([*folders, environment.get("PATH", os.defpath)])
    defaults = {name: value for each, _ in setup.parts for name, value in each.variables.items()}
    return defaults | {name: value for name, value in environment.items() if name not in unset} | {"PATH": path}


@dataclass(frozen=True, slots=True)
class Installation:
    """One run of a setup. ``git`` and ``run`` work in the workspace, and the results are kept below ``root``."""

    setup: KnownSetup
    record: Record
    git: Git
    root: Path
    clock: Clock
    output: OutputFile
    run: Callable[[], Awaitable[Exit]]

    async def install(self, seconds: float, *, is_untouched: bool) -> Exit:
        """Give the workspace its packages. Only one that ``is_untouched`` by other commands gives or takes a result.

        Raises:
            GitError, OSError: the workspace cannot be read or written.
        """
        folder = self.record.folder
        exclude_patterns(folder, self.setup.generated(await self.git.read_entries("ls-files", "-z")))
        is_installed = any(os.path.lexists(folder / name) for name in self.setup.folders)  # included, or a cache
        if is_installed or not (is_untouched and self.setup.can_be_kept):
            return await self._run(may_delete=not is_installed)
        paths = await self.git.read_entries("ls-files", "-z", "--cached", "--others")
        inputs = {name: _content(folder / name) for name in self.setup.inputs(paths)}
        anchor = self.root if folder.is_relative_to(self.root) else folder.parent.parent
        prepared = Prepared(self.root, await self._key(anchor, paths, inputs), folder, anchor, self.clock)
        if await prepared.restore():
            return self._copied()
        async with prepared.turn(seconds) as has_turn:
            if has_turn and not prepared.cannot_be_kept:
                if await prepared.restore():
                    return self._copied()
                before = await prepared.stamps()
                if (ended := await self._run(may_delete=True)).succeeded:
                    await prepared.keep(before, inputs, self.setup.folders)
                return ended
        return await self._run(may_delete=True)

    async def _run(self, *, may_delete: bool) -> Exit:
        """A command that was killed runs once more, without what it has left half done."""
        ended = await self.run()
        if interruption(ended, "") is not Interruption.KILLED:
            return ended
        if may_delete and self.setup.folders:
            await delete(*(self.record.folder / name for name in self.setup.folders))
        self._note(f"The command {ended}, so SWOOSH runs it once more.")
        return await self.run()

    def _copied(self) -> Exit:
        self._note(COPIED)
        return Exit(Stop.EXITED, 0, 0.0)

    def _note(self, line: str) -> None:
        with self.output.path.open("a") as file:
            file.write(f"{line}\n")

    async def _key(self, anchor: Path, paths: Sequence[str], inputs: Mapping[str, bytes]) -> str:
        """A digest of all on which the result depends."""
        setups, record = self.setup.setups, self.record
        files = ProjectFiles(paths, {name: content.decode(errors="replace") for name, content in inputs.items()})
        builds = any(each.builds(files) for each in setups)
        prefixes = tuple(prefix for each in setups for prefix in each.variables)
        settings = (*_VERSION_MANAGERS, *(name for each in setups for name in each.user_settings))
        parts = (
            (_FORMAT, self.setup.command, record.sandbox, str(anchor)),
            {name: digest_hex("prepared", content) for name, content in inputs.items()},
            {name: _versions(record.folder / name) for name in self.setup.outlines(paths)},
            await files_as_tree(self.git, record.scratch, record.base) if builds else None,
            [_program(name) for name in self.setup.programs],
            sorted(
                (name, value) for name, value in inherited_environment().items() if name.upper().startswith(prefixes)
            ),
            [_content(Path.home() / name) for name in settings] + [_content(record.folder / _VERSION_MANAGERS[0])],
        )
        return digest_hex("prepared", ascii(parts).encode())[:32]


def _content(path: Path) -> bytes:
    """Nothing for what is no regular file."""
    with suppress(OSError):
        if path.is_file():
            with path.open("rb") as file:
                return file.read(min(path.stat().st_size, _FILE_BYTES_MAX))
    return b""


def _versions(path: Path) -> list[bytes]:
    """The lines that may set a version number."""
    lines = _content(path).splitlines()
    return [line for line in lines if b"version" in line.lower().partition(b"=")[0] or line[:1].isdigit()]


def _program(name: str) -> tuple[str, int, int] | None:
    """Where a program really is, and what changes with an upgrade."""
    if (found := shutil.which(name)) is None:
        return None
    about = os.stat(found)
    return os.path.realpath(found), about.st_size, about.st_mtime_ns
