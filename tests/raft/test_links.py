"""Links between members: greeting, order, replacement, silence, backlog, and what an error does."""

import asyncio
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from pysyncobj.node import Node

from cluster.network.seen_addresses import SeenAddresses
from cluster.raft import transport, wire
from cluster.raft.transport import LinkRefusalReason, PeerConnection, PeerTransport
from cluster.raft.wire import RaftMessage
from cluster.runtime import exits
from cluster.runtime.clock import ManualClock
from cluster.runtime.randomness import SeededEntropy
from cluster.security import tls
from cluster.security.tls import PeerName
from tests.helpers.raft.peer_members import CLUSTER, Impostor, Member, Notes, Papers, hello
from tests.helpers.raft.raft_group import append
from tests.helpers.standins.name_server import NO_SUCH_NAME, serve_names
from tests.raft.conftest import Arrive


def ri(number: int) -> RaftMessage:
    return {"type": "ri", "id": number, "t": 3}


async def pair(arrive: Arrive, **options: object) -> tuple[Member, Member]:
    """n1 and n2, connected; n2 dials."""
    n1 = await arrive("n1", **options)
    n2 = await arrive("n2", **options)
    n2.knows(n1)
    await n1.transport.start()
    await n2.transport.start()
    await n1.notes.until_seen("connected", "n2")
    await n2.notes.until_seen("connected", "n1")
    return n1, n2


async def greeted(arrive: Arrive, papers: Papers, **options: object) -> tuple[Member, Impostor]:
    """n1, and a connection of the test on which it has accepted n2."""
    n1 = await arrive("n1", **options)
    await n1.transport.start()
    member = await Impostor.greeting(n1.port.port, papers.nodes["n2"], hello("n2"))
    await n1.notes.until_seen("connected", "n2")
    return n1, member


# --- greeting ---------------------------------------------------------------------------------------------------------


async def test_three_members_find_each_other(arrive: Arrive) -> None:
    members = [await arrive(node) for node in ("n1", "n2", "n3")]
    for member in members:
        member.knows(*(other for other in members if other is not member))
        await member.transport.start()
    for member in members:
        for other in members:
            if other is not member:
                await member.notes.until_seen("connected", other.notes.node)
        peers = member.transport.get_link_statuses()
        assert {peer: link.hello for peer, link in member.transport._announced.items()} == {
            peer: hello(peer) for peer in peers
        }
        assert all(link.connected and link.last_heard > 0 for link in peers.values())


async def test_an_unknown_peer_has_no_hello_and_no_time_of_contact(arrive: Arrive) -> None:
    n1 = await arrive("n1")
    n1.transport.guard = None  # type: ignore[assignment]  # a message that cannot be sent must not reach the guard
    assert n1.transport.get_link_statuses()["n2"] == (False, float("-inf"))
    assert not n1.transport.send_unfiltered("n2", ri(1))
    assert not n1.transport.send(Node("n2"), ri(1))
    n1.transport.close_link("n2")


async def test_a_hello_refused_by_one_side_makes_no_link_on_either(arrive: Arrive) -> None:
    n1 = await arrive("n1")
    n2 = await arrive("n2")
    n2.knows(n1)
    n1.notes.refuse = "member set hash differs"
    await n1.transport.start()
    await n2.transport.start()
    await n1.notes.until_seen("refused", "n2", times=2)  # n2 came, was refused, and came again
    assert set(n1.notes.seen) == {("refused", "n2")}
    assert n2.notes.seen == []


async def test_a_dialled_node_must_have_the_certificate_of_the_expected_node(arrive: Arrive) -> None:
    n2 = await arrive("n2")
    n3 = await arrive("n3")
    n3.transport._addresses["n1"] = ("127.0.0.1", n2.port.port)  # n2 answers where n1 should live
    problem = await n3.transport._try_connect_to_peer("n1", PeerConnection(n3.transport, dialled="n1"))
    assert problem is not None
    assert "is not n1: Hostname mismatch" in problem
    assert n3.transport.refused == {LinkRefusalReason.CERTIFICATE: 1}


async def test_a_peer_whose_name_cannot_be_looked_up_is_only_out_of_reach(arrive: Arrive) -> None:
    n3 = await arrive("n3")
    n3.transport._addresses["n1"] = (".cluster.local", 7001)
    problem = await n3.transport._try_connect_to_peer("n1", PeerConnection(n3.transport, dialled="n1"))
    assert problem is not None and problem.startswith(".cluster.local:7001: ")


