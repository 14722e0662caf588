"""Finds out when a request on WHOOSH's routes was sent, in the log's time, with every error in the request's favour.

A request's age counts from when it reached this machine, which may be long before this process reads it. Linux's
sockets know that time. Elsewhere, a node only knows when it last ran. The age is converted with the clocks of all
members, because any of them may have stamped a recent step, and this node's own clock may be wrong.
"""

import socket
import struct
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import NamedTuple

from aiohttp import web

from cluster.http.connections import HttpConnectionHandler
from cluster.http.request import NODE_APP_KEY
from cluster.http.whoosh.lateness import SendTime, build_never_late_time
from cluster.node.node import Node
from cluster.raft.skew import ClockRange
from cluster.runtime.clock import Clock, TimerHandle
from swoosh import limits, log_time, wal

IMPORT_HEADER = "X-Swoosh-Import"
"""`swoosh whoosh import` sends this header. Such a request is never late, the deadline of an imported council may have
passed, and an imported task gets a project if its repository has none.
"""
IS_DECIDED_BY_WHOOSH_KEY = web.RequestKey("is_decided_by_whoosh", bool)
"""Is set on a request that WHOOSH answers, and that this cluster only follows. Such a request is never late."""
type FirstClaimCheck = Callable[[str], Awaitable[str | None]]
"""Returns why to refuse a task's first claim to the given agent, or None."""
FIRST_CLAIM_CHECK_KEY = web.RequestKey[FirstClaimCheck]("first_claim_check")
"""Is set while the nodes have a WHOOSH."""
SOCKET_AGE_ERROR_US = 10_000
"""The kernel counts a socket's times in ticks, which are at most this long."""
FRESH_US = 20_000
"""A request that has waited no longer than this counts as sent after every step that this node has applied."""
SMALL_CLOCK_STEP_US = 500_000
"""If the clocks were set back by less than this, a request that has waited for longer is still recognised as late."""
DISPUTED_CLOCKS_US = 2_000_000
"""If the leader's clock is known less exactly than this, a member's clock is wrong, and it may be the leader's."""
LONG_WAIT_US = 500_000
"""While the clocks are disputed, a request that has waited for longer than this may have been overtaken."""
WAKEUP_SECONDS = 0.25
FREEZE_US_MIN = 500_000
BACKLOG_US = 1_000_000
"""For this long after a freeze, a request that is read may have arrived during the freeze."""
_TCP_INFO = 11
_TCP_INFO_START = struct.Struct("52xI")
"""Is the beginning of Linux's `struct tcp_info`, up to `tcpi_last_data_recv`."""
_HAS_TCP_INFO = getattr(socket, "TCP_INFO", None) == _TCP_INFO


class FreezeDetector:
    """Notices when this process has not run for a while. It starts only on a node that needs it."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._timer: TimerHandle | None = None
        self._awake_us = 0
        self._frozen_from_us = 0
        self._backlog_until_us = 0

    def start(self) -> None:
        """Begin to watch, unless that has begun."""
        if self._timer is None:
            self._awake_us = self._clock.uptime_us()
            self._wake_up()

    def stop(self) -> None:
        """Stop watching."""
        if self._timer is not None:
            self._timer.cancel()

    def estimate_longest_wait_us(self) -> int:
        """Return how long a request that is read now may have waited, or 0 if there was no freeze just now."""
        self.start()
        now_us = self._note_awake()
        return now_us - self._frozen_from_us if now_us < self._backlog_until_us else 0

    def _wake_up(self) -> None:
        self._note_awake()
        self._timer = self._clock.call_later(WAKEUP_SECONDS, self._wake_up)

    def _note_awake(self) -> int:
        now_us = self._clock.uptime_us()
        if now_us - self._awake_us > FREEZE_US_MIN:
            if self._awake_us >= self._backlog_until_us:
                self._frozen_from_us = self._awake_us
            self._backlog_until_us = now_us + BACKLOG_US
        self._awake_us = now_us
        return now_us


class _Arrival(NamedTuple):
    """Holds the uptimes between which a request has reached this machine, and the log's time that it surely follows.

    ``read_us`` is the uptime at which this process began to serve it.
    """

    earliest_us: int
    latest_us: int
    applied_ms: int
    read_us: int


FREEZE_DETECTOR = web.AppKey("freeze_detector", FreezeDetector)
STATED_TIME_KEY = web.RequestKey("stated_ms", int)
"""Holds the time by which a request's headers say that it was sent, if they can be believed."""
_ARRIVAL_KEY = web.RequestKey("arrival", _Arrival)


async def run_freeze_detector(app: web.Application) -> AsyncIterator[None]:
    """Watch for freezes while ``app`` runs, if no socket on this system knows a request's age."""
    if not _HAS_TCP_INFO:
        app[FREEZE_DETECTOR].start()
    yield
    app[FREEZE_DETECTOR].stop()


def record_arrival(request: web.Request) -> None:
    """Measure how long a request has waited. Call this before the first `await`, while its socket is still open."""
    node = request.app[NODE_APP_KEY]
    age_us = _read_socket_age_us(request)
    now_us = node.clock.uptime_us()
    if age_us is None:
        longest_us = request.app[FREEZE_DETECTOR].estimate_longest_wait_us()
        shortest_us = 0
    else:
        longest_us = shortest_us = max(0, age_us - SOCKET_AGE_ERROR_US)
    applied_ms = node.machine.position.stamp_us // 1000 if longest_us <= FRESH_US else _read_own_step_ms(request)
    request[_ARRIVAL_KEY] = _Arrival(now_us - longest_us, now_us - shortest_us, applied_ms, now_us)


