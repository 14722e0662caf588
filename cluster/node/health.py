"""Decides whether a node is ready to serve, what is wrong with it, and how old its state may be.

The probes, `/health` and `swoosh status` all report what this module says.
"""

import math
from collections.abc import Callable
from enum import Enum, auto

import structlog

from cluster.events.problems import NodeProblem, NodeProblemCode
from cluster.node.health_log import HealthChangeLogger
from cluster.node.leader_contact import FollowerProgress, Isolation, LeaderContactMonitor
from cluster.node.peer_checks import PeerConnectivityChecker
from cluster.proposals.disk_check import DiskMonitor
from cluster.raft.driver import NoQuorum, NotLeader, Raft
from cluster.raft.install import SnapshotInstaller
from cluster.runtime.clock import Clock, read_uptime_seconds
from swoosh.outcome import Code, Unavailable, build_not_admitted_response

HEALTH_CHECK_INTERVAL_SECONDS = 0.5
"""The node updates its health status at this interval."""
CATCH_UP_TIMEOUT_SECONDS = 5.0
VOTER_POLL_SECONDS = 0.1
"""A node that is not a voter checks at this interval whether it has become a voter."""
LAG_TOLERANCE_SECONDS = 3.0
"""A node keeps its callers while it lags for less than this, as it may after an election or under a burst of load."""
CATCHING_UP_REASON = "catching up with the leader's commit index"

_log = structlog.get_logger(__name__)


class ServingAbility(Enum):
    """Says whether a node's callers would be better off at another node."""

    ABLE = auto()
    LAGGING = auto()
    """The node has been behind the leader, or its disk has been stalled, for some time."""
    UNABLE = auto()
    """The node is cut off, cannot forward, is no member, or has no current state."""


