"""Decides what the commands of one workspace see: the workspace, and read-only the system and the user's toolchains.

The home folder, the checkout, the temporary folders and /run are replaced. Whatever a command needs from them is added
back, so that a secret in a place that nobody has thought of stays hidden.
"""

import os
import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from cluster.agents.interfaces import NO_GRANT, SandboxGrant, SandboxMode
from cluster.agents.workspace import redaction
from cluster.agents.workspace.folders import read_file_start
from cluster.agents.workspace.location import IN_CHECKOUT_WORKSPACES_FOLDER, TEMPORARY_FOLDERS, list_workspace_roots
from cluster.agents.workspace.private import find_hooks_folder
from cluster.agents.workspace.records import WorkspaceRecord, WorkspaceRecordStore
from cluster.agents.workspace.sandbox import credentials, toolchains
from cluster.agents.workspace.sandbox.advice import suggest_exception
from cluster.agents.workspace.sandbox.agent_state import get_state_copy_path, mount_agent_state
from cluster.agents.workspace.sandbox.bubblewrap import UNPRIVILEGED_USER_ID, build_bubblewrap_prefix
from cluster.agents.workspace.sandbox.exceptions import SandboxExceptions
from cluster.agents.workspace.sandbox.mounts import MountAccess, MountTable, is_below_any, resolve_existing_paths
from cluster.agents.workspace.sandbox.variables import TEMPORARY_FOLDER_VARIABLES, select_variables
from cluster.agents.workspace.source import SourceRepository
from cluster.git.credentials import FORGE_CREDENTIALS
from cluster.local_cluster.home import RepositoryHome, get_user_config_folder
from cluster.runtime.paths import exists
from cluster.runtime.user import get_user_home_folder, get_user_name
from swoosh.hashing import compute_hex_digest

_SUBMODULE_CONFIG_GLOBS = ("modules/*/config", "modules/*/*/config", "modules/*/*/*/config")
_GIT_SETTINGS_WITH_FILES = ("core.excludesfile", "core.attributesfile", "commit.template", "http.sslcainfo")
_USER_FOLDER_VARIABLES = ("XDG_RUNTIME_DIR", "XDG_CONFIG_HOME", "XDG_DATA_HOME", "XDG_STATE_HOME", "XDG_CACHE_HOME")
_NO_SIGNING = "[commit]\n\tgpgsign = false\n[tag]\n\tgpgsign = false\n"


