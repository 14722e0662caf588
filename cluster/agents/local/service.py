"""Keeps `swoosh up` running as a unit of systemd: the user's own, or for root the system's.

The unit only names the repository. The options and the terminal's variables, which may hold the agent's API key, are
in a private file that sandboxes hide. So the service has the PATH and proxies with which its trial run has passed.
"""

import getpass
import os
import re
import shlex
import shutil
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from importlib.metadata import distribution
from pathlib import Path

import msgspec

from cluster.agents.local.records import load_run_record
from cluster.agents.policy.rules import NOTIFY_URLS_VARIABLE
from cluster.common.text import to_one_line
from cluster.common.unit_files import quote_command_word
from cluster.local_cluster.files import get_service_settings_path, get_up_log_path
from cluster.local_cluster.home import RepositoryHome, get_user_config_folder, replace_private_file
from cluster.runtime.children import ChildProcess, StdioTarget
from cluster.runtime.clock import Clock
from cluster.runtime.durable import replace_file_atomically
from cluster.runtime.paths import exists, is_dir
from swoosh.errors import DECODE_OR_DEPTH_ERRORS

AS_SERVICE_FLAG = "--as-service"
START_TIMEOUT_SECONDS = 90.0
POLL_SECONDS = 0.2
SYSTEMD_MARKER_FOLDER = Path("/run/systemd/system")
SYSTEM_UNITS_FOLDER = Path("/etc/systemd/system")
_SESSION_VARIABLE_PATTERN = re.compile(
    r"(SSH|SUDO|DBUS|XDG_SESSION|SYSTEMD|MEMORY_PRESSURE)_.*|TMUX.*|FNM_MULTISHELL_PATH|(WAYLAND_)?DISPLAY|(OLD)?PWD"
    r"|XDG_RUNTIME_DIR|XAUTHORITY|GPG_TTY|TERM|STY|SHLVL|INVOCATION_ID|JOURNAL_STREAM|NOTIFY_SOCKET|_"
)
_UNIT = """\
# `swoosh up --service` has written this, and `swoosh stop` removes it.
[Unit]
Description=SWOOSH for {name}
# After a boot, the network or the cluster may take any time to come.
StartLimitIntervalSec=0
# At a shutdown, it needs the network to push its agents' work and to hand over.
# A user's unit gets this order from the user's manager, which stops before the network does.
After=network.target network-online.target

[Service]
ExecStart={command}
SyslogIdentifier=swoosh
Restart=always
RestartSec=20
# Only SWOOSH gets SIGTERM, so that it can save its agents' work.
KillMode=mixed
TimeoutStopSec=90
# A test that runs out of memory must not end the other agents.
OOMPolicy=continue

[Install]
WantedBy={target}
"""


class ServiceSettings(msgspec.Struct, frozen=True):
    """Holds the options of `swoosh up` and the variables with which the service runs, and the name of its unit."""

    options: tuple[str, ...]
    variables: dict[str, str]
    unit: str

    def list_dropped_options(self, options: Sequence[str], notify: Sequence[str]) -> list[str]:
        """List the stored options that new ones remove or change. The URLs of --notify are secret, and not shown."""
        kept = _group_options(options)
        dropped = [each for each in _group_options(self.options) if each not in kept]
        if set(self.variables.get(NOTIFY_URLS_VARIABLE, "").split()).difference(notify):
            dropped.append("--notify")
        return dropped

    def list_dropped_variables(self, later: ServiceSettings) -> list[str]:
        """Name the stored variables, and the folders of PATH, that ``later`` lacks. Show no other value."""
        names = self.variables.keys() - later.variables.keys() - {NOTIFY_URLS_VARIABLE}
        kept_folders = os.get_exec_path(later.variables)
        folders = dict.fromkeys(each for each in os.get_exec_path(self.variables) if each not in kept_folders)
        return [*sorted(names), *(f"the folder {each} in PATH" for each in folders)]

    def select_missing_variables(self) -> dict[str, str]:
        """Return the stored variables that this process lacks."""
        return {name: value for name, value in self.variables.items() if name not in os.environ}


def load_service_settings(home: RepositoryHome) -> ServiceSettings | None:
    """Return the settings of the repository's service, if it has one. Raise ValueError if they are damaged."""
    if not exists(path := get_service_settings_path(home)):
        return None
    try:
        return msgspec.json.decode(path.read_bytes(), type=ServiceSettings)
    except DECODE_OR_DEPTH_ERRORS:
        raise ValueError(f"{path} is damaged; delete it, and run `swoosh up --service` with your options") from None


def save_service_settings(home: RepositoryHome, options: tuple[str, ...], more: Mapping[str, str]) -> ServiceSettings:
    """Store the service's options, the variables of this process that outlive the user's session, and ``more``."""
    kept = {name: value for name, value in os.environ.items() if not _SESSION_VARIABLE_PATTERN.fullmatch(name)}
    if "PATH" in kept:
        kept["PATH"] = os.pathsep.join(map(_resolve_session_link, kept["PATH"].split(os.pathsep)))
    settings = ServiceSettings(options, {**kept, **more}, derive_unit_name(home))
    replace_private_file(get_service_settings_path(home), msgspec.json.encode(settings))
    return settings


def _resolve_session_link(folder: str) -> str:
    """Follow the link to Node that fnm makes for each shell, since a logout or a reboot deletes it."""
    return os.path.realpath(folder) if "fnm_multishells" in Path(folder).parts else folder


def _group_options(words: Sequence[str]) -> list[str]:
    """Join each option with its value, as a user would type them."""
    groups: list[list[str]] = []
    for word in words:
        if word.startswith("--") or not groups:
            groups.append([])
        groups[-1].append(word)
    return [shlex.join(each) for each in groups]


