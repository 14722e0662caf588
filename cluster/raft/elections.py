"""Decides whether this node may start an election, which PySyncObj would do without asking the other members.

A node that cannot hear the leader must not depose that leader, so it asks the other members first (pre-vote, Raft
dissertation §9.6). They agree only if they hear no leader either and their logs are not ahead. No term changes until a
majority has agreed. The request is `pv {r, t, li, lt}` (round, term, last index, last term), and the agreement is
`pv_ok {r}`.

The request is repeated with the same round, so that an agreement counts however long its link takes. A node that agrees
lets the other go first, because two candidates would split the votes, and all the more often the slower they are.
"""

from collections.abc import Callable, Sequence
from enum import Enum, auto

from cluster.raft.journal import Journal
from cluster.raft.replica import Replica
from cluster.raft.skew import ClockSkewMonitor
from cluster.raft.timeouts import AdaptiveTimeouts
from cluster.raft.wire import RaftMessage
from cluster.runtime.clock import Clock
from cluster.runtime.randomness import Entropy

LAST_RESORT_ELECTION_TIMEOUTS = 4
"""A node that is suspended or whose clock is wrong campaigns only after this many election timeouts without a leader.

Such a node must be able to campaign, since the other nodes may lack a committed entry that only it and a dead node
hold. Once elected, it replicates that entry and hands leadership over.
"""
CAMPAIGNS_AT_USUAL_TIMEOUT = 2
"""One election may fail by chance. Timeouts grow with each further one."""


class CampaignPermission(Enum):
    """Says who has allowed this node to campaign at its next election timeout."""

    NONE = auto()
    MAJORITY = auto()
    """A majority has agreed in a pre-vote. The permission ends when this node hears from a leader."""
    LEADER = auto()
    """The leader has asked this node to take over.

    The permission ends only with time, because the leader goes on sending heartbeats.
    """


