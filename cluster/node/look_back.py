"""Reconstructs earlier states of projects in a child process (cluster/integrity/earlier_state.py), one at a time.

The node only sends that process the entries that it asks for, in slices, and checks the result against its records. So
a reconstruction hardly delays callers or consensus, however far back it goes. The history of log entries may outlast
the records of a project, but no state is shown whose records have been removed.
"""

import asyncio
from asyncio.subprocess import Process
from collections.abc import Iterator
from contextlib import AsyncExitStack
from typing import Any

import msgspec
import structlog

from cluster.integrity.earlier_state import (
    TOO_OLD_REASON,
    AncestorCluster,
    LedgerKey,
    PastStateQuery,
    PastStateResult,
    ReconstructedState,
    ReplayedStep,
    StateNotKept,
)
from cluster.raft.driver import Raft
from cluster.runtime.children import ChildProcess, ProcessGroupMode, StdioTarget, build_python_command
from cluster.runtime.clock import Clock, wait_for_future_or_deadline
from cluster.storage.history import FRAME_LENGTH_BYTES, History, LogMark, encode_frame
from cluster.storage.store import Store
from swoosh import idempotency, limits, state, wal
from swoosh.genesis import Genesis, RestoreOrigin, cluster_id, iter_genesis_lineage
from swoosh.outcome import Code, Unavailable, build_not_admitted_response
from swoosh.state import Project, Row

ROWS_PER_SLICE = 64
"""This many idempotency keys are looked up, or this many rows are decoded, before other requests get a turn."""
LATEST_LOG_POSITION = limits.INTEGER_MAX
"""This number is greater than every log index and every timestamp, so it stands for the end of the log."""

_log = structlog.get_logger(__name__)


class PastState(msgspec.Struct, frozen=True):
    """Holds a project's state after the log entry at ``index``, and the steps that led to that state if they were
    requested.

    ``project`` is None if the project did not exist yet.
    """

    index: int
    project: Project | None
    steps: list[ReplayedStep]


