"""Runs commands inside bubblewrap, so that they cannot change the user's checkout or git settings, or read keys that
are not their own.

A sandbox is a list of mounts over the machine's own file system. It shares the network, and is no defence against a
program that asks a service outside, such as Docker or systemd, to act for it. See docs/agents.md#the-sandbox.
"""

import os
import shutil
import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum, auto
from pathlib import Path

from cluster.agents.interfaces import SandboxMode
from cluster.agents.policy.attempts.permissions import ALLOW_COMMANDS_FLAG
from cluster.agents.workspace import hidden_tokens
from cluster.agents.workspace.location import IN_CHECKOUT_WORKSPACES_FOLDER, TEMPORARY_FOLDERS, list_workspace_roots
from cluster.agents.workspace.private import find_hooks_folder
from cluster.agents.workspace.python_path import PYTHON_STARTUP_FOLDER
from cluster.agents.workspace.records import WorkspaceRecord, WorkspaceRecordStore
from cluster.agents.workspace.source import SourceRepository
from cluster.common.text import sanitize_last_lines
from cluster.git.credentials import FORGE_CREDENTIALS
from cluster.git.errors import RepositoryError
from cluster.local_cluster.home import (
    OUTSIDE_KEYS_FOLDER,
    ClusterMembershipFile,
    RepositoryHome,
    get_user_config_folder,
    list_known_repository_folders,
)
from cluster.runtime import system
from cluster.runtime.children import ChildProcess, ProcessGroupMode, StdioTarget
from cluster.runtime.paths import exists, is_dir, is_file
from cluster.runtime.user import get_user_home_folder
from swoosh.hashing import compute_hex_digest

GIT_CREDENTIAL_VARIABLES = ("SSH_AUTH_SOCK", "SSH_ASKPASS", "GIT_ASKPASS")
"""Lists the environment variables that give access to a forge, besides those with its tokens.

A strict sandbox removes them from a command's environment.
"""
_CREDENTIAL_PATHS_IN_HOME = (".ssh", ".git-credentials", ".netrc", ".git-credential-cache", ".cache/git/credential")
_CREDENTIAL_SOCKET_VARIABLES = ("XDG_RUNTIME_DIR", "SSH_AUTH_SOCK")
_SUBMODULE_CONFIG_GLOBS = ("modules/*/config", "modules/*/*/config", "modules/*/*/*/config")
_BROWSER_PROFILES_IN_HOME = (".mozilla", ".librewolf", ".zen", ".local/share/epiphany", ".local/share/qutebrowser")
_BROWSER_PROFILES_IN_CONFIG = (
    *("chromium", "google-chrome", "google-chrome-beta", "google-chrome-unstable", "microsoft-edge"),
    *("BraveSoftware", "vivaldi", "opera", "mozilla"),
)
_PACKAGED_BROWSER_PROFILES = (
    *(f"snap/{name}" for name in ("firefox", "chromium", "brave", "opera", "vivaldi")),
    *(f".var/app/{name}" for name in ("org.mozilla.firefox", "org.chromium.Chromium", "com.google.Chrome")),
    *(f".var/app/{name}" for name in ("com.brave.Browser", "com.microsoft.Edge")),
)
_CLUSTER_SECRET_NAMES = ("keys", "ca.key", "offline.key")
_SECRET_FOLDER_MARKERS = ("*/swoosh.toml", "*/age.key", "helper/helper.pem", "backup/backup.pem", "previous/swoosh-*")
"""A folder of a cluster's directory is hidden if it has one of these.

Nothing short-lived, such as a PID file, may be hidden: if it is gone by then, bubblewrap creates it again, read-only.
"""
_SIGNALS_IGNORED_BY_WRAPPER = "TERM,INT"
_UNPRIVILEGED_USER_ID = "1000"
_NO_SANDBOX_WARNING = "Agents and checks can then change your checkout and your git settings, and read your keys."


class MountAccess(Enum):
    """Says what a sandboxed command can do with a path and everything below it.

    If several kinds of access apply to the same path, the kind that is defined last in this class wins.
    """

    PRIVATE = auto()
    """The sandboxed command gets its own empty folder at the path."""
    WRITE = auto()
    READ = auto()
    HIDDEN = auto()


