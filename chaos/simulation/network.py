"""Simulates the network between the nodes. Its links keep messages in order, and can be slow, blocked or broken.

A link behaves like a TCP connection. While packets in one direction are dropped, messages wait; once packets pass
again, the messages arrive late and in order. After the idle timeout, both ends close the link, and its messages are
lost. The nodes reconnect when packets pass in both directions. An open link loses and repeats nothing, and no message
crosses from a closed link to the next one. The real transport guarantees the same to its node.
"""

from collections.abc import Callable, Iterable
from typing import Any, Protocol

from chaos.simulation.keyed_random import KeyedRandom
from chaos.simulation.virtual_time import VirtualLoop
from cluster.raft import wire
from cluster.raft.transport import LINK_IDLE_TIMEOUT_SECONDS

Message = dict[str, Any]
LinkDirection = tuple[str, str]
"""Names the sending node and the receiving node."""

REDIAL_SECONDS = (0.05, 0.3)


class Endpoint(Protocol):
    """Describes a process that accepts connections from the other nodes."""

    name: str

    def check_hello(self, peer: Endpoint) -> str | None:
        """Check this peer's hello message. Return why the peer is refused, or None if it is accepted."""
        ...

    def on_connected(self, peer: str) -> None: ...

    def on_disconnected(self, peer: str) -> None: ...

    def receive_message(self, peer: str, message: Message) -> None: ...


