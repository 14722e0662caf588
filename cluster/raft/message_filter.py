"""Checks every Raft message on its way to the core and on its way out.

PySyncObj's handlers are correct about terms, votes and commits, but careless about the rest. The filter adds these
rules, each of which prevents a loss:

* **Append only what extends or conflicts** (`strip_known_entries`). The library cuts its log at every append that does
  not start at its end, conflict or not, and so forgets entries it has acknowledged. The filter first removes the
  entries that the log already has (Raft §5.3, steps 3 and 4 of AppendEntries). The acknowledgement names the last entry
  that the leader's message covers, not the end of the log.
* **Replies carry their term.** The library's replies do not, so a reply delayed across two elections would count in the
  wrong term.
* **Durable before it leaves.** Votes, requests for votes and acknowledgements wait for the journal's barrier;
  slow_disk.py holds them if that takes long.
* **Votes have a sender**: one vote counts per peer and term.
* **Pre-vote** (elections.py): a node that cannot hear the leader does not depose it. The message `stale_term` tells a
  deposed leader that its term is over; the library would not tell it.
* **Votes and acknowledgements need a known store.** They count only if they come from the store that is accepted for
  that member (store_identities.py), and only if that store has lost nothing that was seen of it. A node whose own store
  is not accepted yet takes entries, answers "not stored", and takes no part in elections.
* **Stamps**: a new entry stamped too far ahead of this node's wall clock is neither appended nor acknowledged, and its
  sender does not count as heard. So a leader with a fast clock cannot commit, and is replaced.
* **One leader per term**, or the node stops: the proof of everything else depends on it.

The filter has a message of its own, `stale_term {t}`. It adds `t` (term) to `next_node_idx`, `b` (number of the last
synced promise) to every message that makes one, and `seen` (the members' stores) to `append_entries`. A
`next_node_idx` with neither `success` nor `reset` says that its sender is still receiving a long append.
`wire.check_message` has already checked the form of a message; the filter judges whether its content is plausible now.
It stores nothing on disk and never calls the state machine.
"""

from collections.abc import Callable, Sequence
from typing import NoReturn

from cluster.raft.elections import CampaignPermission, PreVoteCoordinator
from cluster.raft.journal import ONLY_COPY_ADVICE, Journal
from cluster.raft.replica import Replica, Role, extract_entry_payload
from cluster.raft.skew import ClockSkewMonitor
from cluster.raft.slow_disk import DiskStallBuffer
from cluster.raft.store_identities import KnownStore, PeerStoreTracker, StoreReport
from cluster.raft.timeouts import AdaptiveTimeouts
from cluster.raft.wire import RaftMessage
from cluster.runtime import exits
from cluster.runtime.clock import Clock
from cluster.runtime.exits import ExitCode
from cluster.runtime.randomness import Entropy
from swoosh.errors import CorruptDataError

TERM_JUMP_MAX = 1 << 20
"""A peer's term may be at most this far ahead of this node's term.

Real elections cannot get further ahead, and a forged higher term would block the cluster for ever.
"""

ELECTION_MESSAGE_TYPES = frozenset({"request_vote", "response_vote", "pv", "pv_ok", "timeout_now"})
"""These message types belong to elections, so only members with accepted stores may exchange them."""


class InvalidPeerMessage(Exception):
    """Signals that a peer has sent a message that no correct member sends. The link to that peer must be closed."""


