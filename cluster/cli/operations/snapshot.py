"""Implements ``swoosh snapshot``, which takes snapshots, writes them to backup files, and lists them.

A node keeps its newest snapshots in its own data directory (``snapshots/<index>``). A backup is a snapshot that is
packed into one file (cluster/storage/backup.py). ``swoosh init --from-snapshot`` makes a new cluster from a backup. An
existing node is never restored to a backup.
"""

from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from dataclasses import replace
from http import HTTPStatus
from pathlib import Path
from typing import Any

import aiohttp
import click
import msgspec

from cluster.cli.common.connection import CommandConnection, add_connection_options
from cluster.cli.common.errors import exit_on_storage_error, run_async_command
from cluster.cli.common.formatting import shorten_hash
from cluster.cli.common.messages import CommandFailed, exit_with_error, print_message, show_transfer_progress
from cluster.cli.common.options import EXISTING_FILE, add_unsupported_command
from cluster.cli.common.output import output_option, print_json, print_table
from cluster.cli.common.project_options import create_key_option
from cluster.cli.operations.health_survey import (
    RELAY_ATTEMPTS,
    ClusterHealthSurvey,
    HealthReport,
    add_remaining_members,
    fetch_health_of_endpoints,
    fetch_health_of_members,
)
from cluster.network.node_list import TARGET_NODE_HEADER
from cluster.runtime.clock import SystemClock
from cluster.runtime.paths import exists, is_dir, is_file
from cluster.runtime.process import unwind_on_sigterm
from cluster.storage import backup
from cluster.storage.backup import BackupContents
from cluster.storage.history import describe_damaged_files
from cluster.storage.snapshots import MANIFEST_FILE_NAME, read_manifest
from swoosh.client import Key, answers
from swoosh.client.transport import (
    ProxyUpstream,
    RequestNotSent,
    ResponseLost,
    build_http_reply,
    describe_request_error,
    name_error,
)
from swoosh.errors import CorruptDataError
from swoosh.outcome import Code
from swoosh.proposal import CLUSTER
from swoosh.regions.backups import BACKUP_FAILED, BACKUP_FINISHED, FAILURE_REASON_CHARS_MAX

POLL_INTERVAL_SECONDS = 0.5
SNAPSHOT_TIMEOUT_SECONDS = 600.0
"""Is the time that `swoosh snapshot save` waits for the node to complete the requested snapshot.

The time is long, because a slow disk, or a copy to another file system, takes a while.
"""
DOWNLOAD_IDLE_TIMEOUT_SECONDS = 600.0
"""Is the time without data after which the download of a backup fails.

It is long, because the node reads every file of the snapshot once before it sends the first byte.
"""
FAILURE_REPORT_INTERVAL_SECONDS = 3600
"""A failing job repeats itself every few minutes, and the cluster keeps each report for good."""
DOWNLOAD_CHUNK_BYTES = 1 << 20
SNAPSHOT_COLUMNS = ("NODE", "INDEX", "TERM", "HLC", "CLUSTER-HASH")

SnapshotListing = dict[str, Any]
"""Holds one node's response to ``GET /snapshots``."""


@click.group()
def snapshot() -> None:
    """Take, list and inspect snapshots and backups."""


@snapshot.command(epilog="Example: swoosh snapshot save backup.snap --key admin.pem")
@click.argument("file", required=False, type=click.Path())
@click.option(
    "--keep",
    type=click.IntRange(1),
    help="If FILE is a directory: keep this many of the cluster's newest backups there, and remove the older ones.",
)
@create_key_option("A key with the role backup or admin")
@click.option("--wait/--no-wait", default=True, show_default=True, help="Wait until the snapshot is complete.")
@add_connection_options
def save(connection: CommandConnection, file: str | None, keep: int | None, key: Key, wait: bool) -> None:
    """Take a snapshot, and with FILE, save it as a backup.

    The node at the first endpoint that answers takes the snapshot. If that node is not ready but another node is, the
    ready node takes the snapshot instead.

    If FILE is a directory, the backup is saved there, and is named after the cluster and the log index. A FILE that
    ends with / is a directory, and is created if it is missing.

    The backup is verified, and then reported to the cluster, so that `swoosh status` shows its age. With --keep, as
    in a nightly job, a failure is reported too.

    A snapshot of a large store, or on a slow disk, takes a while; --timeout does not limit that.

    Each backup is complete; there are no incremental backups. A deployed cluster runs this command at about 03:00 UTC,
    or at 03:00 of the machine's time under systemd. On Kubernetes, backup.schedule and backup.keep in values.yaml
    change the time and the number of backups. Elsewhere, run this command from cron for further backups.
    """
    if file is None:
        if keep:
            raise click.UsageError("--keep needs a directory for the backups, such as backups/")
        connection, report = run_async_command(_choose_snapshot_node(connection))
        listing = run_async_command(_request_snapshot(connection, key, report, wait=wait))
        _print_snapshot_listings(connection, listing, [listing])
        return
    try:
        _save_and_prune(connection, file, keep, key)
    except CommandFailed as failure:
        if keep:
            run_async_command(_report_failed_backup(connection, key, failure.error))
        raise


