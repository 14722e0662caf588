"""Connects the members with mutual TLS streams that carry the messages of wire.py.

Consensus relies on these rules, and this module must never break them:

* A peer is identified by its certificate, and its hello must name the same node and cluster.
* There is one link per pair. It carries messages only after each side has accepted the other's hello. Both members dial
  while they have none, since only one may know the other's address. If both succeed, both keep the link that the member
  with the greater id has dialled.
* Messages arrive in order, each at most once. When a link ends or is replaced, its undelivered messages are dropped: an
  old acknowledgement that arrived late would count entries which its sender may no longer have.
* All queues are bounded: a peer that reads too slowly loses its link and starts again.
* The receiver gets only messages that wire.check accepts. A peer that sends anything else loses its link.
* An exception in the receiver ends the process: the consensus core may be half-way through a handler, and only a
  restart from disk is known to be consistent.

The transport decides nothing about Raft. It passes hellos and messages to its `MessageReceiver`, in callbacks on the
event loop.
"""

import asyncio
import math
import ssl
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from enum import Enum, StrEnum, auto
from typing import cast

import structlog
from pysyncobj.node import Node
from pysyncobj.transport import Transport

from cluster.network.seen_addresses import SeenAddresses
from cluster.raft import wire
from cluster.raft.interfaces import MessageReceiver, OutboundFilter, PeerLinkStatus
from cluster.raft.timeouts import AdaptiveTimeouts, RaftTiming
from cluster.raft.wire import PeerHello, RaftMessage, WireError
from cluster.runtime import exits
from cluster.runtime.clock import Clock, TimerHandle, compute_seconds_to_next_multiple, wait_for_future_or_deadline
from cluster.runtime.randomness import Entropy
from cluster.security.tls import RAFT_ALPN_PROTOCOL, MemberTlsContext, PeerName, PeerNameError, extract_peer_name
from swoosh.client import dns

LINK_IDLE_TIMEOUT_SECONDS = 2.0
"""A link to a peer is closed after this many seconds of silence.

Raft sends a message on each link more than once a second.
"""
IDLE_CHECK_SECONDS = 0.5
UNFINISHED_CHECK_SECONDS = 0.1
CONNECT_TIMEOUT_SECONDS = 2.0
"""Each address of a peer gets this many seconds to connect, and so does the lookup of its name before that."""
REDIAL_SECONDS_MIN = 0.1
REDIAL_SECONDS_MAX = 1.0
HEAD_START_SECONDS = 0.25
"""When a link ends, the member with the smaller id waits this much longer, so that the two rarely dial at once."""
SEND_BUFFER_BYTES_MAX = 8 << 20

Address = tuple[str, int]

_log = structlog.get_logger(__name__)


class LinkRefusalReason(StrEnum):
    """Lists the reasons for which this node closes a peer's link.

    `PeerTransport.refused` counts the closed links by these reasons.
    """

    CERTIFICATE = "certificate"
    HELLO = "hello"
    MESSAGE = "message"
    BACKLOG = "backlog"


