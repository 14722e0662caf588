"""Finds the nodes of an operator's own cluster, and restores that cluster after a run."""

import asyncio
import time
from collections.abc import Callable, Mapping

import msgspec

from cluster.chaos.command_faults import run_undo_commands
from cluster.chaos.faults import RunAborted
from cluster.chaos.leftovers import ChaosLeftoversFile
from cluster.chaos.nodes import ObservedCluster
from cluster.cli.operations.health_survey import ClusterHealthSurvey, fetch_health_of_endpoints
from cluster.common.refusals import explain_unaccepted_step
from swoosh.client import Accepted, Client, ClientError, Key, Policy
from swoosh.client.tokens import (
    ReadCredential,
)
from swoosh.proposal import CLUSTER
from swoosh.state import Identity

ANSWER_SECONDS = 5.0
CLOSE_SECONDS = 90.0
SETTLE_SECONDS = 60.0


async def discover_cluster(
    endpoints: list[str], token: ReadCredential, seconds: float = 0.0, known: ObservedCluster | None = None
) -> ObservedCluster:
    """Return the ``known`` cluster, or else that whose nodes are at ``endpoints``, once its nodes are ready.

    Raises:
        RunAborted: These are not all the nodes of one cluster, or a node is not ready within ``seconds``.
    """
    deadline = time.monotonic() + seconds
    while True:
        try:
            if known:
                return await _require_known_and_ready_nodes(known)
            return build_cluster_from_surveys(
                {url: await fetch_health_of_endpoints([url], ANSWER_SECONDS) for url in endpoints}, token
            )
        except RunAborted:
            if time.monotonic() >= deadline:
                raise
        await asyncio.sleep(1)


async def _require_known_and_ready_nodes(cluster: ObservedCluster) -> ObservedCluster:
    found = await cluster.fetch_all_status_reports(within=ANSWER_SECONDS)
    if unknown := sorted(found.member_ids - cluster.nodes.keys()):
        raise RunAborted(f"the directory lacks {', '.join(unknown)}; use your newest copy of it")
    build_cluster_from_surveys({cluster.endpoints[0]: found}, cluster.token)
    return cluster


async def require_address_of_cluster(url: str, cluster: ObservedCluster) -> None:
    """Raise ``RunAborted`` unless ``url`` leads to ``cluster``, and callers can read there."""
    policy = Policy(budget=ANSWER_SECONDS)
    async with Client(url, token=cluster.token, cluster_id=cluster.cluster_id, policy=policy) as client:
        try:
            await client.state()
        except ClientError as error:
            raise RunAborted(f"no fault was caused, because --via does not lead to the cluster: {error}") from None


async def require_operator_key(key: Key, client: Client) -> None:
    """Raise ``RunAborted`` if ``key`` is registered, but is not an operator's key for all projects.

    An admin's key, for example, could create the run's projects, but could neither work in them nor close them.
    """
    state = await client.state(CLUSTER, projection=["Identities"])
    entry = state.projection["Identities"]["Entries"].get(key.principal) if state else None
    if entry is None:  # a cluster that was made with --insecure-signers accepts unknown keys
        return
    identity = msgspec.convert(entry, Identity)
    if identity.revoked or identity.projects or "operator" not in identity.roles:
        raise RunAborted(
            f"no fault was caused, because the key of {identity.name} does not have the role operator in all projects. "
            "Name another key with --key; `swoosh identity list` shows the roles"
        )


def build_cluster_from_surveys(answers: Mapping[str, ClusterHealthSurvey], token: ReadCredential) -> ObservedCluster:
    """Build an ``ObservedCluster`` from ``answers``, which holds the status survey of each endpoint.

    Raise ``RunAborted`` unless the endpoints are exactly the nodes of one cluster with several nodes, and all of them
    are ready.
    """
    if silent := [why for found in answers.values() for why in found.silent.values()]:
        raise RunAborted(f"{silent[0]}\nFaults begin only while every node is ready; see `swoosh status`.")
    urls = {node: url for url, found in answers.items() for node in found.reports}
    reports = [report for found in answers.values() for report in found.reports.values()]
    if len({report["cluster_id"] for report in reports}) > 1:
        raise RunAborted("these endpoints belong to different clusters")
    members = {peer["id"] for report in reports for peer in report["consensus"]["peers"]} | urls.keys()
    if members != urls.keys() or len(urls) < len(answers):
        raise RunAborted(
            f"give one --endpoint for each of {', '.join(sorted(members))}, and not the load balancer; or use "
            "--cluster. To send the callers through a load balancer, add --via with its address"
        )
    if len(members) == 1:
        raise RunAborted("this cluster has one node, so every fault would be an outage; test one of three or five")
    if unready := [report["node"] for report in reports if report["missing"]]:
        raise RunAborted(f"{unready[0]} is not ready. Faults begin only while every node is; see `swoosh status`.")
    return ObservedCluster(reports[0]["cluster_id"], dict(sorted(urls.items())), token)


async def undo_faults_and_close_projects(
    record: ChaosLeftoversFile, endpoints: list[str], key: Key, token: ReadCredential, say: Callable[[str], None]
) -> None:
    """Undo the faults and close the projects that a chaos run has listed in its leftovers file ``record``.

    Raises:
        RunAborted: A fault could not be undone, or a project could not be closed. It stays listed in the file.
    """
    for command in record.left.undo:
        say(f"Undoing a fault of {command.node}: {command.script.strip()}")
    await run_undo_commands(record)
    async with Client(endpoints, key=key, token=token, policy=Policy(budget=CLOSE_SECONDS)) as client:
        for project in list(record.left.projects):
            try:
                await _close_project(client, project)
            except (ClientError, ValueError) as error:
                advice = "Run the same `swoosh chaos` with --repair to try again."
                raise RunAborted(f"the project {project} is not closed yet: {error}\n{advice}") from None
            record.left.projects.remove(project)
            record.write_to_disk()


async def _close_project(client: Client, project: str) -> None:
    state = await client.state(project)
    if state is None or state.projection["Lifecycle"]["Phase"] == "TERMINATED":
        return
    is_paused = state.projection["Pause"]["Phase"] == "PAUSED"
    transitions = ["CONTROL_RESUMED", "PROJECT_CLOSED"] if is_paused else ["PROJECT_CLOSED"]
    for transition in transitions:
        inputs = {"reason": "the chaos run is over"}
        outcome = await client.propose(transition, project=project, inputs=inputs, on_stale="resubmit")
        if not isinstance(outcome, Accepted):
            raise ValueError(explain_unaccepted_step(outcome))