class PreVoteCoordinator:
    """Runs the pre-vote that permits this node to campaign.

    Call `start_election_if_due` right before each tick of the core.
    """

    def __init__(
        self,
        core: Replica,
        journal: Journal,
        *,
        me: str,
        peers: Sequence[str],
        send_raw: Callable[[str, RaftMessage], bool],
        skew: ClockSkewMonitor,
        clock: Clock,
        entropy: Entropy,
        timeouts: AdaptiveTimeouts,
    ) -> None:
        self._core = core
        self._journal = journal
        self._peers = tuple(peers)
        self._send_raw = send_raw
        self._skew = skew
        self._clock = clock
        self._entropy = entropy
        self._timeouts = timeouts
        self._heard_at = clock.monotonic() - timeouts.election_max
        self._me = me
        self.leader_heard_at = float("-inf")
        self.asked_to_take_over_at = float("-inf")
        self._leader_recent_until = float("-inf")
        self.permission = CampaignPermission.NONE
        self._permitted_until = 0.0
        """When the leader's permission ends."""
        self._round = 0
        self._round_term = 0
        self._round_ends_at = float("-inf")
        self._willing: set[str] = set()
        self._campaigns = 0
        """Counts this node's campaigns since there last was a leader."""
        self._yielded_in_term = -1

    def start_election_if_due(self) -> None:
        """Let the Raft core campaign if an election is due and permitted.

        If an election is due but not permitted yet, start a pre-vote.
        """
        self._core.may_campaign = False
        now = self._clock.monotonic()
        if self.permission is CampaignPermission.LEADER and now >= self._permitted_until:
            self.permission = CampaignPermission.NONE
            self._core.end_expired_takeover()
        if self._core.is_leader():
            self._campaigns = 0
            return
        if self._core.get_election_deadline() >= now:
            return
        is_last_resort = (
            now - self._heard_at >= LAST_RESORT_ELECTION_TIMEOUTS * self._timeouts.election_max
            and not self._core.is_only_member()
        )
        if self._journal.is_rejoining or (self._core.is_suspended() and not is_last_resort):
            # Its store may lack votes it once gave, or it has applied less than it stores.
            self._core.set_election_deadline(now + self._timeouts.election_max)
            return
        if self._core.is_only_member() or self.permission is not CampaignPermission.NONE:
            self.permission = CampaignPermission.NONE
            self._core.may_campaign = True
            self._campaigns += 1
            if self._campaigns > CAMPAIGNS_AT_USUAL_TIMEOUT:
                self._timeouts.on_failed_election()
            return
        self._core.set_election_deadline(
            now + self._timeouts.configured.election_min * (0.2 + 0.6 * self._entropy.random())
        )
        if self._skew.is_own_clock_off() and not is_last_resort:
            return
        self._request_pre_votes()

    def has_recent_leader(self) -> bool:
        """Return whether this node has heard from a leader within the shortest election timeout."""
        return self._clock.monotonic() < self._leader_recent_until

    def on_leader_contact(self) -> None:
        """Record that this node has heard from a leader.

        That cancels any permission to campaign that this node has won in a pre-vote.
        """
        self._heard_at = self._round_ends_at = self._clock.monotonic()
        self.leader_heard_at = self._heard_at
        self._leader_recent_until = self._heard_at + self._timeouts.leader_silence[0]
        self._campaigns = 0
        self._yielded_in_term = -1
        if self.permission is CampaignPermission.MAJORITY:
            self.permission = CampaignPermission.NONE

    def permit_takeover_campaign(self) -> None:
        """Permit a campaign for a short time, because the leader has asked this node to take over."""
        self.permission = CampaignPermission.LEADER
        self.asked_to_take_over_at = self._clock.monotonic()
        self._permitted_until = self._clock.monotonic() + self._timeouts.election_min

    def postpone_election(self, seconds: float) -> None:
        """Leave out of the election timeout the time for which this node has waited for its own disk."""
        if self.permission is CampaignPermission.NONE:
            self._core.set_election_deadline(self._core.get_election_deadline() + seconds)

    @property
    def _is_round_open(self) -> bool:
        return self._round_term == self._core.raftCurrentTerm and self._clock.monotonic() < self._round_ends_at

    def _request_pre_votes(self) -> None:
        if not self._is_round_open:
            self._round += 1
            self._round_term = self._core.raftCurrentTerm
            self._willing = set()
            self._round_ends_at = self._clock.monotonic() + 2 * self._timeouts.election_max
        question = {
            "type": "pv",
            "r": self._round,
            "t": self._core.raftCurrentTerm,
            "li": self._journal.last_index,
            "lt": self._journal.last_term,
        }
        for peer in self._peers:
            self._send_raw(peer, question)

    def on_pre_vote_request(self, peer: str, message: RaftMessage) -> None:
        """Handle a peer's pre-vote request: grant it, tell the peer that its term is outdated, or ignore the
        request.
        """
        if self._core.is_leader() or self.has_recent_leader():
            return
        if message["t"] < self._core.raftCurrentTerm:
            self._send_raw(peer, {"type": "stale_term", "t": self._core.raftCurrentTerm})
        elif (message["lt"], message["li"]) >= (self._journal.last_term, self._journal.last_index):
            self._send_raw(peer, {"type": "pv_ok", "r": message["r"]})
            own = (self._journal.last_term, self._journal.last_index, self._me)
            if not self._is_round_open or (message["lt"], message["li"], peer) > own:
                self._let_peer_campaign_first()

    def _let_peer_campaign_first(self) -> None:
        """Wait for another timeout, but only once in a term, since the peer may be unable to hear its voters."""
        if self._yielded_in_term != self._core.raftCurrentTerm and self.permission is CampaignPermission.NONE:
            now = self._clock.monotonic()
            self._yielded_in_term = self._core.raftCurrentTerm
            self._round_ends_at = now
            self._core.set_election_deadline(max(self._core.get_election_deadline(), now + self._timeouts.election_min))

    def on_pre_vote_granted(self, peer: str, message: RaftMessage) -> None:
        """Count a pre-vote that ``peer`` has granted, and start the election once a majority has granted the
        pre-vote.
        """
        if message["r"] != self._round or not self._is_round_open or self.has_recent_leader():
            return
        self._willing.add(peer)
        if 2 * (len(self._willing) + 1) > len(self._peers) + 1:
            if self.permission is CampaignPermission.NONE:
                self.permission = CampaignPermission.MAJORITY
            self._core.set_election_deadline(0.0)
