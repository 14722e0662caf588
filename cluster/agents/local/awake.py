"""Keeps the machine from going to sleep while agents work.

The system's own tool runs `cat` on a pipe from this process. So the machine may sleep again as soon as this process
ends, even if it is killed.
"""

from __future__ import annotations

import asyncio
import shutil
from asyncio.subprocess import DEVNULL, PIPE
from collections.abc import Callable
from contextlib import suppress

from cluster.agents.policy.text import short_line

_TOOLS = (
    ("systemd-inhibit", "--what=sleep:idle", "--who=SWOOSH", "--why=Agents are at work", "cat"),
    ("caffeinate", "-i", "cat"),
)


async def keep_awake(say: Callable[[str], None]) -> None:
    """Keep the machine awake until this is cancelled. If that is not possible, say so and return."""
    words = next((words for words in _TOOLS if shutil.which(words[0])), None)
    try:
        why = await _run(words) if words else "it has neither systemd-inhibit nor caffeinate"
    except OSError as error:
        why = str(error)
    say(f"SWOOSH cannot keep this machine awake ({why}). If it sleeps, the agents go on when it wakes.")


async def _run(words: tuple[str, ...]) -> str:
    """Run the tool. Returns why it has ended."""
    process = await asyncio.create_subprocess_exec(
        *words, stdin=PIPE, stdout=DEVNULL, stderr=PIPE, start_new_session=True
    )
    assert process.stdin is not None and process.stderr is not None
    try:
        said = await process.stderr.read()
    except asyncio.CancelledError:
        with suppress(ProcessLookupError):
            process.terminate()  # it may still wait for the system's answer, and not have started `cat`
        raise
    finally:
        process.stdin.close()
        await process.wait()
    return f"{words[0]}: {short_line(said.decode(errors='replace')) or f'exit code {process.returncode}'}"
