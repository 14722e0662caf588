"""``swoosh init``: creates a cluster's directory (cluster/directory/), or one node's first store on its own machine.

``init`` overwrites nothing: a cluster's directory must be new or empty, and a node that has a store gets no other.

With ``--genesis FILE --node ID``, DIR is one node's directory without ``store/`` and ``witness``, and these
two are created. This works only before the cluster has started. Once a member has entries in its log, a node without a
store may have forgotten votes, and must return with ``serve --rejoin``.
"""

from collections.abc import Mapping
from functools import partial
from pathlib import Path
from shlex import quote
from typing import Any

import click
from click.core import ParameterSource

from cluster import config
from cluster.cli.common.errors import exit_on_storage_error, run_async_command
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.options import EXISTING_FILE, EXISTING_FOLDER
from cluster.cli.common.output import output_option, print_result
from cluster.cli.common.own_directories import remember_directory
from cluster.cli.common.window_option import DEFAULT_WINDOWS, parse_window_settings
from cluster.cli.operations.directory_options import (
    add_platform_options,
    exit_on_directory_error,
    parse_node_addresses,
    print_start_commands,
)
from cluster.common.addresses import format_address
from cluster.config import NodeConfig
from cluster.directory.addresses import LOOPBACK_HOSTS
from cluster.directory.files import write_new_file
from cluster.directory.genesis import GenesisOptions
from cluster.directory.per_node_creation import Plan, create
from cluster.directory.platform_creation import PlatformPlan, create_for_platform
from cluster.directory.platforms.platform import PlatformName
from cluster.integrity import restore, store_files
from cluster.integrity.restore import StateLoader
from cluster.network.outbound import PeerHttpClient, UnreachableError
from cluster.network.peer_calls import IncompatiblePeerError
from cluster.network.ports import is_port_in_use
from cluster.node.log_index_call import LAST_LOG_INDEX_CALL
from cluster.providers.system import is_http_url
from cluster.runtime.clock import Clock, SystemClock, run_with_timeout
from cluster.runtime.paths import exists
from cluster.runtime.randomness import SystemEntropy
from swoosh import genesis as genesis_document
from swoosh.client import dns
from swoosh.limits import CLUSTER_SIZES

_OPTIONS_REPLACED_BY_AT = ("nodes", "host", "base_port")
_OPTIONS_INVALID_WITH_RESTORE = ("windows", "beginning", "node")
_OPTIONS_INVALID_WITH_PLATFORM = ("host", "base_port", "insecure_signers", "beginning", "node")
PEER_QUERY_TIMEOUT_SECONDS = 3.0


@click.command(epilog="Example: swoosh init my-cluster --for compose")
@click.argument("directory", type=click.Path(file_okay=False, path_type=Path))
@add_platform_options()
@click.option(
    "--nodes",
    type=click.Choice([str(size) for size in CLUSTER_SIZES]),
    default="3",
    show_default=True,
    help="How many nodes the cluster has. `swoosh member change` changes that later.",
)
@click.option(
    "--base-port",
    type=click.IntRange(1, 65_000),
    default=8100,
    show_default=True,
    help="Node 1 listens on this port plus 1, node 2 on this port plus 2, and so on.",
)
@click.option("--host", default="127.0.0.1", show_default=True, help="Where the nodes listen and find each other.")
@click.option(
    "--at",
    multiple=True,
    metavar="HOST:PORT",
    help="The address at which a node serves callers. Give it once for each node, instead of --nodes, --host and "
    "--base-port. The nodes talk to each other on PORT + 100. With --for, name only each node's machine.",
)
@click.option(
    "--windows",
    default=DEFAULT_WINDOWS,
    show_default=True,
    help="What defines the time windows of councils: tidal:SECONDS, always_open, or backbeat.",
)
@click.option("--insecure-signers", is_flag=True, help="Development only: unknown signers may propose without signing.")
@click.option(
    "--replaces",
    default="",
    metavar="URL",
    help="A running WHOOSH that this cluster will replace. WHOOSH keeps answering its callers until you run `swoosh "
    "rollout switch`.",
)
@click.option(
    "--genesis",
    "beginning",
    type=EXISTING_FILE,
    help="With --node: create only that node's store, from this genesis.json. DIRECTORY must have the node's "
    "swoosh.toml, key and certificate.",
)
@click.option("--node", help="With --genesis: which node.")
@click.option(
    "--from-snapshot",
    type=click.Path(exists=True, path_type=Path),
    help="Begin with the state in this backup, or in this snapshot's directory.",
)
@click.option(
    "--from-store",
    type=EXISTING_FOLDER,
    help="Begin with the state that a node of a lost cluster left in this directory.",
)
@output_option
@click.pass_context
def init(
    context: click.Context,
    directory: Path,
    platform: PlatformName | None,
    image: str | None,
    nodes: str,
    base_port: int,
    host: str,
    at: tuple[str, ...],
    windows: str,
    insecure_signers: bool,
    replaces: str,
    beginning: Path | None,
    node: str | None,
    from_snapshot: Path | None,
    from_store: Path | None,
    output: str,
) -> None:
    """Create a cluster in DIRECTORY.

    With --for, DIRECTORY describes a whole system for servers: the nodes, one address for callers, the helper (which
    merges accepted work) and nightly backups. Without --for, each node gets a folder that is ready for `swoosh serve`.
    The command prints what to run next.
    """
    _check_platform_options(context, platform)
    source = _choose_restore_source(context, from_snapshot, from_store)
    if (beginning is None) != (node is None):
        raise click.UsageError("--genesis and --node must be given together")
    if beginning is not None and node is not None:
        _create_node_store_from_genesis(directory, beginning, node)
        return
    if at and _is_any_given(context, *_OPTIONS_REPLACED_BY_AT):
        raise click.UsageError(
            "--at says how many nodes there are and where: leave out --nodes, --host and --base-port"
        )
    if replaces and not is_http_url(replaces):
        raise click.BadParameter(f"--replaces: expected http(s)://host[:port], got {replaces[:80]!r}")
    settings = parse_window_settings(windows) | ({"council_plan": "brief"} if replaces and not source else {})
    if platform:
        options = GenesisOptions(settings, replaces=replaces)
        _create_for_platform(directory, PlatformPlan(platform, at or (None,) * int(nodes), image, options), output)
    else:
        places = parse_node_addresses(at)
        plan = Plan(len(places) or int(nodes), host, base_port, places, settings, insecure_signers, replaces)
        _create_with_stores(directory, plan, source, output)


