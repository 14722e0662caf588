"""Stores the record of a run of `swoosh up`, and makes the report from it, whether or not the cluster still runs."""

from __future__ import annotations

from contextlib import suppress

import msgspec
from msgspec.structs import replace

from cluster.agents.home import Home
from cluster.agents.interfaces import RepositoryError
from cluster.agents.local.files import log_file, nodes_folder, record_file
from cluster.agents.merging.takeover import takeover
from cluster.agents.policy.report import Report, RunRecord, RunState, report_of
from cluster.agents.workspace.resources import shortage
from cluster.runtime.clock import Clock
from swoosh.client import Board, ClientError, Policy
from swoosh.client.tasks import Seen
from swoosh.errors import UNREADABLE

ASK_SECONDS = 5.0
"""How long to wait for the cluster before the stored board is used."""


def store(home: Home, record: RunRecord) -> None:
    """Replace the stored record. A reader gets the old one or the new one, never a part.

    Raises:
        OSError: it cannot be written.
    """
    draft = record_file(home).with_suffix(".new")
    draft.write_bytes(msgspec.json.encode(record))
    draft.replace(record_file(home))


async def current_report(home: Home, clock: Clock) -> Report:
    """The report on the latest run: with the cluster's board if it answers, and else with the stored one.

    Raises:
        FileNotFoundError: there is neither.
    """
    project, is_up = home.membership().project, home.is_up
    board = await _read_board(home) if is_up or not nodes_folder(home).exists() else None
    record, now_ms = _load(home), clock.wall_us() // 1000
    if board is not None:
        record = record or RunRecord(
            project=project, as_of_ms=now_ms, rules=board.rules, tasks={}, state=RunState.STOPPED
        )
        record = replace(record, as_of_ms=now_ms, rules=board.rules, tasks=board.tasks)
    if record is None:
        raise FileNotFoundError(f"no report is stored for {home.top}, and its cluster does not answer; run `swoosh up`")
    if is_up and record.state is not RunState.RUNNING:  # a new run is just starting
        record = replace(record, state=RunState.RUNNING, error=None, warnings=(), halted={})
    elif not is_up and record.state is RunState.RUNNING:
        record = replace(record, state=RunState.KILLED)
    if board is None and (why := shortage([home.folder])):  # on a full disk, the run could not record that
        record = replace(record, halted={**record.halted, "this machine": why})
    return await report_on(home, record, now_ms, cluster_answers=board is not None)


async def report_on(home: Home, record: RunRecord, now_ms: int, *, cluster_answers: bool) -> Report:
    """The report on this record, and on what waits in the repository's target branch."""
    commits, command = None, None
    with suppress(RepositoryError):  # the remote is away; the rest of the report is still true
        commits, command = await takeover(home, record.rules)
    return report_of(
        record,
        now_ms=now_ms,
        cluster_answers=cluster_answers,
        commits=commits,
        take_over=command,
        log=str(log_file(home)),
    )


def _load(home: Home) -> RunRecord | None:
    try:
        return msgspec.json.decode(record_file(home).read_bytes(), type=RunRecord)
    except (FileNotFoundError, *UNREADABLE):  # a power failure may leave it empty
        return None


async def _read_board(home: Home) -> Seen | None:
    membership = home.membership()
    with suppress(ClientError):
        async with membership.client(home.key(), Policy(budget=ASK_SECONDS)) as client:
            return await Board(client, membership.project).read()
    return None
