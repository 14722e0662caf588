"""Gives a stopped node a long history, faster than callers could.

Every proposal is signed, judged, stored, kept and cut with the node's own code, as if many callers had sent them. Only
consensus, the network and most syncs are left out.
"""

import time
from contextlib import closing
from itertools import cycle, islice
from pathlib import Path

from cluster import config
from cluster.chaos.programs import ExpectationFailed
from cluster.config import NodeConfig
from cluster.integrity import stored
from cluster.integrity.keep_history import update_history
from cluster.raft.journal import Journal
from cluster.storage.kv import KeyValue, RocksKeyValue
from cluster.storage.store import Store
from cluster.storage.sync_marker import FileSyncMarker
from swoosh import canonical, entry
from swoosh.client import Key
from swoosh.entry import LogEntry, ProposalItem
from swoosh.hlc import HLC
from swoosh.machine import Machine
from swoosh.proposal import inputs_hash
from swoosh.state import as_project

TOGETHER = 50
"""An entry has this many transitions, each of another project, as on a loaded node."""
CUT_EVERY = 2_000
"""The log is compacted after this many entries, as a node does after a snapshot."""
REGULAR = b"\x00"
AGAIN = {"reason": "it grows"}
INPUTS = {"PROJECT_CREATED": {"brief": "it grows"}, "CONTROL_PAUSED": AGAIN, "CONTROL_RESUMED": AGAIN}


def name_of(number: int) -> str:
    """Return the id of the project with this number."""
    return f"g-{number:05}"


def generate_history(home: Path, key: Key, transitions: int, projects: int) -> None:
    """Add this many transitions, spread over the projects, to the node in ``home``. It must have no peers."""
    settings = config.load_config(home / "swoosh.toml")
    with (
        closing(RocksKeyValue.open(settings.store_path)) as kv,
        closing(FileSyncMarker.open(settings.witness_path)) as witness,
        closing(Journal.open(kv, witness, cluster_id=settings.cluster_id, node=settings.node_id)) as journal,
    ):
        store = Store(kv)
        machine = Machine(config.packaged_chart(), settings.cluster_id, store)
        term = max(journal.last_term, 1)
        for index, its_term, data in stored.read_log(kv, store.position().index + 1, journal.last_index):
            store.commit_applied_entry(machine.apply(index, its_term, data))
        names = cycle([name_of(number) for number in range(projects)])
        together = min(TOGETHER, projects)  # an entry has at most one proposal for each project
        for number in range(1, transitions // together + 1):
            data = _build_entry(machine, key, list(islice(names, together)), term)
            index = journal.last_index + 1
            journal.add(REGULAR + data, index, term)
            applied = machine.apply(index, term, data)
            if len(applied.records) != together:
                raise ExpectationFailed(f"a generated entry was refused: {applied.outcomes}")
            store.commit_applied_entry(applied)
            if number % CUT_EVERY == 0:
                _compact_log(settings, kv, journal)
        _compact_log(settings, kv, journal)


def _build_entry(machine: Machine, key: Key, projects: list[str], term: int) -> bytes:
    """Return an entry with one proposal for each project, which creates, pauses or resumes that project."""
    stamp_us = max(machine.position.stamp_us + 1, time.time_ns() // 1_000)
    items = tuple(_build_proposal(machine, key, project, stamp_us) for project in projects)
    return entry.encode(LogEntry(machine.chart.hash, "node-1", term, stamp_us, items))


def _build_proposal(machine: Machine, key: Key, project: str, stamp_us: int) -> ProposalItem:
    held = machine.project(project)
    paused = held is not None and as_project(held.regions).pause.phase == "PAUSED"
    if held is None:
        name = "PROJECT_CREATED"
    elif paused:
        name = "CONTROL_RESUMED"
    else:
        name = "CONTROL_PAUSED"
    sent = {
        "current_state_hash": "genesis" if held is None else held.state_hash,
        "transition": name,
        "inputs": INPUTS[name],
        "inputs_hash": inputs_hash(INPUTS[name]),
        "signer": key.principal,
        "idem_key": f"{project}-{stamp_us}",
        "hlc": str(HLC(stamp_us // 1_000, stamp_us % 1_000)),
        "project": project,
    }
    return ProposalItem(canonical.encode(key.sign_proposal(sent, machine.cluster_id)))


def _compact_log(settings: NodeConfig, kv: KeyValue, journal: Journal) -> None:
    """Keep the entries in the history, and leave as many in the log as a node does."""
    journal.setRaftCommitIndex(journal.last_index)
    journal.sync_changes_blocking()
    update_history(settings.history_path, settings.history, kv, None)
    last = journal.last_index
    journal.delete_entries_before(
        min(max(last - settings.keep.entries, journal.find_first_index_within_size(settings.keep.size)), last - 1)
    )
    journal.sync_changes_blocking()
