"""Judges all the time whether this node is in contact with a leader, and keeps up with it.

A node that is cut off or far behind answers at once, so that its callers can try another node. An ordinary election is
neither, because the remaining members still hear each other. Their callers wait for the next leader.
"""

from collections.abc import Callable
from enum import Enum, auto

from cluster.raft.driver import NoQuorum, NotLeader, Raft, Role
from cluster.raft.skew import PROBE_SECONDS_MAX
from cluster.runtime.clock import Clock, compute_seconds_to_next_multiple, read_uptime_seconds

CHECK_SECONDS = 0.5
RECHECK_SECONDS = 0.1
"""Silence counts only if it lasts this much longer. After a pause of this process, messages may still be unread."""
SILENCE_SECONDS_MIN = PROBE_SECONDS_MAX + 0.25
"""Followers send each other only clock probes, so a shorter silence means nothing, whatever the election timeout."""
FAR_BEHIND_ENTRIES = 16
"""A node that lacks more entries is slower than the others, so its own slowness gains it no time."""


class Isolation(Enum):
    """Says from whom a node is cut off."""

    FROM_MAJORITY = "no contact with a majority"
    FROM_LEADER = "no contact with a leader"


class FollowerProgress(Enum):
    """Says whether a node keeps up with the leader's log."""

    CURRENT = auto()
    UNKNOWN = auto()
    """The node has been without a leader, and has not yet found out what it missed."""
    BEHIND = auto()
    """A linearizable read takes too long although there is a leader."""


class LeaderContactMonitor:
    """Watches for isolation and for lag. An election may take ``forward_wait`` seconds, or two election timeouts."""

    def __init__(self, raft: Raft, clock: Clock, *, forward_wait: float) -> None:
        self._raft = raft
        self._clock = clock
        self._forward_wait = forward_wait
        self._isolation: Isolation | None = None
        self._progress = FollowerProgress.CURRENT
        self.confirmed_at = float("-inf")
        """Says when the last successful read of `watch_progress` began, in seconds of uptime."""
        self.on_unavailable: list[Callable[[], None]] = []
        """These are called when the node finds itself cut off or behind, to answer the requests that it holds."""

    @property
    def _silence_max(self) -> float:
        return max(self._raft.timeouts.election_max, SILENCE_SECONDS_MIN)

    @property
    def _leaderless_max(self) -> float:
        return max(2 * self._silence_max, self._forward_wait)

    @property
    def isolation(self) -> Isolation | None:
        """Return from whom this node is cut off, if it is. The first message from a leader ends that."""
        if self._isolation is not None and self._raft.has_recent_leader():
            self._isolation = None
        return self._isolation

    @property
    def progress(self) -> FollowerProgress:
        if self._raft.role is Role.LEADER:
            self._progress = FollowerProgress.CURRENT
        return self._progress

    async def watch_for_isolation(self) -> None:
        """Keep `isolation` up to date, until cancelled."""
        raft = self._raft
        suspected = None
        peers = raft.peer_ids
        majority_at = leader_at = self._clock.monotonic()
        while True:
            now = self._clock.monotonic()
            if peers != raft.peer_ids or not raft.is_voter:  # new members need time to connect
                peers = raft.peer_ids
                majority_at = now
                leader_at = now
            majority_at = max(majority_at, raft.get_time_majority_was_heard())
            leader_at = max(leader_at, raft.get_time_leader_was_heard())
            found = self._find_isolation(now - majority_at, now - leader_at)
            if found is None or suspected is not None:
                self._set_isolation(found)
            suspected = found
            is_calm = now - min(majority_at, leader_at) + CHECK_SECONDS < self._silence_max
            await self._sleep_until_next_check(is_calm)

    async def _sleep_until_next_check(self, is_calm: bool) -> None:
        await self._clock.sleep(
            compute_seconds_to_next_multiple(self._clock, CHECK_SECONDS) if is_calm else RECHECK_SECONDS
        )

    def _find_isolation(self, majority_silence: float, leader_silence: float) -> Isolation | None:
        if self._raft.has_recent_leader():
            return None
        if majority_silence >= self._silence_max:
            return Isolation.FROM_MAJORITY
        return Isolation.FROM_LEADER if leader_silence >= self._leaderless_max + CHECK_SECONDS else None

    def _set_isolation(self, isolation: Isolation | None) -> None:
        previous = self._isolation
        self._isolation = isolation
        if isolation is not None and previous is None:
            self._progress = FollowerProgress.UNKNOWN
            self._notify_listeners()

    async def watch_progress(self, compute_staleness_seconds: Callable[[], float]) -> None:
        """Keep `progress` up to date, until cancelled.

        The leader's commit index may itself be old when it arrives, and a busy follower is always a little behind it.
        So a follower that is not known to be up to date tries a linearizable read. So does a leader that is always
        waiting for its disk, since nothing else would show how fresh its state is.
        """
        while True:
            is_serving = self._raft.is_voter and self._raft.suspended is None
            is_current = self.progress is FollowerProgress.CURRENT
            if is_serving and (
                not is_current or compute_staleness_seconds() > self._raft.timeouts.space_out(SILENCE_SECONDS_MIN)
            ):
                await self._try_read()
            await self._sleep_until_next_check(self.progress is FollowerProgress.CURRENT)

    async def _try_read(self) -> None:
        """Judge the progress by one read. Recovery takes a read that is twice as fast, which prevents flapping."""
        before = self._progress
        had_leader = self._hears_leader()
        followed = (self._raft.term, self._raft.leader)
        usual = max(self._raft.timeouts.configured.election_max, SILENCE_SECONDS_MIN)
        seconds = usual if self._raft.entries_behind_leader > FAR_BEHIND_ENTRIES else self._silence_max
        seconds *= 1 if before is FollowerProgress.BEHIND else 2
        began = read_uptime_seconds(self._clock)
        try:
            await self._raft.reads.wait_until_caught_up(self._clock.monotonic() + seconds)
        except (NotLeader, NoQuorum) as error:
            if followed != (self._raft.term, self._raft.leader):
                return  # the read has spent its time on an election, which says nothing about this node's progress
            is_behind = isinstance(error, NoQuorum) and had_leader and self._hears_leader()
            self._progress = FollowerProgress.BEHIND if is_behind else FollowerProgress.UNKNOWN
        else:
            self._progress = FollowerProgress.CURRENT
            self.confirmed_at = began
        if self.progress is FollowerProgress.BEHIND and before is not FollowerProgress.BEHIND:
            self._notify_listeners()

    def _hears_leader(self) -> bool:
        return self._clock.monotonic() - self._raft.get_time_leader_was_heard() < self._silence_max

    def _notify_listeners(self) -> None:
        for listener in self.on_unavailable:
            listener()
