"""Keeps the machine from going to sleep while agents work.

The system's own tool runs `cat` on a pipe from this process. So the machine may sleep again as soon as this process
ends, even if it is killed.
"""

from __future__ import annotations

import shutil
from collections.abc import Callable
from contextlib import closing

from cluster.agents.policy.text import short_line
from cluster.runtime.children import ChildProcess, StopMethod, Stream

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
    # It needs the signal, because it may still wait for the system's answer, and not have started `cat`.
    async with ChildProcess(words, stdin=Stream.PIPE, stderr=Stream.PIPE).running(StopMethod.TERMINATE) as process:
        assert process.stdin is not None and process.stderr is not None
        with closing(process.stdin):
            said = await process.stderr.read()
        await process.wait()
    return f"{words[0]}: {short_line(said.decode(errors='replace')) or f'exit code {process.returncode}'}"
