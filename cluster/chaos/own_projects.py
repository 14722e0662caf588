"""Runs a chaos plan in dedicated projects, so that others can keep working in the cluster."""

import asyncio
import time
from collections.abc import Awaitable, Sequence
from dataclasses import dataclass
from functools import partial

from cluster.chaos.checker.agreement import NodeDump
from cluster.chaos.checker.history import Attempt
from cluster.chaos.checker.recording import HistoryJournal, fetch_node_records
from cluster.chaos.faults import FaultInjector, RunAborted
from cluster.chaos.interference import require_complete_records_and_same_members
from cluster.chaos.nodes import ObservedCluster
from cluster.chaos.plan import Plan
from cluster.chaos.result import list_accepted_attempts
from cluster.chaos.run import RunObservations, inject_faults_and_observe, run_callers_in_background
from cluster.chaos.traffic import TrafficGenerator, list_project_names
from cluster.chaos.whoosh.access import WhooshAccess
from cluster.chaos.whoosh.traffic import WhooshTraffic, list_whoosh_projects
from cluster.runtime.together import run_until_first_ends
from swoosh.client import ClientError, Key
from swoosh.client.transport import RequestNotSent, ResponseLost

WITHOUT_WHOOSH_CALLERS = (
    "WHOOSH's agents and webhooks, whose tasks real agents would see. To include them, add --whoosh-callers"
)
WARM_UP_SECONDS = 40.0
CATCH_UP_SECONDS = 30.0


@dataclass(frozen=True, slots=True)
class ChaosExperiment:
    """Describes a chaos run.

    Attributes:
        prefix: The names of the run's projects begin with this.
        command: Repeats the run.
        via: The callers send their requests to this address, instead of to the nodes.
        whoosh: Without it, WHOOSH's callers are left out.
    """

    plan: Plan
    seed: int
    prefix: str
    command: str
    via: str | None = None
    whoosh: WhooshAccess | None = None

    @property
    def project_names(self) -> list[str]:
        """List the run's projects, apart from those of councils."""
        for_whoosh = list_whoosh_projects(self.whoosh, self.prefix) if self.whoosh else []
        return [*list_project_names(self.plan, self.prefix), *for_whoosh]

    async def run[N: ObservedCluster](
        self, injector: FaultInjector[N], key: Key, network: str, stopped: asyncio.Future[object]
    ) -> RunObservations:
        """Carry out the chaos plan, signing with the operator's ``key``, and return what was observed.

        The run ends early if the future ``stopped`` completes.
        """
        cluster = injector.cluster
        journal = HistoryJournal()
        traffic = TrafficGenerator(cluster, key, journal, self.plan, self.seed, self.prefix, self.via)
        whoosh = None
        others = []
        if self.whoosh:
            operator = traffic.propose_until_accepted
            whoosh = WhooshTraffic(self.whoosh, self.plan, traffic.network, operator, self.seed, self.prefix)
            others.append(partial(whoosh.run, traffic.endpoints, len(cluster.nodes)))
        whoosh_observations = None

        async def read_final_state(_: list[str]) -> dict[str, NodeDump]:
            nonlocal whoosh_observations
            if whoosh is None:
                return await _fetch_converged_records(cluster, self.project_names)
            projects = [*self.project_names, *whoosh.history.seat_holders]
            whoosh_observations = await whoosh.observe(cluster.endpoints)
            return await _fetch_converged_records(cluster, projects)

        observed = await inject_faults_and_observe(
            self.plan,
            injector,
            callers=run_callers_in_background(journal, lambda until: traffic.run(until, *others)),
            faults=lambda _: self._inject_faults(injector, _wait_for_first_writes(journal, whoosh), stopped),
            records=read_final_state,
            network=network,
            command=self.command,
        )
        run = observed.run
        run.via = self.via
        run.exchanges = traffic.network.exchanges
        run.whoosh = whoosh_observations
        run.left_out = self.whoosh.left_out if self.whoosh else [WITHOUT_WHOOSH_CALLERS]
        if whoosh and whoosh.problem:
            run.inconclusive.append(whoosh.problem)
        return observed

    async def _inject_faults[N: ObservedCluster](
        self, injector: FaultInjector[N], warm_up: Awaitable[None], stopped: asyncio.Future[object]
    ) -> None:
        await run_until_first_ends(warm_up, asyncio.shield(stopped))
        if not stopped.done():
            await run_until_first_ends(injector.run_steps(self.plan.steps), asyncio.shield(stopped))
        if stopped.done():
            raise RunAborted("the run was interrupted")


async def _wait_for_first_writes(journal: HistoryJournal, whoosh: WhooshTraffic | None) -> None:
    """Wait until the cluster accepts a change from each kind of caller.

    Raise ``RunAborted`` if no change is accepted in time, since faults would then do harm and prove nothing.
    """
    deadline = time.monotonic() + WARM_UP_SECONDS
    while not any(each.transition != "PROJECT_CREATED" for each in list_accepted_attempts(journal.events)):
        if time.monotonic() > deadline:
            codes = sorted({each.code for each in journal.events if isinstance(each, Attempt) and each.code})
            answers = ", ".join(codes) or "no answer"
            raise RunAborted(
                f"no fault was caused, because the cluster accepts no change from this run ({answers}). "
                "The key needs the role operator in all projects; `swoosh identity list` shows the roles"
            )
        await asyncio.sleep(0.2)
    deadline = time.monotonic() + WARM_UP_SECONDS
    while whoosh and not whoosh.has_begun:
        if time.monotonic() > deadline:
            whoosh.problem = (
                "no fault was caused, because WHOOSH's callers get no response from a node in time. Check that "
                "the machines are not overloaded, and that the load balancer passes on /api/v1/ and /webhooks/"
            )
        await asyncio.sleep(0.2)
    if whoosh and whoosh.problem:
        raise RunAborted(whoosh.problem)


async def _fetch_converged_records(cluster: ObservedCluster, projects: Sequence[str]) -> dict[str, NodeDump]:
    """Fetch the records of ``projects`` from each responding node.

    First wait until all nodes have equal records, or have had time to catch up.

    The records themselves are compared, because the nodes' state hashes keep changing in a cluster that serves other
    clients.
    """
    deadline = time.monotonic() + CATCH_UP_SECONDS
    while True:
        answering = (await cluster.fetch_all_status_reports()).reports.keys() & cluster.nodes.keys()
        try:
            dumps: dict[str, NodeDump] = {
                node: await fetch_node_records(
                    cluster.nodes[node], 0, projects, cluster.token, node=cluster.get_relay_target(node)
                )
                for node in sorted(answering)
            }
            if not dumps:
                raise ValueError("no node answers")
            first, *others = dumps.values()
            if all(each == first for each in others) or time.monotonic() > deadline:
                await require_complete_records_and_same_members(cluster, projects)
                return dumps
        except (ResponseLost, RequestNotSent, ClientError, ValueError) as error:
            if time.monotonic() > deadline:
                raise RunAborted(
                    f"the nodes' records cannot be read, so the history was not checked: {error}"
                ) from None
        await asyncio.sleep(1)