def get_default_sandbox_mode(*, has_adapter: bool, allows_commands: bool) -> SandboxMode:
    """Return the sandbox mode to use if the user has not given ``--sandbox``.

    ``has_adapter`` is True for a known coding agent, and False for a plain command.
    """
    if allows_commands:
        return SandboxMode.STRICT
    return SandboxMode.PROTECT if has_adapter else SandboxMode.OFF


async def choose_sandbox_mode(
    wanted: SandboxMode | None, default: SandboxMode, say: Callable[[str], None]
) -> SandboxMode:
    """Return the sandbox mode ``wanted``, or ``default`` if ``wanted`` is None.

    If the default mode is used but this machine cannot run a sandbox, warn through ``say``, and return OFF.

    Raises:
        RepositoryError: The machine cannot run a sandbox, and one was explicitly wanted or the default is STRICT.
    """
    mode = wanted or default
    if mode is SandboxMode.OFF or (why := await _explain_why_bubblewrap_fails()) is None:
        return mode
    if wanted:
        raise RepositoryError(f"--sandbox {wanted} is not possible: {why}, or use --sandbox off")
    if mode is SandboxMode.STRICT:
        raise RepositoryError(f"{ALLOW_COMMANDS_FLAG} needs a sandbox: {why}. To do without one, add --sandbox off")
    say(f"There is no sandbox: {why}. {_NO_SANDBOX_WARNING} --sandbox off silences this warning.")
    return SandboxMode.OFF


async def _explain_why_bubblewrap_fails() -> str | None:
    if not system.IS_LINUX:
        return "it needs Linux; run SWOOSH in a container or a virtual machine"
    if shutil.which("bwrap") is None:
        return "bubblewrap is not installed; install it, for example with `sudo apt install bubblewrap`"
    trial = await ChildProcess(
        wrap_command_for_sandbox_test(["true"]), stderr=StdioTarget.PIPE, group=ProcessGroupMode.INHERITED
    ).run()
    if trial.returncode == 0:
        return None
    why = sanitize_last_lines(trial.stderr.decode(errors="replace"), 1)
    return f"bubblewrap does not work here ({why}); allow it to create user namespaces"


def wrap_command_for_sandbox_test(words: Sequence[str]) -> tuple[str, ...]:
    """Wrap a command in a sandbox's namespaces, but without its mounts, to test whether it can run in a sandbox."""
    return (*_build_bubblewrap_prefix(["--dev-bind", "/", "/", "--proc", "/proc"]), *words)


def _build_bubblewrap_prefix(options: Sequence[str]) -> tuple[str, ...]:
    """Return the arguments that go before a command to run it in bubblewrap.

    Bubblewrap is made to ignore SIGTERM and SIGINT, while the command still receives them. Otherwise a signal to the
    process group would end bubblewrap, which would kill the command at once. The root user is mapped to an ordinary
    user, because Codex could not otherwise start its own bubblewrap.
    """
    user = (
        ("--unshare-user", "--uid", _UNPRIVILEGED_USER_ID, "--gid", _UNPRIVILEGED_USER_ID) if os.geteuid() == 0 else ()
    )
    isolation = ("--unshare-pid", "--die-with-parent", "--cap-drop", "ALL", *user)
    env = _resolve_program_path("env")
    bwrap = _resolve_program_path("bwrap")
    before = (env, f"--ignore-signal={_SIGNALS_IGNORED_BY_WRAPPER}")
    after = (env, f"--default-signal={_SIGNALS_IGNORED_BY_WRAPPER}", "--")
    return (*before, bwrap, *isolation, *options, "--", *after)


def _resolve_program_path(program: str) -> str:
    """Return the absolute path of ``program``, according to SWOOSH's own PATH.

    A bare name would be unsafe, since the PATH of a sandboxed command may begin with a folder that agents can write,
    such as .venv/bin.
    """
    return os.path.abspath(shutil.which(program) or f"/usr/bin/{program}")


