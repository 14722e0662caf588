"""Asks the user questions.

The coroutines ask while the event loop goes on, so that nodes keep running and Ctrl-C still works.
"""

import asyncio
import os
import sys
import termios

import click

from cluster.cli.common.messages import exit_with_error
from swoosh.text import replace_unprintable


def is_user_present() -> bool:
    """Return whether this process runs in a terminal's foreground, so that it can ask the user a question.

    A background job would be suspended if it read from the terminal.
    """
    if not (sys.stderr.isatty() and os.isatty(0)):
        return False
    try:
        return os.tcgetpgrp(0) == os.getpgrp()
    except OSError:  # the terminal has no job control
        return True


def ask_for_confirmation(question: str) -> bool:
    """Ask a question that the command's option --yes would skip, and return whether the answer is yes.

    The answer may come from a pipe. If there is neither a terminal nor an answer, end the command and name --yes.
    """
    try:
        return click.confirm(question, err=True)
    except click.Abort:
        if sys.stdin.isatty():
            raise
        click.echo(err=True)  # ends the question's line
        exit_with_error("stopped, because there is no terminal to answer on; add --yes to confirm without being asked")


def confirm_or_abort(question: str) -> None:
    """Ask as ``ask_for_confirmation`` does, and end the command unless the answer is yes."""
    if not ask_for_confirmation(question):
        raise click.Abort


async def ask_yes_or_no(question: str) -> bool:
    """Ask a question, and return whether the user answers yes."""
    return (await ask_for_line(f"{question} [y/N]") or "").lower() in ("y", "yes")


async def ask_for_line(question: str) -> str | None:
    """Return the user's answer, or None if the input has ended. Discard input that was typed before the question."""
    loop = asyncio.get_running_loop()
    typed = asyncio.Event()
    termios.tcflush(0, termios.TCIFLUSH)
    print(f"{replace_unprintable(question)} ", end="", file=sys.stderr, flush=True)
    loop.add_reader(0, typed.set)
    try:
        await typed.wait()
    finally:
        loop.remove_reader(0)
    return line.decode(errors="replace").strip() if (line := os.read(0, 1024)) else None
