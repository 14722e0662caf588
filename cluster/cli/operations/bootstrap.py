"""Implements ``swoosh bootstrap`` and ``swoosh restore``, which begin a cluster on empty disks."""

from collections.abc import Iterable
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from shlex import quote

import click

from cluster.cli.common.connection import CommandConnection, add_connection_options
from cluster.cli.common.errors import UNKNOWN_OUTCOME_EXIT_CODE, run_async_command
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.options import EXISTING_FOLDER, yes_option
from cluster.cli.common.questions import ask_for_confirmation
from cluster.cli.operations.bootstrapping import WAYS_ON, Bootstrapper, BootstrapRefused, BootstrapUnfinished
from cluster.cli.operations.certifying import certify_key, find_uncertified_keys
from cluster.cli.operations.directory_options import (
    admin_key_option,
    choose_endpoints,
    connect_to_directory,
    exit_on_directory_error,
    print_start_commands,
)
from cluster.cli.operations.health_survey import fetch_health_of_endpoints
from cluster.config import packaged_chart
from cluster.directory import restoring
from cluster.directory.bootstrap_record import read_recorded_bootstrap, record_bootstrap
from cluster.directory.machines import describe_config_mentions, describe_platform_mentions
from cluster.directory.opening import open_directory, open_platform_directory
from cluster.directory.platform_directory import PLACE_FILE, PlatformDirectory
from cluster.directory.platforms.yaml_files import quote_yaml
from cluster.integrity.restore import CopiedClusterState, choose_state_loader, is_snapshot_or_backup
from cluster.runtime.clock import SystemClock
from cluster.runtime.paths import exists
from cluster.runtime.randomness import SystemEntropy
from swoosh.client import Key
from swoosh.client.transport import HttpTransport
from swoosh.genesis import Genesis, RestoreOrigin, cluster_id, iter_genesis_lineage
from swoosh.limits import CLUSTER_SIZES

START_SECONDS = 120.0
"""Nodes get this long to start, unless --timeout is given."""
STALE_ATTEMPTS = 5


@click.command(epilog="Example: swoosh bootstrap my-cluster")
@click.argument("path", metavar="DIRECTORY", type=EXISTING_FOLDER)
@admin_key_option
@add_connection_options
def bootstrap(connection: CommandConnection, path: Path, key: Key | None) -> None:
    """Initialize the cluster of DIRECTORY, once all its nodes run with empty disks.

    After `swoosh restore`, this command also sends the restored data to the nodes. It never replaces data that a node
    already has. It waits two minutes for a node that does not answer, unless you give --timeout. After an interruption
    or exit code 75, run it again.
    """
    with exit_on_directory_error():
        directory = open_platform_directory(path)
        genesis = directory.load_genesis()
        if directory.is_converted or set(directory.names) != set(genesis.nodes):
            exit_with_error(f"this cluster has run before, so nothing was changed. {WAYS_ON}")
        connection, admin = connect_to_directory(connection, directory, key)
        try:
            begun = run_async_command(_bootstrap_nodes(connection, directory, genesis, admin))
        except BootstrapRefused as error:
            exit_with_error(str(error))
        except BootstrapUnfinished as error:
            exit_with_error(f"{error} Once all nodes run, repeat this command.", UNKNOWN_OUTCOME_EXIT_CODE)
        restoring.remove_restore_data(directory)
    _certify_first_keys(connection, genesis, admin)
    rows = [(node, "new" if node in begun else "unchanged") for node in genesis.nodes]
    connection.show({"cluster_id": directory.cluster_id, "new_stores": begun}, ("NODE", "STORE"), rows)
    option = f"--cluster {quote(str(path))}"
    print_message(f"{directory.cluster_id} is ready. Keep a copy of {path} in a safe place.")
    print_message(f"To look at it: swoosh status {option}")
    if begun and genesis.chart_hash != packaged_chart().hash:
        print_message(f"It runs an older statechart than this release has. Next: swoosh upgrade activate {option}")


