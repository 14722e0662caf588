"""Checks the removal of expired records and tasks, and the erasure of projects.

Each record is collected when the first node applies it, so the other checks still see the whole history. The current
retention period and the removed records are derived from these records, not from the state that the nodes have
computed.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

from chaos.simulation.context import Context
from chaos.simulation.node import NodeHost, NodeProcess
from chaos.simulation.outside_systems import ERASED, OutsideSystems
from chaos.simulation.retention import marker_text
from chaos.simulation.retention.keys import KeyUses
from cluster.integrity import stored
from cluster.integrity.archive_check import MAYBE_NEVER_ARCHIVED, ArchiveCheck
from cluster.storage import archive, layout
from cluster.storage.history import HistoryEntry
from cluster.storage.kv import ColumnFamily, KeyValue, KeyValueBatch, MemoryKeyValue
from cluster.storage.store import Store
from swoosh import entry as log_entry
from swoosh.entry import NOTE_TYPES, SignedBatchItem
from swoosh.machine import Applied
from swoosh.outcome import Accepted
from swoosh.proposal import CLUSTER
from swoosh.retention import KEEP_EVERYTHING
from swoosh.state import RetentionPolicy
from swoosh.wal import WalRecord

REMOVED_RECORDS = "removed records"
ARCHIVED_RECORDS = "archived records"
REMOVED_TASKS = "removed tasks"
ERASED_TEXTS = "erased projects in which the planted text was found before"
REPEATED = "retries within a period"
USED_AGAIN = "keys used again after their period"
REPLAYED = "replays from a snapshot across a removal"
REMOVED_AFTER_JUMP = "records and tasks that have lived through a jump of all clocks, and left"
EXPECTED = (REMOVED_RECORDS, ARCHIVED_RECORDS, REMOVED_TASKS, ERASED_TEXTS, REPEATED, USED_AGAIN, REPLAYED)
ROUNDING_MS = 10
"""Nodes count time in whole milliseconds, and round at each observation."""
_FINISHING = frozenset({"TASK_MERGED", "TASK_DROPPED", "TASK_REOPENED", "TARGET_RESET"})
"""After one of these transitions of a simulated client, a task may be finished."""


class RetentionChecks:
    """Checks one run. ``counts`` says how often each of the `EXPECTED` events has occurred."""

    def __init__(self, context: Context, systems: OutsideSystems, report_violation: Callable[[str, str], None]) -> None:
        self._context = context
        self._systems = systems
        self._report_violation = report_violation
        self.counts: Counter[str] = Counter()
        self.keys = KeyUses()
        self._records: defaultdict[str, list[tuple[WalRecord, bytes]]] = defaultdict(list)
        self._removed: Counter[str] = Counter()
        """Counts the removed records of each project."""
        self._kept_keys: dict[tuple[str, str], WalRecord] = {}
        self._policies: dict[str, RetentionPolicy] = {}
        self._finished_ms: dict[tuple[str, str], int] = {}
        self._erased: set[str] = set()
        self._accepted_gaps: set[tuple[int, int]] = set()
        self._snapshots: dict[int, KeyValue] = {}
        """Holds the snapshots that were the newest of their node when something was removed."""

    def removed_records(self, project: str) -> list[bytes]:
        """Return the records of a project that the nodes have removed."""
        return [data for _, data in self._records[project][: self._removed[project]]]

    def records_since_erasure(self, project: str) -> list[WalRecord]:
        """Return the records from which a project's current state results, including the removed ones."""
        records = [record for record, _ in self._records[project]]
        return records[max((record.seq for record in records if record.transition_name == ERASED), default=0) :]

    def has_record(self, project: str, key: str) -> bool:
        """Return whether a transition with this idempotency key was ever applied."""
        return any(record.idem_key == key for record, _ in self._records[project])

    def is_anything_overdue(self, now_ms: int) -> bool:
        """Return whether a record that had long expired at that time is still kept.

        Records of removals do not count, because an idle project keeps the last ones.
        """
        return any(
            record.transition_name != "RECORDS_REMOVED" and _get_stamp_ms(record) + 2 * period_ms <= now_ms
            for project, records in self._records.items()
            if project not in self._erased and (period_ms := self._get_policy(project).period_ms)
            for record, _ in records[self._removed[project] :]
        )

    def _get_policy(self, project: str) -> RetentionPolicy:
        if project == CLUSTER:
            return KEEP_EVERYTHING
        return self._policies.get(project, self._policies.get(CLUSTER, KEEP_EVERYTHING))

    # --- while it runs ------------------------------------------------------------------------------------------------

    def on_entry(self, process: NodeProcess, applied: Applied) -> None:
        """Check an entry that no node had applied before."""
        self._accepted_gaps.update(process.node.machine.registry.cluster.settings.accepted_gaps or ())
        for record, data in applied.records:
            self._collect_record(record, data)
            self._apply_record(process.host, record)
        host = process.host
        if applied.removals and not host.damaged and (manifests := host.shelf.list_manifests()):
            index = manifests[-1].last_applied_index
            self._snapshots.setdefault(index, host.shelf.get_store_copy(index))

    def on_repeated(self, project: str) -> None:
        """Count a retry that has received the outcome of its first attempt."""
        self.counts[REPEATED] += bool(self._get_policy(project).period_ms)

    def _collect_record(self, record: WalRecord, data: bytes) -> None:
        self._records[record.project].append((record, data))
        self.keys.record_use(record)
        self.counts[USED_AGAIN] += self.keys.names[record.project][record.seq] != record.idem_key
        earlier = self._kept_keys.setdefault((record.project, record.idem_key), record)
        if earlier is not record:
            self._report_violation(
                "applied twice", f"{_describe_record(record)} has the key of record {earlier.seq}, which is kept"
            )

    def _apply_record(self, host: NodeHost, record: WalRecord) -> None:
        project = record.project
        inputs: Any = record.logged_inputs or {}
        match record.transition_name:
            case "RETENTION_SET" if inputs.get("follow_cluster"):
                self._policies.pop(project, None)
            case "RETENTION_SET" | "CLUSTER_RETENTION_SET":
                self._policies[project] = RetentionPolicy(inputs.get("period_ms", 0), inputs.get("archive", False))
            case "RECORDS_REMOVED":
                self._check_records(record, self._records[project][self._removed[project] : inputs["seq"]])
                self._mark_records_removed(project, inputs["seq"])
            case "TASKS_REMOVED":
                self._check_tasks(record, inputs["tasks"])
            case "PROJECT_ERASED":
                self.counts[ERASED_TEXTS] += project not in self._erased and any(
                    marker_text.find_marker_text(host, project)
                )
                self._erased.add(project)
                self._mark_records_removed(project, record.seq - 1)
            case name if name in _FINISHING:
                tasks = [inputs["task"]] if "task" in inputs else inputs.get("tasks", ())
                self._finished_ms.update({(project, task): _get_stamp_ms(record) for task in tasks})
            case _:
                pass

    def _mark_records_removed(self, project: str, upto: int) -> None:
        for record, _ in self._records[project][self._removed[project] : upto]:
            self.keys.record_removal(record, self._context.loop.time())
            self._kept_keys.pop((project, record.idem_key), None)
        self._removed[project] = upto

    def _check_records(self, step: WalRecord, leaving: Sequence[tuple[WalRecord, bytes]]) -> None:
        project = step.project
        archived = dict[int, bytes]()
        if needs_archive := self._get_policy(project).archive:
            writers = [archive.ArchivingCluster(self._context.cluster_id)]
            found = archive.read_archived_steps(self._systems.archive, writers, project, self._removed[project] + 1)
            archived = {each.seq: each.step.record for each in found}
        for record, data in leaving:
            self._check_age(step, _describe_record(record), _get_stamp_ms(record))
            if needs_archive and archived.get(record.seq) != data:
                self._report_violation("removed before archived", f"the archive lacks {_describe_record(record)}")
            if record.seq not in self._systems.sink.ids.get(project, ()):
                self._report_violation("removed before delivered", f"the sink lacks {_describe_record(record)}")
        self.counts.update({REMOVED_RECORDS: len(leaving), ARCHIVED_RECORDS: len(leaving) * needs_archive})

    def _check_tasks(self, step: WalRecord, names: Sequence[str]) -> None:
        project = step.project
        folder = self._systems.archive
        files = archive.list_task_files(folder, self._context.cluster_id, project)
        archived = {name for _, path in files for name in archive.read_archived_tasks(folder, path)}
        for name in names:
            self._check_age(
                step, f"task {name} of {project}", self._finished_ms.get((project, name), _get_stamp_ms(step))
            )
            if self._get_policy(project).archive and name not in archived:
                self._report_violation("removed before archived", f"the archive lacks task {name} of {project}")
        self.counts[REMOVED_TASKS] += len(names)

    def _check_age(self, step: WalRecord, what: str, since_ms: int) -> None:
        period_ms = self._get_policy(step.project).period_ms
        age_ms = _get_stamp_ms(step) - since_ms
        if not period_ms or age_ms < period_ms:
            self._report_violation(
                "removed early", f"{what} left after {age_ms} ms; the period is {period_ms or 'for ever'}"
            )
        true_ms = self._context.convert_to_true_ms(_get_stamp_ms(step)) - self._context.convert_to_true_ms(since_ms)
        accepted_ms = sum(end - max(start, since_ms) for start, end in self._accepted_gaps if end > since_ms)
        if true_ms + accepted_ms < period_ms - period_ms // 10 - ROUNDING_MS:
            really = f"really after {true_ms} ms, and an admin has accepted {accepted_ms} ms"
            self._report_violation("removed early", f"{what} left {really}; the period is {period_ms}")
        if true_ms < age_ms:
            self.counts[REMOVED_AFTER_JUMP] += 1

    # --- when it is over ----------------------------------------------------------------------------------------------

    def check_final_state(
        self, hosts: Sequence[NodeHost], applied: Mapping[int, Applied], rows: Mapping[int, bytes]
    ) -> None:
        """Check the members' stores. ``applied`` has the changes of each log entry, and ``rows`` has its bytes."""
        found = stored.open_store_for_check(hosts[0].kv, self._context.chart)
        for fault in self._find_wrong_rows(found.store):
            self._report_violation("removed otherwise", f"{hosts[0].name}: {fault}")
        for host in hosts:
            for project in sorted(self._erased):
                for place in marker_text.find_marker_text(host, project):
                    self._report_violation("not erased", f"{host.name} has the text of {project} in {place}")
        if self._removed:
            entries = decode_log_rows(rows)
            self._check_no_proposal_applied_twice(entries, applied)
            self._check_replay(found, entries)
            self._check_archive(found)

    def _find_wrong_rows(self, store: Store) -> Iterator[str]:
        """Describe how the store differs from the records and keys that were never removed, such as ``@cluster``."""
        for project, records in self._records.items():
            for record, data in records:
                is_kept = record.seq > self._removed[project]
                keeper = self._kept_keys.get((project, record.idem_key))
                if store.read_wal_record(project, record.seq) != (data if is_kept else None):
                    yield f"{_describe_record(record)} is {'missing or differs' if is_kept else 'still there'}"
                if (store.read_decision_by_seq(project, record.seq) is not None) != is_kept:
                    yield (
                        f"the Decision Record of {_describe_record(record)} "
                        f"is {'missing' if is_kept else 'still there'}"
                    )
                key = store.ledger(project, record.idem_key)
                if (key and key.seq) != (keeper and keeper.seq):
                    yield (
                        f"the key of {_describe_record(record)} is {'missing or differs' if keeper else 'still there'}"
                    )

    def _check_no_proposal_applied_twice(self, entries: Sequence[HistoryEntry], applied: Mapping[int, Applied]) -> None:
        """Check that no signed proposal is applied twice, however late its copy arrives."""
        first: dict[bytes, int] = {}
        for index, _, data in entries:
            if data is None or not applied[index].records:
                continue
            items = [item for item in log_entry.decode_entry(data).items if not isinstance(item, NOTE_TYPES)]
            sent = [
                each.sent
                for item in items
                for each in (item.proposals if isinstance(item, SignedBatchItem) else [item])
            ]
            for proposal, outcome in zip(sent, applied[index].outcomes, strict=True):
                is_new = isinstance(outcome, Accepted) and not outcome.duplicate
                if is_new and first.setdefault(proposal, index) != index:
                    self._report_violation(
                        "old bytes applied again", f"at {first[proposal]} and at {index}: {proposal!r:.300}"
                    )

    def _check_replay(self, found: stored.StoreUnderCheck, entries: Sequence[HistoryEntry]) -> None:
        """Replay from a snapshot that the nodes may have deleted since, along with the log after it."""
        if not self._snapshots:
            return
        base = self._context.rng.pick_one(sorted(self._snapshots), "replay")
        replay = found.create_replay(Store(self._snapshots[base]))
        for entry in entries:
            if entry[0] > base:
                replay.apply(*entry)
        if (replayed := replay.machine.cluster_hash) != (held := found.create_machine().cluster_hash):
            self._report_violation(
                "replay differs", f"from snapshot {base} it gives {replayed}, but the nodes have {held}"
            )
        self.counts[REPLAYED] += 1

    def _check_archive(self, found: stored.StoreUnderCheck) -> None:
        """Check the archive as `swoosh verify --archive` does. Each removal was also checked when it happened."""
        check = ArchiveCheck(found, self._systems.archive)
        check.run()
        for finding in check.findings:
            if MAYBE_NEVER_ARCHIVED not in finding.reason:  # docs/reference/archive.md states this limit
                self._report_violation("verify archive", f"{finding.place}: {finding.reason}")
        is_all_archived = self.counts[ARCHIVED_RECORDS] == self.counts[REMOVED_RECORDS]
        removed = sum(count for project, count in self._removed.items() if project not in self._erased)
        if is_all_archived and check.records != removed:
            self._report_violation(
                "verify archive", f"it shows {check.records} of {removed} records: {check.unchecked}"
            )


def decode_log_rows(rows: Mapping[int, bytes]) -> list[HistoryEntry]:
    """Return the entries that these rows of the log hold."""
    log = MemoryKeyValue()
    batch = KeyValueBatch()
    for index, row in rows.items():
        batch.put(ColumnFamily.LOG, layout.encode_number_key(index), row)
    log.write(batch, sync=True)
    return list(stored.read_log(log, min(rows), max(rows)))


def _get_stamp_ms(record: WalRecord) -> int:
    return record.timestamp // 1000


def _describe_record(record: WalRecord) -> str:
    return f"record {record.seq} of {record.project}"
