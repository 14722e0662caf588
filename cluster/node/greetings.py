"""Lets nodes learn about each other outside of Raft, whose links exist only among the members of one configuration.

Nodes exchange greetings while members change. They also do so while they have no leader, since they may have missed the
seal, which is the log entry that ended their configuration. A greeting says how much of the log its sender has applied.
catch_up.py uses that index to choose where to fetch entries, and change_readiness.py uses it to decide whether a change
of members may be sealed. A greeting promises nothing, and never counts towards a majority.
"""

from collections.abc import Callable, Coroutine
from typing import Any, NamedTuple

import msgspec
from msgspec.msgpack import Decoder

from cluster.network.outbound import UnreachableError
from cluster.network.peer_calls import PeerCall, PeerConnections
from cluster.node.address_book import PeerAddressBook
from cluster.node.shared_settings import JoiningSettingsComparer, MemberSettingDigests
from cluster.raft.driver import Raft
from cluster.raft.install import SnapshotInstaller
from cluster.runtime.clock import Clock, WakeupSignal, compute_seconds_to_next_multiple, run_with_timeout
from swoosh.machine import Machine
from swoosh.state import MembersRegion

GREET_SECONDS = 0.5
ANSWER_SECONDS = 2.0
LEADERLESS_SECONDS = 2.0
"""A member that has had no contact with a leader for this many seconds asks the other nodes whether the cluster's
members have changed.
"""


class NodeStatusGreeting(msgspec.Struct, frozen=True, kw_only=True):
    """Holds the status that a node reports to another node outside of Raft, both as a request and as a response.

    - ``epoch``: Numbers the newest membership configuration that the sender knows.
    - ``rejoining``: The sender has a new store that the members have not accepted yet.
    - ``installing``: Holds the index of the snapshot that the sender is downloading, if any.
    - ``trouble``: Says why the sender could not work as a member.
    - ``unreached``: Lists the members of the new configuration that the sender cannot reach, each with the reason.
    - ``dismisses``: The sender's state says that the receiver was removed, or that its addition was cancelled.
    - ``settings``: Holds the digests of the sender's settings, if the sender is a current member and a change of
      members is in progress.
    - ``differing``: Lists the settings in which the sender differs from the members. It is None unless the sender is a
      new node and has compared them.
    """

    epoch: int
    applied: int
    incarnation: str
    principal: str
    wall_us: int
    rejoining: bool = False
    installing: int | None = None
    trouble: str | None = None
    unreached: dict[str, str] = {}
    dismisses: bool = False
    settings: MemberSettingDigests | None = None
    differing: tuple[str, ...] | None = None


GREETING_CALL = PeerCall[NodeStatusGreeting, NodeStatusGreeting](
    "/peer/members/greet", Decoder(NodeStatusGreeting), Decoder(NodeStatusGreeting), 16 << 10
)


class GreetingResponse(NamedTuple):
    """Holds another node's response to a greeting.

    ``lag`` is the number of log entries that this node had applied at the previous greeting, and that the other node
    still lacks. ``skew_us`` is a lower bound for the difference between the two nodes' clocks.
    """

    greeting: NodeStatusGreeting
    lag: int = 0
    skew_us: int = 0


class GreetingFailure(NamedTuple):
    """Holds the reason why a node did not respond to a greeting."""

    reason: str


NO_GREETING_RESPONSE_YET = GreetingFailure("has not answered yet")


