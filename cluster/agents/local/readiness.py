"""What is found out about a coding agent before it gets a task: who pays, and whether it can run a command at all.

No model is asked. `swoosh up`, `swoosh agent` and `swoosh doctor` all use this.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable
from pathlib import Path
from tempfile import TemporaryDirectory

from cluster.agents import process
from cluster.agents.adapters.base import Adapter
from cluster.agents.interfaces import PreparedCommand, RepositoryError, SandboxMode
from cluster.agents.policy.text import one_line, short_line, tail
from cluster.agents.workspace import sandbox
from cluster.runtime.clock import Clock

PROGRAM_SECONDS = 30.0
_SANDBOX_ERROR = re.compile(r"(?im)^.*(?:bwrap:|sandbox-exec:|namespace|landlock|seccomp).*$")
"""Any other failure may only mean that this version of the agent takes other arguments, or that the machine is busy."""


async def check_agents(adapters: Iterable[Adapter], checkout: Path, mode: SandboxMode, clock: Clock) -> list[str]:
    """What to tell the user before these agents start in a sandbox of this mode.

    Raises:
        RepositoryError: one of them could run no command.
    """
    lines = []
    for adapter in adapters:
        if account := adapter.account(checkout):
            lines.append(one_line(f"{adapter.name} is paid for by {account.text}."))
        if doubt := await try_own_sandbox(adapter, checkout, mode, clock):
            lines.append(doubt)
    return list(dict.fromkeys(lines))


async def try_own_sandbox(adapter: Adapter, checkout: Path | None, mode: SandboxMode, clock: Clock) -> str | None:
    """Run one command through the agent's own sandbox, if it has one. Returns a warning if that has shown nothing.

    Raises:
        RepositoryError: that sandbox does not work.
    """
    if (own := adapter.own_sandbox(checkout)) is None:
        return None
    is_nested = mode is not SandboxMode.OFF
    succeeded, said = await run_briefly(clock, *(sandbox.isolated(own.trial) if is_nested else own.trial))
    if succeeded:
        return None
    if not (errors := _SANDBOX_ERROR.findall(said)):
        return f"It is not known whether the sandbox of {adapter.name} works here: {short_line(tail(said, 1))}"
    cannot, why = f"{adapter.name} can run no command, because its own sandbox does not start", short_line(errors[-1])
    if is_nested and (await run_briefly(clock, *own.trial))[0]:
        raise RepositoryError(
            f"{cannot} inside SWOOSH's ({why}). Ubuntu's AppArmor profile for bubblewrap has this effect. To use only "
            f"the agent's sandbox, add --sandbox off. To use only SWOOSH's, add --sandbox strict and {own.switch_off}"
        )
    raise RepositoryError(f"{cannot} ({why}). Allow bubblewrap to create user namespaces, or {own.switch_off}")


async def run_briefly(clock: Clock, *words: str) -> tuple[bool, str]:
    """Run a program in an empty folder. Returns whether it succeeded, and its output or else how it ended."""
    try:
        with TemporaryDirectory() as folder:
            command, output = (
                PreparedCommand(words, Path(folder), dict(os.environ)),
                process.OutputFile(Path(folder, "output")),
            )
            ended = await process.run_command(command, output=output, seconds=PROGRAM_SECONDS, clock=clock)
            return ended.succeeded, output.raw_tail().strip() or f"it {ended}"
    except OSError as error:
        return False, str(error)
