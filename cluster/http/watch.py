"""Serves `GET /watch`, which streams accepted transitions as Server-Sent Events, in the order in which this node
applied them.

Events are only notifications: a reader that needs certainty reads `/state` or `/wal`. A reader that cannot keep up is
disconnected and can resume where it stopped. A slow stream delays nothing else.
"""

import asyncio
from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import partial

import msgspec
from aiohttp import web

from cluster.http import responses
from cluster.http.authorisation import requires
from cluster.http.members import MEMBERS_EVENTS, CachedValue
from cluster.http.open_streams import OPEN_STREAMS, AccessChanged, has_unchanged_access
from cluster.http.request import (
    NODE_APP_KEY,
    get_request_context,
    is_sequence_number,
    parse_int_parameter,
    parse_project_parameter,
    wait_for_requested_consistency,
)
from cluster.http.shared_state import is_cluster_record_visible
from cluster.network.node_list import HELPER_USER_AGENT
from cluster.node.health import ServingAbility
from cluster.node.node import Node
from cluster.runtime.clock import Clock, wait_for_future_or_deadline
from cluster.security.callers import Caller, KeyCaller
from cluster.security.permissions import ALL_PROJECTS, ALL_PROJECTS_WILDCARD, Permission, ProjectScope
from swoosh import wal
from swoosh.errors import Malformed
from swoosh.machine import Applied
from swoosh.outcome import Code
from swoosh.proposal import CLUSTER
from swoosh.restore import RESTORE_INDEX_GAP
from swoosh.retention import RecordRemoval

routes = web.RouteTableDef()

QUEUED_EVENTS_MAX = 1_024
RECENT_EVENTS_MAX = 50
SAMPLE_INTERVAL_SECONDS = 2.0
REPLAY_BATCH_RECORDS = 64
HEARTBEAT_SECONDS = 5.0
"""An event stream without events gets a heartbeat at this interval, because proxies close a stream that is silent for
10 s or more.
"""
CUT_OFF_SECONDS = 10.0
"""A node ends its event streams when it cannot serve, or has not been up to date for this many seconds."""


class TransitionEvent(msgspec.Struct, frozen=True):
    """Describes one accepted transition. `data` is the WAL record exactly as it was hashed."""

    project: str
    index: int
    seq: int
    data: bytes

    def encode(self) -> bytes:
        """Encode the event for a stream of Server-Sent Events."""
        return b"id: %d.%d\nevent: transition\ndata: %b\n\n" % (self.index, self.seq, self.data)


class ReaderEventQueue:
    """Queues the events that one reader has not received yet. If there are too many, the reader is disconnected."""

    leader_event = b""
    """Holds the encoded event about a change of leader, until it is sent to the reader.

    Only a `SamplingWatcher` gets such events.
    """

    def __init__(self, project: str, scope: ProjectScope = ALL_PROJECTS) -> None:
        self._project = project
        self._scope = scope
        self._events: deque[TransitionEvent] = deque()
        self._woken: asyncio.Future[object] = asyncio.get_running_loop().create_future()
        self.over = False
        self.is_helper = False
        self.follows_all_projects = project == ALL_PROJECTS_WILDCARD and scope.is_all

    def add_events(self, events: Iterable[TransitionEvent]) -> None:
        """Queue the events for this reader."""
        self._events += [
            event
            for event in events
            if self._project in (ALL_PROJECTS_WILDCARD, event.project)
            and (event.project in self._scope or event.project == CLUSTER)
        ]
        if len(self._events) > QUEUED_EVENTS_MAX:
            self.over = True
        if self._events:
            self.wake_reader()

    def on_leader_changed(self, event: bytes) -> None:
        """Ignore the event about a change of leader. Only a `SamplingWatcher` sends such events to its reader."""

    def end_stream(self) -> None:
        """End the stream."""
        self.over = True
        self.wake_reader()

    def wake_reader(self) -> None:
        if not self._woken.done():
            self._woken.set_result(None)

    async def wait_for_events(self, clock: Clock, seconds: float) -> list[TransitionEvent]:
        """Return the events since the last call. Return an empty list if none arrive within `seconds`."""
        if not self._events and not self.over:
            await wait_for_future_or_deadline(clock, clock.monotonic() + seconds, self._woken)
            self._woken = asyncio.get_running_loop().create_future()
        events = list(self._events)
        self._events = deque()
        return events


