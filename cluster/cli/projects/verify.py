"""Implements ``swoosh verify``, which checks a stopped node's store, a snapshot or a backup offline, without a running
cluster.

The command never repairs anything, and never opens a store that another process is using.
"""

from collections.abc import Iterator
from contextlib import AsyncExitStack, ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

import click
from msgspec.structs import replace

from cluster.cli.common.errors import exit_on_storage_error
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.options import EXISTING_FOLDER
from cluster.cli.common.output import output_option, print_json, print_table
from cluster.config import packaged_chart
from cluster.integrity import restore
from cluster.integrity.archive_check import ArchiveCheck
from cluster.integrity.store_files import open_witnessed_store
from cluster.integrity.stored import IntegrityFinding, open_store_for_check, read_first_log_index
from cluster.integrity.verify import FINDINGS_MAX, IntegrityReport, verify_by_replay, verify_store
from cluster.runtime import exits
from cluster.runtime.paths import exists, is_file
from cluster.security import owners
from cluster.storage import backup
from cluster.storage.archive import DiskArchiveFolder
from cluster.storage.history import HISTORY_DIRECTORY_NAME, History, describe_damaged_files
from cluster.storage.kv import KeyValue, RocksKeyValue, StoreMissing
from cluster.storage.snapshot_digests import SnapshotDamaged
from cluster.storage.snapshot_install import find_current_store_path
from cluster.storage.snapshots import MANIFEST_FILE_NAME, open_snapshot_store, read_manifest
from cluster.storage.store import Store
from swoosh.errors import ChartError, CorruptDataError


@click.command(epilog="Example: swoosh verify my-cluster/node-1 --replay")
@click.argument("path", type=click.Path(exists=True, path_type=Path))
@click.option(
    "--replay",
    is_flag=True,
    help="Also apply the whole log again, compare the result byte for byte, and check that each signer was "
    "registered at the time.",
)
@click.option("--base", type=click.Path(exists=True, path_type=Path), help="Replay from this snapshot or backup.")
@click.option(
    "--archive",
    type=EXISTING_FOLDER,
    help="The folder of the archive. Also check that it has every record and task that retention has removed.",
)
@output_option
def verify(path: Path, replay: bool, base: Path | None, archive: Path | None, output: str) -> None:
    """Check a stopped node's directory, a snapshot or a backup for damage.

    Signatures are verified too, and a snapshot or backup must pass the checks of a restore.

    If old log entries have been deleted, --replay starts from a snapshot. It takes the oldest snapshot in the node's
    directory after which the log is complete, unless you name one with --base. The command says where it starts.

    A backup is unpacked into the temporary directory (TMPDIR) first.

    Exit 0 if all checks pass. Exit 1 if a check fails, or if --replay needs a statechart that this version does not
    have. Exit 71 if the store cannot be read.
    """
    with _exit_if_store_is_unreadable(path), ExitStack() as stack:
        kv = open_store_at(stack, path)
        reports = [verify_store(kv, packaged_chart())]
        checked = "state, chains, signatures"
        archived = ""
        is_sound = not reports[0].findings
        is_replayed = False
        if replay or base is not None:
            reports.append(
                _verify_store_by_replaying_log(
                    stack, kv, base or _find_snapshot_to_replay_from(path, kv), is_quiet=output == "json"
                )
            )
            is_replayed = not reports[-1].unchecked
        if is_sound and archive is not None:
            check = _check_archive(kv, archive)
            reports.append(
                IntegrityReport(reports[0].index, tuple(check.findings[:FINDINGS_MAX]), tuple(check.unchecked))
            )
            archived = f"; the archive has the {check.records} records and {check.tasks} tasks before those"
        elif is_sound:
            reports[0] = _add_removed_records_note(reports[0], kv)
        if not any(report.findings for report in reports):
            reports[0] = replace(reports[0], findings=_check_completeness(path, kv) + _check_history(path))
        is_verified = not any(report.findings for report in reports)
        if is_verified:
            checked += f"{', replay' if is_replayed else ''} of {_describe_store_contents(kv)}{archived}"
    if output == "json":
        print_json(reports)
    else:
        _print_integrity_reports(reports, checked)
    if not is_verified:
        raise click.exceptions.Exit(1)
    if base is not None and not is_replayed:
        exit_with_error(f"nothing was replayed from {base}")


@contextmanager
def _exit_if_store_is_unreadable(path: Path) -> Iterator[None]:
    """End the command with a sentence and a node's exit code, where a node would log a line of JSON."""
    try:
        with exits.raise_instead_of_exiting():
            yield
    except exits.FatalExit as stop:
        message = f"{path} is not verified: {stop.reason}"
        if error := stop.facts.get("error"):
            message += f" ({error})"
        if is_file(path) or exists(path / MANIFEST_FILE_NAME):
            message += ". Use another snapshot or backup"
        elif step := stop.facts.get("next"):
            message += f". Next: {step}"
        exit_with_error(message, stop.code)


def _check_completeness(path: Path, kv: KeyValue) -> tuple[IntegrityFinding, ...]:
    """Compare a store with its manifest, because a store that has lost its end looks sound.

    A node's store has a witness instead, with which `open_store_at` has compared the store.
    """
    try:
        if is_file(path):
            manifest = backup.read_backup_table_of_contents(path).offer.manifest
            restore.verify_state_and_build_origin(kv, packaged_chart(), manifest)
        elif exists(path / MANIFEST_FILE_NAME):
            restore.verify_state_and_build_origin(kv, packaged_chart(), read_manifest(path))
        elif not exists(path / "witness"):
            print_message(f"not checked: whether the store has lost its last writes, since {path} has no witness file")
    except (CorruptDataError, ChartError) as error:
        return (IntegrityFinding("state", "restore", str(error)),)
    return ()


