"""A run in projects of its own, beside which others may work in the cluster."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Sequence
from dataclasses import dataclass

from cluster.chaos.checker.agreement import Dump
from cluster.chaos.checker.history import Attempt
from cluster.chaos.checker.recording import Journal, exported
from cluster.chaos.faults import Aborted, Injector, N
from cluster.chaos.nodes import Nodes
from cluster.chaos.plan import Plan
from cluster.chaos.result import Result, accepted, judge
from cluster.chaos.run import observe, working
from cluster.chaos.traffic import Traffic, project_names
from cluster.runtime.together import until_one_ends
from swoosh.client import Key
from swoosh.client.transport import Lost, NotSent

WARM_UP_SECONDS, CATCH_UP_SECONDS = 20.0, 30.0


@dataclass(frozen=True, slots=True)
class Experiment:
    """A plan, the start of its projects' names, and the command that repeats it."""

    plan: Plan
    seed: int
    prefix: str
    command: str

    @property
    def projects(self) -> list[str]:
        return project_names(self.plan, self.prefix)

    async def run(self, injector: Injector[N], key: Key, network: str, stopped: asyncio.Future[object]) -> Result:
        """Carry out the plan with an operator's key, and judge the history. ``stopped`` ends it early."""
        cluster, journal = injector.cluster, Journal()
        observed = await observe(
            self.plan,
            injector,
            callers=working(journal, Traffic(cluster, key, journal, self.plan, self.seed, self.prefix).run),
            faults=lambda _: self._faults(injector, journal, stopped),
            records=lambda _: _records(cluster, self.projects),
            network=network,
            command=self.command,
        )
        return judge(*observed)

    async def _faults(self, injector: Injector[N], journal: Journal, stopped: asyncio.Future[object]) -> None:
        await until_one_ends(_until_callers_work(journal), asyncio.shield(stopped))
        if not stopped.done():
            await until_one_ends(injector.run(self.plan.steps), asyncio.shield(stopped))
        if stopped.done():
            raise Aborted("the run was interrupted")


async def _until_callers_work(journal: Journal) -> None:
    """Raises Aborted if the cluster accepts none of their changes, since faults would then do harm and show nothing."""
    deadline = time.monotonic() + WARM_UP_SECONDS
    while not any(each.transition != "PROJECT_CREATED" for each in accepted(journal.events)):
        if time.monotonic() > deadline:
            codes = sorted({each.code for each in journal.events if isinstance(each, Attempt) and each.code})
            answers = ", ".join(codes) or "no answer"
            raise Aborted(
                f"no fault was caused, because the cluster accepts no change from this run ({answers}). "
                "The key needs the role operator in all projects; `swoosh identity list` shows the roles"
            )
        await asyncio.sleep(0.2)


async def _records(cluster: Nodes, projects: Sequence[str]) -> dict[str, Dump]:
    """What each node that answers holds of these projects, once all hold the same or have had time to catch up.

    The state hashes of a cluster that serves others never come to rest, so they cannot tell that.
    """
    deadline = time.monotonic() + CATCH_UP_SECONDS
    while True:
        answering = (await cluster.survey()).reports.keys() & cluster.nodes.keys()
        try:
            dumps: dict[str, Dump] = {
                node: await exported(cluster.nodes[node], 0, projects, cluster.token) for node in sorted(answering)
            }
            if not dumps:
                raise ValueError("no node answers")
            first, *others = dumps.values()
            if all(each == first for each in others) or time.monotonic() > deadline:
                return dumps
        except (Lost, NotSent, ValueError) as error:
            if time.monotonic() > deadline:
                raise Aborted(f"the nodes' records cannot be read, so the history was not checked: {error}") from None
        await asyncio.sleep(1)
