"""Carries out the steps of a chaos plan, and records when each fault happened and whether it had an effect."""

import asyncio
import random
import sys
import time
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Sequence
from contextlib import suppress
from textwrap import indent

import msgspec

from cluster.chaos.nodes import ObservedCluster
from cluster.chaos.plan import PARTITION_FAULTS, FaultKind, FaultStep, FaultTarget
from cluster.chaos.programs import UnsupportedOnMachine
from swoosh.text import replace_unprintable

READY_TIMEOUT_SECONDS = 60.0


class RunAborted(Exception):
    """Signals that a chaos run cannot continue, for a reason that is not the cluster's failure.

    The message gives the reason, and says what to do.
    """


class InjectedFault(msgspec.Struct):
    """Records one injected fault. Times are in seconds on the monotonic clock.

    Attributes:
        said: Describes exactly what was done.
        exits: Holds the exit codes of nodes that exited by themselves.
        effective: Is False if the fault had no visible effect, so that the run proves nothing about it.
        wrong: Describes the expected reactions of nodes that did not happen.
        reported: Lists what the cluster's own events say about that time.
        causing_seconds: Commands took so long before ``start`` to cause the fault.
        settling_seconds: The nodes took so long after ``end`` to be ready.
    """

    do: FaultKind
    nodes: list[str]
    start: float
    end: float = 0.0
    said: str = ""
    exits: dict[str, str] = {}
    effective: bool = True
    wrong: str = ""
    reported: list[str] = []
    causing_seconds: float = 0.0
    settling_seconds: float = 0.0

    @property
    def violation_message(self) -> str:
        """Describe the guarantee that nodes broke during the fault. Return an empty string if they broke none."""
        return f"{self.do}: {self.wrong}" if self.wrong else ""

    @property
    def no_effect_warning(self) -> str:
        """Return a warning if the fault had no effect and so proves nothing, or else an empty string."""
        return "" if self.effective else f"{self.do} of {', '.join(self.nodes)} took no effect"


class ProgressPrinter:
    """Prints the progress of a chaos run.

    Write errors are ignored, so that the run ends cleanly even if its terminal or pipe is gone.
    """

    def print_progress(self, text: str) -> None:
        """Print a progress message to standard output."""
        with suppress(OSError):
            print(indent(replace_unprintable(text), "  "), flush=True)

    def print_warning(self, text: str) -> None:
        """Print a warning to standard error."""
        with suppress(OSError):
            print(indent(replace_unprintable(text), "  "), file=sys.stderr, flush=True)


class FaultInjector[N: ObservedCluster](ABC):
    """Injects faults into one cluster.

    Each fault begins only when all nodes are ready, and is ended even after an error.
    """

    def __init__(self, cluster: N, seed: int = 0) -> None:
        self.cluster = cluster
        self.seed = seed
        self._chance = random.Random(seed)
        self.faults: list[InjectedFault] = []
        self.skipped: list[str] = []
        """Steps this machine cannot do, with the reason."""
        self.teller = ProgressPrinter()
        self._open: dict[int, AsyncIterator[None]] = {}

    async def run_steps(self, steps: Sequence[FaultStep]) -> None:
        """Run the steps one after another."""
        for step in steps:
            for number in range(step.times):
                await asyncio.sleep(step.after)
                await self.run_step_once(step, number)

    async def run_step_once(self, step: FaultStep, number: int = 0) -> None:
        """Cause the fault of ``step``, wait for the step's duration, and end the fault.

        ``number`` says how often this step has run before.
        """
        try:
            fault = await self.begin_fault(step, number)
        except UnsupportedOnMachine as reason:
            self.record_skipped_step(step.do, reason)
            return
        is_cut_short = True
        try:
            self.teller.print_progress(f"{step.do} {', '.join(fault.nodes)} {fault.said}")
            await asyncio.sleep(step.hold)
            fault.effective = await self._did_fault_have_effect(fault)
            is_cut_short = False
        finally:
            await self.end_fault(fault, is_cut_short=is_cut_short)
        if step.settle:
            await self.cluster.wait_until_ready(READY_TIMEOUT_SECONDS)
            fault.settling_seconds = time.monotonic() - fault.end

    def record_skipped_step(self, what: str, reason: UnsupportedOnMachine) -> None:
        """Record a step that this machine cannot run, with the reason."""
        self.skipped.append(f"{what}: {reason}")
        self.teller.print_progress(f"skipped {self.skipped[-1]}")

    async def begin_fault(self, step: FaultStep, number: int = 0) -> InjectedFault:
        """Cause the fault of ``step``, and return its record.

        The fault lasts until that record is passed to ``end_fault``.

        Raises:
            UnsupportedOnMachine: This machine cannot cause the fault.
        """
        fault = InjectedFault(step.do, await self._choose_target_nodes(step, number), time.monotonic())
        lasting = self._cause_and_repair_fault(step, fault)
        await anext(lasting)
        self.faults.append(fault)
        self._open[id(fault)] = lasting
        return fault

    async def end_fault(self, fault: InjectedFault, *, is_cut_short: bool = False) -> None:
        """Repair a fault that ``begin_fault`` has injected.

        A fault that ``is_cut_short`` may have had an effect that nobody has seen yet, so it gets no warning about that.
        """
        try:
            await anext(self._open.pop(id(fault)), None)
        finally:
            fault.end = time.monotonic()
        if fault.violation_message:
            self.teller.print_warning(fault.violation_message)
        if fault.no_effect_warning and not is_cut_short:
            self.teller.print_warning(fault.no_effect_warning)

    async def _choose_target_nodes(self, step: FaultStep, number: int) -> list[str]:
        leader = await self.cluster.wait_until_ready(READY_TIMEOUT_SECONDS)
        nodes = self.cluster.running
        followers = [node for node in nodes if node != leader]
        match step.to:
            case FaultTarget.LEADER:
                return [leader]
            case FaultTarget.FOLLOWER:
                return [self._chance.choice(followers)]
            case FaultTarget.ANY:
                return [self._chance.choice(nodes)]
            case FaultTarget.IN_TURN:
                return [nodes[number % len(nodes)]]
            case FaultTarget.MAJORITY:
                return [leader, *followers[: len(self.cluster.nodes) // 2]]
            case FaultTarget.ALL:
                return nodes

    @abstractmethod
    def _cause_and_repair_fault(self, step: FaultStep, fault: InjectedFault) -> AsyncIterator[None]:
        """Return a generator that causes the fault before its ``yield``, and ends the fault after it."""

    async def _did_fault_have_effect(self, fault: InjectedFault) -> bool:
        """Return whether a fault that is about to end has had an effect."""
        return await self._is_any_peer_unreachable() if fault.do in PARTITION_FAULTS else fault.effective

    async def _is_any_peer_unreachable(self) -> bool:
        """Return whether any node reports that it cannot reach another node."""
        reports = (await self.cluster.fetch_all_status_reports()).reports.values()
        return any(not peer["reachable"] for report in reports for peer in report["consensus"]["peers"])