class MessageFilter:
    """Checks and amends the Raft messages that one node sends and receives, and drops those that are unsafe."""

    def __init__(
        self,
        core: Replica,
        journal: Journal,
        *,
        me: str,
        peers: Sequence[str],
        members: PeerStoreTracker,
        send_raw: Callable[[str, RaftMessage], bool],
        stamp_of: Callable[[bytes], int],
        latest_stamp: Callable[[int], int],
        skew: ClockSkewMonitor,
        stall: DiskStallBuffer,
        clock: Clock,
        entropy: Entropy,
        timeouts: AdaptiveTimeouts,
    ) -> None:
        """Create the filter.

        `send_raw(peer, message)` sends without this filter. `stamp_of(payload)` reads an entry's timestamp in
        microseconds. `latest_stamp(newest)` is the latest timestamp that may follow a committed entry with the
        timestamp `newest`.
        """
        self._core = core
        self._journal = journal
        self._me = me
        self._send_raw = send_raw
        self._members = members
        self._latest_stamp = latest_stamp
        self._stamp_of = stamp_of
        self._stall = stall
        self._clock = clock
        self._timeouts = timeouts
        self._announced_terms: dict[str, int] = {}
        self._report_seconds = timeouts.configured.election_min / 2
        self._responded_at = float("-inf")
        self.elections = PreVoteCoordinator(
            core,
            journal,
            me=me,
            peers=peers,
            send_raw=send_raw,
            skew=skew,
            clock=clock,
            entropy=entropy,
            timeouts=timeouts,
        )
        self.leader_commit = 0
        """The commit index that the leader reported last."""
        self._leader_of_term = (0, "")
        self._covered_index: int | None = None
        self._ahead: tuple[int, int, int] | None = None
        self._voters: tuple[int, set[str]] = (0, set())
        self._inbound: dict[str, Callable[[str, RaftMessage], RaftMessage | None]] = {
            "append_entries": self._filter_append_entries,
            "next_node_idx": self._filter_append_response,
            "request_vote": self._pass_vote_request_unchanged,
            "response_vote": self._filter_vote_response,
            "timeout_now": self._filter_takeover_request,
            "stale_term": self._convert_stale_term_notice,
            "pv": self.elections.on_pre_vote_request,
            "pv_ok": self.elections.on_pre_vote_granted,
        }

    # --- out ----------------------------------------------------------------------------------------------------------

    def filter_outbound(self, peer: str, message: RaftMessage) -> RaftMessage | None:
        """Return the core's message in the form in which it may be sent, or None if it must not be sent now."""
        match message["type"]:
            case "append_entries":
                self._leader_of_term = (message["term"], self._me)
                return message | {"seen": self.build_store_report()}
            case "timeout_now":
                return message
            case "request_vote" | "response_vote":
                return self._stall.send_when_durable(peer, message)
            case "next_node_idx":
                return self._stall.send_when_durable(peer, self._amend_append_response(message))
            case "apply_command":
                self._core.refuse_forwarded_command(message)
                return None
            case unknown:
                exits.exit_fatally(
                    ExitCode.BUG, "the core sent a message type that is not allowed", type=unknown, peer=peer
                )

    def _amend_append_response(self, message: RaftMessage) -> RaftMessage:
        self._responded_at = self._clock.monotonic()
        stamped = message | {"t": self._core.raftCurrentTerm}
        if message["success"] and self._covered_index is not None:
            stamped["next_node_idx"] = self._covered_index + 1
        if self._journal.is_rejoining:
            stamped |= {"success": False, "reset": True}  # asks for the rest, without counting this copy
        return stamped

    def report_unfinished_message(self, peer: str) -> None:
        """Tell ``peer`` that its append is still arriving, if it has had no response for a while.

        Only appends are long. A leader whose majority needs this node would otherwise step down.
        """
        now = self._clock.monotonic()
        if now - self._responded_at < self._report_seconds or self._stall.is_stalled:
            return
        self._responded_at = now
        report = {
            "type": "next_node_idx",
            "next_node_idx": self._core.raftCommitIndex + 1,
            "success": False,
            "reset": False,
            "t": self._core.raftCurrentTerm,
            "b": self._journal.last_promise_batch_number,
        }
        self._send_raw(peer, report)

    def announce_term(self, peer: str) -> None:
        """Tell ``peer`` the term of the newest leader that this node has heard, unless this link has carried it.

        This precedes each response to a clock probe. So a node whose probes a majority has answered knows of every
        leader that could commit before them, however long the timeouts are. The staleness of local reads rests on that.
        """
        if (term := self._leader_of_term[0]) > self._announced_terms.get(peer, 0):
            self._announced_terms[peer] = term
            self._send_raw(peer, {"type": "stale_term", "t": term})

    def forget(self, peer: str) -> None:
        """Forget what was sent on a link that has ended."""
        self._announced_terms.pop(peer, None)

    def build_store_report(self) -> StoreReport:
        """Return what this node knows about every member's store, including its own."""
        return self._members.build_store_report(
            self._me, KnownStore(self._journal.incarnation.hex(), self._journal.last_promise_batch_number)
        )

    # --- in -----------------------------------------------------------------------------------------------------------

    def filter_inbound(self, peer: str, message: RaftMessage) -> RaftMessage | None:
        """Return a peer's message in the form that the core may see, or None if the core does not need it.

        Raise InvalidPeerMessage if no correct member would send it.
        """
        handler = self._inbound.get(message["type"])
        if handler is None:
            raise InvalidPeerMessage(f"{message['type']} is not a message between members")
        term = message["term"] if "term" in message else message.get("t", 0)
        if term > self._core.raftCurrentTerm + TERM_JUMP_MAX:
            raise InvalidPeerMessage(f"term {term} is too far ahead of ours, {self._core.raftCurrentTerm}")
        self._record_store_reports(peer, message)
        if message["type"] in ELECTION_MESSAGE_TYPES and (
            self._journal.is_rejoining or not self._members.has_accepted_store(peer)
        ):
            return None
        return handler(peer, message)

    def on_message_part(self, peer: str, seconds: float, *, is_last: bool) -> None:
        """Count a part of a long message from the leader as a heartbeat. Its first part came ``seconds`` ago."""
        if is_last:
            self._timeouts.delays.transfers[peer].record(seconds)
        elif peer == self._core.leader_id() and self.elections.permission is not CampaignPermission.LEADER:
            self._timeouts.expect_delay(seconds)
            self.elections.on_leader_contact()
            self._core.reset_election_timer()

    def _record_store_reports(self, peer: str, message: RaftMessage) -> None:
        """Record what the message says about its sender's store and the other members' stores."""
        self.merge_peer_store_report(peer, message.get("seen", {}))
        linked = self._members.get_connected_store(peer)
        if linked is None or "b" not in message:
            return
        # Compare only with what came over this link, which keeps its order. Reports from others may have overtaken this
        # message. A store that has lost data since then shows it in its next hello.
        if message["b"] < linked.sequence:
            raise InvalidPeerMessage(f"its store has lost {linked.sequence - message['b']} synced promises")
        linked.sequence = message["b"]
        self._members.record_synced_batch(peer, linked.incarnation, message["b"])

    def merge_peer_store_report(self, peer: str, seen: StoreReport) -> None:
        """Record the report ``seen``, in which ``peer`` says what it knows about every member's store.

        Stop this node if the peer has seen newer data of this node's store than the store now holds.
        """
        self._journal.exit_if_rolled_back(*seen.get(self._me, ("", 0)))
        if self._members.merge_store_report(peer, seen):
            self._journal.force_sync()

    def _filter_append_entries(self, peer: str, message: RaftMessage) -> RaftMessage | None:
        if "prevLogIdx" not in message or "transmission" in message:
            raise InvalidPeerMessage("an append without an anchor, or in chunks")
        if message["term"] < self._core.raftCurrentTerm:
            self._send_raw(peer, {"type": "stale_term", "t": self._core.raftCurrentTerm})
            return None
        self._exit_if_two_leaders_in_term(peer, message["term"])
        if self._is_stamped_too_far_ahead(message):
            return None
        self.elections.on_leader_contact()
        self.leader_commit = message["commit_index"]
        message, self._covered_index = strip_already_stored_entries(self._journal, message)
        return message

    def _exit_if_two_leaders_in_term(self, peer: str, term: int) -> None:
        known_term, known_leader = self._leader_of_term
        if term == known_term and peer != known_leader:
            exits.exit_fatally(ExitCode.DIVERGED, "two leaders in one term", term=term, leaders=[known_leader, peer])
        self._leader_of_term = (term, peer)

    def _is_stamped_too_far_ahead(self, message: RaftMessage) -> bool:
        """Return whether an append ``message`` has a new entry whose timestamp is too far ahead of this node's clock.

        Committed entries are accepted whatever their timestamp. Uncommitted entries are accepted once this node's clock
        has caught up.
        """
        limit = self._latest_stamp(0)
        if self._ahead:
            term, index, stamp = self._ahead
            if message["term"] == term and message["commit_index"] < index and stamp > limit:
                return True
        self._ahead = None
        for command, index, term in message["entries"]:
            payload = extract_entry_payload(command)
            if (
                payload is None
                or self._journal.get_term_at_index(index) == term
                or (stamp := self._read_entry_timestamp(payload)) <= limit
            ):
                continue
            if index > message["commit_index"]:
                self._ahead = (message["term"], index, stamp)
                return True
            limit = self._latest_stamp(stamp)
        return False

    def _read_entry_timestamp(self, payload: bytes) -> int:
        try:
            return self._stamp_of(payload)
        except CorruptDataError as error:
            raise InvalidPeerMessage(str(error)) from None

    def _filter_append_response(self, peer: str, message: RaftMessage) -> RaftMessage | None:
        if message["t"] != self._core.raftCurrentTerm or not self._core.is_leader():
            return None
        if message["success"] and message["next_node_idx"] > self._journal.last_index + 1:
            raise InvalidPeerMessage(
                f"it acknowledges {message['next_node_idx'] - 1}; our log ends at {self._journal.last_index}"
            )
        flow = self._core.get_append_flow(peer)
        if message["success"]:
            flow.on_acknowledged(message["next_node_idx"])
        elif not message["reset"]:
            flow.on_still_receiving()
            if flow.in_flight and flow.in_flight.last_index > self._core.raftCommitIndex:
                self._timeouts.expect_delay(self._clock.monotonic() - flow.in_flight.sent_at)
        elif not flow.accept_rejection():
            message = message | {"reset": False}  # to the core, it is now only a sign of life
        if not self._members.has_accepted_store(peer):
            if message["success"] or message["reset"]:
                self._core.set_next_index(peer, message["next_node_idx"])
            return None
        return message

    def _pass_vote_request_unchanged(self, peer: str, message: RaftMessage) -> RaftMessage:
        """Pass a vote request on unchanged, because the library's rule for granting votes is correct."""
        return message

    def _filter_vote_response(self, peer: str, message: RaftMessage) -> RaftMessage | None:
        term = self._core.raftCurrentTerm
        if message["term"] != term or self._core.get_role() is not Role.CANDIDATE:
            return None
        voted_in, voters = self._voters if self._voters[0] == term else (term, set())
        if peer in voters:
            return None
        self._voters = (voted_in, voters | {peer})
        return message

    def _filter_takeover_request(self, peer: str, message: RaftMessage) -> RaftMessage | None:
        if message["term"] != self._core.raftCurrentTerm or peer != self._core.leader_id():
            return None
        self.elections.permit_takeover_campaign()
        return message

    def _convert_stale_term_notice(self, peer: str, message: RaftMessage) -> RaftMessage | None:
        if message["t"] <= self._core.raftCurrentTerm:
            return None
        # A request for a vote that can never be granted: the core only adopts the term and steps down.
        return {"type": "request_vote", "term": message["t"], "last_log_index": 0, "last_log_term": -1}


