"""How nodes learn about each other outside of Raft, whose links exist only among the members of one configuration.

Nodes greet each other while members change, and while they have no leader, since they may have missed a seal. A
greeting says how far its sender is. catch_up.py uses that to choose where to fetch entries, and change_readiness.py to
decide whether a change may be sealed. A greeting promises nothing, and never counts towards a majority.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from typing import Any, NamedTuple

import msgspec
from msgspec.msgpack import Decoder

from cluster.network.outbound import Unreachable
from cluster.network.peer_calls import Misunderstood, PeerCall, Peers
from cluster.node.address_book import AddressBook
from cluster.raft.driver import Raft
from cluster.raft.install import Installer
from cluster.runtime.clock import Bell, Clock, within
from swoosh.machine import Machine
from swoosh.state import Members

GREET_SECONDS, ANSWER_SECONDS = 0.5, 2.0
LEADERLESS_SECONDS = 2.0
"""A member that has heard no leader for this long asks whether the members have changed."""


class Greeting(msgspec.Struct, frozen=True, kw_only=True):
    """What a node says about itself, both as the question and as the answer.

    Attributes:
        epoch: the number of the newest configuration that it knows.
        rejoining: its store is not accepted yet.
        installing: the index of the snapshot that it downloads, if it does.
        trouble: why it could not work as a member.
        unreached: the next members that it cannot reach, each with the reason.
        dismisses: its state says that the receiver was removed, or that the receiver's change was cancelled.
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


GREET = PeerCall[Greeting, Greeting]("/peer/members/greet", Decoder(Greeting), Decoder(Greeting), 16 << 10)


class Answered(NamedTuple):
    """A node's answer. ``lag`` is how many entries it lacks of those that were applied here one greeting earlier, and
    ``skew_us`` how far its clock is at least from ours."""

    greeting: Greeting
    lag: int = 0
    skew_us: int = 0


class Silent(NamedTuple):
    """Why a node gave no answer."""

    reason: str


NOT_ASKED = Silent("has not answered yet")


class Greetings:
    """The greetings of one node.

    Args:
        principal: returns the key that this node signs with.
        trouble: returns why this node could not work as a member, or None.
    """

    def __init__(
        self,
        raft: Raft,
        machine: Machine,
        installer: Installer,
        addresses: AddressBook,
        peers: Peers,
        clock: Clock,
        *,
        spawn: Callable[[Coroutine[Any, Any, None]], object],
        principal: Callable[[], str],
        trouble: Callable[[], str | None],
    ) -> None:
        self._raft, self._machine, self._installer, self._addresses = raft, machine, installer, addresses
        self._peers, self._clock, self._spawn, self._principal, self._trouble = peers, clock, spawn, principal, trouble
        self._answers: dict[str, Answered | Silent] = {}
        self._asking: set[str] = set()
        self._applied_when_asked: dict[str, int] = {}
        self._leader_heard_at = clock.monotonic()
        self._is_dismissed = False
        self.heard: dict[str, Greeting] = {}
        """The newest greeting of each node, whichever side has asked."""
        self.bell = Bell()
        """Rings when a greeting was heard."""

    @property
    def _members(self) -> Members:
        return self._machine.registry.cluster.members

    @property
    def is_removed(self) -> bool:
        """Whether this node will never be a member again, by its own state or that of another node."""
        return self._is_dismissed or self._raft.me in (self._members.retired or {})

    def answer_of(self, node: str) -> Answered | Silent:
        """What came of the last greeting to a node."""
        return Answered(self._own(node)) if node == self._raft.me else self._answers.get(node, NOT_ASKED)

    async def run(self) -> None:
        """Greet the other nodes whenever there is a reason to, until cancelled."""
        while True:
            self._greet_if_needed()
            await self._clock.sleep(GREET_SECONDS)

    def _greet_if_needed(self) -> None:
        now, members = self._clock.monotonic(), self._members
        if self._raft.hears_leader():
            self._leader_heard_at = now
        is_lost = not self._raft.is_voter or now - self._leader_heard_at >= LEADERLESS_SECONDS
        if (members.change or is_lost) and self._raft.me not in (members.retired or {}):
            self._greet_all()

    def on_members(self) -> None:
        """A change has begun or was sealed. Tell the others at once: writes pause until they have fetched a seal."""
        self._answers.clear()
        self._applied_when_asked.clear()
        self._greet_all()

    def on_greeting(self, peer: str, greeting: Greeting) -> Greeting:
        """Answer another node."""
        self._hear(peer, greeting)
        return self._own(peer)

    def _greet_all(self) -> None:
        change = self._members.change
        for peer in (*self._addresses.others, *(change.removing if change else ())):
            if peer not in self._asking and peer != self._raft.me:
                self._asking.add(peer)
                self._spawn(self._greet(peer))

    async def _greet(self, peer: str) -> None:
        own = self._own(peer)
        expected, self._applied_when_asked[peer] = self._applied_when_asked.get(peer, own.applied), own.applied
        try:
            answer = await within(self._clock, ANSWER_SECONDS, GREET.ask(self._peers, peer, own))
        except Misunderstood:
            self._answers[peer] = Silent("runs an older release; upgrade it")
        except (Unreachable, TimeoutError) as error:
            self._answers[peer] = Silent(f"cannot be reached: {error}")
        else:
            skew_us = max(0, own.wall_us - answer.wall_us, answer.wall_us - self._clock.wall_us())
            self._answers[peer] = Answered(answer, max(0, expected - answer.applied), skew_us)
            self._hear(peer, answer)
        finally:
            self._asking.discard(peer)

    def _hear(self, peer: str, greeting: Greeting) -> None:
        if peer not in self._addresses.others:
            return  # nothing that a removed node says is believed
        self.heard[peer] = greeting
        self._is_dismissed |= greeting.dismisses
        if greeting.installing is not None:
            self._raft.retention.lease(peer, greeting.installing)
        self.bell.ring()

    def _own(self, receiver: str) -> Greeting:
        members, hello, progress = self._members, self._raft.local_hello(), self._installer.progress
        others = [node for node in members.change.members if node != hello.node] if members.change else []
        answers = {node: self._answers.get(node, NOT_ASKED) for node in others}
        return Greeting(
            epoch=members.config_epoch,
            applied=self._machine.position.index,
            incarnation=hello.incarnation,
            principal=self._principal(),
            wall_us=self._clock.wall_us(),
            rejoining=hello.rejoining,
            installing=None if progress is None else progress.index,
            trouble=self._trouble(),
            unreached={node: answer.reason for node, answer in answers.items() if isinstance(answer, Silent)},
            dismisses=receiver in (members.retired or {}),
        )
