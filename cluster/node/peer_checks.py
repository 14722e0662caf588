"""Lets members regularly check that they could forward proposals to each other, and that their shared settings are
equal.

A Raft link between two members proves neither of these. Only one of the two members opens the link, so a node behind a
firewall can have all its links, and even lead, while nobody can forward to it. A check takes the same way as
forwarded proposals.

Only members with a Raft link are checked, because a member without a link is already known to be unavailable. Any
response counts as success, including a refusal and the response to a forwarded proposal. So overload does not make a
member look unreachable. Both the request and the response list the members
that their sender cannot reach, since a node that nobody can reach learns of that problem only through its own requests.
The response also lists its sender's Raft links, from which a node learns that a link between running members is broken.
It says where those members were seen, so that two nodes with new addresses find each other through a third.
"""

from collections.abc import AsyncIterable, Callable, Collection, Coroutine, Mapping
from dataclasses import dataclass
from itertools import combinations
from typing import Any

import msgspec
import structlog
from msgspec.msgpack import Decoder

from cluster.config import NodeConfig
from cluster.network.outbound import UnreachableError
from cluster.network.peer_calls import IncompatiblePeerError, PeerCall, PeerConnections
from cluster.network.seen_addresses import SeenAddress, SeenAddresses
from cluster.node.fault_tolerance import MemberLink
from cluster.node.shared_settings import DIGEST_KEY_BYTES, SettingDigests, collect_shared_settings
from cluster.node.slow_parts import UsualDelays
from cluster.raft.timeouts import AdaptiveTimeouts
from cluster.runtime.clock import Clock, compute_seconds_to_next_multiple, run_with_timeout
from cluster.runtime.randomness import Entropy

EVERY_SECONDS = 2.0
RETRY_SECONDS = 0.5
CHECK_ELECTION_TIMEOUTS = 3
"""A check of a peer waits this many election timeouts for its response.

A leader that responds more slowly loses its leadership anyway.
"""
UNREACHABLE_AFTER_FAILURES = 3
"""A member is unreachable after this many failed checks in a row."""
PEER_REPORT_VALID_SECONDS = 3 * EVERY_SECONDS
"""A peer reports which members it cannot reach. Such a report is valid for this many seconds."""
LINK_GRACE_SECONDS = 3.0
"""When a member comes or goes, all its links have this many seconds to follow before one counts as broken."""

_log = structlog.get_logger(__name__)


class PeerCheckRequest(msgspec.Struct, frozen=True):
    """Holds the request with which a member checks a peer.

    It lists the members that the sender cannot reach, and the digests of the sender's settings.
    """

    unreachable: tuple[str, ...]
    key: bytes
    digests: dict[str, bytes]


class PeerCheckResponse(msgspec.Struct, frozen=True):
    """Holds the response to a peer's check.

    It lists the members that the responding node cannot reach, and the settings in which the two nodes differ. It also
    says whether that node's disk is nearly full, to whom it has Raft links, where it has seen those members, and how
    slow it is.
    """

    unreachable: tuple[str, ...]
    differing: tuple[str, ...]
    is_disk_low: bool
    linked: tuple[str, ...]
    seen: dict[str, SeenAddress]
    delays: UsualDelays | msgspec.UnsetType = msgspec.UNSET


PEER_CHECK_CALL = PeerCall[PeerCheckRequest, PeerCheckResponse](
    "/peer/check", Decoder(PeerCheckRequest), Decoder(PeerCheckResponse), 16 << 10
)


@dataclass(slots=True)
class _PeerStatus:
    """Holds the results of checking one member since the Raft link to that member came up."""

    due_at: float = float("-inf")
    is_asked: bool = False
    has_answered: bool = False
    failures: int = 0
    failure: str = ""
    unreachable: Collection[str] = ()
    reported_at: float = float("-inf")
    differing: tuple[str, ...] = ()
    is_disk_low: bool = False
    delays: UsualDelays | msgspec.UnsetType = msgspec.UNSET
    linked: Collection[str] = ()
    links_asked_at: float = float("-inf")


