"""Creates the sample's repository, and gives the arguments with which `swoosh up` works on it."""

from __future__ import annotations

import shlex
import shutil
from pathlib import Path

from cluster.agents.adapters.acp.adapter import SCRIPTED
from cluster.agents.git.command import git
from cluster.runtime.children import build_python_command
from cluster.standins.sample import agent as scripted_agent

NAME = "links"
CHECK = "python3 -m unittest"


async def create_repository(folder: Path) -> Path:
    """Create the repository in ``folder``, unless it is there already. Return its path.

    Raises:
        GitError, OSError: it cannot be created.
    """
    top, draft = folder / NAME, folder / f".{NAME}.draft"
    if top.exists():
        return top
    shutil.rmtree(draft, ignore_errors=True)
    for name, content in scripted_agent.read_project()["files"].items():
        (draft / name).parent.mkdir(parents=True, exist_ok=True)
        (draft / name).write_text(content)
    await git(draft, "init", "--quiet", "--initial-branch=main")
    await git(draft, "config", "user.name", "Sample")
    await git(draft, "config", "user.email", "sample@example.org")
    await git(draft, "add", ".")
    await git(draft, "commit", "--quiet", "--no-gpg-sign", "--no-verify", "--message", "Store links")
    return draft.rename(top)


def build_up_arguments(top: Path, agent: str | None = None) -> list[str]:
    """Return the arguments of `swoosh up` for the sample in ``top``. Without an ``agent``, scripts take the seats.

    Raises:
        OSError: the scripts' program cannot be written next to the repository.
    """
    agent = agent or shlex.join(("acp", SCRIPTED, str(_write_program(top.with_name("scripted")))))
    return [str(top), "--brief", str(top / "BRIEF.md"), "--yes", "--check", CHECK, "--agent", agent]


def _write_program(path: Path) -> Path:
    """Write a program that runs the scripted agent. Agents are known by the name of their program."""
    path.write_text(f"#!/bin/sh\nexec {shlex.join(build_python_command(scripted_agent.__name__))}\n")
    path.chmod(0o755)
    return path
