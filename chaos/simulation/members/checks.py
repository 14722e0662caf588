"""Checks the invariants of a change of members, in addition to those of every run.

The seal is the last log entry of the old members. Once it is committed, only the new members may vote and append.
"""

from collections.abc import Mapping

from chaos.simulation.checks import Checks
from chaos.simulation.context import Context
from chaos.simulation.network import Message
from chaos.simulation.node import NodeHost, NodeProcess
from chaos.simulation.outside_systems import OutsideSystems
from chaos.simulation.process import Process
from cluster.raft.driver import Role
from cluster.storage import layout
from cluster.storage.kv import ColumnFamily, MemoryTables
from swoosh.machine import Applied
from swoosh.regions.members import CANCELLED, SEALED


class MemberChecks(Checks):
    """Checks one run in which the members change."""

    def __init__(self, context: Context, hosts: Mapping[str, NodeHost], systems: OutsideSystems) -> None:
        super().__init__(context, hosts, systems)
        self._epochs_of_terms: dict[int, int] = {}
        self._epoch = 1
        self._seal_term = 0
        self._is_sealed = False
        self.on_entry.append(self._check_entry)

    def _on_role(self, process: NodeProcess, role: Role, term: int) -> None:
        super()._on_role(process, role, term)
        if role is Role.LEADER:
            members = process.node.machine.registry.cluster.members
            self._epochs_of_terms[term] = members.config_epoch
            if process.name not in members.nodes:
                self.report_violation("vote of a stranger", f"{process.name} leads {sorted(members.nodes)}")

    def on_send(self, process: Process, message: Message) -> None:
        super().on_send(process, message)
        if message["type"] in ("request_vote", "response_vote"):
            assert isinstance(process, NodeProcess)
            members = process.node.machine.registry.cluster.members
            holders = [
                name
                for name in members.nodes
                if max(map(_read_stored_epoch, (self._hosts[name].kv.durable_tables, *self._hosts[name].lost_disks)))
                >= members.config_epoch
            ]
            if process.name not in holders or 2 * len(holders) <= len(members.nodes):
                self.report_violation("vote before the seal", f"{process.name} votes, and only {holders} hold the seal")

    def on_outside_call(self, process: NodeProcess) -> None:
        if not process.raft.is_voter:
            self.report_violation("call after the seal", f"{process.name} calls an outside system, and is no member")

    def _check_entry(self, process: NodeProcess, applied: Applied) -> None:
        at = applied.position
        members = process.node.machine.registry.cluster.members
        steps = [record.transition_name for record, _ in applied.records]
        if self._epochs_of_terms.get(at.term, 1) != self._epoch or SEALED in steps[:-1]:
            self.report_violation(
                "applied after the seal", f"{process.name} applied {at}, which old members have written"
            )
        if self._epoch > 1 and at.term <= self._seal_term:
            self.report_violation("term ran back", f"{at} follows a seal of term {self._seal_term}")
        if CANCELLED in steps and self._is_sealed:
            self.report_violation("cancelled after the seal", f"at {at}")
        if again := {*members.nodes, *(members.change.members if members.change else ())} & set(members.retired or ()):
            self.report_violation("name used again", f"{sorted(again)} at {at}")
        self._is_sealed = bool(members.change and members.change.sealed_at)
        if SEALED in steps:
            self._epoch = members.config_epoch
            self._seal_term = at.term
            self._check_keys(process)

    def _check_keys(self, process: NodeProcess) -> None:
        registry = process.node.machine.registry
        change = registry.cluster.members.change
        keys = self._context.node_keys
        assert change
        for name in (*change.adding, *change.removing):
            if (registry.get_active_identity(keys[name].principal) is not None) != (name in change.adding):
                self.report_violation("keys", f"the seal has not changed the rights of {name}")


def _read_stored_epoch(disk: MemoryTables) -> int:
    stored = disk.get(ColumnFamily.META, layout.EPOCH_KEY)
    return 1 if stored is None else layout.decode_number_key(stored[-8:])
