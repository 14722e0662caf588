"""Stores the record of a run of `swoosh up`, and makes the report from it, whether or not the cluster still runs."""

from contextlib import suppress

import msgspec
from msgspec.structs import replace

from cluster.agents.policy.notices import StoredNotice
from cluster.agents.policy.reports.report import RunRecord, RunReport, RunState, build_run_report
from cluster.agents.policy.views.source import BoardViewInputs
from cluster.git.errors import RepositoryError
from cluster.local_cluster.connecting import (
    are_own_nodes_stopped,
    open_repository_client,
    read_temporary_node_endpoints,
)
from cluster.local_cluster.files import get_run_record_path, get_up_log_path
from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.clock import Clock
from cluster.runtime.durable import replace_file_atomically
from swoosh.client import Board, ClientError, Policy
from swoosh.client.task_index import find_changed_tasks
from swoosh.client.tasks import FullBoardSnapshot
from swoosh.errors import DECODE_OR_DEPTH_ERRORS
from swoosh.state import BoardTask
from swoosh.status.problem_codes import ProblemCode

BOARD_READ_TIMEOUT_SECONDS = 5.0
"""Limits how long to wait for the cluster's board before the board in the stored run record is used instead."""
FULL_REWRITE_BYTES_MAX = 64 * 1024
"""Is the size up to which the run record's file is always rewritten in full, instead of having changes appended."""


class RunRecordFile:
    """Writes the record of the current run of `swoosh up` to disk.

    The file has one JSON document per line: first a whole record, and then later records with only the tasks that have
    changed. So the cost of storing is proportional to the change. The file is rewritten before the appended lines
    become larger than the first line.
    """

    def __init__(self, home: RepositoryHome) -> None:
        self._path = get_run_record_path(home)
        self._stored: RunRecord | None = None
        self._room = 0
        """How many bytes may still be appended."""

    def write_record(self, record: RunRecord) -> None:
        """Bring the file up to date. A reader gets the old record or the new one, never a part.

        Raises:
            OSError: it cannot be written.
        """
        if record is self._stored:
            return
        stored, self._stored = self._stored, None  # a failed write may leave half a line, so the next one starts anew
        if stored is None or self._room <= 0 or record.state is not RunState.RUNNING:
            with replace_file_atomically(self._path, sync=False) as draft:
                self._room = draft.write_bytes(msgspec.json.encode(record)) - FULL_REWRITE_BYTES_MAX
        else:
            changes = replace(record, tasks=find_changed_tasks(stored.tasks, record.tasks))
            with self._path.open("ab") as file:
                self._room -= file.write(b"\n" + msgspec.json.encode(changes))
        self._stored = record


def load_run_record(home: RepositoryHome) -> RunRecord | None:
    """Return the stored record of the latest run of `swoosh up`, or None if no record is stored.

    Tolerate an empty file or a truncated last line, which a power failure may leave.
    """
    record = None
    tasks = dict[str, BoardTask]()
    with suppress(FileNotFoundError, *DECODE_OR_DEPTH_ERRORS):
        for line in get_run_record_path(home).read_bytes().splitlines():
            record = msgspec.json.decode(line, type=RunRecord)
            tasks |= record.tasks
    return None if record is None else replace(record, tasks=tasks)


def read_last_base_branch(home: RepositoryHome) -> str:
    """Return the branch on which agents began in the latest run, or an empty string if there was no run."""
    record = load_run_record(home)
    return record.rules.base if record else ""


def apply_board_snapshot(record: RunRecord, snapshot: FullBoardSnapshot, now_ms: int) -> RunRecord:
    """Return a copy of the record that contains the current board."""
    rules, tasks = snapshot.board
    queue = snapshot.queue
    usage = snapshot.usage
    pools = dict(snapshot.pools)
    record = replace(record, rules=rules, tasks=tasks, council=snapshot.board.council, hold=snapshot.board.hold)
    return replace(record, as_of_ms=now_ms, queue=queue, usage=usage, pools=pools)


