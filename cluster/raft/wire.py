"""Defines the Raft protocol between two nodes: the framing, the hello, and the list of allowed messages.

A frame is a 4-byte big-endian length and one msgpack document. The first frame in each direction is a `PeerHello`, and
the second is a `welcome`. Every later frame is a message of the table `MESSAGE_LAYOUTS`. Bytes from a peer reach the
consensus core only as a dictionary that `check_message` has accepted: a known type, exactly its keys, and values of the
right type and range.

The list is needed because PySyncObj trusts its peers. The library would unpickle a `transmission`, load a `serialized`
state, append an inbound `apply_command` and adopt any term. The allowed messages can express none of these.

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
"""Limits the command of one log entry, including its type byte.

The limit is half the size at which PySyncObj would begin to use pickle.
"""
APPEND_ENTRIES_MAX = 8192
FRAME_BYTES_MAX = 4 << 20
"""Limits the size of one frame.

The limit is more than any append message needs: its commands end at 1 MiB, plus its last command and the framing of the
entries.
"""
HELLO_BYTES_MAX = 4 << 10
PROTOCOL_VERSION = 1
"""This is the version of the protocol between nodes.

Later versions must name their number in the field `protocol` of the hello. Version 1 does not, because the first
release refuses a hello with a field that it does not know.
"""
COUNTER_END = 1 << 48
"""Terms, log indexes and round numbers must be below this limit.

