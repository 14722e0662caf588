"""Encodes and decodes the lines of a history's file. Earlier releases ignore the fields that they do not know."""

from typing import NamedTuple

import msgspec
from msgspec.structs import asdict

from cluster.events.event import Event
from cluster.events.file import add_checksum, verify_checksum
from swoosh.errors import DECODE_OR_DEPTH_ERRORS

_HEADER_BYTES = 320


class Header(msgspec.Struct, frozen=True):
    """Says whose history a file holds, and when that node was last running."""

    cluster: str
    node: str
    running_ms: int
    boot: str | None = None
    """Identifies the machine's boot, within which ``uptime_ms`` is the time of ``running_ms`` on a monotonic clock."""
    uptime_ms: int = 0
    offset_ms: int = 0


class EventLine(NamedTuple):
    """Holds a version of an event. clock_jumps.py explains the offset."""

    number: int
    event: Event
    offset_ms: int


class _StoredEvent(Event, frozen=True, kw_only=True):
    offset_ms: int = 0


_decoder = msgspec.json.Decoder(Header | tuple[int, _StoredEvent])


def encode_header(header: Header) -> bytes:
    """Return a line of a fixed length, so that it can be overwritten in place."""
    return add_checksum(msgspec.json.encode(header).ljust(_HEADER_BYTES))


def encode_event(line: EventLine) -> bytes:
    stored = _StoredEvent(**asdict(line.event), offset_ms=line.offset_ms)
    return add_checksum(msgspec.json.encode((line.number, stored)))


def decode_line(line: bytes) -> Header | EventLine | None:
    """Return the content of a line, or None if the line is damaged."""
    body = verify_checksum(line)
    try:
        content = None if body is None else _decoder.decode(body)
    except DECODE_OR_DEPTH_ERRORS:
        return None
    if not isinstance(content, tuple):
        return content
    number, stored = content
    fields = asdict(stored)
    del fields["offset_ms"]
    return EventLine(number, Event(**fields), stored.offset_ms)