async def test_a_connection_attempt_without_an_answer_is_aborted(arrive: Arrive) -> None:
    clock = ManualClock()
    n3 = await arrive("n3", clock=clock)
    with socket.create_server(("127.0.0.1", 0)) as mute:  # accepts in the kernel, and never shakes hands
        n3.transport._addresses["n1"] = mute.getsockname()
        attempt = asyncio.create_task(
            n3.transport._try_connect_to_peer("n1", PeerConnection(n3.transport, dialled="n1"))
        )
        await asyncio.sleep(0)  # the attempt is under way
        clock.advance(transport.CONNECT_TIMEOUT_SECONDS)
        assert await attempt == f"127.0.0.1:{mute.getsockname()[1]} did not answer within 2.0 s"


async def test_the_transport_checks_certificates_itself() -> None:
    owner, notes = in_memory()
    await owner.start()
    for stranger in ("n9", "n0"):
        PeerConnection(owner, dialled=None).connection_made(wire_to := Wire(stranger))
        assert wire_to.aborted
        assert wire_to.said == b""
    assert notes.seen == []


async def test_links_are_refused_before_start_and_after_stop(arrive: Arrive, papers: Papers) -> None:
    n1 = await arrive("n1")
    early = await Impostor.greeting(n1.port.port, papers.nodes["n2"], hello("n2"))
    await early.shown_out()
    await n1.transport.start()
    await n1.transport.stop()
    late = await Impostor.greeting(n1.port.port, papers.nodes["n2"], hello("n2"))
    await late.shown_out()
    assert n1.notes.seen == []


# --- order and exactly once -------------------------------------------------------------------------------------------


async def test_messages_arrive_once_in_order_both_ways(arrive: Arrive) -> None:
    n1, n2 = await pair(arrive)
    entries = tuple((b"\x00" + bytes([n]) * 300_000, 12 + n, 3) for n in range(4))
    said = [append(3, *entries, after=(11, 2), commit=9) | {"seen": {}}, *(ri(number) for number in range(500))]
    for message in said:
        assert n1.transport.send_unfiltered("n2", message)
        assert n2.transport.send_unfiltered("n1", message)
    await n1.notes.until(lambda: len(n1.notes.messages) >= len(said))
    await n2.notes.until(lambda: len(n2.notes.messages) >= len(said))
    assert n1.notes.messages == n2.notes.messages == said


async def test_each_read_that_delivers_is_followed_by_one_note(arrive: Arrive, papers: Papers) -> None:
    n1, member = await greeted(arrive, papers)
    member.say(wire.encode_message_frame(ri(1)), wire.encode_message_frame(ri(2)))
    await n1.notes.until_seen("read")
    assert n1.notes.seen[1:] == [("message", "n2", ri(1)), ("message", "n2", ri(2)), ("read",)]
    await member.leave()


async def test_the_guard_may_rewrite_or_swallow_what_the_library_sends(arrive: Arrive) -> None:
    n1, n2 = await pair(arrive)
    n1.notes.swallow = True
    assert n1.transport.send(Node("n2"), {"type": "timeout_now", "term": 3})
    n1.notes.swallow = False
    assert n1.transport.send(Node("n2"), {"type": "stale_term", "t": 3})
    assert n1.transport.send_unfiltered("n2", {"type": "stale_term", "t": 3})
    await n2.notes.until(lambda: len(n2.notes.messages) == 2)
    assert n2.notes.messages == [{"type": "stale_term", "t": 9}, {"type": "stale_term", "t": 3}]


class Wire(asyncio.Transport):
    """The other side of a `PeerConnection` in memory. It has a certificate and accepts data."""

    def __init__(self, node: str) -> None:
        super().__init__({"ssl_object": self})
        self.node = node
        self.said = b""
        self.aborted = False

    def getpeercert(self) -> dict[str, object]:
        return {"subjectAltName": (("DNS", f"{self.node}.{CLUSTER}"),)}

    def selected_alpn_protocol(self) -> str:
        return tls.RAFT_ALPN_PROTOCOL

    def write(self, data: bytes | bytearray | memoryview) -> None:
        self.said += bytes(data)

    def abort(self) -> None:
        self.aborted = True

    def get_write_buffer_size(self) -> int:
        return 0


def in_memory() -> tuple[PeerTransport, Notes]:
    """The links of n1 to n2 and n3, without sockets."""
    owner = PeerTransport(
        me=PeerName("n1", CLUSTER),
        peers={},
        seen=SeenAddresses(),
        context=SimpleNamespace(on_withdrawal=[], is_connection_outdated=lambda connection: False),
        clock=ManualClock(),
        entropy=SeededEntropy(0),
    )
    owner.set_peers(["n2", "n3"])
    owner.receiver = owner.guard = Notes("n1")
    return owner, owner.receiver


