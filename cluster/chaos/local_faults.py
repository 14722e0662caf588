"""Injects the process and network faults that a user without root can cause in a local cluster."""

import asyncio
import random
from collections.abc import AsyncIterator, Sequence
from contextlib import suppress
from typing import Protocol

from cluster.chaos.faults import FaultInjector, InjectedFault
from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.plan import NETWORK_FAULTS, FaultKind, FaultStep

LOCAL_FAULTS = NETWORK_FAULTS | {FaultKind.KILL, FaultKind.STOP, FaultKind.PAUSE}


class NetworkLinks(Protocol):
    """Controls the network links between the nodes. ``LinkProxies`` implements it."""

    def cut_link(self, source: str, target: str) -> None: ...

    def restore_link(self, source: str, target: str) -> None: ...

    def throttle_node(self, node: str, rate_kbit: int, delay_ms: int) -> None: ...

    def unthrottle_node(self, node: str) -> None: ...


class LocalFaultInjector(FaultInjector[LiveCluster]):
    """Injects faults into a cluster on this machine.

    Each kind of fault has a generator method of the same name, which causes the fault before its ``yield`` and ends the
    fault afterwards.
    """

    def __init__(self, cluster: LiveCluster, network: NetworkLinks, seed: int = 0) -> None:
        super().__init__(cluster, seed)
        self._network = network

    def _cause_and_repair_fault(self, step: FaultStep, fault: InjectedFault) -> AsyncIterator[None]:
        lasting: AsyncIterator[None] = getattr(self, f"_{step.do.name.lower()}")(step, fault)
        return lasting

    async def _kill(self, step: FaultStep, fault: InjectedFault) -> AsyncIterator[None]:
        self.cluster.kill(*fault.nodes)
        yield
        await self._start_nodes_and_wait(*fault.nodes)

    async def _start_nodes_and_wait(self, *nodes: str) -> None:
        """Start any of ``nodes`` that is not running, and wait until all of them respond.

        A fault counts as ended only when this method returns, so that Python's startup time does not count as the
        cluster's recovery time.
        """
        if missing := [node for node in nodes if node not in self.cluster.running]:
            self.cluster.start(*missing)
        await self.cluster.wait_until_nodes_respond(*nodes)

    async def _stop(self, step: FaultStep, fault: InjectedFault) -> AsyncIterator[None]:
        for node in fault.nodes:
            code = await asyncio.to_thread(self.cluster.stop, node)
            if code:
                fault.wrong = f"{node} ended with {code} when told to stop"
        yield
        await self._start_nodes_and_wait(*fault.nodes)

    async def _pause(self, step: FaultStep, fault: InjectedFault) -> AsyncIterator[None]:
        for node in fault.nodes:
            self.cluster.pause_node(node)
        yield
        for node in fault.nodes:
            self.cluster.resume_node(node)

    async def _cut(self, step: FaultStep, fault: InjectedFault) -> AsyncIterator[None]:
        links = choose_links_to_cut(step.do, fault.nodes, list(self.cluster.nodes), self._chance)
        fault.said = f"({len(links)} directed links)"
        for link in links:
            self._network.cut_link(*link)
        yield
        for link in links:
            self._network.restore_link(*link)

    _isolate = _mute = _deafen = _halve = _bridge = _cut

    async def _flap(self, step: FaultStep, fault: InjectedFault) -> AsyncIterator[None]:
        links = choose_links_to_cut(FaultKind.ISOLATE, fault.nodes, list(self.cluster.nodes), self._chance)
        fault.said = f"every {step.period:g} s"

        async def flapping() -> None:
            while True:
                for act in (self._network.cut_link, self._network.restore_link):
                    for link in links:
                        act(*link)
                    await asyncio.sleep(step.period)

        task = asyncio.create_task(flapping())
        yield
        task.cancel()
        with suppress(asyncio.CancelledError):
            await task
        for link in links:
            self._network.restore_link(*link)

    async def _slow(self, step: FaultStep, fault: InjectedFault) -> AsyncIterator[None]:
        fault.said = f"{step.rate_kbit} kbit/s, {step.delay_ms} ms"
        for node in fault.nodes:
            self._network.throttle_node(node, step.rate_kbit, step.delay_ms)
        yield
        for node in fault.nodes:
            self._network.unthrottle_node(node)


def choose_links_to_cut(
    do: FaultKind, targets: Sequence[str], nodes: Sequence[str], chance: random.Random
) -> list[tuple[str, str]]:
    """Return the directed network links that a fault of kind ``do`` on the nodes ``targets`` cuts, as (sender,
    receiver) pairs.
    """
    others = [node for node in nodes if node not in targets]
    match do:
        case FaultKind.MUTE:
            return [(target, other) for target in targets for other in others]
        case FaultKind.DEAFEN:
            return [(other, target) for target in targets for other in others]
        case FaultKind.BRIDGE:
            return list_links_between(*split_into_halves(others, chance))
        case FaultKind.HALVE:
            fewer = (len(nodes) - 1) // 2
            with_it = chance.sample(others, max(0, fewer - len(targets)))
            return list_links_between([*targets, *with_it], [other for other in others if other not in with_it])
        case _:
            return list_links_between(targets, others)


def list_links_between(some: Sequence[str], others: Sequence[str]) -> list[tuple[str, str]]:
    """List every directed link between two groups of nodes."""
    return [pair for a in some for b in others for pair in ((a, b), (b, a))]


def split_into_halves(nodes: Sequence[str], chance: random.Random) -> tuple[list[str], list[str]]:
    """Split the nodes at random into two groups of about the same size."""
    shuffled = chance.sample(list(nodes), len(nodes))
    return shuffled[: len(nodes) // 2], shuffled[len(nodes) // 2 :]