def strip_already_stored_entries(journal: Journal, append: RaftMessage) -> tuple[RaftMessage, int | None]:
    """Remove the entries that this node's log already holds from the message ``append``.

    Return the message and the last log index that it covers.

    The remaining entries either extend the log or start with a real conflict. PySyncObj deletes everything after the
    message's anchor (`prevLogIdx`), and thus deletes only entries that the leader's log is known not to have. The
    commit index is limited to the covered index, because later entries were never compared with the leader's.

    If the anchor does not match this log, return the message unchanged, with None. PySyncObj then asks the leader for
    earlier entries.

    Stop the node if an entry with an equal index and term holds other bytes, which Raft §5.3 rules out.
    """
    anchor = append["prevLogIdx"]
    if journal.get_term_at_index(anchor) != append["prevLogTerm"]:
        return append, None
    entries = [tuple(entry) for entry in append["entries"]]
    known = 0
    for command, index, term in entries:
        if journal.get_term_at_index(index) != term:
            break
        if journal.get_entry(index)[0] != command:
            _exit_on_conflicting_entry(index, term)
        known += 1
    covered = anchor + len(entries)
    # Nothing new: anchor at the end of our log, or the library would cut entries that do not conflict.
    anchor = anchor + known if known < len(entries) else journal.last_index
    return append | {
        "entries": entries[known:],
        "prevLogIdx": anchor,
        "prevLogTerm": journal.get_term_at_index(anchor),
        "commit_index": min(append["commit_index"], covered),
    }, covered


def _exit_on_conflicting_entry(index: int, term: int) -> NoReturn:
    reason = "the leader's entry differs from ours of the same index and term"
    exits.exit_fatally(ExitCode.DIVERGED, reason, at=(index, term), next=ONLY_COPY_ADVICE)
