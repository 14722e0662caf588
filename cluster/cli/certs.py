"""Implements ``swoosh certs``, which manages the certificates with which members authenticate each other."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path

import click

from cluster import config
from cluster.cli.cluster_directory import raise_if_authority_is_being_replaced
from cluster.cli.init import AUTHORITY_LIFETIME, CLOCK_SKEW_ALLOWANCE
from cluster.cli.keys import RECIPIENTS_FILE_NAME, replace_file_keeping_owner
from cluster.cli.messages import exit_if_nothing_to_check, exit_with_error, print_message
from cluster.cli.options import EXISTING_FOLDER
from cluster.cli.output import output_option, print_result
from cluster.cli.replace_authority import replace_authority
from cluster.config import Misconfigured
from cluster.config.reader import read_config_file
from cluster.runtime.clock import SystemClock
from cluster.runtime.paths import exists
from cluster.security import certificates, secret_files
from cluster.security.certificates import CertificateAndKey
from cluster.security.secret_files import SecretError
from cluster.security.tls import PeerName

_node_directories_argument = click.argument("homes", nargs=-1, required=True, type=EXISTING_FOLDER, metavar="HOME...")


@click.group()
def certs() -> None:
    """Manage the TLS certificates that nodes use among themselves."""


certs.add_command(replace_authority)


@certs.command("list", epilog="Example: swoosh certs list my-cluster/node-1")
@_node_directories_argument
@output_option
def list_(homes: tuple[Path, ...], output: str) -> None:
    """Show when the nodes' certificates expire.

    Each HOME is a node's directory. Exit 1 if a certificate expires within 30 days.
    """
    try:
        rows = [row for home in homes for row in _iter_certificate_expiries(home)]
    except Misconfigured as error:
        exit_with_error(str(error))
    exit_if_nothing_to_check(rows, f"there is no certificate in {', '.join(map(str, homes))}")
    document = [dict(zip(("file", "expires", "days_left"), row, strict=True)) for row in rows]
    print_result(output, document, ("FILE", "EXPIRES", "DAYS LEFT"), rows)
    if any(days <= 30 for *_, days in rows):
        raise click.exceptions.Exit(1)


@certs.command(epilog="Example: swoosh certs renew my-cluster/node-1 --authority my-cluster")
@_node_directories_argument
@click.option(
    "--authority",
    required=True,
    type=EXISTING_FOLDER,
    help="The directory with ca.key and ca.crt, as swoosh init made it.",
)
@click.option(
    "--days",
    type=click.IntRange(min=1),
    default=3650,
    show_default=True,
    help="For how many days the certificates are valid.",
)
def renew(homes: tuple[Path, ...], authority: Path, days: int) -> None:
    """Give nodes a new certificate and key.

    Each HOME is a node's directory. A running node reloads both within seconds.
    """
    try:
        raise_if_authority_is_being_replaced(authority)
        for home in homes:
            until = _renew_node_certificate(home, authority, days)
            print_message(f"{home.name} has a new certificate, valid until {until:%Y-%m-%d}.")
    except (OSError, ValueError, SecretError, Misconfigured) as error:
        exit_with_error(str(error))


def _renew_node_certificate(home: Path, authority: Path, days: int) -> datetime:
    """Give the node in the directory ``home`` a new certificate and key that are valid for ``days`` days, and return
    the new expiry time. If the certificate authority's own certificate would expire sooner, extend that certificate
    too.

    Raise ValueError, and replace nothing, if the node's own ``ca.crt`` does not trust the authority.
    """
    settings = config.load_config(home / "swoosh.toml")
    trusted = settings.certificates / certificates.AUTHORITY
    issuer = CertificateAndKey((authority / certificates.AUTHORITY).read_bytes(), (authority / "ca.key").read_bytes())
    now = datetime.fromtimestamp(SystemClock().wall_us() // 1_000_000, UTC)
    begin, until = now - CLOCK_SKEW_ALLOWANCE, now + timedelta(days=days)
    if until > certificates.get_latest_expiry(issuer.certificate):
        end = max(until, now + AUTHORITY_LIFETIME)
        issuer = certificates.extend_authority_validity(issuer, settings.cluster_id, not_before=begin, not_after=end)
        until = min(until, certificates.get_latest_expiry(issuer.certificate))
    name = PeerName(settings.node_id, settings.cluster_id)
    made = certificates.issue_node_certificate(issuer, name, not_before=begin, not_after=until)
    try:
        certificates.check_certificate_issuer(made.certificate, trusted)
    except ValueError as error:
        raise ValueError(
            f"{home.name} keeps its certificate: {error}. Give --authority the directory with the ca.key and ca.crt of "
            f"cluster {settings.cluster_id}"
        ) from None
    recipients = secret_files.read_recipients_file(home / RECIPIENTS_FILE_NAME)
    end_s = certificates.get_latest_expiry(issuer.certificate).timestamp()
    if certificates.read_expiry_time(authority / certificates.AUTHORITY) < end_s:
        with suppress(OSError):  # it may be write-protected, and its key can prolong it again
            replace_file_keeping_owner(authority / certificates.AUTHORITY, issuer.certificate)
    if certificates.read_expiry_time(trusted) < end_s:
        replace_file_keeping_owner(trusted, issuer.certificate + trusted.read_bytes())
    replace_file_keeping_owner(
        settings.certificates / config.TLS_KEY_FILE_NAME, secret_files.encrypt_for_recipients(made.key, recipients)
    )
    replace_file_keeping_owner(settings.certificates / certificates.NODE, made.certificate, mode=0o644)
    return until


def _iter_certificate_expiries(home: Path) -> Iterator[tuple[str, str, int]]:
    now_s = SystemClock().wall_us() // 1_000_000
    file = home / "swoosh.toml"
    folder = home / read_config_file(file, None).file.peer.certificates if exists(file) else home
    for path in sorted(folder.glob("*.crt")):
        try:
            until_s = certificates.read_expiry_time(path)
        except ValueError as error:
            exit_with_error(f"{path}: {error}")
        yield str(path), f"{datetime.fromtimestamp(until_s, UTC):%Y-%m-%d}", (until_s - now_s) // 86_400
