"""Implements ``swoosh member``, which lists and changes the nodes of a cluster."""

import click

from cluster.cli.common.connection import CommandConnection, add_connection_options
from cluster.cli.common.errors import run_async_command
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.options import add_unsupported_command, yes_option
from cluster.cli.common.queries import fetch_state_or_exit
from cluster.cli.common.questions import confirm_or_abort
from cluster.cli.operations.health_survey import ClusterHealth, ClusterHealthSurvey, fetch_health_of_members
from cluster.cli.operations.member_change import change
from cluster.cli.operations.member_change_steps import (
    LOOK_SECONDS,
    SETTINGS,
    allow_difference_option,
    format_allow_options,
)
from cluster.cli.projects.propose import ProposalToSign, register_proposal_command
from cluster.runtime.clock import SystemClock
from swoosh.proposal import CLUSTER

COMPARISON_SECONDS = 10.0
"""How long `member replace` waits for the members to compare their settings with those of the returning node."""


@click.group()
def member() -> None:
    """List or change the cluster's nodes, or accept one back after it lost its data."""


member.add_command(change)
for _action in ("add", "remove"):
    add_unsupported_command(
        member,
        _action,
        "Not offered; use `swoosh member change`.",
        f"501: member {_action} is not offered, because a cluster has 1, 3 or 5 nodes. Name all of the next members "
        "with `swoosh member change`.",
    )


@member.command(name="list", epilog="Example: swoosh member list")
@add_connection_options
def list_members(connection: CommandConnection) -> None:
    """List the members, and new stores that await approval.

    A store is a node's data on disk. For a member whose store was replaced, it shows the accepted store and the number
    of replacements.
    """
    nodes = connection.run_with_client(lambda client: fetch_state_or_exit(client, CLUSTER, "Members")).projection[
        "Members"
    ]["Nodes"]
    waiting = _find_stores_awaiting_approval(run_async_command(fetch_health_of_members(connection)))
    document = {name: {**each, "Waiting": sorted(waiting.get(name, ()))} for name, each in nodes.items()}
    rows = [
        (name, each["Incarnation"] or None, each["Rejoined"], ", ".join(sorted(waiting.get(name, ()))) or None)
        for name, each in nodes.items()
    ]
    connection.show(document, ("NODE", "INCARNATION", "REPLACED", "WAITING"), rows)


@register_proposal_command(member, "An admin's key", epilog="Example: swoosh member replace node-2 --key admin.pem")
@click.argument("node")
@allow_difference_option
@yes_option
def replace(connection: CommandConnection, node: str, allowed: tuple[str, ...], yes: bool) -> ProposalToSign:
    """Accept NODE back into the cluster with a new store.

    If a node has lost its data, start it with an empty disk, and then run this command. The node can then vote again.
    The command stops if the node's settings differ from the members' settings.
    """
    survey = run_async_command(_wait_for_new_store(connection, node))
    if "empty_disk" in survey.reports.get(node, ()):
        exit_with_error(f"{node} has no store to accept: {survey.reports[node]['reason']}")
    if survey.overall_health is ClusterHealth.NO_LEADER:
        exit_with_error(
            f"the cluster has no leader, so it cannot accept a store of {node}. A new store does not count towards the "
            "majority. Check that the nodes' disks are mounted, and start the nodes that `swoosh status` shows as "
            "down. If most disks are lost, restore the cluster: docs/recovery.md#a-majority-is-lost"
        )
    found = _find_stores_awaiting_approval(survey).get(node, set())
    if not found:
        exit_with_error(
            f"no node that answered sees a new store of {node} waiting for approval. Start it with an empty disk, or "
            "with `swoosh serve --rejoin`; `swoosh member list` shows the waiting stores. If it runs, try again in a "
            "moment: it restarts once it has installed a snapshot."
        )
    if len(found) > 1:
        exit_with_error(
            f"{len(found)} new stores of {node} are waiting: {', '.join(sorted(found))}. Stop all but one, and "
            "ask again."
        )
    (incarnation,) = found
    run_async_command(_exit_if_settings_differ(connection, survey, node, allowed))
    if not yes:
        print_message(
            f"First check that the disk of {node} is mounted: without its disk, a node makes a new store too."
        )
        print_message(f"The old store of {node} must never run again, on any machine.")
        confirm_or_abort(f"Accept store {incarnation} in its place?")
    return ProposalToSign("MEMBER_REJOINED", {"node": node, "incarnation": incarnation})


async def _wait_for_new_store(connection: CommandConnection, node: str) -> ClusterHealthSurvey:
    """Give ``node`` the command's timeout to start and make its store, unless waiting cannot help.

    Once that store is there, the cluster gets the same time to elect a leader.
    """
    clock = SystemClock()
    deadline = clock.monotonic() + connection.timeout
    while True:
        survey = await fetch_health_of_members(connection)
        is_ready = node in survey.reports and not survey.reports[node]["missing"]
        if node in _find_stores_awaiting_approval(survey):
            is_worth_waiting = survey.leader is None
        else:
            is_worth_waiting = survey.leader is not None and node in survey.member_ids and not is_ready
        if not is_worth_waiting or clock.monotonic() >= deadline:
            return survey
        await clock.sleep(LOOK_SECONDS)


async def _exit_if_settings_differ(
    connection: CommandConnection, survey: ClusterHealthSurvey, node: str, allowed: tuple[str, ...]
) -> None:
    """End the command unless ``node`` has the members' settings, apart from the ``allowed`` differences.

    A new disk often gets an old copy of swoosh.toml, which may open reads that the members restrict.
    """
    clock = SystemClock()
    deadline = clock.monotonic() + COMPARISON_SECONDS
    while not (comparisons := _list_setting_comparisons(survey, node)) and SETTINGS not in allowed:
        if clock.monotonic() >= deadline:
            exit_with_error(
                f"no member has compared its settings with those of {node} yet. Try again in a moment, "
                f"or add --allow-difference {SETTINGS}"
            )
        await clock.sleep(LOOK_SECONDS)
        survey = await fetch_health_of_members(connection)
    if differing := sorted({name for names in comparisons for name in names}.difference(allowed)):
        exit_with_error(
            f"{node} differs from the members in {', '.join(differing)}, so its store is not accepted. Give it their "
            f"swoosh.toml, restart it, and run this command again. If the difference is intended, such as an edit "
            f"that `apply` can give the members only once all are ready, add {format_allow_options(differing)}"
        )


def _list_setting_comparisons(survey: ClusterHealthSurvey, node: str) -> list[list[str]]:
    """Return the differing settings for each member that has compared its settings with those of ``node``."""
    compared = (report.get("settings_compared", {}) for name, report in survey.reports.items() if name != node)
    return [each[node] for each in compared if node in each]


def _find_stores_awaiting_approval(survey: ClusterHealthSurvey) -> dict[str, set[str]]:
    """Map each node to the ids of its new stores that an admin has not accepted yet.

    A store's id is also called its incarnation. Only the nodes that respond are consulted.
    """
    found: dict[str, set[str]] = {}
    for answered in survey.reports.values():
        for peer in answered["consensus"]["peers"]:
            if peer["rejoining"]:
                found.setdefault(peer["id"], set()).add(peer["incarnation"])
    return found
