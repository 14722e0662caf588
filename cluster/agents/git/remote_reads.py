"""Remembers the outcomes of a clone's fetches: what they saw, and what keeps failing.

Fetches happen deep inside many calls. So a command that runs several drivers names its clock once, with
``share_remote_reads``, and that covers the calls in the block and the asyncio tasks that they start.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from functools import lru_cache
from pathlib import Path
from typing import NamedTuple

from cluster.runtime.clock import Clock, SystemClock

RETRY_AT_ONCE_SECONDS = 10.0
PAUSE_SECONDS_MAX = 30.0
BROKEN_TRANSFER_PAUSE_SECONDS_MAX = 300.0
"""Is longer than the usual pause, because each try downloads the same data again."""
REMEMBERED_SECONDS = 600.0
_SHARED_REMOTES_MAX = 1_024


class FetchFailure(NamedTuple):
    """Describes a fetch that has failed at each try from ``since`` on."""

    message: str
    since: float
    retry_at: float


class RemoteReads:
    """Holds the recent reads of one remote of one clone. A ``request`` is the refspecs of a fetch.

    Each request backs off by itself, since small fetches may work while a large one breaks.
    """

    def __init__(self, clock: Clock) -> None:
        self.clock = clock
        self._tips: dict[str, tuple[str, float]] = {}
        self._failures: dict[tuple[str, ...], FetchFailure] = {}

    def find_recent_tip(self, ref: str, seconds: float) -> str | None:
        """Return the commit of a ref, if it was read in the last ``seconds`` and no fetch has failed since."""
        if ref not in self._tips:
            return None
        commit, read_at = self._tips[ref]
        return commit if self.clock.monotonic() < read_at + seconds else None

    def record_tips(self, refs: Iterable[str], tips: Mapping[str, str]) -> None:
        """Record a read of ``refs``, of which those in ``tips`` exist."""
        now = self.clock.monotonic()
        self._tips = {ref: each for ref, each in self._tips.items() if now < each[1] + REMEMBERED_SECONDS}
        for ref in refs:
            if ref in tips:
                self._tips[ref] = tips[ref], now
            else:
                self._tips.pop(ref, None)

    def forget_tips(self) -> None:
        self._tips.clear()

    def find_failure(self, request: tuple[str, ...]) -> FetchFailure | None:
        """Return the request's last failure, unless it has succeeded since, or that was long ago."""
        oldest = self.clock.monotonic() - REMEMBERED_SECONDS
        self._failures = {key: each for key, each in self._failures.items() if each.retry_at > oldest}
        return self._failures.get(request)

    def record_success(self, request: tuple[str, ...]) -> None:
        self._failures.pop(request, None)

    def record_failure(self, request: tuple[str, ...], message: str, *, has_received_data: bool) -> None:
        """Pause a request for as long as it has been failing, so that the pause doubles up to its limit."""
        now = self.clock.monotonic()
        earlier = self._failures.get(request)
        since = earlier.since if earlier else now
        limit = BROKEN_TRANSFER_PAUSE_SECONDS_MAX if has_received_data else PAUSE_SECONDS_MAX
        pause = min(now - since, limit) if now - since >= RETRY_AT_ONCE_SECONDS else 0.0
        self._failures[request] = FetchFailure(message, since, now + pause)


_GET_SHARED_READS: ContextVar[Callable[[Path, str], RemoteReads]] = ContextVar("get_shared_reads")


@contextmanager
def share_remote_reads(clock: Clock) -> Iterator[None]:
    """Let all readers of a remote that are created in the block share their reads, and back off together."""

    @lru_cache(maxsize=_SHARED_REMOTES_MAX)
    def get_shared_reads(_folder: Path, _remote: str) -> RemoteReads:
        return RemoteReads(clock)

    token = _GET_SHARED_READS.set(get_shared_reads)
    try:
        yield
    finally:
        _GET_SHARED_READS.reset(token)


def get_remote_reads(folder: Path, remote: str) -> RemoteReads:
    """Return the shared reads of a remote of the clone in ``folder``. Outside a block, a reader gets its own."""
    get_shared_reads = _GET_SHARED_READS.get(None)
    return get_shared_reads(folder, remote) if get_shared_reads else RemoteReads(SystemClock())
