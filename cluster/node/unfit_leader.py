"""Decides when a leader that cannot serve the cluster should transfer leadership, and to whom.

The leader's disk may be full, or the leader may be unable to get a license. In these cases it does not know which
member would do better, so it picks the next member by name, and each member gets its turn. If no member gets a
license, the turns become longer. A full disk is no reason to hand over to a member that reports a full disk too.

A slow leader hands over only if others are known to be faster: at once if a sync is overdue (raft/slow_disk.py), and
otherwise once that has lasted (slow_parts.py).

Other members may also be unable to forward proposals to the leader. In that case the leader knows which member is
easier to reach (peer_checks.py), and keeps leading if no member is.
"""

from collections.abc import Callable, Sequence

import structlog

from cluster.network.license_gate import LicenseGate
from cluster.node.peer_checks import PeerConnectivityChecker
from cluster.node.slow_parts import SlowPartFinder
from cluster.proposals.disk_check import DiskMonitor
from cluster.providers.provider import Provider
from cluster.raft.transfer import HandoverReason
from cluster.runtime.backoff import double_pause
from cluster.runtime.clock import Clock

FULL_DISK_RETRY_SECONDS = 10.0
"""A leader whose disk is nearly full waits this many seconds between attempts to transfer leadership."""
SLOW_DISK_RETRY_SECONDS = 300.0
"""A leader with a slow disk waits this many seconds between attempts to transfer leadership.

The wait is longer than for a full disk, because such a leader still serves, and all disks may stall now and then.
"""
UNLICENSED_SECONDS, UNLICENSED_SECONDS_MAX = 20.0, 600.0
"""How long a leader may look for a license before it hands over: at first, and in the end."""
UNREACHED_SECONDS, UNREACHED_SECONDS_MAX = 5.0, 600.0
"""The pause after a leader has handed over because others cannot reach it: at first, and in the end. It grows in case
leadership keeps coming back, as from a member whose disk is full."""
LICENSE_PROVIDERS = ("license", "kaching")

_log = structlog.get_logger(__name__)


class LeaderFitnessMonitor:
    """Decides whether this node should transfer leadership because of its disk, its license or its connections.

    Call `on_elected` when the node becomes the leader, and `choose_successor` regularly on every member.
    """

    def __init__(
        self,
        me: str,
        disk: DiskMonitor,
        license: LicenseGate,
        providers: Callable[[], Sequence[Provider]],
        checks: PeerConnectivityChecker,
        clock: Clock,
        *,
        slow_parts: SlowPartFinder,
        list_faster_disks: Callable[[], Sequence[str]],
    ) -> None:
        self._slow_parts = slow_parts
        self._list_faster_disks = list_faster_disks
        self._me = me
        self._disk = disk
        self._license = license
        self._providers = providers
        self._clock = clock
        self._handed_at = self._led_since = float("-inf")
        self._license_timeout = UNLICENSED_SECONDS
        self._last_successor = me
        self._checks = checks
        self._unreached_at = float("-inf")
        self._unreached_pause = 0.0
        self.reason = HandoverReason.SLOW
        """Says why the last successor was chosen."""

    def on_elected(self) -> None:
        """Record that this node has just become the leader."""
        self._led_since = self._clock.monotonic()
        self._last_successor = self._me
        self._slow_parts.on_elected()

    def choose_successor(self, is_leader: bool, candidates: Callable[[], Sequence[str]]) -> str | None:
        """Return the member among ``candidates`` that should lead instead of this node.

        Return None if this node is not the leader, or is fit to go on.
        """
        if self._license.is_active():
            self._license_timeout = UNLICENSED_SECONDS
        if not is_leader:
            return None
        now = self._clock.monotonic()
        with_room: list[str] = []
        if self._disk.is_low and now >= self._handed_at + FULL_DISK_RETRY_SECONDS:
            with_room = [member for member in candidates() if member in self._checks.list_members_with_room()]
        faster: list[str] = []
        if now >= self._handed_at + SLOW_DISK_RETRY_SECONDS:
            faster = [member for member in self._list_faster_disks() if member in candidates()]
        is_unlicensed = now >= self._led_since + self._license_timeout and self._is_license_source_failing()
        if not (with_room or faster or is_unlicensed):
            return self._choose_more_reachable_member(candidates) or self._choose_faster_member(candidates)
        successor = min(
            with_room or faster or candidates(),
            key=lambda member: (member <= self._last_successor, member),
            default=None,
        )
        if successor is None:
            return None
        self._handed_at = now
        self._led_since = now
        self._last_successor = successor
        if with_room:
            self.reason = HandoverReason.DISK_LOW
            _log.warning("disk low, handing over", to=successor)
        elif faster:
            self.reason = HandoverReason.DISK_SLOW
            _log.warning("disk slow, handing over", to=successor)
        else:
            self._license_timeout = double_pause(self._license_timeout, UNLICENSED_SECONDS, UNLICENSED_SECONDS_MAX)
            self.reason = HandoverReason.NO_LICENSE
            _log.warning("no license here, handing over", to=successor)
        return successor

    def _choose_faster_member(self, candidates: Callable[[], Sequence[str]]) -> str | None:
        """Leave out members that would hand the leadership back."""

        def list_fit_members() -> list[str]:
            low = self._checks.list_members_with_low_disk()
            return [
                each for each in candidates() if not (each in low or self._checks.list_members_unable_to_reach(each))
            ]

        successor = self._slow_parts.choose_faster_member(list_fit_members)
        if successor is not None:
            parts = [each.part.value for each in self._slow_parts.list_slow_parts()]
            self.reason = HandoverReason.SLOW
            _log.warning("slow, handing over", to=successor, parts=parts)
        return successor

    def _choose_more_reachable_member(self, candidates: Callable[[], Sequence[str]]) -> str | None:
        """Return a member among ``candidates`` to which more members can forward proposals than to this node.

        Return None if there is no such member, or if the last transfer of leadership was too recent.
        """
        now = self._clock.monotonic()
        if now < self._unreached_at + self._unreached_pause:
            return None
        successor = next((member for member in self._checks.find_better_leaders() if member in candidates()), None)
        if successor is not None:
            self.reason = HandoverReason.UNREACHABLE
            is_repeated = now < self._unreached_at + 2 * UNREACHED_SECONDS_MAX
            previous = self._unreached_pause if is_repeated else 0.0
            self._unreached_at = now
            self._unreached_pause = double_pause(previous, UNREACHED_SECONDS, UNREACHED_SECONDS_MAX)
            _log.warning(
                "unreachable, handing over", to=successor, cut_off=self._checks.list_members_unable_to_reach(self._me)
            )
        return successor

    def _is_license_source_failing(self) -> bool:
        """Return whether the cluster has no active license, and this node cannot get a license from its license
        file or the license authority.
        """
        is_failing = any(each.name in LICENSE_PROVIDERS and each.problem is not None for each in self._providers())
        return is_failing and not self._license.is_active()
