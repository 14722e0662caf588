"""Asks the user a question while the event loop goes on, so that nodes keep running and Ctrl-C still works."""

from __future__ import annotations

import asyncio
import os
import sys
import termios

from swoosh.text import legible


def is_user_present() -> bool:
    """Whether this runs in a terminal, and not as a background job, which reading would suspend."""
    if not (sys.stderr.isatty() and os.isatty(0)):
        return False
    try:
        return os.tcgetpgrp(0) == os.getpgrp()
    except OSError:  # the terminal has no job control
        return True


async def confirm(question: str) -> bool:
    """Whether the user answers yes. What was typed before the question does not count."""
    loop, typed = asyncio.get_running_loop(), asyncio.Event()
    termios.tcflush(0, termios.TCIFLUSH)
    print(f"{legible(question)} [y/N] ", end="", file=sys.stderr, flush=True)
    loop.add_reader(0, typed.set)
    try:
        await typed.wait()
    finally:
        loop.remove_reader(0)
    return os.read(0, 1024).strip().lower() in (b"y", b"yes")