class PeerGreetingExchange:
    """Exchanges greetings, which are status reports outside of Raft, with the other nodes.

    It remembers the newest greeting from each node.

    ``principal`` returns the key that this node signs with. ``problem`` returns why this node could not work as a
    member, or None.
    """

    def __init__(
        self,
        raft: Raft,
        machine: Machine,
        installer: SnapshotInstaller,
        addresses: PeerAddressBook,
        peers: PeerConnections,
        clock: Clock,
        *,
        spawn: Callable[[Coroutine[Any, Any, None]], object],
        principal: Callable[[], str],
        problem: Callable[[], str | None],
        settings: JoiningSettingsComparer,
    ) -> None:
        self._settings = settings
        self._raft = raft
        self._machine = machine
        self._installer = installer
        self._addresses = addresses
        self._peers = peers
        self._clock = clock
        self._spawn = spawn
        self._principal = principal
        self._problem = problem
        self._results: dict[str, GreetingResponse | GreetingFailure] = {}
        self._in_flight: set[str] = set()
        self._applied_when_asked: dict[str, int] = {}
        self._leader_heard_at = clock.monotonic()
        self._is_dismissed = False
        self.received: dict[str, NodeStatusGreeting] = {}
        """The newest greeting from each node, whether it came as a request or as a response."""
        self.bell = WakeupSignal()
        """This rings whenever a greeting is received."""

    @property
    def _members(self) -> MembersRegion:
        return self._machine.registry.cluster.members

    @property
    def is_removed(self) -> bool:
        """Return whether this node has been removed from the cluster for good, according to its own state or
        another node's greeting.
        """
        return self._is_dismissed or self._raft.me in (self._members.retired or {})

    def get_last_greeting_result(self, node: str) -> GreetingResponse | GreetingFailure:
        """Return the response of ``node`` to the last greeting, or the reason why it did not respond."""
        return (
            GreetingResponse(self._build_greeting(node))
            if node == self._raft.me
            else self._results.get(node, NO_GREETING_RESPONSE_YET)
        )

    async def run(self) -> None:
        """Greet the other nodes while members change or this node has no leader, until cancelled."""
        while True:
            self._greet_peers_if_needed()
            period = self._raft.timeouts.stretch(GREET_SECONDS)
            await self._clock.sleep(compute_seconds_to_next_multiple(self._clock, period))

    def _greet_peers_if_needed(self) -> None:
        now = self._clock.monotonic()
        members = self._members
        if self._raft.has_recent_leader():
            self._leader_heard_at = now
        is_lost = not self._raft.is_voter or now - self._leader_heard_at >= LEADERLESS_SECONDS
        if (members.change or is_lost) and self._raft.me not in (members.retired or {}):
            self._greet_all_peers()

    def on_member_change(self) -> None:
        """Greet all other nodes at once, because a change of members has begun or was sealed.

        The greeting is urgent, because writes pause until the other nodes have fetched the log entry that seals the
        change.
        """
        self._results.clear()
        self._applied_when_asked.clear()
        self._greet_all_peers()

    def on_greeting(self, peer: str, greeting: NodeStatusGreeting) -> NodeStatusGreeting:
        """Record another node's greeting, and return this node's greeting as the response."""
        self._record_greeting(peer, greeting)
        return self._build_greeting(peer)

    def _greet_all_peers(self) -> None:
        change = self._members.change
        for peer in (*self._addresses.others, *(change.removing if change else ())):
            if peer not in self._in_flight and peer != self._raft.me:
                self._in_flight.add(peer)
                self._spawn(self._greet_peer(peer))

    async def _greet_peer(self, peer: str) -> None:
        own = self._build_greeting(peer)
        expected = self._applied_when_asked.get(peer, own.applied)
        self._applied_when_asked[peer] = own.applied
        try:
            answer = await run_with_timeout(
                self._clock,
                self._raft.timeouts.stretch(ANSWER_SECONDS),
                GREETING_CALL.send_to_peer(self._peers, peer, own),
            )
        except (UnreachableError, TimeoutError) as error:
            self._results[peer] = GreetingFailure(f"cannot be reached: {error}")
        else:
            skew_us = max(0, own.wall_us - answer.wall_us, answer.wall_us - self._clock.wall_us())
            self._results[peer] = GreetingResponse(answer, max(0, expected - answer.applied), skew_us)
            self._record_greeting(peer, answer)
        finally:
            self._in_flight.discard(peer)

    def _record_greeting(self, peer: str, greeting: NodeStatusGreeting) -> None:
        if peer not in self._addresses.others:
            return  # greetings from a removed node are ignored
        self.received[peer] = greeting
        self._is_dismissed |= greeting.dismisses
        if greeting.installing is not None:
            self._raft.retention.retain_log_for_peer(peer, greeting.installing)
        self.bell.wake()

    def _build_greeting(self, receiver: str) -> NodeStatusGreeting:
        members = self._members
        hello = self._raft.build_local_hello()
        progress = self._installer.progress
        others = [node for node in members.change.members if node != hello.node] if members.change else []
        answers = {node: self._results.get(node, NO_GREETING_RESPONSE_YET) for node in others}
        is_member = hello.node in members.nodes
        is_dismissed = receiver in (members.retired or {})
        known = [each.settings for node, each in self.received.items() if each.settings and node in members.nodes]
        return NodeStatusGreeting(
            epoch=members.config_epoch,
            applied=self._machine.position.index,
            incarnation=hello.incarnation,
            principal=self._principal(),
            wall_us=self._clock.wall_us(),
            rejoining=hello.rejoining,
            installing=None if progress is None else progress.index,
            trouble=self._problem(),
            unreached={node: answer.reason for node, answer in answers.items() if isinstance(answer, GreetingFailure)},
            dismisses=is_dismissed,
            settings=self._settings.build_setting_digests()
            if members.change and is_member and not is_dismissed
            else None,
            differing=self._settings.find_differing_settings(known) if known and not is_member else None,
        )
