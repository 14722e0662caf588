"""Asks a program of the user for a setting, such as `gh` for its token. It gets no terminal, and little time."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from subprocess import DEVNULL, PIPE

from cluster.runtime.clock import Clock, within

PROGRAM_SECONDS = 20.0


async def printed_by(words: Sequence[str], variables: Mapping[str, str], folder: Path, clock: Clock) -> str:
    """What a command prints. Empty if it is missing, fails or hangs."""
    with suppress(OSError):
        process = await asyncio.create_subprocess_exec(
            *words, env=variables, cwd=folder, start_new_session=True, stdin=DEVNULL, stdout=PIPE, stderr=DEVNULL
        )
        try:
            printed, _ = await within(clock, PROGRAM_SECONDS, process.communicate())
        finally:
            if process.returncode is None:
                process.kill()
                await process.wait()
        return "" if process.returncode else printed.decode(errors="replace").strip()
    return ""
