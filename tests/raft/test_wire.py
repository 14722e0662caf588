"""The message format: valid messages pass, all others are refused, and the only exception is WireError."""

import itertools
import struct
import tracemalloc
from typing import Any

import msgpack
import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from cluster.raft import wire
from cluster.raft.wire import RaftMessage, WireError
from tests.helpers.raft.peer_members import hello
from tests.raft.messages import FORBIDDEN, SENTENCES, document


def name_of(sentence: RaftMessage) -> str:
    return str(sentence["type"])


@pytest.mark.parametrize("sentence", SENTENCES, ids=name_of)
def test_every_message_is_decoded_as_it_was_encoded(sentence: RaftMessage) -> None:
    (frame,) = feed(wire.encode_message_frame(sentence), limit=wire.FRAME_BYTES_MAX)
    assert wire.decode_message_frame(frame) == sentence


def test_there_is_an_example_of_every_message() -> None:
    assert {said["type"] for said in SENTENCES} == wire.MESSAGE_LAYOUTS.keys()


@pytest.mark.parametrize("message", FORBIDDEN.values(), ids=FORBIDDEN.keys())
def test_forbidden_messages_are_refused(message: RaftMessage) -> None:
    with pytest.raises(WireError):
        wire.require_valid_message(message)
    with pytest.raises(WireError):
        wire.decode_message_frame(document(message))


def test_the_largest_append_the_library_builds_fits_one_frame() -> None:
    # It closes a batch with the first entry that reaches 1 MiB in all.
    commands = [bytes(wire.COMMAND_BYTES_MAX - 1)] * 2 + [b"\x00"] * 1 + [bytes(wire.COMMAND_BYTES_MAX)]
    entries = tuple((command, 12 + n, 3) for n, command in enumerate(commands))
    frame = wire.encode_message_frame(SENTENCES[2] | {"entries": entries})
    assert len(frame) < wire.FRAME_BYTES_MAX
    assert wire.decode_message_frame(frame[4:])["entries"] == entries


def test_a_refusal_names_type_key_and_rule_and_shortens_the_value() -> None:
    with pytest.raises(
        WireError, match=r"^request_vote\.term: 'x+\.\.\.x+' is not an integer in 0\.\.281474976710655$"
    ):
        wire.require_valid_message(SENTENCES[0] | {"term": "x" * 1_000_000})


# --- anything at all --------------------------------------------------------------------------------------------------

scalars = (
    st.none()
    | st.booleans()
    | st.integers(-(1 << 63), (1 << 64) - 1)
    | st.floats()
    | st.text(max_size=20)
    | st.binary(max_size=20)
    | st.sampled_from([0, 1, 2, 11, 12, 13, wire.COUNTER_END - 1, wire.COUNTER_END])
)
values = st.recursive(
    scalars,
    lambda inner: (
        st.lists(inner, max_size=4)
        | st.lists(inner, max_size=4).map(tuple)
        | st.dictionaries(st.text(max_size=8) | st.binary(max_size=8), inner, max_size=4)
    ),
    max_leaves=12,
)


def passes_or_is_refused(judge: Any, subject: Any) -> None:
    try:
        message = judge(subject)
    except WireError:
        return
    assert message["type"] in wire.MESSAGE_LAYOUTS
    assert wire.require_valid_message(message) is message


@pytest.mark.extended
@given(values)
def test_check_refuses_any_value_or_returns_a_message(value: object) -> None:
    passes_or_is_refused(wire.require_valid_message, value)


@pytest.mark.slow
@given(st.sampled_from(SENTENCES), st.data())
def test_check_survives_a_message_with_one_change(sentence: RaftMessage, data: st.DataObject) -> None:
    changed = dict(sentence)
    key = data.draw(st.sampled_from([*sentence, "serialized", "transmission", "extra"]))
    if data.draw(st.booleans()):
        changed[key] = data.draw(values)
    else:
        changed.pop(key, None)
    passes_or_is_refused(wire.require_valid_message, changed)


@given(st.lists(st.tuples(scalars, scalars, scalars), max_size=4))
def test_check_survives_any_entries(entries: list[tuple[object, object, object]]) -> None:
    passes_or_is_refused(wire.require_valid_message, SENTENCES[2] | {"entries": tuple(entries)})


