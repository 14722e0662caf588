"""Members regularly check that they could forward to each other, and that their shared settings are equal.

A consensus link proves neither. Only one of two members dials it, so a node whose address has changed can have all its
links, and even lead, while nobody can forward to it. A check takes the same way as forwarded proposals.

Only members with a consensus link are checked; one without is already known to be unavailable. Any response counts as
success, also a refusal, and also the response to a forwarded proposal. So neither overload nor a release without this
call makes a member look unreachable. Request and response both say whom their sender cannot reach, since a node that
nobody reaches can only learn of it by asking.
"""

from __future__ import annotations

from collections.abc import AsyncIterable, Callable, Collection, Coroutine, Mapping
from dataclasses import dataclass
from typing import Any

import msgspec
import structlog
from msgspec.msgpack import Decoder

from cluster.config import NodeConfig
from cluster.network.outbound import UnreachableError
from cluster.network.peer_calls import IncompatiblePeerError, PeerCall, PeerConnections
from cluster.node.shared_settings import KEY_BYTES, SettingDigests
from cluster.runtime.clock import Clock, run_with_timeout
from cluster.runtime.randomness import Entropy

EVERY_SECONDS, RETRY_SECONDS = 2.0, 0.5
ANSWER_ELECTIONS = 3
"""A check waits this many election timeouts for its answer. A leader that is slower than that is deposed anyway."""
FAILURES = 3
"""A member is unreachable after this many failed checks in a row."""
FRESH_SECONDS = 3 * EVERY_SECONDS
"""Another member's report of whom it cannot reach is valid for this long."""

_log = structlog.get_logger(__name__)


class PeerCheckRequest(msgspec.Struct, frozen=True):
    """A member's check of a peer. It lists whom the sender cannot reach, and the digests of its settings."""

    unreachable: tuple[str, ...]
    key: bytes
    digests: dict[str, bytes]


class PeerCheckResponse(msgspec.Struct, frozen=True):
    """The response to a peer's check. It lists whom the sender cannot reach, and which settings differ."""

    unreachable: tuple[str, ...]
    differing: tuple[str, ...]


CHECK = PeerCall[PeerCheckRequest, PeerCheckResponse](
    "/peer/check", Decoder(PeerCheckRequest), Decoder(PeerCheckResponse), 16 << 10
)


@dataclass(slots=True)
class _PeerStatus:
    """The results of checking one member since its consensus link came up."""

    due_at: float = float("-inf")
    is_asked: bool = False
    has_answered: bool = False
    failures: int = 0
    failure: str = ""
    unreachable: Collection[str] = ()
    reported_at: float = float("-inf")
    differing: tuple[str, ...] = ()