class RecentEventBuffer:
    """Keeps the newest transition events of one project, or of all projects.

    The sampling watchers that watch all projects share one instance, so a log entry costs the node the same however
    many web pages are open.
    """

    def __init__(self, project: str, past: Iterable[TransitionEvent] = ()) -> None:
        self.project = project
        self._events: deque[TransitionEvent | None] = deque(maxlen=RECENT_EVENTS_MAX)
        """None keeps the place of an event whose record was removed, since watchers count the places."""
        self.count = 0
        """How many events there were; the newest of them are kept."""
        self.add_events(past)

    def add_events(self, events: Iterable[TransitionEvent]) -> None:
        """Add those events that belong to this buffer's project."""
        fresh = [event for event in events if self.project in (ALL_PROJECTS_WILDCARD, event.project)]
        self._events += fresh
        self.count += len(fresh)

    def drop_removed_events(self, removal: RecordRemoval) -> None:
        """Drop the events whose WAL records ``removal`` has deleted."""
        for place, event in enumerate(list(self._events)):
            if event and event.project == removal.project and event.seq <= removal.upto:
                self._events[place] = None

    def get_newest_events(self, most: int) -> list[TransitionEvent]:
        """Return at most ``most`` of the newest events, oldest first."""
        return [event for event in list(self._events)[max(0, len(self._events) - most) :] if event]


class SamplingWatcher(ReaderEventQueue):
    """Gives its reader only the newest transition events, once every `SAMPLE_INTERVAL_SECONDS`.

    Such a sample is enough for a person who watches the web page, and is cheap however many transitions happen. A
    change of leader is sent at once, so that the page need not poll for it.
    """

    def __init__(self, recent: RecentEventBuffer, most: int) -> None:
        super().__init__(recent.project)
        self.follows_all_projects = False
        self._recent = recent
        self._most = most
        self._count = 0
        self._has_begun = False

    def add_events(self, events: Iterable[TransitionEvent]) -> None:
        if self._project != ALL_PROJECTS_WILDCARD:  # `WatcherRegistry` fills the shared one
            self._recent.add_events(events)

    def on_leader_changed(self, event: bytes) -> None:
        self.leader_event = event
        self.wake_reader()

    async def wait_for_events(self, clock: Clock, seconds: float) -> list[TransitionEvent]:
        if self._has_begun and not self.over:
            await wait_for_future_or_deadline(clock, clock.monotonic() + SAMPLE_INTERVAL_SECONDS, self._woken)
            self._woken = asyncio.get_running_loop().create_future()
        self._has_begun = True
        fresh = self._recent.count - self._count
        self._count = self._recent.count
        return self._recent.get_newest_events(min(fresh, self._most))


class WatcherRegistry:
    """Tracks every open event stream of one listener."""

    def __init__(self, most: int) -> None:
        self._most = most
        self._open: dict[ReaderEventQueue, web.Request] = {}
        self._all = RecentEventBuffer(ALL_PROJECTS_WILDCARD)
        self._ending = False

    @property
    def open_count(self) -> int:
        return len(self._open)

    @property
    def helper_count(self) -> int:
        """Return the number of streams that `swoosh helper` reads. Each helper has one."""
        return sum(each.is_helper for each in self._open)

    @property
    def has_follower_of_all_projects(self) -> bool:
        """Return whether a reader gets every event of all projects, as `swoosh helper` does."""
        return any(each.follows_all_projects for each in self._open)

    def make_room_or_explain(self) -> str | None:
        """Return the reason why no further event stream can be opened, or None if a stream can be opened.

        At the limit, first end the streams whose readers have left. They would notice that only at their next write.
        """
        if self._ending:
            return "this node is shutting down"
        if len(self._open) >= self._most:
            for watcher in [each for each, request in self._open.items() if request.transport is None]:
                watcher.end_stream()
                self.close_watcher(watcher)
        return f"{self._most} streams are open" if len(self._open) >= self._most else None

    def open_watcher(self, request: web.Request, project: str, newest: int = 0) -> ReaderEventQueue:
        """Open a watcher that gets every event of `project` that the caller may read.

        If `newest` is not 0, open a sampling watcher instead, which begins with up to `newest` past events.
        """
        watcher = (
            ReaderEventQueue(project, get_request_context(request).scope)
            if not newest
            else SamplingWatcher(self._get_recent_events(project), newest)
        )
        self._open[watcher] = request
        return watcher

    def _get_recent_events(self, project: str) -> RecentEventBuffer:
        return (
            self._all
            if project == ALL_PROJECTS_WILDCARD
            else RecentEventBuffer(project, self._all.get_newest_events(RECENT_EVENTS_MAX))
        )

    def close_watcher(self, watcher: ReaderEventQueue) -> None:
        self._open.pop(watcher, None)

    def on_applied(self, applied: Applied) -> None:
        """Pass the events of an applied entry to all watchers."""
        if applied.records:
            events = [
                TransitionEvent(record.project, record.index, record.seq, data) for record, data in applied.records
            ]
            self._all.add_events(events)
            for watcher in self._open:
                watcher.add_events(events)
        for removal in applied.removals:
            self._all.drop_removed_events(removal)

    def on_leader_changed(self, leader: str | None) -> None:
        """Tell all watchers that the cluster's leader has changed. ``leader`` is None if there is no leader now."""
        event = b"event: leader\ndata: %b\n\n" % msgspec.json.encode({"leader": leader})
        for watcher in self._open:
            watcher.on_leader_changed(event)

    def wake_all_readers(self) -> None:
        """Make every stream check now whether the node is cut off."""
        for watcher in self._open:
            watcher.wake_reader()

    async def end_all_streams(self, app: web.Application) -> None:
        """End every event stream, and refuse new ones. Readers resume on another node."""
        self._ending = True
        for watcher in self._open:
            watcher.end_stream()


