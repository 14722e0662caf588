"""An operator's own cluster: find its nodes, and leave it as it was."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Mapping

from cluster.agents.policy.refusals import why_not
from cluster.chaos.command_faults import undo_all
from cluster.chaos.faults import Aborted
from cluster.chaos.leftovers import Record
from cluster.chaos.nodes import Nodes
from cluster.cli.inspect import Survey, survey
from swoosh.client import Accepted, Client, ClientError, Key, Policy

ANSWER_SECONDS, CLOSE_SECONDS, SETTLE_SECONDS = 5.0, 90.0, 60.0


async def find_nodes(endpoints: list[str], token: str | None, seconds: float = 0.0) -> Nodes:
    """The cluster whose nodes are at these endpoints. It waits so many seconds for them to be ready.

    Raises:
        Aborted: they are not all nodes of one cluster, or one of them is not ready.
    """
    deadline = time.monotonic() + seconds
    while True:
        try:
            return nodes_of({url: await survey([url], ANSWER_SECONDS) for url in endpoints}, token)
        except Aborted:
            if time.monotonic() >= deadline:
                raise
        await asyncio.sleep(1)


def nodes_of(answers: Mapping[str, Survey], token: str | None) -> Nodes:
    """The cluster, from the answer of each endpoint. Raises Aborted as ``find_nodes`` does."""
    if silent := [why for found in answers.values() for why in found.silent.values()]:
        raise Aborted(f"{silent[0]}\nFaults begin only while every node is ready; see `swoosh status`.")
    urls = {node: url for url, found in answers.items() for node in found.reports}
    reports = [report for found in answers.values() for report in found.reports.values()]
    if len({report["cluster_id"] for report in reports}) > 1:
        raise Aborted("these endpoints belong to different clusters")
    members = {peer["id"] for report in reports for peer in report["consensus"]["peers"]} | urls.keys()
    if members != urls.keys() or len(urls) < len(answers):
        raise Aborted(f"give one --endpoint for each of {', '.join(sorted(members))}, and not the load balancer")
    if len(members) == 1:
        raise Aborted("this cluster has one node, so every fault would be an outage; test one of three or five")
    if unready := [report["node"] for report in reports if report["missing"]]:
        raise Aborted(f"{unready[0]} is not ready. Faults begin only while every node is; see `swoosh status`.")
    return Nodes(reports[0]["cluster_id"], dict(sorted(urls.items())), token)


async def repair(record: Record, endpoints: list[str], key: Key, token: str | None, say: Callable[[str], None]) -> None:
    """Undo the faults in the record, and close its projects.

    Raises:
        Aborted: something is left, and stays in the record.
    """
    for command in record.left.undo:
        say(f"Undoing a fault of {command.node}: {command.script.strip()}")
    await undo_all(record)
    async with Client(endpoints, key=key, token=token, policy=Policy(budget=CLOSE_SECONDS)) as client:
        for project in list(record.left.projects):
            try:
                await _close(client, project)
            except (ClientError, ValueError) as error:
                advice = "Run the same `swoosh chaos` with --repair to try again."
                raise Aborted(f"the project {project} is not closed yet: {error}\n{advice}") from None
            record.left.projects.remove(project)
            record.store()


async def _close(client: Client, project: str) -> None:
    state = await client.state(project)
    if state is None or state.projection["Lifecycle"]["Phase"] == "TERMINATED":
        return
    is_paused = state.projection["Pause"]["Phase"] == "PAUSED"
    for transition in ("CONTROL_RESUMED",) * is_paused + ("PROJECT_CLOSED",):
        inputs = {"reason": "the chaos run is over"}
        outcome = await client.propose(transition, project=project, inputs=inputs, on_stale="resubmit")
        if not isinstance(outcome, Accepted):
            raise ValueError(why_not(outcome))
