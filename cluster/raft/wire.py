"""Defines the protocol between two nodes: the framing, the hello, and the list of allowed messages.

A frame is a 4-byte big-endian length and one msgpack document. The first frame in each direction is a `Hello`, the
second a `welcome`; every later one is a message of the table `MESSAGES`. Bytes from a peer reach the consensus core
only as a dictionary that `check_message` has accepted: a known type, exactly its keys, and values of the right type and
range.

The list is needed because the library behind it trusts its peers. It would unpickle a `transmission`, load a
`serialized` state, append an inbound `apply_command` and adopt any term. The allowed messages can express none of
these.

This module must never act: it opens nothing, stores nothing but a half-received frame, and judges each message by
itself. message_filter.py decides whether a well-formed message is *plausible* (its term, its sender, its moment).
"""

import re
import reprlib
import struct
from collections.abc import Callable, Iterator, Mapping
from typing import Annotated, Any, NamedTuple

import msgpack
import msgspec

RaftMessage = dict[str, Any]

COMMAND_BYTES_MAX = 512 << 10
"""The longest command of one log entry, including its type byte: half the size at which the library would begin to
pickle."""
ENTRIES_MAX = 8192
FRAME_BYTES_MAX = 4 << 20
"""More than any append needs: a batch is closed at 1 MiB of commands; its last command and the framing of the entries
come on top."""
HELLO_BYTES_MAX = 4 << 10
PROTOCOL = 1
"""The version of this protocol. Later ones must name theirs in the member `protocol` of the hello. Version 1 does not,
because the first release refuses a hello with a member that it does not know."""
COUNTER_END = 1 << 48
"""Exclusive limit of terms, indices and round numbers: counting never reaches it, and it is far from integer overflow.
"""
MEMBERS_MAX = 16
NAME_MAX = 128
MICROSECONDS_END = 1 << 53
"""Exclusive limit of clock readings: the year 2255 on a wall clock."""

_LENGTH = struct.Struct(">I")
_HEX = re.compile(r"[0-9a-f]{1,64}")


class WireError(ValueError):
    """Raised when a peer sent a message that is not allowed.

    The text names the broken rule; the link must be closed.
    """


# --- the vocabulary ---------------------------------------------------------------------------------------------------


class FieldType(NamedTuple):
    """The type of a message's field: a test for valid values, and their description for the error message."""

    accepts: Callable[[object], bool]
    meaning: str


def _integer_type(end: int) -> FieldType:
    # Use `type() is int`: isinstance also accepts True and False, which are not counters.
    return FieldType(lambda value: type(value) is int and 0 <= value < end, f"an integer in 0..{end - 1}")


def _is_entry(value: object) -> bool:
    if not (isinstance(value, tuple) and len(value) == 3):
        return False
    command, index, term = value
    return (
        type(command) is bytes
        and 0 < len(command) <= COMMAND_BYTES_MAX
        and command[0] in (0, 1)
        and COUNTER.accepts(index)
        and COUNTER.accepts(term)
    )


def _is_store_report(value: object) -> bool:
    return isinstance(value, dict) and len(value) <= MEMBERS_MAX and all(map(_is_store, value, value.values()))


def _is_store(node: object, store: object) -> bool:
    if not (type(node) is str and 0 < len(node) <= NAME_MAX and isinstance(store, list | tuple) and len(store) == 2):
        return False
    incarnation, sequence = store
    return type(incarnation) is str and _HEX.fullmatch(incarnation) is not None and COUNTER.accepts(sequence)


def _are_entries(value: object) -> bool:
    # The library builds a list; msgpack returns a tuple.
    return isinstance(value, list | tuple) and len(value) <= ENTRIES_MAX and all(map(_is_entry, value))


COUNTER = _integer_type(COUNTER_END)
MICROSECONDS = _integer_type(MICROSECONDS_END)
HASH = FieldType(
    lambda value: isinstance(value, str) and re.fullmatch(r"sha256-[0-9a-f]{64}", value) is not None,
    "sha256- and 64 hex digits",
)
FLAG = FieldType(lambda value: type(value) is bool, "true or false")
COUNTER_OR_NOTHING = FieldType(lambda value: value is None or COUNTER.accepts(value), f"null or {COUNTER.meaning}")
ENTRIES = FieldType(
    _are_entries,
    f"at most {ENTRIES_MAX} triples (command, index, term), each command 1..{COMMAND_BYTES_MAX} bytes that begin with "
    "0 (regular) or 1 (no-op)",
)

SEEN = FieldType(
    _is_store_report, f"at most {MEMBERS_MAX} members, each with an incarnation in hex and {COUNTER.meaning}"
)

Layout = Mapping[str, FieldType]

