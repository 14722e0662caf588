"""Settings of the process and the interpreter: private memory, open files, priority, garbage collection and signals."""

from __future__ import annotations

import asyncio
import ctypes
import gc
import os
import resource
import signal
import sys
from collections.abc import Awaitable, Coroutine, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from cluster.runtime.clock import SystemClock, stand_still
from cluster.runtime.together import until_one_ends

_PR_SET_PDEATHSIG = 1
_PR_SET_DUMPABLE = 4
_FILES_MAX = 65_536
_SWITCH_SECONDS = 0.0002
_WORK_SECONDS = 0.02
_REST_TIMES, _REST_SECONDS_MAX = 4, 1.0
_GARBAGE_THRESHOLDS = (50_000, 20, 50)
_LOWER_BY = 10
"""In steps of niceness. On a busy core, a thread then gets about a tenth. With the lowest priority it would get a
hundredth, and its work could pile up."""
_THREADS = Path("/proc/self/task")


def no_core_dumps() -> None:
    """Prevent core dumps, since they would contain keys.

    The limit stops dump files. Where dumps are piped to a program instead, Linux checks whether the process may be
    dumped at all (prctl(2)); that setting also keeps other processes of the same user from reading its memory.
    """
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    _prctl(_PR_SET_DUMPABLE, 0)


def allow_files(least: int) -> bool:
    """Raise the soft limit of open files as far as possible. Returns False if the hard limit is below `least`.

    Shells and containers often allow only 1,024. Connections alone can use those up, and then the store cannot open its
    next file.
    """
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    most = _FILES_MAX if hard == resource.RLIM_INFINITY else min(hard, _FILES_MAX)
    if soft != resource.RLIM_INFINITY and soft < most:
        resource.setrlimit(resource.RLIMIT_NOFILE, (most, hard))
    return most >= least


def end_with_parent(number: signal.Signals = signal.SIGKILL) -> None:
    """Have the kernel end this helper process when its parent dies. A killed node cannot end its helpers; without this,
    they would go on running beside the restarted node."""
    _prctl(_PR_SET_PDEATHSIG, number)


def working_in(folder: Path, variable: str) -> Iterator[int]:
    """The processes whose present folder is this one or below it, and that were started with ``NAME=value``. Only Linux
    tells.

    Both must hold: a person's shell may stand in the folder, and a daemon for everybody may have been started there.
    """
    folder = folder.resolve()  # as Linux names it
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # it has ended, or belongs to somebody else
            is_here = (process / "cwd").readlink().is_relative_to(folder)
            if is_here and variable.encode() in (process / "environ").read_bytes().split(b"\0"):
                yield int(process.name)


def run_when_idle() -> None:
    """Use only processor time that no other process wants. For background work that is not urgent."""
    if sys.platform == "linux":
        os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
    else:
        os.nice(19)


def lower_threads(name: str) -> None:
    """Let the other threads of this process go before those whose name begins with ``name``. Only Linux has priorities
    for threads."""
    niceness = os.getpriority(os.PRIO_PROCESS, 0) + _LOWER_BY
    for thread in _THREADS.iterdir() if _THREADS.exists() else ():
        with suppress(OSError):  # it has just ended
            if (thread / "comm").read_text().startswith(name):
                os.setpriority(os.PRIO_PROCESS, int(thread.name), niceness)


@contextmanager
def resting() -> Iterator[None]:
    """Rest after each few milliseconds of work, wherever the program is, for four times as long as the work took.

    A low priority is not enough: a process that has just woken may have to wait until the running one has used up its
    time slice, whatever its priority. A node wakes several times for each change, and its callers would feel that.
    Where other programs keep the processors busy, the work takes longer, and so do the rests, up to a second each.
    """
    clock = SystemClock()
    began, is_resting = clock.monotonic(), False

    def rest(_number: int, _frame: object) -> None:
        nonlocal began, is_resting
        if is_resting:  # the timer counts the work of other threads, too, so the signal may come again at any line here
            return
        is_resting = True
        stand_still(min(_REST_TIMES * (clock.monotonic() - began), _REST_SECONDS_MAX))
        began = clock.monotonic()
        is_resting = False

    signal.signal(signal.SIGPROF, rest)
    signal.siginterrupt(signal.SIGPROF, False)
    signal.setitimer(signal.ITIMER_PROF, _WORK_SECONDS, _WORK_SECONDS)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_PROF, 0)


def prefer_short_waits() -> None:
    """Tune the interpreter for one busy event loop beside a writing thread. Call it when all modules are loaded.

    By default, a thread that has finished a write waits up to 5 ms for the loop, and the garbage collector scans all
    loaded modules again and again.
    """
    sys.setswitchinterval(_SWITCH_SECONDS)
    gc.collect()
    gc.freeze()
    gc.set_threshold(*_GARBAGE_THRESHOLDS)


def stop_signal() -> Awaitable[object]:
    """Catch SIGTERM and SIGINT from now on; the result waits for the first one.

    Call it before the program serves anybody or says that it does: a script may answer with a signal at once.
    """
    told = asyncio.Event()
    loop = asyncio.get_running_loop()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, told.set)
    return loop.create_task(told.wait())


async def until_stopped(work: Coroutine[Any, Any, None]) -> None:
    """Do this work until it ends, or the first SIGTERM or SIGINT cancels it."""
    await until_one_ends(work, stop_signal())


def _prctl(option: int, value: int) -> None:
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(option, value, 0, 0, 0)
