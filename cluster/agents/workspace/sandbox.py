"""Runs commands inside bubblewrap, so that they cannot change the user's things or read other keys.

A sandbox is a list of mounts over the machine's own file system. It shares the network, and is no defence against a
program that asks a service outside, such as Docker or systemd, to act for it. See docs/reference/sandbox.md.
"""

from __future__ import annotations

import os
import shutil
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum, auto
from pathlib import Path

from cluster.agents.credentials import CREDENTIALS
from cluster.agents.forges.registry import FORGES, TOKEN_VARIABLES
from cluster.agents.home import OUTSIDE_KEYS, Home, Membership, config_folder, list_registered_folders
from cluster.agents.interfaces import RepositoryError, SandboxMode
from cluster.agents.policy.attempts.permissions import ALLOW_COMMANDS
from cluster.agents.policy.text import tail
from cluster.agents.workspace import hidden_tokens
from cluster.agents.workspace.location import IN_CHECKOUT, TEMPORARY, roots
from cluster.agents.workspace.private import hooks_folder
from cluster.agents.workspace.python_path import STARTUP
from cluster.agents.workspace.records import Record, Records
from cluster.agents.workspace.source import Source
from cluster.runtime import system
from cluster.runtime.children import ChildProcess, ProcessGroup, Stream
from swoosh.hashing import digest_hex

FORGE_VARIABLES = (*TOKEN_VARIABLES, "SSH_AUTH_SOCK", "SSH_ASKPASS", "GIT_ASKPASS")
"""What a strict sandbox removes from the environment."""
_CREDENTIALS_IN_HOME = (".ssh", ".git-credentials", ".netrc", ".git-credential-cache", ".cache/git/credential")
_CREDENTIAL_VARIABLES = ("XDG_RUNTIME_DIR", "SSH_AUTH_SOCK")
_SUBMODULE_SETTINGS = ("modules/*/config", "modules/*/*/config", "modules/*/*/*/config")
_BROWSERS_IN_HOME = (".mozilla", ".librewolf", ".zen", ".local/share/epiphany", ".local/share/qutebrowser")
_BROWSERS_IN_CONFIG = (
    *("chromium", "google-chrome", "google-chrome-beta", "google-chrome-unstable", "microsoft-edge"),
    *("BraveSoftware", "vivaldi", "opera", "mozilla"),
)
_PACKAGED_BROWSERS = (
    *(f"snap/{name}" for name in ("firefox", "chromium", "brave", "opera", "vivaldi")),
    *(f".var/app/{name}" for name in ("org.mozilla.firefox", "org.chromium.Chromium", "com.google.Chrome")),
    *(f".var/app/{name}" for name in ("com.brave.Browser", "com.microsoft.Edge")),
)
_CLUSTER_SECRETS = ("keys", "ca.key", "offline.key", "node-[0-9]*")
_SIGNALS = "TERM,INT"
_ORDINARY_ID = "1000"
_UNPROTECTED = "Agents and checks can then change your checkout and your git settings, and read your keys."


class Access(Enum):
    """What a command can do with a path and all below it. If one path has several, the last of this list counts."""

    PRIVATE = auto()
    """It has an empty one of its own."""
    WRITE = auto()
    READ = auto()
    HIDDEN = auto()


def default_mode(*, has_adapter: bool, allows_commands: bool) -> SandboxMode:
    """The mode without ``--sandbox``. A plain command has no adapter."""
    if allows_commands:
        return SandboxMode.STRICT
    return SandboxMode.PROTECT if has_adapter else SandboxMode.OFF


