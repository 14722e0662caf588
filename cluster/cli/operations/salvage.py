"""Implements ``swoosh salvage``, which lets a cluster's only node start again after damage to its store."""

from pathlib import Path

import click

from cluster import config
from cluster.cli.common.errors import exit_on_storage_error, run_async_command
from cluster.cli.common.messages import exit_with_error
from cluster.cli.common.options import EXISTING_FILE
from cluster.cli.common.times import format_local_time
from cluster.cli.operations import single_node
from cluster.cli.operations.node_events import record_while_stopped
from cluster.config import Misconfigured, NodeConfig
from cluster.events.event import Operation
from cluster.git.errors import RepositoryError
from cluster.integrity.salvage import (
    NOT_ALONE_REASON,
    Loss,
    SalvageRefused,
    SalvageReport,
    list_files_set_aside,
    salvage_store,
)
from cluster.local_cluster.home import find_repository_home
from cluster.runtime.paths import glob


@click.command(epilog="Example: swoosh salvage --config my-cluster/node-1/swoosh.toml")
@click.option("--config", "path", type=EXISTING_FILE, help="The node's swoosh.toml.")
def salvage(path: Path | None) -> None:
    """Recover the intact part of a single node's damaged store.

    Stop the node first. The command saves every log entry up to the first damaged one, keeps the damaged files, and
    says what is lost. It needs room for a second copy of the store. If it is interrupted, run it again. It refuses to
    work on a node of a larger cluster, because such a node can fetch all its data from the other nodes.

    Without --config, it takes the node that SWOOSH_WAL_DIR describes, or else the node of `swoosh up` in this
    repository.
    """
    try:
        with exit_on_storage_error():
            settings = _find_node(path)
            report = salvage_store(settings, config.packaged_chart())
    except (SalvageRefused, Misconfigured) as error:
        exit_with_error(str(error))
    _print_report(report, list_files_set_aside(settings, report))
    lost = "nothing" if report.loss is Loss.NONE else f"any changes after log entry {report.saved.index}"
    text = f"was salvaged, and has lost {lost}"
    record_while_stopped(
        settings.data_dir, config.create_system_clock(), lambda events: events.record_operation(Operation.SALVAGE, text)
    )


def _find_node(path: Path | None) -> NodeConfig:
    if path is not None:
        return config.load_config(path)
    try:
        options = config.read_single_node_options()
    except Misconfigured:
        return config.load_config(run_async_command(_find_config_in_repository()))
    return single_node.load_existing_config(options)


async def _find_config_in_repository() -> Path:
    try:
        home = await find_repository_home(Path.cwd())
        files = list(glob(home.nodes_folder, "*/swoosh.toml"))
    except RepositoryError:
        files = []
    if not files:
        exit_with_error("`swoosh up` has no node here; name the node's swoosh.toml with --config")
    if len(files) > 1:
        exit_with_error(NOT_ALONE_REASON)
    return files[0]


def _print_report(report: SalvageReport, set_aside: list[Path]) -> None:
    saved = report.saved
    click.echo(f"Damage: {report.damage}")
    click.echo(f"Saved:  everything up to log entry {saved.index}, of {format_local_time(saved.stamp_us)}")
    click.echo(f"Lost:   {_describe_loss(report)}")
    click.echo(f"Kept:   {', '.join(map(str, set_aside))}")
    if report.loss is Loss.NONE:
        click.echo("\nTest the disk, and start the node again.")
    else:
        click.echo(
            "\nTest the disk, and start the node again. `swoosh log` shows the last steps that were saved. Repeat any "
            "later ones, above all pauses, revocations of keys and erasures. Git, sinks and archives may still have "
            "results of the lost steps."
        )
    if report.continues_after != saved.index:
        click.echo(f"The log goes on after index {report.continues_after}, so that no index is used twice.")


def _describe_loss(report: SalvageReport) -> str:
    last_write = f"the store's files were last changed at {format_local_time(report.last_write_us)}"
    match report.loss:
        case Loss.NONE:
            return "nothing"
        case Loss.POSSIBLE:
            return f"any later changes, of which no trace is left; {last_write}"
        case Loss.CERTAIN:
            return f"all later changes, in {report.lost_entries_min:,} or more log entries; {last_write}"
