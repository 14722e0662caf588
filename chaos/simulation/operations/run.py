"""Runs plans with jumps of all clocks and with low disks. After the faults, the disks must be repaired."""

import asyncio
from contextlib import suppress
from typing import Any

from chaos.simulation import run as runs
from chaos.simulation.checks import Violation
from chaos.simulation.members.operator import CLIENT, POLL_SECONDS
from chaos.simulation.members.plan import SECONDS
from chaos.simulation.members.run import MemberSimulation
from chaos.simulation.node import NodeProcess
from chaos.simulation.operations.plan import LARGE_MACHINES
from chaos.simulation.plan import Plan, Step
from chaos.simulation.retention.checks import ERASED_TEXTS, REMOVED_AFTER_JUMP
from chaos.simulation.run import RECOVERY_SECONDS, Result
from cluster.storage.snapshot_server import LOAN_TIMEOUT_SECONDS
from swoosh.client import Accepted, Refused, Rejected, Unavailable
from swoosh.machine import Applied
from swoosh.observed_time import GAPS_ACCEPTED_TRANSITION
from swoosh.proposal import CLUSTER
from swoosh.regions.members import FINISHED

REPAIRED = "clusters with low disks that were repaired"
REFUSED_GAP = "refused confirmations of another gap"
EXPECTED = (REMOVED_AFTER_JUMP, GAPS_ACCEPTED_TRANSITION, REFUSED_GAP, REPAIRED, ERASED_TEXTS, FINISHED)
PROJECT = "large"
"""The operator erases this project to free some space."""
REPAIR_SECONDS = 4 * (RECOVERY_SECONDS + LOAN_TIMEOUT_SECONDS)


def run_plan(plan: Plan) -> Result:
    """Run a plan, and return its result."""
    return runs.run_plan(plan, OperationsSimulation)


class OperationsSimulation(MemberSimulation):
    """Performs one run with jumps of all clocks and with low disks."""

    def __init__(self, plan: Plan) -> None:
        super().__init__(plan)
        self._jobs: list[asyncio.Task[None]] = []

    def _perform_step(self, step: Step) -> None:
        if step.do == "accept_gaps":
            self._jobs.append(self._loop.create_task(self._accept_gaps(**step.with_)))
        elif step.do == "low_disks":
            self._jobs.append(self._loop.create_task(self._fill_and_repair_disks(**step.with_)))
        else:
            super()._perform_step(step)

    def _on_entry(self, process: NodeProcess, applied: Applied) -> None:
        super()._on_entry(process, applied)
        self._counts.update(
            GAPS_ACCEPTED_TRANSITION
            for record, _ in applied.records
            if record.transition_name == GAPS_ACCEPTED_TRANSITION
        )

    async def _accept_gaps(self, *, is_wrong: bool) -> None:
        """Accept the time gaps that a node reports. With ``is_wrong``, try to accept gaps that are a little longer."""
        with suppress(Unavailable, Rejected):
            known = (await self._clients.get_client(CLIENT, "admin").health())["time_gaps"]
            gaps = [{**gap, "end_ms": gap["end_ms"] + is_wrong} for gap in known]
            outcome = await self.operator.try_to_propose(GAPS_ACCEPTED_TRANSITION, {"gaps": gaps}) if gaps else None
            if is_wrong and isinstance(outcome, Accepted):
                self._checks.report_violation("another gap accepted", str(gaps))
            self._counts[REFUSED_GAP] += is_wrong and isinstance(outcome, Refused)

    async def _fill_and_repair_disks(self, *, in_two_steps: bool) -> None:
        """Fill the disks, and do what the manual advises: revoke a key, erase a project, and move to larger disks."""
        context = self._context
        await self._propose_until_accepted("PROJECT_CREATED", {"brief": "a story"}, PROJECT, "operator")
        for name in context.members:
            self._hosts[name].has_small_disk = True
        await context.clock.sleep(1.0)
        await self._propose_until_accepted("IDENTITY_REVOKED", {"principal": context.client_keys["policy"].principal})
        await self._propose_until_accepted("PROJECT_CLOSED", {"reason": "it takes too much space"}, PROJECT, "operator")
        await self._propose_until_accepted("PROJECT_ERASED", {}, PROJECT)
        await context.clock.sleep(SECONDS / 2)  # by then, the plan has ordered all its own changes of members
        while not all(change.done() for change in self._changes):
            await context.clock.sleep(POLL_SECONDS)
        large = context.names[-LARGE_MACHINES:]
        if in_two_steps and len(context.members) > 1:
            await self.operator.change_members([*context.members[:2], large[0]], stops=True)
        await self.operator.change_members(large, stops=True)
        self._counts[REPAIRED] += 1

    async def _propose_until_accepted(
        self, step: str, inputs: dict[str, Any], project: str = CLUSTER, role: str = "admin"
    ) -> None:
        """Propose a step again and again, under one idempotency key, until it is accepted."""
        while True:
            with suppress(Unavailable, Rejected):
                outcome = await self._clients.propose_transition(CLIENT, step, inputs, project, role, f"repair-{step}")
                if isinstance(outcome, Accepted) or self._checks.retention.has_record(project, f"repair-{step}"):
                    return
            await self._context.clock.sleep(POLL_SECONDS)

    def _require_recovery(self) -> None:
        try:
            self._run_until(
                lambda: all(job.done() for job in self._jobs), REPAIR_SECONDS, "the operator did not finish"
            )
        except Violation as violation:
            raise Violation("not repaired", str(violation)) if violation.kind == "liveness" else violation from None
        for job in self._jobs:
            job.result()
        super()._require_recovery()

    def close(self) -> None:
        for job in self._jobs:
            job.cancel()
        super().close()
