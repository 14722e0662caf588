"""Implements ``swoosh log``, which prints a project's history from the cluster and from the archive."""

import sys
from collections.abc import Iterator
from itertools import chain, pairwise, takewhile
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click
import msgspec

from cluster.agents.policy.reports import log_entries
from cluster.cli.common.completion import complete_task_id
from cluster.cli.common.connection import CommandConnection, add_connection_options
from cluster.cli.common.errors import exit_on_storage_error
from cluster.cli.common.formatting import shorten_hash, shorten_principal
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.options import EXISTING_FOLDER
from cluster.cli.common.output import print_json
from cluster.cli.common.project_options import project_option
from cluster.cli.common.queries import warn_if_before_project
from cluster.cli.common.times import TIME, TIME_HELP, require_ordered_period
from cluster.cli.projects.log_filter import LogFilter
from cluster.cli.projects.log_subjects import describe_subject, iter_guard_reasons
from cluster.runtime.time_text import ParsedTime, format_exact_time
from swoosh.client import Board, Client
from swoosh.client.client import RESYNC_EVENT_ID
from swoosh.proposal import CLUSTER

if TYPE_CHECKING:
    from cluster.storage.archive import ArchivingCluster

_HEADINGS = f"{'SEQ':>6} {'INDEX':>8} {'TIME':<32} {'TRANSITION':<36} {'STATE-HASH':<12} {'SIGNER':<12} WINDOW, SUMMARY"


@click.command(epilog="Example: swoosh log --project atlas --since 8h --signer pat --why")
@project_option
@click.option(
    "--from",
    "start",
    type=click.IntRange(min=1),
    default=1,
    show_default=True,
    help="Begin at the transition with this sequence number.",
)
@click.option("--since", type=TIME, help=f"Only the steps from this time on. {TIME_HELP}")
@click.option("--until", type=TIME, help="Only the steps up to this time.")
@click.option(
    "--signer",
    "signers",
    multiple=True,
    metavar="NAME",
    help="Only the steps of this key, by its name or principal; repeatable.",
)
@click.option(
    "--transition",
    "transitions",
    multiple=True,
    metavar="NAME",
    help="Only this transition, or those that match a pattern such as 'TASK_*'; repeatable.",
)
@click.option("--why", is_flag=True, help="Below each step, show the reasons for which its guards allowed it.")
@click.option("--follow", is_flag=True, help="Keep printing new transitions until interrupted.")
@click.option("--task", metavar="ID", shell_complete=complete_task_id, help="Only the steps about this task.")
@click.option(
    "--archive", type=EXISTING_FOLDER, help="The folder of the archive. Begin with the records that are there."
)
@add_connection_options
def log(
    connection: CommandConnection,
    project: str,
    start: int,
    since: ParsedTime | None,
    until: ParsedTime | None,
    signers: tuple[str, ...],
    transitions: tuple[str, ...],
    why: bool,
    follow: bool,
    task: str | None,
    archive: Path | None,
) -> None:
    """Show a project's history, with one line for each accepted transition.

    Each line has the transition's sequence number, log index, time, name, state hash, signer and window, and ends with
    who did what. `swoosh state --at` takes the index or the time, and shows the project after this transition. The JSON
    output has the whole record, and `signer_name`, `tasks` and `summary`.

    With --archive, it exits with 1 if a record is missing or altered. `swoosh verify --archive` checks more.
    """
    require_ordered_period(since, until)
    if follow and until:
        raise click.UsageError("--follow has no end, so leave out --until")
    selection = LogFilter(since, until, signers, transitions)
    if transitions:
        selection.warn_of_unknown_transitions()

    async def show(client: Client) -> None:
        if await client.state(project, projection=["HLCLast"]) is None:
            if not follow:
                exit_with_error(f"there is no project {project}; `swoosh projects` lists them")
            print_message(f"There is no project {project} yet; waiting for it.")
        elif task and not follow and task not in (await Board(client, project).excerpt(task)).shown:
            exit_with_error(f"there is no task {task}; `swoosh tasks --all` lists them")
        board = Board(client, project)
        if latest := until or since:
            await warn_if_before_project(client, project, latest.end_us)
        if signers:
            selection.warn_of_unknown_signers(await board.names())
        first = await selection.skip_old_records(client, project, start)
        printer = _LogPrinter(
            board, first, task, archive, selection, as_json=connection.is_json_output, shows_reasons=why
        )
        if sys.stdout.isatty() and not connection.is_json_output:  # scripts expect only records
            click.echo(_HEADINGS)
        await printer.print_new_records()
        if follow:
            async for _ in client.watch(project, after=RESYNC_EVENT_ID):
                await printer.print_new_records()
        if not printer.has_printed and (since or until or signers or transitions):
            print_message(f"No step of the project {project} matches. Changes of keys and settings are in {CLUSTER}.")
        if archive is not None and printer.has_gap:
            raise click.exceptions.Exit(1)

    connection.run_with_client(show)


