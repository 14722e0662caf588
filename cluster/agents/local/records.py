"""Stores the record of a run of `swoosh up`, and makes the report from it, whether or not the cluster still runs."""

from __future__ import annotations

from contextlib import suppress

import msgspec
from msgspec.structs import replace

from cluster.agents.connecting import is_stopped, open_client, read_temporary_endpoints
from cluster.agents.home import Home
from cluster.agents.interfaces import RepositoryError
from cluster.agents.local.files import log_file, record_file
from cluster.agents.policy.notices import Notice, NoticeKind
from cluster.agents.policy.reports.report import Report, RunRecord, RunState, report_of
from cluster.agents.policy.views.source import Source
from cluster.agents.take.manual_merge import plan_manual_merge
from cluster.runtime.clock import Clock
from swoosh.client import Board, ClientError, Policy
from swoosh.client.task_index import changed_tasks
from swoosh.client.tasks import Snapshot
from swoosh.errors import UNREADABLE
from swoosh.state import BoardTask

ASK_SECONDS = 5.0
"""How long to wait for the cluster before the stored board is used."""
SMALL_BYTES = 64 * 1024
"""A record up to this size is always written whole."""


class RecordFile:
    """The stored record of the present run.

    The file has one JSON document a line: a whole record, and then later records with only the tasks that have changed.
    So storing costs as much as the change. The file is written anew before the later lines outgrow the first.
    """

    def __init__(self, home: Home) -> None:
        self._path = record_file(home)
        self._stored: RunRecord | None = None
        self._room = 0
        """How many bytes may still be appended."""

    def store(self, record: RunRecord) -> None:
        """Bring the file up to date. A reader gets the old record or the new one, never a part.

        Raises:
            OSError: it cannot be written.
        """
        if record is self._stored:
            return
        stored, self._stored = self._stored, None  # a failed write may leave half a line, so the next one starts anew
        if stored is None or self._room <= 0 or record.state is not RunState.RUNNING:
            draft = self._path.with_suffix(".new")
            self._room = draft.write_bytes(msgspec.json.encode(record)) - SMALL_BYTES
            draft.replace(self._path)
        else:
            changes = replace(record, tasks=changed_tasks(stored.tasks, record.tasks))
            with self._path.open("ab") as file:
                self._room -= file.write(b"\n" + msgspec.json.encode(changes))
        self._stored = record


def load(home: Home) -> RunRecord | None:
    """The stored record; None if there is none. A power failure may leave the file empty, or its last line cut off."""
    record, tasks = None, dict[str, BoardTask]()
    with suppress(FileNotFoundError, *UNREADABLE):
        for line in record_file(home).read_bytes().splitlines():
            record = msgspec.json.decode(line, type=RunRecord)
            tasks |= record.tasks
    return None if record is None else replace(record, tasks=tasks)


def last_base(home: Home) -> str:
    """The branch on which agents began in the latest run; empty if there was none."""
    record = load(home)
    return record.rules.base if record else ""


def updated(record: RunRecord, snapshot: Snapshot, now_ms: int) -> RunRecord:
    """The record with the board as it is now."""
    rules, tasks = snapshot.board
    queue, usage, pools = snapshot.queue, snapshot.usage, dict(snapshot.pools)
    return replace(record, as_of_ms=now_ms, rules=rules, tasks=tasks, queue=queue, usage=usage, pools=pools)


async def current_report(home: Home, clock: Clock) -> Report:
    """The report on the latest run: with the cluster's board if it answers, and else with the stored one.

    Raises:
        FileNotFoundError: there is neither.
    """
    from cluster.agents.workspace.resources import shortage

    project, answer = home.membership().project, await read_board(home)
    record, now_ms = load(home), clock.wall_us() // 1000
    if answer is not None:
        empty = RunRecord(project=project, as_of_ms=now_ms, rules=answer.board.rules, tasks={}, state=RunState.STOPPED)
        record = updated(record or empty, answer, now_ms)
    if record is None:
        raise FileNotFoundError(f"no report is stored for {home.top}, and its cluster does not answer; run `swoosh up`")
    record = _with_true_state(home, record)
    if answer is None and (why := shortage([home.folder])):  # on a full disk, the run could not record that
        record = replace(record, notices=(*record.notices, Notice(NoticeKind.MACHINE, why)))
    return await report_on(home, record, now_ms, cluster_answers=answer is not None and not is_stopped(home))


def current_source(home: Home, project: str, snapshot: Snapshot, now_ms: int) -> Source:
    """A board with what the latest run in this repository knows about it, so that a command sees the report's needs."""
    record = load(home)
    if record is None or record.project != project:
        return Source(project, snapshot, now_ms)
    return _with_true_state(home, updated(record, snapshot, now_ms)).source(now_ms)


def _with_true_state(home: Home, record: RunRecord) -> RunRecord:
    """The record, corrected if its run was killed, or if a new one is just starting."""
    if home.is_up == (record.state is RunState.RUNNING):
        return record
    if record.state is RunState.RUNNING:
        return replace(record, state=RunState.KILLED)
    return replace(record, state=RunState.RUNNING, error=None, warnings=(), notices=(), agents=(), halted={})


async def report_on(home: Home, record: RunRecord, now_ms: int, *, cluster_answers: bool) -> Report:
    """The report on this record, and on what waits in the repository's target branch."""
    from cluster.agents.take.outstanding import read_outstanding_work

    commits, command, work = None, None, None
    with suppress(
        RepositoryError, OSError
    ):  # the remote is away or the disk full; the rest of the report is still true
        commits, command = await plan_manual_merge(home, record.rules)
        work = await read_outstanding_work(home, record.board, record.queue)
    return report_of(
        record,
        now_ms=now_ms,
        cluster_answers=cluster_answers,
        commits=commits,
        take_over=command,
        outstanding=work,
        log=str(log_file(home)),
    )


async def read_board(home: Home) -> Snapshot | None:
    """The board, or None if the cluster is not running or does not answer."""
    temporary, policy = tuple(read_temporary_endpoints(home)), Policy(budget=ASK_SECONDS)
    if is_stopped(home) and not (temporary or home.is_up):
        return None
    membership, key = home.membership(), home.key()
    with suppress(ClientError):
        client = (
            replace(membership, endpoints=temporary).open_client(key, policy)
            if temporary
            else open_client(home, key, policy)
        )
        async with client:
            return await Board(client, membership.project).snapshot()
    return None
