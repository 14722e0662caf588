"""Takes the operator through the closing of a cluster that 0.14.0 has left open to any reader.

`apply` first says who will need a token, and asks if `--replaces` has opened the cluster. Once the nodes run, it
registers a key for Prometheus. This serves only upgrades from 0.14.0.
"""

import sys
from contextlib import suppress
from functools import partial
from shlex import quote

import click
from msgspec.structs import replace

from cluster.cli.common.messages import print_message
from cluster.config import Misconfigured, NodeConfig
from cluster.config.editing import set_toml_keys
from cluster.directory.checks import check_directory
from cluster.directory.files import SHARED_CONFIG_FILE
from cluster.directory.platform_directory import PlatformDirectory
from cluster.directory.platforms import prometheus
from cluster.directory.summary import Conversion, ReadsReview
from cluster.runtime.clock import SystemClock
from cluster.runtime.paths import exists
from swoosh.client import Accepted, Client, ClientError, Key
from swoosh.principal import READER_ROLE

WHO_NEEDS_A_TOKEN = (
    "Scripts that read routes such as /state or /tasks without a key, the nodes' web page and a Prometheus that you "
    "have configured yourself then need a token from `swoosh identity token`. Commands with --cluster, the helper, "
    "agents, health checks and the callers of WHOOSH's routes need nothing new."
)


def announce_closing(directory: PlatformDirectory) -> None:
    """Say once that reads will be closed, and change the directory for that. Raise Misconfigured without an answer."""
    if (
        directory.summary.reads_review
        or directory.summary.conversion is Conversion.BEGUN
        or not _may_be_open(directory)
    ):
        return
    config = check_directory(directory, SystemClock()).config
    files = {}
    if config.has_default_readers:
        print_message(f"Once statechart 13 is active, reads need a key or a token. {WHO_NEEDS_A_TOKEN}")
    elif not _is_opened_by_replaces(config):
        return
    elif _ask_whether_to_close(directory):
        files[SHARED_CONFIG_FILE] = set_toml_keys(directory.read_config_text(), "http", {"readers": "keys"}).encode()
    else:
        directory.commit(replace(directory.summary, reads_review=ReadsReview.FINISHED), {})
        return
    if not any(exists(directory.path / name) for name in (prometheus.KEY_FILE, prometheus.TOKEN_FILE)):
        files[prometheus.KEY_FILE] = Key.generate().pem()
    directory.commit(replace(directory.summary, reads_review=ReadsReview.ANNOUNCED), files)


def finish_closing(directory: PlatformDirectory) -> None:
    """Register the key that `announce_closing` has made for Prometheus. After a failure, the next `apply` does."""
    from cluster.cli.common.errors import run_async_command  # most runs ask no node, and this takes long to load

    if directory.summary.reads_review is not ReadsReview.ANNOUNCED:
        return
    if not exists(directory.path / prometheus.KEY_FILE) or run_async_command(_register_prometheus(directory)):
        directory.commit(replace(directory.summary, reads_review=ReadsReview.FINISHED), {})
    else:
        print_message(
            f"WARNING: {directory.path / prometheus.KEY_FILE} could not be registered, so Prometheus gets no metrics "
            "of projects. Check `swoosh status`, and apply again"
        )


def _may_be_open(directory: PlatformDirectory) -> bool:
    """Return False if the configuration restricts reads, or has a mistake that `swoosh prepare` is about to report."""
    with suppress(Misconfigured):
        http = directory.read_settings(directory.names[0]).http
        return http.readers in ("", "anybody") and not http.read_tokens
    return False


def _is_opened_by_replaces(config: NodeConfig) -> bool:
    return bool(config.whoosh.legacy_url) or config.load_genesis().routes == "legacy"


def _ask_whether_to_close(directory: PlatformDirectory) -> bool:
    print_message(
        "Anybody who reaches this cluster can read all projects, because `swoosh init --replaces` has set "
        f'http.readers = "anybody". Reads can require a key or a token instead. {WHO_NEEDS_A_TOKEN}'
    )
    try:
        return click.confirm("Require a key or a token?", default=True, err=True)
    except click.Abort:
        if sys.stdin.isatty():
            raise
        click.echo(err=True)  # ends the question's line
        raise Misconfigured(
            "there is no terminal to answer on, so nothing was applied. Answer once with "
            f"`echo y | swoosh prepare {quote(str(directory.path))}`, or with n to keep reads open"
        ) from None


async def _register_prometheus(directory: PlatformDirectory) -> bool:
    from cluster.cli.common.submitting import submit_proposal
    from cluster.identities import read_identities, register_identity
    from swoosh.state import Identity

    with suppress(ClientError, Misconfigured):
        principal = Key.load(directory.path / prometheus.KEY_FILE).principal
        admin = directory.load_admin_key()
        async with Client(directory.summary.addresses, key=admin, cluster_id=directory.cluster_id) as client:
            if principal in await read_identities(client):
                return True
            send = partial(submit_proposal, client, on_stale="resubmit")
            outcome = await register_identity(client, principal, Identity("prometheus", (READER_ROLE,), ()), send)
            return isinstance(outcome, Accepted)
    return False