@dataclass(frozen=True, slots=True)
class Sandbox:
    """Builds the sandbox around one workspace of the repository ``source``.

    If ``downloads`` is set, the sandbox is for SWOOSH's own git commands in a new workspace, which may need the user's
    credentials to download files.
    """

    mode: SandboxMode
    home: RepositoryHome
    source: SourceRepository
    record: WorkspaceRecord
    downloads: bool = False
    caches: tuple[Path, ...] = ()
    """Lists the folders beside the workspaces that package managers write to."""

    @property
    def removed_variables(self) -> tuple[str, ...]:
        """Return the environment variables that a sandboxed command does not get."""
        if self.mode is not SandboxMode.STRICT:
            return ()
        from cluster.agents.forges.registry import TOKEN_VARIABLES

        return (*TOKEN_VARIABLES, *GIT_CREDENTIAL_VARIABLES, "TMPDIR", "TMP", "TEMP")

    def wrap_command(
        self, words: Sequence[str] = (), writable: Sequence[Path] = (), hidden: Sequence[Path] = ()
    ) -> tuple[str, ...]:
        """Return the command line that runs ``words`` in the sandbox.

        Without ``words``, return only the prefix for a command.
        """
        if self.mode is SandboxMode.OFF:
            return tuple(words)
        is_strict = self.mode is SandboxMode.STRICT
        options = ["--ro-bind", "/", "/", "--dev", "/dev"] if is_strict else ["--dev-bind", "/", "/"]
        options += ["--proc", "/proc"]
        for path, access in self._list_mounts(words[:1], writable, hidden):
            options += self._build_mount_options(path, access)
        for file, copy in self._write_sanitized_git_settings():
            options += ["--ro-bind", str(copy), str(file)]
        if os.geteuid() == 0:
            options += ["--ro-bind", str(self._write_passwd_file()), "/etc/passwd"]
        options += [word for name in self.removed_variables for word in ("--unsetenv", name)]
        if words and "=" in words[0]:  # env would take the program for a variable
            words = ("sh", "-c", 'exec "$@"', "sh", *words)
        return (*_build_bubblewrap_prefix(options), *words)

    def _list_mounts(
        self, programs: Sequence[str], writable: Sequence[Path], also_hidden: Sequence[Path]
    ) -> list[tuple[Path, MountAccess]]:
        """Return the existing paths to mount in the sandbox, each with its kind of access.

        Parent folders come before the paths inside them, since a mount covers all earlier mounts below it.
        """
        source = self.source
        is_strict = self.mode is SandboxMode.STRICT
        credentials: Iterable[Path]
        if is_strict:
            credentials = _list_credential_paths()
        elif self.downloads:
            credentials = ()
        else:
            credentials = _list_forge_token_paths()
        hidden = _resolve_existing_paths(
            *self._list_private_key_paths(),
            *_list_browser_profiles(),
            *self._list_workspace_folders(),
            *credentials,
            *also_hidden,
        )
        settings = _resolve_existing_paths(
            source.git_folder, source.lfs_folder, find_hooks_folder(source), *self._ensure_git_settings_files()
        )
        named = _resolve_existing_paths(
            *writable, *map(source.resolve_setting_path, source.get_setting_values("swoosh.writable"))
        )
        paths = {
            MountAccess.PRIVATE: _resolve_existing_paths(*TEMPORARY_FOLDERS) if is_strict else [],
            MountAccess.WRITE: [self.record.folder, self.record.scratch, *self.caches]
            + [path for path in named if not _is_below_any(path, [*hidden, *settings])],
            MountAccess.READ: [*settings, *_resolve_existing_paths(*source.list_checkouts())],
            MountAccess.HIDDEN: hidden,
        }
        found = {path: access for access, each in paths.items() for path in each}
        for path in _list_needed_temporary_paths(programs) if is_strict else ():
            if not _is_below_any(path, [each for each, access in found.items() if access is not MountAccess.PRIVATE]):
                found.setdefault(path, MountAccess.READ)
        return sorted(found.items(), key=lambda mount: len(mount[0].parts))

    def _build_mount_options(self, path: Path, access: MountAccess) -> tuple[str, ...]:
        if access is MountAccess.WRITE:
            return "--bind-try", str(path), str(path)
        if access is MountAccess.READ:
            return "--ro-bind-try", str(path), str(path)
        return (
            ("--tmpfs", str(path))
            if is_dir(path)
            else ("--ro-bind", str(self._write_mount_file("empty", "")), str(path))
        )

    def _write_sanitized_git_settings(self) -> Iterator[tuple[Path, Path]]:
        """Write a copy without credentials of each git settings file that has credentials, and yield the original's
        path and the copy's path. Yield nothing unless a forge is in use.
        """
        if self.downloads or not FORGE_CREDENTIALS.is_guarding:
            return
        files = [each.file for each in self.source.settings if each.file]
        files += [file for pattern in _SUBMODULE_CONFIG_GLOBS for file in self.source.git_folder.glob(pattern)]
        for file in _resolve_existing_paths(*dict.fromkeys(files)):
            if (text := hidden_tokens.read_settings_without_credentials(file)) is not None:
                yield (
                    file,
                    self._write_mount_file(f"settings-{compute_hex_digest('folder', os.fsencode(file))[:16]}", text),
                )

    def _list_private_key_paths(self) -> Iterator[Path]:
        """Yield every known file and folder that holds SWOOSH's private keys, so that the sandbox can hide them."""
        folders = [self.home.folder, *list_known_repository_folders()]
        yield from (*folders, get_user_config_folder())
        for file in (
            *get_user_config_folder().glob("*.toml"),
            *(folder / self.home.cluster_file.name for folder in folders),
        ):
            with suppress(OSError, ValueError):
                if (key := ClusterMembershipFile.read(file).key) and not _is_below_any(
                    Path(key), [*folders, get_user_config_folder()]
                ):
                    yield from _list_secret_paths_for_key_file(Path(key))
        for folder in folders:
            for link in _resolve_existing_paths(*folder.glob(f"{OUTSIDE_KEYS_FOLDER}/*")):
                yield from _list_secret_paths_for_key_file(link)

    def _list_workspace_folders(self) -> Iterator[Path]:
        """Yield the folders that may contain workspaces."""
        yield from list_workspace_roots()
        records: list[WorkspaceRecord] = [self.record, *WorkspaceRecordStore(self.home)]
        yield from (each.folder.parent.parent for each in records)
        yield from (checkout / IN_CHECKOUT_WORKSPACES_FOLDER for checkout in self.source.list_checkouts())

    def _ensure_git_settings_files(self) -> Iterator[Path]:
        """Yield the files from which git reads its settings, so that the sandbox can make them read-only.

        Create missing files, since only existing files can be made read-only. Do not create ``~/.gitconfig`` if
        ``~/.config/git/config`` exists, because `git config --global` would then stop using the existing file.
        """
        folder = get_user_config_folder().with_name("git")
        file = get_user_home_folder() / ".gitconfig"
        named = [Path(each) for each in [os.environ.get("GIT_CONFIG_GLOBAL")] if each]
        with suppress(OSError):
            folder.mkdir(parents=True, exist_ok=True)
        for missing in named or ([] if exists(folder / "config") else [file]):
            with suppress(OSError):
                missing.touch(exist_ok=False)
        files = (*named, file, folder / "config", *(each.file for each in self.source.settings if each.file))
        yield from (folder, *(each for each in dict.fromkeys(files) if is_file(each)))

    def _write_passwd_file(self) -> Path:
        """Write a passwd file in which root has the user id that root gets inside the sandbox, and return the file's
        path.

        SSH and Node.js fail if the current user id has no passwd entry.
        """
        entry = f"root:x:{_UNPRIVILEGED_USER_ID}:{_UNPRIVILEGED_USER_ID}:root:{Path('~root').expanduser()}:/bin/sh\n"
        return self._write_mount_file("passwd", entry + Path("/etc/passwd").read_text())

    def _write_mount_file(self, name: str, text: str) -> Path:
        """Write ``text`` to a file that will be mounted into the sandbox, and return the file's path.

        The file is overwritten in place, because a file cannot be mounted while it is being replaced.
        """
        path = WorkspaceRecordStore(self.home).folder / name
        if not exists(path) or path.read_bytes() != os.fsencode(text):
            path.write_bytes(os.fsencode(text))
        return path


