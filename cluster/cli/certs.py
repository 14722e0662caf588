"""``swoosh certs``: the certificates with which members recognise each other."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path

import click

from cluster import config
from cluster.cli.cluster_directory import refuse_while_replacing
from cluster.cli.init import AUTHORITY_LIFE, CLOCK_SLACK
from cluster.cli.keys import RECIPIENTS, replace
from cluster.cli.messages import fail, need, say
from cluster.cli.options import FOLDER
from cluster.cli.output import output_option, show
from cluster.cli.replace_authority import replace_authority
from cluster.config import Misconfigured
from cluster.config.reader import read
from cluster.runtime.clock import SystemClock
from cluster.security import certificates, secret_files
from cluster.security.certificates import KeyPair
from cluster.security.secret_files import SecretError
from cluster.security.tls import PeerName

_homes = click.argument("homes", nargs=-1, required=True, type=FOLDER, metavar="HOME...")


@click.group()
def certs() -> None:
    """List and renew the TLS certificates that nodes use among themselves, and replace their authority."""


certs.add_command(replace_authority)


@certs.command("list", epilog="Example: swoosh certs list my-cluster/node-1")
@_homes
@output_option
def list_(homes: tuple[Path, ...], output: str) -> None:
    """Show when the nodes' certificates expire.

    Each HOME is a node's directory. Exit 1 if a certificate expires within 30 days.
    """
    try:
        rows = [row for home in homes for row in _expiries(home)]
    except Misconfigured as error:
        fail(str(error))
    need(rows, f"there is no certificate in {', '.join(map(str, homes))}")
    document = [dict(zip(("file", "expires", "days_left"), row, strict=True)) for row in rows]
    show(output, document, ("FILE", "EXPIRES", "DAYS LEFT"), rows)
    if any(days <= 30 for *_, days in rows):
        raise click.exceptions.Exit(1)


@certs.command(epilog="Example: swoosh certs renew my-cluster/node-1 --authority my-cluster")
@_homes
@click.option(
    "--authority", required=True, type=FOLDER, help="The directory with ca.key and ca.crt, as swoosh init made it."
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
        refuse_while_replacing(authority)
        for home in homes:
            until = _renew(home, authority, days)
            say(f"{home.name} has a new certificate, valid until {until:%Y-%m-%d}.")
    except (OSError, ValueError, SecretError, Misconfigured) as error:
        fail(str(error))


def _renew(home: Path, authority: Path, days: int) -> datetime:
    """Replace certificate and key, and the authority's certificate if it ends sooner. Returns when the new one expires.

    Raises ValueError, and replaces nothing, if the node's own ``ca.crt`` does not trust the authority.
    """
    settings = config.load(home / "swoosh.toml")
    trusted = settings.certificates / certificates.AUTHORITY
    issuer = KeyPair((authority / certificates.AUTHORITY).read_bytes(), (authority / "ca.key").read_bytes())
    now = datetime.fromtimestamp(SystemClock().wall_us() // 1_000_000, UTC)
    begin, until = now - CLOCK_SLACK, now + timedelta(days=days)
    if until > certificates.not_after(issuer.certificate):
        end = max(until, now + AUTHORITY_LIFE)
        issuer = certificates.prolonged(issuer, settings.cluster_id, not_before=begin, not_after=end)
        until = min(until, certificates.not_after(issuer.certificate))
    name = PeerName(settings.node_id, settings.cluster_id)
    made = certificates.make_node(issuer, name, not_before=begin, not_after=until)
    try:
        certificates.check_issuer(made.certificate, trusted)
    except ValueError as error:
        raise ValueError(
            f"{home.name} keeps its certificate: {error}. Give --authority the directory with the ca.key and ca.crt of "
            f"cluster {settings.cluster_id}"
        ) from None
    recipients = secret_files.recipients_in(home / RECIPIENTS)
    end_s = certificates.not_after(issuer.certificate).timestamp()
    if certificates.expires_at(authority / certificates.AUTHORITY) < end_s:
        with suppress(OSError):  # it may be write-protected, and its key can prolong it again
            replace(authority / certificates.AUTHORITY, issuer.certificate)
    if certificates.expires_at(trusted) < end_s:
        replace(trusted, issuer.certificate + trusted.read_bytes())
    replace(settings.certificates / config.TLS_KEY, secret_files.seal(made.key, recipients))
    replace(settings.certificates / certificates.NODE, made.certificate, mode=0o644)
    return until


def _expiries(home: Path) -> Iterator[tuple[str, str, int]]:
    now_s = SystemClock().wall_us() // 1_000_000
    file = home / "swoosh.toml"
    folder = home / read(file, None).file.peer.certificates if file.exists() else home
    for path in sorted(folder.glob("*.crt")):
        try:
            until_s = certificates.expires_at(path)
        except ValueError as error:
            fail(f"{path}: {error}")
        yield str(path), f"{datetime.fromtimestamp(until_s, UTC):%Y-%m-%d}", (until_s - now_s) // 86_400