def _certify_first_keys(connection: CommandConnection, genesis: Genesis, admin: Key) -> None:
    """Certify the keys of the genesis. A new leader's own first steps may make some attempts stale."""
    for _ in range(len(genesis.identities) + STALE_ATTEMPTS):
        due, state_hash = find_uncertified_keys(connection, admin)
        if (first := next((each.principal for each in genesis.identities if each.principal in due), None)) is None:
            return
        certify_key(connection, admin, first, due[first], state_hash)
    print_message("`swoosh audit` does not trust the cluster's first keys yet. Run `swoosh identity certify`.")


async def _bootstrap_nodes(
    connection: CommandConnection, directory: PlatformDirectory, genesis: Genesis, admin: Key
) -> list[str]:
    origin = genesis.origin
    transport = HttpTransport()
    bootstrapper = Bootstrapper(
        genesis=genesis,
        key=admin,
        recorded=read_recorded_bootstrap(directory),
        record=partial(record_bootstrap, directory),
        backup=restoring.find_restore_data(directory, origin) if isinstance(origin, RestoreOrigin) else None,
        endpoints=connection.endpoints,
        transport=transport,
        clock=SystemClock(),
        patience=connection.timeout if connection.is_timeout_given else START_SECONDS,
        report=print_message,
    )
    try:
        begun = await bootstrapper.run()
        await bootstrapper.wait_until_ready()
    finally:
        await transport.close()
    return begun


@click.command(epilog="Example: swoosh restore my-cluster backup.tar.gz")
@click.argument("path", metavar="DIRECTORY", type=EXISTING_FOLDER)
@click.argument("source", type=click.Path(exists=True, path_type=Path))
@click.option(
    "--at",
    multiple=True,
    metavar="MACHINE",
    help="The machine of a node, as for `swoosh init`. Give it once for each node. Default: the old machines.",
)
@click.option(
    "--nodes",
    type=click.Choice([str(size) for size in CLUSTER_SIZES]),
    help="How many nodes the new cluster has, if the platform chooses their machines. Default: as many as before.",
)
@yes_option
@add_connection_options
def restore(
    connection: CommandConnection, path: Path, source: Path, at: tuple[str, ...], nodes: str | None, yes: bool
) -> None:
    """Turn DIRECTORY into a new cluster that begins with the data in SOURCE.

    SOURCE is a backup, a snapshot's folder, or a copy of a stopped node's data directory. The configuration, secrets
    and keys stay. No node is changed until you apply the directory to empty disks, and run `swoosh bootstrap`.

    With --at, the new machines also get the other jobs of the old nodes' machines, such as keeping the backups.
    """
    if at and nodes:
        raise click.UsageError("--at says how many nodes there are and where: leave out --nodes")
    machines = at or (None,) * int(nodes or 0)
    with exit_on_directory_error():
        directory = open_directory(path)
        if not isinstance(directory, PlatformDirectory):
            option = "--from-snapshot" if is_snapshot_or_backup(source) else "--from-store"
            exit_with_error(
                f"{path} was made without --for, so restore into a new directory: "
                f"`swoosh init NEW-DIRECTORY {option} {quote(str(source))}`. "
                "See docs/recovery.md#restore-a-cluster-that-was-made-without---for"
            )
        if source.resolve().is_relative_to(path.resolve() / restoring.RESTORE_FOLDER):
            exit_with_error(f"{path / restoring.RESTORE_FOLDER} is deleted after a restore; move {source} elsewhere")
        new_nodes = restoring.locate_restored_nodes(directory, machines) if machines else ()
        moves = directory.platform.plan_move(path, directory.nodes, new_nodes) if new_nodes else {}
        old_machines = directory.platform.map_nodes_to_machines(path, directory.nodes).values()
        _exit_if_cluster_serves(connection, directory)
        print_message(f"Reading and verifying {source}.")
        with restoring.load_earlier_state(directory, choose_state_loader(source)) as earlier:
            _warn_of_losses(directory, earlier)
            question = "Is the old cluster stopped for good, or is this a rehearsal in a copy of its directory?"
            if not yes and not ask_for_confirmation(question):
                exit_with_error(f"nothing was restored, so commands with {path} still act on {directory.cluster_id}")
            print_message("Packing the data for the nodes.")
            staged = restoring.stage_restore(directory, earlier, SystemClock(), SystemEntropy(), new_nodes)
        result = {"cluster_id": directory.cluster_id, "index": earlier.origin.index}
        connection.show(result, ("NEW CLUSTER", "RESTORED INDEX"), [tuple(result.values())])
        for key in staged.replaced_keys:
            print_message(f"{key} is new, because the old key was missing, or has no rights in that data.")
        for keys, value in moves.items():
            print_message(f"{directory.settings_path} now has {keys[-1]}: {quote_yaml(value)}")
        if at:
            _print_remaining_machines(directory, old_machines)
        disks = directory.platform.read_named_disks(path)
        if named := [f"{node} ({disks[node]})" for node in directory.names if node in disks]:
            print_message(
                f"WARNING: `disks` in {directory.settings_path} names the disk of {', '.join(named)}. "
                "If one still has the old store, name an empty disk there, or remove the entry."
            )
        print_message("Start the new cluster on empty disks:")
        print_start_commands(directory)
        if exists(path / PLACE_FILE):
            print_message("If it runs in another swarm, Docker or Kubernetes than before, add --move to `apply`.")