def _save_and_prune(connection: CommandConnection, file: str, keep: int | None, key: Key) -> None:
    place = Path(file)
    if file.endswith("/"):
        with exit_on_storage_error():
            place.mkdir(mode=0o700, parents=True, exist_ok=True)
    if keep and not is_dir(place):
        raise click.UsageError(f"--keep needs a directory, and {file} is none. To create it, write {file}/")
    if is_file(place):
        exit_with_error(f"{file} exists, and is not overwritten; choose another name")
    if not is_dir(place.parent):
        exit_with_error(f"there is no directory {place.parent}; create it, or choose another place for the backup")
    connection, report = run_async_command(_choose_snapshot_node(connection))
    with unwind_on_sigterm():
        written = run_async_command(_save_backup(connection, key, report, place))
    contents = backup.read_backup_table_of_contents(written)
    if not report["missing"]:  # otherwise its data may be of any age
        run_async_command(_report_finished_backup(connection, key, contents))
    if keep:
        with exit_on_storage_error():
            for old in backup.prune_backups(written, keep):
                print_message(f"removed {old}")
    _print_backup(written, contents, as_json=connection.is_json_output)


async def _choose_snapshot_node(connection: CommandConnection) -> tuple[CommandConnection, HealthReport]:
    """Choose the node that is to take a snapshot. A node that is not ready may have old data.

    Return a connection whose first endpoint answers, and the health report of the chosen node.
    """
    errors: list[str] = []
    for place, endpoint in enumerate(connection.endpoints):
        found = await fetch_health_of_endpoints([endpoint], connection.timeout, cluster_id=connection.cluster_id)
        if found.reports:
            answering = replace(connection, endpoints=(*connection.endpoints[place:], *connection.endpoints[:place]))
            return answering, await _prefer_ready_node(answering, found)
        errors += found.silent.values()
    exit_with_error("; ".join(errors))


async def _prefer_ready_node(connection: CommandConnection, found: ClusterHealthSurvey) -> HealthReport:
    """Return the only report in ``found`` if its node is ready, or else that of a ready member, if there is one."""
    [first] = found.reports.values()
    if not first["missing"]:
        return first
    found = await add_remaining_members(found, connection.timeout, connection.token)
    if ready := next((each for each in found.reports.values() if not each["missing"]), None):
        return ready
    print_message(f"No ready node answers, so the snapshot of {first['node']} may lack the newest changes.")
    return first


async def _repeat_until_node_is_reached(send: Callable[[], Awaitable[object]], seconds: float) -> None:
    """Send an order that is harmless to repeat. A balancer may give it to a node that cannot pass it on."""
    clock = SystemClock()
    deadline = clock.monotonic() + seconds
    for attempt in range(1, RELAY_ATTEMPTS + 1):
        try:
            await send()
        except (answers.Unavailable, answers.Rejected) as error:
            is_refused = isinstance(error, answers.Rejected) and error.code != Code.OUTCOME_UNKNOWN
            if is_refused or attempt == RELAY_ATTEMPTS or clock.monotonic() >= deadline:
                raise
        else:
            return


async def _request_snapshot(
    connection: CommandConnection, key: Key, report: HealthReport, *, wait: bool = True
) -> SnapshotListing:
    """Ask the node of ``report`` to take a snapshot, and return that node's list of snapshots.

    With ``wait``, return only once the new snapshot is complete.
    """
    endpoint = connection.endpoints[0]
    clock = SystemClock()
    deadline = clock.monotonic() + max(SNAPSHOT_TIMEOUT_SECONDS, connection.timeout)
    connection = connection.to_node(node := report["node"], endpoint)
    wanted = report["consensus"]["last_applied"]
    async with connection.create_client(key) as client:
        await _repeat_until_node_is_reached(lambda: client.order("snapshot", node, endpoint), connection.timeout)
    if wait:
        print_message("Waiting for the snapshot.")
    while True:
        listing = await _fetch_snapshot_listing(connection)
        if not wait or any(each["lastAppliedIndex"] >= wanted for each in listing["snapshots"]):
            return listing
        if clock.monotonic() >= deadline:
            exit_with_error(
                f"{node} accepted the request but has no snapshot at index {wanted} yet; see swoosh snapshot list"
            )
        await clock.sleep(POLL_INTERVAL_SECONDS)