async def choose(wanted: SandboxMode | None, default: SandboxMode, say: Callable[[str], None]) -> SandboxMode:
    """The mode to use: ``wanted``, or else the default. If the default cannot be had, ``say`` is told, and it is OFF.

    Raises:
        RepositoryError: the wanted mode cannot be had, or the default is STRICT and cannot be had.
    """
    mode = wanted or default
    if mode is SandboxMode.OFF or (why := await _why_unavailable()) is None:
        return mode
    if wanted:
        raise RepositoryError(f"--sandbox {wanted} is not possible: {why}, or use --sandbox off")
    if mode is SandboxMode.STRICT:
        raise RepositoryError(f"{ALLOW_COMMANDS} needs a sandbox: {why}. To do without one, add --sandbox off")
    say(f"There is no sandbox: {why}. {_UNPROTECTED} --sandbox off silences this warning.")
    return SandboxMode.OFF


async def _why_unavailable() -> str | None:
    if not system.IS_LINUX:
        return "it needs Linux; run SWOOSH in a container or a virtual machine"
    if shutil.which("bwrap") is None:
        return "bubblewrap is not installed; install it, for example with `sudo apt install bubblewrap`"
    trial = await ChildProcess(isolated(["true"]), stderr=Stream.PIPE, group=ProcessGroup.INHERITED).run()
    if trial.returncode == 0:
        return None
    why = tail(trial.stderr.decode(errors="replace"), 1)
    return f"bubblewrap does not work here ({why}); allow it to create user namespaces"


def isolated(words: Sequence[str]) -> tuple[str, ...]:
    """A command in the namespaces of a sandbox, but without its mounts. It shows what can run in one."""
    return (*_wrapper(["--dev-bind", "/", "/", "--proc", "/proc"]), *words)


def _wrapper(options: Sequence[str]) -> tuple[str, ...]:
    """The words before a command.

    Bubblewrap would die of a SIGTERM to the process group, and take the command with it at once. So it ignores the
    signal, and the command gets it. Root becomes an ordinary user, or Codex could not start its own bubblewrap.
    """
    user = ("--unshare-user", "--uid", _ORDINARY_ID, "--gid", _ORDINARY_ID) if os.geteuid() == 0 else ()
    isolation = ("--unshare-pid", "--die-with-parent", "--cap-drop", "ALL", *user)
    env, bwrap = _installed("env"), _installed("bwrap")
    before, after = (env, f"--ignore-signal={_SIGNALS}"), (env, f"--default-signal={_SIGNALS}", "--")
    return (*before, bwrap, *isolation, *options, "--", *after)


def _installed(program: str) -> str:
    """The program's full path. The PATH of a command may begin with a folder that agents write, such as .venv/bin."""
    return os.path.abspath(shutil.which(program) or f"/usr/bin/{program}")


