"""Adjusts settings of the process and the interpreter: private memory, open files, priority, garbage collection and
signals.
"""

import asyncio
import gc
import os
import resource
import signal
import sys
from collections.abc import Awaitable, Coroutine, Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Any

from cluster.runtime import system
from cluster.runtime.clock import SystemClock, sleep_blocking
from cluster.runtime.together import run_until_first_ends

_OPEN_FILES_MAX = 65_536
_THREAD_SWITCH_INTERVAL_SECONDS = 0.0002
_WORK_SLICE_SECONDS = 0.02
_REST_TIMES = 4
_REST_SECONDS_MAX = 1.0
_FULL_THROTTLING_SECONDS = 20.0
_GC_THRESHOLDS = (8_000, 1, 3_000)
"""The young generations stay small, since a collection blocks the event loop for about a microsecond for each object.

A node makes hardly any cyclic garbage, so a full collection can be very rare.
"""
_NICENESS_INCREMENT = 10
"""A background thread's niceness is raised by this much, which leaves it about a tenth of a busy core.

With the lowest priority the thread would get only a hundredth, and its work could pile up.
"""


def disable_core_dumps() -> None:
    """Prevent core dumps, since they would contain keys."""
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    system.forbid_memory_dumps()


def raise_open_file_limit(least: int) -> bool:
    """Raise the soft limit of open files as far as possible. Return whether the resulting limit is at least `least`.

    Shells and containers often allow only 1,024 open files. Connections alone can use those up, and then the store
    cannot open its next file.
    """
    return system.raise_open_file_limit_towards(_OPEN_FILES_MAX) >= least


def lower_thread_priority(name: str) -> None:
    """Lower the priority of this process's threads whose name begins with ``name``."""
    system.set_thread_niceness(name, os.getpriority(os.PRIO_PROCESS, 0) + _NICENESS_INCREMENT)


@contextmanager
def throttle_cpu_usage() -> Iterator[None]:
    """Limit the process to a fifth of a core during the ``with`` block.

    A timer interrupts the process, which then sleeps four times as long as it has worked.

    This protects a node on the same machine better than a low priority alone. A process that has just woken may have to
    wait until the running process has used up its time slice, whatever their priorities. A node wakes several times for
    each change, so its callers would notice those waits.

    Where other programs keep the processors busy, the work takes longer, and so do the sleeps, up to a second each.
    After twenty seconds, the time spent waiting for a processor counts as sleep instead. Otherwise the check of a
    snapshot would fall behind under a moderate load, and the Raft log, which cannot be compacted before that check
    ends, would grow without a bound.
    """
    clock = SystemClock()
    began = clock.monotonic()
    is_resting = False
    gives_way_until = began + _FULL_THROTTLING_SECONDS

    def rest(_number: int, _frame: object) -> None:
        nonlocal began, is_resting
        if is_resting:  # the timer counts the work of other threads, too, so the signal may come again at any line here
            return
        is_resting = True
        worked = clock.monotonic() - began
        if began < gives_way_until:
            sleep_blocking(min(_REST_TIMES * worked, _REST_SECONDS_MAX))
        else:
            sleep_blocking(max(0.0, (_REST_TIMES + 1) * _WORK_SLICE_SECONDS - worked))
        began = clock.monotonic()
        is_resting = False

    signal.signal(signal.SIGPROF, rest)
    signal.siginterrupt(signal.SIGPROF, False)
    signal.setitimer(signal.ITIMER_PROF, _WORK_SLICE_SECONDS, _WORK_SLICE_SECONDS)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_PROF, 0)


def tune_for_low_latency() -> None:
    """Tune the interpreter for one busy event loop beside a writing thread. Call this once all modules are loaded.

    Without the tuning, a thread that has finished a write waits up to 5 ms for the event loop's thread, and the garbage
    collector scans all loaded modules again and again.
    """
    sys.setswitchinterval(_THREAD_SWITCH_INTERVAL_SECONDS)
    gc.collect()
    gc.freeze()
    gc.set_threshold(*_GC_THRESHOLDS)


def catch_stop_signals() -> Awaitable[object]:
    """Catch SIGTERM and SIGINT from now on. Return an awaitable that completes when the first of these signals arrives.

    Call this before the program reports that it is ready, since a script may then send a signal at once.
    """
    received = asyncio.Event()
    loop = asyncio.get_running_loop()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, received.set)
    return loop.create_task(received.wait())


def release_stop_signals() -> None:
    """Undo ``catch_stop_signals``, so that SIGTERM and Ctrl-C end the program again."""
    loop = asyncio.get_running_loop()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.remove_signal_handler(number)


@contextmanager
def unwind_on_sigterm() -> Iterator[None]:
    """Let SIGTERM raise SystemExit during the block, so that its cleanup runs. Only the main thread gets signals."""
    with ExitStack() as stack:
        with suppress(ValueError):
            usual = signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
            stack.callback(signal.signal, signal.SIGTERM, usual)
        yield


async def run_until_stop_signal(work: Coroutine[Any, Any, None]) -> None:
    """Run the coroutine until it ends, or until the first SIGTERM or SIGINT cancels it."""
    await run_until_first_ends(work, catch_stop_signals())
