"""Runs plans with changes of members. After the faults, every change must finish or be cancelled."""

import asyncio
from collections import Counter, defaultdict
from contextvars import Context as Variables

from msgspec.structs import replace

from chaos.simulation import run as runs
from chaos.simulation.checks import Violation
from chaos.simulation.members.checks import MemberChecks
from chaos.simulation.members.operator import Operator
from chaos.simulation.members.plan import Stage
from chaos.simulation.node import NodeProcess
from chaos.simulation.plan import Plan, Step
from chaos.simulation.run import RECOVERY_SECONDS, Result, Simulation
from cluster.storage.snapshot_server import LOAN_TIMEOUT_SECONDS
from swoosh.machine import Applied
from swoosh.regions.members import CANCELLED, FINISHED, SEALED

SEALED_UNDER_FAULTS = "sealed while faults went on"
EXPECTED = (SEALED_UNDER_FAULTS, FINISHED, CANCELLED)


def run_plan(plan: Plan) -> Result:
    """Run a plan, and return its result."""
    return runs.run_plan(plan, MemberSimulation)


class MemberSimulation(Simulation):
    """Performs one run with changes of members."""

    def __init__(self, plan: Plan) -> None:
        super().__init__(plan, checks=MemberChecks)
        self.operator = Operator(self._context, self._hosts, self._clients, self._on_stage)
        self._changes: list[asyncio.Task[None]] = []
        self._faults_by_stage: defaultdict[Stage, list[Step]] = defaultdict(list)
        self._counts: Counter[str] = Counter()
        self._checks.on_entry.append(self._on_entry)

    def _perform_step(self, step: Step) -> None:
        if step.do == "change":
            how = dict(step.with_)
            self._changes.append(self._loop.create_task(self.operator.change_members(how.pop("members"), **how)))
        elif "on" in step.with_:
            self._faults_by_stage[Stage(step.with_["on"])].append(step)
        else:
            super()._perform_step(step)

    def _on_stage(self, stage: Stage) -> None:
        for step in () if self._have_faults_ended else self._faults_by_stage.pop(stage, ()):
            self._faults.perform_step(step)

    def _on_entry(self, process: NodeProcess, applied: Applied) -> None:
        steps = [record.transition_name for record, _ in applied.records]
        self._counts.update(step for step in steps if step in EXPECTED)
        if SEALED in steps:
            self._counts[SEALED_UNDER_FAULTS] += not self._have_faults_ended
            self._loop.call_soon(self._on_stage, Stage.SEALED, context=Variables())

    def _run_for(self, seconds: float) -> None:
        super()._run_for(seconds)
        self._faults.note_accepted_stores()

    def _require_recovery(self) -> None:
        for change in self._changes:
            self._run_until(change.done, RECOVERY_SECONDS + LOAN_TIMEOUT_SECONDS, "a change of members did not end")
            change.result()
        super()._require_recovery()

    def build_result(self, violation: Violation | None, took: float) -> Result:
        found = super().build_result(violation, took)
        return replace(found, counts=found.counts | self._counts)

    def close(self) -> None:
        for change in self._changes:
            change.cancel()
        super().close()