@dataclass(frozen=True, slots=True)
class Sandbox:
    """The sandbox around one workspace of the repository ``source``.

    One that ``downloads`` is for SWOOSH's own git commands in a new workspace, which may need the user's credentials.
    """

    mode: SandboxMode
    home: Home
    source: Source
    record: Record
    downloads: bool = False
    caches: tuple[Path, ...] = ()
    """The folders beside the workspaces that package managers write."""

    @property
    def removed_variables(self) -> tuple[str, ...]:
        """The environment variables that a command does not get."""
        return (*FORGE_VARIABLES, "TMPDIR", "TMP", "TEMP") if self.mode is SandboxMode.STRICT else ()

    def wrap(
        self, words: Sequence[str] = (), writable: Sequence[Path] = (), hidden: Sequence[Path] = ()
    ) -> tuple[str, ...]:
        """A command as it is started in the sandbox. Without ``words``, what has to stand before a command."""
        if self.mode is SandboxMode.OFF:
            return tuple(words)
        is_strict = self.mode is SandboxMode.STRICT
        options = ["--ro-bind", "/", "/", "--dev", "/dev"] if is_strict else ["--dev-bind", "/", "/"]
        options += ["--proc", "/proc"]
        for path, access in self._mounts(words[:1], writable, hidden):
            options += self._options(path, access)
        for file, copy in self._settings_without_credentials():
            options += ["--ro-bind", str(copy), str(file)]
        if os.geteuid() == 0:
            options += ["--ro-bind", str(self._passwd()), "/etc/passwd"]
        options += [word for name in self.removed_variables for word in ("--unsetenv", name)]
        if words and "=" in words[0]:  # env would take the program for a variable
            words = ("sh", "-c", 'exec "$@"', "sh", *words)
        return (*_wrapper(options), *words)

    def _mounts(
        self, programs: Sequence[str], writable: Sequence[Path], also_hidden: Sequence[Path]
    ) -> list[tuple[Path, Access]]:
        """The paths that exist, outer ones first, since a mount covers all earlier ones below it."""
        source, is_strict = self.source, self.mode is SandboxMode.STRICT
        credentials = _credentials() if is_strict else () if self.downloads else _forge_tokens()
        hidden = _existing(*self._keys(), *_browser_profiles(), *self._workspaces(), *credentials, *also_hidden)
        settings = _existing(source.git_folder, source.lfs_folder, hooks_folder(source), *self._git_settings())
        named = _existing(*writable, *map(source.path, source.values("swoosh.writable")))
        paths = {
            Access.PRIVATE: _existing(*TEMPORARY) if is_strict else [],
            Access.WRITE: [self.record.folder, self.record.scratch, *self.caches]
            + [path for path in named if not _is_below(path, [*hidden, *settings])],
            Access.READ: [*settings, *_existing(*source.checkouts())],
            Access.HIDDEN: hidden,
        }
        found = {path: access for access, each in paths.items() for path in each}
        for path in _needed_in_temporary(programs) if is_strict else ():
            if not _is_below(path, [each for each, access in found.items() if access is not Access.PRIVATE]):
                found.setdefault(path, Access.READ)
        return sorted(found.items(), key=lambda mount: len(mount[0].parts))

    def _options(self, path: Path, access: Access) -> tuple[str, ...]:
        if access is Access.WRITE:
            return "--bind-try", str(path), str(path)
        if access is Access.READ:
            return "--ro-bind-try", str(path), str(path)
        return ("--tmpfs", str(path)) if path.is_dir() else ("--ro-bind", str(self._file("empty", "")), str(path))

    def _settings_without_credentials(self) -> Iterator[tuple[Path, Path]]:
        """While a forge is in use, each file of git settings that has credentials, and a copy without them."""
        if self.downloads or not CREDENTIALS.is_guarding:
            return
        files = [each.file for each in self.source.settings if each.file]
        files += [file for pattern in _SUBMODULE_SETTINGS for file in self.source.git_folder.glob(pattern)]
        for file in _existing(*dict.fromkeys(files)):
            if (text := hidden_tokens.cleaned(file)) is not None:
                yield file, self._file(f"settings-{digest_hex('folder', os.fsencode(file))[:16]}", text)

    def _keys(self) -> Iterator[Path]:
        """Every place at which SWOOSH knows of keys."""
        folders = [self.home.folder, *list_registered_folders()]
        yield from (*folders, config_folder())
        for file in (*config_folder().glob("*.toml"), *(folder / self.home.cluster_file.name for folder in folders)):
            with suppress(OSError, ValueError):
                if (key := Membership.read(file).key) and not _is_below(Path(key), [*folders, config_folder()]):
                    yield from _keys_at(Path(key))
        for folder in folders:
            for link in _existing(*folder.glob(f"{OUTSIDE_KEYS}/*")):
                yield from _keys_at(link)

    def _workspaces(self) -> Iterator[Path]:
        """The folders that may have workspaces."""
        yield from roots()
        yield from (each.folder.parent.parent for each in (self.record, *Records(self.home)))
        yield from (checkout / IN_CHECKOUT for checkout in self.source.checkouts())

    def _git_settings(self) -> Iterator[Path]:
        """The files that git reads its settings from. Only what exists can be made read-only, so they are created.

        ``~/.gitconfig`` is not created beside ``~/.config/git/config``, because `git config --global` would then stop
        using the latter.
        """
        folder, file = config_folder().with_name("git"), Path.home() / ".gitconfig"
        named = [Path(each) for each in [os.environ.get("GIT_CONFIG_GLOBAL")] if each]
        with suppress(OSError):
            folder.mkdir(parents=True, exist_ok=True)
        for missing in named or ([] if (folder / "config").exists() else [file]):
            with suppress(OSError):
                missing.touch(exist_ok=False)
        files = (*named, file, folder / "config", *(each.file for each in self.source.settings if each.file))
        yield from (folder, *(each for each in dict.fromkeys(files) if each.is_file()))

    def _passwd(self) -> Path:
        """The list of users, in which root has the number that it has inside. SSH and Node.js fail without an entry."""
        entry = f"root:x:{_ORDINARY_ID}:{_ORDINARY_ID}:root:{Path('~root').expanduser()}:/bin/sh\n"
        return self._file("passwd", entry + Path("/etc/passwd").read_text())

    def _file(self, name: str, text: str) -> Path:
        """A file to mount. It is written in place, because a file that is replaced cannot be mounted meanwhile."""
        path = Records(self.home).folder / name
        if not path.exists() or path.read_bytes() != os.fsencode(text):
            path.write_bytes(os.fsencode(text))
        return path