def record_step_of_connection(request: web.Request, project_id: str, seq: int) -> None:
    """Note that a request has caused this record, which the next request on its connection then follows.

    A caller may send that next request before the response, so its age alone would make it seem late.
    """
    if isinstance(request.protocol, HttpConnectionHandler):
        request.protocol.last_record = (project_id, seq)


def _read_own_step_ms(request: web.Request) -> int:
    """Return the log's time of the last step that a request on this connection has caused, or 0."""
    record = request.protocol.last_record if isinstance(request.protocol, HttpConnectionHandler) else None
    data = request.app[NODE_APP_KEY].store.read_wal_record(*record) if record else None
    return wal.decode_wal_record(data).timestamp // 1000 if data else 0


def get_earliest_arrival_us(request: web.Request) -> int:
    """Return the earliest uptime at which a request may have reached this machine. It needs `record_arrival`."""
    return request[_ARRIVAL_KEY].earliest_us


def get_latest_arrival_us(request: web.Request) -> int:
    """Return the uptime by which a request had reached this machine. It needs `record_arrival`."""
    return request[_ARRIVAL_KEY].latest_us


def _read_socket_age_us(request: web.Request) -> int | None:
    """Return how long ago the request's connection last received data, or None if that is unknown."""
    connection = request.get_extra_info("socket")
    if connection is None:
        return None
    try:
        info = connection.getsockopt(socket.IPPROTO_TCP, _TCP_INFO, _TCP_INFO_START.size) if _HAS_TCP_INFO else b""
        age_ms: int = _TCP_INFO_START.unpack(info)[0]
    except OSError, struct.error:
        return None
    return age_ms * 1000


def estimate_send_time(request: web.Request) -> SendTime:
    """Return what is known now about when a request was sent. `record_arrival` must have seen the request."""
    node = request.app[NODE_APP_KEY]
    arrival = request[_ARRIVAL_KEY]
    known_clocks = node.raft.estimate_leader_clocks()
    clocks = known_clocks or ClockRange(0, 0)
    offset_us = node.clock.wall_us() - node.clock.uptime_us()
    earliest_us = arrival.earliest_us - 2 * SOCKET_AGE_ERROR_US + offset_us + clocks.least_us
    earliest_ms = _convert_to_log_ms(node, earliest_us) if known_clocks else arrival.applied_ms
    if _were_clocks_set_back(node, arrival, clocks):
        clocks = clocks._replace(most_us=clocks.most_us + SMALL_CLOCK_STEP_US)
    if (
        _were_clocks_set_back(node, arrival, clocks)
        or IMPORT_HEADER in request.headers
        or IS_DECIDED_BY_WHOOSH_KEY in request
    ):
        return build_never_late_time(earliest_ms)
    latest_ms = max(arrival.applied_ms, _convert_to_log_ms(node, arrival.latest_us + offset_us + clocks.most_us))
    are_clocks_disputed = clocks.most_us - clocks.least_us > DISPUTED_CLOCKS_US
    has_waited_long = arrival.read_us - arrival.earliest_us > LONG_WAIT_US
    lead_us = clocks.least_us if are_clocks_disputed and has_waited_long else clocks.most_us
    possible_ms = max(arrival.applied_ms, _convert_to_log_ms(node, arrival.earliest_us + offset_us + lead_us))
    stated_ms = request.get(STATED_TIME_KEY, limits.HLC_MS_MAX)
    return SendTime(latest_ms if known_clocks else limits.HLC_MS_MAX, possible_ms, stated_ms, earliest_ms)


def _were_clocks_set_back(node: Node, arrival: _Arrival, clocks: ClockRange) -> bool:
    """Return whether the log is ahead of the fastest clock, or was so when the request was read."""
    fastest_us = node.clock.wall_us() + clocks.most_us
    if node.machine.position.stamp_us // 1000 > _convert_to_log_ms(node, fastest_us):
        return True
    served_for_us = node.clock.uptime_us() - arrival.read_us
    return arrival.applied_ms > _convert_to_log_ms(node, fastest_us - served_for_us)


def get_strictest_send_time(request: web.Request) -> SendTime:
    """Return a send time that needs no clock. A request that is on time by it is also on time by the estimate."""
    applied_ms = request[_ARRIVAL_KEY].applied_ms
    return SendTime(applied_ms, applied_ms, request.get(STATED_TIME_KEY, limits.HLC_MS_MAX), applied_ms)


def estimate_arrival_ms(request: web.Request) -> int:
    """Return when a request has reached this machine, by the fastest clock that may stamp log entries."""
    node = request.app[NODE_APP_KEY]
    clocks = node.raft.estimate_leader_clocks() or ClockRange(0, 0)
    age_us = node.clock.uptime_us() - request[_ARRIVAL_KEY].latest_us
    return _convert_to_log_ms(node, node.clock.wall_us() + clocks.most_us - age_us)


def _convert_to_log_ms(node: Node, wall_us: int) -> int:
    return log_time.convert_to_log_time_us(node.machine, wall_us) // 1000