@given(st.binary(max_size=200))
@example(b"")
@example(b"\xc1")
@example(b"\x91" * 100_000)
@example(b"\xdd\x00\x10\x00\x00" * 400)
@example(b"\x81\x01\x02")
@example(b"\xd6\xff\x00\x00\x00\x00")
@example(document({"type": "welcome"}) + b"\x00")
@example(b"\x82\xa4type\xa4ping\xa4type\xa4ping")
@example(b"\x81\xa4type\xa2\xff\xff")
def test_decode_survives_any_bytes(noise: bytes) -> None:
    passes_or_is_refused(wire.decode_message_frame, noise)
    with pytest.raises(WireError):
        wire.decode_hello(noise)


def test_headers_that_announce_gigabytes_reserve_no_memory() -> None:
    claims = b"\xdd\x00\x10\x00\x00" * 20 + bytes(1 << 20)
    tracemalloc.start()
    with pytest.raises(WireError):
        wire.decode_message_frame(claims)
    _, peak = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert peak < 4 << 20


def test_a_key_given_twice_is_refused() -> None:
    with pytest.raises(WireError, match="twice"):
        wire.decode_message_frame(b"\x82\xa4type\xa4ping\xa4type\xa4ping")


# --- the hello --------------------------------------------------------------------------------------------------------


def test_a_hello_is_decoded_as_it_was_encoded() -> None:
    (frame,) = feed(wire.encode_hello(hello("n1")), limit=wire.HELLO_BYTES_MAX)
    assert wire.decode_hello(frame) == hello("n1")


def as_map(**changes: object) -> dict[str, object]:
    said: dict[str, object] = msgpack.unpackb(wire.encode_hello(hello("n1"))[4:])
    return said | changes


@pytest.mark.parametrize(
    "said",
    [
        as_map(extra=1),
        {key: value for key, value in as_map().items() if key != "boots"},
        as_map(term=True),
        as_map(term=3.0),
        as_map(term="3"),
        as_map(term=-1),
        as_map(last_index=wire.COUNTER_END),
        as_map(node=""),
        as_map(node=b"n1"),
        as_map(cluster_id="x" * 129),
        as_map(incarnation="not hex"),
        as_map(incarnation="0f\n"),
        list(as_map().values()),
        None,
    ],
    ids=lambda said: str(said)[-40:],
)
def test_a_hello_of_any_other_shape_is_refused(said: object) -> None:
    with pytest.raises(WireError, match=r"^hello: "):
        wire.decode_hello(document(said))


def test_a_hello_of_another_version_of_the_protocol_says_which_node_to_upgrade() -> None:
    assert wire.decode_hello(document(as_map(protocol=1))) == hello("n1")
    with pytest.raises(
        WireError, match=r"the peer speaks version 2 .* this node version 1; upgrade the node with the low"
    ):
        wire.decode_hello(document(as_map(protocol=2, extra="unknown to this node")))


def test_a_node_does_not_send_a_hello_that_it_would_refuse() -> None:
    with pytest.raises(WireError):
        wire.encode_hello(hello("n1", term=-1))


# --- frames -----------------------------------------------------------------------------------------------------------


def feed(*pieces: bytes, limit: int) -> list[bytes]:
    reader = wire.FrameReader()
    reader.limit = limit
    return [found for piece in pieces for found in reader.feed_and_yield_frames(piece)]


@pytest.mark.slow
@given(st.lists(st.binary(max_size=40), max_size=8), st.lists(st.integers(0, 400), max_size=8))
def test_a_stream_gives_the_same_documents_however_it_is_split(documents: list[bytes], cuts: list[int]) -> None:
    stream = b"".join(struct.pack(">I", len(each)) + each for each in documents)
    edges = [0, *sorted(min(cut, len(stream)) for cut in cuts), len(stream)]
    pieces = [stream[start:end] for start, end in itertools.pairwise(edges)]
    assert feed(*pieces, limit=40) == documents


def test_a_frame_above_the_limit_is_refused_at_its_header() -> None:
    with pytest.raises(WireError, match="1000 bytes where at most 999"):
        feed(struct.pack(">I", 1000), limit=999)


def test_a_frame_that_the_peer_would_refuse_is_not_sent() -> None:
    entries = tuple((bytes(wire.COMMAND_BYTES_MAX), 12 + n, 3) for n in range(9))
    with pytest.raises(WireError, match="at most"):
        wire.encode_message_frame(SENTENCES[2] | {"entries": entries})
