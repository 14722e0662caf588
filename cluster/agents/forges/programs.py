"""Reads a setting from one of the user's programs, such as the token from `gh`, with no terminal and a time limit."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from cluster.runtime.children import ChildProcess, StdioTarget
from cluster.runtime.clock import Clock, run_with_timeout

PROGRAM_TIMEOUT_SECONDS = 20.0


async def run_program_for_output(
    arguments: Sequence[str], variables: Mapping[str, str], folder: Path, clock: Clock
) -> str:
    """Run a command, and return its output. Return an empty string if it is missing, fails or hangs."""
    with suppress(OSError):
        async with ChildProcess(
            arguments, folder=folder, environment=variables, stdout=StdioTarget.PIPE
        ).run_during_block() as process:
            output, _ = await run_with_timeout(clock, PROGRAM_TIMEOUT_SECONDS, process.communicate())
        return "" if process.returncode else output.decode(errors="replace").strip()
    return ""