def _list_secret_paths_for_key_file(path: Path) -> Iterator[Path]:
    """Yield the paths to hide for the key file ``path``: the file itself, and all secrets of the cluster directory that
    contains it. ``path`` may also be a cluster directory.

    The directory itself is not yielded, since the user may keep other files in it.
    """
    directory = path
    if not is_dir(path):
        yield path
        directory = path.parent.parent
    if is_dir(path) or exists(directory / "genesis.json") or exists(directory / "config" / "genesis.json"):
        yield from (directory / name for name in _CLUSTER_SECRET_NAMES)
        yield from (each.parent for pattern in _SECRET_FOLDER_MARKERS for each in directory.glob(pattern))


def _list_browser_profiles() -> Iterator[Path]:
    """Yield the profile folders of common browsers.

    The sandbox hides them, because the site data in them includes the access token of SWOOSH's web page.
    """
    yield from (get_user_home_folder() / name for name in (*_BROWSER_PROFILES_IN_HOME, *_PACKAGED_BROWSER_PROFILES))
    yield from (get_user_config_folder().parent / name for name in _BROWSER_PROFILES_IN_CONFIG)


def _list_credential_paths() -> Iterator[Path]:
    """Yield the paths where SSH, git and the forges' tools keep credentials, and the sockets of the user's key
    rings.
    """
    yield from (
        *FORGE_CREDENTIALS.files,
        *_list_forge_login_paths(),
        *_list_git_login_paths(),
        *_read_paths_from_variables(_CREDENTIAL_SOCKET_VARIABLES),
    )


