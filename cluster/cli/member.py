"""``swoosh member``: the nodes of a cluster."""

from __future__ import annotations

import click

from cluster.cli.connection import Connection, connected
from cluster.cli.errors import run
from cluster.cli.inspect import survey_cluster
from cluster.cli.member_change import change
from cluster.cli.messages import fail, say
from cluster.cli.options import not_offered, yes_option
from cluster.cli.propose import Step, signs
from cluster.cli.queries import state_of
from swoosh.proposal import CLUSTER


@click.group()
def member() -> None:
    """List or change the cluster's nodes, or accept one back after it lost its data."""


member.add_command(change)
for _action in ("add", "remove"):
    not_offered(
        member,
        _action,
        "Not offered; use `swoosh member change`.",
        f"501: member {_action} is not offered, because a cluster has 1, 3 or 5 nodes. Name all of the next members "
        "with `swoosh member change`.",
    )


@member.command(name="list", epilog="Example: swoosh member list")
@connected
def list_members(connection: Connection) -> None:
    """List the members, and new stores that await approval.

    A store is a node's data on disk. For a member whose store was replaced, it shows the accepted store and the number
    of replacements.
    """
    nodes = connection.ask(lambda client: state_of(client, CLUSTER, "Members")).projection["Members"]["Nodes"]
    waiting = run(_waiting(connection))
    document = {name: {**each, "Waiting": sorted(waiting.get(name, ()))} for name, each in nodes.items()}
    rows = [
        (name, each["Incarnation"] or None, each["Rejoined"], ", ".join(sorted(waiting.get(name, ()))) or None)
        for name, each in nodes.items()
    ]
    connection.show(document, ("NODE", "INCARNATION", "REPLACED", "WAITING"), rows)


@signs(member, "An admin's key", epilog="Example: swoosh member replace node-2 --key admin.pem")
@click.argument("node")
@yes_option
def replace(connection: Connection, node: str, yes: bool) -> Step:
    """Accept NODE back into the cluster with a new store.

    Run this after a node has lost its data, and you have started it with `swoosh serve --rejoin`. The node can then
    vote again.
    """
    found = run(_waiting(connection)).get(node, set())
    if not found:
        fail(
            f"no node that answered sees a new store of {node} waiting for approval. Start it with "
            "`swoosh serve --rejoin`; `swoosh member list` shows the waiting stores. If it runs, try again in a "
            "moment: it restarts once it has installed a snapshot."
        )
    if len(found) > 1:
        fail(
            f"{len(found)} new stores of {node} are waiting: {', '.join(sorted(found))}. Stop all but one, and "
            "ask again."
        )
    (incarnation,) = found
    if not yes:
        say(f"The old store of {node} must never run again, on any machine.")
        click.confirm(f"Accept store {incarnation} in its place?", abort=True, err=True)
    return Step("MEMBER_REJOINED", {"node": node, "incarnation": incarnation})


async def _waiting(connection: Connection) -> dict[str, set[str]]:
    """{node: incarnations of its stores that wait for approval}, according to the nodes that answer."""
    found: dict[str, set[str]] = {}
    for answered in (await survey_cluster(connection)).reports.values():
        for peer in answered["consensus"]["peers"]:
            if peer["rejoining"]:
                found.setdefault(peer["id"], set()).add(peer["incarnation"])
    return found
