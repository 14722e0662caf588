"""Checks the cluster's invariants at every moment of a run, and its final state at the end.

The checks see more than a node does: every disk, every message that is sent, and every response to a client. The first
violation ends the run. Its kind names the guarantee that was broken; shrinking a plan keeps the kind.
"""

from collections.abc import Callable, Mapping
from typing import Any

import msgspec

from chaos.simulation import board, restores
from chaos.simulation.context import Context
from chaos.simulation.http import parse_response
from chaos.simulation.network import Message
from chaos.simulation.node import NodeHost, NodeObserver, NodeProcess
from chaos.simulation.outside_systems import OutsideSystems
from chaos.simulation.process import Process, Stop
from chaos.simulation.retention.checks import RetentionChecks, decode_log_rows
from chaos.simulation.virtual_time import EPOCH_US
from cluster.chaos.checker.agreement import NodeDump, check_consistency
from cluster.chaos.checker.history import HistoryEvent
from cluster.integrity import stored, verify
from cluster.raft.driver import Role
from cluster.raft.journal import META_KEY, decode_journal_meta
from cluster.runtime.exits import ExitCode
from cluster.storage import layout
from cluster.storage.kv import ColumnFamily, KeyValue, MemoryTables
from cluster.storage.store import Store
from swoosh.machine import Applied, Machine
from swoosh.state import ProjectRegions

HTTP_OK = 200
HTTP_INTERNAL_ERROR = 500
MESSAGE_TYPES_WITH_TERM = frozenset({"request_vote", "response_vote", "append_entries"})
"""A message of one of these types carries the current term of its sender."""
AHEAD_MAX_US = 2_500_000
"""An entry's timestamp may be this far ahead of the true time.

That is what a follower accepts (`raft.ahead_max_ms`), plus the difference that correct clocks may have.
"""
DAMAGED_DISK_EXIT_CODES = frozenset({ExitCode.DAMAGED, ExitCode.ROLLED_BACK, ExitCode.DIVERGED, ExitCode.MISCONFIGURED})
"""A node with a damaged disk may exit with one of these codes.

It uses MISCONFIGURED when it learns that another store has replaced its own.
"""
CRASH = "exception"
"""This is the kind of violation for an exception that nothing has handled."""


class Violation(Exception):
    """Reports a broken guarantee. `kind` names the guarantee; the text says when it was broken, and by which node."""

    def __init__(self, kind: str, text: str) -> None:
        super().__init__(f"{kind}: {text}")
        self.kind = kind


