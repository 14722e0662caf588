"""Checks a coding agent before it gets a task: which account pays, and whether it can run a command at all.

No model is asked. `swoosh up`, `swoosh agent` and `swoosh doctor` all use this.
"""

import os
import re
from collections.abc import Iterable
from pathlib import Path
from tempfile import TemporaryDirectory

from cluster.agents import process
from cluster.agents.adapters.base import AgentAdapter
from cluster.agents.interfaces import PreparedCommand, SandboxMode
from cluster.agents.workspace.sandbox.bubblewrap import wrap_command_for_sandbox_test
from cluster.common.text import sanitize_last_lines, to_one_line, to_short_line
from cluster.git.errors import RepositoryError
from cluster.runtime.clock import Clock

PROBE_TIMEOUT_SECONDS = 30.0
_SANDBOX_ERROR_PATTERN = re.compile(r"(?im)^.*(?:bwrap:|sandbox-exec:|namespace|landlock|seccomp).*$")
"""Matches an error line that comes from an agent's built-in sandbox itself.

Any other failure of the sandbox test may only mean that this version of the agent takes other arguments, or that the
machine is busy.
"""


async def check_agent_readiness(
    adapters: Iterable[AgentAdapter], checkout: Path, mode: SandboxMode, clock: Clock
) -> list[str]:
    """Check that these agents can run in a sandbox of this mode, and return the messages to show before they start.

    Raises:
        RepositoryError: one of them cannot run any command.
    """
    lines = []
    for adapter in adapters:
        if account := adapter.detect_account(checkout):
            lines.append(to_one_line(f"{adapter.name} is paid for by {account.text}."))
        if sandbox_warning := await probe_built_in_sandbox(adapter, checkout, mode, clock):
            lines.append(sandbox_warning)
    return list(dict.fromkeys(lines))


async def probe_built_in_sandbox(
    adapter: AgentAdapter, checkout: Path | None, mode: SandboxMode, clock: Clock
) -> str | None:
    """Run one command through the agent's built-in sandbox, if it has one.

    Return a warning if the result is inconclusive.

    Raises:
        RepositoryError: that sandbox does not work.
    """
    if (own := adapter.detect_built_in_sandbox(checkout)) is None:
        return None
    is_nested = mode is not SandboxMode.OFF
    succeeded, probe_output = await run_probe_command(
        clock, *(wrap_command_for_sandbox_test(own.trial) if is_nested else own.trial)
    )
    if succeeded:
        return None
    if not (errors := _SANDBOX_ERROR_PATTERN.findall(probe_output)):
        return (
            f"It is not known whether the sandbox of {adapter.name} works here: "
            f"{to_short_line(sanitize_last_lines(probe_output, 1))}"
        )
    cannot = f"{adapter.name} can run no command, because its own sandbox does not start"
    why = to_short_line(errors[-1])
    if is_nested and (await run_probe_command(clock, *own.trial))[0]:
        raise RepositoryError(
            f"{cannot} inside SWOOSH's ({why}). Ubuntu's AppArmor profile for bubblewrap has this effect. To use only "
            f"the agent's sandbox, add --sandbox off. To use only SWOOSH's, {own.switch_off}"
        )
    raise RepositoryError(f"{cannot} ({why}). Allow bubblewrap to create user namespaces, or {own.switch_off}")


async def run_probe_command(clock: Clock, *words: str) -> tuple[bool, str]:
    """Run a program in an empty folder.

    Return whether it succeeded, and its output. If it printed nothing, return a description of how it ended instead of
    the output.
    """
    try:
        with TemporaryDirectory() as folder:
            command = PreparedCommand(words, Path(folder), dict(os.environ))
            output = process.CommandOutputFile(Path(folder, "output"))
            ended = await process.run_command(command, output=output, seconds=PROBE_TIMEOUT_SECONDS, clock=clock)
            return ended.succeeded, output.read_raw_tail().strip() or f"it {ended}"
    except OSError as error:
        return False, str(error)