class PastStateReader:
    """Reconstructs earlier states of projects, as far back as this node's history reaches."""

    def __init__(self, history: History, genesis: Genesis, store: Store, raft: Raft, clock: Clock) -> None:
        self.history = history
        self._earlier = tuple(_list_ancestor_clusters(genesis))
        self._cluster_id = cluster_id(genesis)
        self._store = store
        self._raft = raft
        self._clock = clock
        self._semaphore = asyncio.Semaphore(1)  # protects no data: it limits these reads to one processor

    def find_oldest_state_index(self, project: str) -> int | None:
        """Return the log index of the project's oldest state that can be reconstructed, or None if the node has no
        history yet.
        """
        removed = self._store.read_removed_records_summary(project)
        lower_bound = max(self._store.erased_at, removed.index if removed else 0)
        return next((max(part.begin.index, lower_bound) for part in self.history.list_parts()), None)

    async def read_past_state(
        self, project: str, upto: LogMark, deadline: float, *, since: LogMark | None = None, steps_max: int = 0
    ) -> PastState | StateNotKept | Unavailable:
        """Reconstruct a project's state at the log position ``upto``, by ``deadline`` (monotonic seconds).

        With ``since``, also return up to ``steps_max`` of the steps that led from the position ``since`` to that state.
        """
        if (since or upto).index < self._store.erased_at:
            return StateNotKept(self._erasure_explanation)
        directory = str(self.history.directory.absolute())
        question = PastStateQuery(directory, self._cluster_id, project, upto, since, steps_max, self._earlier)
        work = asyncio.ensure_future(self._reconstruct_and_verify_state(question))
        try:
            if await wait_for_future_or_deadline(self._clock, deadline, work):
                return work.result()
        finally:
            work.cancel()
        return build_not_admitted_response(Code.OVERLOADED, "the earlier state could not be computed in time")

    async def _reconstruct_and_verify_state(self, question: PastStateQuery) -> PastState | StateNotKept:
        async with self._semaphore:
            answer = await self._run_child_process(question)
        if answer == StateNotKept(TOO_OLD_REASON) and self._store.erased_at:
            return StateNotKept(f"{TOO_OLD_REASON}; {self._erasure_explanation}")
        if isinstance(answer, StateNotKept):
            return answer
        project = await self._load_project_from_rows(question.project, answer.rows) if answer.rows else None
        if project is not None and (refusal := self._refuse_if_data_was_removed(project, answer)):
            return refusal
        if project is not None and project.seq and not self._matches_stored_wal_record(project):
            _log.error("an earlier state contradicts the records", project=project.id, seq=project.seq, at=answer.at)
            return StateNotKept("replaying this node's log does not give the recorded state; ask another node")
        return PastState(answer.at.index, project, answer.steps)

    async def _run_child_process(self, question: PastStateQuery) -> PastStateResult:
        """Start a child process, and have it compute the requested state."""
        child = ChildProcess(
            build_python_command("cluster.integrity.earlier_state"),
            stdin=StdioTarget.PIPE,
            stdout=StdioTarget.PIPE,
            stderr=StdioTarget.INHERITED,
            group=ProcessGroupMode.INHERITED,
        )
        async with AsyncExitStack() as stack:
            try:
                process = await stack.enter_async_context(child.run_during_block())
            except OSError as error:
                return StateNotKept(f"the process that computes the earlier state cannot be started: {error}")
            try:
                return await self._exchange_with_child(process, question)
            except asyncio.IncompleteReadError, ConnectionError:
                return StateNotKept(
                    "the process that computes the earlier state failed; the output of this node says why"
                )

    async def _exchange_with_child(self, process: Process, question: PastStateQuery) -> PastStateResult:
        assert process.stdin is not None and process.stdout is not None
        process.stdin.write(encode_frame(question))
        while True:
            message: int | list[LedgerKey] | PastStateResult = await _read_frame(
                process.stdout, int | list[LedgerKey] | PastStateResult
            )
            if isinstance(message, int):
                process.stdin.write(encode_frame(self._raft.read_entry_payloads(message)))
            elif isinstance(message, list):
                process.stdin.write(encode_frame(await self._read_ledger_entries(message)))
            else:
                return message

    async def _read_ledger_entries(self, keys: list[LedgerKey]) -> list[tuple[str, str, bytes]]:
        """Read the stored outcomes for these idempotency keys. Keys without an outcome are left out."""
        entries = []
        for number, (project, key) in enumerate(keys):
            if number % ROWS_PER_SLICE == 0:
                await self._clock.sleep(0)
            if (entry := self._store.ledger(project, key)) is not None:
                entries.append((project, key, idempotency.encode(entry)))
        return entries

    async def _load_project_from_rows(self, project: str, rows: list[Row]) -> Project:
        steps = state.load_project_in_steps(project, [(path, data) for path, data in rows if data is not None])
        while True:
            try:
                for _ in range(ROWS_PER_SLICE):
                    next(steps)
            except StopIteration as done:
                assembled: Project = done.value
                return assembled
            await self._clock.sleep(0)

    @property
    def _erasure_explanation(self) -> str:
        return f"entry {self._store.erased_at} has erased a project, and with it all earlier states"

    def _refuse_if_data_was_removed(self, project: Project, answer: ReconstructedState) -> StateNotKept | None:
        """Return a refusal if the reconstructed ``answer`` would show data from before an erasure, or from records
        that were removed. Otherwise, return None.
        """
        erased_at = self._store.erased_at
        step = next(iter(answer.steps), None)
        if answer.at.index < erased_at or (step and step.index <= erased_at):  # that step's changes show what it erased
            return StateNotKept(self._erasure_explanation)
        removed = self._store.read_removed_records_summary(project.id)
        if removed and (project.seq < removed.seq or (step and step.seq <= removed.seq)):
            return StateNotKept(f"records 1 to {removed.seq} of {project.id} were removed")
        return None

    def _matches_stored_wal_record(self, project: Project) -> bool:
        """Return whether the hashes of the reconstructed ``project`` match the stored WAL record that has the same
        sequence number.
        """
        if (removed := self._store.read_removed_records_summary(project.id)) and removed.seq == project.seq:
            return (removed.record_hash, removed.state_hash) == (project.wal_head, project.state_hash)
        record = self._store.read_wal_record(project.id, project.seq)
        if record is None or wal.compute_record_hash(record) != project.wal_head:
            return False
        return wal.decode_wal_record(record).state_post_hash == project.state_hash


def _list_ancestor_clusters(genesis: Genesis) -> Iterator[AncestorCluster]:
    """Yield the clusters from which the cluster with this ``genesis`` was restored, the latest first."""
    for each in iter_genesis_lineage(genesis):
        if isinstance(each.origin, RestoreOrigin):
            yield AncestorCluster(cluster_id(each.origin.genesis), each.origin.index)


async def _read_frame(answers: asyncio.StreamReader, kind: Any) -> Any:
    size = int.from_bytes(await answers.readexactly(FRAME_LENGTH_BYTES))
    return msgspec.msgpack.decode(await answers.readexactly(size), type=kind)