MESSAGES: Mapping[str, Layout] = {
    # Raft's own messages, under PySyncObj's names. The sender's guard adds `t`, its term, to the reply to an append,
    # and `b`, the number of its last synced promise, to every message that makes one. `seen` is what it knows about
    # every store.
    "request_vote": {"term": COUNTER, "last_log_index": COUNTER, "last_log_term": COUNTER, "b": COUNTER},
    "response_vote": {"term": COUNTER, "b": COUNTER},
    "append_entries": {
        "term": COUNTER,
        "commit_index": COUNTER,
        "prevLogIdx": COUNTER,
        "prevLogTerm": COUNTER,
        "entries": ENTRIES,
        "seen": SEEN,
    },
    "next_node_idx": {"next_node_idx": COUNTER, "reset": FLAG, "success": FLAG, "t": COUNTER, "b": COUNTER},
    "timeout_now": {"term": COUNTER},
    # Pre-vote (Raft dissertation §9.6): round, term, last index and last term of the would-be candidate.
    "pv": {"r": COUNTER, "t": COUNTER, "li": COUNTER, "lt": COUNTER},
    "pv_ok": {"r": COUNTER},
    # "Your term is over", for a deposed leader. The library would not tell it.
    "stale_term": {"t": COUNTER},
    # ReadIndex (Raft dissertation §6.4): the leader's round, and the answer of a peer that knows no newer term.
    "ri": {"id": COUNTER, "t": COUNTER},
    "ri_ok": {"id": COUNTER, "t": COUNTER},
    # A follower asks the leader for a read index; null means refused (not the leader, or no quorum).
    "index_query": {"id": COUNTER},
    "index_answer": {"id": COUNTER, "index": COUNTER_OR_NOTHING},
    # "My log begins with this entry, after the end of yours": the peer must install a snapshot. It answers which one it
    # is installing.
    "behind": {"t": COUNTER, "first": COUNTER, "first_term": COUNTER},
    "installing": {"t": COUNTER, "index": COUNTER},
    # Asks for a peer's wall clock. `at` is the asker's monotonic reading, returned unchanged.
    "clock": {"at": MICROSECONDS},
    "clock_ok": {"at": MICROSECONDS, "wall_us": MICROSECONDS},
    # A member's cluster hash at an applied index, for the leader. It needs no term: a committed index has only one
    # history.
    "checkpoint": {"index": COUNTER, "hash": HASH},
    # Both end in the transport: the first says that the receiver's hello was accepted. Only earlier versions send the
    # second, to keep a link alive.
    "welcome": {},
    "ping": {},
}


def check_message(message: object) -> RaftMessage:
    """Return `message` itself if it is allowed.

    Otherwise raise WireError, which names the type, the key and the broken rule.
    """
    if not isinstance(message, dict):
        raise WireError(f"a message must be a map, not {type(message).__name__}")
    name = message.get("type")
    layout = MESSAGES.get(name) if isinstance(name, str) else None
    if layout is None:
        raise WireError(f"unknown message type {reprlib.repr(name)}")
    keys = message.keys() - {"type"}
    if layout.keys() != keys:
        raise WireError(f"{name}: has the keys {reprlib.repr(sorted(map(str, keys)))}, must have {sorted(layout)}")
    for key, kind in layout.items():
        if not kind.accepts(message[key]):
            raise WireError(f"{name}.{key}: {reprlib.repr(message[key])} is not {kind.meaning}")
    if "entries" in layout:
        _check_continuity(message)
    return message


def _check_continuity(append: RaftMessage) -> None:
    """Check Raft's Log Matching property (Raft §5.3) within one append message.

    The indexes must have no gaps, and the terms must never fall or exceed the leader's.
    """
    index, term = append["prevLogIdx"], append["prevLogTerm"]
    for _, entry_index, entry_term in append["entries"]:
        if entry_index != index + 1:
            raise WireError(f"append_entries: index {entry_index} follows {index}")
        if entry_term < term:
            raise WireError(f"append_entries: term {entry_term} at index {entry_index} follows term {term}")
        index, term = entry_index, entry_term
    if term > append["term"]:
        raise WireError(f"append_entries: an entry of term {term} in a message of term {append['term']}")


# --- the hello --------------------------------------------------------------------------------------------------------

_Counter = Annotated[int, msgspec.Meta(ge=0, lt=COUNTER_END)]
_Name = Annotated[str, msgspec.Meta(min_length=1, max_length=NAME_MAX)]
_Hex = Annotated[str, msgspec.Meta(pattern=r"^[0-9a-f]{1,64}\Z")]