Normal counting never reaches it, and it is far from integer overflow.
"""
MEMBERS_MAX = 16
NAME_CHARS_MAX = 128
MICROSECONDS_END = 1 << 53
"""Clock readings in microseconds must be below this limit, which is the year 2255 on a wall clock."""

_FRAME_LENGTH_STRUCT = struct.Struct(">I")
_HEX_PATTERN = re.compile(r"[0-9a-f]{1,64}")


class WireError(ValueError):
    """Signals that a peer has sent a message that is not allowed.

    The text names the broken rule. The link to that peer must be closed.
    """


# --- the vocabulary ---------------------------------------------------------------------------------------------------


class MessageFieldType(NamedTuple):
    """Describes the type of a message's field.

    It holds a test for valid values, and their description for error messages.
    """

    accepts: Callable[[object], bool]
    meaning: str


def _build_integer_field_type(end: int) -> MessageFieldType:
    # Use `type() is int`: isinstance also accepts True and False, which are not counters.
    return MessageFieldType(lambda value: type(value) is int and 0 <= value < end, f"an integer in 0..{end - 1}")


def _is_valid_entry(value: object) -> bool:
    if not (isinstance(value, tuple) and len(value) == 3):
        return False
    command, index, term = value
    return (
        type(command) is bytes
        and 0 < len(command) <= COMMAND_BYTES_MAX
        and command[0] in (0, 1)
        and COUNTER_FIELD.accepts(index)
        and COUNTER_FIELD.accepts(term)
    )


def _is_store_report(value: object) -> bool:
    return (
        isinstance(value, dict)
        and len(value) <= MEMBERS_MAX
        and all(map(_is_valid_reported_store, value, value.values(), strict=True))
    )


def _is_valid_reported_store(node: object, store: object) -> bool:
    if not (
        type(node) is str and 0 < len(node) <= NAME_CHARS_MAX and isinstance(store, list | tuple) and len(store) == 2
    ):
        return False
    incarnation, sequence = store
    return (
        type(incarnation) is str and _HEX_PATTERN.fullmatch(incarnation) is not None and COUNTER_FIELD.accepts(sequence)
    )


def _are_valid_entries(value: object) -> bool:
    # The library builds a list; msgpack returns a tuple.
    return isinstance(value, list | tuple) and len(value) <= APPEND_ENTRIES_MAX and all(map(_is_valid_entry, value))


COUNTER_FIELD = _build_integer_field_type(COUNTER_END)
MICROSECONDS_FIELD = _build_integer_field_type(MICROSECONDS_END)
HASH_FIELD = MessageFieldType(
    lambda value: isinstance(value, str) and re.fullmatch(r"sha256-[0-9a-f]{64}", value) is not None,
    "sha256- and 64 hex digits",
)
FLAG_FIELD = MessageFieldType(lambda value: type(value) is bool, "true or false")
OPTIONAL_COUNTER_FIELD = MessageFieldType(
    lambda value: value is None or COUNTER_FIELD.accepts(value), f"null or {COUNTER_FIELD.meaning}"
)
ENTRIES_FIELD = MessageFieldType(
    _are_valid_entries,
    f"at most {APPEND_ENTRIES_MAX} triples (command, index, term), "
    f"each command 1..{COMMAND_BYTES_MAX} bytes that begin with "
    "0 (regular) or 1 (no-op)",
)

STORE_REPORT_FIELD = MessageFieldType(
    _is_store_report, f"at most {MEMBERS_MAX} members, each with an incarnation in hex and {COUNTER_FIELD.meaning}"
)

MessageLayout = Mapping[str, MessageFieldType]

MESSAGE_LAYOUTS: Mapping[str, MessageLayout] = {
    # Raft's own messages, under PySyncObj's names. The sender's guard adds `t`, its term, to the reply to an append,
    # and `b`, the number of its last synced promise, to every message that makes one. `seen` is what it knows about
    # every store.
    "request_vote": {
        "term": COUNTER_FIELD,
        "last_log_index": COUNTER_FIELD,
        "last_log_term": COUNTER_FIELD,
        "b": COUNTER_FIELD,
    },
    "response_vote": {"term": COUNTER_FIELD, "b": COUNTER_FIELD},
    "append_entries": {
        "term": COUNTER_FIELD,
        "commit_index": COUNTER_FIELD,
        "prevLogIdx": COUNTER_FIELD,
        "prevLogTerm": COUNTER_FIELD,
        "entries": ENTRIES_FIELD,
        "seen": STORE_REPORT_FIELD,
    },
    "next_node_idx": {
        "next_node_idx": COUNTER_FIELD,
        "reset": FLAG_FIELD,
        "success": FLAG_FIELD,
        "t": COUNTER_FIELD,
        "b": COUNTER_FIELD,
    },
    "timeout_now": {"term": COUNTER_FIELD},
    # Pre-vote (Raft dissertation §9.6): round, term, last index and last term of the would-be candidate.
    "pv": {"r": COUNTER_FIELD, "t": COUNTER_FIELD, "li": COUNTER_FIELD, "lt": COUNTER_FIELD},
    "pv_ok": {"r": COUNTER_FIELD},
    # "Your term is over", for a deposed leader. The library would not tell it.
    "stale_term": {"t": COUNTER_FIELD},
    # ReadIndex (Raft dissertation §6.4): the leader's round, and the answer of a peer that knows no newer term.
    "ri": {"id": COUNTER_FIELD, "t": COUNTER_FIELD},
    "ri_ok": {"id": COUNTER_FIELD, "t": COUNTER_FIELD},
    # A follower asks the leader for a read index; null means refused (not the leader, or no quorum).
    "index_query": {"id": COUNTER_FIELD},
    "index_answer": {"id": COUNTER_FIELD, "index": OPTIONAL_COUNTER_FIELD},
    # "My log begins with this entry, after the end of yours": the peer must install a snapshot. It answers which one it
    # is installing.
    "behind": {"t": COUNTER_FIELD, "first": COUNTER_FIELD, "first_term": COUNTER_FIELD},
    "installing": {"t": COUNTER_FIELD, "index": COUNTER_FIELD},
    # Asks for a peer's wall clock. `at` is the asker's monotonic reading, returned unchanged.
    "clock": {"at": MICROSECONDS_FIELD},
    "clock_ok": {"at": MICROSECONDS_FIELD, "wall_us": MICROSECONDS_FIELD},
    # A member's cluster hash at an applied index, for the leader. It needs no term: a committed index has only one
    # history.
    "checkpoint": {"index": COUNTER_FIELD, "hash": HASH_FIELD},
    # It ends in the transport, and says that the receiver's hello was accepted.
    "welcome": {},
}


def require_valid_message(message: object) -> RaftMessage:
    """Return `message` itself if it is allowed.

    Otherwise raise WireError, which names the type, the key and the broken rule.
    """
    if not isinstance(message, dict):
        raise WireError(f"a message must be a map, not {type(message).__name__}")
    name = message.get("type")
    layout = MESSAGE_LAYOUTS.get(name) if isinstance(name, str) else None
    if layout is None:
        raise WireError(f"unknown message type {reprlib.repr(name)}")
    keys = message.keys() - {"type"}
    if layout.keys() != keys:
        raise WireError(f"{name}: has the keys {reprlib.repr(sorted(map(str, keys)))}, must have {sorted(layout)}")
    for key, kind in layout.items():
        if not kind.accepts(message[key]):
            raise WireError(f"{name}.{key}: {reprlib.repr(message[key])} is not {kind.meaning}")
    if "entries" in layout:
        _check_entry_continuity(message)
    return message


def _check_entry_continuity(append: RaftMessage) -> None:
    """Check Raft's Log Matching property (Raft §5.3) within one append message.

    The entries' indexes must have no gaps, and their terms must never fall or exceed the leader's term.
    """
    index = append["prevLogIdx"]
    term = append["prevLogTerm"]
    for _, entry_index, entry_term in append["entries"]:
        if entry_index != index + 1:
            raise WireError(f"append_entries: index {entry_index} follows {index}")
        if entry_term < term:
            raise WireError(f"append_entries: term {entry_term} at index {entry_index} follows term {term}")
        index = entry_index
        term = entry_term
    if term > append["term"]:
        raise WireError(f"append_entries: an entry of term {term} in a message of term {append['term']}")


# --- the hello --------------------------------------------------------------------------------------------------------

_Counter = Annotated[int, msgspec.Meta(ge=0, lt=COUNTER_END)]
_Name = Annotated[str, msgspec.Meta(min_length=1, max_length=NAME_CHARS_MAX)]
_Hex = Annotated[str, msgspec.Meta(pattern=r"^[0-9a-f]{1,64}\Z")]


class PeerHello(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Holds a node's identity and the state of its log. It is the first frame in each direction of a link.

    `cluster_id`, `genesis_hash`, `config_epoch` and `member_set_hash` must be equal on both sides. `incarnation` (hex)
    identifies the node's store, `boots` counts the store's starts, and `barrier_seq` counts its synced batches with
    promises. These three show a peer whether the store was replaced or rolled back. `rejoining` means that the store
    replaces a lost store and is not accepted yet. `seen` is what the node knows about every member's store.
    `chart_hash` and `reducer_version` say which statecharts the node supports (proposals/chart_support.py).

    If the cluster has a bootstrap, `genesis_hash` holds its hash instead, since released nodes refuse a new field.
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


def encode_message_frame(message: RaftMessage) -> bytes:
    """Encode a message as one frame. Raise WireError if it would be longer than a peer accepts."""
    return _encode_frame(message, FRAME_BYTES_MAX)


def decode_message_frame(document: bytes) -> RaftMessage:
    """Decode and check the message in one frame. Raise WireError if it is not allowed."""
    return require_valid_message(_unpack_msgpack(document))


def encode_hello(hello: PeerHello) -> bytes:
    """Encode a hello as one frame. Raise WireError if a peer would refuse it."""
    frame = _encode_frame(msgspec.structs.asdict(hello), HELLO_BYTES_MAX)
    decode_hello(frame[_FRAME_LENGTH_STRUCT.size :])
    return frame


def decode_hello(document: bytes) -> PeerHello:
    """Decode the hello in a link's first frame. Raise WireError if it is invalid or of another protocol version."""
    fields = _unpack_msgpack(document)
    version = fields.pop("protocol", 1) if isinstance(fields, dict) else 1
    if version != PROTOCOL_VERSION:
        raise WireError(
            f"hello: the peer speaks version {reprlib.repr(version)} of the protocol between nodes, this node version "
            f"{PROTOCOL_VERSION}; upgrade the node with the lower one first"
        )
    try:
        return msgspec.convert(fields, PeerHello, strict=True)
    except msgspec.ValidationError as error:
        raise WireError(f"hello: {error}") from None


