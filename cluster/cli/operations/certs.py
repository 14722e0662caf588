"""Implements ``swoosh certs``, which manages the certificates with which members authenticate each other."""

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import click

from cluster.cli.common.messages import exit_if_nothing_to_check, exit_with_error, print_message
from cluster.cli.common.options import EXISTING_FOLDER
from cluster.cli.common.output import output_option, print_result
from cluster.cli.operations.directory_options import exit_on_directory_error, print_apply_advice
from cluster.cli.operations.replace_authority import replace_authority
from cluster.config.reader import read_config_file
from cluster.directory.cluster_directory import ClusterDirectory
from cluster.directory.node_folder import open_certificate_files
from cluster.directory.opening import find_platform_directory, open_directory
from cluster.directory.platform_directory import PlatformDirectory
from cluster.network.node_list import NODE_LIST_FILE_NAME
from cluster.runtime.clock import SystemClock
from cluster.runtime.paths import exists
from cluster.security import certificates

_node_directories_argument = click.argument("homes", nargs=-1, required=True, type=EXISTING_FOLDER, metavar="HOME...")


@click.group()
def certs() -> None:
    """Manage the TLS certificates that nodes use among themselves."""


certs.add_command(replace_authority)


@certs.command("list", epilog="Example: swoosh certs list my-cluster")
@_node_directories_argument
@output_option
def list_(homes: tuple[Path, ...], output: str) -> None:
    """Show when the nodes' certificates expire.

    HOME is a node's directory, or the directory of a cluster that was made with --for. Exit 1 if a certificate expires
    within 30 days.
    """
    with exit_on_directory_error():
        rows = [row for home in homes for row in _iter_certificate_expiries(home)]
    exit_if_nothing_to_check(rows, f"there is no certificate in {', '.join(map(str, homes))}")
    document = [dict(zip(("file", "expires", "days_left"), row, strict=True)) for row in rows]
    print_result(output, document, ("FILE", "EXPIRES", "DAYS LEFT"), rows)
    if any(days <= 30 for *_, days in rows):
        raise click.exceptions.Exit(1)


@certs.command(epilog="Example: swoosh certs renew my-cluster")
@_node_directories_argument
@click.option(
    "--authority",
    type=EXISTING_FOLDER,
    help="The directory with ca.key and ca.crt. Default: the cluster's.",
)
@click.option(
    "--days",
    type=click.IntRange(min=1),
    default=3650,
    show_default=True,
    help="For how many days the certificates are valid.",
)
def renew(homes: tuple[Path, ...], authority: Path | None, days: int) -> None:
    """Give nodes a new certificate and key.

    HOME is the cluster's directory, or one node's directory. A running node loads its new certificate and key within
    seconds.
    """
    with exit_on_directory_error():
        for home in homes:
            if directory := _find_directory(home):
                issuer = authority or directory.path
                nodes = [directory.open_certificate_files(node) for node in _select_nodes(directory, home)]
            elif authority:
                issuer, nodes = authority, [open_certificate_files(home)]
            else:
                raise click.UsageError(f"{home} is not a cluster's directory, so name that with --authority")
            for files in nodes:
                until = files.renew(issuer, timedelta(days=days), SystemClock())
                print_message(f"{files.name.node} has a new certificate, valid until {until:%Y-%m-%d}.")
            if isinstance(directory, PlatformDirectory):
                print_apply_advice(directory)


def _find_directory(home: Path) -> ClusterDirectory | None:
    return open_directory(home) if exists(home / NODE_LIST_FILE_NAME) else find_platform_directory(home)


def _select_nodes(directory: ClusterDirectory, home: Path) -> list[str]:
    """Return the node whose folder ``home`` is, or else all nodes."""
    return [node for node in directory.names if (directory.path / node).resolve() == home.resolve()] or directory.names


def _list_certificates(home: Path) -> list[Path]:
    if directory := find_platform_directory(home):
        nodes = _select_nodes(directory, home)
        return [directory.path / node / name for node in nodes for name in (certificates.AUTHORITY, certificates.NODE)]
    file = home / "swoosh.toml"
    folder = home / read_config_file(file, None).file.peer.certificates if exists(file) else home
    return sorted(folder.glob("*.crt"))


def _iter_certificate_expiries(home: Path) -> Iterator[tuple[str, str, int]]:
    now_s = SystemClock().wall_us() // 1_000_000
    for path in _list_certificates(home):
        try:
            until_s = certificates.read_expiry_time(path)
        except ValueError as error:
            exit_with_error(f"{path}: {error}")
        yield str(path), f"{datetime.fromtimestamp(until_s, UTC):%Y-%m-%d}", (until_s - now_s) // 86_400