class Hello(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A node's identity and the state of its log; the first frame in each direction of a link.

    `cluster_id`, `genesis_hash`, `config_epoch` and `member_set_hash` must be equal on both sides. `incarnation` (hex)
    identifies the node's store, `boots` counts its starts, and `barrier_seq` its synced promises: they show a peer
    whether a store was replaced or rolled back. `rejoining` means that the store replaces another and is not accepted
    yet. `seen` is what the node knows about every member's store. `chart_hash` and `reducer_version` say what it can
    reduce (proposals/chart_support.py).
    """

    cluster_id: _Name
    genesis_hash: _Name
    config_epoch: _Counter
    member_set_hash: _Name
    node: _Name
    incarnation: _Hex
    boots: _Counter
    barrier_seq: _Counter
    rejoining: bool
    seen: Annotated[dict[_Name, tuple[_Hex, _Counter]], msgspec.Meta(max_length=MEMBERS_MAX)]
    term: _Counter
    last_index: _Counter
    last_term: _Counter
    chart_hash: _Name
    reducer_version: _Name


# --- frames -----------------------------------------------------------------------------------------------------------


def encode(message: RaftMessage) -> bytes:
    """Encode a message as one frame. Raise WireError if it would be longer than a peer accepts."""
    return _encode_frame(message, FRAME_BYTES_MAX)


def decode(document: bytes) -> RaftMessage:
    """Decode and check the message in one frame. Raise WireError if it is not allowed."""
    return check_message(_unpack(document))


def encode_hello(hello: Hello) -> bytes:
    """Encode a hello as one frame. Raise WireError if a peer would refuse it."""
    frame = _encode_frame(msgspec.structs.asdict(hello), HELLO_BYTES_MAX)
    decode_hello(frame[_LENGTH.size :])
    return frame


def decode_hello(document: bytes) -> Hello:
    """Decode the hello in a link's first frame. Raise WireError if it is invalid or of another protocol version."""
    fields = _unpack(document)
    version = fields.pop("protocol", 1) if isinstance(fields, dict) else 1
    if version != PROTOCOL:
        raise WireError(
            f"hello: the peer speaks version {reprlib.repr(version)} of the protocol between nodes, this node version "
            f"{PROTOCOL}; upgrade the node with the lower one first"
        )
    try:
        return msgspec.convert(fields, Hello, strict=True)
    except msgspec.ValidationError as error:
        raise WireError(f"hello: {error}") from None


class FrameReader:
    """Splits a byte stream into the documents of its frames. One per link; holds at most one unfinished frame."""

    def __init__(self) -> None:
        self._received = bytearray()
        self.limit = HELLO_BYTES_MAX
        """The longest document accepted next, bytes. The link raises it once the peer's hello is accepted."""

    def feed(self, data: bytes) -> Iterator[bytes]:
        """Yield every document that `data` completes, in order.

        Raises WireError as soon as a length above `limit` is announced, before any of that frame is kept. A caller may
        stop early and must then feed nothing more.
        """
        self._received += data
        start = 0
        while len(self._received) - start >= _LENGTH.size:
            (length,) = _LENGTH.unpack_from(self._received, start)
            if length > self.limit:
                raise WireError(f"a frame of {length} bytes where at most {self.limit} are accepted")
            end = start + _LENGTH.size + length
            if len(self._received) < end:
                break
            yield bytes(self._received[start + _LENGTH.size : end])
            start = end
        del self._received[:start]


def _encode_frame(value: object, limit: int) -> bytes:
    document = msgpack.packb(value, use_bin_type=True)
    if len(document) > limit:
        raise WireError(f"a frame of {len(document)} bytes where at most {limit} are accepted")
    return _LENGTH.pack(len(document)) + document


def _unpack(document: bytes) -> object:
    # The limits matter because msgpack reserves an array when it reads the array's header: without them, a few nested
    # headers of five bytes each would claim gigabytes.
    try:
        return msgpack.unpackb(
            document,
            use_list=False,
            strict_map_key=True,
            object_pairs_hook=_reject_duplicate_keys,
            max_array_len=ENTRIES_MAX,
            max_map_len=64,
            max_bin_len=COMMAND_BYTES_MAX,
            max_str_len=1024,
            max_ext_len=0,
        )
    except WireError:
        raise
    except (ValueError, TypeError) as error:
        # All of these are one kind of error: truncated, trailing bytes, bad UTF-8, too deep, over a limit, a key that
        # is not text.
        raise WireError(f"not one msgpack document ({type(error).__name__})") from None


def _reject_duplicate_keys(pairs: list[tuple[object, object]]) -> dict[object, object]:
    unique = dict(pairs)
    if len(unique) != len(pairs):
        raise WireError("a map with a key given twice")
    return unique
