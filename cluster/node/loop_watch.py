"""Finds out which route or job blocks a node's event loop.

While the node is busy, a thread pings the loop a few times a second. Only while a ping goes unanswered does it look at
the loop's stack, so requests and jobs pay nothing for being named.
"""

import asyncio
import sys
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from types import FrameType
from typing import NamedTuple

import structlog
from aiohttp import web

from cluster.runtime.clock import Clock, read_cpu_seconds, read_thread_cpu_seconds

PING_SECONDS = 0.25
BUSY_CPU_SECONDS_MIN = 0.01
"""No ping is sent if the process has used less since the last one was due. It would wake an idle node twice more."""
SAMPLE_SECONDS = 0.05
LOGGED_SECONDS_MIN = 0.2
_LOOP_MODULES = ("asyncio.runners", "asyncio.events", "asyncio.base_events")
_ROUTES_WITHOUT_REQUEST = {"FastPath._serve_proposal": "POST /transition"}

_log = structlog.get_logger(__name__)


class Block(NamedTuple):
    """Describes a time in which the node's own ``work`` has kept its loop from everything else."""

    work: str
    seconds: float
    ended_at: float


@dataclass(slots=True)
class _Ping:
    sent_at: float
    process_cpu_seconds: float
    """Is the processor time of the process when the previous ping was due."""
    answered: threading.Event = field(default_factory=threading.Event)
    samples: list[tuple[str, str]] = field(default_factory=list)
    """Each names the route or job that ran, and its innermost function."""


class LoopWatch:
    """Logs each long block of the loop. Use it only on that loop."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._ping: _Ping | None = None
        self._cpu_seconds = read_thread_cpu_seconds()
        self._last_block: Block | None = None

    @contextmanager
    def watch(self) -> Iterator[None]:
        closing = threading.Event()
        arguments = (asyncio.get_running_loop(), threading.get_ident(), closing)
        thread = threading.Thread(target=self._keep_pinging, args=arguments, daemon=True)
        thread.start()
        try:
            yield
        finally:
            closing.set()
            self._answer_ping()
            thread.join()

    def find_last_block(self) -> Block | None:
        """Return the last long block, even if it has ended only now."""
        self._answer_ping()
        return self._last_block

    def _keep_pinging(self, loop: asyncio.AbstractEventLoop, loop_thread: int, closing: threading.Event) -> None:
        used = read_cpu_seconds()
        while not closing.wait(PING_SECONDS):
            used_before = used
            used = read_cpu_seconds()
            if used - used_before < BUSY_CPU_SECONDS_MIN:
                continue
            ping = self._ping = _Ping(self._clock.monotonic(), used_before)
            loop.call_soon_threadsafe(self._answer_ping)
            while not (ping.answered.wait(SAMPLE_SECONDS) or closing.is_set()):
                if sample := name_running_work(sys._current_frames().get(loop_thread)):
                    ping.samples.append(sample)

    def _answer_ping(self) -> None:
        ping = self._ping
        if ping is None or ping.answered.is_set():
            return
        now = self._clock.monotonic()
        seconds = now - ping.sent_at
        previous_cpu_seconds = self._cpu_seconds
        self._cpu_seconds = read_thread_cpu_seconds()
        ping.answered.set()
        cpu_seconds = min(self._cpu_seconds - previous_cpu_seconds, read_cpu_seconds() - ping.process_cpu_seconds)
        # A process that is stopped, or waits for its disk, also stands in some function, but uses no processor time.
        is_own_work = cpu_seconds >= min(seconds / 2, PING_SECONDS + LOGGED_SECONDS_MIN)
        if seconds >= LOGGED_SECONDS_MIN and is_own_work and ping.samples:
            samples = list(ping.samples)
            [(work, _)] = Counter(work for work, _ in samples).most_common(1)
            [(function, _)] = Counter(function for each, function in samples if each == work).most_common(1)
            self._last_block = Block(work, min(seconds, cpu_seconds), now)
            _log.warning("blocked", by=work, function=function, seconds=round(seconds, 2))


def name_running_work(innermost: FrameType | None) -> tuple[str, str] | None:
    """Name the route or job on a loop's stack, and its innermost function in SWOOSH. Return None if there is none."""
    frames = [each for each in _iter_frames_of_callback(innermost) if _is_own_code(each)]
    if not frames:
        return None
    function = _name_function(frames[0])
    frames.reverse()
    if route := next(filter(None, map(_find_route, frames)), None):
        return f"the route {route}", function
    job = next((each for each in frames if not each.f_code.co_name.startswith(("_", "<"))), frames[0])
    return f"the job {_name_function(job)}", function


def _iter_frames_of_callback(frame: FrameType | None) -> Iterator[FrameType]:
    while frame is not None and frame.f_globals.get("__name__") not in _LOOP_MODULES:
        yield frame
        frame = frame.f_back


def _is_own_code(frame: FrameType) -> bool:
    module: str = frame.f_globals.get("__name__", "")
    return module.startswith(("cluster.", "swoosh.")) and module != "cluster.runtime.eager"


def _name_function(frame: FrameType) -> str:
    return f"{frame.f_globals['__name__']}.{frame.f_code.co_qualname}"


def _find_route(frame: FrameType) -> str | None:
    """Return the route's pattern and not the request's path, which may have a secret or the name of a project."""
    request = frame.f_locals.get("request")
    match = request._match_info if isinstance(request, web.Request) else None
    if match is not None and match.route.resource is not None:
        return f"{match.route.method} {match.route.resource.canonical}"
    return _ROUTES_WITHOUT_REQUEST.get(frame.f_code.co_qualname)