WATCHER_REGISTRY = web.AppKey("watchers", WatcherRegistry)


@routes.get("/watch", allow_head=False)
@requires(Permission.READ_PROJECT_OR_SHARED)
async def stream_transition_events(request: web.Request) -> web.StreamResponse:
    """Stream the transition events of one project, or of all the caller's projects if `project` is `*`.

    The parameter `from` or the header `Last-Event-ID` gives the starting position. The stream of a single project
    resumes without a gap, unless old records were removed.
    """
    node = request.app[NODE_APP_KEY]
    watchers = request.app[WATCHER_REGISTRY]
    project = (
        ALL_PROJECTS_WILDCARD
        if request.query.get("project") == ALL_PROJECTS_WILDCARD
        else parse_project_parameter(request)
    )
    after = _parse_resume_position(request)
    newest = parse_int_parameter(request, "newest", 0, RECENT_EVENTS_MAX)
    await wait_for_requested_consistency(request)
    if (reason := watchers.make_room_or_explain()) is not None:
        return responses.build_refusal_response(Code.OVERLOADED, reason, admitted=False)
    headers = {
        "Content-Type": "text/event-stream",
        "Cache-Control": "no-store",
        "X-Accel-Buffering": "no",  # nginx would hold events back
    }
    stream = web.StreamResponse(headers=headers)
    stream.force_close()  # so that a reader whose stream ended connects anew, perhaps to another node
    context = get_request_context(request)
    with register_watcher(request, project, newest) as watcher:
        start = _encode_start_position(node, project, context.caller) if after is None and not newest else b""
        await stream.prepare(request)
        await stream.write(start)
        is_restored = after is not None and _may_last_event_be_lost(request, project, after)
        sent = await _send_missed_events(stream, node, context.scope, project, after, restored=is_restored)
        shows_members = newest and project == ALL_PROJECTS_WILDCARD and after is None
        members = request.app[MEMBERS_EVENTS][context.scope.is_all] if shows_members else None
        await _stream_events(stream, node, context.scope, watcher, sent, members)
    return stream


def _encode_start_position(node: Node, project: str, caller: Caller | None) -> bytes:
    """Encode an event id without an event, if the stream will end with its token.

    The reader can then resume with a new token and miss nothing, even if it has had no event yet.
    """
    if not (isinstance(caller, KeyCaller) and caller.does_token_expire):
        return b""
    outline = None if project == ALL_PROJECTS_WILDCARD else node.machine.read_outline(project)
    return b"id: %d.%d\n\n" % (node.machine.position.index, 0 if outline is None else outline.seq)


@contextmanager
def register_watcher(request: web.Request, project: str, newest: int = 0) -> Iterator[ReaderEventQueue]:
    """Yield a watcher for the duration of a stream.

    The connection is closed if the reader stops reading, or loses its access.
    """
    if not has_unchanged_access(request):
        raise AccessChanged
    watchers = request.app[WATCHER_REGISTRY]
    watcher = watchers.open_watcher(request, project, newest)
    watcher.is_helper = request.headers.get("User-Agent") == HELPER_USER_AGENT
    try:
        with (
            request.app[OPEN_STREAMS].close_when_denied(request, partial(has_unchanged_access, request)),
            suppress(ConnectionError),  # its reader has left
        ):
            yield watcher
    finally:
        watchers.close_watcher(watcher)


async def _send_missed_events(
    stream: web.StreamResponse, node: Node, scope: ProjectScope, project: str, after: int | None, *, restored: bool
) -> int:
    """Send the events after the sequence number ``after``, which a resuming reader has missed.

    Send a gap event instead if the missed events cannot be determined.

    Return the sequence number up to which stored events were replayed, or 0 if there was no replay.
    """
    found = node.machine.read_outline(project) if project != ALL_PROJECTS_WILDCARD else None
    if project != ALL_PROJECTS_WILDCARD and found is None:
        await stream.write(b": there is no project %b yet\n\n" % project.encode())
    if after is not None and project == ALL_PROJECTS_WILDCARD:
        await stream.write(_encode_missed_events_notice("* cannot be resumed"))
    elif restored:
        await stream.write(
            _encode_missed_events_notice("the cluster was restored or salvaged, and may lack the last events")
        )
    elif after is not None and after > (found.seq if found is not None else 0):
        await stream.write(_encode_missed_events_notice(f"{project} has not reached event {after}"))
    elif after is not None:
        return await _replay_stored_events(stream, node, scope, project, after)
    return 0


