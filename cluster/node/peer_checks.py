"""Members regularly check that they could forward to each other, and that their shared settings are equal.

A consensus link proves neither. Only one of two members dials it, so a node whose address has changed can have all its
links, and even lead, while nobody can forward to it. A check takes the same way as forwarded proposals.

Only members with a consensus link are checked; one without is already known to be away. Any answer counts as success,
also a refusal, and also the answer to a forwarded proposal. So neither overload nor a release without this call makes a
member look unreachable. Question and answer both say whom their sender cannot reach, since a node that nobody reaches
can only learn of it by asking.
"""

from __future__ import annotations

from collections.abc import AsyncIterable, Callable, Collection, Coroutine, Mapping
from dataclasses import dataclass
from typing import Any

import msgspec
import structlog
from msgspec.msgpack import Decoder

from cluster.config import Config
from cluster.network.outbound import Unreachable
from cluster.network.peer_calls import Misunderstood, PeerCall, Peers
from cluster.node.shared_settings import KEY_BYTES, SettingDigests
from cluster.runtime.clock import Clock, within
from cluster.runtime.randomness import Entropy

EVERY_SECONDS, RETRY_SECONDS = 2.0, 0.5
ANSWER_ELECTIONS = 3
"""A check waits this many election timeouts for its answer. A leader that is slower than that is deposed anyway."""
FAILURES = 3
"""A member is unreachable after this many failed checks in a row."""
FRESH_SECONDS = 3 * EVERY_SECONDS
"""How long another member's word on whom it cannot reach is believed."""

_log = structlog.get_logger(__name__)


class Check(msgspec.Struct, frozen=True):
    """The question: whom its sender cannot reach, and the digests of its settings under ``key``."""

    unreachable: tuple[str, ...]
    key: bytes
    digests: dict[str, bytes]


class Checked(msgspec.Struct, frozen=True):
    """The answer: whom its sender cannot reach, and the names of the settings that differ."""

    unreachable: tuple[str, ...]
    differing: tuple[str, ...]


CHECK = PeerCall[Check, Checked]("/peer/check", Decoder(Check), Decoder(Checked), 16 << 10)


@dataclass(slots=True)
class _Peer:
    """What is known of a member since its consensus link came up."""

    due_at: float = float("-inf")
    is_asked: bool = False
    has_answered: bool = False
    failures: int = 0
    failure: str = ""
    unreachable: Collection[str] = ()
    heard_at: float = float("-inf")
    differing: tuple[str, ...] = ()