async def _save_backup(connection: CommandConnection, key: Key, report: HealthReport, file: Path) -> Path:
    """Request a snapshot, and stream it to a file. Return the file's path."""
    async with connection.create_client(key) as client:
        listing = await _request_snapshot(connection, key, report)
        if is_dir(file):
            index, state = (listing["snapshots"][-1][name] for name in ("lastAppliedIndex", "cluster_hash"))
            with exit_on_storage_error():
                prefix = backup.choose_backup_prefix(file, report["cluster_id"], report.get("bootstrap"), index, state)
            file = backup.build_backup_path(file, prefix, index)
            if exists(file):
                with exit_on_storage_error():
                    backup.verify_backup(file)
                print_message("Nothing has changed since the last backup.")
                return file
        url = connection.endpoints[0].rstrip("/") + "/admin/backup"
        node = listing["node"]

        async def download() -> None:
            await download_backup(url, node, await client.signed_order("backup", node), file)

        await _repeat_until_node_is_reached(download, connection.timeout)
    return file


async def _report_finished_backup(connection: CommandConnection, key: Key, contents: BackupContents) -> None:
    """Tell the cluster about a backup. If that fails, only warn: the backup is good, and may be urgently needed."""
    inputs = {"index": contents.offer.manifest.last_applied_index}
    async with connection.create_client(key) as client:
        try:
            outcome = await client.propose(BACKUP_FINISHED, project=CLUSTER, inputs=inputs, on_stale="resubmit")
        except answers.Unavailable as error:
            problem = str(error)
        else:
            is_older_chart = isinstance(outcome, answers.Refused) and outcome.code == Code.UNKNOWN_TRANSITION
            if isinstance(outcome, answers.Accepted) or is_older_chart:
                return
            problem = str(outcome)
    print_message(f"The backup is complete, but `swoosh status` may not show it: {problem}")


async def _report_failed_backup(connection: CommandConnection, key: Key, error: str) -> None:
    """Tell the cluster why a backup has failed, if it has a leader to tell."""
    found = await fetch_health_of_endpoints(connection.endpoints, connection.timeout, cluster_id=connection.cluster_id)
    known = [each.get("backup", {}).get("failure") for each in found.reports.values()]
    if not found.leader or any(each and each["age_s"] < FAILURE_REPORT_INTERVAL_SECONDS for each in known):
        return
    reason = error if len(error) <= FAILURE_REASON_CHARS_MAX else f"{error[: FAILURE_REASON_CHARS_MAX - 1]}…"
    async with connection.create_client(key) as client:
        with suppress(answers.ClientError):
            outcome = await client.propose(
                BACKUP_FAILED, project=CLUSTER, inputs={"reason": reason}, on_stale="resubmit"
            )
            if isinstance(outcome, answers.Accepted):
                return
    print_message("`swoosh status` may not show this failure.")


async def download_backup(url: str, node: str, order: bytes, file: Path) -> None:
    """Download a node's newest snapshot to a new file, authorized by the signed ``order``."""
    upstream = ProxyUpstream()
    try:
        answer = await upstream.open(
            "POST",
            url,
            [("Content-Type", "application/json"), (TARGET_NODE_HEADER, node)],
            order,
            idle=DOWNLOAD_IDLE_TIMEOUT_SECONDS,
        )
        async with answer:
            if answer.status != HTTPStatus.OK:
                # This raises the node's refusal.
                answers.parse_read_response(build_http_reply(answer, await answer.read()), dict[str, Any])
            with (
                exit_on_storage_error(),
                backup.open_backup_for_writing(file) as archive,
                show_transfer_progress(file.name, answer.content_length) as advance,
            ):
                async for piece in answer.content.iter_chunked(DOWNLOAD_CHUNK_BYTES):
                    archive.write(piece)
                    advance(len(piece))
    except (RequestNotSent, ResponseLost, aiohttp.ClientError, TimeoutError) as error:
        exit_with_error(
            f"the backup's download failed, and nothing was written. "
            f"{node}: {describe_request_error(error) or name_error(error)}. "
            f"Try again. If {node} has stopped, the last line of its log says why"
        )
    finally:
        await upstream.close()


