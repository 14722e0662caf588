"""The faults that an ordinary user can cause in a local cluster: of processes, and of the links between them."""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator, Sequence
from contextlib import suppress
from typing import Protocol

from cluster.chaos.faults import Fault, Injector
from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.plan import LINKS, Do, Step

LOCAL_FAULTS = LINKS | {Do.KILL, Do.STOP, Do.PAUSE}


class Links(Protocol):
    """The network between the nodes, as ``Proxies`` offers it."""

    def cut(self, source: str, target: str) -> None: ...

    def mend(self, source: str, target: str) -> None: ...

    def slow(self, node: str, rate_kbit: int, delay_ms: int) -> None: ...

    def normal(self, node: str) -> None: ...


class LocalFaults(Injector[LiveCluster]):
    """Each fault has a method of its name, which causes it before its ``yield`` and ends it after that."""

    def __init__(self, cluster: LiveCluster, network: Links, seed: int = 0) -> None:
        super().__init__(cluster, seed)
        self._network = network

    def _fault(self, step: Step, fault: Fault) -> AsyncIterator[None]:
        lasting: AsyncIterator[None] = getattr(self, f"_{step.do.name.lower()}")(step, fault)
        return lasting

    async def _kill(self, step: Step, fault: Fault) -> AsyncIterator[None]:
        self.cluster.kill(*fault.nodes)
        yield
        await self._start(*fault.nodes)

    async def _start(self, *nodes: str) -> None:
        """Start those that do not run. A fault ends when their processes answer: the time an interpreter takes to load
        does not count."""
        if missing := [node for node in nodes if node not in self.cluster.running]:
            self.cluster.start(*missing)
        await self.cluster.up(*nodes)

    async def _stop(self, step: Step, fault: Fault) -> AsyncIterator[None]:
        for node in fault.nodes:
            code = await asyncio.to_thread(self.cluster.stop, node)
            if code:
                fault.wrong = f"{node} ended with {code} when told to stop"
        yield
        await self._start(*fault.nodes)

    async def _pause(self, step: Step, fault: Fault) -> AsyncIterator[None]:
        for node in fault.nodes:
            self.cluster.pause(node)
        yield
        for node in fault.nodes:
            self.cluster.resume(node)

    async def _cut(self, step: Step, fault: Fault) -> AsyncIterator[None]:
        links = grudge(step.do, fault.nodes, list(self.cluster.nodes), self._chance)
        fault.said = f"({len(links)} directed links)"
        for link in links:
            self._network.cut(*link)
        yield
        for link in links:
            self._network.mend(*link)

    _isolate = _mute = _deafen = _halve = _bridge = _cut

    async def _flap(self, step: Step, fault: Fault) -> AsyncIterator[None]:
        links = grudge(Do.ISOLATE, fault.nodes, list(self.cluster.nodes), self._chance)
        fault.said = f"every {step.period:g} s"

        async def flapping() -> None:
            while True:
                for act in (self._network.cut, self._network.mend):
                    for link in links:
                        act(*link)
                    await asyncio.sleep(step.period)

        task = asyncio.create_task(flapping())
        yield
        task.cancel()
        with suppress(asyncio.CancelledError):
            await task
        for link in links:
            self._network.mend(*link)

    async def _slow(self, step: Step, fault: Fault) -> AsyncIterator[None]:
        fault.said = f"{step.rate_kbit} kbit/s, {step.delay_ms} ms"
        for node in fault.nodes:
            self._network.slow(node, step.rate_kbit, step.delay_ms)
        yield
        for node in fault.nodes:
            self._network.normal(node)


def grudge(do: Do, targets: Sequence[str], nodes: Sequence[str], chance: random.Random) -> list[tuple[str, str]]:
    """The links to cut, as (source, target) pairs."""
    others = [node for node in nodes if node not in targets]
    match do:
        case Do.MUTE:
            return [(target, other) for target in targets for other in others]
        case Do.DEAFEN:
            return [(other, target) for target in targets for other in others]
        case Do.BRIDGE:
            return between(*halves(others, chance))
        case Do.HALVE:
            fewer = (len(nodes) - 1) // 2
            with_it = chance.sample(others, max(0, fewer - len(targets)))
            return between([*targets, *with_it], [other for other in others if other not in with_it])
        case _:
            return between(targets, others)


def between(some: Sequence[str], others: Sequence[str]) -> list[tuple[str, str]]:
    """Every directed link between two groups."""
    return [pair for a in some for b in others for pair in ((a, b), (b, a))]


def halves(nodes: Sequence[str], chance: random.Random) -> tuple[list[str], list[str]]:
    """Two groups of about the same size."""
    shuffled = chance.sample(list(nodes), len(nodes))
    return shuffled[: len(nodes) // 2], shuffled[len(nodes) // 2 :]
