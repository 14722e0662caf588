"""Checks that an archive and a store together have the whole history of each project.

The archived records must form the chains from the project's first state to the hashes with which the store's records
start. Each removed task must be there as it was: the step that removed it names its hash.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import groupby
from pathlib import PurePosixPath
from typing import Any

import msgspec

from cluster.integrity.chains import Links, demand_equal, follow, origins
from cluster.integrity.stored import Finding, Subject
from cluster.storage import archive
from cluster.storage.archive import Folder, Writer
from swoosh import genesis, retention, wal
from swoosh.decision import DecisionRecord
from swoosh.errors import UNREADABLE, Corrupt
from swoosh.genesis import Genesis, Origin
from swoosh.hashing import hash_of_entries
from swoosh.state import GENESIS_HASH
from swoosh.wal import WalRecord


def writers_of(document: Genesis) -> list[Writer]:
    """A cluster and those that it was restored from, the oldest first."""
    origins = [each.origin for each in genesis.lineage(document) if isinstance(each.origin, Origin)]
    earlier = [Writer(genesis.cluster_id(origin.genesis), origin.index) for origin in reversed(origins)]
    return [*earlier, Writer(genesis.cluster_id(document))]


class ArchiveCheck:
    """One check of all projects. ``run`` fills the attributes.

    Attributes:
        unchecked: what has left the nodes without an archive, as was asked for.
        records, tasks: how many removed ones the archive is shown to have.
    """

    def __init__(self, found: Subject, folder: Folder) -> None:
        self._found, self._folder, self._writers = found, folder, writers_of(found.genesis)
        self._begun = origins(found)
        self.findings: list[Finding] = []
        self.unchecked: list[str] = []
        self.records = self.tasks = 0

    def run(self) -> None:
        """Check every project. A damaged file ends the check of its project only."""
        for project_id, _ in self._found.store.projects():
            project = self._found.store.project(project_id)
            if project is not None and retention.erasure_of(project.regions):
                self.unchecked.append(f"the earlier records of {project_id}, which was erased")
                continue
            try:
                self._check(project_id)
            except Corrupt as error:
                self.findings.append(Finding("archive", project_id, str(error)))

    def _check(self, project_id: str) -> None:
        gaps: list[range] = []
        removals: dict[int, bool] = {}
        tasks = {
            kind.removal: _ArchivedTasks(self._folder, self._writers, project_id, kind) for kind in archive.TaskKind
        }
        for record in self._history(project_id, gaps):
            logged = record.logged_inputs or {}
            if record.transition_name == "RECORDS_REMOVED":
                removals[_as(logged["seq"], int)] = bool(logged.get("archived"))
            elif record.transition_name in tasks and logged.get("archived"):
                self.tasks += tasks[record.transition_name].check(record, _as(logged["tasks"], list[str]))
        folder = f"{self._writers[-1].cluster_id}/{project_id}"
        for gap in gaps:
            for part, is_missing in _parts(gap, removals):
                what = f"records {part[0]} to {part[-1]}"
                if is_missing:
                    reason = f"{what} are missing: no file in {folder} has them"
                    self.findings.append(Finding("archive", project_id, reason))
                else:
                    self.unchecked.append(f"{what} of {project_id}, which were removed without an archive")

    def _history(self, project_id: str, gaps: list[range]) -> Iterator[WalRecord]:
        """Every record, from the archive and then from the store. Those that neither has are added to ``gaps``."""
        store = self._found.store
        removed, seq = store.removed(project_id), store.first_seq(project_id)
        links = Links(0, "", self._begun.get(project_id, GENESIS_HASH), "", "")
        for each in archive.steps_of(self._folder, self._writers, project_id):
            if each.seq >= seq:
                if store.record(project_id, each.seq) not in (None, each.step.record):
                    raise Corrupt(f"{each.path}: record {each.seq} differs from the one that the node has")
                continue
            if each.seq > links.seq + 1:
                gaps.append(range(links.seq + 1, each.seq))
                links = _before(each)
            try:
                links, record, _ = follow(project_id, links, each.step)
            except Corrupt as error:
                raise Corrupt(f"{each.path}, record {each.seq} or the one before it: {error}") from None
            self.records += 1
            yield record
        if removed is not None and links.seq < removed.seq:
            gaps.append(range(links.seq + 1, seq))
        elif removed is not None:
            ends = Links.after(removed)
            reached = links._replace(ledger=ends.ledger) if gaps else links  # its digest covers the gaps too
            demand_equal(f"the hashes after record {removed.seq}, the last one removed", ends, reached)
        while (data := store.record(project_id, seq)) is not None:
            yield wal.decode(data)
            seq += 1


class _ArchivedTasks:
    """Follows the files with a project's tasks, in step with its records."""

    def __init__(self, folder: Folder, writers: list[Writer], project_id: str, kind: archive.TaskKind) -> None:
        self._folder, self._writers = folder, writers
        self._unread: dict[str, list[tuple[int, PurePosixPath]]] = {
            writer.cluster_id: archive.task_files(folder, writer.cluster_id, project_id, kind)[::-1]
            for writer in writers
        }
        self._tasks: dict[str, dict[str, Any]] = {}

    def check(self, record: WalRecord, names: list[str]) -> int:
        """Check the tasks that a record has removed, and count them."""
        writer = next(each for each in self._writers if each.restored_at is None or record.index <= each.restored_at)
        unread = self._unread[writer.cluster_id]
        while unread and unread[-1][0] < record.seq:
            self._tasks |= archive.tasks_in(self._folder, unread.pop()[1])
        if missing := [name for name in names if name not in self._tasks]:
            raise Corrupt(f"no file has the task {missing[0]}, which record {record.seq} has removed")
        found = hash_of_entries({name: self._tasks.pop(name) for name in names})
        if record.decided_on and found not in record.decided_on.values():
            raise Corrupt(f"the archived tasks are not those that record {record.seq} has removed: {', '.join(names)}")
        return len(names)


def _parts(gap: range, removals: dict[int, bool]) -> Iterator[tuple[range, bool]]:
    """Split a gap into the records that the archive should have (True), and those that left without one (False).

    ``removals`` says of each removal, by its last record, whether it was archived. It lacks those whose own record is
    in a gap. These count like the next one, and as archived if they end the gap.
    """
    ends = {gap[-1]: True} | {seq: is_archived for seq, is_archived in removals.items() if seq in gap}
    start = gap.start
    for is_archived, alike in groupby(sorted(ends), ends.__getitem__):
        stop = max(alike) + 1
        yield range(start, stop), is_archived
        start = stop


def _before(first: archive.ArchivedStep) -> Links:
    """The ends of the chains before a record, as it states them itself."""
    try:
        decided = msgspec.json.decode(first.step.decision, type=DecisionRecord)
    except UNREADABLE as error:
        raise Corrupt(f"{first.path}: decision record does not decode: {error}") from None
    return Links(first.seq - 1, wal.decode(first.step.record).prev_record_hash, None, decided.prev_dr, "")


def _as(value: object, kind: Any) -> Any:
    return msgspec.convert(value, kind)