class Checks(NodeObserver):
    """Observes all nodes of one run, and keeps the first violation that it finds."""

    def __init__(self, context: Context, hosts: Mapping[str, NodeHost], systems: OutsideSystems) -> None:
        self._context = context
        self._hosts = hosts
        self._systems = systems
        self.retention = RetentionChecks(context, systems, self.report_violation)
        self._applied: dict[int, tuple[str, Applied]] = {}
        self._leaders: dict[int, str] = {}
        self._votes: dict[tuple[str, int], str] = {}
        self._terms: dict[str, int] = {}
        self._entries: dict[int, bytes] = {}
        """Holds the log entry at each applied index, as the bytes that are on disk."""
        self.on_entry: list[Callable[[NodeProcess, Applied], None]] = [self.retention.on_entry]
        """These functions are called once for each log entry, with the first node that has applied the entry."""
        self.violation: Violation | None = None
        self.acknowledged = 0
        self.transitions = 0
        self.leaderships = 0
        self.installs = 0

    def report_violation(self, kind: str, text: str) -> None:
        """Record a violation, unless there already is one. The run ends soon afterwards."""
        if self.violation is None:
            self.violation = Violation(kind, f"at {self._context.loop.time():.3f} s: {text}")

    def forget_term(self, name: str) -> None:
        """Forget a node's newest term, because its store was replaced by one that may have an older term."""
        self._terms.pop(name, None)

    # --- while it runs ------------------------------------------------------------------------------------------------

    def on_start(self, process: NodeProcess) -> None:
        node = process.node
        node.on_applied.append(lambda applied: self._on_applied(process, applied))
        node_on_role = node.on_role_changed

        def on_role(role: Role, term: int, leader: str | None) -> None:
            self._on_role(process, role, term)
            node_on_role(role, term, leader)

        node.on_role_changed = on_role  # type: ignore[method-assign]

    def on_stop(self, process: Process, stop: Stop) -> None:
        """Check that a node exits by itself only if its disk has had a fault."""
        host = self._hosts[process.name]
        self._context.log.add_event(process.name, f"FATAL {stop.code.name} {stop.reason} {stop.facts!s:.300}")
        is_expected = (host.damaged and stop.code in DAMAGED_DISK_EXIT_CODES) or (
            host.has_had_disk_fault and stop.code is ExitCode.DISK
        )
        if not is_expected:
            kind = CRASH if "trace" in stop.facts else f"stopped {stop.code.name}"
            self.report_violation(kind, f"{process.name}: {stop.reason} {stop.facts!s:.2000}")

    def on_restart(self, process: Process, reason: str, facts: dict[str, object]) -> None:
        self._context.log.add_event(process.name, f"RESTART {reason} {facts!s:.300}")
        self.installs += 1

    def _on_applied(self, process: NodeProcess, applied: Applied) -> None:
        index = applied.position.index
        name, known = self._applied.setdefault(index, (process.name, applied))
        if known != applied and _sort_rows(known) != _sort_rows(applied):
            self.report_violation(
                "divergence",
                f"{name} and {process.name} differ at index {index}: {_describe_difference(known, applied)}",
            )
        if name == process.name and known is applied:
            self._check_newly_applied(applied)
            members = process.node.machine.registry.cluster.members
            if index in (members.seals or ()):
                self._context.configurations[index] = tuple(sorted(members.nodes))
            for listener in self.on_entry:
                listener(process, applied)
        if index > max(1, process.raft.commit_index):
            self.report_violation(
                "applied before commit", f"{process.name} applied {index}, commit is {process.raft.commit_index}"
            )
        if index > 1:  # the first is in every log by definition, and on disk with the second
            self._check_entry_is_durable(
                process, index, process.host.kv.durable_tables.get(ColumnFamily.LOG, index.to_bytes(8))
            )

    def _check_entry_is_durable(self, process: NodeProcess, index: int, entry: bytes | None) -> None:
        if entry is None:
            self.report_violation(
                "applied before durable", f"{process.name} applied {index}, which its disk does not hold"
            )
        elif self._entries.setdefault(index, entry) != entry:
            self.report_violation("divergence", f"{process.name} applied another entry at {index} than those before it")

    def _check_newly_applied(self, applied: Applied) -> None:
        """Check an index that no node had applied before."""
        self.transitions += len(applied.records)
        now_us = EPOCH_US + self._context.loop.time() * 1_000_000 + self._context.clock.wall_offset_us
        for record, data in applied.records:
            self._context.log.add_to_trace(data)
            if record.timestamp - now_us > AHEAD_MAX_US:
                ahead = (record.timestamp - now_us) / 1_000_000
                self.report_violation(
                    "ahead of time", f"{record.idem_key} is stamped {ahead:.3f} s ahead of the true time"
                )

    def _on_role(self, process: NodeProcess, role: Role, term: int) -> None:
        if role is not Role.LEADER:
            return
        leader = self._leaders.setdefault(term, process.name)
        self.leaderships += leader == process.name
        if leader != process.name:
            self.report_violation("two leaders", f"{leader} and {process.name} both lead in term {term}")

    def on_send(self, process: Process, message: Message) -> None:
        """Check that a vote or an acknowledgement is on disk before it is sent, and that terms only grow."""
        disk = self._hosts[process.name].kv.durable_tables
        if message["type"] in MESSAGE_TYPES_WITH_TERM:
            previous_term = self._terms.get(process.name, 0)
            self._terms[process.name] = message["term"]
            if message["term"] < previous_term:
                self.report_violation("term ran back", f"{process.name} had spoken in term {previous_term}: {message}")
        if message["type"] == "next_node_idx" and message["success"]:
            last = _read_last_log_index(disk)
            if message["next_node_idx"] - 1 > max(last, 1):
                self.report_violation(
                    "acknowledged before durable", f"{process.name} acknowledged past {last}: {message}"
                )
        elif message["type"] in ("request_vote", "response_vote"):
            meta = decode_journal_meta(disk.get(ColumnFamily.META, META_KEY))
            if meta.term != message["term"] or meta.vote is None:
                self.report_violation(
                    "voted before durable", f"{process.name} sent {message}, its disk says {meta.term} {meta.vote}"
                )
            elif self._votes.setdefault((process.name, meta.term), meta.vote) != meta.vote:
                before = self._votes[process.name, meta.term]
                self.report_violation(
                    "voted twice", f"{process.name} voted for {before} and {meta.vote} in term {meta.term}"
                )

    def on_response(self, process: NodeProcess, data: bytes) -> None:
        """Check that an acknowledged entry is on a majority of the disks, or was until one of them was damaged."""
        reply = parse_response(data)
        if reply.status == HTTP_INTERNAL_ERROR:
            self.report_violation(CRASH, f"{process.name} answered {reply.body[:500]!r}")
        if reply.status != HTTP_OK or b'"state_post_hash"' not in reply.body:
            return
        document = msgspec.json.decode(reply.body)
        for outcome in document.get("outcomes", [document]):
            is_dry_run = "changes" in outcome
            if outcome.get("state_post_hash") and outcome.get("index") and not is_dry_run:
                self._check_acknowledgement(process, outcome)

    def _check_acknowledgement(self, process: NodeProcess, outcome: dict[str, Any]) -> None:
        index = outcome["index"]
        key = outcome.get("idem_key")
        entry = self._entries.get(index)
        if entry is None:
            self.report_violation(
                "acknowledged before commit", f"{process.name} acknowledged {key} at {index}, which no node has applied"
            )
            return
        if outcome.get("duplicate"):
            self.retention.on_repeated(outcome["project"])
            return  # it was durable when it was first acknowledged; a node may have lost its disk since
        self.acknowledged += 1
        members = self._context.get_members_at(index)
        holders = [
            host.name
            for host in (self._hosts[name] for name in members)
            if any(has_entry_on_disk(disk, index, entry) for disk in (host.kv.durable_tables, *host.lost_disks))
        ]
        if 2 * len(holders) <= len(members):
            self.report_violation(
                "acknowledged before durable",
                f"{process.name} acknowledged {key} at {index}, which only {holders} hold",
            )

    def check_restore(self, host: NodeHost, *, backup: bool) -> None:
        """Check that a cluster restored now from this node's backup or disk would be complete."""
        applied = {index: found for index, (_, found) in self._applied.items()}
        source = "a backup" if backup else "the disk"
        for fault in restores.find_restore_errors(self._context, host, applied, self._entries, backup=backup):
            self.report_violation("restore", f"from {source} of {host.name}: {fault}")

    # --- when it is over ----------------------------------------------------------------------------------------------

    def check_final_state(self, history: list[HistoryEvent]) -> None:
        """Check, after all faults have ended, that all nodes are equal and that every response to a client was true."""
        context = self._context
        hosts = {name: self._hosts[name] for name in context.members}
        nodes = {name: host.process.node for name, host in hosts.items() if host.process is not None}
        hashes = {name: node.machine.cluster_hash for name, node in nodes.items()}
        if len(set(hashes.values())) != 1:
            self.report_violation("divergence", f"cluster hashes at the end: {hashes}")
        context.log.add_to_trace(repr(hashes).encode())
        first, *others = context.members
        for family in layout.REPLICATED_FAMILIES:
            rows = list(hosts[first].kv.iterate(family))
            for other in others:
                if list(hosts[other].kv.iterate(family)) != rows:
                    self.report_violation("divergence", f"{first} and {other} hold different rows of {family.value}")
        applied = {index: found for index, (_, found) in self._applied.items()}
        self.retention.check_final_state(list(hosts.values()), applied, self._entries)
        self._check_history(history, {name: self._collect_records(node.store) for name, node in nodes.items()})
        for fault in self._systems.find_effect_errors(nodes[first].machine):
            self.report_violation("effects", fault)
        self._check_boards(nodes[first].machine)
        for host in hosts.values():
            self._verify_store(host)
        if context.plan.caches_one_project:
            self._replay_with_unlimited_cache(hosts[first], applied, hashes[first])

    def _replay_with_unlimited_cache(self, host: NodeHost, applied: Mapping[int, Applied], cluster_hash: str) -> None:
        """Check that a replay which never evicts a cached project gets the same outcomes, records and hashes."""
        replay = stored.open_store_for_check(host.kv, self._context.chart).create_replay(None)
        for index, term, data in decode_log_rows(self._entries):
            again = replay.apply(index, term, data)._replace(rows=())
            first = applied[index]._replace(rows=())
            if again != first:
                self.report_violation(
                    "cache", f"entry {index} differs with an unlimited cache: {_describe_difference(first, again)}"
                )
        if replay.machine.cluster_hash != cluster_hash:
            self.report_violation(
                "cache", f"an unlimited cache gives {replay.machine.cluster_hash}, not {cluster_hash}"
            )

    def _collect_records(self, store: Store) -> dict[str, bytes]:
        """Return all records of each project: those that retention has removed, and those that are in this store."""
        return {
            project: b"\n".join([*self.retention.removed_records(project), *store.wal(project, 0, 1 << 30)])
            for project, _ in store.projects()
        }

    def _check_history(self, history: list[HistoryEvent], chains: Mapping[str, NodeDump]) -> None:
        plan = self._context.plan
        keys = self.retention.keys
        found = check_consistency(
            keys.rename_keys(history),
            chains,
            converged=True,
            skew_ms_max=plan.max_skew_ms,
            doubled=plan.http.doubled > 0,
            keys=keys.names,
        )
        for violation in found.violations:
            self.report_violation(violation.kind, str(violation))

    def _check_boards(self, machine: Machine) -> None:
        """Check that each board agrees with its project's records."""
        for project in filter(None, map(machine.project, machine.project_ids())):
            if isinstance(project.regions, ProjectRegions):
                for fault in board.find_board_errors(
                    project.regions.tasks, self.retention.records_since_erasure(project.id)
                ):
                    self.report_violation("board", f"{project.id}: {fault}")

    def _verify_store(self, host: NodeHost) -> None:
        """Check the whole store as `swoosh verify` does, from the genesis, the statechart and the stored bytes."""
        chart = self._context.chart
        for report in (
            verify.verify_store(host.kv, chart),
            verify.verify_by_replay(host.kv, chart, _find_replay_base(host)),
        ):
            for finding in report.findings:
                self.report_violation(f"verify {finding.check}", f"{host.name}: {finding.place}: {finding.reason}")


