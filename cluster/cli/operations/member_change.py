"""Implements ``swoosh member change``, which guides an operator through a change of the cluster's members
(docs/operations.md#add-and-remove-nodes).

The command keeps no state of its own. It reads the change's progress from the cluster, and finds the nodes that it has
already created in the cluster's directory. So the command can be run again after any interruption.
"""

import re
import sys
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path

import click

from cluster.cli.common.connection import CommandConnection, add_connection_options, is_option_or_cluster_given
from cluster.cli.common.errors import run_async_command
from cluster.cli.common.options import EXISTING_FOLDER, yes_option
from cluster.cli.common.questions import confirm_or_abort
from cluster.cli.operations.caller_access import (
    is_only_balancer_reachable,
)
from cluster.cli.operations.directory_options import admin_key_option, connect_to_directory, exit_on_directory_error
from cluster.cli.operations.member_change_layouts import PerNodeMemberChange, PlatformMemberChange
from cluster.cli.operations.member_change_steps import MemberChangeCommand, allow_difference_option
from cluster.common.durations import SecondsRange
from cluster.directory.opening import open_directory
from cluster.directory.platform_directory import PlatformDirectory
from swoosh.client import Key
from swoosh.limits import CLUSTER_SIZES
from swoosh.regions.members import NODE_NAME_PATTERN


@click.command(epilog="Example: swoosh member change my-cluster node-1 node-2 node-3 node-4=d.example node-5=e.example")
@click.argument("directory", type=EXISTING_FOLDER)
@click.argument("members", nargs=-1, metavar="NAME[=HOST:PORT]...")
@click.option("--cancel", is_flag=True, help="Cancel the change in progress, unless it is sealed (committed).")
@click.option(
    "--wait",
    type=SecondsRange(min=0),
    default=1800,
    show_default=True,
    help="Seconds to wait until the future members are ready. After that the command exits with 75, and can be run "
    "again.",
)
@allow_difference_option
@admin_key_option
@yes_option
@add_connection_options
def change(
    connection: CommandConnection,
    directory: Path,
    members: tuple[str, ...],
    cancel: bool,
    wait: float,
    allowed: tuple[str, ...],
    key: Key | None,
    yes: bool,
) -> None:
    """Add and remove nodes while the cluster serves.

    DIRECTORY is the directory that `swoosh init` made. Without --endpoint, the command takes the cluster's address from
    DIRECTORY.

    Name every node that the cluster should have afterwards: 1, 3 or 5 nodes. For a new node, add the address at which
    it will serve callers; the nodes talk to each other on PORT + 100. If DIRECTORY was made with --for, add the new
    node's machine instead of an address, or add nothing if `swoosh init` did not need --at.

    The command makes the new nodes' directories, waits until you have started them and they have caught up, and then
    switches over. It stops before the switch if a new node's settings differ from the members' settings, or if callers
    cannot reach or trust a new node. If the command is interrupted, run it again.
    """
    if cancel == bool(members):
        raise click.UsageError("name the next members, or give --cancel")
    places = {} if cancel else _parse_member_arguments(members)
    with exit_on_directory_error():
        files = open_directory(directory)
        wanted = {name: files.locate_requested_node(name, place) for name, place in places.items()}
        named = connection.endpoints
        (connection, admin) = connect_to_directory(connection, files, key)
        guide: MemberChangeCommand
        added: list[str] = []
        if isinstance(files, PlatformDirectory):
            guide = PlatformMemberChange(files, wanted, wait, frozenset(allowed), connection)
            if not is_option_or_cluster_given("endpoints"):  # `apply` may take the first load balancer away meanwhile
                added = list(files.summary.spare_endpoints)
        else:
            urls = [*files.endpoints, *files.iter_unlisted_new_node_urls(wanted)]
            is_balanced = run_async_command(is_only_balancer_reachable(files.cluster_id, connection.endpoints, urls))
            usual = replace(connection, endpoints=named)
            guide = PerNodeMemberChange(files, wanted, wait, frozenset(allowed), usual, is_balanced=is_balanced)
            if not is_balanced:
                connection = _add_endpoints(connection, urls)
                added = [files.build_node_url(node.http) for node in wanted.values() if node]
        before = connection.run_with_client(guide.verify_cluster_and_fetch_members)
        removing = sorted(before.nodes.keys() - wanted.keys())
        if removing and not (cancel or yes or before.change) and sys.stdin.isatty():
            confirm_or_abort(f"Remove {', '.join(removing)} from the cluster for good?")
        work = guide.cancel_change if cancel else guide.complete_change
        after = _add_endpoints(connection, added).run_with_client(work, admin)
    rows = [(name, files.urls.get(name)) for name in sorted(after.nodes)]
    connection.show({"config_epoch": after.config_epoch, "members": dict(rows)}, ("NODE", "HTTP"), rows)


def _add_endpoints(connection: CommandConnection, urls: Iterable[str]) -> CommandConnection:
    return replace(connection, endpoints=tuple(dict.fromkeys([*connection.endpoints, *urls])))


def _parse_member_arguments(members: tuple[str, ...]) -> dict[str, str | None]:
    wanted: dict[str, str | None] = {}
    for text in members:
        name, has_place, place = text.partition("=")
        if not re.match(NODE_NAME_PATTERN, name):
            raise click.BadParameter(f"{text!r}: expected NAME or NAME=HOST:PORT, with a name of a-z, 0-9 and hyphens")
        if name in wanted:
            raise click.BadParameter(f"{name} is named twice")
        wanted[name] = place if has_place else None
    if len(wanted) not in CLUSTER_SIZES:
        raise click.BadParameter(f"a cluster has 1, 3 or 5 members, not {len(wanted)}; name also those that stay")
    return wanted
