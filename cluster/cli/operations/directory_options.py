"""Provides the options and the error handling of the commands that work on a cluster's directory."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from shlex import quote

import click

from cluster import config
from cluster.cli.common.connection import CommandConnection, is_option_or_cluster_given
from cluster.cli.common.errors import exit_on_storage_error
from cluster.cli.common.expected_cluster import ExpectedCluster
from cluster.cli.common.known_clusters import pin_loopback_endpoints
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.options import CommandFunction
from cluster.cli.common.project_options import create_key_option
from cluster.config import Address, Misconfigured
from cluster.directory.addresses import MAX_PORT, PEER_PORT_OFFSET
from cluster.directory.cluster_directory import ClusterDirectory
from cluster.directory.platform_directory import PlatformDirectory
from cluster.directory.platforms.platform import PlatformName
from cluster.security.secret_files import SecretError
from swoosh.client import Key
from swoosh.client.tokens import prefer_given_token
from swoosh.limits import CLUSTER_SIZES

admin_key_option = create_key_option(
    "An admin's key, to use instead of the key of --cluster or DIRECTORY/keys/admin.pem", required=False, known=False
)


def add_platform_options(*, required: bool = False) -> Callable[[CommandFunction], CommandFunction]:
    """Return a decorator that adds --for and --image. The command gets them as ``platform`` and ``image``."""
    platform = click.option(
        "--for",
        "platform",
        type=click.Choice([name.value for name in PlatformName]),
        required=required,
        callback=lambda _, __, name: name and PlatformName(name),
        help="The platform that runs the nodes. All nodes then share one configuration, which the script "
        "DIRECTORY/apply deploys.",
    )
    image = click.option("--image", help="With --for: the container image of SWOOSH.")
    return lambda command: platform(image(command))


@contextmanager
def exit_on_directory_error() -> Iterator[None]:
    """End the command with a message if a cluster's directory cannot be read, used or changed."""
    try:
        with exit_on_storage_error():
            yield
    except (Misconfigured, SecretError, ValueError) as error:
        exit_with_error(str(error))


def choose_endpoints(connection: CommandConnection, directory: ClusterDirectory) -> tuple[str, ...]:
    """Return the endpoints that the user has named, or else those of ``directory``."""
    own = directory.endpoints
    return pin_loopback_endpoints(connection.endpoints, own) if is_option_or_cluster_given("endpoints") else own


def find_own_endpoints(connection: CommandConnection, directory: ClusterDirectory) -> tuple[str, ...]:
    """Return where the cluster of ``directory`` answers. End the command if another one answers in its place."""
    expected = ExpectedCluster(directory.cluster_id, str(directory.path))
    endpoints = choose_endpoints(connection, directory)
    if directory.summary.addresses and not is_option_or_cluster_given("endpoints"):
        endpoints = (expected.choose_address(directory.summary.addresses),)
    expected.exit_if_another_answers(endpoints)
    return endpoints


def connect_to_directory(
    connection: CommandConnection, directory: ClusterDirectory, key: Key | None
) -> tuple[CommandConnection, Key]:
    """Return a connection to the cluster of ``directory``, and its admin's key, unless the user has named others."""
    admin = key if key and is_option_or_cluster_given("key") else directory.load_admin_key()
    endpoints = find_own_endpoints(connection, directory)
    token = prefer_given_token(connection.token, admin)
    return replace(connection, endpoints=endpoints, token=token, own_nodes=None, cluster_id=directory.cluster_id), admin


def print_apply_advice(directory: PlatformDirectory) -> None:
    """Say how a change of ``directory`` reaches the nodes."""
    print_message(f"To bring this to the nodes, run {directory.apply_command}")


def print_start_commands(directory: PlatformDirectory) -> None:
    """Print the commands that start the cluster of ``directory`` on empty disks."""
    between = directory.platform.list_commands_before_bootstrap(directory.path)
    for command in (directory.apply_command, *between, f"swoosh bootstrap {quote(str(directory.path))}"):
        print_message(f"  {command}")


def parse_node_addresses(at: tuple[str, ...]) -> tuple[Address, ...]:
    """Parse the addresses in ``--at``, one per node.

    Raises:
        click.BadParameter: An address or the number of nodes is not valid, or two nodes need the same port.
    """
    places = tuple(config.parse_address(text) for text in at if config.is_host_and_port(text))
    if len(places) < len(at) or any(not 0 < port <= MAX_PORT - PEER_PORT_OFFSET for _, port in places):
        raise click.BadParameter(f"--at: expected HOST:PORT with a port up to {MAX_PORT - PEER_PORT_OFFSET}; got {at}")
    if at and len(at) not in CLUSTER_SIZES:
        raise click.BadParameter(f"--at: {len(at)} nodes; a cluster has {', '.join(map(str, CLUSTER_SIZES))}")
    if len({(host, port + offset) for host, port in places for offset in (0, PEER_PORT_OFFSET)}) < 2 * len(at):
        raise click.BadParameter(f"--at: two nodes need the same port; each takes PORT and PORT + {PEER_PORT_OFFSET}")
    return places
