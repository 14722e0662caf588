"""Decides whether a node is ready to serve, what is wrong with it, and how old its state may be.

The probes, `/health` and `swoosh status` all report what this module says.
"""

from __future__ import annotations

from collections.abc import Callable

import structlog

from cluster.node.health_log import HealthChangeLogger
from cluster.node.peer_checks import PeerConnectivityChecker
from cluster.proposals.disk_check import DiskMonitor
from cluster.raft.driver import NoQuorum, NotLeader, Raft
from cluster.raft.install import SnapshotInstaller
from cluster.runtime.clock import Clock

HEALTH_CHECK_INTERVAL_SECONDS = 0.5
"""The node updates its health status at this interval."""
CATCH_UP_TIMEOUT_SECONDS = 5.0
VOTER_POLL_SECONDS = 0.1
"""A node that is not a voter checks at this interval whether it has become a voter."""
LEADERLESS_ELECTION_TIMEOUTS_MAX = 5
"""A node that has contact with a majority stays ready for this many election timeouts without a leader.

Beyond that time, the other members probably have a leader from which this node is cut off.
"""

_log = structlog.get_logger(__name__)


class NodeHealthTracker:
    """Tracks whether this node is ready and healthy, and the reasons if it is not.

    ``election_max`` is the longest election timeout, in seconds.
    """

    def __init__(
        self,
        raft: Raft,
        disk: DiskMonitor,
        installer: SnapshotInstaller,
        checks: PeerConnectivityChecker,
        clock: Clock,
        *,
        election_max: float,
    ) -> None:
        self._raft, self._disk, self._installer, self._checks, self._clock = raft, disk, installer, checks, clock
        self._silence_max_s = 2 * election_max + HEALTH_CHECK_INTERVAL_SECONDS
        self._leaderless_max_s = LEADERLESS_ELECTION_TIMEOUTS_MAX * election_max
        self._majority_at = self._current_at = self._leader_at = float("-inf")
        self._caught_up = False
        self._health_log = HealthChangeLogger(clock)
        self.stopping = False
        """Whether the node was told to stop and is shutting down."""
        self.is_removed: Callable[[], bool] = lambda: False
        """Returns whether the node has left the cluster for good."""
        self.recovery_s: float | None = None
        """Seconds from the start until the node was ready; None before that."""
        self.warnings: list[Callable[[], str | None]] = []
        """Each returns a problem that does not keep the node from serving, such as an expiring certificate, or None."""
        self.keys_needing_restart: list[str] = []

    def set_keys_needing_restart(self, keys: list[str]) -> None:
        """Record the keys that have changed in the configuration file, and that only a restart applies."""
        self.keys_needing_restart = keys

    async def wait_until_caught_up(self, started_at: float) -> None:
        """Wait until the node has applied everything that the leader has committed, and report it ready from then on.

        ``started_at`` is when the node started, in monotonic seconds.
        """
        while not self._caught_up:
            if self._raft.is_rejoining or not self._raft.is_voter:
                await self._clock.sleep(VOTER_POLL_SECONDS)
                continue
            asked_at = self._read_uptime_seconds()
            try:
                await self._raft.reads.wait_until_caught_up(self._clock.monotonic() + CATCH_UP_TIMEOUT_SECONDS)
                self._caught_up = True
                self._majority_at = self._current_at = self._leader_at = asked_at  # a leader has confirmed since then
                self.recovery_s = self._clock.monotonic() - started_at
                _log.info("ready", recovery_s=round(self.recovery_s, 3), index=self._raft.applied_index)
            except (NotLeader, NoQuorum):
                await self._clock.sleep(HEALTH_CHECK_INTERVAL_SECONDS)

    def check(self) -> None:
        """Remember when the node was last up to date and in contact with a majority, and log problems that last."""
        self.compute_staleness_seconds()
        self._compute_seconds_without_leader()
        self._health_log.record_health(self.reason)

    @property
    def unready_reasons(self) -> list[str]:
        """Return the reasons why this node cannot serve requests. The list is empty if the node is ready."""
        if self.is_removed():
            return ["removed from the cluster; stop it once `swoosh member change` has finished"]
        if not self._raft.is_voter:
            return ["not a member yet; it catches up until `swoosh member change` seals the change"]
        reasons = []
        if self.stopping:
            reasons.append("shutting down")
        if self._raft.suspended is not None:
            reasons.append(self._raft.suspended)
        if self._installer.progress is not None:
            reasons.append("installing a snapshot")
        if self._raft.is_rejoining:
            reasons.append("its new store is not accepted yet: swoosh member replace " + self._raft.me)
        elif not self._caught_up:
            reasons.append("catching up with the leader's commit index")
        if self._disk.is_stalled:
            reasons.append(self._disk.problem or "")
        if self._compute_seconds_without_majority() > self._silence_max_s:
            reasons.append("no contact with a majority")
        elif self._caught_up and self._compute_seconds_without_leader() > self._leaderless_max_s:
            reasons.append("no contact with a leader")
        if (leader := self._raft.leader) and (why := self._checks.unreachable.get(leader)):
            reasons.append(f"cannot forward to the leader, {leader}: {why}")
        return reasons

    @property
    def unready_reason(self) -> str | None:
        """Return the reasons why this node cannot serve requests, joined into one text.

        Return None if the node is ready.
        """
        return "; ".join(self.unready_reasons) or None

    @property
    def has_caught_up(self) -> bool:
        """Return whether the node has caught up with the leader at least once since its start, and still applies
        log entries.
        """
        return self._caught_up and self._raft.suspended is None and not self.is_removed()

    @property
    def reason(self) -> str | None:
        """Return one text with all problems of this node, including those that keep it from serving.

        Return None if the node is healthy.
        """
        problems = (*self.unready_reasons, self._disk.problem, *(warning() for warning in self.warnings))
        return "; ".join(dict.fromkeys(filter(None, problems))) or None

    def compute_staleness_seconds(self) -> float:
        """Return how stale a local read may be, in seconds.

        This is the time since the node was last known to have applied every committed log entry.
        """
        if self._raft.is_state_current():
            self._current_at = max(self._current_at, self._raft.get_last_up_to_date_time())
        return self._read_uptime_seconds() - self._current_at

    def _compute_seconds_without_majority(self) -> float:
        """Return the seconds since this node last had contact with a majority."""
        self._majority_at = max(self._majority_at, self._raft.get_last_majority_contact_time())
        return self._read_uptime_seconds() - self._majority_at

    def _compute_seconds_without_leader(self) -> float:
        """Return the seconds since this node was last the leader or had contact with a leader."""
        if self._raft.has_recent_leader():
            self._leader_at = self._read_uptime_seconds()
        return self._read_uptime_seconds() - self._leader_at

    def _read_uptime_seconds(self) -> float:
        """Return the seconds on a clock that keeps running while the machine is suspended."""
        return self._clock.uptime_us() / 1_000_000