class FrameReader:
    """Splits the byte stream of one link into the documents of its frames. It holds at most one unfinished frame."""

    def __init__(self) -> None:
        self._received = bytearray()
        self.limit = HELLO_BYTES_MAX
        """The longest document accepted next, bytes. The link raises it once the peer's hello is accepted."""

    @property
    def has_unfinished_frame(self) -> bool:
        return bool(self._received)

    def feed_and_yield_frames(self, data: bytes) -> Iterator[bytes]:
        """Add the received ``data``, and yield every document that it completes, in order.

        Raise WireError as soon as a frame announces a length above `limit`, before any of that frame is kept. A caller
        may stop iterating early, but must then feed no more data.
        """
        self._received += data
        start = 0
        while len(self._received) - start >= _FRAME_LENGTH_STRUCT.size:
            (length,) = _FRAME_LENGTH_STRUCT.unpack_from(self._received, start)
            if length > self.limit:
                raise WireError(f"a frame of {length} bytes where at most {self.limit} are accepted")
            end = start + _FRAME_LENGTH_STRUCT.size + length
            if len(self._received) < end:
                break
            yield bytes(self._received[start + _FRAME_LENGTH_STRUCT.size : end])
            start = end
        del self._received[:start]


def _encode_frame(value: object, limit: int) -> bytes:
    document = msgpack.packb(value, use_bin_type=True)
    if len(document) > limit:
        raise WireError(f"a frame of {len(document)} bytes where at most {limit} are accepted")
    return _FRAME_LENGTH_STRUCT.pack(len(document)) + document


def _unpack_msgpack(document: bytes) -> object:
    # The limits matter because msgpack reserves an array when it reads the array's header: without them, a few nested
    # headers of five bytes each would claim gigabytes.
    try:
        return msgpack.unpackb(
            document,
            use_list=False,
            strict_map_key=True,
            object_pairs_hook=_reject_duplicate_keys,
            max_array_len=APPEND_ENTRIES_MAX,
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