class PeerTransport(Transport):
    """Manages the links from one node to all its peers, and implements PySyncObj's `Transport` interface.

    To use the transport, set `receiver` and `guard`, serve `create_incoming_protocol` under `RAFT_ALPN_PROTOCOL` on the
    peer port, and then call `start`.
    """

    receiver: MessageReceiver
    guard: OutboundFilter

    def __init__(
        self,
        *,
        me: PeerName,
        peers: Mapping[str, Address],
        seen: SeenAddresses,
        context: MemberTlsContext,
        clock: Clock,
        entropy: Entropy,
    ) -> None:
        """Create the transport. `context` is a TLS client context for the Raft protocol.

        `peers` has the other nodes' addresses, and may change. All of them are peers until `set_peers` says otherwise.
        """
        super().__init__(None, None, ())
        self.me = me
        self.clock = clock
        self.timeouts = AdaptiveTimeouts(RaftTiming(), clock)
        """Stretches the timeouts of links. Raft replaces it with its own."""
        self.refused: Counter[LinkRefusalReason] = Counter()
        self._addresses = peers
        self._seen = seen
        self._peers = tuple(peers)
        self._context = context
        self._entropy = entropy
        self._running = False
        self._dials: dict[asyncio.Task[None], str] = {}
        """Maps each task that dials to its peer, until the task has ended."""
        self._open: set[PeerConnection] = set()
        self._announced: dict[str, PeerConnection] = {}
        self._heard = dict.fromkeys(peers, -math.inf)
        self._first_ips: dict[str, str] = {}
        """Has the address to try first for each peer: the last good one, or one that was learned since."""

    # --- start and stop -----------------------------------------------------------------------------------------------

    async def start(self) -> None:
        """Connect to every peer, and accept their connections from now on."""
        self._running = True
        self._context.on_withdrawal.append(self._close_links_after_trust_change)
        self._seen.on_new_ip.append(self._dial_new_ip)
        self._begin_dialling(*self._peers)

    def _close_links_after_trust_change(self) -> None:
        for link in list(self._open):
            link.close("a certificate authority is no longer trusted")

    def set_peers(self, peer_ids: Sequence[str]) -> None:
        """End all links, including those that are still in their handshake, and link to the nodes in ``peer_ids``
        instead. `receiver` is not told that the old links have ended.
        """
        self._peers = tuple(peer_ids)
        self._heard = dict.fromkeys(peer_ids, -math.inf)
        self._announced.clear()
        for link in list(self._open):
            link.close("the members change")
        for dial in self._dials:
            dial.cancel()
        if self._running:
            self._begin_dialling(*self._peers)

    def _begin_dialling(self, *peers: str) -> None:
        for peer in sorted(peers):
            dial = asyncio.create_task(self._keep_dialling(peer), name=f"dial {peer}")
            dial.add_done_callback(_exit_if_dial_failed)
            dial.add_done_callback(self._dials.pop)
            self._dials[dial] = peer

    def _dial_new_ip(self, peer: str, ip: str) -> None:
        """Try a peer's new address at once, instead of waiting for the attempt at its old one."""
        if self._running and peer in self._peers and not any(link.peer == peer for link in self._open):
            self._first_ips[peer] = ip
            for dial in [dial for dial, dialled in self._dials.items() if dialled == peer]:
                dial.cancel()
            self._begin_dialling(peer)

    async def stop(self) -> None:
        """End all links, and return when they are closed. `receiver` is not told that the links have ended."""
        self._running = False
        self._announced.clear()
        for dial in self._dials:
            dial.cancel()
        await asyncio.gather(*self._dials, return_exceptions=True)
        for link in list(self._open):
            link.close("this node stops")
            await link.lost.wait()

    def create_incoming_protocol(self) -> asyncio.Protocol:
        """Create the protocol for one incoming connection. The peer port uses this method as its factory."""
        return PeerConnection(self, dialled=None)

    # --- sending and looking ------------------------------------------------------------------------------------------

    def send(self, node: Node, message: RaftMessage) -> bool:
        """Send a message of PySyncObj through the message filter. Return False if there is no link to the peer."""
        if not self._is_link_up(node.id):
            return False
        guarded = self.guard.filter_outbound(node.id, message)
        return guarded is None or self.send_unfiltered(node.id, guarded)

    def send_unfiltered(self, peer_id: str, message: RaftMessage) -> bool:
        """Send one message without the message filter. Return False if there is no link to the peer."""
        return self._is_link_up(peer_id) and self._announced[peer_id].send(message)

    def close_link(self, peer_id: str) -> None:
        """Close the link to a peer, if there is one. The event loop calls `on_disconnected` later."""
        if self._is_link_up(peer_id):
            self._announced[peer_id].close("reset by this node")

    def get_link_statuses(self) -> dict[str, PeerLinkStatus]:
        """Return the state of the link to every peer of the configuration, connected or not."""
        return {peer: PeerLinkStatus(self._is_link_up(peer), last_heard) for peer, last_heard in self._heard.items()}

    def _is_link_up(self, peer_id: str) -> bool:
        link = self._announced.get(peer_id)
        return link is not None and not link.closed

    # --- dialling -----------------------------------------------------------------------------------------------------

    async def _keep_dialling(self, peer: str) -> None:
        failures = 0
        last_problem: str | None = None
        while True:
            link = self._announced.get(peer)
            problem = None
            if link is None:
                link = PeerConnection(self, dialled=peer)
                problem = await self._try_connect_to_peer(peer, link)
            if problem is None:
                await link.lost.wait()
            elif problem != last_problem:
                _log.info("peer cannot be reached", peer=peer, reason=problem)
            last_problem = problem
            failures = 0 if link.stage is HandshakeStage.UP else failures + 1
            head_start = HEAD_START_SECONDS if peer > self.me.node else 0.0
            await self.clock.sleep(head_start + self._compute_redial_delay_seconds(failures))

    def _compute_redial_delay_seconds(self, failures: int) -> float:
        """Return a random delay before the next attempt to connect, so that restarted nodes do not all dial at once.

        The delay's upper bound doubles with each of the ``failures``.
        """
        ceiling = min(REDIAL_SECONDS_MAX, REDIAL_SECONDS_MIN * (2 << min(failures, 10)))
        return REDIAL_SECONDS_MIN + (ceiling - REDIAL_SECONDS_MIN) * self._entropy.random()

    async def _try_connect_to_peer(self, peer: str, link: PeerConnection) -> str | None:
        """Open the TCP and TLS connection to ``peer`` for `link`. Try its configured addresses, and where it was seen.

        Return None on success, and otherwise a description of the error.
        """
        if peer not in self._addresses:
            return "its address is not known; add it to [members] in swoosh.toml"
        host, port = self._addresses[peer]
        problems = []
        ips = [seen.ip] if (seen := self._seen.get(peer)) else []
        try:
            seconds = dns.FRESH_ANSWER_SECONDS if ips else CONNECT_TIMEOUT_SECONDS
            ips = await dns.resolve_host(host, seconds, is_urgent=True) + ips
        except (OSError, UnicodeError) as error:  # a name that cannot be encoded is looked up in vain
            if not ips:
                return f"{host}:{port}: {dns.describe_lookup_error(host, error)}"
        for ip in sorted(dict.fromkeys(ips), key=lambda ip: ip != self._first_ips.get(peer)):
            problem = await self._try_connect_to_ip(peer, (host, port), ip, link)
            if problem is None:
                self._first_ips[peer] = ip
                return None
            problems.append(problem)
            if self._is_link_up(peer):  # the peer has dialled meanwhile
                break
            if link in self._open or link.closed:  # it connected just as time ran out, and cannot be used twice
                break
        return dns.add_lookup_problem("; ".join(sorted(problems)), host)

    async def _try_connect_to_ip(self, peer: str, address: Address, ip: str, link: PeerConnection) -> str | None:
        """Connect `link` to one ``ip`` of the peer's ``address``. Return None, or a description of the error."""
        host, port = address
        place = f"{host}:{port}" if ip == host else f"{host}:{port} ({ip})"
        attempt = asyncio.create_task(
            asyncio.get_running_loop().create_connection(
                lambda: link, ip, port, ssl=self._context, server_hostname=str(self.me._replace(node=peer))
            )
        )
        seconds = self.timeouts.stretch(CONNECT_TIMEOUT_SECONDS)
        try:  # a host that is gone never answers, and the kernel would wait for minutes
            await wait_for_future_or_deadline(self.clock, self.clock.monotonic() + seconds, attempt)
        finally:
            attempt.cancel()
            await asyncio.wait([attempt])
        if attempt.cancelled():
            return f"{place} did not answer within {seconds:.1f} s"
        try:
            attempt.result()
        except ssl.SSLCertVerificationError as error:
            self.refused[LinkRefusalReason.CERTIFICATE] += 1
            return f"{place} is not {peer}: {error.verify_message}; check that this is not another cluster's address"
        except OSError as error:
            return f"{place}: {error}"
        return None

    # --- called by links ----------------------------------------------------------------------------------------------

    def register_link_and_identify_peer(
        self, link: PeerConnection, dialled: str | None, transport: asyncio.Transport
    ) -> str:
        """Register a new link, and return the peer that its certificate names.

        Raise PeerNameError if that peer may not have this link.
        """
        self._open.add(link)
        connection: ssl.SSLObject = transport.get_extra_info("ssl_object")
        if dialled is not None and self._context.is_connection_outdated(connection):  # the peer port checks the others
            raise PeerNameError("a certificate authority was withdrawn during the handshake")
        name = extract_peer_name(connection.getpeercert())
        if name.cluster_id != self.me.cluster_id or name.node not in self._peers:
            raise PeerNameError(f"{name} is no peer of {self.me}")
        if connection.selected_alpn_protocol() != RAFT_ALPN_PROTOCOL:
            raise PeerNameError(f"{name} does not speak {RAFT_ALPN_PROTOCOL}")
        if dialled is not None and name.node != dialled:
            raise PeerNameError(f"{name} answers where {dialled} was dialled")
        return name.node

    def find_hello_problem(self, link: PeerConnection, hello: PeerHello) -> str | None:
        """Return why the hello is not acceptable on this link, or None."""
        claimed = (hello.node, hello.cluster_id)
        if claimed != self.me._replace(node=link.peer):
            return f"it claims to be {'.'.join(claimed)} and its certificate says {self.me._replace(node=link.peer)}"
        return self.call_receiver_or_exit(self.receiver.on_hello, link.peer, hello)

    def on_link_up(self, link: PeerConnection) -> None:
        """Tell `receiver` that ``link`` is up, because both sides have accepted each other's hello.

        Close any older link to the same peer first. But if both members have dialled at once, close the one that the
        smaller id has dialled, in whichever order they came up.
        """
        older = self._announced.get(link.peer)
        if older is not None:
            if older.has_precedence_over(link):
                return link.close("both members have dialled at once")
            older.close("replaced by a newer link")
            self._announce_disconnect(older)
        self._announced[link.peer] = link
        _log.info("peer link up", peer=link.peer, ip=link.ip)
        assert link.hello is not None
        self.call_receiver_or_exit(self.receiver.on_connected, link.peer, link.hello)
        if link.ip:
            self._seen.record(link.peer, link.ip)

    def on_link_data(self, link: PeerConnection, now: float) -> None:
        """Record when bytes last arrived on an established link."""
        self._heard[link.peer] = now

    def on_link_lost(self, link: PeerConnection, refusal: LinkRefusalReason | None, reason: str) -> None:
        """Log that a link has ended, and tell the receiver if the link was established."""
        self._open.discard(link)
        if refusal is None:
            _log.info("peer link closed", peer=link.peer, reason=reason)
        else:
            self.refused[refusal] += 1
            _log.warning("peer link refused", peer=link.peer, refusal=refusal, reason=reason)
        self._announce_disconnect(link)

    def _announce_disconnect(self, link: PeerConnection) -> None:
        if self._announced.get(link.peer) is link:
            del self._announced[link.peer]
            self.call_receiver_or_exit(self.receiver.on_disconnected, link.peer)

    def call_receiver_or_exit[**P, T](self, callback: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
        """Call ``callback``, which is a method of the transport's `receiver` or `guard`.

        An exception in the callback ends the process.
        """
        try:
            return callback(*args, **kwargs)
        except Exception as error:
            exits.exit_on_unhandled_error("unexpected exception in handling a peer's message", error)

    @property
    def running(self) -> bool:
        """Return whether the transport has been started and not stopped since."""
        return self._running


class HandshakeStage(Enum):
    """Names the stage of a link's handshake, which determines what the link's next frame must be."""

    HELLO = auto()
    WELCOME = auto()
    UP = auto()


class PeerConnection(asyncio.Protocol):
    """Handles one Raft connection to a peer.

    It splits frames, exchanges hellos, and closes itself if nothing arrives for too long.

    Once the connection is `closed`, it neither delivers nor sends messages.
    """

    def __init__(self, owner: PeerTransport, dialled: str | None) -> None:
        self.peer = dialled or "unknown"
        self.hello: PeerHello | None = None
        self.stage = HandshakeStage.HELLO
        self.closed = False
        self.lost = asyncio.Event()
        self._owner = owner
        self._dialled = dialled
        self._frames = wire.FrameReader()
        self._heard_at = self._frame_began_at = owner.clock.monotonic()
        self._timer: TimerHandle | None = None
        self._unfinished_timer: TimerHandle | None = None
        self._transport: asyncio.Transport | None = None
        self._refusal: LinkRefusalReason | None = None
        self._reason = "closed by the peer"

    @property
    def ip(self) -> str | None:
        """Return the IP address of the other end, unless the connection is gone."""
        address = self._transport.get_extra_info("peername") if self._transport else None
        return str(address[0]) if address else None

    @property
    def _is_dialled_by_greater_id(self) -> bool:
        return (self._dialled is None) == (self.peer > self._owner.me.node)

    def has_precedence_over(self, newer: PeerConnection) -> bool:
        """Return whether to keep this link instead of a newer one. One to a process that has restarted is dead."""
        assert self.hello is not None and newer.hello is not None
        is_same_process = (self.hello.incarnation, self.hello.boots) == (newer.hello.incarnation, newer.hello.boots)
        is_alive = is_same_process and not self.closed
        return is_alive and self._is_dialled_by_greater_id and not newer._is_dialled_by_greater_id

    # --- called by the event loop -------------------------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        try:
            self.peer = self._owner.register_link_and_identify_peer(self, self._dialled, self._transport)
        except PeerNameError as error:
            return self.close(str(error), LinkRefusalReason.CERTIFICATE)
        if not self._owner.running:
            return self.close("this node takes no links yet, or no more")
        self._transport.write(
            wire.encode_hello(self._owner.call_receiver_or_exit(self._owner.receiver.build_local_hello))
        )
        self._heard_at = self._owner.clock.monotonic()
        self._timer = self._owner.clock.call_later(LINK_IDLE_TIMEOUT_SECONDS, self._close_if_silent)

    def data_received(self, data: bytes) -> None:
        if not self.closed:
            self._handle_received_frames(data)

    def _handle_received_frames(self, data: bytes) -> None:
        if self.stage is HandshakeStage.UP:
            self._record_activity()
        delivered = 0
        was_unfinished = self._frames.has_unfinished_frame
        try:
            for document in self._frames.feed_and_yield_frames(data):
                delivered += self._handle_frame(document)
                if self.closed:
                    break
        except WireError as error:
            self.close(
                str(error), LinkRefusalReason.HELLO if self.stage is HandshakeStage.HELLO else LinkRefusalReason.MESSAGE
            )
        if was_unfinished and self.stage is HandshakeStage.UP and not self.closed:
            owner = self._owner
            seconds = self._heard_at - self._frame_began_at
            owner.call_receiver_or_exit(owner.guard.on_message_part, self.peer, seconds, is_last=bool(delivered))
        if delivered or not was_unfinished:
            self._frame_began_at = self._heard_at
        if delivered:
            self._owner.call_receiver_or_exit(self._owner.receiver.on_message_batch_end)
        if self._unfinished_timer is None and self._frames.has_unfinished_frame:
            self._report_unfinished_frame()

    def _report_unfinished_frame(self) -> None:
        """Report a frame until it is complete. TLS passes on only whole records, which may be over a second apart."""
        owner = self._owner
        self._unfinished_timer = None
        if self._frames.has_unfinished_frame and self.stage is HandshakeStage.UP and not self.closed:
            owner.call_receiver_or_exit(owner.guard.report_unfinished_message, self.peer)
            self._unfinished_timer = owner.clock.call_later(UNFINISHED_CHECK_SECONDS, self._report_unfinished_frame)

    def connection_lost(self, exc: Exception | None) -> None:
        if not self.closed:
            self.close(self._reason if exc is None else f"{self._reason}: {exc}")
        self._owner.on_link_lost(self, self._refusal, self._reason)
        self.lost.set()

    # --- reading ------------------------------------------------------------------------------------------------------

    def _handle_frame(self, document: bytes) -> bool:
        """Handle one frame, and return whether it was passed to the receiver. Raise WireError if it is invalid."""
        if self.stage is HandshakeStage.HELLO:
            self._handle_hello(wire.decode_hello(document))
            return False
        message = wire.decode_message_frame(document)
        if self.stage is HandshakeStage.WELCOME or message["type"] == "welcome":
            self._handle_welcome(message)
            return False
        self._owner.call_receiver_or_exit(self._owner.receiver.on_message, self.peer, message)
        return True

    def _handle_hello(self, hello: PeerHello) -> None:
        reason = self._owner.find_hello_problem(self, hello)
        if reason is not None:
            return self.close(reason, LinkRefusalReason.HELLO)
        self.hello = hello
        self.stage = HandshakeStage.WELCOME
        self.send({"type": "welcome"})

    def _handle_welcome(self, message: RaftMessage) -> None:
        if self.stage is not HandshakeStage.WELCOME or message["type"] != "welcome":
            raise WireError(f"{message['type']} is not allowed in the link's stage {self.stage.name}")
        self.stage = HandshakeStage.UP
        self._frames.limit = wire.FRAME_BYTES_MAX
        self._record_activity()
        self._owner.on_link_up(self)

    def _record_activity(self) -> None:
        self._heard_at = self._owner.clock.monotonic()
        self._owner.on_link_data(self, self._heard_at)

    # --- writing and ending -------------------------------------------------------------------------------------------

    def send(self, message: RaftMessage) -> bool:
        """Send a message. Return False if the link is closed, or was just closed because the peer reads too slowly."""
        if self.closed or self._transport is None:
            return False
        backlog = self._transport.get_write_buffer_size()
        if backlog > SEND_BUFFER_BYTES_MAX:
            self.close(f"{backlog} bytes wait to be sent", LinkRefusalReason.BACKLOG)
            return False
        self._transport.write(wire.encode_message_frame(message))
        return True

    def close(self, reason: str, refusal: LinkRefusalReason | None = None) -> None:
        """Stop delivering and sending at once. The event loop calls `connection_lost` later.

        If the link is already closed, the first reason is kept.
        """
        if self.closed:
            return
        self.closed = True
        self._reason = reason
        self._refusal = refusal
        if self._timer is not None:
            self._timer.cancel()
        if self._transport is not None:
            self._transport.abort()

    def _close_if_silent(self) -> None:
        silence = self._owner.clock.monotonic() - self._heard_at
        if silence >= self._owner.timeouts.stretch(LINK_IDLE_TIMEOUT_SECONDS):
            return self.close(f"nothing received for {silence:.1f} s")
        left = LINK_IDLE_TIMEOUT_SECONDS - silence
        shared = compute_seconds_to_next_multiple(self._owner.clock, LINK_IDLE_TIMEOUT_SECONDS / 2)
        seconds = min(left, shared) if left > 0 else IDLE_CHECK_SECONDS
        self._timer = self._owner.clock.call_later(seconds, self._close_if_silent)


def _exit_if_dial_failed(dial: asyncio.Task[None]) -> None:
    """End the process if the task ``dial``, which connects to a peer, has failed.

    The peer would otherwise stay disconnected for ever, without an error.
    """
    if not dial.cancelled() and (error := dial.exception()) is not None:
        exits.exit_on_unhandled_error("unexpected exception in connecting to a peer", error, task=dial.get_name())