def _is_any_given(context: click.Context, *names: str) -> bool:
    return ParameterSource.COMMANDLINE in map(context.get_parameter_source, names)


def _check_platform_options(context: click.Context, platform: PlatformName | None) -> None:
    if not platform and _is_any_given(context, "image"):
        raise click.UsageError("--image needs --for")
    if platform and _is_any_given(context, "from_snapshot", "from_store"):
        raise click.UsageError("with --for, make the directory first, and then run `swoosh restore DIRECTORY BACKUP`")
    if platform and _is_any_given(context, *_OPTIONS_INVALID_WITH_PLATFORM):
        raise click.UsageError("with --for, leave out --host, --base-port, --insecure-signers, --genesis and --node")


def _print_nodes(output: str, cluster: Mapping[str, Any]) -> None:
    rows = [(each["id"], each["http"], each["peer"]) for each in cluster["nodes"]]
    print_result(output, cluster, ("NODE", "HTTP", "PEER"), rows)


def _create_for_platform(path: Path, plan: PlatformPlan, output: str) -> None:
    with exit_on_directory_error():
        directory = create_for_platform(path, plan, SystemClock(), SystemEntropy())
    _print_nodes(output, directory.summary.to_document())
    print_message(f"Made {directory.cluster_id} in {path}. Keep this directory safe: it has the cluster's keys.")
    print_message(f"The settings are in {directory.config_path} and {directory.settings_path}. Start the cluster:")
    print_start_commands(directory)
    print_message(f"Other commands then reach it with --cluster {quote(str(path))}.")
    if (host := directory.platform.find_endpoint(path, directory.nodes)[0]) in LOOPBACK_HOSTS:
        print_message(
            f"Its address, {host}, works only on this machine. To invite runners or colleagues on others, first set "
            f"`{directory.platform.address_setting}` in {directory.settings_path} to one that they can reach."
        )


def _create_with_stores(directory: Path, plan: Plan, source: StateLoader | None, output: str) -> None:
    with exit_on_storage_error():
        cluster = create(directory, plan, SystemClock(), SystemEntropy(), source)
    remember_directory(directory, cluster["cluster_id"])
    _print_nodes(output, cluster)
    if "origin" in cluster:
        print_message(f"Restored the state of {cluster['origin']['cluster_id']}: {cluster['origin']['known']}.")
        _print_statechart_upgrade_advice(directory)
    print_message(f"Made {cluster['cluster_id']} in {directory}. Start each node:")
    for each in cluster["nodes"]:
        print_message(f"  swoosh serve --config {quote(str(directory / each['config']))}")
    if plan.replaces and source:
        admin = quote(str(directory / "keys" / "admin.pem"))
        print_message(f"To let WHOOSH answer at first: swoosh rollout switch all legacy --key {admin}")
    if plan.insecure:
        print_message("INSECURE: this cluster accepts unsigned proposals. Never for production.")
    taken = [
        format_address(each) for pair in plan.compute_node_addresses().values() for each in pair if is_port_in_use(each)
    ]
    if taken:
        print_message(
            f"WARNING: another program uses {', '.join(taken)}, so nodes with these addresses cannot start. Stop it, "
            f"or remove {directory} and choose other ports with {'--at' if plan.at else '--base-port'}."
        )