class PeerChecks:
    """Checks regularly that this node can forward to the other members, and that their settings match its own.

    Forward proposals through `send`, so that their responses count as successful checks too.
    """

    def __init__(
        self,
        config: NodeConfig,
        peers: PeerConnections,
        clock: Clock,
        entropy: Entropy,
        spawn: Callable[[Coroutine[Any, Any, None]], object],
    ) -> None:
        self._me, self._peers, self._clock, self._spawn = config.node_id, peers, clock, spawn
        self._answer_seconds = ANSWER_ELECTIONS * config.timing.election_max
        self._key = entropy.token(KEY_BYTES)
        self._statuses: dict[str, _PeerStatus] = {}
        self.set_config(config)

    def set_config(self, config: NodeConfig) -> None:
        """Compare the settings of this configuration with those of the peers from now on."""
        self._digests = SettingDigests(config)

    # --- asking and answering -----------------------------------------------------------------------------------------

    async def run(self, linked: Callable[[], Collection[str]]) -> None:
        """Check the members that ``linked`` returns, which are those with a consensus link, until cancelled."""
        while True:
            self._start_due_checks(linked())
            await self._clock.sleep(RETRY_SECONDS)

    def _start_due_checks(self, linked: Collection[str]) -> None:
        self._statuses = {name: self._statuses.get(name) or _PeerStatus() for name in sorted(linked)}
        for name, peer in self._statuses.items():
            if not peer.is_asked and self._clock.monotonic() >= peer.due_at:
                peer.is_asked = True
                self._spawn(self._check_peer(name, peer))

    async def send(self, peer: str, path: str, body: AsyncIterable[bytes] | None) -> tuple[int, bytes]:
        """Send a request to a member as `Peers.send` does, and record that the member has responded."""
        reply = await self._peers.send(peer, path, body)
        if status := self._statuses.get(peer):
            if status.failures >= FAILURES:
                _log.info("member reachable again", peer=peer)
            status.has_answered, status.failures = True, 0
        return reply

    async def _check_peer(self, name: str, peer: _PeerStatus) -> None:
        began = self._clock.monotonic()
        request = PeerCheckRequest(tuple(self.unreachable), self._key, self._digests.compute_digests(self._key))
        try:
            answer = await run_with_timeout(self._clock, self._answer_seconds, CHECK.send_to_peer(self, name, request))
        except IncompatiblePeerError:
            pass  # the peer runs an older release, but it did respond
        except (UnreachableError, TimeoutError) as error:
            peer.failures, peer.failure = peer.failures + 1, str(error)
            if peer.failures == FAILURES:
                _log.warning("member unreachable for forwarding", peer=name, reason=peer.failure)
        else:
            self._record_report(name, answer.unreachable, answer.differing)
        peer.is_asked = False
        peer.due_at = began if peer.failures else began + EVERY_SECONDS

    def on_check(self, name: str, check: PeerCheckRequest) -> PeerCheckResponse:
        """Handle another member's check, and respond with whom this node cannot reach and which settings differ."""
        differing = self._digests.find_differences(check.key, check.digests)
        self._record_report(name, check.unreachable, differing)
        return PeerCheckResponse(tuple(self.unreachable), differing)

    def _record_report(self, name: str, unreachable: Collection[str], differing: tuple[str, ...]) -> None:
        if (peer := self._statuses.get(name)) is None:
            return
        if differing and differing != peer.differing:
            _log.warning("settings differ", peer=name, settings=differing)
        elif peer.differing and not differing:
            _log.info("settings are equal again", peer=name)
        peer.unreachable, peer.differing, peer.reported_at = unreachable, differing, self._clock.monotonic()

    # --- who can forward to whom --------------------------------------------------------------------------------------

    @property
    def unreachable(self) -> dict[str, str]:
        """The linked members to which this node cannot forward, each with the reason."""
        return {name: peer.failure for name, peer in self._statuses.items() if peer.failures >= FAILURES}

    def members_unable_to_reach(self, member: str) -> list[str]:
        """Return the members that recently could not reach ``member``, which may be this node."""
        oldest = self._clock.monotonic() - FRESH_SECONDS
        reports = {name: peer.unreachable for name, peer in self._statuses.items() if peer.reported_at >= oldest}
        reports[self._me] = self.unreachable
        return sorted(name for name, unreachable in reports.items() if member in unreachable)

    def find_better_leaders(self) -> list[str]:
        """Return the reachable members to which more members can forward than to this node, the best first.

        Each handover to one of them leaves fewer members cut off, so leadership cannot go round in circles.
        """
        reached = (name for name, peer in self._statuses.items() if peer.has_answered and not peer.failures)
        cut_off = {name: len(self.members_unable_to_reach(name)) for name in reached}
        own = len(self.members_unable_to_reach(self._me))
        return sorted((name for name in cut_off if cut_off[name] < own), key=cut_off.__getitem__)

    def describe_problem(self, leader: str | None) -> str | None:
        """Describe what is wrong with forwarding between this node and its peers, or return None.

        A leader that cannot be reached is left out, because that is reported as a reason for not being ready.
        """
        problems = [f"cannot reach {name}: {why}" for name, why in self.unreachable.items() if name != leader]
        if others := self.members_unable_to_reach(self._me):
            problems.append(f"{' and '.join(others)} cannot reach it; check its address in their [members]")
        return "; ".join(problems) or None

    # --- settings -----------------------------------------------------------------------------------------------------

    def compare_settings(self) -> dict[str, list[str]]:
        """Return every shared setting, with the members that have another value for it than this node."""
        statuses = self._statuses.items()
        return {each: [name for name, peer in statuses if each in peer.differing] for each in self._digests.names}

    def differing_settings(self) -> Mapping[str, list[str]]:
        """Return the shared settings for which some members have another value, each with those members."""
        return {setting: others for setting, others in self.compare_settings().items() if others}
