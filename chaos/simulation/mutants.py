"""Plants bugs on purpose, to show that the simulation would find them.

If a simulator finds nothing, either there are no bugs or it cannot see them. Each mutant here breaks one rule, as a
careless change might, and `python -m chaos.simulation mutants` runs seeds until a check fails. Some bugs need a real
socket or file, or a schedule that random runs practically never reach. Such a mutant names a directed test, which is an
ordinary test that fails with the bug. A bug stays planted until its process ends, so that process does nothing else.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from itertools import count
from typing import Any
from weakref import WeakKeyDictionary

import msgspec

from chaos.simulation.patching import substitute, wrap_attribute
from chaos.simulation.process import CURRENT
from cluster.http import connections, listener
from cluster.integrity import restore, stored
from cluster.integrity.scrubber import StoreScrubber
from cluster.network import opening
from cluster.node.forwarder import ForwardedCall
from cluster.node.reader import ReadBarrier
from cluster.proposals import chart_support
from cluster.proposals.queue import ProposalQueue
from cluster.providers import environment, kaching, sinks
from cluster.providers.watchlist import ProjectWatchlist
from cluster.raft import message_filter
from cluster.raft.driver import CommitResult, Raft, Role
from cluster.raft.journal import Journal
from cluster.raft.message_filter import MessageFilter
from cluster.raft.replica import Replica
from cluster.raft.retention import LogRetention
from cluster.raft.skew import ClockSkewMonitor
from cluster.runtime.file_watch import FileWatch
from cluster.storage import layout
from cluster.storage.kv import ColumnFamily, KeyValue, KeyValueBatch, MemoryKeyValue
from cluster.storage.log_damage import LogGap
from swoosh import machine, parts, reducer
from swoosh.hashing import digest
from swoosh.machine import Machine, StateOverlay
from swoosh.outcome import Code, build_not_admitted_response


@dataclass(frozen=True, slots=True)
class Mutant:
    """Describes a bug that can be planted.

    Attributes:
        description: what goes wrong with the bug.
        plant: patches the code in this process.
        directed_test: the test that finds the bug, if random runs do not.
        kind: if this is set, only a violation of this kind counts as finding the bug.
        seed: a seed that is known to find the bug. It is tried first.
        raises: the exception with which the directed test must fail.
    """

    description: str
    plant: Callable[[], None]
    directed_test: str = ""
    kind: str | None = None
    seed: int | None = None
    raises: type[Exception] = AssertionError


# --- durability -------------------------------------------------------------------------------------------------------


class _NeverSyncingStore:
    """Wraps a store so that its synced writes return without a sync."""

    def __init__(self, kv: KeyValue) -> None:
        self._kv = kv

    def write(self, batch: KeyValueBatch, *, sync: bool) -> None:
        self._kv.write(batch, sync=False)


def _skip_the_barrier() -> None:
    def make_patch(original: Any) -> Any:
        def begin_write(self: Any) -> None:
            kv = self._kv
            self._kv = _NeverSyncingStore(self._kv)
            try:
                original(self)
            finally:
                self._kv = kv

        return begin_write

    wrap_attribute(Journal, "_begin_write", make_patch)


def _acknowledge_before_commit() -> None:
    def make_patch(original: Any) -> Any:
        def next_entry(self: Any, term: int, stamp_us: int) -> Any:
            entry = original(self, term, stamp_us)
            if entry is not None:
                entry[1](CommitResult.COMMITTED, self._machine.pending._speculations[-1].applied)
            return entry

        return next_entry

    wrap_attribute(ProposalQueue, "build_next_entry", make_patch)


def _forget_the_vote() -> None:
    substitute(Journal, "getVotedForNodeId", lambda self: None)


def _count_every_sync() -> None:
    def sync(self: Any) -> None:
        self._dirty = self._promises = True
        self.sync_changes_blocking()

    substitute(Journal, "force_sync", sync)


# --- the log ----------------------------------------------------------------------------------------------------------


def _truncate_on_a_match() -> None:
    def cut(journal: Journal, append: dict[str, Any]) -> Any:
        if journal.get_term_at_index(append["prevLogIdx"]) != append["prevLogTerm"]:
            return append, None
        return append, append["prevLogIdx"] + len(append["entries"])

    substitute(message_filter, "strip_already_stored_entries", cut)


def _count_a_stale_acknowledgement() -> None:
    def make_patch(original: Any) -> Any:
        def next_node_idx(self: Any, peer: str, message: dict[str, Any]) -> Any:
            return original(self, peer, message | {"t": self._core.raftCurrentTerm})

        return next_node_idx

    wrap_attribute(MessageFilter, "_filter_append_response", make_patch)


def _commit_over_an_unverified_tail() -> None:
    def make_patch(original: Any) -> Any:
        def stripped(journal: Journal, append: dict[str, Any]) -> Any:
            message, vouched = original(journal, append)
            return message | {"commit_index": append["commit_index"]}, vouched

        return stripped

    wrap_attribute(message_filter, "strip_already_stored_entries", make_patch)


def _believe_an_earlier_connection() -> None:
    substitute(Replica, "reset_peer_progress", lambda self, peer: None)


# --- leadership and reads ---------------------------------------------------------------------------------------------


def _lead_before_applying() -> None:
    def may_append(self: Any) -> bool:
        return self.role is Role.LEADER and self.last_index - self.commit_index < 8

    substitute(Raft, "_may_append_entry", may_append)


def _serve_a_local_read_as_linearizable() -> None:
    async def read(self: Any, consistency: str, deadline: float, *, min_index: int = 0) -> None:
        return None

    substitute(ReadBarrier, "read", read)


def _refuse_without_a_round() -> None:
    async def confirm(self: Any, unconfirmed: Any, place: Any) -> None:
        for queued, outcomes in unconfirmed:
            queued.send_outcomes(outcomes)

    substitute(ProposalQueue, "_confirm_leadership_and_answer", confirm)


def _call_a_lost_hop_refused() -> None:
    def lose(self: Any, reason: str) -> None:
        self.set_answers([build_not_admitted_response(Code.NO_LEADER, reason)] * self.size)

    substitute(ForwardedCall, "answer_with_failure", lose)


# --- determinism ------------------------------------------------------------------------------------------------------


def _forget_keys() -> None:
    substitute(StateOverlay, "ledger", lambda self, project_id, idem_key: None)


def _float_in_a_hash() -> None:
    """Hash a floating-point sum whose value depends on the entries applied since the process started."""
    sums: WeakKeyDictionary[Machine, float] = WeakKeyDictionary()

    def make_patch(original: Any) -> Any:
        def apply(self: Any, index: int, term: int, data: bytes | None) -> Any:
            sums[self] = sums.get(self, 0.1) * 1.1 + index / 3
            return original(self, index, term, data)

        return apply

    wrap_attribute(Machine, "apply", make_patch)
    substitute(Machine, "cluster_hash", property(lambda self: digest("cluster", {"sum": repr(sums.get(self, 0.1))})))


def _order_of_a_dictionary() -> None:
    substitute(
        Machine, "cluster_hash", property(lambda self: digest("cluster", {"projects": list(self.cache._cached)}))
    )


def _wall_clock_in_the_reducer() -> None:
    def make_patch(original: Any) -> Any:
        def reduce(chart: Any, view: Any, place: Any, *rest: Any, **how: Any) -> Any:
            process = CURRENT.get()
            now = place.stamp_us if process is None else process.clock.wall_us()
            return original(chart, view, msgspec.structs.replace(place, stamp_us=now), *rest, **how)

        return reduce

    wrap_attribute(machine, "reduce", make_patch)


def _two_epochs_at_once() -> None:
    def make_patch(original: Any) -> Any:
        def regions_after(transition: Any, *rest: Any) -> Any:
            changed = original(transition, *rest)
            served = next(name for name in changed["epoch"] if name.lower() == transition.region)
            return changed | {"epoch": changed["epoch"] | {served: changed["epoch"][served] + 1}}

        return regions_after

    wrap_attribute(reducer, "_compute_changed_regions", make_patch)


def _accept_on_a_changed_part() -> None:
    substitute(
        parts,
        "find_affected_part_if_hash_matches",
        lambda chart, transition, project, inputs, head: parts.find_affected_part(chart, transition, project, inputs),
    )


# --- clocks and disks -------------------------------------------------------------------------------------------------


def _believe_any_clock() -> None:
    substitute(ClockSkewMonitor, "is_own_clock_off", lambda self: False)
    substitute(ClockSkewMonitor, "would_majority_accept_stamp", lambda self, stamp_us, ahead_us, counts: True)
    substitute(MessageFilter, "_is_stamped_too_far_ahead", lambda self, message: False)


def _scrub_without_looking() -> None:
    substitute(StoreScrubber, "verify_whole_store", lambda self: iter(()))


def _call_damage_a_torn_write() -> None:
    substitute(LogGap, "is_damage", property(lambda self: False))


def _poll_for_a_quiet_disk() -> None:
    def poll(self: Any, job: Callable[[], None]) -> None:
        if self.disk_stall_seconds is None:
            job()
        else:
            self._clock.call_later(0.1, lambda: poll(self, job))

    substitute(Raft, "run_between_syncs", poll)


def _end_a_lease_at_the_install() -> None:
    def list_needed(self: Any) -> list[int]:
        self._leases = {peer: each for peer, each in self._leases.items() if self._core.match_index(peer) < each.index}
        return [lease.index for lease in self._leases.values()]

    substitute(LogRetention, "_list_indexes_that_peers_need", list_needed)


def _judge_by_the_newest_chart() -> None:
    substitute(Machine, "chart_of", lambda self, registry: self.build)


def _activate_without_asking() -> None:
    substitute(chart_support, "find_chart_activation_objection", lambda item, machine, builds: None)


def _keep_leadership_during_a_sync() -> None:
    def make_patch(original: Any) -> Any:
        async def transfer(self: Any, to: str | None, *reason: Any) -> bool | None:
            return False if self._stall.is_stalled else await original(self, to, *reason)

        return transfer

    wrap_attribute(Raft, "transfer_leadership", make_patch)


# --- restores ---------------------------------------------------------------------------------------------------------


def _restore_without_the_log() -> None:
    def make_patch(original: Any) -> Any:
        def apply_the_rest(held: Any, chart: Any) -> Any:
            copy = MemoryKeyValue()
            batch = KeyValueBatch()
            for family in ColumnFamily:
                for key, value in held.iterate(family):
                    batch.put(family, key, value)
            copy.write(batch, sync=True)
            return original(copy, chart)

        return apply_the_rest

    wrap_attribute(restore, "apply_remaining_entries", make_patch)


def _restore_without_keys() -> None:
    def make_patch(original: Any) -> Any:
        def forget_the_node(held: Any) -> None:
            original(held)
            batch = KeyValueBatch()
            batch.delete_range(ColumnFamily.LEDGER, b"", restore._KEY_UPPER_BOUND)
            held.write(batch, sync=True)

        return forget_the_node

    wrap_attribute(restore, "_remove_node_local_data", make_patch)


def _restore_the_votes() -> None:
    def forget_the_node(database: Any) -> None:
        batch = KeyValueBatch()
        batch.delete(ColumnFamily.META, layout.APPLIED_POSITION_KEY)
        database.write(batch, sync=True)

    substitute(restore, "_remove_node_local_data", forget_the_node)


# --- outside ----------------------------------------------------------------------------------------------------------


def _another_name_for_each_call() -> None:
    def make_patch(original: Any) -> Any:
        calls = count()
        return lambda *of: digest("effect", [original(*of), next(calls)])

    wrap_attribute(environment, "compute_effect_id", make_patch)


def _call_an_unanswered_record_delivered() -> None:
    def make_patch(original: Any) -> Any:
        async def send(self: Any, record: Any, taken: Any) -> None:
            await original(self, record, taken)
            if taken.problem is not None:
                taken.problem = None
                taken.delivered.append(record)

        return send

    wrap_attribute(sinks.HttpSink, "_send_record", make_patch)


def _sleep_through_a_void_license() -> None:
    substitute(kaching, "POLL_SECONDS", 60.0)


# --- sockets and files ------------------------------------------------------------------------------------------------


def _close_a_port_at_once() -> None:
    async def close_port(server: asyncio.Server) -> None:
        server.close()

    for module in (connections, listener):
        substitute(module, "close_listening_port", close_port)


def _let_few_connections_wait() -> None:
    substitute(opening, "LISTEN_BACKLOG", 100)


def _overlook_changes_at_the_start() -> None:
    def make_patch(init: Callable[..., None]) -> Callable[..., None]:
        def trusting(self: Any, *arguments: Any, **named: Any) -> None:
            init(self, *arguments, **named)
            self._seen = self._stat_files()

        return trusting

    wrap_attribute(FileWatch, "__init__", make_patch)


def _expect_no_deep_nesting() -> None:
    substitute(stored, "DECODE_OR_DEPTH_ERRORS", (msgspec.DecodeError,))


def _let_no_council_rest() -> None:
    substitute(ProjectWatchlist, "mark_idle", lambda _self, _project: None)


MUTANTS: dict[str, Mutant] = {
    "skip-the-barrier": Mutant("a synced batch is not synced", _skip_the_barrier),
    "acknowledge-before-commit": Mutant("accepted is said when the entry is appended", _acknowledge_before_commit),
    "forget-the-vote": Mutant(
        "a restarted node votes again in its term",
        _forget_the_vote,
        "tests/raft/test_journal.py::test_a_vote_is_durable_after_one_sync_with_its_term",
    ),
    "count-every-sync": Mutant(
        "a node that lost its last batch counts up to its number",
        _count_every_sync,
        "tests/raft/test_journal.py::test_each_start_counts_a_boot_and_each_barrier_with_a_promise_a_batch",
    ),
    "truncate-on-a-match": Mutant(
        "an append cuts entries it does not contradict",
        _truncate_on_a_match,
        "tests/raft/test_append.py::test_a_repeated_short_append_does_not_cut_the_log",
    ),
    "count-a-stale-ack": Mutant(
        "an acknowledgement of an earlier term counts in this one",
        _count_a_stale_acknowledgement,
        "tests/raft/test_hazards.py::test_an_acknowledgement_from_an_earlier_term_does_not_count",
    ),
    "commit-an-unverified-tail": Mutant(
        "the commit index passes what the leader vouched for",
        _commit_over_an_unverified_tail,
        "tests/raft/test_append.py",
    ),
    "believe-an-earlier-connection": Mutant(
        "what a peer acknowledged before its link broke still counts",
        _believe_an_earlier_connection,
        "tests/raft/test_message_filter.py::test_a_follower_restored_from_an_older_disk_does_not_count",
    ),
    "lead-before-applying": Mutant(
        "a new leader judges on the state before its term",
        _lead_before_applying,
        "tests/raft/test_driver.py::test_a_new_leader_applies_all_committed_entries_before_it_judges_proposals",
    ),
    "local-read-as-linearizable": Mutant("a read is answered from what is here", _serve_a_local_read_as_linearizable),
    "refuse-without-a-round": Mutant(
        "a refusal leaves without confirming leadership",
        _refuse_without_a_round,
        "tests/proposals/test_queue.py::test_a_refusal_alone_is_sent_only_after_a_read_round",
    ),
    "call-a-lost-hop-refused": Mutant(
        "a forward without an answer is called not admitted",
        _call_a_lost_hop_refused,
        "tests/node/test_forwarder.py::test_a_message_without_an_answer_is_unknown",
    ),
    "forget-keys": Mutant("an idempotency key is applied again", _forget_keys),
    "float-in-a-hash": Mutant("a hash depends on the order of a floating-point sum", _float_in_a_hash),
    "order-of-a-dictionary": Mutant("a hash depends on the order in which rows were loaded", _order_of_a_dictionary),
    "wall-clock-in-the-reducer": Mutant("a record carries the node's own time", _wall_clock_in_the_reducer),
    "two-epochs-at-once": Mutant("a transition advances its epoch by two", _two_epochs_at_once),
    "accept-on-a-changed-part": Mutant("a step rests on a part that has changed", _accept_on_a_changed_part),
    "judge-by-the-newest-chart": Mutant("a chart counts before it is activated", _judge_by_the_newest_chart, seed=4),
    "activate-without-asking": Mutant(
        "a chart is activated although a member lacks it",
        _activate_without_asking,
        "tests/proposals/test_chart_support.py::test_a_chart_is_not_activated_while_a_member_is_unreachable",
    ),
    "believe-any-clock": Mutant(
        "a leader stamps, and followers take, whatever its clock says", _believe_any_clock, seed=13
    ),
    "keep-leadership-during-a-sync": Mutant("a busy leader does not hand over", _keep_leadership_during_a_sync),
    "call-damage-a-torn-write": Mutant(
        "a node starts without the synced batches after a bad record",
        _call_damage_a_torn_write,
        kind="damage overlooked",
        seed=16,
    ),
    "poll-for-a-quiet-disk": Mutant(
        "a busy leader takes no snapshot", _poll_for_a_quiet_disk, kind="liveness", seed=38
    ),
    "end-a-lease-at-the-install": Mutant(
        "the log is cut before a follower has caught up", _end_a_lease_at_the_install, kind="repeated download", seed=35
    ),
    "scrub-without-looking": Mutant("the scrubber reads nothing", _scrub_without_looking, seed=7),
    "restore-without-the-log": Mutant(
        "a restore leaves out what the state did not have yet",
        _restore_without_the_log,
        "tests/integrity/test_restore.py",
    ),
    "restore-without-keys": Mutant("a restored cluster has no idempotency keys", _restore_without_keys, seed=3),
    "restore-the-votes": Mutant(
        "a restored node has the votes and the log of an earlier one", _restore_the_votes, seed=3
    ),
    "another-name-for-each-call": Mutant("an effect is asked for again under a new name", _another_name_for_each_call),
    "call-an-unanswered-record-delivered": Mutant(
        "a record whose sink was silent is noted as delivered", _call_an_unanswered_record_delivered, seed=3
    ),
    "sleep-through-a-void-license": Mutant(
        "a leader looks at its license only once a minute", _sleep_through_a_void_license, seed=5
    ),
    "close-a-port-at-once": Mutant(
        "a connection that arrives as its port closes stays open",
        _close_a_port_at_once,
        "tests/network/test_ports.py::test_a_connection_ends_with_its_port",
        raises=TimeoutError,
    ),
    "let-few-connections-wait": Mutant(
        "a busy node ignores new connections",
        _let_few_connections_wait,
        "tests/network/test_ports.py::test_hundreds_connect_while_the_process_is_busy",
        raises=TimeoutError,
    ),
    "overlook-changes-at-the-start": Mutant(
        "a node never takes up a certificate that was renewed while it started",
        _overlook_changes_at_the_start,
        "tests/security/test_renewal.py::test_a_renewal_while_a_node_starts_is_taken_up",
    ),
    "expect-no-deep-nesting": Mutant(
        "a stored object that is nested too deeply ends in a traceback",
        _expect_no_deep_nesting,
        "tests/chaos/test_parsers.py::test_foreign_bytes_and_deep_nesting_are_refused_in_words",
    ),
    "let-no-council-rest": Mutant(
        "each council that lacks agents costs processor time for ever",
        _let_no_council_rest,
        "tests/node/test_forming.py::test_councils_that_never_form_take_turns_and_delay_no_other",
    ),
}