async def build_current_report(home: RepositoryHome, clock: Clock) -> RunReport:
    """Build the report on the latest run. Use the cluster's board if it responds, and otherwise the stored one.

    Raises:
        FileNotFoundError: neither is available.
    """
    from cluster.local_cluster.resources import describe_disk_shortage

    project = home.read_membership().project
    answer = await try_read_board(home)
    record = load_run_record(home)
    now_ms = clock.wall_us() // 1000
    if answer is not None:
        empty = RunRecord(project=project, as_of_ms=now_ms, rules=answer.board.rules, tasks={}, state=RunState.STOPPED)
        record = apply_board_snapshot(record or empty, answer, now_ms)
    if record is None:
        raise FileNotFoundError(f"no report is stored for {home.top}, and its cluster does not answer; run `swoosh up`")
    record = _correct_stale_run_state(home, record)
    if answer is None and (why := describe_disk_shortage([home.folder])):
        # On a full disk, the run could not record that.
        record = replace(record, notices=(*record.notices, StoredNotice(ProblemCode.MACHINE, why)))
    return await build_report_from_record(
        home, record, now_ms, cluster_answers=answer is not None and not are_own_nodes_stopped(home)
    )


def build_board_view_source(
    home: RepositoryHome, project: str, snapshot: FullBoardSnapshot, now_ms: int
) -> BoardViewInputs:
    """Combine a board ``snapshot`` with this repository's latest run record.

    With the result, a command lists the same items that need a person's attention as `swoosh report` does.
    """
    record = load_run_record(home)
    if record is None or record.project != project:
        return BoardViewInputs(project, snapshot, now_ms)
    return _correct_stale_run_state(home, apply_board_snapshot(record, snapshot, now_ms)).build_view_source(now_ms)


def _correct_stale_run_state(home: RepositoryHome, record: RunRecord) -> RunRecord:
    """Return the record with its ``state`` corrected if the recorded run of `swoosh up` was killed, or if a new run
    is just starting.
    """
    if home.is_swoosh_up_running == (record.state is RunState.RUNNING):
        return record
    if record.state is RunState.RUNNING:
        return replace(record, state=RunState.KILLED)
    return replace(record, state=RunState.RUNNING, error=None, warnings=(), notices=(), agents=(), halted={})


async def build_report_from_record(
    home: RepositoryHome, record: RunRecord, now_ms: int, *, cluster_answers: bool
) -> RunReport:
    """Build the report on this record, including the work that waits in the repository's target branch."""
    from cluster.agents.take.manual_merge import build_manual_merge_advice
    from cluster.agents.take.outstanding import read_work_missing_from_user_branch

    commits = None
    command = None
    work = None
    # If the remote is away or the disk is full, the rest of the report is still true.
    with suppress(RepositoryError, OSError):
        commits, command = await build_manual_merge_advice(home, record.rules)
        work = await read_work_missing_from_user_branch(home, record.board, record.queue)
    return build_run_report(
        record,
        now_ms=now_ms,
        cluster_answers=cluster_answers,
        commits=commits,
        take_over=command,
        outstanding=work,
        log=str(get_up_log_path(home)),
    )


async def try_read_board(home: RepositoryHome) -> FullBoardSnapshot | None:
    """Return a snapshot of the board, or None if the cluster is not running or does not respond."""
    temporary = tuple(read_temporary_node_endpoints(home))
    policy = Policy(budget=BOARD_READ_TIMEOUT_SECONDS)
    if are_own_nodes_stopped(home) and not (temporary or home.is_swoosh_up_running):
        return None
    membership = home.read_membership()
    with suppress(ClientError):
        client = (
            replace(membership, endpoints=temporary).open_client(None, policy)
            if temporary
            else open_repository_client(home, None, policy)
        )
        async with client:
            return await Board(client, membership.project).snapshot()
    return None
