"""For commands of the manual: a network in which the ports of its examples are free, and the program they name."""

import os
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from chaos.live.network import PREFIX, remove_leftovers


@contextmanager
def own_loopback(name: str) -> Iterator[list[str] | None]:
    """The command prefix that starts a command there; None if this machine does not support it."""
    space = f"{PREFIX}-{os.getpid()}-{name}"
    if not _made(space):
        yield None
        return
    try:
        yield ["nsenter", f"--net=/run/netns/{space}", "--"]
    finally:
        subprocess.run(["ip", "netns", "del", space], check=True)


def swoosh_in(folder: Path, options: str = "") -> dict[str, str]:
    """Make the program `swoosh` of this source tree there. Returns the variables with which a shell finds it."""
    folder.mkdir()
    (folder / "swoosh").write_text(f'#!/bin/sh\nexec {shlex.quote(sys.executable)} -m cluster "$@" {options}\n')
    (folder / "swoosh").chmod(0o755)
    return {**os.environ, "PATH": f"{folder}:{os.environ['PATH']}", "PYTHONPATH": str(Path(__file__).parents[3])}


def _made(space: str) -> bool:
    if os.geteuid() or not shutil.which("ip") or not shutil.which("nsenter"):
        return False
    remove_leftovers()
    if subprocess.run(["ip", "netns", "add", space], capture_output=True, check=False).returncode:
        return False
    subprocess.run(["ip", "-n", space, "link", "set", "lo", "up"], check=True)
    return True