class Network:
    """Simulates the links between the named nodes. Only one process of each node listens at a time."""

    def __init__(
        self,
        names: Iterable[str],
        loop: VirtualLoop,
        rng: KeyedRandom,
        latency: tuple[float, float],
        *,
        idle_seconds: float = LINK_IDLE_TIMEOUT_SECONDS,
    ) -> None:
        """A link breaks if one of its ends receives nothing for `idle_seconds`."""
        self.names = tuple(names)
        self._loop = loop
        self._rng = rng
        self._latency = latency
        self._idle_seconds = idle_seconds
        self._endpoints: dict[str, Endpoint] = {}
        self._links: set[frozenset[str]] = set()
        self._epochs: dict[frozenset[str], int] = {}
        self._blocked: dict[LinkDirection, int] = {}
        self._held: dict[LinkDirection, list[Callable[[], None]]] = {}
        self._slow: dict[LinkDirection, float] = {}
        self._arrival: dict[LinkDirection, float] = {}
        self._sent: dict[LinkDirection, int] = {}
        self._draws = 0
        self.on_delivery: Callable[[str, str, Message], None] = lambda source, target, message: None

    # --- processes ----------------------------------------------------------------------------------------------------

    def add_endpoint(self, endpoint: Endpoint) -> None:
        """Let a process listen, and connect it to every other process."""
        self._endpoints[endpoint.name] = endpoint
        for name in self.names:
            if name != endpoint.name:
                self._dial_soon(endpoint.name, name)

    def remove_endpoint(self, endpoint: Endpoint) -> None:
        """Remove a process that has ended, and close its connections, as its kernel would."""
        if self._endpoints.get(endpoint.name) is not endpoint:
            return
        del self._endpoints[endpoint.name]
        for name in self.names:
            self._break_link(endpoint.name, name)

    def is_up(self, a: str, b: str) -> bool:
        return frozenset((a, b)) in self._links

    def do_packets_pass(self, source: str, target: str) -> bool:
        """Return whether packets currently get from one node to the other."""
        return not self._blocked.get((source, target))

    def is_clear(self, a: str, b: str) -> bool:
        """Return whether messages get from one node to the other without an injected delay."""
        return a == b or (self.is_up(a, b) and self.do_packets_pass(a, b) and not self._slow.get((a, b)))

    # --- faults -------------------------------------------------------------------------------------------------------

    def start_dropping_packets(self, source: str, target: str) -> None:
        """Drop packets in one direction, until `stop_dropping_packets` has been called as often as this method."""
        direction = (source, target)
        self._blocked[direction] = self._blocked.get(direction, 0) + 1
        epoch = self._epochs.get(frozenset(direction), 0)
        self._loop.call_later(self._idle_seconds, self._break_link_if_idle, direction, epoch)

    def stop_dropping_packets(self, source: str, target: str) -> None:
        direction = (source, target)
        if not self._blocked.get(direction):
            return
        self._blocked[direction] -= 1
        if self._blocked[direction]:
            return
        for deliver in self._held.pop(direction, []):
            deliver()
        self._dial_soon(source, target)

    def slow_down(self, source: str, target: str, seconds: float) -> None:
        """From now on, delay each message in one direction by these seconds."""
        self._slow[source, target] = seconds

    def reset_link(self, a: str, b: str) -> None:
        """Break the link. The nodes connect again soon."""
        self._break_link(a, b)
        self._dial_soon(a, b)

    def heal(self) -> None:
        """End every fault of the network."""
        self._slow.clear()
        for direction in list(self._blocked):
            self._blocked[direction] = min(self._blocked[direction], 1)
            self.stop_dropping_packets(*direction)
        for a in self.names:
            for b in self.names:
                if a < b:
                    self._dial_soon(a, b)

    def _break_link_if_idle(self, direction: LinkDirection, epoch: int) -> None:
        """Break a link if its packets are still dropped at the end of the idle timeout."""
        pair = frozenset(direction)
        if self._blocked.get(direction) and self._epochs.get(pair, 0) == epoch:
            self._break_link(*direction)

    # --- links --------------------------------------------------------------------------------------------------------

    def _dial_soon(self, a: str, b: str) -> None:
        self._draws += 1
        pause = self._rng.draw_between(*REDIAL_SECONDS, "dial", a, b, self._draws)
        self._loop.call_later(pause, self.connect, a, b)

    def connect(self, a: str, b: str) -> None:
        """Open the link between two nodes now, if packets pass and both processes accept each other."""
        first = self._endpoints.get(a)
        second = self._endpoints.get(b)
        pair = frozenset((a, b))
        if first is None or second is None or pair in self._links:
            return
        if not (self.do_packets_pass(a, b) and self.do_packets_pass(b, a)):
            return
        if first.check_hello(second) is not None or second.check_hello(first) is not None:
            self._loop.call_later(REDIAL_SECONDS[1], self.connect, a, b)
            return
        if self._endpoints.get(a) is not first or self._endpoints.get(b) is not second:
            return  # the hello ended one of the processes
        self._links.add(pair)
        self._epochs[pair] = self._epochs.get(pair, 0) + 1
        first.on_connected(b)
        if pair in self._links:
            second.on_connected(a)

    def _break_link(self, a: str, b: str) -> None:
        pair = frozenset((a, b))
        self._epochs[pair] = self._epochs.get(pair, 0) + 1
        self._held.pop((a, b), None)
        self._held.pop((b, a), None)
        if pair in self._links:
            self._links.discard(pair)
            for name, peer in ((a, b), (b, a)):
                if name in self._endpoints:
                    self._endpoints[name].on_disconnected(peer)

    # --- messages -----------------------------------------------------------------------------------------------------

    def transmit(self, source: str, target: str, message: Message) -> bool:
        """Send a message. Return False if the nodes have no link."""
        pair = frozenset((source, target))
        direction = (source, target)
        if pair not in self._links:
            return False
        copied = self.encode_and_decode(message)
        epoch = self._epochs[pair]

        def deliver() -> None:
            endpoint = self._endpoints.get(target)
            if endpoint is None or epoch != self._epochs[pair]:
                return
            if not self.do_packets_pass(source, target):
                self._held.setdefault(direction, []).append(deliver)
                return
            self.on_delivery(source, target, copied)
            endpoint.receive_message(source, copied)

        self._loop.call_at(self._schedule_arrival(direction), deliver)
        return True

    def encode_and_decode(self, message: Message) -> Message:
        """Return the message as it would arrive after the real transport has encoded and decoded it."""
        return wire.decode_message_frame(wire.encode_message_frame(message)[4:])

    def _schedule_arrival(self, direction: LinkDirection) -> float:
        count = self._sent[direction] = self._sent.get(direction, 0) + 1
        late = self._rng.draw_between(*self._latency, "message", *direction, count) + self._slow.get(direction, 0.0)
        arrival = max(self._loop.time() + late, self._arrival.get(direction, 0.0) + 1e-6)
        self._arrival[direction] = arrival
        return arrival
