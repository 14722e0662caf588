"""Keeps the machine from going to sleep while agents work.

The operating system's sleep inhibitor runs `cat`, which reads a pipe from this process. The pipe closes when this
process ends, even if it is killed, so the machine may then sleep again.
"""

import shutil
from collections.abc import Callable
from contextlib import closing

from cluster.common.text import to_short_line
from cluster.runtime.children import ChildProcess, StdioTarget, StopMethod

_SLEEP_INHIBITOR_COMMANDS = (
    ("systemd-inhibit", "--what=sleep:idle", "--who=SWOOSH", "--why=Agents are at work", "cat"),
    ("caffeinate", "-i", "cat"),
)


async def keep_machine_awake(say: Callable[[str], None]) -> None:
    """Keep the machine awake until this is cancelled. If that is not possible, say so and return."""
    words = next((words for words in _SLEEP_INHIBITOR_COMMANDS if shutil.which(words[0])), None)
    try:
        why = await _run_sleep_inhibitor(words) if words else "it has neither systemd-inhibit nor caffeinate"
    except OSError as error:
        why = str(error)
    say(f"SWOOSH cannot keep this machine awake ({why}). If it sleeps, the agents go on when it wakes.")


async def _run_sleep_inhibitor(words: tuple[str, ...]) -> str:
    """Run the tool that prevents sleep, and return why it has ended."""
    # It needs the signal, because it may still wait for the system's answer, and not have started `cat`.
    async with ChildProcess(words, stdin=StdioTarget.PIPE, stderr=StdioTarget.PIPE).run_during_block(
        StopMethod.TERMINATE
    ) as process:
        assert process.stdin is not None and process.stderr is not None
        with closing(process.stdin):
            error_output = await process.stderr.read()
        await process.wait()
    return f"{words[0]}: {to_short_line(error_output.decode(errors='replace')) or f'exit code {process.returncode}'}"