def connected(owner: PeerTransport, node: str, dialled: str | None = None, boots: int = 1) -> PeerConnection:
    link = PeerConnection(owner, dialled)
    link.connection_made(Wire(node))
    link.data_received(wire.encode_hello(hello(node, boots=boots)) + wire.encode_message_frame({"type": "welcome"}))
    return link


async def test_a_link_reset_by_the_receiver_delivers_no_more_messages() -> None:
    owner, notes = in_memory()
    notes.on_each = lambda message: owner.close_link("n2")
    await owner.start()
    link = connected(owner, "n2")
    link.data_received(wire.encode_message_frame(ri(1)) + wire.encode_message_frame(ri(2)))
    assert notes.seen == [("connected", "n2"), ("message", "n2", ri(1)), ("read",)]


links = st.integers(0, 3)
steps = st.lists(st.tuples(st.just("read"), links, st.integers(1, 60)) | st.tuples(st.just("lost"), links, st.just(0)))


@pytest.mark.slow
@settings(deadline=None)
@given(steps)
def test_each_link_delivers_a_prefix_and_nothing_after_it_is_replaced(steps: list[tuple[str, int, int]]) -> None:
    asyncio.run(interleave(steps))


async def interleave(steps: list[tuple[str, int, int]]) -> None:
    """Read from four links of one peer, in pieces, in the order of `steps`. Each carries ten messages with its
    number."""
    owner, notes = in_memory()
    await owner.start()
    streams = []
    made = []
    for number in range(4):
        words = [wire.encode_hello(hello("n2")), wire.encode_message_frame({"type": "welcome"})]
        words += [wire.encode_message_frame({"type": "ri", "id": each, "t": number}) for each in range(10)]
        streams.append(b"".join(words))
        made.append(PeerConnection(owner, dialled=None))
        made[-1].connection_made(Wire("n2"))
    lost = set()
    for kind, number, size in steps:
        if kind == "read" and number not in lost:
            made[number].data_received(streams[number][: size * 8])
            streams[number] = streams[number][size * 8 :]
        elif kind == "lost" and number not in lost:
            made[number].connection_lost(None)
            lost.add(number)
    assert_links_are_orderly(notes.seen)


def assert_links_are_orderly(seen: list[tuple[object, ...]]) -> None:
    said: dict[int, list[int]] = {}
    connected = False
    current: int | None = None
    for note in seen:
        if note[0] == "message":
            message: RaftMessage = note[2]  # type: ignore[assignment]
            if current is None:
                current = message["t"]
                assert current not in said, "a replaced link spoke again"
            assert connected and message["t"] == current
            said.setdefault(current, []).append(message["id"])
        elif note[0] in ("connected", "disconnected"):
            assert connected is (note[0] == "disconnected")
            connected = note[0] == "connected"
            current = None
    for numbers in said.values():
        assert numbers == list(range(len(numbers)))


# --- ends -------------------------------------------------------------------------------------------------------------


async def test_a_link_that_ends_is_dialled_again(arrive: Arrive) -> None:
    n1, n2 = await pair(arrive)
    n1.transport.close_link("n2")
    assert not n1.transport.send_unfiltered("n2", ri(1)), "a link that was reset is mute at once"
    await n1.notes.until_seen("connected", "n2", times=2)
    await n2.notes.until_seen("connected", "n1", times=2)
    order = [("connected", "n2"), ("disconnected", "n2"), ("connected", "n2")]
    assert n1.notes.seen == order


async def test_the_smaller_id_dials_too(arrive: Arrive) -> None:
    n1 = await arrive("n1")
    n2 = await arrive("n2")
    n1.knows(n2)
    await n2.transport.start()
    await n1.transport.start()
    await n2.notes.until_seen("connected", "n1")
    assert n2.transport._seen.get("n1") == ("127.0.0.1", None)


@pytest.mark.parametrize(
    ("first", "second", "boots", "is_replaced"), [(None, "n2", 1, False), ("n2", None, 1, True), (None, "n2", 2, True)]
)
async def test_of_two_links_to_one_process_that_of_the_greater_id_stays(first, second, boots, is_replaced) -> None:
    owner, _ = in_memory()
    await owner.start()
    links = connected(owner, "n2", first), connected(owner, "n2", second, boots)
    assert [link.closed for link in links] == [is_replaced, not is_replaced]