def _find_replay_base(host: NodeHost) -> KeyValue | None:
    """Return the oldest snapshot from which this node's log can be replayed.

    Return None if the replay begins at the genesis. Also return None if the node has just installed a peer's state, and
    has no such snapshot.
    """
    first = stored.read_first_log_index(host.kv)
    taken = [manifest.last_applied_index for manifest in host.shelf.list_manifests()]
    return next((host.shelf.get_store_copy(index) for index in taken if index + 1 >= first > 1), None)


def has_entry_on_disk(disk: MemoryTables, index: int, entry: bytes) -> bool:
    """Return whether a disk has this entry in its log, or has already compacted its log past the entry."""
    first = int.from_bytes(disk.keys[ColumnFamily.LOG][0]) if disk.keys[ColumnFamily.LOG] else 0
    return index < first or disk.get(ColumnFamily.LOG, index.to_bytes(8)) == entry


def _read_last_log_index(disk: MemoryTables) -> int:
    newest = disk.get_last_key(ColumnFamily.LOG)
    return 0 if newest is None else int.from_bytes(newest)


def _sort_rows(applied: Applied) -> Applied:
    """Sort an entry's rows.

    They are written in one batch, in an order that differs if a node read its state from disk.
    """
    return applied._replace(rows=tuple(sorted(applied.rows)))


def _describe_difference(a: Applied, b: Applied) -> str:
    for name, one, other in zip(a._fields, a, b, strict=True):
        if one != other:
            return f"{name}: {one!r:.300} and {other!r:.300}"
    return "nothing"