class PeerChecks:
    """The checks of one node. Forward through `send`, so that those answers count too."""

    def __init__(
        self,
        config: Config,
        peers: Peers,
        clock: Clock,
        entropy: Entropy,
        spawn: Callable[[Coroutine[Any, Any, None]], object],
    ) -> None:
        self._me, self._peers, self._clock, self._spawn = config.node_id, peers, clock, spawn
        self._answer_seconds = ANSWER_ELECTIONS * config.timing.election_max
        self._key = entropy.token(KEY_BYTES)
        self._known: dict[str, _Peer] = {}
        self.use(config)

    def use(self, config: Config) -> None:
        """Compare this configuration from now on."""
        self._digests = SettingDigests(config)

    # --- asking and answering -----------------------------------------------------------------------------------------

    async def run(self, linked: Callable[[], Collection[str]]) -> None:
        """Check the members that have a consensus link, which ``linked`` returns, until cancelled."""
        while True:
            self._begin_due(linked())
            await self._clock.sleep(RETRY_SECONDS)

    def _begin_due(self, linked: Collection[str]) -> None:
        self._known = {name: self._known.get(name) or _Peer() for name in sorted(linked)}
        for name, peer in self._known.items():
            if not peer.is_asked and self._clock.monotonic() >= peer.due_at:
                peer.is_asked = True
                self._spawn(self._check(name, peer))

    async def send(self, peer: str, path: str, body: AsyncIterable[bytes] | None) -> tuple[int, bytes]:
        """As `Peers.send`. Notes that the member has answered."""
        reply = await self._peers.send(peer, path, body)
        if known := self._known.get(peer):
            if known.failures >= FAILURES:
                _log.info("member reachable again", peer=peer)
            known.has_answered, known.failures = True, 0
        return reply

    async def _check(self, name: str, peer: _Peer) -> None:
        began = self._clock.monotonic()
        question = Check(tuple(self.unreachable), self._key, self._digests.under(self._key))
        try:
            answer = await within(self._clock, self._answer_seconds, CHECK.ask(self, name, question))
        except Misunderstood:
            pass  # an older release, which has answered nevertheless
        except (Unreachable, TimeoutError) as error:
            peer.failures, peer.failure = peer.failures + 1, str(error)
            if peer.failures == FAILURES:
                _log.warning("member unreachable for forwarding", peer=name, reason=peer.failure)
        else:
            self._hear(name, answer.unreachable, answer.differing)
        peer.is_asked = False
        peer.due_at = began if peer.failures else began + EVERY_SECONDS

    def on_check(self, name: str, check: Check) -> Checked:
        """Answer another member."""
        differing = self._digests.differing(check.key, check.digests)
        self._hear(name, check.unreachable, differing)
        return Checked(tuple(self.unreachable), differing)

    def _hear(self, name: str, unreachable: Collection[str], differing: tuple[str, ...]) -> None:
        if (peer := self._known.get(name)) is None:
            return
        if differing and differing != peer.differing:
            _log.warning("settings differ", peer=name, settings=differing)
        elif peer.differing and not differing:
            _log.info("settings are equal again", peer=name)
        peer.unreachable, peer.differing, peer.heard_at = unreachable, differing, self._clock.monotonic()

    # --- who can forward to whom --------------------------------------------------------------------------------------

    @property
    def unreachable(self) -> dict[str, str]:
        """The linked members to which this node cannot forward, each with the reason."""
        return {name: peer.failure for name, peer in self._known.items() if peer.failures >= FAILURES}

    def cut_off_from(self, member: str) -> list[str]:
        """The members that are known not to reach this one, which may be this node."""
        oldest = self._clock.monotonic() - FRESH_SECONDS
        said = {name: peer.unreachable for name, peer in self._known.items() if peer.heard_at >= oldest}
        said[self._me] = self.unreachable
        return sorted(name for name, unreachable in said.items() if member in unreachable)

    def better_leaders(self) -> list[str]:
        """The members that this node reaches, and that more members reach than this node; the best first.

        Each handover to one of them leaves fewer members cut off, so leadership cannot go round in circles.
        """
        reached = (name for name, peer in self._known.items() if peer.has_answered and not peer.failures)
        cut_off = {name: len(self.cut_off_from(name)) for name in reached}
        own = len(self.cut_off_from(self._me))
        return sorted((name for name in cut_off if cut_off[name] < own), key=cut_off.__getitem__)

    def trouble(self, leader: str | None) -> str | None:
        """What is wrong with forwarding, apart from forwarding to the leader, on which readiness depends."""
        found = [f"cannot reach {name}: {why}" for name, why in self.unreachable.items() if name != leader]
        if others := self.cut_off_from(self._me):
            found.append(f"{' and '.join(others)} cannot reach it; check its address in their [members]")
        return "; ".join(found) or None

    # --- settings -----------------------------------------------------------------------------------------------------

    def settings(self) -> dict[str, list[str]]:
        """Every shared setting, with the members that have another value than this node."""
        known = self._known.items()
        return {each: [name for name, peer in known if each in peer.differing] for each in self._digests.names}

    def differences(self) -> Mapping[str, list[str]]:
        """Those of `settings` that differ."""
        return {setting: others for setting, others in self.settings().items() if others}