async def test_members_that_dial_at_once_end_up_with_one_link(arrive: Arrive) -> None:
    n1, n2 = [await arrive(node, clock=ManualClock()) for node in ("n1", "n2")]  # so neither dials again
    n1.knows(n2)
    n2.knows(n1)
    await n1.transport.start()
    await n2.transport.start()
    for member in (n1, n2):
        links = member.transport._announced.values()
        await member.notes.until(lambda links=links: any(link._is_dialled_by_greater_id for link in links))
    assert n1.transport.send_unfiltered("n2", ri(1)) and n2.transport.send_unfiltered("n1", ri(2))
    await n2.notes.until_seen("message", "n1", ri(1))
    await n1.notes.until_seen("message", "n2", ri(2))


@pytest.mark.parametrize("answer", [["127.0.0.2"], NO_SUCH_NAME])
async def test_a_peer_is_dialled_at_once_where_it_was_seen(arrive: Arrive, answer) -> None:
    n1 = await arrive("n1")
    n2 = await arrive("n2", clock=ManualClock())
    n2.transport._addresses["n1"] = ("n1.test", n1.port.port)
    with serve_names(answer):
        await n1.transport.start()
        await n2.transport.start()
        await asyncio.sleep(0)
        n2.transport._seen.record("n1", "127.0.0.1")
        await n2.notes.until_seen("connected", "n1")


async def test_a_peer_that_starts_later_is_found(arrive: Arrive) -> None:
    n1, n2 = await pair(arrive)
    port = n1.port.port
    await n1.stop()
    await n2.notes.until_seen("disconnected", "n1")
    again = await arrive("n1", bind=port)
    await again.transport.start()
    await n2.notes.until_seen("connected", "n1", times=2)
    await again.notes.until_seen("connected", "n2")


