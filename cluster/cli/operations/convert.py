"""Implements ``swoosh convert``, which hands a running cluster that was made without --for over to a platform.

The command changes no node. It can be run again after any interruption, and after each correction of the settings.
"""

from collections import defaultdict
from collections.abc import Collection
from functools import partial
from pathlib import Path

import click
import msgspec

from cluster.cli.common.connection import CommandConnection, add_connection_options
from cluster.cli.common.errors import UNKNOWN_OUTCOME_EXIT_CODE, run_async_command
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.options import EXISTING_FOLDER
from cluster.cli.common.queries import exit_if_statechart_is_outdated
from cluster.cli.common.submitting import submit_proposal
from cluster.cli.operations.directory_options import (
    add_platform_options,
    admin_key_option,
    connect_to_directory,
    exit_on_directory_error,
)
from cluster.cli.operations.health_survey import fetch_health_of_members
from cluster.cli.operations.member_change_steps import SETTINGS, format_allow_options
from cluster.directory import conversion
from cluster.directory.checks import check_directory
from cluster.directory.cluster_directory import ClusterDirectory
from cluster.directory.opening import open_directory
from cluster.directory.platform_directory import OUTDATED_ADVICE, PlatformDirectory
from cluster.directory.platforms.platform import PlatformName
from cluster.directory.preparation import prepare_directory
from cluster.directory.summary import Conversion
from cluster.identities import read_identities, register_identity
from cluster.node.settings_report import SETTINGS_ORDER, SettingsReport
from cluster.runtime.clock import SystemClock
from swoosh.client import Accepted, Client, Key, Refused, Unavailable
from swoosh.state import Identity


@click.command(epilog="Example: swoosh convert my-cluster --for systemd")
@click.argument("path", type=EXISTING_FOLDER, metavar="DIRECTORY")
@add_platform_options(required=True)
@click.option("--at", multiple=True, metavar="MACHINE", help="Each node's machine, if the platform needs to know it.")
@click.option(
    "--allow-difference",
    "allowed",
    multiple=True,
    metavar="NAME",
    help="Continue although applying will change the setting NAME, as the command has reported. Repeatable.",
)
@admin_key_option
@add_connection_options
def convert(
    connection: CommandConnection,
    path: Path,
    platform: PlatformName,
    image: str | None,
    at: tuple[str, ...],
    allowed: tuple[str, ...],
    key: Key | None,
) -> None:
    """Give a running cluster one configuration for all nodes.

    DIRECTORY is one that `swoosh init` made without --for. The command writes config/swoosh.toml there. It stops if a
    running node's settings differ from that file. In that case, correct the file and run the command again.

    The command then registers keys for the helper, the backups and Prometheus. If you issued the license yourself, it
    replaces the license with one that never expires. No node changes until you run DIRECTORY/apply.
    """
    with exit_on_directory_error():
        directory = open_directory(path)
        if isinstance(directory, PlatformDirectory):
            if directory.summary.platform != platform or not directory.is_converted:
                exit_with_error(f"{path} is for {directory.summary.platform} already")
            if directory.summary.conversion is not Conversion.BEGUN:
                _prepare_and_advise(directory)
                return
        connection, admin = connect_to_directory(connection, directory, key)
        connection.run_with_client(partial(_check_cluster, directory))
        if not isinstance(directory, PlatformDirectory):
            directory = conversion.begin_conversion(directory, platform, at, image)
            print_message(
                f"Made {directory.config_path} from that of {directory.names[0]}, and {directory.settings_path}."
            )
        check_directory(directory, SystemClock())
        _exit_if_settings_differ(directory, run_async_command(_compare_settings(connection, directory, admin)), allowed)
        connection.run_with_client(partial(_register_keys, directory), admin)
        conversion.finish_conversion(directory, SystemClock())
        _prepare_and_advise(directory)


async def _check_cluster(directory: ClusterDirectory, client: Client) -> None:
    try:
        health = await client.health()
    except Unavailable as error:
        raise Unavailable(f"{error}. Start the cluster, or name its address with --endpoint") from None
    directory.check_cluster_id(health["cluster_id"])
    await exit_if_statechart_is_outdated(client)
    if health.get("member_change"):
        exit_with_error("a change of members is in progress; finish or cancel it first, with `swoosh member change`")
    members = {health["node"], *(peer["id"] for peer in health["consensus"]["peers"])}
    if members != directory.urls.keys():
        exit_with_error(
            f"{directory.path} is outdated: the members are {', '.join(sorted(members))}. {OUTDATED_ADVICE}"
        )


async def _compare_settings(
    connection: CommandConnection, directory: PlatformDirectory, admin: Key
) -> dict[str, dict[str, str]]:
    """Return for each node how its settings differ from those that it will get."""
    survey = await fetch_health_of_members(connection)
    differences = {}
    for node in directory.names:
        if node not in survey.reports:
            differences[node] = {SETTINGS: "cannot be compared, because the node does not answer"}
            continue
        async with connection.to_node(node, survey.endpoints[node]).create_client(admin) as client:
            answer = await client.order(SETTINGS_ORDER, node, survey.endpoints[node])
        differences[node] = conversion.find_differences(directory, node, msgspec.convert(answer, SettingsReport))
    return differences


def _exit_if_settings_differ(
    directory: PlatformDirectory, differences: dict[str, dict[str, str]], allowed: Collection[str]
) -> None:
    nodes = defaultdict(list)
    for node, found in differences.items():
        for difference in found.items():
            nodes[difference].append(node)
    for (name, how), affected in nodes.items():
        print_message(f"{', '.join(affected)}: {name} {how}.")
    if refused := sorted({name for name, _ in nodes}.difference(allowed)):
        exit_with_error(
            f"nothing can be applied yet. Correct {directory.config_path} and the files beside it, and run the same "
            f"command again. If this is intended, add {format_allow_options(refused)}"
        )
    if not nodes:
        print_message("All nodes run with these settings.")


async def _register_keys(directory: PlatformDirectory, client: Client) -> None:
    for each, key in conversion.provide_keys(directory, await read_identities(client)).items():
        send = partial(submit_proposal, client, on_stale="resubmit")
        outcome = await register_identity(client, key.principal, Identity(each.name, each.roles, ()), send)
        if isinstance(outcome, Refused):
            exit_with_error(f"{directory.path / each.file} is not registered: {'; '.join(outcome.reasons)}")
        if not isinstance(outcome, Accepted):
            exit_with_error("the cluster did not answer in time; run the same command again", UNKNOWN_OUTCOME_EXIT_CODE)
        print_message(f"Registered {directory.path / each.file} with the role {', '.join(each.roles)}.")


def _prepare_and_advise(directory: PlatformDirectory) -> None:
    cluster, warnings = prepare_directory(directory, SystemClock())
    for warning in warnings:
        print_message(f"WARNING: {warning}")
    if proxies := cluster.settings.http.trusted_proxies:
        print_message(f"The nodes will trust these load balancers (http.trusted_proxies): {', '.join(proxies)}.")
    print_message(f"Check {directory.settings_path}. This then moves the nodes over, one by one and with their disks:")
    print_message(f"  {directory.apply_command}")
    print_message(f"From then on, they read only {directory.config_path}. The cluster needs no bootstrap.")
