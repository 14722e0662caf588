"""``swoosh license``: the license file of a cluster that asks no license authority."""

from __future__ import annotations

from pathlib import Path

import click

from cluster.cli.connection import Connection, endpoint_option, token_option
from cluster.cli.errors import run
from cluster.cli.identity import identities
from cluster.cli.init import development_license
from cluster.cli.messages import fail, say
from cluster.cli.project_options import key_option
from cluster.providers.license import ROLES
from cluster.runtime.clock import SystemClock
from swoosh import canonical
from swoosh.client import ClientError, Key
from swoosh.hlc import time_text

DAY_MS = 86_400_000
ASK_SECONDS = 2.0


@click.group("license")
def license() -> None:
    """Issue the license file that a cluster needs to accept work."""


@license.command(epilog="Example: swoosh license new license.json --cluster-id swoosh-1f0c --key provider.pem")
@click.argument("path", type=click.Path(dir_okay=False, path_type=Path))
@click.option("--cluster-id", required=True, help="The cluster's id, as in swoosh.toml and cluster.json.")
@click.option(
    "--days", type=click.IntRange(min=1), default=365, show_default=True, help="For how many days the license is valid."
)
@key_option("The key of a license provider, such as keys/provider.pem")
@endpoint_option
@token_option
def new(path: Path, cluster_id: str, days: int, key: Key, endpoints: tuple[str, ...], token: str | None) -> None:
    """Write a development license to PATH.

    Copy it to every node; none needs a restart. The command first asks a node whether the cluster accepts licenses
    signed by this key.
    """
    doubt = run(_doubt(Connection(endpoints, "json", ASK_SECONDS, token), cluster_id, key.principal))
    now_ms = SystemClock().wall_us() // 1000
    try:
        # Written into the file: a container that has it mounted would not see another file in its place.
        path.write_bytes(canonical.encode(development_license(key, cluster_id, now_ms, days * DAY_MS)))
    except OSError as error:
        fail(str(error))
    say(f"{path} is valid until {time_text(now_ms + days * DAY_MS)[:10]}{doubt}.")


async def _doubt(connection: Connection, cluster_id: str, signer: str) -> str:
    """Fail if the cluster accepts no license by this signer. Otherwise what is left to say about it."""
    unless = f", if cluster {cluster_id} accepts licenses by this key"
    try:
        async with connection.client() as client:
            asked: str = (await client.get("/members"))["cluster_id"]
            if asked != cluster_id:
                return f"{unless}: the nodes that were asked belong to cluster {asked}"
            known = await identities(client)
    except ClientError as error:
        return f"{unless}: {error}"
    fitting = {
        principal: each["Name"]
        for principal, each in known.items()
        if not each["Revoked"] and not ROLES.isdisjoint(each["Roles"])
    }
    if signer not in fitting:
        who = known[signer]["Name"] if signer in known else signer
        fail(f"the cluster accepts no license by {who}, only by {', '.join(sorted(fitting.values()))}")
    return ""