def _print_statechart_upgrade_advice(directory: Path) -> None:
    """Tell the operator how to upgrade if the restored cluster in ``directory`` uses an outdated statechart.

    The older statechart stays active until that upgrade.
    """
    newest = config.packaged_chart()
    genesis = genesis_document.decode_genesis((directory / "genesis.json").read_bytes())
    if genesis.chart_hash != newest.hash and (active := newest.find_by_hash(genesis.chart_hash)):
        print_message(
            f"It runs the older statechart {active.version}, without the features of statechart {newest.version}. Once "
            f"the nodes run: swoosh upgrade activate --key {quote(str(directory / 'keys' / 'admin.pem'))}"
        )


def _choose_restore_source(
    context: click.Context, from_snapshot: Path | None, from_store: Path | None
) -> StateLoader | None:
    """Return a function that loads an earlier cluster's state from the path of --from-snapshot or --from-store.

    Return None if neither option is given.
    """
    given = _is_any_given(context, *_OPTIONS_INVALID_WITH_RESTORE)
    if (from_snapshot or from_store) and (given or (from_snapshot and from_store)):
        raise click.UsageError(
            "give only one of --from-snapshot and --from-store, and leave out --windows (the settings are "
            "restored) and --genesis"
        )
    if from_store is not None:
        return partial(restore.load_from_store, from_store)
    return None if from_snapshot is None else partial(restore.load_from_snapshot, from_snapshot)


# --- one node elsewhere -----------------------------------------------------------------------------------------------


def _create_node_store_from_genesis(home: Path, beginning: Path, node: str) -> None:
    try:
        settings = config.load_config(home / "swoosh.toml")
        if settings.node_id != node:
            exit_with_error(f"{home} is the directory of {settings.node_id}, not of {node}")
        if not exists(settings.genesis_path):
            write_new_file(settings.genesis_path, beginning.read_bytes())
        genesis = settings.load_genesis()
        chart = config.packaged_chart()
        if genesis.origin:
            exit_with_error(
                "this cluster was restored: bring the node's whole directory here, with the store that init made"
            )
        if genesis_document.encode(genesis) != beginning.read_bytes():
            exit_with_error(f"{beginning} is not the genesis that {home / 'swoosh.toml'} names")
        if set(settings.members) != set(genesis.nodes):
            exit_with_error(
                f"members: {sorted(settings.members)}, but the genesis names {sorted(genesis.nodes)}. If the members "
                "have changed, make the store with swoosh serve --rejoin"
            )
        run_async_command(_exit_if_cluster_has_started(settings, SystemClock()))
        store_files.create_store(settings, genesis, chart, SystemEntropy())
    except (config.Misconfigured, OSError) as error:
        exit_with_error(str(error))
    file = quote(str(home / "swoosh.toml"))
    print_message(f"Made the store of {node}.{settings.cluster_id}. Start it: swoosh serve --config {file}")


async def _exit_if_cluster_has_started(settings: NodeConfig, clock: Clock) -> None:
    """End the command if another member's log shows that the cluster has already started.

    The log of a cluster that has not started has only one entry.
    """
    peers = PeerHttpClient(settings.load_peer_credentials(), settings.cluster_id, settings.members)
    try:
        for peer in sorted(settings.members.keys() - {settings.node_id}):
            host, _ = settings.members[peer]
            await dns.wait_for_first_answer(host)
            try:
                last = await run_with_timeout(
                    clock, PEER_QUERY_TIMEOUT_SECONDS, LAST_LOG_INDEX_CALL.send_to_peer(peers, peer, "")
                )
            except IncompatiblePeerError as error:
                exit_with_error(f"{error}; cannot tell whether the cluster has started")
            except UnreachableError, TimeoutError:
                print_message(
                    dns.add_lookup_problem(f"{peer} does not answer; assuming that it has not started either", host)
                )
                continue
            if last > 1:
                exit_with_error(
                    f"the cluster has started: the log of {peer} has {last} entries. {settings.node_id} may have voted "
                    "in it. Use swoosh serve --rejoin, then swoosh member replace"
                )
    finally:
        await peers.close()
