"""Implements ``swoosh move``, which moves the project of `swoosh up` to a cluster on servers."""

from collections.abc import Sequence
from functools import partial
from pathlib import Path
from shlex import quote

import click

from cluster.cli.common.errors import run_async_command
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.operations.directory_options import (
    add_platform_options,
    exit_on_directory_error,
    parse_node_addresses,
    print_start_commands,
)
from cluster.directory.cluster_directory import ClusterDirectory
from cluster.directory.moving import move_to_node_folders, move_to_platform
from cluster.directory.opening import open_directory
from cluster.directory.platform_creation import PlatformPlan
from cluster.directory.platform_directory import PlatformDirectory
from cluster.directory.platforms.platform import PlatformName
from cluster.git.errors import RepositoryError
from cluster.integrity import restore
from cluster.local_cluster import moving
from cluster.local_cluster.files import get_former_nodes_folder
from cluster.local_cluster.home import find_repository_home
from cluster.local_cluster.pinned_key import PinnedTlsKey
from cluster.runtime.clock import SystemClock
from cluster.runtime.paths import exists
from cluster.runtime.randomness import SystemEntropy
from cluster.security.certificates import CertificateAndKey
from swoosh.client.pins import add_pin

DEFAULT_NODES = 3


@click.command(epilog="Example: swoosh move ~/servers --for systemd --at a.example --at b.example --at c.example")
@click.argument("directory", type=click.Path(file_okay=False, path_type=Path))
@add_platform_options()
@click.option(
    "--at",
    multiple=True,
    metavar="HOST:PORT",
    help="Where a node will serve its callers; once for each node. The nodes talk to each other on PORT + 100. With "
    "--for, name only each node's machine.",
)
def move(directory: Path, platform: PlatformName | None, image: str | None, at: tuple[str, ...]) -> None:
    """Move this repository's project to a cluster on servers.

    The command creates a cluster in DIRECTORY, as `swoosh init` does. The new cluster gets all tasks, their history and
    all identities. From then on, `swoosh up` uses that cluster instead of running its own. See
    docs/forges.md#from-a-laptop-to-three-servers.
    """
    if not platform and (image or not at):
        raise click.UsageError("say with --for what will run the nodes")
    places = () if platform else parse_node_addresses(at)
    clock = SystemClock()

    def issue_certificate(hosts: Sequence[str]) -> CertificateAndKey:
        return CertificateAndKey(key.create_certificate(hosts, clock), key.load_or_create_pem())

    def make_cluster(nodes: Sequence[Path]) -> moving.NewCluster:
        source = partial(restore.load_from_most_advanced_store, nodes)
        issue = issue_certificate if exists(key.key_file) else None
        made: ClusterDirectory
        if platform:
            plan = PlatformPlan(platform, at or (None,) * DEFAULT_NODES, image)
            made = move_to_platform(directory, plan, source, issue, clock, SystemEntropy())
        else:
            made = move_to_node_folders(directory, places, source, issue, clock, SystemEntropy())
        urls = (add_pin(each, key.compute_pin()) if issue else each for each in made.endpoints)
        return moving.NewCluster(made.cluster_id, tuple(urls))

    with exit_on_directory_error():
        try:
            home = run_async_command(find_repository_home(Path()))
            key = PinnedTlsKey(home)
            endpoints = moving.move_to_new_cluster(home, directory, make_cluster).endpoints
        except RepositoryError as error:
            exit_with_error(str(error))
        _print_start_instructions(directory, endpoints)
    print_message("Then run `swoosh up` here as before. Everybody who has joined runs this once:")
    print_message(f"  swoosh up --join {quote(','.join(endpoints))} --key .git/swoosh/key.pem")
    print_message(f"The old nodes are kept in {get_former_nodes_folder(home)}.")


def _print_start_instructions(path: Path, endpoints: Sequence[str]) -> None:
    directory = open_directory(path)
    if isinstance(directory, PlatformDirectory):
        print_message(f"Made the new cluster in {path}. Check {directory.settings_path}, and start it:")
        print_start_commands(directory)
        print_message("If you change its address there, put the new one into the command below, and run that here too.")
        return
    print_message(f"Made the new cluster in {path}. Bring each node's folder to its server, with genesis.json and")
    print_message("license.json beside it, and start it there:")
    for node, endpoint in zip(directory.names, endpoints, strict=True):
        print_message(f"  swoosh serve --config {quote(str(directory.get_config_path(node)))}    # {endpoint}")