def _keys_at(path: Path) -> Iterator[Path]:
    """A key file, and all secrets of the cluster directory that it is in. ``path`` may also be such a directory.

    The directory itself stays visible, since the user may keep other things in it.
    """
    directory = path
    if not path.is_dir():
        yield path
        directory = path.parent.parent
    if path.is_dir() or (directory / "genesis.json").exists():
        yield from (each for pattern in _CLUSTER_SECRETS for each in directory.glob(pattern))


def _browser_profiles() -> Iterator[Path]:
    """Where the usual browsers keep what pages have stored. The token of SWOOSH's page is among that."""
    yield from (Path.home() / name for name in (*_BROWSERS_IN_HOME, *_PACKAGED_BROWSERS))
    yield from (config_folder().parent / name for name in _BROWSERS_IN_CONFIG)


def _credentials() -> Iterator[Path]:
    """Where SSH, git and the forges' tools keep credentials, and the sockets of the user's key rings."""
    yield from (*CREDENTIALS.files, *_forge_logins(), *_git_logins(), *_named_by(_CREDENTIAL_VARIABLES))


def _forge_tokens() -> Iterator[Path]:
    """Where the token of a forge that is in use may be. Other files of git stay, since builds may need their logins."""
    yield from CREDENTIALS.files
    if CREDENTIALS.is_guarding:
        yield from (*_forge_logins(), *filter(hidden_tokens.has_token, _git_logins()))


def _forge_logins() -> Iterator[Path]:
    for forge in FORGES.values():
        yield from (config_folder().parent / name for name in forge.login_folders)
        yield from _named_by(forge.login_variables)


def _git_logins() -> list[Path]:
    return [*(Path.home() / name for name in _CREDENTIALS_IN_HOME), config_folder().parent / "git" / "credentials"]


def _named_by(variables: Sequence[str]) -> list[Path]:
    return [Path(os.environ[name]) for name in variables if os.environ.get(name)]


def _needed_in_temporary(programs: Sequence[str]) -> list[Path]:
    """The home folder and the programs, if they are in a temporary folder that a strict sandbox would cover."""
    places = (*map(Path, (*programs, *os.get_exec_path())), Path.home(), Path(sys.prefix), STARTUP)
    found = _existing(*(each for each in places if each.is_absolute()))
    return [path for path in found if _is_below(path.parent, TEMPORARY)]


def _existing(*paths: Path) -> list[Path]:
    """The real places of those that exist. Devices are left out: /dev/null is a usual value of git settings."""
    real = (Path(os.path.realpath(path)) for path in paths)
    return [path for path in real if os.path.exists(path) and not path.is_relative_to("/dev/null")]


def _is_below(path: Path, folders: Sequence[Path]) -> bool:
    return any(path.is_relative_to(folder) for folder in folders)
