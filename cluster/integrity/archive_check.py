"""Checks that the archive of removed records and a node's store together have the whole history of each project.

The archived records must form unbroken hash chains, which begin with the project's first state and end where the
store's records begin. Each removed task must be in the archive unchanged. The step that removed the task holds a hash,
against which the task is checked.
"""

from collections.abc import Iterator
from itertools import groupby
from pathlib import PurePosixPath
from typing import Any

import msgspec

from cluster.integrity.chains import (
    HashChainHeads,
    compute_initial_state_hashes,
    require_equal,
    verify_step_continues_chains,
)
from cluster.integrity.stored import IntegrityFinding, StoreUnderCheck
from cluster.storage import archive
from cluster.storage.archive import ArchiveFolder, ArchivingCluster
from swoosh import genesis, retention, wal
from swoosh.decision import DecisionRecord
from swoosh.errors import DECODE_OR_DEPTH_ERRORS, CorruptDataError
from swoosh.genesis import Genesis, RestoreOrigin
from swoosh.hashing import hash_collection_entries
from swoosh.state import EMPTY_PROJECT_STATE_HASH
from swoosh.wal import WalRecord

MAYBE_NEVER_ARCHIVED = "That is no loss if the archive was off when they were removed, which no remaining record shows"


def list_cluster_and_ancestors(document: Genesis) -> list[ArchivingCluster]:
    """Return the cluster whose genesis is ``document``, and the clusters from which it was restored, the oldest first.

    Each of these clusters may have written to the archive.
    """
    origins = [each.origin for each in genesis.iter_genesis_lineage(document) if isinstance(each.origin, RestoreOrigin)]
    earlier = [ArchivingCluster(genesis.cluster_id(origin.genesis), origin.index) for origin in reversed(origins)]
    return [*earlier, ArchivingCluster(genesis.cluster_id(document))]


class ArchiveCheck:
    """Checks the archive of removed records against a store, for all projects. ``run`` fills the attributes.

    ``unchecked`` describes the records that cannot be checked, because they were erased or were deliberately removed
    without being archived. ``records`` and ``tasks`` count the removed records and tasks that were verified in the
    archive.
    """

    def __init__(self, subject: StoreUnderCheck, folder: ArchiveFolder) -> None:
        self._subject = subject
        self._folder = folder
        self._writers = list_cluster_and_ancestors(subject.genesis)
        self._initial_hashes = compute_initial_state_hashes(subject)
        self.findings: list[IntegrityFinding] = []
        self.unchecked: list[str] = []
        self.records = self.tasks = 0

    def run(self) -> None:
        """Check the archive of every project. A damaged archive file ends only the check of its own project."""
        for project_id, _ in self._subject.store.projects():
            project = self._subject.store.project(project_id)
            if project is not None and retention.get_last_erasure(project.regions):
                self.unchecked.append(f"the earlier records of {project_id}, which was erased")
                continue
            try:
                self._check_project(project_id)
            except CorruptDataError as error:
                self.findings.append(IntegrityFinding("archive", project_id, str(error)))

    def _check_project(self, project_id: str) -> None:
        gaps: list[range] = []
        removals: dict[int, bool] = {}
        tasks = {
            kind.removal_transition: _ArchivedTaskChecker(self._folder, self._writers, project_id, kind)
            for kind in archive.ArchivedTaskKind
        }
        for record in self._iterate_all_records(project_id, gaps):
            logged = record.logged_inputs or {}
            if record.transition_name == "RECORDS_REMOVED":
                removals[_convert_input_to_type(logged["seq"], int)] = bool(logged.get("archived"))
            elif record.transition_name in tasks and logged.get("archived"):
                self.tasks += tasks[record.transition_name].verify_and_count_removed_tasks(
                    record, _convert_input_to_type(logged["tasks"], list[str])
                )
        folder = f"{self._writers[-1].cluster_id}/{project_id}"
        last_unarchived = max((seq for seq, is_archived in removals.items() if not is_archived), default=0)
        for gap in gaps:
            for part, is_missing in _split_gap_by_archive_status(gap, removals):
                what = f"records {part[0]} to {part[-1]}"
                if is_missing:
                    reason = f"{what} are missing: no file in {folder} has them"
                    if last_unarchived > part[-1] and not any(seq in part for seq in removals):
                        reason += f". {MAYBE_NEVER_ARCHIVED}"
                    self.findings.append(IntegrityFinding("archive", project_id, reason))
                else:
                    self.unchecked.append(f"{what} of {project_id}, which were removed without an archive")

    def _iterate_all_records(self, project_id: str, gaps: list[range]) -> Iterator[WalRecord]:
        """Yield a project's records, first from the archive and then from the store. Add missing ranges to ``gaps``."""
        store = self._subject.store
        removed = store.read_removed_records_summary(project_id)
        seq = store.read_first_stored_seq(project_id)
        links = HashChainHeads(0, "", self._initial_hashes.get(project_id, EMPTY_PROJECT_STATE_HASH), "", "")
        for each in archive.read_archived_steps(self._folder, self._writers, project_id):
            if each.seq >= seq:
                if store.read_wal_record(project_id, each.seq) not in (None, each.step.record):
                    raise CorruptDataError(f"{each.path}: record {each.seq} differs from the one that the node has")
                continue
            if each.seq > links.seq + 1:
                gaps.append(range(links.seq + 1, each.seq))
                links = _read_chain_heads_before(each)
            try:
                links, record, _ = verify_step_continues_chains(project_id, links, each.step)
            except CorruptDataError as error:
                raise CorruptDataError(f"{each.path}, record {each.seq} or the one before it: {error}") from None
            self.records += 1
            yield record
        if removed is not None and links.seq < removed.seq:
            gaps.append(range(links.seq + 1, seq))
        elif removed is not None:
            ends = HashChainHeads.from_removed_records(removed)
            reached = links._replace(ledger=ends.ledger) if gaps else links  # its digest covers the gaps too
            require_equal(f"the hashes after record {removed.seq}, the last one removed", ends, reached)
        while (data := store.read_wal_record(project_id, seq)) is not None:
            yield wal.decode_wal_record(data)
            seq += 1