def disconnect_ssh_agent() -> None:
    """Make this process do without the SSH agent of the user's session, as the service must."""
    os.environ.pop("SSH_AUTH_SOCK", None)


def derive_unit_name(home: RepositoryHome) -> str:
    """Name the unit after the repository's folder and a hash of its path."""
    return f"swoosh-{re.sub(r'[^A-Za-z0-9_-]', '-', home.cache_folder.name)[-80:]}.service"


def build_service_command(home: RepositoryHome) -> tuple[str, ...]:
    """Return the command that a supervisor runs. It needs no variable and no particular working directory.

    It is the installed program `swoosh`, whose path stays the same when an upgrade changes the version of Python.
    """
    for file in distribution("swoosh").files or ():
        if file.parts[-2:] == ("bin", "swoosh"):
            return (os.path.normpath(file.locate()), "up", str(home.top), AS_SERVICE_FLAG)
    raise OSError("this installation has no program `swoosh` for the service to run; install SWOOSH again")


def format_install_command(home: RepositoryHome, options: Sequence[str]) -> str:
    """Return the command that sets up a service with these options, and starts it."""
    return shlex.join(("swoosh", "up", str(home.top), *options, "--service"))


def format_restart_command(home: RepositoryHome, options: Sequence[str]) -> str:
    """Return the command that starts the service again with its stored options and variables.

    The cluster still shows this command after `swoosh stop` has deleted the unit. It then sets the service up again.
    """
    if has_systemd():
        restart = shlex.join(_build_systemctl_command("restart", derive_unit_name(home)))
        return f"{restart} || {format_install_command(home, options)}"
    return shlex.join(("swoosh", "up", str(home.top), AS_SERVICE_FLAG))


def has_systemd() -> bool:
    """Return whether this machine was booted with systemd. Its variable SYSTEMD_OFFLINE says to leave it alone."""
    if os.environ.get("SYSTEMD_OFFLINE") == "1":
        return False
    return is_dir(SYSTEMD_MARKER_FOLDER) and shutil.which("systemctl") is not None


@dataclass(frozen=True, slots=True)
class SystemdUnit:
    """Manages the unit ``name`` of a repository. Its methods raise an OSError that says what to do."""

    home: RepositoryHome
    name: str
    clock: Clock

    @property
    def path(self) -> Path:
        """Return the path of the unit's file."""
        return (
            SYSTEM_UNITS_FOLDER if _is_root() else get_user_config_folder().with_name("systemd") / "user"
        ) / self.name

    async def require_start_at_boot(self) -> None:
        """Make systemd run this user's units without a login, and wait until it does."""
        if _is_root():
            return
        user = getpass.getuser()
        try:
            if not exists(Path("/var/lib/systemd/linger", user)):
                await _run("loginctl", "--no-ask-password", "enable-linger", user)
        except OSError as error:
            raise OSError(
                f"the service would end when you log out ({error}). Type `sudo loginctl enable-linger {user}`, and "
                "then this command again"
            ) from None
        deadline = self.clock.monotonic() + 15
        while True:
            try:
                return await _systemctl("daemon-reload")
            except OSError as error:
                if self.clock.monotonic() > deadline:
                    raise OSError(f"{error}. Install libpam-systemd and dbus-user-session, and log in again") from None
            await self.clock.sleep(POLL_SECONDS)

    async def install_and_start(self) -> None:
        """Write the unit, start it now and at each boot, and wait until `swoosh up` runs."""
        command = " ".join(map(quote_command_word, build_service_command(self.home)))
        target = "multi-user.target" if _is_root() else "default.target"
        began_ms = self.clock.wall_us() // 1000
        self.path.parent.mkdir(parents=True, exist_ok=True)
        with replace_file_atomically(self.path) as draft:
            draft.write_text(_UNIT.format(name=self.home.read_membership().project, command=command, target=target))
        await _systemctl("daemon-reload")
        await _systemctl("enable", "--now", str(self.path))
        deadline = self.clock.monotonic() + START_TIMEOUT_SECONDS
        while not ((record := load_run_record(self.home)) and record.started_ms >= began_ms):
            if self.clock.monotonic() > deadline:
                raise OSError(
                    f"the service has not started yet, and systemd keeps trying. Read {get_up_log_path(self.home)}, "
                    f"or type: {shlex.join(_build_systemctl_command('status', self.name))}"
                )
            await self.clock.sleep(POLL_SECONDS)

    async def start(self) -> None:
        """Start the unit, if it is installed."""
        if exists(self.path):
            await _systemctl("start", self.name)

    async def stop(self) -> None:
        """Stop the unit, if it is installed, and wait until its agents have saved their work."""
        if exists(self.path):
            await _systemctl("stop", self.name)

    async def remove(self) -> None:
        """Stop the unit and delete it, if it is installed."""
        if exists(self.path):
            await self.stop()
            await _systemctl("disable", self.name)
            self.path.unlink(missing_ok=True)
            await _systemctl("daemon-reload")


def _is_root() -> bool:
    return os.geteuid() == 0


def _build_systemctl_command(*words: str) -> tuple[str, ...]:
    return ("systemctl", *(() if _is_root() else ("--user",)), *words)


async def _systemctl(*words: str) -> None:
    await _run(*_build_systemctl_command(*words))


async def _run(*words: str) -> None:
    variables = {**os.environ, "XDG_RUNTIME_DIR": f"/run/user/{os.geteuid()}"}  # `su` and `sudo` do not set it
    variables.pop("DBUS_SESSION_BUS_ADDRESS", None)
    ended = await ChildProcess(words, environment=variables, stderr=StdioTarget.PIPE).run()
    if ended.returncode:
        raise OSError(f"`{shlex.join(words)}` has failed: {to_one_line(ended.stderr.decode(errors='replace'))}")
