"""Checks that only stores which an admin has named can vote, and that clusters of two bootstraps never mix."""

from collections import defaultdict
from collections.abc import Mapping
from typing import cast

from chaos.simulation.bootstraps.volumes import History, Volume, VolumeHost
from chaos.simulation.checks import HTTP_OK, Checks, has_entry_on_disk
from chaos.simulation.context import Context
from chaos.simulation.http import parse_response
from chaos.simulation.network import Message
from chaos.simulation.node import NodeHost, NodeProcess
from chaos.simulation.outside_systems import OutsideSystems
from chaos.simulation.process import Process
from cluster.node.waiting import DESCRIBE_DISK_CALL
from cluster.raft.driver import Role
from cluster.storage.kv import ColumnFamily
from swoosh.machine import Applied

EMPTY_NODE_COUNTED = "an empty node counted"
HISTORIES_MIXED = "histories mixed"


class BootstrapChecks(Checks):
    """Keeps the log and the leaders of each history apart."""

    def __init__(self, context: Context, hosts: Mapping[str, NodeHost], systems: OutsideSystems) -> None:
        super().__init__(context, hosts, systems)
        self.hosts = cast(Mapping[str, VolumeHost], hosts)
        self.voters: defaultdict[History | None, set[str]] = defaultdict(set)
        """Holds the ids of the stores that an admin has bootstrapped or accepted."""
        self.projects: defaultdict[History | None, set[str]] = defaultdict(set)
        """Holds the projects that were committed."""
        self._log: dict[tuple[History | None, int], bytes] = {}
        self._leader_by_term: dict[tuple[History | None, int], str] = {}

    def _may_vote(self, volume: Volume) -> bool:
        return volume.store_id in self.voters[volume.history]

    def on_send(self, process: Process, message: Message) -> None:
        if message["type"] in ("request_vote", "response_vote") and not self._may_vote(self.hosts[process.name].volume):
            self.report_violation(
                EMPTY_NODE_COUNTED, f"{process.name} sent {message}, and no admin has named its store"
            )

    def on_contact(self, source: str, target: str, what: str) -> None:
        """Check that a node has accepted a message or a call only from a node with the same history."""
        histories = {self.hosts[name].volume.history for name in (source, target)}
        if len(histories - {None}) > 1:
            self.report_violation(
                HISTORIES_MIXED, f"{target} took {what} from {source}, which comes from another bootstrap"
            )

    def on_peer_response(self, process: NodeProcess, member: str, request: bytes, answer: bytes) -> None:
        path = request.split(b" ", 2)[1].decode()
        if (
            self.hosts[member].running_process
            and path != DESCRIBE_DISK_CALL.path
            and parse_response(answer).status == HTTP_OK
        ):
            self.on_contact(member, process.name, path)

    def _on_role(self, process: NodeProcess, role: Role, term: int) -> None:
        if role is Role.LEADER:
            self.leaderships += 1
            leader = self._leader_by_term.setdefault((self.hosts[process.name].volume.history, term), process.name)
            if leader != process.name:
                self.report_violation("two leaders", f"{leader} and {process.name} both lead in term {term}")

    def _on_applied(self, process: NodeProcess, applied: Applied) -> None:
        index = applied.position.index
        history = self.hosts[process.name].volume.history
        entry = process.host.kv.durable_tables.get(ColumnFamily.LOG, index.to_bytes(8))
        if index == 1 or entry is None:
            return
        if (history, index) not in self._log:
            self._log[history, index] = entry
            self.transitions += len(applied.records)
            self.projects[history].update(record.project for record, _ in applied.records)
            self._check_majority(history, index, entry)
        elif self._log[history, index] != entry:
            self.report_violation(
                HISTORIES_MIXED, f"{process.name} applied another entry at {index} than the nodes before it"
            )

    def _check_majority(self, history: History | None, index: int, entry: bytes) -> None:
        holders = {
            name
            for name, host in self.hosts.items()
            for each in host.volumes
            if each.history == history
            and self._may_vote(each)
            and has_entry_on_disk(each.place.store.durable_tables, index, entry)
        }
        if 2 * len(holders) <= len(self.hosts):
            self.report_violation(
                EMPTY_NODE_COUNTED, f"entry {index} is committed, and of the voters only {holders} hold it"
            )

    def _check_acknowledgement(self, process: NodeProcess, outcome: Mapping[str, object]) -> None:
        self.acknowledged += 1
        if outcome["project"] not in self.projects[self.hosts[process.name].volume.history]:
            self.report_violation(
                HISTORIES_MIXED, f"{process.name} acknowledged {outcome['project']}, which its history lacks"
            )