@pytest.mark.slow
async def test_a_member_whose_name_is_not_resolved_yet_is_tried_again(
    arrive: Arrive, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As when a whole cluster boots together with its name server."""
    resolve = socket.getaddrinfo
    away = [True, True]

    def look_up(host: str, *rest: Any, **how: Any) -> Any:
        if host == "n1.example" and away:
            away.pop()
            raise socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")
        return resolve("127.0.0.1", *rest, **how)

    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    n1 = await arrive("n1")
    n2 = await arrive("n2")
    n2.transport._addresses["n1"] = ("n1.example", n1.port.port)
    await n1.transport.start()
    await n2.transport.start()
    await n2.notes.until_seen("connected", "n1")
    assert away == []


@pytest.mark.slow
async def test_a_link_comes_back_while_dns_is_silent(arrive: Arrive) -> None:
    n1 = await arrive("n1")
    n2 = await arrive("n2")
    n2.transport._addresses["n1"] = ("n1.test", n1.port.port)
    with serve_names(["127.0.0.1"]) as names:
        await n1.transport.start()
        await n2.transport.start()
        await n2.notes.until_seen("connected", "n1")
        names.answering.clear()
        n2.transport.close_link("n1")
        await n2.notes.until_seen("connected", "n1", times=2)


@pytest.mark.slow
async def test_a_silent_address_does_not_hide_the_next_one(arrive: Arrive) -> None:
    n1 = await arrive("n1")
    n2 = await arrive("n2")
    n2.transport._addresses["n1"] = ("n1.test", n1.port.port)
    try:
        mute = socket.create_server(("127.0.0.2", n1.port.port))
    except OSError:
        pytest.skip("needs a second loopback address")
    with mute, serve_names(["127.0.0.2", "127.0.0.1"]):
        await n1.transport.start()
        await n2.transport.start()
        await n2.notes.until_seen("connected", "n1")


@pytest.mark.parametrize(
    ("answer", "cause"),
    [(NO_SUCH_NAME, "the DNS lookup of n1.test failed (no such name)"), (["127.0.0.1"], "(127.0.0.1) is not n1")],
)
async def test_a_name_that_leads_nowhere_or_to_another_cluster_is_reported(arrive: Arrive, answer, cause) -> None:
    n1 = await arrive("n1")
    n2 = await arrive("n2")
    n2.transport.me = PeerName("n2", "another-cluster")
    n2.transport._addresses["n1"] = ("n1.test", n1.port.port)
    with serve_names(answer):
        assert cause in str(await n2.transport._try_connect_to_peer("n1", PeerConnection(n2.transport, dialled="n1")))


async def test_disk_work_does_not_wait_for_the_name_of_a_member(
    arrive: Arrive, monkeypatch: pytest.MonkeyPatch
) -> None:
    asked = threading.Event()
    over = threading.Event()
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
    n2 = await arrive("n2")

    def look_up(*_: object, **__: object) -> Any:
        asked.set()
        over.wait(30)
        raise socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")

    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    n2.transport._addresses["n1"] = ("n1.example", 1)
    await n2.transport.start()
    async with asyncio.timeout(10):
        while not asked.is_set():
            await asyncio.sleep(0.001)
        await asyncio.to_thread(bool)
    over.set()


async def test_links_are_redialled_after_100_to_1000_ms(arrive: Arrive) -> None:
    n3 = await arrive("n3")
    for failures, longest in [(0, 0.2), (1, 0.4), (2, 0.8), (3, 1.0), (1000, 1.0)]:
        delays = [n3.transport._compute_redial_delay_seconds(failures) for _ in range(200)]
        assert 0.1 <= min(delays) < max(delays) <= longest
        assert max(delays) > 0.8 * longest


async def test_a_silent_link_ends_and_messages_keep_it_open(arrive: Arrive, papers: Papers) -> None:
    clock = ManualClock()
    n1, member = await greeted(arrive, papers, clock=clock)
    for number in range(8):
        clock.advance(transport.IDLE_CHECK_SECONDS)
        member.say(wire.encode_message_frame(ri(number)))
        await n1.notes.until_seen("message", "n2", ri(number))
    assert n1.transport.get_link_statuses()["n2"] == (True, 4.0)
    clock.advance(transport.LINK_IDLE_TIMEOUT_SECONDS)
    await member.shown_out()
    await n1.notes.until_seen("disconnected", "n2")


async def test_a_frame_that_arrives_slowly_is_reported_until_it_is_complete(arrive: Arrive, papers: Papers) -> None:
    clock = ManualClock()
    n1, member = await greeted(arrive, papers, clock=clock)
    frame = wire.encode_message_frame(ri(1))
    member.say(frame[:5])
    await n1.notes.until(lambda: n1.notes.unfinished == ["n2"])
    clock.advance(transport.UNFINISHED_CHECK_SECONDS)
    member.say(frame[5:])
    await n1.notes.until_seen("message", "n2", ri(1))
    clock.advance(1.0)
    assert n1.notes.unfinished == ["n2", "n2"]
    await member.leave()


async def test_a_member_that_sends_no_hello_is_disconnected(arrive: Arrive, papers: Papers) -> None:
    clock = ManualClock()
    n1 = await arrive("n1", clock=clock)
    await n1.transport.start()
    member = await Impostor.dial(n1.port.port, tls.create_client_context(papers.nodes["n2"], tls.RAFT_ALPN_PROTOCOL))
    await member.reader.readexactly(4)  # n1 greets first, so its link exists
    clock.advance(transport.LINK_IDLE_TIMEOUT_SECONDS / 2)
    member.say(b"\x00")  # a trickle of bytes is not a hello
    clock.advance(transport.LINK_IDLE_TIMEOUT_SECONDS / 2)
    await member.shown_out()
    assert n1.notes.seen == []


async def test_a_peer_that_does_not_read_loses_its_link(arrive: Arrive, papers: Papers) -> None:
    n1, member = await greeted(arrive, papers)
    entries = tuple((bytes(wire.COMMAND_BYTES_MAX), 12 + n, 3) for n in range(4))
    message = append(3, *entries, after=(11, 2), commit=9) | {"seen": {}}
    sent = sum(n1.transport.send_unfiltered("n2", message) for _ in range(64))
    assert 4 <= sent < 24, "8 MiB wait here; the kernel takes some besides"
    await n1.notes.until_seen("disconnected", "n2")
    assert n1.transport.refused == {LinkRefusalReason.BACKLOG: 1}
    await member.leave()


async def test_stopping_ends_links_without_notes_to_the_receiver(arrive: Arrive) -> None:
    n1, n2 = await pair(arrive)
    await n1.stop()
    await n2.notes.until_seen("disconnected", "n1")
    assert n1.notes.seen == [("connected", "n2")]
    assert not n1.transport.get_link_statuses()["n2"].connected


# --- errors -----------------------------------------------------------------------------------------------------------


async def test_an_exception_in_the_receiver_ends_the_process() -> None:
    def explode(message: RaftMessage) -> None:
        raise KeyError(message["id"])

    owner, notes = in_memory()
    notes.on_each = explode
    await owner.start()
    link = connected(owner, "n2")
    with exits.raise_instead_of_exiting(), pytest.raises(exits.FatalExit) as stop:
        link.data_received(wire.encode_message_frame(ri(5)) + wire.encode_message_frame(ri(6)))
    assert (stop.value.code, stop.value.facts["error"]) == (exits.ExitCode.BUG, "KeyError(5)")
    assert notes.seen == [("connected", "n2")], "the second message must not follow a half-handled first"
