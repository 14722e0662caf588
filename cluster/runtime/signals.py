"""Installs the signal handlers that all of SWOOSH's programs share.

* SIGTERM (service managers) and SIGINT (Ctrl+C) shut a program down gracefully.
* SIGHUP does the same if the terminal was closed. From anywhere else (log rotation, ``systemctl kill``) it has no
  effect, and neither have SIGUSR1 and SIGUSR2: programs notice by themselves which files have changed.
* SIGQUIT (Ctrl+\\) ends a program at once.

A program imports this module before all others, because a signal may arrive while it is still loading.

Child processes inherit an ignored signal, but not a handler. So SIGUSR1 and SIGUSR2 get a handler that does nothing,
and agents and checks start with the defaults. Without a terminal, SIGHUP is ignored by children too, as under `nohup`.
"""

import os
import signal


def _exit_immediately(_number: int, _frame: object) -> None:
    """Handle SIGTERM during the start by exiting at once.

    That is safe because nothing is served yet, and the store survives a crash.
    """
    os._exit(128 + signal.SIGTERM)


def _do_nothing(_number: int, _frame: object) -> None:
    pass


def _has_terminal() -> bool:
    """Return whether this process has a controlling terminal. Return False if that terminal has been closed."""
    try:
        os.close(os.open("/dev/tty", os.O_RDWR | os.O_NOCTTY))
    except OSError:
        return False
    return True


def _terminate_if_terminal_closed(_number: int, _frame: object) -> None:
    if not _has_terminal():
        signal.raise_signal(signal.SIGTERM)


if os.getpid() == 1:  # Linux ignores SIGTERM for the first process of a container unless it has a handler
    signal.signal(signal.SIGTERM, _exit_immediately)
for _number in (signal.SIGUSR1, signal.SIGUSR2):
    signal.signal(_number, _do_nothing)
    signal.siginterrupt(_number, False)  # system calls of libraries go on, as if the signal were ignored
# The image's entry point blocks SIGTERM, and a node that restarts itself blocks the other two, until now.
signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGTERM, signal.SIGUSR1, signal.SIGUSR2})
if signal.getsignal(signal.SIGHUP) is signal.SIG_DFL:  # `nohup` has it ignored
    signal.signal(signal.SIGHUP, _terminate_if_terminal_closed if _has_terminal() else signal.SIG_IGN)
