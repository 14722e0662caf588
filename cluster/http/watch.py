"""`GET /watch`: accepted transitions as Server-Sent Events, in the order in which this node applied them.

Events are notifications, not records: for certainty, read `/state` or `/wal`. A reader that cannot keep up is
disconnected and can resume where it stopped. A slow stream delays nothing else.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress

import msgspec
from aiohttp import web

from cluster.http import responses
from cluster.http.members import MEMBERS_EVENT, Cached
from cluster.http.request import NODE, consistent, is_number, number, project_of
from cluster.node.node import Node
from cluster.runtime.clock import Clock, done_by
from swoosh import wal
from swoosh.errors import Malformed
from swoosh.machine import Applied
from swoosh.outcome import Code
from swoosh.retention import Removal

routes = web.RouteTableDef()

EVERY_PROJECT = "*"
EVENTS_HELD = 1_024
RECENT = 50
SAMPLE_SECONDS = 2.0
REPLAY_SLICE = 64
HEARTBEAT_SECONDS = 5.0
"""Proxies close a silent stream after 10 s or more. A node that is cut off ends its streams with the next heartbeat."""
CUT_OFF_SECONDS = 10.0
"""A node without contact to a leader for this long ends its streams."""


class Event(msgspec.Struct, frozen=True):
    """One accepted transition; `data` is the WAL record as hashed."""

    project: str
    index: int
    seq: int
    data: bytes

    def encode(self) -> bytes:
        """The event as sent on the stream."""
        return b"id: %d.%d\nevent: transition\ndata: %b\n\n" % (self.index, self.seq, self.data)


class Watcher:
    """The events that one reader has not received yet. If there are too many, the reader is disconnected."""

    leader_event = b""
    """The event about a new leader that is still to be sent; only a `SamplingWatcher` gets one."""

    def __init__(self, project: str) -> None:
        self._project = project
        self._events: deque[Event] = deque()
        self._woken: asyncio.Future[object] = asyncio.get_running_loop().create_future()
        self.over = False

    def see(self, events: Iterable[Event]) -> None:
        """Queue the events for this reader."""
        self._events += [event for event in events if self._project in (EVERY_PROJECT, event.project)]
        if len(self._events) > EVENTS_HELD:
            self.over = True
        if self._events:
            self.wake()

    def on_leader(self, event: bytes) -> None:
        """Ignore a change of leader: readers of every transition do not get that event."""

    def end(self) -> None:
        """End the stream."""
        self.over = True
        self.wake()

    def wake(self) -> None:
        if not self._woken.done():
            self._woken.set_result(None)

    async def next(self, clock: Clock, seconds: float) -> list[Event]:
        """The events since the last call; empty if none came within `seconds`."""
        if not self._events and not self.over:
            await done_by(clock, clock.monotonic() + seconds, self._woken)
            self._woken = asyncio.get_running_loop().create_future()
        events, self._events = list(self._events), deque()
        return events


class Recent:
    """The newest events of a project, or of all. Sampling watchers of all projects share one instance, so an entry
    costs the node the same however many pages are open.
    """

    def __init__(self, project: str, past: Iterable[Event] = ()) -> None:
        self.project = project
        self._events: deque[Event | None] = deque(maxlen=RECENT)
        """None keeps the place of an event whose record was removed, since watchers count the places."""
        self.count = 0
        """How many events there were; the newest of them are kept."""
        self.see(past)

    def see(self, events: Iterable[Event]) -> None:
        """Add those of the events that belong here."""
        fresh = [event for event in events if self.project in (EVERY_PROJECT, event.project)]
        self._events += fresh
        self.count += len(fresh)

    def forget(self, removal: Removal) -> None:
        """Drop the events whose records were removed."""
        for place, event in enumerate(list(self._events)):
            if event and event.project == removal.project and event.seq <= removal.upto:
                self._events[place] = None

    def newest(self, most: int) -> list[Event]:
        """At most so many of the newest events, oldest first."""
        return [event for event in list(self._events)[max(0, len(self._events) - most) :] if event]


class SamplingWatcher(Watcher):
    """Gets only the newest events, every `SAMPLE_SECONDS`: enough for a person, and cheap however much happens.

    It learns at once that another member leads, so that a page need not ask for that all the time.
    """

    def __init__(self, recent: Recent, most: int) -> None:
        super().__init__(recent.project)
        self._recent = recent
        self._most = most
        self._count = 0
        self._has_begun = False

    def see(self, events: Iterable[Event]) -> None:
        if self._project != EVERY_PROJECT:  # `Watchers` fills the shared one
            self._recent.see(events)

    def on_leader(self, event: bytes) -> None:
        self.leader_event = event
        self.wake()

    async def next(self, clock: Clock, seconds: float) -> list[Event]:
        if self._has_begun and not self.over:
            await done_by(clock, clock.monotonic() + SAMPLE_SECONDS, self._woken)
            self._woken = asyncio.get_running_loop().create_future()
        self._has_begun = True
        fresh, self._count = self._recent.count - self._count, self._recent.count
        return self._recent.newest(min(fresh, self._most))


class Watchers:
    """Every open stream of one listener."""

    def __init__(self, most: int) -> None:
        self._most = most
        self._open: set[Watcher] = set()
        self._all = Recent(EVERY_PROJECT)
        self._ending = False

    @property
    def count(self) -> int:
        return len(self._open)

    @property
    def refusal(self) -> str | None:
        """Why no further stream can be opened; None if one can."""
        if self._ending:
            return "this node is shutting down"
        return f"{self._most} streams are open" if len(self._open) >= self._most else None

    def open(self, project: str, newest: int = 0) -> Watcher:
        """A watcher of all events, or with `newest` a sampling watcher that begins with so many past events."""
        watcher = Watcher(project) if not newest else SamplingWatcher(self._recent(project), newest)
        self._open.add(watcher)
        return watcher

    def _recent(self, project: str) -> Recent:
        return self._all if project == EVERY_PROJECT else Recent(project, self._all.newest(RECENT))

    def close(self, watcher: Watcher) -> None:
        self._open.discard(watcher)

    def see(self, applied: Applied) -> None:
        """Called for each applied entry."""
        if applied.records:
            events = [Event(record.project, record.index, record.seq, data) for record, data in applied.records]
            self._all.see(events)
            for watcher in self._open:
                watcher.see(events)
        for removal in applied.removals:
            self._all.forget(removal)

    def on_leader(self, leader: str | None) -> None:
        """Called when another member leads, or none."""
        event = b"event: leader\ndata: %b\n\n" % msgspec.json.encode({"leader": leader})
        for watcher in self._open:
            watcher.on_leader(event)

    async def stop(self, app: web.Application) -> None:
        """End every stream and open no more. Readers resume on another node."""
        self._ending = True
        for watcher in self._open:
            watcher.end()


WATCHERS = web.AppKey("watchers", Watchers)


@routes.get("/watch", allow_head=False)
async def get_watch(request: web.Request) -> web.StreamResponse:
    """Stream the events of `project` (`*` for all) after `from` or `Last-Event-ID`. The stream of one project resumes
    without a gap, unless records were removed.
    """
    node, watchers = request.app[NODE], request.app[WATCHERS]
    project = EVERY_PROJECT if request.query.get("project") == EVERY_PROJECT else project_of(request)
    after, newest = _resume_after(request), number(request, "newest", 0, RECENT)
    await consistent(request)
    if watchers.refusal is not None:
        return responses.refuse(Code.OVERLOADED, watchers.refusal, admitted=False)
    headers = {
        "Content-Type": "text/event-stream",
        "Cache-Control": "no-store",
        "X-Accel-Buffering": "no",  # nginx would hold events back
    }
    stream = web.StreamResponse(headers=headers)
    stream.force_close()  # so that a reader whose stream ended connects anew, perhaps to another node
    with watching(request, project, newest) as watcher:
        await stream.prepare(request)
        sent = await _resume(stream, node, project, after, restored=_is_from_an_earlier_cluster(request))
        shows_members = newest and project == EVERY_PROJECT and after is None
        await _send(stream, node, watcher, sent, request.app[MEMBERS_EVENT] if shows_members else None)
    return stream


@contextmanager
def watching(request: web.Request, project: str, newest: int = 0) -> Iterator[Watcher]:
    """A watcher for the duration of a stream. The listener closes the connection if its reader stops reading."""
    watchers = request.app[WATCHERS]
    watcher = watchers.open(project, newest)
    try:
        with suppress(ConnectionError):  # its reader has left
            yield watcher
    finally:
        watchers.close(watcher)


async def _resume(stream: web.StreamResponse, node: Node, project: str, after: int | None, *, restored: bool) -> int:
    """Send what a reader has missed, or that it cannot be known. Returns the last sequence number sent."""
    found = node.machine.project(project) if project != EVERY_PROJECT else None
    if project != EVERY_PROJECT and found is None:
        await stream.write(b": there is no project %b yet\n\n" % project.encode())
    if after is not None and project == EVERY_PROJECT:
        await stream.write(_gap("* cannot be resumed"))
    elif restored:
        await stream.write(_gap("the cluster was restored from a backup, and may lack the last events"))
    elif after is not None and after > (found.seq if found is not None else 0):
        await stream.write(_gap(f"{project} has not reached event {after}"))
    elif after is not None:
        return await _replay(stream, node, project, after)
    return 0


async def _send(
    stream: web.StreamResponse, node: Node, watcher: Watcher, sent: int, bulletin: Cached[bytes] | None
) -> None:
    """Send the events after those sent already. A page also gets the state of the members regularly."""
    while True:
        events = await watcher.next(node.clock, HEARTBEAT_SECONDS)
        if watcher.over:
            return
        if not events and is_cut_off(node):
            await stream.write(b": this node is cut off from the others; resume at another\n\n")
            return
        fresh = [event.encode() for event in events if event.seq > sent]
        leader_event, watcher.leader_event = watcher.leader_event, b""
        if bulletin is not None and not leader_event:
            leader_event = await bulletin.get()
        await stream.write(b"".join((*fresh, leader_event)) if events or leader_event else b": still here\n\n")


def is_cut_off(node: Node) -> bool:
    """Whether a node has been without contact to a leader for so long that its readers should ask another."""
    return node.health.staleness_s() > CUT_OFF_SECONDS


def _gap(reason: str, **more: int) -> bytes:
    return b"event: gap\ndata: %b\n\n" % msgspec.json.encode({"do": f"read /state again; {reason}", **more})


async def _replay(stream: web.StreamResponse, node: Node, project: str, after: int) -> int:
    """Send the stored events after a sequence number, and a gap wherever records were removed, even while a slow reader
    was still on its way to them. Returns the last number sent."""
    while True:
        records = list(node.store.wal(project, after + 1, REPLAY_SLICE))
        if not records:
            return after
        events = list(_events(records))
        first = events[0].seq
        gap = _gap(f"records {after + 1} to {first - 1} were removed", first_seq=first) if first > after + 1 else b""
        await stream.write(gap + b"".join(event.encode() for event in events))
        after = events[-1].seq


def _events(records: Iterable[bytes]) -> Iterable[Event]:
    for data in records:
        record = wal.decode(data)
        yield Event(record.project, record.index, record.seq, data)


def _is_from_an_earlier_cluster(request: web.Request) -> bool:
    """Whether the last event happened before the cluster was restored. Later ones with these numbers may be others."""
    index = request.headers.get("Last-Event-ID", "").partition(".")[0]
    return is_number(index) and 0 < int(index) < request.app[NODE].first_index


def _resume_after(request: web.Request) -> int | None:
    """The sequence number after which the stream begins; None to begin with the next event."""
    last = request.headers.get("Last-Event-ID")
    if last is not None:
        seq = last.partition(".")[2]
        if not is_number(seq):
            raise Malformed(f"Last-Event-ID: expected index.seq, got {last[:40]!r}")
        return int(seq)
    return number(request, "from", 1) - 1 if "from" in request.query else None
