"""Implements ``swoosh license``, which writes the license file for a cluster that uses no license authority."""

from __future__ import annotations

from pathlib import Path

import click

from cluster.cli.connection import CommandConnection, add_credential_options, add_endpoint_options
from cluster.cli.errors import run_async_command
from cluster.cli.identity import fetch_identity_entries
from cluster.cli.init import sign_development_license
from cluster.cli.messages import exit_with_error, print_message
from cluster.cli.project_options import create_key_option
from cluster.providers.license import LICENSE_SIGNER_ROLES
from cluster.runtime.clock import SystemClock
from swoosh import canonical
from swoosh.client import ClientError, Key
from swoosh.client.tokens import (
    ReadCredential,
)
from swoosh.hlc import format_timestamp

DAY_MS = 86_400_000
REQUEST_TIMEOUT_SECONDS = 2.0


@click.group("license")
def license() -> None:
    """Issue the license file that a cluster needs to accept work."""


@license.command(epilog="Example: swoosh license new license.json --cluster-id swoosh-1f0c --key provider.pem")
@click.argument("path", type=click.Path(dir_okay=False, path_type=Path))
@click.option("--cluster-id", required=True, help="The cluster's id, as in swoosh.toml and cluster.json.")
@click.option(
    "--days", type=click.IntRange(min=1), default=365, show_default=True, help="For how many days the license is valid."
)
@create_key_option("The key of a license provider, such as keys/provider.pem")
@add_endpoint_options
@add_credential_options
def new(path: Path, cluster_id: str, days: int, key: Key, endpoints: tuple[str, ...], token: ReadCredential) -> None:
    """Write a development license to PATH.

    Copy it to every node; none needs a restart. The command first asks a node whether the cluster accepts licenses
    signed by this key.
    """
    doubt = run_async_command(
        _verify_license_signer_or_exit(
            CommandConnection(endpoints, "json", REQUEST_TIMEOUT_SECONDS, token), cluster_id, key.principal
        )
    )
    now_ms = SystemClock().wall_us() // 1000
    try:
        # Written into the file: a container that has it mounted would not see another file in its place.
        path.write_bytes(canonical.encode(sign_development_license(key, cluster_id, now_ms, days * DAY_MS)))
    except OSError as error:
        exit_with_error(str(error))
    print_message(f"{path} is valid until {format_timestamp(now_ms + days * DAY_MS)[:10]}{doubt}.")


async def _verify_license_signer_or_exit(connection: CommandConnection, cluster_id: str, signer: str) -> str:
    """End the command if the cluster would not accept a license that is signed by the key ``signer``.

    Return an empty string if the cluster accepts that key. If the cluster could not be asked, return a caveat to append
    to the command's message.
    """
    unless = f", if cluster {cluster_id} accepts licenses by this key"
    try:
        async with connection.create_client() as client:
            asked: str = (await client.get("/members"))["cluster_id"]
            if asked != cluster_id:
                return f"{unless}: the nodes that were asked belong to cluster {asked}"
            known = await fetch_identity_entries(client)
    except ClientError as error:
        return f"{unless}: {error}"
    fitting = {
        principal: each["Name"]
        for principal, each in known.items()
        if not each["Revoked"] and not LICENSE_SIGNER_ROLES.isdisjoint(each["Roles"])
    }
    if signer not in fitting:
        who = known[signer]["Name"] if signer in known else signer
        exit_with_error(f"the cluster accepts no license by {who}, only by {', '.join(sorted(fitting.values()))}")
    return ""