class NodeHealthTracker:
    """Tracks whether this node is ready and healthy, and the reasons if it is not."""

    def __init__(
        self,
        raft: Raft,
        disk: DiskMonitor,
        installer: SnapshotInstaller,
        checks: PeerConnectivityChecker,
        contact: LeaderContactMonitor,
        clock: Clock,
    ) -> None:
        self._raft = raft
        self._disk = disk
        self._installer = installer
        self._checks = checks
        self._clock = clock
        self._contact = contact
        self._majority_at = self._current_at = float("-inf")
        self._caught_up = False
        self._health_log = HealthChangeLogger(clock)
        self.stopping = False
        """Whether the node was told to stop and is shutting down."""
        self.is_removed: Callable[[], bool] = lambda: False
        """Returns whether the node has left the cluster for good."""
        self.recovery_s: float | None = None
        """Seconds from the start until the node was ready; None before that."""
        self._warnings: list[tuple[NodeProblemCode, str | None, Callable[[], str | None]]] = []
        self.keys_needing_restart: list[str] = []
        self._ability = ServingAbility.UNABLE
        self._unready_since = math.inf
        self.on_cannot_serve: list[Callable[[], None]] = []
        """These are called when the node's `serving_ability` ends."""

    def add_warning(
        self, code: NodeProblemCode, describe: Callable[[], str | None], *, of_cluster: bool = False
    ) -> None:
        """Watch for a problem that does not keep the node from serving. ``describe`` returns its text, or None."""
        self._warnings.append((code, None if of_cluster else self._raft.me, describe))

    def set_keys_needing_restart(self, keys: list[str]) -> None:
        """Record the keys that have changed in the configuration file, and that only a restart applies."""
        self.keys_needing_restart = keys

    async def wait_until_caught_up(self, started_at: float) -> None:
        """Wait until the node has applied everything that the leader has committed.

        ``started_at`` is when the node started, in monotonic seconds.
        """
        while not self._caught_up:
            if self._raft.is_rejoining or not self._raft.is_voter:
                await self._clock.sleep(VOTER_POLL_SECONDS)
                continue
            asked_at = read_uptime_seconds(self._clock)
            try:
                seconds = self._raft.timeouts.stretch(CATCH_UP_TIMEOUT_SECONDS)
                await self._raft.reads.wait_until_caught_up(self._clock.monotonic() + seconds)
                self._caught_up = True
                self._majority_at = self._current_at = asked_at  # a leader has confirmed since then
                self.recovery_s = self._clock.monotonic() - started_at
                _log.info("ready", recovery_s=round(self.recovery_s, 3), index=self._raft.applied_index)
            except NotLeader, NoQuorum:
                await self._clock.sleep(HEALTH_CHECK_INTERVAL_SECONDS)

    def check(self) -> None:
        """Remember when the node was last up to date and in contact with a majority."""
        self.compute_staleness_seconds()
        self.update_serving_ability()

    def log_lasting_problem(self, *, is_any_known: bool) -> None:
        """Log a problem that lasts, and its end. ``is_any_known`` is false if a search has just found no problem."""
        self._health_log.record_health(self.reason if is_any_known else None)

    @property
    def serving_ability(self) -> ServingAbility:
        """Return whether this node can serve. Every response asks this, so it computes nothing while all is well."""
        if self._ability is not ServingAbility.ABLE:
            self.update_serving_ability()
        return self._ability

    def update_serving_ability(self) -> None:
        """Judge again whether this node can serve, and tell the listeners if that has ended."""
        previous = self._ability
        self._ability = self._judge_serving_ability()
        if previous is ServingAbility.ABLE and self._ability is not ServingAbility.ABLE:
            for listener in self.on_cannot_serve:
                listener()

    def _judge_serving_ability(self) -> ServingAbility:
        if not self.unready_reasons:
            self._unready_since = math.inf
            return ServingAbility.ABLE
        now = self._clock.monotonic()
        self._unready_since = min(self._unready_since, now)
        if not (self.has_caught_up and self._raft.is_voter) or self.find_forwarding_refusal() is not None:
            return ServingAbility.UNABLE
        return ServingAbility.LAGGING if now - self._unready_since >= LAG_TOLERANCE_SECONDS else ServingAbility.ABLE

    @property
    def unready_reasons(self) -> list[str]:
        """Return the reasons why this node cannot serve requests. The list is empty if the node is ready."""
        return list(self._find_obstacles().values())

    def _find_obstacles(self) -> dict[NodeProblemCode, str]:
        if self.is_removed():
            return {
                NodeProblemCode.REMOVED: "removed from the cluster; stop it once `swoosh member change` has finished"
            }
        if not self._raft.is_voter:
            return {
                NodeProblemCode.JOINING: "not a member yet; it catches up until `swoosh member change` seals the change"
            }
        reasons = {}
        if self.stopping:
            reasons[NodeProblemCode.STOPPING] = "shutting down"
        if self._raft.suspended is not None:
            reasons[NodeProblemCode.SUSPENDED] = self._raft.suspended
        if self._installer.progress is not None:
            reasons[NodeProblemCode.INSTALLING] = "installing a snapshot"
        if self._raft.is_rejoining:
            reasons[NodeProblemCode.REJOINING] = (
                "its new store is not accepted yet: check that its disk is mounted, and only if the old store is lost, "
                f"run `swoosh member replace {self._raft.me}`"
            )
        elif not self._caught_up:
            reasons[NodeProblemCode.CATCHING_UP] = CATCHING_UP_REASON
        if self._disk.is_stalled:
            reasons[NodeProblemCode.DISK_STALLED] = self._disk.problem or ""
        silence_max = 2 * self._raft.timeouts.election_max + HEALTH_CHECK_INTERVAL_SECONDS
        is_unheard = self._compute_seconds_without_majority() > silence_max  # it may hear them without being heard
        is_behind = not reasons and self._contact.progress is not FollowerProgress.CURRENT
        if is_unheard or self._contact.isolation is Isolation.FROM_MAJORITY:
            reasons[NodeProblemCode.NO_MAJORITY] = Isolation.FROM_MAJORITY.value
        elif is_behind and self._raft.has_recent_leader():
            reasons[NodeProblemCode.CATCHING_UP] = CATCHING_UP_REASON
        elif is_behind or self._contact.isolation is Isolation.FROM_LEADER:
            reasons[NodeProblemCode.NO_LEADER] = Isolation.FROM_LEADER.value
        if problem := self._describe_forwarding_problem():
            reasons[NodeProblemCode.FORWARDING] = problem
        return reasons

    def find_forwarding_refusal(self) -> Unavailable | None:
        """Return a refusal if this node knows that it cannot reach a leader, so that waiting here is useless."""
        isolation = self._contact.isolation
        problem = self._describe_forwarding_problem() if isolation is None else isolation.value
        return None if problem is None else self._build_refusal(Code.NO_LEADER, problem)

    def find_full_disks_refusal(self) -> Unavailable | None:
        """Return a refusal if a majority is connected, but no disk has room, so that another leader would not help."""
        if not self._disk.is_low or not self._raft.has_quorum_contact():
            return None
        if self._raft.get_peer_hello_messages().keys() - self._checks.list_members_with_low_disk():
            return None
        return build_not_admitted_response(Code.DISK_LOW, self._disk.space_problem or "")

    def find_read_refusal(self) -> Unavailable | None:
        """Return a refusal if this node knows that its state will not be up to date soon."""
        if (isolation := self._contact.isolation) is not None:
            return self._build_refusal(Code.NO_LEADER, isolation.value)
        if self._contact.progress is not FollowerProgress.BEHIND:
            return None
        if self._disk.is_stalled:
            return self._build_refusal(Code.DISK_SLOW, self._disk.problem or "")
        return self._build_refusal(
            Code.COLD, f"{CATCHING_UP_REASON}, {self._raft.entries_behind_leader} entries behind"
        )

    def _build_refusal(self, code: Code, problem: str) -> Unavailable:
        return build_not_admitted_response(code, f"{self._raft.me} is not ready: {problem}")

    def _describe_forwarding_problem(self) -> str | None:
        if (leader := self._raft.leader) and (why := self._checks.unreachable.get(leader)):
            return f"cannot forward to the leader, {leader}: {why}"
        return None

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
        return "; ".join(dict.fromkeys(each.details or each.text for each in self.list_problems())) or None

    def list_problems(self) -> list[NodeProblem]:
        """List the problems that keep this node from being healthy."""
        own = self._find_obstacles()
        # A node that waits for its processor also learns late that a sync has ended.
        if (stall := self._disk.stall_problem) and (self._disk.is_stalled or not self._raft.timeouts.is_starved):
            own[NodeProblemCode.DISK_STALLED] = stall
        if space := self._disk.space_problem:
            own[NodeProblemCode.DISK_LOW] = space
        problems = [self._build_own_problem(code, text) for code, text in own.items() if text]
        if clock_error := self._raft.describe_own_clock_error():
            severity = abs(self._raft.own_clock_error_us or 1)
            problems.append(NodeProblem(NodeProblemCode.CLOCK, self._raft.me, clock_error, severity=severity))
        # A node that is cut off cannot tell a problem of all clocks from one of its own clock.
        if (clocks := self._raft.describe_clock_problem()) and self._raft.own_clock_error_us == 0:
            problems.append(NodeProblem(NodeProblemCode.CLOCK, None, clocks.observation, details=clocks.text))
        warnings = (NodeProblem(code, node, text) for code, node, describe in self._warnings if (text := describe()))
        return problems + [each for each in warnings if not self._may_result_from_wrong_clock(each)]

    def _may_result_from_wrong_clock(self, problem: NodeProblem) -> bool:
        """Callers and peers judge a certificate by their own clocks."""
        is_certificate = problem.code in (NodeProblemCode.CERTIFICATE, NodeProblemCode.CALLER_CERTIFICATE)
        return is_certificate and bool(self._raft.own_clock_error_us)

    def _build_own_problem(self, code: NodeProblemCode, text: str) -> NodeProblem:
        if code is NodeProblemCode.DISK_STALLED:  # the time of the current sync would be untrue of the whole event
            return NodeProblem(code, self._raft.me, "had to wait for its disk to sync", details=text)
        if code is NodeProblemCode.DISK_LOW:
            return NodeProblem(code, self._raft.me, text, severity=self._disk.missing_bytes)
        if code is NodeProblemCode.NO_MAJORITY and self._caught_up:
            return NodeProblem(code, self._raft.me, text, age_seconds=self._compute_seconds_without_majority())
        return NodeProblem(code, self._raft.me, text)

    def compute_staleness_seconds(self) -> float:
        """Return how stale a local read may be, in seconds.

        This is the time since the node was last known to have applied every committed log entry.
        """
        if self._raft.is_state_current():
            self._current_at = max(self._current_at, self._raft.get_last_up_to_date_time())
        return read_uptime_seconds(self._clock) - max(self._current_at, self._contact.confirmed_at)

    def _compute_seconds_without_majority(self) -> float:
        """Return the seconds since this node last had contact with a majority."""
        self._majority_at = max(self._majority_at, self._raft.get_last_majority_contact_time())
        return read_uptime_seconds(self._clock) - self._majority_at