def _print_remaining_machines(directory: PlatformDirectory, old_machines: Iterable[str]) -> None:
    """Name the settings that mention a machine which has no node now, since that machine may be lost too."""
    platform = directory.platform
    with_jobs = [machine for each in platform.map_jobs_to_machines(directory.path).values() for machine in each]
    balancers = platform.list_balancer_hosts(directory.path, directory.nodes)
    with_nodes = platform.map_nodes_to_machines(directory.path, directory.nodes).values()
    others = [each for each in dict.fromkeys([*old_machines, *with_jobs, *balancers]) if each not in with_nodes]
    if mentions := [*describe_platform_mentions(directory, others), *describe_config_mentions(directory, others)]:
        print_message("\n".join(mentions))
        print_message("If such a machine is lost too, name another there before you apply.")


def _exit_if_cluster_serves(connection: CommandConnection, directory: PlatformDirectory) -> None:
    found = run_async_command(fetch_health_of_endpoints(choose_endpoints(connection, directory), connection.timeout))
    if found.leader:
        running = next(iter(found.reports.values()))["cluster_id"]
        other = "" if running == directory.cluster_id else f" It is {running}, and not {directory.cluster_id}."
        exit_with_error(
            f"a cluster still runs at this address, led by {found.leader}, so nothing was changed.{other} For one lost "
            "disk, run `swoosh member replace`. To go back to older data, stop the nodes first. To rehearse in a copy "
            f"of the directory, give it another address in {directory.settings_path}, and run `swoosh prepare`."
        )


def _warn_of_losses(directory: PlatformDirectory, earlier: CopiedClusterState) -> None:
    source = cluster_id(earlier.origin.genesis)
    time = datetime.fromtimestamp(earlier.manifest.stamp / 1e6, UTC)
    print_message(f"It holds {source} as of {time:%Y-%m-%d %H:%M:%S} UTC, {earlier.completeness}.")
    if source not in map(cluster_id, iter_genesis_lineage(directory.load_genesis())):
        print_message(f"WARNING: that is another cluster than {directory.path} describes. Its keys keep their rights.")
    print_message(
        "WARNING: later revocations and erasures are undone. Before you let callers in, revoke those keys and erase "
        "those projects again."
    )