class _LogPrinter:
    """Prints a project's records from the sequence number ``start`` on that ``task`` and ``selection`` allow."""

    def __init__(
        self,
        board: Board,
        start: int,
        task: str | None,
        archive: Path | None,
        selection: LogFilter,
        *,
        as_json: bool,
        shows_reasons: bool,
    ) -> None:
        self._selection = selection
        self._shows_reasons = shows_reasons
        self.has_printed = False
        self._board = board
        self._next = start
        self._task = task
        self._archive = archive
        self._as_json = as_json
        self._names: dict[str, str] = {}
        self._has_warned = self.has_gap = False

    async def print_new_records(self) -> None:
        """Print the project's records that have not been printed yet.

        If an archive is given, fill each gap in the cluster's records from the archive. A gap can appear at any point,
        since the cluster may remove old records while they are being printed.
        """
        client = self._board.client
        project = self._board.project
        async for record in client.wal(project, start=self._next, skip_removed=True):
            if self._archive is not None and record["seq"] > self._next:
                for each in _read_archived_records(
                    self._archive, await _list_clusters_that_wrote_archive(client), self._next, record
                ):
                    await self._print_record_if_selected(each)
            await self._print_record_if_selected(record)
            if self._selection.is_past_end(record):
                return

    async def _print_record_if_selected(self, record: dict[str, Any]) -> None:
        if record["seq"] > self._next and not self._selection.is_before_start(record):
            self.has_gap = True
            hint = f"{self._archive} lacks them." if self._archive else "If they were archived, --archive shows them."
            print_message(f"Records {self._next} to {record['seq'] - 1} were removed from the cluster. {hint}")
        self._next = record["seq"] + 1
        if self._task and log_entries.omits_affected_task_ids(record) and not self._has_warned:
            self._has_warned = True
            print_message("Some steps from before statechart 5 do not name their task, and are left out.")
        if self._task is None or self._task in log_entries.list_record_tasks(record):
            await self._print_record(record)

    async def _print_record(self, record: dict[str, Any]) -> None:
        signer = log_entries.get_acting_principal(record)
        if signer not in self._names:  # an agent may have been registered since; a node's own steps have no name
            self._names |= {signer: "", **await self._board.names()}
        if not self._selection.selects(record, self._names):
            return
        self.has_printed = True
        summary = log_entries.describe_log_record(record, self._names)
        if self._as_json:
            named = {
                "signer_name": self._names[signer] or None,
                "tasks": log_entries.list_record_tasks(record),
                "summary": summary,
            }
            print_json(record | named)
            return
        if not log_entries.describe_logged_action(record):
            summary = f"{summary or shorten_principal(signer)}: {describe_subject(record, self._names)}"
        # `swoosh state --at` needs the exact time. The record's HLC is earlier, and would select the state before it.
        columns = (
            f"{record['seq']:>6} {record['index']:>8} "
            f"{format_exact_time(record['timestamp'])} {record['transition_name']:<36} "
            f"{shorten_hash(record['state_post_hash'])} "
            f"{shorten_principal(record['signer'])} {record['window_id'] or '-'}"
        )
        click.echo(f"{columns} {summary}".rstrip())
        if self._shows_reasons:
            for line in iter_guard_reasons(record, self._names):
                click.echo(f"{'':>16}{line}")


async def _list_clusters_that_wrote_archive(client: Client) -> list[ArchivingCluster]:
    """List the clusters that may have written to this cluster's archive, oldest first.

    The list has the earlier clusters from which this cluster was restored, and then the cluster itself.
    """
    from cluster.storage.archive import ArchivingCluster
    from swoosh.restore import RESTORED_RECORD_NAME

    sources = [
        each["evidence"][0] async for each in client.wal(CLUSTER) if each["transition_name"] == RESTORED_RECORD_NAME
    ]
    earlier = [
        ArchivingCluster(cluster_id, int(index)) for cluster_id, _, index in (each.rpartition("@") for each in sources)
    ]
    return [*earlier, ArchivingCluster((await client.health())["cluster_id"])]


def _read_archived_records(
    folder: Path, writers: list[ArchivingCluster], start: int, kept: dict[str, Any]
) -> Iterator[dict[str, Any]]:
    """Yield the records in the archive ``folder``, beginning at the sequence number ``start``.

    Stop before ``kept``, which is the next record that the cluster still has. Yield a record only after the following
    record has confirmed its hash. End the command if a hash does not match.
    """
    from cluster.storage import archive  # with it comes the store, which takes long to load
    from swoosh import wal

    with exit_on_storage_error():
        steps = archive.read_archived_steps(archive.DiskArchiveFolder(folder), writers, kept["project"], start)
        stored = (each.step.record for each in takewhile(lambda each: each.seq < kept["seq"], steps))
        hashed = ((msgspec.json.decode(data), wal.compute_record_hash(data)) for data in stored)
        for (record, record_hash), (after, _) in pairwise(chain(hashed, [(kept, "")])):
            if after["seq"] == record["seq"] + 1 and after["prev_record_hash"] != record_hash:
                exit_with_error(
                    f"record {record['seq']} or {after['seq']} in {folder} is altered; see `swoosh verify --archive`"
                )
            yield record
