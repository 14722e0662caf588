"""Lists the messages that Raft members may send each other, and those that a member must refuse."""

import msgpack

from cluster.raft import wire
from cluster.raft.wire import RaftMessage
from tests.helpers.raft.raft_group import append

ENTRY = (b"\x00payload", 12, 3)
SENTENCES: list[RaftMessage] = [
    {"type": "request_vote", "term": 3, "last_log_index": 11, "last_log_term": 2, "b": 7},
    {"type": "response_vote", "term": 3, "b": 7},
    append(3, ENTRY, (b"\x01", 13, 3), after=(11, 2), commit=10) | {"seen": {"n1": ("5c" * 16, 7)}},
    append(3, after=(11, 2), commit=10) | {"seen": {}},
    {"type": "next_node_idx", "next_node_idx": 12, "reset": False, "success": True, "t": 3, "b": 7},
    {"type": "timeout_now", "term": 3},
    {"type": "pv", "r": 1, "t": 3, "li": 11, "lt": 2},
    {"type": "pv_ok", "r": 1},
    {"type": "stale_term", "t": 4},
    {"type": "ri", "id": 5, "t": 3},
    {"type": "ri_ok", "id": 5, "t": 3},
    {"type": "index_query", "id": 6},
    {"type": "index_answer", "id": 6, "index": 40},
    {"type": "index_answer", "id": 6, "index": None},
    {"type": "behind", "t": 3, "first": 7, "first_term": 2},
    {"type": "installing", "t": 3, "index": 40},
    {"type": "clock", "at": 5_000_000},
    {"type": "clock_ok", "at": 5_000_000, "wall_us": 1_760_000_000_000_000},
    {"type": "checkpoint", "index": 1_000, "hash": "sha256-" + "5c" * 32},
    {"type": "welcome"},
]
PICKLE = b"cos\nsystem\n(S'true'\ntR."
FORBIDDEN: dict[str, RaftMessage] = {
    "a client command, which only this node may append": {"type": "apply_command", "command": b"\x00x"},
    "a client command with a request id": {"type": "apply_command", "command": b"\x00x", "request_id": 1},
    "an answer to a forwarded command": {"type": "apply_command_response", "request_id": 1, "error": 0},
    "a pickled entry": append(3, after=(11, 2), commit=10) | {"transmission": "finish", "data": PICKLE},
    "a report without a hash": {"type": "checkpoint", "index": 5, "hash": "sha256-"},
    "a snapshot chunk": {"type": "append_entries", "term": 3, "commit_index": 10, "serialized": (PICKLE, True, True)},
    "no snapshot chunk": {"type": "append_entries", "term": 3, "commit_index": 10, "serialized": None},
    "a membership command": SENTENCES[2] | {"entries": ((b"\x02" + PICKLE, 12, 3),)},
    "a code version command": SENTENCES[2] | {"entries": ((b"\x03" + PICKLE, 12, 3),)},
    "a utility message": {"type": "add", "node": "n9"},
    "no type": {"term": 3},
    "a second hello": {"type": "hello"},
    "an unknown key": {"type": "response_vote", "term": 3, "b": 7, "voter": "n9"},
    "a missing key": {"type": "request_vote", "term": 3, "last_log_index": 11, "b": 7},
    "an absurd term": {"type": "response_vote", "term": 1 << 48, "b": 7},
    "a negative term": {"type": "response_vote", "term": -1, "b": 7},
    "a term that is a flag": {"type": "response_vote", "term": True, "b": 7},
    "a term that is a float": {"type": "response_vote", "term": 3.0, "b": 7},
    "a flag that is a number": SENTENCES[4] | {"success": 1},
    "an unstamped reply": {"type": "next_node_idx", "next_node_idx": 12, "reset": False, "success": True, "b": 7},
    "a store of no incarnation": SENTENCES[2] | {"seen": {"n1": ("xyz", 7)}},
    "a store that counts nothing": SENTENCES[2] | {"seen": {"n1": ("5c" * 16, -1)}},
    "a store that is a text": SENTENCES[2] | {"seen": {"n1": "5c"}},
    "a store of nobody": SENTENCES[2] | {"seen": {7: ("5c" * 16, 7)}},
    "more stores than members": SENTENCES[2] | {"seen": {f"n{number}": ("5c" * 16, 7) for number in range(17)}},
    "entries after a gap": SENTENCES[2] | {"entries": ((b"\x00x", 13, 3),)},
    "entries that repeat an index": SENTENCES[2] | {"entries": (ENTRY, ENTRY)},
    "an entry older than its predecessor": SENTENCES[2] | {"entries": (ENTRY, (b"\x00x", 13, 2))},
    "an entry older than the anchor": SENTENCES[2] | {"entries": ((b"\x00x", 12, 1),)},
    "an entry newer than its leader": SENTENCES[2] | {"entries": ((b"\x00x", 12, 4),)},
    "an anchor newer than its leader": SENTENCES[3] | {"prevLogTerm": 4},
    "an empty command": SENTENCES[2] | {"entries": ((b"", 12, 3),)},
    "a command that is text": SENTENCES[2] | {"entries": (("\x00x", 12, 3),)},
    "an entry of four parts": SENTENCES[2] | {"entries": ((b"\x00x", 12, 3, 0),)},
    "entries that are a map": SENTENCES[2] | {"entries": {"a": 1}},
    "a command too long": SENTENCES[2] | {"entries": ((bytes(wire.COMMAND_BYTES_MAX + 1), 12, 3),)},
    "too many entries": SENTENCES[2]
    | {"entries": tuple((b"\x00", 12 + n, 3) for n in range(wire.APPEND_ENTRIES_MAX + 1))},
}


def document(value: object) -> bytes:
    packed: bytes = msgpack.packb(value)
    return packed
