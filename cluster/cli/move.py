"""``swoosh move``: takes the project of `swoosh up` to a cluster on servers."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from pathlib import Path
from shlex import quote

import click

from cluster.agents.home import find_home
from cluster.agents.interfaces import RepositoryError
from cluster.agents.local import moving
from cluster.agents.local.files import former_nodes_folder
from cluster.agents.local.pinned_key import CERTIFICATE, KEY, PinnedKey
from cluster.cli.errors import in_one_line, run
from cluster.cli.init import Plan, create, places_of
from cluster.cli.keys import RECIPIENTS, replace
from cluster.cli.messages import fail, say
from cluster.config.editing import with_keys
from cluster.integrity import restore
from cluster.runtime.clock import SystemClock
from cluster.runtime.randomness import SystemEntropy
from cluster.security import secret_files
from swoosh.client.pins import with_pin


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
    `swoosh up` uses those nodes instead of running its own. See docs/teams.md.
    """
    places = places_of(at)

    def make_cluster(nodes: Sequence[Path]) -> moving.NewCluster:
        plan, source = Plan(len(places), at=places, private=True), partial(restore.load_from_stores, nodes)
        made = create(directory, plan, SystemClock(), SystemEntropy(), source)
        endpoints = tuple(node["http"] for node in made["nodes"])
        if (key := PinnedKey(home)).key_file.exists():
            certificate = key.certificate([host for host, _ in places], SystemClock())
            for node in made["nodes"]:
                _serve_tls(directory / node["config"], certificate, key.pem())
            endpoints = tuple(with_pin(each, key.pin()) for each in endpoints)
        return moving.NewCluster(made["cluster_id"], endpoints)

    try:
        with in_one_line():
            home = run(find_home(Path()))
            endpoints = moving.move(home, directory, make_cluster).endpoints
    except (RepositoryError, ValueError) as error:
        fail(str(error))
    say(f"Made the new cluster in {directory}. Bring each node's folder to its server, with genesis.json and")
    say("license.json beside it, and start it there:")
    for number, endpoint in enumerate(endpoints, 1):
        say(f"  swoosh serve --config {quote(str(directory / f'node-{number}' / 'swoosh.toml'))}    # {endpoint}")
    say("Then run `swoosh up` here as before. Everybody who has joined runs this once:")
    say(f"  swoosh up --join {quote(','.join(endpoints))} --key .git/swoosh/key.pem")
    say(f"The old nodes are kept in {former_nodes_folder(home)}.")


def _serve_tls(config: Path, certificate: bytes, key: bytes) -> None:
    """Give a new node the key that the members have pinned."""
    home, sealed_key = config.parent, KEY + secret_files.SUFFIX
    replace(home / CERTIFICATE, certificate, mode=0o644)
    replace(home / sealed_key, secret_files.seal(key, secret_files.recipients_in(home / RECIPIENTS)))
    replace(
        config, with_keys(config.read_text(), "http", {"tls_key": sealed_key, "tls_certificate": CERTIFICATE}).encode()
    )
