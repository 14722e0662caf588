"""Finds the programs that a run needs on this machine, and unpacks earlier versions of SWOOSH."""

import compileall
import shutil
import subprocess
import tomllib
from pathlib import Path

from cluster.chaos.programs import UnsupportedOnMachine

SOURCES = {
    "nginx": "Debian: nginx-light",
    "etcd": "3.5 or newer; Debian 13: etcd-server",
    "ip": "Debian: iproute2",
    "unshare": "Debian: util-linux",
    "mkfs.ext4": "Debian: e2fsprogs",
    "mkfs.xfs": "Debian: xfsprogs",
    "mkfs.btrfs": "Debian: btrfs-progs",
    "mocha": "make test-tools",
    "traefik": "make test-tools",
    "caddy": "make test-tools",
    "haproxy3": "make test-tools",
    "promtool": "Debian: prometheus",
    "systemd-analyze": "Debian: systemd",
    "restate-server": "npm install --global @restatedev/restate-server",
}
"""Says where a program comes from, if not from the Debian package of its name."""

LAST_RELEASE = "98e638dc"
"""The commit from which the upgrade tests and the soak start, and with which benchmarks and rules are compared."""


def explain_missing_program(program: str) -> str:
    """Explain why a program cannot be started here. Return an empty text if it can."""
    if shutil.which(program):
        return ""
    return f"{program} is not installed ({SOURCES.get(program, f'Debian: {program}')})"


def require(program: str) -> None:
    """Raise UnsupportedOnMachine if this program is not installed."""
    if reason := explain_missing_program(program):
        raise UnsupportedOnMachine(reason)


def git(folder: Path, *words: str | Path, send: bytes = b"") -> bytes:
    """Run a git command, and return what it prints. ``send`` is its standard input.

    Raises:
        UnsupportedOnMachine: the command has failed.
    """
    done = subprocess.run(["git", "-C", folder, *words], input=send, capture_output=True, check=False)
    if done.returncode:
        raise UnsupportedOnMachine(f"git {words[0]} failed in {folder}: {done.stderr.decode(errors='replace').strip()}")
    return done.stdout


def unpack_version(commit: str, folder: Path, *more_paths: str) -> Path:
    """Put an earlier version into a new folder, from which nodes can run with today's packages.

    Raises:
        UnsupportedOnMachine: this repository does not have it.
    """
    command = ["git", "archive", commit, "cluster", "swoosh", "statechart.yaml", "pyproject.toml", *more_paths]
    done = subprocess.run(command, cwd=Path(__file__).parents[2], capture_output=True, check=False)
    if done.returncode:
        raise UnsupportedOnMachine(f"the repository has no commit {commit}")
    folder.mkdir()
    subprocess.run(["tar", "-x", "-C", str(folder)], input=done.stdout, check=True)
    # Without its own metadata, the version would report today's number.
    number = tomllib.loads((folder / "pyproject.toml").read_text())["project"]["version"]
    (folder / "swoosh.egg-info").write_text(f"Name: swoosh\nVersion: {number}\n")
    compileall.compile_dir(folder, quiet=1)  # every start would compile it again where no bytecode may be written
    return folder