@snapshot.command(epilog="Example: swoosh snapshot inspect backup.snap")
@click.argument("file", type=EXISTING_FILE)
@output_option
def inspect(file: Path, output: str) -> None:
    """Check the backup in FILE, and show what it contains.

    It reads the whole file, and verifies every checksum.
    """
    with exit_on_storage_error():
        contents = backup.verify_backup(file)
    _print_backup(file, contents, as_json=output == "json")


@snapshot.command(name="list", epilog="Example: swoosh snapshot list my-cluster/node-1")
@click.argument("directory", required=False, type=click.Path(exists=True, path_type=Path))
@add_connection_options
def list_snapshots(connection: CommandConnection, directory: Path | None) -> None:
    """List snapshots or backups.

    Without DIRECTORY, it lists the snapshots on each node. With DIRECTORY, it lists the snapshots and backups in it.
    You can also name a single backup.
    """
    silent: dict[str, str] = {}
    if directory is not None:
        listings = list(_read_local_snapshot_listings(directory))
    else:
        found = run_async_command(fetch_health_of_members(connection))
        listings = [
            run_async_command(_fetch_snapshot_listing(connection.to_node(*each))) for each in found.endpoints.items()
        ]
        silent = found.silent
    _print_snapshot_listings(connection, listings, listings)
    for name, reason in silent.items():
        print_message(f"{name} is unavailable: {reason}")
    if silent.keys() & set(connection.endpoints):
        exit_with_error("the list is incomplete; see swoosh status")


add_unsupported_command(
    snapshot,
    "restore",
    "Not offered; run it to see how to restore instead.\n\n"
    "A node that was restored to an earlier state would have forgotten its votes.",
    "a snapshot is never restored into a voting node: the node would forget votes and entries that it has "
    "acknowledged, which could lead to two leaders. If one node is lost or damaged, start it with an empty disk or "
    "`swoosh serve --rejoin`, and it fetches the data from the others. If a majority is lost, create a new cluster "
    "with the old state: `swoosh restore DIRECTORY FILE`, or `swoosh init DIRECTORY --from-snapshot FILE`.",
)


async def _fetch_snapshot_listing(connection: CommandConnection) -> SnapshotListing:
    async with connection.create_client() as client:
        listing: SnapshotListing = await client.get("/snapshots")
        return listing


def _read_local_snapshot_listings(path: Path) -> Iterator[SnapshotListing]:
    """Yield a snapshot listing for each backup file at or in ``path``.

    If ``path`` is a directory, also yield one listing of all the snapshots in it.
    """
    inside = [path, *sorted(path.iterdir())] if is_dir(path) else [path]
    found = []
    for each in inside:
        try:
            if exists(each / MANIFEST_FILE_NAME):
                found.append(msgspec.to_builtins(read_manifest(each)))
            elif is_file(each):
                yield {
                    "node": str(each),
                    "snapshots": [msgspec.to_builtins(backup.read_backup_table_of_contents(each).offer.manifest)],
                }
        except (CorruptDataError, OSError) as error:
            print_message(str(error) if is_file(each) else f"{each}: {error}")
    if is_dir(path):
        yield {"node": str(path), "snapshots": sorted(found, key=lambda each: int(each["lastAppliedIndex"]))}


def _print_backup(file: Path, contents: BackupContents, *, as_json: bool) -> None:
    with exit_on_storage_error():
        damaged = backup.list_damaged_history_files(file)
    if damaged:
        print_message(f"WARNING: in this backup of {contents.offer.donor}, {describe_damaged_files(damaged)}")
    if as_json:
        print_json(contents)
        return
    offer = contents.offer
    oldest = contents.oldest_log_position
    rows = {
        "size": f"{file.stat().st_size:,} bytes, "
        f"{sum(each.size for _, each in contents.files_with_folders):,} unpacked",
        "cluster": contents.cluster_id,
        "node": offer.donor,
        "index": f"{offer.manifest.last_applied_index}, term {offer.manifest.term}",
        "last change": offer.manifest.last_applied_hlc,
        "cluster hash": offer.manifest.cluster_hash,
        "chart": offer.manifest.chart_hash,
        "earlier states": "none" if oldest is None else f"from index {oldest.index} on",
    }
    if damaged:
        rows["earlier states"] = "damaged"
    print_table(("BACKUP", str(file)), rows.items())


def _print_snapshot_listings(connection: CommandConnection, document: Any, listings: list[SnapshotListing]) -> None:
    rows = [
        (
            listing["node"],
            each["lastAppliedIndex"],
            each["term"],
            each["lastAppliedHLC"],
            shorten_hash(each["cluster_hash"]),
        )
        for listing in listings
        for each in listing["snapshots"]
    ]
    connection.show(document, SNAPSHOT_COLUMNS, rows)
