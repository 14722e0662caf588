"""Implements ``swoosh license``, which writes the license file for a cluster that uses no license authority."""

from dataclasses import replace
from pathlib import Path

import click
from click.core import ParameterSource

from cluster.cli.common.connection import (
    CommandConnection,
    add_credential_options,
    add_endpoint_options,
)
from cluster.cli.common.errors import run_async_command
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.output_files import OutputKind
from cluster.cli.common.project_options import create_key_option
from cluster.cli.operations.directory_options import choose_endpoints, exit_on_directory_error, print_apply_advice
from cluster.cli.operations.identity import fetch_identity_entries
from cluster.directory.licenses import PROVIDER_KEY_FILE, sign_license
from cluster.directory.opening import open_directory
from cluster.directory.platform_directory import PlatformDirectory
from cluster.directory.summary import ADMIN_KEY_FILE
from cluster.network.license_gate import LICENSE_NO_END_MS
from cluster.providers.license import LICENSE_SIGNER_ROLES
from cluster.runtime.clock import SystemClock
from cluster.runtime.paths import exists, is_dir
from swoosh.client import ClientError, Key
from swoosh.client.tokens import (
    ReadCredential,
    prefer_given_token,
)
from swoosh.hlc import format_timestamp

DAY_MS = 86_400_000
REQUEST_TIMEOUT_SECONDS = 2.0
_LICENSE_FILE = OutputKind("license", rb'\{"body":\{"license_id":')


@click.group("license")
def license() -> None:
    """Issue the license file that a cluster needs to accept work."""


@license.command(epilog="Example: swoosh license new my-cluster")
@click.argument("path", type=click.Path(path_type=Path))
@click.option("--cluster-id", help="If PATH is a file: the cluster's id, as in swoosh.toml and cluster.json.")
@click.option("--days", type=click.IntRange(min=1), help="Let the license end after this many days. Default: never.")
@create_key_option(
    "A license provider's key, to use instead of PATH/keys/provider.pem, or instead of the key of --cluster if PATH is "
    "a file",
    required=False,
    known=False,
)
@add_endpoint_options
@add_credential_options
def new(
    path: Path,
    cluster_id: str | None,
    days: int | None,
    key: Key | None,
    endpoints: tuple[str, ...],
    token: ReadCredential,
) -> None:
    """Issue a license to your own cluster.

    PATH is the cluster's directory, or the file to write. Nodes that get the new file need no restart. The command
    first asks a node whether the cluster accepts licenses signed by the key.
    """
    connection = CommandConnection(endpoints, "json", REQUEST_TIMEOUT_SECONDS, token)
    with exit_on_directory_error():
        if not is_dir(path):
            if not (cluster_id and key):
                raise click.UsageError(f"{path} is not a cluster's directory, so give --cluster-id and --key")
            if refusal := _LICENSE_FILE.explain_refusal(path):
                exit_with_error(refusal)
            _write_license(connection, path, cluster_id, key, days)
            return
        directory = open_directory(path)
        if cluster_id not in (None, directory.cluster_id):
            raise click.UsageError(f"{path} belongs to {directory.cluster_id}; leave out --cluster-id")
        if not key or click.get_current_context().get_parameter_source("key") is not ParameterSource.COMMANDLINE:
            if not exists(path / PROVIDER_KEY_FILE):
                exit_with_error(f"there is no {path / PROVIDER_KEY_FILE}; name a license provider's key with --key")
            key = Key.load(path / PROVIDER_KEY_FILE)
        token = prefer_given_token(token, directory.load_admin_key() if exists(path / ADMIN_KEY_FILE) else key)
        connection = replace(connection, endpoints=choose_endpoints(connection, directory), token=token)
        _write_license(connection, directory.license_path, directory.cluster_id, key, days)
    if isinstance(directory, PlatformDirectory):
        print_apply_advice(directory)


def _write_license(connection: CommandConnection, path: Path, cluster_id: str, key: Key, days: int | None) -> None:
    doubt = run_async_command(_verify_license_signer_or_exit(connection, cluster_id, key.principal))
    clock = SystemClock()
    until_ms = min(clock.wall_us() // 1000 + days * DAY_MS, LICENSE_NO_END_MS) if days else LICENSE_NO_END_MS
    # Written into the file: a container that has it mounted would not see another file in its place.
    path.write_bytes(sign_license(key, cluster_id, clock, until_ms))
    print_message(f"{path} is valid {f'until {format_timestamp(until_ms)[:10]}' if days else 'without an end'}{doubt}.")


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
