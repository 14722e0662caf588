"""Implements ``swoosh move``, which moves the project of `swoosh up` to a cluster on servers."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from pathlib import Path
from shlex import quote

import click

from cluster.agents.home import find_repository_home
from cluster.agents.interfaces import RepositoryError
from cluster.agents.local import moving
from cluster.agents.local.files import get_former_nodes_folder
from cluster.agents.local.pinned_key import CERTIFICATE, KEY, PinnedTlsKey
from cluster.cli.directory_options import parse_node_addresses
from cluster.cli.errors import exit_on_storage_error, run_async_command
from cluster.cli.messages import exit_with_error, print_message
from cluster.config.editing import set_toml_keys
from cluster.directory.files import RECIPIENTS_FILE_NAME, replace_file_keeping_owner
from cluster.directory.per_node_creation import Plan, create
from cluster.integrity import restore
from cluster.runtime.clock import SystemClock
from cluster.runtime.paths import exists
from cluster.runtime.randomness import SystemEntropy
from cluster.security import secret_files
from swoosh.client.pins import add_pin


@click.command(epilog="Example: swoosh move ~/servers --at a.example:8080 --at b.example:8080 --at c.example:8080")
@click.argument("directory", type=click.Path(file_okay=False, path_type=Path))
@click.option(
    "--at",
    multiple=True,
    required=True,
    metavar="HOST:PORT",
    help="Where a node will serve its callers; once for each node. The nodes talk to each other on PORT + 100.",
)
def move(directory: Path, at: tuple[str, ...]) -> None:
    """Move this repository's project to a cluster on servers.

    It writes the files of the new nodes to DIRECTORY, with all tasks, their history and all identities. From then on,
    `swoosh up` uses those nodes instead of running its own. See docs/forges.md#from-a-laptop-to-three-servers.
    """
    places = parse_node_addresses(at)

    def make_cluster(nodes: Sequence[Path]) -> moving.NewCluster:
        plan, source = Plan(len(places), at=places, private=True), partial(restore.load_from_most_advanced_store, nodes)
        made = create(directory, plan, SystemClock(), SystemEntropy(), source)
        endpoints = tuple(node["http"] for node in made["nodes"])
        if exists((key := PinnedTlsKey(home)).key_file):
            certificate = key.create_certificate([host for host, _ in places], SystemClock())
            for node in made["nodes"]:
                _install_pinned_tls_key(directory / node["config"], certificate, key.load_or_create_pem())
            endpoints = tuple(add_pin(each, key.compute_pin()) for each in endpoints)
        return moving.NewCluster(made["cluster_id"], endpoints)

    try:
        with exit_on_storage_error():
            home = run_async_command(find_repository_home(Path()))
            endpoints = moving.move_to_new_cluster(home, directory, make_cluster).endpoints
    except (RepositoryError, ValueError) as error:
        exit_with_error(str(error))
    print_message(f"Made the new cluster in {directory}. Bring each node's folder to its server, with genesis.json and")
    print_message("license.json beside it, and start it there:")
    for number, endpoint in enumerate(endpoints, 1):
        print_message(
            f"  swoosh serve --config {quote(str(directory / f'node-{number}' / 'swoosh.toml'))}    # {endpoint}"
        )
    print_message("Then run `swoosh up` here as before. Everybody who has joined runs this once:")
    print_message(f"  swoosh up --join {quote(','.join(endpoints))} --key .git/swoosh/key.pem")
    print_message(f"The old nodes are kept in {get_former_nodes_folder(home)}.")


def _install_pinned_tls_key(config: Path, certificate: bytes, key: bytes) -> None:
    """Install the TLS ``key`` and ``certificate`` in a new node. ``config`` is that node's configuration file.

    The machines that have joined the project have pinned this key, so they will trust the new node.
    """
    home, sealed_key = config.parent, KEY + secret_files.AGE_FILE_SUFFIX
    replace_file_keeping_owner(home / CERTIFICATE, certificate, mode=0o644)
    replace_file_keeping_owner(
        home / sealed_key,
        secret_files.encrypt_for_recipients(key, secret_files.read_recipients_file(home / RECIPIENTS_FILE_NAME)),
    )
    replace_file_keeping_owner(
        config,
        set_toml_keys(config.read_text(), "http", {"tls_key": sealed_key, "tls_certificate": CERTIFICATE}).encode(),
    )