def _list_forge_token_paths() -> Iterator[Path]:
    """Yield the paths that may contain the token of a forge that is in use, so that the sandbox can hide them.

    Leave out git's credential files that contain no such token, since builds may need the logins in those files.
    """
    yield from FORGE_CREDENTIALS.files
    if FORGE_CREDENTIALS.is_guarding:
        yield from (
            *_list_forge_login_paths(),
            *filter(hidden_tokens.file_contains_forge_token, _list_git_login_paths()),
        )


def _list_forge_login_paths() -> Iterator[Path]:
    from cluster.agents.forges.registry import FORGES

    for forge in FORGES.values():
        yield from (get_user_config_folder().parent / name for name in forge.login_folders)
        yield from _read_paths_from_variables(forge.login_variables)


def _list_git_login_paths() -> list[Path]:
    return [
        *(get_user_home_folder() / name for name in _CREDENTIAL_PATHS_IN_HOME),
        get_user_config_folder().parent / "git" / "credentials",
    ]


def _read_paths_from_variables(variables: Sequence[str]) -> list[Path]:
    return [Path(os.environ[name]) for name in variables if os.environ.get(name)]


def _list_needed_temporary_paths(programs: Sequence[str]) -> list[Path]:
    """Return the paths that a command needs and that lie in a temporary folder, which a strict sandbox would
    replace with an empty folder. Candidates are ``programs``, the folders on the PATH, the home folder and Python's
    folders.
    """
    places = (
        *map(Path, (*programs, *os.get_exec_path())),
        get_user_home_folder(),
        Path(sys.prefix),
        PYTHON_STARTUP_FOLDER,
    )
    found = _resolve_existing_paths(*(each for each in places if each.is_absolute()))
    return [path for path in found if _is_below_any(path.parent, TEMPORARY_FOLDERS)]


def _resolve_existing_paths(*paths: Path) -> list[Path]:
    """Return the real path of each of ``paths`` that exists.

    Leave out /dev/null, which is a common value of git settings.
    """
    real = (Path(os.path.realpath(path)) for path in paths)
    return [path for path in real if os.path.exists(path) and not path.is_relative_to("/dev/null")]


def _is_below_any(path: Path, folders: Sequence[Path]) -> bool:
    return any(path.is_relative_to(folder) for folder in folders)
