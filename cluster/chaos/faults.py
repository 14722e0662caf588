"""Carries out the steps of a plan, and records when each fault happened and whether it had an effect."""

from __future__ import annotations

import asyncio
import random
import sys
import time
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Sequence
from contextlib import suppress
from textwrap import indent
from typing import Generic, TypeVar

import msgspec

from cluster.chaos.nodes import Nodes
from cluster.chaos.plan import CUTS, Do, Step, To
from cluster.chaos.programs import Unfit
from swoosh.text import legible

READY_WITHIN_SECONDS = 60.0

N = TypeVar("N", bound=Nodes)


class Aborted(Exception):
    """The run cannot go on, and the cluster is not to blame. The text says why, and what to do."""


class Fault(msgspec.Struct):
    """One fault. Times are seconds of the monotonic clock.

    Attributes:
        said: what exactly was done.
        exits: the exit codes of nodes that ended by themselves.
        effective: False if it had no visible effect, so that the run proves nothing about it.
        wrong: the expected reactions of nodes that did not happen.
    """

    do: Do
    nodes: list[str]
    start: float
    end: float = 0.0
    said: str = ""
    exits: dict[str, str] = {}
    effective: bool = True
    wrong: str = ""

    @property
    def violation(self) -> str:
        """The promise that nodes broke meanwhile; empty for none."""
        return f"{self.do}: {self.wrong}" if self.wrong else ""

    @property
    def shortfall(self) -> str:
        """Why it proves nothing; empty if it does."""
        return "" if self.effective else f"{self.do} of {', '.join(self.nodes)} took no effect"


class Teller:
    """Tells what happens during a run, line by line. A run must end in order also if its terminal or pipe is gone."""

    def tell(self, text: str) -> None:
        """What was done."""
        with suppress(OSError):
            print(indent(legible(text), "  "), flush=True)

    def warn(self, text: str) -> None:
        """What went wrong."""
        with suppress(OSError):
            print(indent(legible(text), "  "), file=sys.stderr, flush=True)


class Injector(ABC, Generic[N]):
    """Causes faults in one cluster. Each begins only when all nodes are ready, and is ended also after an error."""

    def __init__(self, cluster: N, seed: int = 0) -> None:
        self.cluster, self.seed, self._chance = cluster, seed, random.Random(seed)
        self.faults: list[Fault] = []
        self.skipped: list[str] = []
        """Steps this machine cannot do, with the reason."""
        self.teller = Teller()
        self._open: dict[int, AsyncIterator[None]] = {}

    async def run(self, steps: Sequence[Step]) -> None:
        """Every step, one after another."""
        for step in steps:
            for number in range(step.times):
                await asyncio.sleep(step.after)
                await self.once(step, number)

    async def once(self, step: Step, number: int = 0) -> None:
        """Cause a fault, let it last, and end it. ``number``: how often this step was done before."""
        try:
            fault = await self.cause(step, number)
        except Unfit as reason:
            self.skip(step.do, reason)
            return
        try:
            self.teller.tell(f"{step.do} {', '.join(fault.nodes)} {fault.said}")
            await asyncio.sleep(step.hold)
            fault.effective = await self._has_effect(fault)
        finally:
            await self.end(fault)
        if step.settle:
            await self.cluster.ready(READY_WITHIN_SECONDS)

    def skip(self, what: str, reason: Unfit) -> None:
        """Note what this machine cannot do."""
        self.skipped.append(f"{what}: {reason}")
        self.teller.tell(f"skipped {self.skipped[-1]}")

    async def cause(self, step: Step, number: int = 0) -> Fault:
        """Cause a fault, which lasts until `end`.

        Raises:
            Unfit: this machine cannot do that.
        """
        fault = Fault(step.do, await self._targets(step, number), time.monotonic())
        lasting = self._fault(step, fault)
        await anext(lasting)
        self.faults.append(fault)
        self._open[id(fault)] = lasting
        return fault

    async def end(self, fault: Fault) -> None:
        """Repair what `cause` did."""
        try:
            await anext(self._open.pop(id(fault)), None)
        finally:
            fault.end = time.monotonic()
        for complaint in filter(None, (fault.violation, fault.shortfall)):
            self.teller.warn(complaint)

    async def _targets(self, step: Step, number: int) -> list[str]:
        leader = await self.cluster.ready(READY_WITHIN_SECONDS)
        nodes = self.cluster.running
        followers = [node for node in nodes if node != leader]
        match step.to:
            case To.LEADER:
                return [leader]
            case To.FOLLOWER:
                return [self._chance.choice(followers)]
            case To.ANY:
                return [self._chance.choice(nodes)]
            case To.IN_TURN:
                return [nodes[number % len(nodes)]]
            case To.MAJORITY:
                return [leader, *followers[: len(self.cluster.nodes) // 2]]
            case To.ALL:
                return nodes

    @abstractmethod
    def _fault(self, step: Step, fault: Fault) -> AsyncIterator[None]:
        """A generator that causes the fault before its ``yield``, and ends it after that."""

    async def _has_effect(self, fault: Fault) -> bool:
        """Whether a fault that is about to end has had an effect."""
        return await self._somebody_is_missed() if fault.do in CUTS else fault.effective

    async def _somebody_is_missed(self) -> bool:
        """Whether any node reports that it cannot reach another one."""
        reports = (await self.cluster.survey()).reports.values()
        return any(not peer["reachable"] for report in reports for peer in report["consensus"]["peers"])