class _ArchivedTaskChecker:
    """Checks a project's archived tasks against the records that removed them.

    It reads the tasks while the project's records are replayed.
    """

    def __init__(
        self, folder: ArchiveFolder, writers: list[ArchivingCluster], project_id: str, kind: archive.ArchivedTaskKind
    ) -> None:
        self._folder = folder
        self._writers = writers
        self._unread: dict[str, list[tuple[int, PurePosixPath]]] = {
            writer.cluster_id: archive.list_task_files(folder, writer.cluster_id, project_id, kind)[::-1]
            for writer in writers
        }
        self._tasks: dict[str, dict[str, Any]] = {}

    def verify_and_count_removed_tasks(self, record: WalRecord, names: list[str]) -> int:
        """Check that the archive has the tasks ``names``, which ``record`` has removed, and that they match the
        hash in the record. Return the number of these tasks.
        """
        writer = next(each for each in self._writers if each.restored_at is None or record.index <= each.restored_at)
        unread = self._unread[writer.cluster_id]
        while unread and unread[-1][0] < record.seq:
            self._tasks |= archive.read_archived_tasks(self._folder, unread.pop()[1])
        if missing := [name for name in names if name not in self._tasks]:
            raise CorruptDataError(f"no file has the task {missing[0]}, which record {record.seq} has removed")
        archived_hash = hash_collection_entries({name: self._tasks.pop(name) for name in names})
        if record.decided_on and archived_hash not in record.decided_on.values():
            raise CorruptDataError(
                f"the archived tasks are not those that record {record.seq} has removed: {', '.join(names)}"
            )
        return len(names)


def _split_gap_by_archive_status(gap: range, removals: dict[int, bool]) -> Iterator[tuple[range, bool]]:
    """Split a range of missing records into parts, and yield each part with whether the archive should have it.

    False means that the part was deliberately removed without being archived.

    ``removals`` maps the last sequence number of each removal of records to whether that removal was archived. A
    removal is absent from ``removals`` if its own record is missing too. Such a removal is treated like the next known
    removal, or as archived if it ends the gap.
    """
    ends = {gap[-1]: True} | {seq: is_archived for seq, is_archived in removals.items() if seq in gap}
    start = gap.start
    for is_archived, alike in groupby(sorted(ends), ends.__getitem__):
        stop = max(alike) + 1
        yield range(start, stop), is_archived
        start = stop


def _read_chain_heads_before(first: archive.ArchivedStep) -> HashChainHeads:
    """Return the hashes that an archived step names as its predecessors."""
    try:
        decided = msgspec.json.decode(first.step.decision, type=DecisionRecord)
    except DECODE_OR_DEPTH_ERRORS as error:
        raise CorruptDataError(f"{first.path}: decision record does not decode: {error}") from None
    return HashChainHeads(
        first.seq - 1, wal.decode_wal_record(first.step.record).prev_record_hash, None, decided.prev_dr, ""
    )


def _convert_input_to_type(value: object, kind: Any) -> Any:
    return msgspec.convert(value, kind)