class PeerConnectivityChecker:
    """Checks regularly that this node can forward proposals to the other members, and that their settings match this
    node's settings.

    Forward proposals through `send_request`, so that their responses count as successful checks too.
    """

    def __init__(
        self,
        config: NodeConfig,
        peers: PeerConnections,
        clock: Clock,
        entropy: Entropy,
        spawn: Callable[[Coroutine[Any, Any, None]], object],
        is_disk_low: Callable[[], bool],
        seen: SeenAddresses,
        timeouts: AdaptiveTimeouts,
        report_delays: Callable[[], UsualDelays | msgspec.UnsetType],
    ) -> None:
        self._is_disk_low = is_disk_low
        self._seen = seen
        self._me = config.node_id
        self._peers = peers
        self._clock = clock
        self._spawn = spawn
        self._timeouts = timeouts
        self._report_delays = report_delays
        self._key = entropy.generate_token_bytes(DIGEST_KEY_BYTES)
        self._statuses: dict[str, _PeerStatus] = {}
        self._link_changed_at: dict[str, float] = {}
        self.set_config(config)

    def set_config(self, config: NodeConfig) -> None:
        """Use the settings of ``config`` from now on when comparing this node's settings with those of its peers."""
        self._digests = SettingDigests(config)
        self._shared_names = list(collect_shared_settings(config))

    # --- asking and answering -----------------------------------------------------------------------------------------

    async def run(self, linked: Callable[[], Collection[str]]) -> None:
        """Check the members that ``linked`` returns, which are those with a consensus link, until cancelled."""

        def check_at_once(_node: str, _ip: str) -> None:
            """In a rolling restart, the only member that knows the others' addresses may be the next to stop."""
            self._start_due_checks(linked())

        self._seen.on_new_ip.append(check_at_once)
        try:
            while True:
                self._start_due_checks(linked())
                period = self._timeouts.space_out(RETRY_SECONDS)
                await self._clock.sleep(compute_seconds_to_next_multiple(self._clock, period))
        finally:
            self._seen.on_new_ip.remove(check_at_once)

    def _start_due_checks(self, linked: Collection[str]) -> None:
        self._link_changed_at |= dict.fromkeys(sorted(self._statuses.keys() ^ linked), self._clock.monotonic())
        self._statuses = {name: self._statuses.get(name) or _PeerStatus() for name in sorted(linked)}
        for name, peer in self._statuses.items():
            if not peer.is_asked and self._clock.monotonic() >= peer.due_at:
                peer.is_asked = True
                self._spawn(self._check_peer(name, peer))

    async def send(self, peer: str, path: str, body: AsyncIterable[bytes] | None) -> tuple[int, bytes]:
        """Send a request to the member ``peer`` as `PeerConnections.send_request` does, and record that the member
        has responded.
        """
        reply = await self._peers.send(peer, path, body)
        if status := self._statuses.get(peer):
            if status.failures >= UNREACHABLE_AFTER_FAILURES:
                _log.info("member reachable again", peer=peer)
            status.has_answered = True
            status.failures = 0
        return reply

    async def _check_peer(self, name: str, peer: _PeerStatus) -> None:
        began = self._clock.monotonic()
        request = PeerCheckRequest(tuple(self.unreachable), self._key, self._digests.compute_digests(self._key))
        try:
            answer = await run_with_timeout(
                self._clock,
                CHECK_ELECTION_TIMEOUTS * self._timeouts.election_max,
                PEER_CHECK_CALL.send_to_peer(self, name, request),
            )
        except IncompatiblePeerError:
            pass  # the peer has refused, but it did respond
        except (UnreachableError, TimeoutError) as error:
            peer.failures += 1
            peer.failure = str(error)
            if peer.failures == UNREACHABLE_AFTER_FAILURES:
                _log.warning("member unreachable for forwarding", peer=name, reason=peer.failure)
        else:
            self._record_peer_report(name, answer.unreachable, answer.differing)
            peer.is_disk_low = answer.is_disk_low
            peer.delays = answer.delays
            peer.linked = answer.linked
            peer.links_asked_at = began
            for other, address in answer.seen.items():
                if other != self._me and other not in self._statuses:
                    self._seen.record(other, *address)
        peer.is_asked = False
        peer.due_at = began if peer.failures else began + self._timeouts.space_out(EVERY_SECONDS)

    def on_peer_check(self, name: str, check: PeerCheckRequest) -> PeerCheckResponse:
        """Handle a check from the member ``name``.

        Respond with the members that this node cannot reach, and with the settings in which the two nodes differ.
        """
        differing = self._digests.find_differing_settings(check.key, check.digests)
        self._record_peer_report(name, check.unreachable, differing)
        seen = {other: address for other in self._statuses if (address := self._seen.get(other))}
        return PeerCheckResponse(
            tuple(self.unreachable), differing, self._is_disk_low(), tuple(self._statuses), seen, self._report_delays()
        )

    def _record_peer_report(self, name: str, unreachable: Collection[str], differing: tuple[str, ...]) -> None:
        if (peer := self._statuses.get(name)) is None:
            return
        before, now = (
            tuple(each for each in names if each in self._shared_names) for names in (peer.differing, differing)
        )
        if now and now != before:
            _log.warning("settings differ", peer=name, settings=now)
        elif before and not now:
            _log.info("settings are equal again", peer=name)
        peer.unreachable = unreachable
        peer.differing = differing
        peer.reported_at = self._clock.monotonic()

    def list_members_with_low_disk(self) -> list[str]:
        """Return the other members whose last response has said that their disk is nearly full."""
        return [name for name, peer in self._statuses.items() if peer.is_disk_low and not peer.failures]

    def list_members_with_room(self) -> list[str]:
        """Return the other members that have responded, and have not said that their disk is nearly full."""
        return [name for name, peer in self._statuses.items() if peer.has_answered and not peer.is_disk_low]

    def collect_reported_delays(self) -> dict[str, UsualDelays]:
        """Return what the other members that respond have last said about their delays."""
        return {name: peer.delays for name, peer in self._statuses.items() if peer.delays and not peer.failures}

    def list_broken_links(self, is_linked: Mapping[str, bool]) -> list[MemberLink]:
        """List the Raft links that are down although both their ends run.

        ``is_linked`` says for each other member whether this node has a link to it now.
        """
        # Leave out a link that has changed since the last round of checks, because its grace time has not begun.
        is_linked = {name: is_up for name, is_up in is_linked.items() if is_up == (name in self._statuses)}
        linked = sorted(name for name in is_linked if is_linked[name])
        broken = [
            (one, other)
            for one, other in combinations(linked, 2)
            if self._collect_link_reports((one, other), (other, one)) == {False}
        ]
        for name in is_linked:
            if name not in linked and True in self._collect_link_reports(*((each, name) for each in linked)):
                broken.append((min(self._me, name), max(self._me, name)))
        return sorted(broken)

    def _collect_link_reports(self, *pairs: tuple[str, str]) -> set[bool]:
        """Return whether the first member of each pair has a link to the second, where it has said so recently."""
        reports = set()
        oldest = self._clock.monotonic() - self._timeouts.stretch(PEER_REPORT_VALID_SECONDS)
        for reporter, other in pairs:
            if peer := self._statuses.get(reporter):
                changed_at = max(self._link_changed_at.get(each, float("-inf")) for each in (reporter, other))
                if peer.links_asked_at >= max(oldest, changed_at + LINK_GRACE_SECONDS):
                    reports.add(other in peer.linked)
        return reports

    # --- who can forward to whom --------------------------------------------------------------------------------------

    @property
    def unreachable(self) -> dict[str, str]:
        """Return the members that have a Raft link to this node, but to which this node cannot forward proposals.

        Each member comes with the reason.
        """
        return {
            name: peer.failure for name, peer in self._statuses.items() if peer.failures >= UNREACHABLE_AFTER_FAILURES
        }

    def list_members_unable_to_reach(self, member: str) -> list[str]:
        """Return the members that recently could not reach ``member``, which may be this node."""
        oldest = self._clock.monotonic() - self._timeouts.stretch(PEER_REPORT_VALID_SECONDS)
        reports = {name: peer.unreachable for name, peer in self._statuses.items() if peer.reported_at >= oldest}
        reports[self._me] = self.unreachable
        return sorted(name for name, unreachable in reports.items() if member in unreachable)

    def find_better_leaders(self) -> list[str]:
        """Return the reachable members that would be better leaders than this node, the best first.

        A member is better if more members can forward proposals to it. Each transfer of leadership to such a member
        leaves fewer members cut off, so leadership cannot go round in circles.
        """
        reached = (name for name, peer in self._statuses.items() if peer.has_answered and not peer.failures)
        cut_off = {name: len(self.list_members_unable_to_reach(name)) for name in reached}
        own = len(self.list_members_unable_to_reach(self._me))
        return sorted((name for name in cut_off if cut_off[name] < own), key=cut_off.__getitem__)

    def describe_forwarding_problem(self, leader: str | None) -> str | None:
        """Describe what is wrong with forwarding between this node and its peers, or return None.

        An unreachable ``leader`` is left out, because it is reported separately as a reason why the node is not ready.
        """
        problems = [f"cannot reach {name}: {why}" for name, why in self.unreachable.items() if name != leader]
        if others := self.list_members_unable_to_reach(self._me):
            advice = "see their problems in `swoosh status`"
            problems.append(f"{' and '.join(others)} cannot reach it at its address in their [members]; {advice}")
        return "; ".join(problems) or None

    # --- settings -----------------------------------------------------------------------------------------------------

    def map_settings_to_differing_members(self) -> dict[str, list[str]]:
        """Return, for every setting that all nodes must share, the members whose value differs from this node's value.

        The list is empty if no member differs.
        """
        statuses = self._statuses.items()
        return {each: [name for name, peer in statuses if each in peer.differing] for each in self._shared_names}

    def map_members_to_differing_settings(self) -> dict[str, tuple[str, ...]]:
        """Return each member that has compared its settings with this node's, with the settings that differ.

        These include how callers may connect, because a new store must be equal in that too before it is accepted.
        """
        return {name: peer.differing for name, peer in self._statuses.items() if peer.reported_at > float("-inf")}

    def differing_settings(self) -> Mapping[str, list[str]]:
        """Return the shared settings for which some members have another value, each with those members."""
        if not any(peer.differing for peer in self._statuses.values()):
            return {}
        return {setting: others for setting, others in self.map_settings_to_differing_members().items() if others}
