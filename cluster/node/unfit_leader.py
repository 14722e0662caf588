"""``UnfitLeader``: makes a leader that cannot serve the cluster hand over.

Its disk may be full or slow, or it may be unable to get a license. It does not know which member is better off, so it
always picks the next one; each gets its turn. If no member finds a license, the turns become longer.

Or other members may be unable to forward to it. Then it knows who is better off (peer_checks.py), and stays if
nobody is.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

import structlog

from cluster.network.license_gate import LicenseGate
from cluster.node.peer_checks import PeerChecks
from cluster.proposals.disk_check import Disk
from cluster.providers.provider import Provider
from cluster.runtime.clock import Clock

FULL_SECONDS = 10.0
"""How long a leader whose disk is nearly full leads before it tries again to hand over."""
SLOW_SECONDS = 300.0
"""The same for a slow disk. It is longer because such a leader still serves, and if all disks are slow, a change of
leader only costs time."""
UNLICENSED_SECONDS, UNLICENSED_SECONDS_MAX = 20.0, 600.0
"""How long a leader may look for a license before it hands over: at first, and in the end."""
UNREACHED_SECONDS, UNREACHED_SECONDS_MAX = 5.0, 600.0
"""The pause after a leader has handed over because others cannot reach it: at first, and in the end. It grows in case
leadership keeps coming back, as from a member whose disk is full."""
LICENSE_PROVIDERS = ("license", "kaching")

_log = structlog.get_logger(__name__)


class UnfitLeader:
    """Judges one node. Call `began` when it starts to lead, and `successor` regularly on every member."""

    def __init__(
        self,
        me: str,
        disk: Disk,
        license: LicenseGate,
        providers: Callable[[], Sequence[Provider]],
        checks: PeerChecks,
        clock: Clock,
    ) -> None:
        self._me, self._disk, self._license, self._providers, self._clock = me, disk, license, providers, clock
        self._handed_at = self._led_since = float("-inf")
        self._patience, self._asked = UNLICENSED_SECONDS, me
        self._checks, self._unreached_at, self._unreached_pause = checks, float("-inf"), 0.0

    def began(self) -> None:
        """The node leads from now on."""
        self._led_since, self._asked = self._clock.monotonic(), self._me

    def successor(self, leads: bool, able: Callable[[], Sequence[str]]) -> str | None:
        """The member that should lead instead, out of those that ``able`` returns; None if this one does not lead, or
        may go on."""
        if self._license.is_active():
            self._patience = UNLICENSED_SECONDS
        if not leads:
            return None
        now = self._clock.monotonic()
        is_low = self._disk.is_low and now >= self._handed_at + FULL_SECONDS
        is_slow = self._disk.is_stalled and now >= self._handed_at + SLOW_SECONDS
        is_unlicensed = now >= self._led_since + self._patience and self._gets_no_license()
        if not (is_low or is_slow or is_unlicensed):
            return self._better_reached(able)
        successor = min(able(), key=lambda member: (member <= self._asked, member), default=None)
        if successor is None:
            return None
        self._handed_at, self._led_since, self._asked = now, now, successor
        if is_low:
            _log.warning("disk low, handing over", to=successor)
        elif is_slow:
            _log.warning("disk slow, handing over", to=successor)
        else:
            self._patience = min(2 * self._patience, UNLICENSED_SECONDS_MAX)
            _log.warning("no license here, handing over", to=successor)
        return successor

    def _better_reached(self, able: Callable[[], Sequence[str]]) -> str | None:
        """A member to which more members can forward than to this one, if it is time to hand over to it."""
        now = self._clock.monotonic()
        if now < self._unreached_at + self._unreached_pause:
            return None
        successor = next((member for member in self._checks.better_leaders() if member in able()), None)
        if successor is not None:
            is_repeated = now < self._unreached_at + 2 * UNREACHED_SECONDS_MAX
            longer = min(2 * self._unreached_pause, UNREACHED_SECONDS_MAX)
            self._unreached_at, self._unreached_pause = now, longer if is_repeated else UNREACHED_SECONDS
            _log.warning("unreachable, handing over", to=successor, cut_off=self._checks.cut_off_from(self._me))
        return successor

    def _gets_no_license(self) -> bool:
        """Whether no license is active, and this leader's own license file or connection to the authority is at
        fault."""
        troubled = any(each.name in LICENSE_PROVIDERS and each.problem is not None for each in self._providers())
        return troubled and not self._license.is_active()
