"""Stops or restarts a node on purpose, and provides the failpoints at which tests make it fail.

`exit_fatally` ends the process when the node can no longer keep a promise: the disk is gone, the log is contradicted,
or a message is half handled. The node must not go on and must not clean up, since either could do damage.
`exit_fatally` writes one JSON line to standard error and exits with a code that tells the operator what failed. Nothing
here recovers, retries or raises to the caller.

`restart_process` replaces the process by a new one with the same command. Nothing has failed in that case. The node's
files have changed, and only a new process may use them.

`visit_failpoint(name)` marks a place in the code. It costs one dictionary lookup unless the name is armed. This module
reads no environment variables. `cluster.config` arms the failpoint that SWOOSH_FAILPOINT names.
"""

import json
import os
import signal
import sys
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from enum import IntEnum
from typing import Any, NoReturn

from cluster.runtime.system_errors import append_system_error
from swoosh.errors import CorruptDataError

RUNBOOK_LINK = "docs/troubleshooting.md#a-node-does-not-start"
"""The last log line refers the operator to this page, unless the caller of `exit_fatally` names another as ``next``."""


class ExitCode(IntEnum):
    """Says why the process ended. The codes 64 to 78 follow sysexits(3) where that defines a matching code."""

    UNAVAILABLE = 69
    """An address, a port or the store is not free yet (EX_UNAVAILABLE). Try again: after a boot, a machine may get its
    address late, and the last process may still be ending."""
    BUG = 70
    """An assumption in the code does not hold (EX_SOFTWARE). A restart replays from disk; report the bug."""
    DAMAGED = 71
    """The store has lost synced data or fails its checksums. See docs/troubleshooting.md#a-node-does-not-start."""
    ROLLED_BACK = 72
    """The store is an older copy of itself: someone restored a backup or an image while the member was in use."""
    DIVERGED = 73
    """Committed history or replicated state differs from that of the peers."""
    DISK = 74
    """A write or a sync failed (EX_IOERR), for example because the disk is full or failing."""
    MEMORY = 75
    """The machine gives the process no more memory (EX_TEMPFAIL)."""
    MISCONFIGURED = 78
    """The configuration contradicts the store or itself (EX_CONFIG)."""


StopHandler = Callable[[ExitCode, str, dict[str, object]], None]
RestartHandler = Callable[[str, dict[str, object]], None]
ExitRecorder = Callable[[ExitCode | None, str], None]
"""Gets the code and the reason of an exit. A restart has no code."""
Redactor = Callable[[Any], tuple[Any, tuple[str, ...]]]
"""Returns a JSON value without the secrets that the policy forbids, and the paths at which secrets were removed, as
`Scanner.redact` does.
"""


class FatalExit(BaseException):
    """Is raised by `exit_fatally` in place of ending the process.

    That happens only inside a `raise_instead_of_exiting` block, which runs only while the process serves nothing yet.
    """

    def __init__(self, code: ExitCode, reason: str, facts: dict[str, object]) -> None:
        super().__init__(code, reason, facts)
        self.code = code
        self.reason = reason
        self.facts = facts


def _log_and_exit_process(code: ExitCode, reason: str, facts: dict[str, object]) -> None:
    _log_last_line(
        {"event": "fatal", "code": code.name, "exit": int(code), "reason": reason, "next": RUNBOOK_LINK, **facts}
    )
    _record_exit(code, append_system_error(reason, str(facts.get("error", ""))))
    os._exit(code)


def _log_and_reexec_process(reason: str, facts: dict[str, object]) -> None:
    _log_last_line({"event": "restart", "reason": reason, **facts})
    _record_exit(None, reason)
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGUSR1, signal.SIGUSR2})  # exec resets their handlers
    try:
        os.execv(sys.executable, [sys.executable, *sys.orig_argv[1:]])
    except OSError as error:
        exit_fatally(ExitCode.BUG, "the process cannot start itself again", error=str(error))


def _record_exit(code: ExitCode | None, reason: str) -> None:
    if _recorder is not None:
        with suppress(Exception):  # the process must end, even without memory
            _recorder(code, reason)


def _redact_nothing(line: Any) -> tuple[Any, tuple[str, ...]]:
    return line, ()


def _log_last_line(line: dict[str, object]) -> None:
    redacted, _ = _redact(json.loads(json.dumps(line, default=str)))
    with suppress(OSError, ValueError):  # the reader of the log may be gone
        _write(json.dumps(redacted) + "\n")