@dataclass(frozen=True)
class Sandbox:
    """Builds the sandbox around one workspace of the repository ``source``."""

    home: RepositoryHome
    source: SourceRepository
    record: WorkspaceRecord

    @property
    def _is_off(self) -> bool:
        return self.record.sandbox is SandboxMode.OFF

    @cached_property
    def _exceptions(self) -> SandboxExceptions:
        return SandboxExceptions.read(self.source)

    @cached_property
    def _user_folders(self) -> list[Path]:
        """Return the folders in which the user has files and sockets."""
        homes = _list_home_folders()
        named = toolchains.list_paths_in_variables((*_USER_FOLDER_VARIABLES, *TEMPORARY_FOLDER_VARIABLES))
        elsewhere = (each for each in resolve_existing_paths(*named) if not is_below_any(each, homes))
        return [Path("/run"), Path("/var/run"), *TEMPORARY_FOLDERS, *homes, *elsewhere]

    @cached_property
    def _toolchain_paths(self) -> list[Path]:
        emptied = [*self._user_folders, *self.source.list_checkouts()]
        return list(set(toolchains.list_toolchain_paths(_list_home_folders(), self.source.top, emptied)))

    @cached_property
    def _git_variable_arguments(self) -> list[str]:
        """Return the arguments with which `env` takes the secrets out of the environment."""
        selected = self.select_variables(os.environ)
        removed = [word for name in os.environ if name not in selected for word in ("-u", name)]
        return removed + [f"{name}={value}" for name, value in selected.items() if value != os.environ[name]]

    def select_variables(self, variables: Mapping[str, str], grant: SandboxGrant = NO_GRANT) -> dict[str, str]:
        """Return those of the user's ``variables`` that a command gets."""
        return dict(variables) if self._is_off else select_variables(variables, self._exceptions, grant.variables)

    def wrap_command(self, words: Sequence[str], caches: Path, grant: SandboxGrant) -> tuple[str, ...]:
        """Return the command line that runs ``words`` in the sandbox. Its environment needs ``select_variables``."""
        if self._is_off:
            return tuple(words)
        table = self._build_table(grant, [Path(each) for each in words[:1] if os.path.isabs(each)])
        table.add(caches, MountAccess.WRITE)
        if "=" in words[0]:  # env would take the program for a variable
            words = ("sh", "-c", 'exec "$@"', "sh", *words)
        return (*build_bubblewrap_prefix(self._prepare_options(table)), *words)

    def build_git_wrapper(self) -> tuple[str, ...]:
        """Return the prefix for a git command, which may run hooks and filters. It also takes secret variables away."""
        if self._is_off:
            return ()
        options = self._prepare_options(self._build_table(NO_GRANT))
        return build_bubblewrap_prefix(options, self._git_variable_arguments)

    def build_download_wrapper(self) -> tuple[str, ...]:
        """Return the prefix for the git commands that fill a new workspace, which need the user's credentials."""
        if self._is_off:
            return ()
        table = MountTable(MountAccess.WRITE)
        for path in (*self.source.list_checkouts(), self.source.git_folder, self.source.lfs_folder):
            table.add(path, MountAccess.READ)
        table.hide(credentials.list_private_key_paths(self.home))
        self._add_workspace(table)
        return build_bubblewrap_prefix(self._prepare_options(table))

    def locate_login_copies(self, grant: SandboxGrant) -> dict[Path, Path]:
        """Return where an agent in this sandbox finds each of the user's login files."""
        return {
            state.path / name: get_state_copy_path(self.record.private, state) / name
            for state in (() if self._is_off else grant.state)
            for name in state.logins
        }

    def adapt_private_git_settings(self) -> None:
        """Remove the logins from the workspace's own git settings, and turn signing off, since it has no keys.

        Call this after the downloads, and before any command has run in the workspace.
        """
        if self._is_off:
            return
        git_folder = self.record.folder / ".git"
        files = [each for pattern in ("config", *_SUBMODULE_CONFIG_GLOBS) for each in git_folder.glob(pattern)]
        files += [self.record.folder / name / ".git" / "config" for name in self._list_submodules()]
        for file in files:
            if os.path.isfile(file) and os.path.realpath(file) == str(file):
                file.write_bytes(os.fsencode(self._redact_git_settings(os.fsdecode(file.read_bytes())) + _NO_SIGNING))

    def explain_failure(self, output: str, given: Collection[str]) -> str:
        """Return a line to append to a failure, if its ``output`` points to something that the user can allow.

        ``given`` are the variables that the workspace sets itself.
        """
        if self._is_off:
            return ""
        withheld = os.environ.keys() - self.select_variables(os.environ).keys() - {*TEMPORARY_FOLDER_VARIABLES, *given}
        fixed = [*self._list_secret_paths(), *self._list_git_paths(), *self._list_workspace_roots()]
        advice = suggest_exception(output, self._exceptions, self._build_table(NO_GRANT), withheld, fixed)
        return f"\n{advice}" if advice else ""

    def _build_table(self, grant: SandboxGrant, programs: Sequence[Path] = ()) -> MountTable:
        table = MountTable(MountAccess.READ)
        homes = _list_home_folders()
        self._replace_user_folders(table)
        for state in grant.state:
            mount_agent_state(table, self.record.private, state)
        table.show([*self._toolchain_paths, *toolchains.list_program_paths([*programs, *grant.readable], homes)])
        table.hide(path for path in credentials.list_named_credentials() if path not in self._user_folders)
        secrets = self._list_secret_paths()
        self._add_exceptions(table, grant, secrets)
        self._add_settings(table, homes)
        table.hide(secrets)
        self._add_workspace(table)
        return table

    def _replace_user_folders(self, table: MountTable) -> None:
        for checkout in self.source.list_checkouts():
            table.add(checkout, MountAccess.ABSENT)
        for folder in self._user_folders:
            table.add(folder, MountAccess.EMPTY)
        own_home = self.record.private / "home"  # it lasts from the setup to the check
        own_home.mkdir(parents=True, exist_ok=True)
        table.add(get_user_home_folder(), MountAccess.EMPTY, own_home)

    def _add_exceptions(self, table: MountTable, grant: SandboxGrant, secrets: Sequence[Path]) -> None:
        allowed = self._exceptions
        readable = [*grant.readable, *allowed.readable]
        readable += credentials.list_docker_paths() if allowed.allows_docker else ()
        readable += credentials.list_dependency_logins() if allowed.allows_private_dependencies else ()
        for path in readable:
            if not is_below_any(Path(os.path.realpath(path)), secrets):
                table.add(path, MountAccess.READ)
        fixed = [*secrets, *self._list_git_paths()]
        for path in (*grant.writable, *allowed.writable):
            real = Path(os.path.realpath(path))
            if not is_below_any(real, fixed):
                table.add(path, MountAccess.READ if real in self.source.list_checkouts() else MountAccess.WRITE)

    def _add_settings(self, table: MountTable, homes: Sequence[Path]) -> None:
        """Show the user's repository, and the settings of git and package managers without their credentials."""
        source = self.source
        config = get_user_config_folder().parent
        for path in self._list_git_paths():
            table.add(path, MountAccess.READ)
        named = (value for key in _GIT_SETTINGS_WITH_FILES for value in source.get_setting_values(key) if value)
        table.show([config / "git/ignore", config / "git/attributes", *map(source.resolve_setting_path, named)])
        files = [each.file for each in source.settings if each.file]
        files += [file for pattern in _SUBMODULE_CONFIG_GLOBS for file in source.git_folder.glob(pattern)]
        for file in dict.fromkeys(files):
            self._add_redacted_file(table, file, self._redact_git_settings)
        is_private = self._exceptions.allows_private_dependencies
        redact = FORGE_CREDENTIALS.remove_tokens if is_private else redaction.redact_package_settings
        for file in toolchains.list_package_settings(homes, config):
            self._add_redacted_file(table, file, redact)

    def _redact_git_settings(self, text: str) -> str:
        if self._exceptions.allows_private_dependencies:
            return redaction.redact_forge_logins(text)
        return redaction.redact_git_settings(text)

    def _add_redacted_file(self, table: MountTable, file: Path, redact: Callable[[str], str]) -> None:
        if os.path.isfile(file):
            text = os.fsdecode(read_file_start(file))
            name = f"settings-{compute_hex_digest('folder', os.fsencode(file))[:16]}"
            redacted = redact(text)
            table.add(file, MountAccess.READ, None if redacted == text else self._write_mount_file(name, redacted))

    def _add_workspace(self, table: MountTable) -> None:
        for root in self._list_workspace_roots():
            if root in self.record.folder.parents or table.is_visible(root):
                table.add(root, MountAccess.EMPTY)
        table.add(self.record.folder, MountAccess.WRITE)
        table.add(self.record.scratch, MountAccess.WRITE)

    def _prepare_options(self, table: MountTable) -> list[str]:
        options = table.prepare_options(self._write_mount_file("empty", ""))
        if os.geteuid() == 0:
            options += ["--ro-bind", str(self._write_passwd_file()), "/etc/passwd"]
        return options

    def _list_secret_paths(self) -> list[Path]:
        """Return the paths that no setting shows."""
        return resolve_existing_paths(*credentials.list_private_key_paths(self.home), *FORGE_CREDENTIALS.files)

    def _list_git_paths(self) -> list[Path]:
        """Return the folders from which the workspace borrows objects and hooks. No setting makes them writable."""
        source = self.source
        return resolve_existing_paths(
            *(source.git_folder, source.lfs_folder, find_hooks_folder(source)),
            *_list_alternates(source.git_folder / "objects"),
            *(source.top / name / ".git" / "objects" for name in self._list_submodules()),
        )

    def _list_submodules(self) -> list[str]:
        listed = os.fsdecode(read_file_start(self.source.top / ".gitmodules"))
        return [name for name in re.findall(r"(?m)^\s*path\s*=\s*(\w.*)$", listed) if ".." not in name]

    def _list_workspace_roots(self) -> list[Path]:
        """Return the folders that may contain workspaces."""
        records: list[WorkspaceRecord] = [self.record, *WorkspaceRecordStore(self.home)]
        roots = {
            *list_workspace_roots(),
            *(each.folder.parent.parent for each in records),
            *(checkout / IN_CHECKOUT_WORKSPACES_FOLDER for checkout in self.source.list_checkouts()),
        }
        return sorted(resolve_existing_paths(*roots))

    def _write_passwd_file(self) -> Path:
        """Write a passwd file in which root has the user id that root gets inside the sandbox, and return the file's
        path.

        SSH and Node.js fail if the current user id has no passwd entry.
        """
        entry = f"root:x:{UNPRIVILEGED_USER_ID}:{UNPRIVILEGED_USER_ID}:root:{Path('~root').expanduser()}:/bin/sh\n"
        return self._write_mount_file("passwd", entry + Path("/etc/passwd").read_text())

    def _write_mount_file(self, name: str, text: str) -> Path:
        """Write ``text`` to a file that will be mounted into the sandbox, and return the file's path.

        The file is overwritten in place, because a file cannot be mounted while it is being replaced.
        """
        path = WorkspaceRecordStore(self.home).folder / name
        if not exists(path) or path.read_bytes() != os.fsencode(text):
            path.write_bytes(os.fsencode(text))
        return path


def _list_home_folders() -> list[Path]:
    """Return the folder in ``HOME``, and the account's home folder, which SSH uses even if it is another one."""
    homes = resolve_existing_paths(get_user_home_folder(), Path(os.path.expanduser(f"~{get_user_name()}")))
    return [home for home in dict.fromkeys(homes) if home not in (Path("/"), Path("/usr/sbin"), Path("/usr/bin"))]


def _list_alternates(objects: Path, depth: int = 5) -> Iterator[Path]:
    """Yield the folders from which a repository borrows objects, as after `git clone --shared`."""
    for line in os.fsdecode(read_file_start(objects / "info" / "alternates")).splitlines() if depth else ():
        if line and not line.startswith("#"):
            yield objects / line
            yield from _list_alternates(objects / line, depth - 1)