async def _stream_events(
    stream: web.StreamResponse,
    node: Node,
    scope: ProjectScope,
    watcher: ReaderEventQueue,
    sent: int,
    bulletin: CachedValue[bytes] | None,
) -> None:
    """Write the watcher's events to ``stream``, skipping those with a sequence number up to ``sent``.

    Stop when the watcher ends or the node is cut off from the leader.

    ``bulletin`` caches an event with the status of the cluster's members. If it is given, send that event regularly
    too, for the web page.
    """
    while True:
        events = await watcher.wait_for_events(node.clock, HEARTBEAT_SECONDS)
        if watcher.over:
            return
        if not events and is_cut_off_from_leader(node):
            await stream.write(b": this node is cut off from the others; resume at another\n\n")
            return
        fresh = [event.encode() for event in events if event.seq > sent and _is_visible(event, node, scope)]
        leader_event = watcher.leader_event
        watcher.leader_event = b""
        if bulletin is not None and not leader_event:
            leader_event = await bulletin.get()
        await stream.write(b"".join((*fresh, leader_event)) if fresh or leader_event else b": still here\n\n")


def _is_visible(event: TransitionEvent, node: Node, scope: ProjectScope) -> bool:
    return event.project in scope or (
        event.project == CLUSTER
        and is_cluster_record_visible(event.data, scope, node.machine.registry.cluster.identities.entries)
    )


def is_cut_off_from_leader(node: Node) -> bool:
    """Return whether the node cannot serve, or has had no contact with a leader for so long that its readers should
    switch to another node.
    """
    is_able = node.health.serving_ability is ServingAbility.ABLE
    return not is_able or node.health.compute_staleness_seconds() > CUT_OFF_SECONDS


def _encode_missed_events_notice(reason: str, **more: int) -> bytes:
    return b"event: gap\ndata: %b\n\n" % msgspec.json.encode({"do": f"read /state again; {reason}", **more})


async def _replay_stored_events(
    stream: web.StreamResponse, node: Node, scope: ProjectScope, project: str, after: int
) -> int:
    """Send the events of the project's stored WAL records after the sequence number ``after``.

    Return the last sequence number sent, or ``after`` if there are no such records.

    Send a gap event wherever old records were removed, even if they were removed during this replay to a slow reader.
    """
    while True:
        records = list(node.store.wal(project, after + 1, REPLAY_BATCH_RECORDS))
        if not records:
            return after
        events = list(_decode_wal_events(records))
        first = events[0].seq
        gap = (
            _encode_missed_events_notice(f"records {after + 1} to {first - 1} were removed", first_seq=first)
            if first > after + 1
            else b""
        )
        await stream.write(gap + b"".join(event.encode() for event in events if _is_visible(event, node, scope)))
        after = events[-1].seq


def _decode_wal_events(records: Iterable[bytes]) -> Iterable[TransitionEvent]:
    for data in records:
        record = wal.decode_wal_record(data)
        yield TransitionEvent(record.project, record.index, record.seq, data)


def _may_last_event_be_lost(request: web.Request, project: str, seq: int) -> bool:
    """Return whether the reader's `Last-Event-ID` names an event from before a restore, or one that a salvage has lost.

    In both cases, the cluster may use the same sequence numbers for different events, which have higher indexes.
    """
    node = request.app[NODE_APP_KEY]
    index = request.headers.get("Last-Event-ID", "").partition(".")[0]
    if not is_sequence_number(index) or int(index) == 0:
        return False
    record = None if project == ALL_PROJECTS_WILDCARD else node.store.read_wal_record(project, seq)
    stored_index = 0 if record is None else wal.decode_wal_record(record).index
    return int(index) < node.first_index or stored_index - int(index) > RESTORE_INDEX_GAP // 2


def _parse_resume_position(request: web.Request) -> int | None:
    """Return the sequence number after which the stream begins, or None to begin with the next event."""
    last = request.headers.get("Last-Event-ID")
    if last is not None:
        seq = last.partition(".")[2]
        if not is_sequence_number(seq):
            raise Malformed(f"Last-Event-ID: expected index.seq, got {last[:40]!r}")
        return int(seq)
    return parse_int_parameter(request, "from", 1) - 1 if "from" in request.query else None
