"""Asks a program of the user for a setting, such as `gh` for its token. It gets no terminal, and little time."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from cluster.runtime.children import ChildProcess, Stream
from cluster.runtime.clock import Clock, within

PROGRAM_SECONDS = 20.0


async def printed_by(words: Sequence[str], variables: Mapping[str, str], folder: Path, clock: Clock) -> str:
    """What a command prints. Empty if it is missing, fails or hangs."""
    with suppress(OSError):
        async with ChildProcess(words, folder=folder, environment=variables, stdout=Stream.PIPE).running() as process:
            printed, _ = await within(clock, PROGRAM_SECONDS, process.communicate())
        return "" if process.returncode else printed.decode(errors="replace").strip()
    return ""
