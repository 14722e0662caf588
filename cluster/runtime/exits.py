"""How a node stops itself on purpose, and the failpoints where tests make it fail.

`fatal` ends the process when the node can no longer keep a promise: the disk is gone, the log is contradicted, a
message is half handled. The node must not go on and must not clean up, since either could do damage. `fatal` writes one
JSON line to standard error and exits with a code that tells the operator what failed. Nothing here recovers, retries or
raises to the caller.

`restart` replaces the process by a new one with the same command. Nothing failed: the files under the node have
changed, and only a new process may use them.

`failpoint(name)` marks a place in the code. It costs one dictionary look-up unless the name is armed. This module reads
no environment variables: `cluster.config` arms what SWOOSH_FAILPOINT names.
"""

from __future__ import annotations

import json
import os
import signal
import sys
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from enum import IntEnum
from typing import Any, NoReturn

from swoosh.errors import Corrupt

RUNBOOK = "docs/troubleshooting.md#a-node-does-not-start"
"""Where the last log line sends the operator, unless the caller of `fatal` names another place as ``next``."""


class ExitCode(IntEnum):
    """Why the process ended. The codes 64 to 78 follow sysexits(3) where it has a matching one."""

    UNAVAILABLE = 69
    """An address, a port or the store is not free yet (EX_UNAVAILABLE). Try again: after a boot, a machine may get its
    address late, and the last process may still be ending."""
    BUG = 70
    """An assumption in the code does not hold (EX_SOFTWARE). A restart replays from disk; report the bug."""
    DAMAGED = 71
    """The store lost synced data or fails its checksums. docs/troubleshooting.md#a-node-does-not-start."""
    ROLLED_BACK = 72
    """The store is an older copy of itself: someone restored a backup or an image while the member was in use."""
    DIVERGED = 73
    """Committed history or replicated state differs from that of the peers."""
    DISK = 74
    """A write or a sync failed (EX_IOERR): no space, a dying device."""
    MEMORY = 75
    """The machine gives the process no more memory (EX_TEMPFAIL)."""
    MISCONFIGURED = 78
    """The configuration contradicts the store or itself (EX_CONFIG)."""


Stop = Callable[[ExitCode, str, dict[str, object]], None]
Restart = Callable[[str, dict[str, object]], None]
Redact = Callable[[Any], tuple[Any, tuple[str, ...]]]
"""`Scanner.redact`: returns a JSON value without what policy forbids, and the places where that was."""


class Stopped(BaseException):
    """What `fatal` raises inside `raised`, where the process serves nothing yet."""

    def __init__(self, code: ExitCode, reason: str, facts: dict[str, object]) -> None:
        super().__init__(code, reason, facts)
        self.code, self.reason, self.facts = code, reason, facts


def _end_process(code: ExitCode, reason: str, facts: dict[str, object]) -> None:
    _log_last_line({"event": "fatal", "code": code.name, "exit": int(code), "reason": reason, "next": RUNBOOK, **facts})
    os._exit(code)


def _replace_process(reason: str, facts: dict[str, object]) -> None:
    _log_last_line({"event": "restart", "reason": reason, **facts})
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGUSR1, signal.SIGUSR2})  # exec resets their handlers
    try:
        os.execv(sys.executable, [sys.executable, *sys.orig_argv[1:]])
    except OSError as error:
        fatal(ExitCode.BUG, "the process cannot start itself again", error=str(error))


def _unchanged(line: Any) -> tuple[Any, tuple[str, ...]]:
    return line, ()


def _log_last_line(line: dict[str, object]) -> None:
    said, _ = _redact(json.loads(json.dumps(line, default=str)))
    with suppress(OSError, ValueError):  # the reader of the log may be gone
        _write(json.dumps(said) + "\n")


def _to_stderr(text: str) -> None:
    sys.stderr.write(text)
    sys.stderr.flush()


_redact: Redact = _unchanged
_write: Callable[[str], None] = _to_stderr
_stop: Stop = _end_process
_restart: Restart = _replace_process
_armed: dict[str, tuple[int, Callable[[], None]]] = {}


def fatal(code: ExitCode, reason: str, **facts: object) -> NoReturn:
    """End the process with `code`, and log the reason and the facts. Never returns and runs no clean-up.

    The stop must not be caught on its way out: a function given to `set_stop` must raise a BaseException.
    """
    _stop(code, reason, facts)
    raise SystemExit(code)


def unforeseen(reason: str, error: BaseException, **facts: object) -> NoReturn:
    """End the process because of an exception that no code handled. A damaged store exits with DAMAGED, a lack of
    memory with MEMORY, and anything else with BUG; these two log where it came from."""
    if isinstance(error, Corrupt):
        fatal(ExitCode.DAMAGED, str(error), **facts)
    code = ExitCode.MEMORY if isinstance(error, MemoryError) else ExitCode.BUG
    fatal(code, reason, error=repr(error), trace="".join(traceback.format_exception(error)), **facts)


def set_stop(stop: Stop | None) -> None:
    """Replace how `fatal` stops (tests and the simulator raise a BaseException of their own); None restores it."""
    global _stop  # noqa: PLW0603
    _stop = _end_process if stop is None else stop


def set_redaction(redact: Redact) -> None:
    """Set the function that redacts the last log line: it may contain a stack trace with secrets."""
    global _redact  # noqa: PLW0603
    _redact = redact


def set_output(write: Callable[[str], None]) -> None:
    """Set the function that writes the last log line, after all earlier ones. It must not wait for long."""
    global _write  # noqa: PLW0603
    _write = write


def restart(reason: str, **facts: object) -> NoReturn:
    """Replace the process by a new one with the same command, and log why. Never returns and runs no clean-up.

    A function given to `set_restart` must raise a BaseException, as with `fatal`.
    """
    _restart(reason, facts)
    raise SystemExit(0)


def set_restart(replace: Restart | None) -> None:
    """Replace how `restart` restarts (tests and the simulator raise a BaseException of their own); None restores it."""
    global _restart  # noqa: PLW0603
    _restart = _replace_process if replace is None else replace


@contextmanager
def raised() -> Iterator[None]:
    """Make `fatal` raise Stopped, while a store is only examined and nothing is served."""

    def stop(code: ExitCode, reason: str, facts: dict[str, object]) -> None:
        raise Stopped(code, reason, facts)

    global _stop  # noqa: PLW0603
    outer, _stop = _stop, stop
    try:
        yield
    finally:
        _stop = outer


def failpoint(name: str) -> None:
    """Run the action armed for `name`, if this is the visit it was armed for."""
    armed = _armed.get(name)
    if armed is None:
        return
    remaining, action = armed
    if remaining > 1:
        _armed[name] = (remaining - 1, action)
        return
    del _armed[name]
    action()


def arm(name: str, nth: int, action: Callable[[], None]) -> None:
    """Run `action` at the `nth` visit (1 = the next) of the failpoint `name`, once."""
    if nth < 1:
        raise ValueError(f"failpoint {name}: the number of the visit starts at 1, got {nth}")
    _armed[name] = (nth, action)


def disarm() -> None:
    """Forget every armed failpoint."""
    _armed.clear()