def _write_to_stderr(text: str) -> None:
    sys.stderr.write(text)
    sys.stderr.flush()


_redact: Redactor = _redact_nothing
_write: Callable[[str], None] = _write_to_stderr
_recorder: ExitRecorder | None = None
_stop: StopHandler = _log_and_exit_process
_restart: RestartHandler = _log_and_reexec_process
_armed_failpoints: dict[str, tuple[int, Callable[[], None]]] = {}


def exit_fatally(code: ExitCode, reason: str, **facts: object) -> NoReturn:
    """End the process with `code`, and log the reason and the facts. This never returns and runs no cleanup.

    A handler given to `set_stop_handler` must raise a BaseException, so that ordinary exception handlers cannot catch
    the stop.
    """
    _stop(code, reason, facts)
    raise SystemExit(code)


def exit_on_unhandled_error(reason: str, error: BaseException, **facts: object) -> NoReturn:
    """End the process because of an exception that no code handled.

    Exit with DAMAGED for a damaged store, with MEMORY for a lack of memory, and with BUG for anything else. For MEMORY
    and BUG, also log the traceback.
    """
    if isinstance(error, CorruptDataError):
        exit_fatally(ExitCode.DAMAGED, str(error), **facts)
    code = ExitCode.MEMORY if isinstance(error, MemoryError) else ExitCode.BUG
    exit_fatally(code, reason, error=repr(error), trace="".join(traceback.format_exception(error)), **facts)


def set_stop_handler(stop: StopHandler | None) -> None:
    """Replace the function with which `exit_fatally` ends the process, or restore the default with None.

    Tests and the simulator pass a function that raises a BaseException instead.
    """
    global _stop  # noqa: PLW0603
    _stop = _log_and_exit_process if stop is None else stop


def set_exit_log_redactor(redact: Redactor) -> None:
    """Set the function that redacts the log line which is written before a fatal exit or a restart.

    That line may contain a stack trace with secrets.
    """
    global _redact  # noqa: PLW0603
    _redact = redact


def set_exit_log_writer(write: Callable[[str], None]) -> None:
    """Set the function that writes the log line before a fatal exit or a restart.

    The function must write that line after all earlier log lines, and must not wait for long.
    """
    global _write  # noqa: PLW0603
    _write = write


def set_exit_recorder(record: ExitRecorder) -> None:
    """Set the function that keeps the cause of a fatal exit or a restart for the next run. It must not wait long."""
    global _recorder  # noqa: PLW0603
    _recorder = record


def restart_process(reason: str, **facts: object) -> NoReturn:
    """Replace the process by a new process with the same command, and log the ``reason``.

    This never returns and runs no cleanup.

    A handler given to `set_restart_handler` must raise a BaseException, so that ordinary exception handlers cannot
    catch the restart.
    """
    _restart(reason, facts)
    raise SystemExit(0)


def set_restart_handler(replace: RestartHandler | None) -> None:
    """Replace the function with which `restart_process` restarts the process, or restore the default with None.

    Tests and the simulator pass a function that raises a BaseException instead.
    """
    global _restart  # noqa: PLW0603
    _restart = _log_and_reexec_process if replace is None else replace


@contextmanager
def raise_instead_of_exiting() -> Iterator[None]:
    """Make `exit_fatally` raise FatalExit instead of ending the process, during the ``with`` block.

    Use this only where a store is merely examined and nothing is served.
    """

    def stop(code: ExitCode, reason: str, facts: dict[str, object]) -> None:
        raise FatalExit(code, reason, facts)

    global _stop  # noqa: PLW0603
    outer = _stop
    _stop = stop
    try:
        yield
    finally:
        _stop = outer


def failpoint(name: str) -> None:
    """Mark a place in the code at which a test can make the node fail.

    If `arm_failpoint` has set an action for this visit of the failpoint `name`, run that action.
    """
    armed = _armed_failpoints.get(name)
    if armed is None:
        return
    remaining, action = armed
    if remaining > 1:
        _armed_failpoints[name] = (remaining - 1, action)
        return
    del _armed_failpoints[name]
    action()


def arm_failpoint(name: str, nth: int, action: Callable[[], None]) -> None:
    """Run `action` at the `nth` visit (1 = the next) of the failpoint `name`, once."""
    if nth < 1:
        raise ValueError(f"failpoint {name}: the number of the visit starts at 1, got {nth}")
    _armed_failpoints[name] = (nth, action)


def disarm_failpoints() -> None:
    """Forget every armed failpoint."""
    _armed_failpoints.clear()