def _check_history(path: Path) -> tuple[IntegrityFinding, ...]:
    """Check the files from which a node or a restored backup would show earlier states."""
    with exit_on_storage_error():
        if is_file(path):
            damaged = backup.list_damaged_history_files(path)
        else:
            damaged = History(path / HISTORY_DIRECTORY_NAME).list_damaged_files()
    if not damaged:
        return ()
    return (IntegrityFinding("history", HISTORY_DIRECTORY_NAME, describe_damaged_files(damaged)),)


def _verify_store_by_replaying_log(
    stack: ExitStack, kv: KeyValue, base: Path | None, *, is_quiet: bool
) -> IntegrityReport:
    """Verify the store ``kv`` by applying its log again, and return the report.

    Start from the state in the snapshot or backup ``base``, or from the log's beginning if ``base`` is None.
    """
    earlier = open_store_at(stack, base) if base is not None else None
    report = verify_by_replay(kv, packaged_chart(), earlier, audited=True)
    if report.replay_start and not is_quiet:
        print_message(_describe_replay_start(report.replay_start, base, Store(kv).erased_at))
    return report


def _check_archive(kv: KeyValue, folder: Path) -> ArchiveCheck:
    found = open_store_for_check(kv, packaged_chart())
    if folder.resolve().name == found.cluster_id and not exists(folder / found.cluster_id):
        exit_with_error(f"{folder} is one cluster's part of the archive; name the folder above it")
    check = ArchiveCheck(found, DiskArchiveFolder(folder))
    with exit_on_storage_error():
        check.run()
    return check


def _add_removed_records_note(report: IntegrityReport, kv: KeyValue) -> IntegrityReport:
    if not (removed := _count_removed_records(kv)):
        return report
    note = f"{removed} records that have left the nodes; if they were archived, name the folder with --archive"
    return replace(report, unchecked=(*report.unchecked, note))


def _find_snapshot_to_replay_from(path: Path, kv: KeyValue) -> Path | None:
    """Return the oldest snapshot in the node's directory ``path`` from which the node's remaining log can be replayed.

    Return None if the log still has all its entries, or if there is no such snapshot.
    """
    first = read_first_log_index(kv)
    complete = (manifest.parent for manifest in path.glob(f"snapshots/*/{MANIFEST_FILE_NAME}"))
    usable = {int(each.name): each for each in complete if each.name.isdecimal() and int(each.name) >= first - 1}
    return usable[min(usable)] if first > 1 and usable else None


def _describe_replay_start(after: int, base: Path | None, erased_at: int) -> str:
    erasure = f" The erasure at index {erased_at} has deleted all earlier states." if 0 < erased_at <= after else ""
    return f"The replay starts after index {after}, with the state in {base}.{erasure}"


def _describe_store_contents(kv: KeyValue) -> str:
    """Describe how many projects, records and log entries an intact store contains."""
    store = Store(kv)
    heads = [store.read_project_head(name) for name, _ in store.projects()]
    records = sum(head.seq for head in heads if head) - _count_removed_records(kv)
    entries = store.position().index - max(read_first_log_index(kv), 1) + 1
    return f"{len(heads)} projects with {records} records, and of {entries} log entries"


def _count_removed_records(kv: KeyValue) -> int:
    """Count the records of all projects that were removed from the store ``kv``, for example after the retention
    period.
    """
    store = Store(kv)
    return sum(store.read_first_stored_seq(name) - 1 for name, _ in store.projects())


def open_store_at(stack: ExitStack | AsyncExitStack, path: Path) -> KeyValue:
    """Open the stopped node's store, the snapshot or the backup at ``path``."""
    if is_file(path):
        unpacked = Path(stack.enter_context(TemporaryDirectory(prefix="swoosh-verify-")))
        with exit_on_storage_error():
            backup.verify_backup(path, unpacked)
        kv = RocksKeyValue.open(unpacked)
        stack.callback(kv.close)
        return kv
    if exists(path / MANIFEST_FILE_NAME):
        try:
            return stack.enter_context(open_snapshot_store(path))
        except SnapshotDamaged as damage:
            exit_with_error(f"{damage}; use another snapshot, or a backup")
    store = find_current_store_path(path)
    witness = path / "witness"
    try:
        kv = open_witnessed_store(store, witness) if exists(witness) else RocksKeyValue.open(store)
    except StoreMissing as error:
        exit_with_error(f"{error}; give a node's directory or a snapshot")
    stack.callback(owners.chown_to_directory_owner, (store,), path)  # opening a store writes to it
    stack.callback(kv.close)
    return kv


def _print_integrity_reports(reports: list[IntegrityReport], checked: str) -> None:
    findings = [finding for report in reports for finding in report.findings]
    for report in reports:
        for reason in report.unchecked:
            print_message(f"not checked: {reason}")
    if findings:
        print_table(("CHECK", "PLACE", "REASON"), [(each.check, each.place, each.reason) for each in findings])
    else:
        click.echo(f"verified at index {reports[0].index}: {checked}")
    last = reports[0].checkpoint
    if last is not None:
        click.echo(f"{', '.join(last.nodes)} agreed at index {last.at} on {last.cluster_hash}")
